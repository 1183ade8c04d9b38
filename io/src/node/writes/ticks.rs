//! Ticks: commands that carry only the [time](crate::node::leadership), proposed when a state machine deadline is due.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_core::Command;

use super::WritePath;
use crate::platform::{AsyncRuntime, Runtime};
use crate::tuning::node::PROPOSALS;

impl WritePath {
    /// While this node leads: records quorum confirmations, and proposes a tick when one is due.
    pub(crate) async fn run_ticker(self: &Arc<Self>) {
        let mut watch = self.ctx.consensus.watch();
        let mut postponed = 0;
        while watch.wait_until(|state| state.is_leader).await.is_ok() {
            let due = self.leaders.advance_time();
            let postpones =
                due.is_some() && self.commits_lag() && !PROPOSALS.tick_postponed_max.is_reached_by(postponed + 1);
            postponed = if postpones { postponed + 1 } else { 0 };
            if let Some(term) = due.filter(|_| postponed == 0)
                && !self.is_ticking.swap(true, Ordering::AcqRel)
            {
                let this = self.clone();
                self.life.spawn(async move {
                    // The result is irrelevant: if the deadline is still due, another tick follows.
                    let _ = this.propose(term, Command::tick(), this.ctx.config.request_timeout).await;
                    this.is_ticking.store(false, Ordering::Release);
                });
            }
            Runtime::sleep(self.ctx.heartbeat()).await;
        }
    }

    /// While commits lag, ticks that do background work would crowd out client writes.
    fn commits_lag(&self) -> bool {
        self.ctx.store.dirty_bytes() > self.ctx.config.store.dirty_bytes_max.saturating_mul(3) / 2
    }
}
