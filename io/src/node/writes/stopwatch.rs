//! Where the time of one write goes. The write itself notes only when it begins to wait for something else. What happened to its entry is
//! looked up afterwards, if anybody asks.

use std::time::Duration;

use quorate_core::wire::{Reason, WriteError};

use crate::node::context::NodeContext;
use crate::platform::{Instant, Moment, Platform};
use crate::raft::consensus::{AppliedCommand, AttemptResult};

/// The parts of a write's time. They do not overlap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteTimes {
    /// Before it was let in: too many writes were under way, here or at the leader.
    pub queue: Duration,
    /// Without a leader, and at leaders that did not answer.
    pub leader: Duration,
    /// While this node wrote and synced its log.
    pub log_sync: Duration,
    /// The rest until it was committed, if this node leads.
    pub quorum: Duration,
    /// From then until it was applied.
    pub apply: Duration,
    /// The rest until the leader answered, if that is another node.
    pub forwarded: Duration,
}

/// Follows one write. The default does not run, and reads no clock.
pub struct Stopwatch<P: Platform> {
    stage: WriteStage,
    /// When the stage began.
    since: Option<Moment<P>>,
    /// Of the earlier stages.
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

impl<P: Platform> Default for Stopwatch<P> {
    fn default() -> Self {
        Self { stage: WriteStage::Queue, since: None, times: WriteTimes::default(), index: None }
    }
}

impl<P: Platform> Stopwatch<P> {
    /// One that runs from this moment on.
    pub fn since(started: Moment<P>) -> Self {
        Self { since: Some(started), ..Self::default() }
    }

    /// The index of its entry, if another node has led and has answered.
    pub fn forwarded_index(&self) -> Option<u64> {
        self.index.filter(|_| matches!(self.stage, WriteStage::Forwarded))
    }

    pub(super) fn start_attempt(&mut self, is_local: bool) {
        let Some(since) = &mut self.since else { return };
        let now = Moment::<P>::now();
        *self.times.stage_mut(self.stage) += now.saturating_duration_since(std::mem::replace(since, now));
        self.stage = if is_local { WriteStage::Proposed } else { WriteStage::Forwarded };
    }

    /// An attempt that failed counts for the reason why it did, and so does the pause after it.
    pub(super) fn end_attempt(&mut self, attempt: &AttemptResult<AppliedCommand>) {
        match attempt {
            AttemptResult::Done((log_id, _)) => self.index = Some(log_id.index),
            AttemptResult::Retry(Reason::Overloaded) => self.stage = WriteStage::Queue,
            AttemptResult::Failed(WriteError::Unknown(Reason::Timeout)) => {}
            AttemptResult::Retry(_) | AttemptResult::Failed(_) => self.stage = WriteStage::Leader,
        }
    }

    /// The times until now, also of a write that has not ended.
    pub(super) fn read(&self, NodeContext { log, store, .. }: &NodeContext<P>) -> WriteTimes {
        let (mut times, now) = (self.times, Moment::<P>::now());
        let Some(since) = self.since else { return times };
        let mut until = now;
        if let WriteStage::Proposed = self.stage {
            // The index of a write without an answer is not known. The first entry that is not applied stands for it.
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
