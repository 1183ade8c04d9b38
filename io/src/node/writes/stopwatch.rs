//! The latency breakdown of one write. The write records only its stage transitions; the timeline of its log entry is
//! looked up later, on demand.

use std::time::Duration;

use quorate_core::wire::{Reason, WriteError};

use crate::node::context::NodeContext;
use crate::platform::{Instant, Moment};
use crate::raft::consensus::{AppliedCommand, AttemptResult};

/// The stages of a write's latency. They do not overlap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteTimes {
    /// Waiting for admission, locally or at the leader.
    pub queue: Duration,
    /// Waiting for a leader, or for leaders that did not respond.
    pub leader: Duration,
    /// Writing and syncing this node's log.
    pub log_sync: Duration,
    /// The remaining time until the commit, if this node leads.
    pub quorum: Duration,
    /// From the commit until the write was applied.
    pub apply: Duration,
    /// The remaining time until the response, if another node leads.
    pub forwarded: Duration,
}

/// Times one write. The default stopwatch is disabled, and reads no clock.
pub struct Stopwatch {
    stage: WriteStage,
    /// When the stage began.
    since: Option<Moment>,
    /// The totals of the earlier stages.
    times: WriteTimes,
    index: Option<u64>,
}

#[derive(Clone, Copy)]
enum WriteStage {
    Queue,
    Leader,
    Proposed,
    Forwarded,
}

impl Default for Stopwatch {
    fn default() -> Self {
        Self { stage: WriteStage::Queue, since: None, times: WriteTimes::default(), index: None }
    }
}

impl Stopwatch {
    /// A stopwatch that has been running since `started`.
    pub fn since(started: Moment) -> Self {
        Self { since: Some(started), ..Self::default() }
    }

    /// The write's log index, if a remote leader has responded.
    pub fn forwarded_index(&self) -> Option<u64> {
        self.index.filter(|_| matches!(self.stage, WriteStage::Forwarded))
    }

    pub(super) fn start_attempt(&mut self, is_local: bool) {
        let Some(since) = &mut self.since else { return };
        let now = Moment::now();
        *self.times.stage_mut(self.stage) += now.saturating_duration_since(std::mem::replace(since, now));
        self.stage = if is_local { WriteStage::Proposed } else { WriteStage::Forwarded };
    }

    /// A failed attempt, and the backoff after it, count towards the stage that caused the failure.
    pub(super) fn end_attempt(&mut self, attempt: &AttemptResult<AppliedCommand>) {
        match attempt {
            AttemptResult::Done((log_id, _)) => self.index = Some(log_id.index),
            AttemptResult::Retry(Reason::Overloaded) => self.stage = WriteStage::Queue,
            AttemptResult::Failed(WriteError::Unknown(Reason::Timeout)) => {}
            AttemptResult::Retry(_) | AttemptResult::Failed(_) => self.stage = WriteStage::Leader,
        }
    }

    /// The times so far, even if the write is still in flight.
    pub(super) fn read(&self, NodeContext { log, store, .. }: &NodeContext) -> WriteTimes {
        let mut times = self.times;
        let now = Moment::now();
        let Some(since) = self.since else { return times };
        let mut until = now;
        if let WriteStage::Proposed = self.stage {
            // Without a response the index is unknown; the first unapplied entry stands in for it.
            let index = self.index.unwrap_or_else(|| store.applied().map_or(0, |applied| applied.index + 1));
            until = log.timeline().committed_at(index).map_or(now, |at| at.max(since).min(now));
            times.apply = now.saturating_duration_since(until);
        }
        if let WriteStage::Proposed | WriteStage::Forwarded = self.stage {
            times.log_sync = log.timeline().flush_wait(self.index, since, until);
        }
        let rest = until.saturating_duration_since(since).saturating_sub(times.log_sync);
        *times.stage_mut(self.stage) += rest;
        times
    }
}

impl WriteTimes {
    fn stage_mut(&mut self, stage: WriteStage) -> &mut Duration {
        match stage {
            WriteStage::Queue => &mut self.queue,
            WriteStage::Leader => &mut self.leader,
            WriteStage::Proposed => &mut self.quorum,
            WriteStage::Forwarded => &mut self.forwarded,
        }
    }
}
