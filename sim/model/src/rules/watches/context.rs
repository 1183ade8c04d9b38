//! The states that the node of a watch can have had, and what they allow.

use std::ops::RangeInclusive;

use crate::api::kv::KvResponse;
use crate::api::watch::{WatchRequest, WatchResponse, WatchStream};
use crate::api::{KeyRange, Rejection, Response};
use crate::call::{Call, Protocol};
use crate::rules::{Run, auth};
use crate::state::auth::Caller;
use crate::timeline::Step;

/// A node waits a second for its own last write. The rest is a margin for the drift of its clock.
const OWN_WRITE_NS: u64 = 800_000_000;
const AMPLE_MEMORY_BYTES: u64 = 1 << 30;

/// The violated property, and what it demands.
pub(super) type Checked<T = ()> = Result<T, (&'static str, String)>;

pub(super) fn require(holds: bool, property: &'static str, why: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err((property, why())) }
}

pub(super) struct WatchContext<'a> {
    pub(super) run: &'a Run<'a>,
    pub(super) call: &'a Call,
    pub(super) request: &'a WatchRequest,
    /// The oldest step that the watch can have seen.
    pub(super) first: usize,
    callers: Vec<Caller>,
}

impl<'a> WatchContext<'a> {
    pub(super) fn new(run: &'a Run<'a>, call: &'a Call, request: &'a WatchRequest) -> Self {
        Self { run, call, request, first: run.timeline.at_index(call.node_index), callers: auth::identities(run, call) }
    }

    pub(super) fn is_rest(&self) -> bool {
        matches!(self.request.stream, WatchStream::Rest(_))
    }

    /// Whether watchers and their responses can reach the node's memory limit.
    pub(super) fn has_little_memory(&self) -> bool {
        self.run.environment.node(self.call.node).memory_bytes < AMPLE_MEMORY_BYTES
    }

    /// Whether slow links have left the watch less than this time between its first response and its end.
    pub(super) fn has_started_late(&self, needed_ns: u64) -> bool {
        let call = self.call;
        let first = call.messages.iter().find(|(_, it)| !matches!(it, Response::Watch(WatchResponse::Sent(_))));
        let started_ns = first.map_or(call.completed_ns, |(at_ns, _)| *at_ns);
        self.run.environment.raft.may_be_starting(call, started_ns) && call.completed_ns - started_ns < needed_ns
    }

    /// Whether the watch may have waited for a repair that made progress, but was slowed by a small threshold.
    pub(super) fn awaits_slow_repair(&self) -> bool {
        self.run.environment.repairs_slowly && self.call.values_repaired > 0
    }

    /// The steps from `first` on that some replica had applied at this time.
    pub(super) fn steps(&self, first: usize, at_ns: u64) -> &'a [Step] {
        let last = self.run.timeline.until(at_ns);
        &self.run.timeline.steps[first.min(last + 1)..=last]
    }

    /// The steps at which a watcher can have been created. A REST watch starts with a linearizable read.
    pub(super) fn creation(&self, at_ns: u64) -> RangeInclusive<usize> {
        let timeline = self.run.timeline;
        (if self.is_rest() { timeline.before(self.call.sent_ns) } else { self.first })..=timeline.until(at_ns)
    }

    /// The first step that has this revision.
    pub(super) fn step_of(&self, revision: i64) -> usize {
        self.run.timeline.steps.partition_point(|step| step.state.mvcc.revision < revision)
    }

    /// The newest revision that any replica had at this time.
    pub(super) fn revision_at(&self, at_ns: u64) -> i64 {
        self.run.timeline.steps[self.run.timeline.until(at_ns)].state.mvcc.revision
    }

    /// Whether the permission check for the range has this result in one of the steps.
    pub(super) fn authorizes(&self, steps: &[Step], range: &KeyRange, result: Result<(), Rejection>) -> bool {
        let gives = |step: &Step, caller| step.state.authorize_read(caller, range) == result;
        steps.iter().rev().any(|step| self.callers.iter().any(|caller| gives(step, caller)))
    }

    /// The revision of the client's last put through etcd's API at this node, if the node still waits for it.
    pub(super) fn own_revision(&self, at_ns: u64) -> i64 {
        let calls = if self.run.environment.has_clock_steps { &[] } else { self.run.calls };
        let same_operation = calls[calls.partition_point(|it| it.operation < self.call.operation)..].iter();
        let earlier = same_operation.take_while(|it| !std::ptr::eq(*it, self.call));
        let recent = earlier.filter(|it| it.completed_ns <= self.call.sent_ns && at_ns < it.sent_ns + OWN_WRITE_NS);
        let revisions = recent.map(|it| match it.response() {
            Some(Response::Kv(KvResponse::Put { revision, .. })) if it.protocol != Protocol::Rest => *revision,
            _ => 0,
        });
        revisions.max().unwrap_or(0)
    }
}
