//! Ticks: commands that carry only the [time](crate::node::leadership), proposed when a state machine deadline is due.
//!
//! The leader checks for a due deadline at each heartbeat. While ticks leave a backlog, they follow each other without
//! waiting for a heartbeat. Only one tick is in flight, and they pause as the budget for background work requires, at
//! least for as long as they took to apply. So a write queues behind at most one tick, and ticks take at most half of
//! the state machine's time.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_core::{Command, probe};

use super::WritePath;
use crate::platform::{AsyncRuntime, Runtime};
use crate::raft::consensus::AttemptResult;
use crate::raft::state_machine::BackgroundKind;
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
                    this.tick_through_backlog(term).await;
                    this.is_ticking.store(false, Ordering::Release);
                });
            }
            Runtime::sleep(self.ctx.heartbeat()).await;
        }
    }

    /// Proposes ticks until one leaves no backlog. After a failure, the next heartbeat finds the deadline still due.
    async fn tick_through_backlog(&self, term: u64) {
        let mut job = self.ctx.store.background_job(BackgroundKind::Ticks);
        while let AttemptResult::Done(_) = self.propose(term, Command::tick(), self.ctx.config.request_timeout).await
            && let Some(step) = self.ctx.store.backlog_step()
        {
            job.pause_after(step).await;
            if self.life.is_stopping() || self.commits_lag() || self.leaders.advance_time() != Some(term) {
                return;
            }
            probe!("ticks: a backlog gets its next tick without a heartbeat");
        }
    }

    /// While commits lag, ticks that do background work would crowd out client writes.
    fn commits_lag(&self) -> bool {
        self.ctx.store.dirty_bytes() > self.ctx.config.store.dirty_bytes_max.saturating_mul(3) / 2
    }
}
