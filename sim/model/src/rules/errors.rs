//! A client gets only the errors that the API documents for its request.

use quorate_check::history::Violation;

use super::Run;
use crate::api::Request;
use crate::api::cluster::ClusterRequest;
use crate::api::kv::KvRequest;
use crate::api::lock::LockRequest;
use crate::call::{Call, Outcome, Protocol};

const DOCUMENTED: &str = "every response and error is documented";

pub(super) fn check(run: &Run<'_>) -> Result<(), Violation> {
    run.calls.iter().try_for_each(|call| match call.outcome {
        Outcome::Unexpected(_) => Err(call.violates(DOCUMENTED, "the client does not know this outcome")),
        // etcd's API has one error for the quota and for a full disk.
        Outcome::DiskFull if call.protocol == Protocol::Rest && !may_need_space(run, call) => {
            Err(call.violates(DOCUMENTED, "reads work on a full disk"))
        }
        _ => Ok(()),
    })
}

/// A backup waits for a commit of the store. Another read may have to start the history, take over one that was
/// restored from another cluster, or store the initial settings.
fn may_need_space(run: &Run<'_>, call: &Call) -> bool {
    let state = &run.timeline.steps[run.timeline.at_index(call.node_index)].state;
    let is_malformed =
        matches!(call.request, Request::Kv(KvRequest::Malformed(_)) | Request::Lock(LockRequest::Malformed(_)));
    let may_write = call.request.is_write() || is_malformed || call.idempotency_key.is_some();
    let is_foreign = state.mvcc.cluster != run.timeline.last().mvcc.cluster;
    may_write
        || matches!(call.request, Request::Cluster(ClusterRequest::Backup { .. }))
        || state.mvcc.cluster.is_none()
        || is_foreign
        || (run.environment.initial.is_some() && state.settings.limits.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestRun;

    #[test]
    fn read_fails_on_a_full_disk_only_before_the_history_starts() {
        for (node_index, violated) in [(0, None), (1, Some(DOCUMENTED))] {
            let mut run = TestRun::new();
            let call = run.call_with(Request::Lock(LockRequest::Get { name: "a".into() }), Outcome::DiskFull);
            call.protocol = Protocol::Rest;
            call.node_index = node_index;
            assert_eq!(run.violated(), violated);
        }
    }
}
