//! Commands that have only the [time](crate::node::leadership): a leader proposes one when a deadline of the state has come.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_core::Command;

use super::WritePath;
use crate::platform::{AsyncRuntime, Platform};

/// While the store's commits lag, a tick is proposed only after so many heartbeats.
const POSTPONED_MAX: u32 = 16;

impl<P: Platform> WritePath<P> {
    /// While this node leads: notes when a quorum confirms it, and proposes a tick when the state waits for one.
    pub(crate) async fn run_ticker(self: &Arc<Self>) {
        let mut watch = self.ctx.consensus.watch();
        let mut postponed = 0;
        while watch.wait_until(|state| state.is_leader).await.is_ok() {
            let due = self.leaders.advance_time();
            postponed = if due.is_some() && self.commits_lag() { (postponed + 1) % POSTPONED_MAX } else { 0 };
            if let Some(term) = due.filter(|_| postponed == 0)
                && !self.is_ticking.swap(true, Ordering::AcqRel)
            {
                let this = self.clone();
                self.life.spawn(async move {
                    // Whatever becomes of it: if the state still waits afterwards, there will be another one.
                    let _ = this.propose(term, Command::tick(), this.ctx.config.request_timeout).await;
                    this.is_ticking.store(false, Ordering::Release);
                });
            }
            P::Runtime::sleep(self.ctx.heartbeat()).await;
        }
    }

    /// Ticks that do background work would then take the room of clients' writes.
    fn commits_lag(&self) -> bool {
        self.ctx.store.dirty_bytes() > self.ctx.config.store.dirty_bytes_max.saturating_mul(3) / 2
    }
}
