//! A call about the cluster, and what it can have seen.

use std::ops::RangeInclusive;

use crate::api::cluster::{AlarmKind, ClusterRequest, ClusterResponse};
use crate::api::{Rejection, Request, Response};
use crate::call::{Call, Outcome};
use crate::rules::Run;
use crate::state::State;
use crate::state::cluster::Nodes;

/// The errors with which any request can be turned away.
const ADMISSION_ERRORS: [Rejection; 3] =
    [Rejection::Unauthenticated, Rejection::PermissionDenied, Rejection::UnsupportedVersion];

pub(super) struct ClusterCall<'a> {
    pub(super) run: &'a Run<'a>,
    pub(super) call: &'a Call,
    pub(super) request: &'a ClusterRequest,
    pub(super) steps: RangeInclusive<usize>,
    pub(super) configurations: Vec<&'a Nodes>,
}

impl<'a> ClusterCall<'a> {
    pub(super) fn new(run: &'a Run<'a>, call: &'a Call) -> Option<Self> {
        let Request::Cluster(request) = &call.request else { return None };
        let timeline = run.timeline;
        let is_linearizable = request.is_linearizable();
        let first = if is_linearizable { timeline.before(call.sent_ns) } else { timeline.at_index(call.node_index) };
        let configurations = run.environment.raft.window(call, is_linearizable);
        Some(Self { run, call, request, steps: first..=timeline.until(call.completed_ns), configurations })
    }

    /// `None` if the call has no result, or was not admitted.
    pub(super) fn result(&self) -> Option<Result<&'a ClusterResponse, Rejection>> {
        match &self.call.outcome {
            Outcome::Ok(Response::Cluster(response)) => Some(Ok(response)),
            Outcome::Rejected(rejection) if !ADMISSION_ERRORS.contains(rejection) => Some(Err(*rejection)),
            _ => None,
        }
    }

    pub(super) fn states(&self) -> impl Iterator<Item = &'a State> + use<'a> {
        let steps = &self.run.timeline.steps;
        self.steps.clone().map(|step| &steps[step].state)
    }

    /// The state of a response that names its log index; `None` if the call must have seen a later one.
    pub(super) fn state_at(&self, index: u64) -> Option<&'a State> {
        let step = self.run.timeline.at_index(index);
        self.steps.contains(&step).then(|| &self.run.timeline.steps[step].state)
    }

    /// The nodes that the call's node may take for the leader.
    pub(super) fn leaders(&self) -> impl Iterator<Item = u64> {
        let timeline = self.run.timeline;
        let term = timeline.steps[timeline.at_index(self.call.node_index)].term;
        self.run.environment.raft.leaders_since(term, self.call)
    }

    /// Whether the server may report an alarm of this kind that no client has raised.
    pub(super) fn may_raise(&self, state: &State, kind: AlarmKind) -> bool {
        kind == AlarmKind::NoSpace && (self.run.environment.raft.has_full_disks || state.is_over_quota())
    }
}
