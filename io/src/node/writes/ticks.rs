//! Commands that have only the [time](crate::node::leadership): a leader proposes one when a deadline of the state has come.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::Command;

use super::Writes;
use crate::platform::{AsyncRuntime, Platform};

/// While the store's commits lag, a tick is proposed only after so many heartbeats.
const POSTPONED_MAX: u32 = 16;

impl<P: Platform> Writes<P> {
    /// While this node leads: notes when a quorum confirms it, and proposes a tick when the state waits for one.
    pub(crate) async fn keep_time(self: &Arc<Self>) {
        let every = Duration::from_millis(self.base.config.timing.heartbeat_ms());
        let mut watch = self.base.consensus.watch();
        let mut postponed = 0;
        while watch.until(|roles| roles.is_leader).await.is_ok() {
            let due = self.leaders.advance_time();
            postponed = if due.is_some() && self.commits_lag() { (postponed + 1) % POSTPONED_MAX } else { 0 };
            if let Some(term) = due.filter(|_| postponed == 0)
                && !self.is_ticking.swap(true, Ordering::AcqRel)
            {
                let this = self.clone();
                self.life.spawn(async move {
                    // Whatever becomes of it: if the state still waits afterwards, there will be another one.
                    let _ = this.propose(term, Command::tick(), this.base.config.request_timeout).await;
                    this.is_ticking.store(false, Ordering::Release);
                });
            }
            P::Runtime::sleep(every).await;
        }
    }

    /// Ticks that do background work would then take the room of clients' writes.
    fn commits_lag(&self) -> bool {
        self.base.store.dirty_bytes() > self.base.config.store.dirty_bytes_max.saturating_mul(3) / 2
    }
}
