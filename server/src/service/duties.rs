//! What the leader does for the store without a request: it admits the nodes of reserved seats, compacts by revisions, counts a store that has got its first
//! settings, and lets tokens age.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use openraft_rt::{AsyncRuntime, Instant};
use quorate::Consistency;
use quorate::inside::{Moment, Platform};
use quorate_kv::access::Edit;

use super::{Error, Roster, Store};

const LOOKS_EVERY: Duration = Duration::from_millis(200);
/// As etcd has it.
const COMPACTS_EVERY: Duration = Duration::from_secs(300);
/// A new leader forgets the time that no command has told. With each one, a token can get younger by this much.
const TELLS_TIME_EVERY: Duration = Duration::from_secs(30);

impl<P: Platform> Store<P> {
    /// Runs until the node stops.
    pub(crate) async fn do_duties(self) {
        let store = self.as_node();
        P::Runtime::select3(store.node.stopped(), store.keep_seats(), store.keep_revisions()).await;
    }

    async fn keep_seats(&self) {
        let (mut logged, mut told) = (BTreeSet::new(), Moment::<P>::now());
        loop {
            P::Runtime::sleep(LOOKS_EVERY).await;
            if let Ok(view) = self.node.read(Consistency::Stale).await {
                // The gate learns from this whether a login is required.
                drop(self.rights(&view));
            }
            if self.node.leadership().current().is_local {
                // What fails is tried again with the next look.
                let obstacles = self.fill_seats().await.unwrap_or_default();
                obstacles.difference(&logged).for_each(|obstacle| tracing::warn!("{obstacle}"));
                logged = obstacles;
                drop(self.count_usage(Consistency::Stale).await);
                if self.may_ask() && told.elapsed() >= TELLS_TIME_EVERY {
                    told = Instant::now();
                    drop(self.write(Edit::Nothing(()).into_command()).await);
                }
            }
        }
    }

    /// Returns why nodes that answer were not admitted.
    async fn fill_seats(&self) -> Result<BTreeSet<String>, Error> {
        // Not `view`: a store that only gets REST requests keeps no history.
        let view = self.node.read(Consistency::Stale).await?;
        if self.options.first.is_some() && !self.learn(&view)? {
            // The first settings had to wait until all members were upgraded.
            self.enter().await?;
        }
        let mut roster = Roster::of(&view)?;
        drop(view);
        let before = roster.roll.clone();
        roster.tidy();
        if roster.roll != before {
            roster = self.enrol(|tidied| Ok(tidied.clone())).await?;
        }
        for node in roster.unwanted() {
            self.node.remove_member(&node.to_string(), false).await?;
            tracing::warn!(%node, "removed a node whose member id was removed while it joined; to add it again, empty its data directory");
        }
        let tries = roster.reserved().map(|seat| async move {
            let error = self.admit_node(seat).await.err()?;
            Some(format!("member {:x} is reserved, and its node cannot be added yet: {error}", seat.id))
        });
        Ok(join_all(tries).await.into_iter().flatten().collect())
    }

    async fn keep_revisions(&self) {
        let Some(kept) = self.options.revisions_kept else { return std::future::pending().await };
        loop {
            P::Runtime::sleep(COMPACTS_EVERY).await;
            if self.node.leadership().current().is_local
                && let Ok(history) = self.history().await
                && history.begins.is_some_and(|begins| history.revision.saturating_sub(kept) > begins)
                && let Err(error) = self.compact((history.revision - kept).cast_signed()).await
            {
                tracing::warn!("the history was not compacted; the leader tries again in five minutes: {error}");
            }
        }
    }
}
