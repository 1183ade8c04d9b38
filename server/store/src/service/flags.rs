//! Reports this node's flags for the replicated limits to the cluster, once per process. The state machine decides
//! whether they change a limit: see [`MemberFlags`].
//!
//! No request waits for the report, so a node with changed flags still serves reads without a quorum or on a full disk.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Consistency, Reason, View};
use quorate_kv::{KvCommand, MemberFlags, Retention, Settings, V6_ETCD_MIGRATION};

use super::{Error, Idempotency, InitialSettings, Result, Service};

/// The shortest and the longest pause between two attempts.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(20);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);

impl Service {
    /// Retries [`report_flags`](Self::report_flags) until it succeeds. Never returns.
    pub(super) async fn run_flag_report(&self) {
        let mut applied = self.node.applied();
        while self.report_flags().await.is_err() {
            Runtime::sleep(RETRY_DELAY_MIN).await;
            // A new leader, free space and the last member's upgrade are all followed by an applied entry.
            let _ = Runtime::timeout(RETRY_DELAY_MAX, applied.changed()).await;
        }
        std::future::pending().await
    }

    /// Reports the flags, unless that is done. Fails until all members have the machine version for it.
    pub(crate) async fn report_flags(&self) -> Result<()> {
        let Some(initial) = self.options.initial else { return Ok(()) };
        if self.is_initialized() && self.node.machine_version() < V6_ETCD_MIGRATION {
            return Err(not_ready("a member runs an older version"));
        }
        self.flag_report.get_or_try_init(|| Box::pin(self.propose_flags(initial))).await.map(drop)
    }

    async fn propose_flags(&self, initial: InitialSettings) -> Result<()> {
        let view = self.view(Consistency::Linearizable).await?;
        let member = view.membership().members.get(&self.node.node_id());
        let name = member.ok_or_else(|| not_ready("this node is not a member of the cluster"))?.name.clone();
        let flags = MemberFlags::new(&name, initial.settings(), initial.retention);
        let before = limits(&name, &view)?;
        let is_recorded = view.query(|state| flags.is_recorded(state))?;
        drop(view);
        let mut after = before.clone();
        if !is_recorded {
            self.as_node().execute(&KvCommand::RecordFlags(flags.clone()), Idempotency::NONE).await?;
            after = limits(&name, &self.view(Consistency::Linearizable).await?)?;
        }
        let MemberFlags { quota_bytes, txn_ops_max, retention_s: keep_seconds, .. } = after;
        if after != before {
            tracing::info!(
                quota_bytes,
                txn_ops_max,
                keep_seconds,
                "this node's flags have changed the cluster's limits"
            );
        }
        if after != flags {
            tracing::warn!(
                quota_bytes,
                txn_ops_max,
                keep_seconds,
                "this node's flags differ from these limits of the cluster. A flag takes effect when a member restarts \
                 with another value than before; or use `quorate quota` and `quorate retention`"
            );
        }
        Ok(())
    }
}

impl InitialSettings {
    pub(super) fn settings(self) -> Settings {
        Settings::new(self.quota_bytes, self.txn_ops_max)
    }
}

/// The cluster's limits, as the flags that would ask for them.
fn limits(name: &str, view: &View) -> Result<MemberFlags> {
    Ok(view.query(|state| {
        MemberFlags::new(name, quorate_kv::usage(state).settings.unwrap_or_default(), Retention::read(state))
    })?)
}

fn not_ready(why: &str) -> Error {
    Error::NotApplied(Reason::NotReady(why.to_owned()))
}
