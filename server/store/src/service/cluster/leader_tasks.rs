//! The leader's background tasks: admitting the nodes of reserved member slots, auto-compaction by revision, counting
//! the store's usage for its first quota, and advancing the cluster time so that tokens expire. Every node also follows
//! the cutover of a migration and the members' updated URLs, and reports its flags.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use openraft_rt::{AsyncRuntime, Instant};
use quorate::Consistency;
use quorate::inside::{Moment, Runtime};
use quorate_kv::auth::AuthCommand;

use super::members::OwnAddrs;
use crate::service::{MemberTable, Result, Service};
use crate::tuning::LOGIN;

/// The shortest pause between two rounds of maintenance.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The reserved member slots that a round of maintenance found.
struct OpenSlots {
    reserved: usize,
    /// Why reachable nodes were not admitted.
    errors: BTreeSet<String>,
}

impl Service {
    /// Runs until the node stops.
    pub(crate) async fn run_leader_tasks(self) {
        let store = self.as_node();
        Runtime::select4(store.node.stopped(), store.run_maintenance(), store.run_compactor(), store.run_flag_report())
            .await;
    }

    async fn run_maintenance(&self) {
        let mut logged = BTreeSet::new();
        let mut last_tick = Moment::now();
        let mut applied = self.node.applied();
        let mut own_addrs = OwnAddrs::default();
        loop {
            Runtime::sleep(POLL_INTERVAL).await;
            let mut is_migrated = true;
            if let Ok(view) = self.node.read(Consistency::Stale).await {
                // Refreshes the hint whether authentication is enabled.
                drop(self.permissions(&view));
                let table = MemberTable::of(&view);
                is_migrated = self.advance_cutover(view).await;
                if let Ok(table) = table {
                    self.follow_member_updates(table, &mut own_addrs).await;
                }
            }
            let mut pause = LOGIN.clock_tick_interval.get();
            if self.node.leadership().current().is_local {
                let slots = self.fill_slots().await;
                let is_settled = slots.as_ref().is_ok_and(|slots| slots.reserved == 0);
                let errors = slots.map(|slots| slots.errors).unwrap_or_default();
                for warning in errors.difference(&logged) {
                    tracing::warn!("{warning}");
                }
                logged = errors;
                let is_counted = self.count_usage(Consistency::Stale).await.is_ok();
                if self.auth_enabled_hint() {
                    if LOGIN.clock_tick_interval.is_reached_by(last_tick.elapsed()) {
                        last_tick = Instant::now();
                        drop(self.write(AuthCommand::Nothing(()).into_command()).await);
                    }
                    pause = pause.saturating_sub(last_tick.elapsed() + POLL_INTERVAL);
                }
                if !is_settled || !is_counted {
                    // A failure is retried, and a reserved slot's node may start at any time.
                    continue;
                }
            }
            if !is_migrated || own_addrs.has_failed() {
                continue;
            }
            // All other work follows from an applied entry, even a new leader's.
            let _ = Runtime::timeout(pause, applied.changed()).await;
        }
    }

    /// Admits the nodes of reserved slots, and removes those whose slots are gone.
    async fn fill_slots(&self) -> Result<OpenSlots> {
        // Not `Service::view`: it would take an empty store to revision 1.
        let view = self.node.read(Consistency::Stale).await?;
        if self.options.initial.is_some() && !self.load_identity(&view)? {
            // The initial settings had to wait until all members were upgraded.
            self.initialize().await?;
        }
        let mut table = MemberTable::of(&view)?;
        drop(view);
        let before = table.registry.clone();
        table.reconcile();
        if table.registry != before {
            table = self.set_members(|reconciled| Ok(reconciled.clone())).await?;
        }
        for node in table.nodes_to_remove() {
            self.node.remove_member(&node.to_string(), false).await?;
            tracing::warn!(%node, "removed a node whose member id was removed while it joined; to add it again, \
                                   empty its data directory");
        }
        let tries = table.reserved().map(|slot| async move {
            let error = self.admit_node(slot).await.err()?;
            Some(format!("member {:x} is reserved, and its node cannot be added yet: {error}", slot.id))
        });
        let errors = join_all(tries).await;
        Ok(OpenSlots { reserved: errors.len(), errors: errors.into_iter().flatten().collect() })
    }

    async fn run_compactor(&self) {
        let Some(retained) = self.options.revision_retention else { return std::future::pending().await };
        loop {
            Runtime::sleep(self.options.compaction_interval).await;
            if self.node.leadership().current().is_local
                && let Ok(history) = self.history().await
                && history.oldest.is_some_and(|begins| history.revision.saturating_sub(retained) > begins)
                && let Err(error) = self.compact((history.revision - retained).cast_signed()).await
            {
                tracing::warn!("the history was not compacted; the leader tries again in five minutes: {error}");
            }
        }
    }
}
