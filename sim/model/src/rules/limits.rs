//! A request is rejected for a limit exactly if it exceeds it.
//!
//! [`State::execute`] rejects what certainly exceeds a replicated limit. This module has the limits of a node, and the
//! rejections that are allowed because the model knows a size only within bounds.

use quorate_check::history::Violation;
use quorate_check::log_order::FOLLOWS;

use super::Run;
use crate::api::kv::{Delete, Format, KvRequest, KvResponse, Operand, Set, Txn, TxnOp};
use crate::api::{KeyRange, Rejection, Request, Response};
use crate::call::{Call, Outcome, Protocol};
use crate::coverage::{Coverage, Goal, PROBE};
use crate::environment::NodeOptions;
use crate::log::{Entry, ModelCommand};
use crate::state::locks::largest_write;
use crate::state::settings::ops_needed;
use crate::state::work::parts;
use crate::state::{HISTORY_VERSION, KEY_BYTES_MAX, State};

const REJECTS_AT_LIMIT: &str = "a request is rejected for a limit if and only if it exceeds it";
const ENFORCES_QUOTA: &str = "a store rejects growth if and only if it is at its quota or has an alarm";

const NO_SPACE: Goal = ("requests rejected for lack of space", 500);
const AT_QUOTA: Goal = ("writes rejected exactly at the quota", 100);
const TOO_MANY_OPS: Goal = ("transactions rejected for their number of operations", 90);
const TOO_LARGE: Goal = ("requests rejected for their size", 250);
const AT_BUDGET: Goal = ("transactions that used the whole work budget", PROBE);
const REJECTED_BY_NODE: Goal = ("transactions that a node rejected for the work budget", 30);
const REJECTED_BY_APPLY: Goal = ("transactions that apply rejected for the work budget", PROBE);
const OLD_READS_OVER_BUDGET: Goal = ("reads of an old revision rejected for the work budget", PROBE);
const OVER_MEMORY: Goal = ("reads rejected for their memory", 10);
const LARGE_READS: Goal = ("reads of all keys", 20);
pub(super) const GOALS: &[Goal] = &[
    NO_SPACE,
    AT_QUOTA,
    TOO_MANY_OPS,
    TOO_LARGE,
    AT_BUDGET,
    REJECTED_BY_NODE,
    REJECTED_BY_APPLY,
    OLD_READS_OVER_BUDGET,
    OVER_MEMORY,
    LARGE_READS,
];

/// A read-only transaction may do this multiple of the work budget.
const READ_ONLY_FACTOR: u64 = 100;
/// What a comparison or an operation adds to a request at most, besides its keys and its value.
const PART_BYTES: u64 = 100;
/// The memory to decode one, from protobuf and at most from JSON.
const DECODED_PART_BYTES: u64 = 768;
const DECODED_JSON_PART_BYTES: u64 = 4 * DECODED_PART_BYTES;
/// A response with this many keys is large.
const LARGE_KEYS: usize = 100;

/// Checks that no node accepted a request beyond its limits.
pub(super) fn check(run: &Run<'_>, coverage: &mut Coverage) -> Result<(), Violation> {
    for call in run.calls {
        let node = run.environment.node(call.node);
        match (&call.request, &call.outcome) {
            (Request::Kv(request), Outcome::Ok(_)) if exceeds_size(request, &node, false) => {
                let NodeOptions { request_bytes_max, value_bytes_max, .. } = node;
                let limits = format!("{request_bytes_max} B for a request and {value_bytes_max} B for a value");
                return Err(call.violates(REJECTS_AT_LIMIT, format!("it exceeds its node's limits of {limits}")));
            }
            (_, Outcome::Ok(Response::Kv(response))) => coverage.add(LARGE_READS, is_large(response).into()),
            (request, Outcome::Rejected(rejection)) => match rejection {
                Rejection::NoSpace => coverage.count(NO_SPACE),
                Rejection::TooManyOps => coverage.count(TOO_MANY_OPS),
                Rejection::TooLarge => coverage.count(TOO_LARGE),
                Rejection::TooMuchWork if request.is_write() => coverage.count(REJECTED_BY_NODE),
                Rejection::TooMuchWork => coverage.count(OLD_READS_OVER_BUDGET),
                Rejection::ResponseTooLarge => coverage.count(OVER_MEMORY),
                _ => {}
            },
            _ => {}
        }
    }
    Ok(())
}

/// Whether the call was rejected for a limit, and may have exceeded it. A node checks these limits before others.
pub(super) fn may_reject(run: &Run<'_>, call: &Call) -> bool {
    // Both errors apply to an invalid request for a lock in a cluster that has no locks yet.
    if matches!(call.request, Request::Lock(_)) && call.outcome == Outcome::Rejected(Rejection::UnsupportedVersion) {
        return run.timeline.steps[*run.timeline.window(call).start()].context.version < HISTORY_VERSION;
    }
    if let Request::Lock(request) = &call.request
        && let Some(write) = largest_write(request)
    {
        let may_exceed = exceeds_size(&write, &run.environment.node(call.node), true);
        return may_exceed && call.outcome == Outcome::Rejected(Rejection::TooLarge);
    }
    let (Request::Kv(request), Outcome::Rejected(rejection)) = (&call.request, &call.outcome) else { return false };
    let node = run.environment.node(call.node);
    let txn = request.as_txn();
    let in_some_state = |holds: &dyn Fn(&State) -> bool| {
        run.timeline.steps[run.timeline.window(call)].iter().any(|step| holds(&step.state))
    };
    // The largest reservation, from the manual.
    let reservation_bytes_max = (node.memory_bytes - (node.memory_bytes / 8 * 3).min(384 << 20)) / 16 * 6;
    match rejection {
        Rejection::TooLarge if matches!(request, KvRequest::Txn(_)) => {
            exceeds_size(request, &node, true) || in_some_state(&|state| state.may_read_too_much(&txn))
        }
        Rejection::TooLarge => exceeds_size(request, &node, true),
        // A node may try to start the history before it validates a request.
        Rejection::UnsupportedVersion if matches!(request, KvRequest::Txn(_)) || request.validate().is_err() => {
            run.timeline.steps[*run.timeline.window(call).start()].context.version < HISTORY_VERSION
        }
        Rejection::TooManyOps => in_some_state(&|state| ops_needed(&txn) > state.settings.limits().txn_ops_max),
        Rejection::TooMuchWork if call.request.is_write() || call.idempotency_key.is_some() => {
            in_some_state(&|state| may_exceed_budget(state, &txn))
        }
        Rejection::TooMuchWork => in_some_state(&|state| may_exceed_read_budget(state, &txn)),
        Rejection::ResponseTooLarge => {
            in_some_state(&|state| state.response_bytes(&txn) >= reservation_bytes_max / 5 * 2)
        }
        Rejection::RequestTooComplex => {
            let part_bytes = if call.protocol == Protocol::Grpc { DECODED_PART_BYTES } else { DECODED_JSON_PART_BYTES };
            parts(&txn, 1) * part_bytes + 3 * payload_bytes(&txn) > reservation_bytes_max
        }
        _ => false,
    }
}

/// Whether the state machine rejected an entry for its work, and it may have exceeded the budget.
pub(super) fn may_reject_entry(state: &State, entry: &Entry, coverage: &mut Coverage) -> bool {
    let ModelCommand::Request(request, rejection) = &entry.command else { return false };
    let limits = state.settings.limits();
    match (request, rejection) {
        (Request::Kv(KvRequest::Txn(txn)), Some(Rejection::TooMuchWork)) => {
            coverage.count(REJECTED_BY_APPLY);
            return may_exceed_budget(state, txn);
        }
        (Request::Kv(KvRequest::Txn(txn)), Some(Rejection::TooLarge)) => return state.may_read_too_much(txn),
        (Request::Kv(KvRequest::Txn(txn)), None) => {
            coverage.add(AT_BUDGET, (state.work(txn).least.rows == limits.txn_rows_max).into());
        }
        (_, Some(Rejection::NoSpace)) => {
            coverage.add(AT_QUOTA, (state.used_bytes() == Some(limits.quota_bytes)).into())
        }
        _ => {}
    }
    false
}

/// The property that is violated if the model and the state machine have these errors for an entry.
pub(super) fn property_of(errors: [Option<&Rejection>; 2]) -> &'static str {
    let property = |error: &Rejection| match error {
        Rejection::NoSpace => Some(ENFORCES_QUOTA),
        Rejection::TooManyOps | Rejection::TooMuchWork => Some(REJECTS_AT_LIMIT),
        _ => None,
    };
    errors.into_iter().flatten().find_map(property).unwrap_or(FOLLOWS)
}

fn may_exceed_budget(state: &State, txn: &Txn) -> bool {
    state.work(txn).most.exceeds(&state.settings.limits())
}

fn may_exceed_read_budget(state: &State, txn: &Txn) -> bool {
    let limits = state.settings.limits();
    let work = state.work(txn).most;
    let is_small = work.rows == 0;
    work.rows / READ_ONLY_FACTOR >= limits.txn_rows_max
        || work.bytes / READ_ONLY_FACTOR >= limits.txn_bytes_max
        || (!is_small && state.response_bytes(txn) > limits.txn_bytes_max)
}

/// Whether a request exceeds a node's size limits for certain or, `with_overhead`, possibly.
fn exceeds_size(request: &KvRequest, node: &NodeOptions, with_overhead: bool) -> bool {
    let txn = request.as_txn();
    let bytes = payload_bytes(&txn) + if with_overhead { overhead_bytes(&txn) } else { 0 };
    match request {
        KvRequest::Set(set) if set.value.len() as u64 > node.value_bytes_max => true,
        // Only the limit for values applies to a plain document.
        KvRequest::Set(Set { format: Format::Json | Format::RawJson, lease: 0, ttl_s: 0, .. }) => false,
        // The condition does not repeat the key.
        KvRequest::Set(Set { key, condition: Some(_), .. }) if !with_overhead => {
            bytes - key.len() as u64 > node.request_bytes_max
        }
        KvRequest::Remove { .. } => false,
        // REST limits the body of any transaction, and each of its values.
        KvRequest::Txn(_) if with_overhead => {
            bytes > node.request_bytes_max || longest_value(&txn) > node.value_bytes_max
        }
        _ => !txn.only_reads() && bytes > node.request_bytes_max,
    }
}

/// What the encoding adds to the keys and values of a request at most.
fn overhead_bytes(txn: &Txn) -> u64 {
    // A key that cannot exist is proposed as an empty range, with two bounds.
    let is_overlong = |op: &&TxnOp| match op {
        TxnOp::Delete(Delete { range, .. }) => range.is_single_key() && range.key.len() > KEY_BYTES_MAX,
        _ => false,
    };
    let overlong = txn.ops().flat_map(TxnOp::flattened).filter(is_overlong).count();
    parts(txn, 1) * PART_BYTES + (overlong * KEY_BYTES_MAX) as u64
}

/// The keys and values of a request.
fn payload_bytes(txn: &Txn) -> u64 {
    let range_bytes = |range: &KeyRange| (range.key.len() + range.end.len()) as u64;
    let compared = txn.compare.iter().map(|compare| match &compare.operand {
        Operand::Value(value) => range_bytes(&compare.range) + value.len() as u64,
        _ => range_bytes(&compare.range),
    });
    let ops = txn.ops().map(|op| match op {
        TxnOp::Range(read) => range_bytes(&read.range),
        TxnOp::Put(put) => (put.key.len() + put.value.trim_ascii().len()) as u64,
        TxnOp::Delete(delete) => range_bytes(&delete.range),
        TxnOp::Txn(nested) => payload_bytes(nested),
    });
    compared.chain(ops).sum()
}

fn longest_value(txn: &Txn) -> u64 {
    txn.ops().map(|op| if let TxnOp::Put(put) = op { put.value.len() as u64 } else { 0 }).max().unwrap_or(0)
}

fn is_large(response: &KvResponse) -> bool {
    match response {
        KvResponse::Range(result) => result.kvs.len() >= LARGE_KEYS,
        KvResponse::Txn { responses, .. } => responses.iter().any(is_large),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::ByteString;
    use crate::api::kv::Range;
    use crate::api::lock::{LeaderKey, LockRequest, entry_key};
    use crate::api::settings::Limits;
    use crate::testing::{TestRun, put};

    /// The store has one key, which counts 66 B.
    fn run_with(limits: Limits) -> TestRun {
        let mut run = TestRun::new();
        run.call(put("a", "1"));
        run.call(Request::Settings(limits.into()));
        run
    }

    /// Two operations, of 35 rows.
    fn scan() -> Request {
        let delete = Delete { range: KeyRange::key("b"), prev_kv: false };
        KvRequest::Txn(Txn::of([TxnOp::Range(Range::of(KeyRange::all())), TxnOp::Delete(delete)])).into()
    }

    #[test]
    fn the_state_machine_rejects_exactly_at_a_limit() {
        let quota = |quota_bytes| Limits { quota_bytes, ..Limits::default() };
        let ops = |txn_ops_max| Limits { txn_ops_max, ..Limits::default() };
        let rows = |txn_rows_max| Limits { txn_rows_max, ..Limits::default() };
        for (request, too_low, enough, rejection, property) in [
            (put("b", "1"), quota(66), quota(67), Rejection::NoSpace, ENFORCES_QUOTA),
            (scan(), ops(1), ops(2), Rejection::TooManyOps, REJECTS_AT_LIMIT),
            (scan(), rows(34), rows(35), Rejection::TooMuchWork, REJECTS_AT_LIMIT),
        ] {
            let cases = [(too_low, Some(rejection), None), (too_low, None, Some(property))];
            for (limits, error, expected) in cases.into_iter().chain([(enough, Some(rejection), Some(property))]) {
                let mut run = run_with(limits);
                run.append(ModelCommand::Request(request.clone(), error));
                assert_eq!(run.violated(), expected, "{limits:?}, {error:?}");
            }
        }
    }

    /// Another node, with a higher limit, may have granted the lock.
    #[test]
    fn the_request_limit_applies_to_the_release_of_a_lock() {
        for (name_bytes, violated) in [(2_000, None), (1_000, Some(FOLLOWS))] {
            let name: ByteString = "k".repeat(name_bytes).into();
            let leader = Some(LeaderKey { name: name.clone(), key: entry_key(&name, 1), rev: 8, lease: 1 });
            let proclaim = LockRequest::Proclaim { leader: leader.clone(), value: "v".into() };
            for request in [LockRequest::Release { name, token: 8 }, LockRequest::Resign { leader }, proclaim] {
                let mut run = TestRun::new();
                run.environment.nodes.insert(1, NodeOptions { request_bytes_max: 4_000, ..NodeOptions::default() });
                run.call_with(Request::Lock(request), Outcome::Rejected(Rejection::TooLarge));
                assert_eq!(run.violated(), violated);
            }
        }
    }

    #[test]
    fn a_node_rejects_only_what_may_exceed_its_limits() {
        use Rejection::{RequestTooComplex, ResponseTooLarge, TooLarge, TooManyOps, TooMuchWork};
        for rejection in [TooLarge, TooManyOps, TooMuchWork, ResponseTooLarge, RequestTooComplex] {
            let mut run = run_with(Limits { txn_rows_max: 35, txn_ops_max: 2, ..Limits::default() });
            run.call_with(scan(), Outcome::Rejected(rejection));
            assert!(run.violated().is_some(), "{rejection:?}");
        }
        let mut run = TestRun::new();
        run.environment.nodes.insert(1, NodeOptions { request_bytes_max: 5, ..NodeOptions::default() });
        run.call_with(put("a", "12345"), Outcome::Rejected(TooLarge));
        assert_eq!(run.violated(), None);
        run.call(put("a", "12345"));
        assert_eq!(run.violated(), Some(REJECTS_AT_LIMIT));
    }
}
