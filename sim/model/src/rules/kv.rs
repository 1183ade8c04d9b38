//! What linearizability does not say about keys: streams, the size of pages, and stale reads after a write.

use quorate_check::history::Violation;
use quorate_check::log_order::{READ_YOUR_WRITES, READS_FOLLOW};

use super::Run;
use crate::api::kv::{KvRequest, KvResponse, Range, TxnOp};
use crate::api::{Rejection, Request, Response, Semantics};
use crate::call::{Call, Outcome, Protocol};
use crate::coverage::{Coverage, Goal};
use crate::text::list;

const PAGES_ARE_BOUNDED: &str = "a page ends at its limit of items or bytes";

/// An item may count this much more than its key and value.
const ITEM_OVERHEAD_BYTES: usize = 32;
/// How long a serializable read waits for a write that its node has acknowledged, less a margin for fast clocks.
const OWN_WRITE_WAIT_NS: u64 = 900_000_000;

const CONDITION_HELD: Goal = ("conditional writes that succeeded", 100);
const CONDITION_FAILED: Goal = ("conditional writes whose condition failed", 300);
const NOT_MODIFIED: Goal = ("cached values that were revalidated", 100);
const TXN_SUCCEEDED: Goal = ("transactions that succeeded", 2_000);
const TXN_FAILED: Goal = ("transactions whose comparison failed", 1_000);
const NESTED_TXNS: Goal = ("nested transactions", 100);
const READ_ONLY_TXNS: Goal = ("transactions without writes", 300);
const RANGE_COMPARES: Goal = ("transactions that compared a range", 200);
const PAST_READS: Goal = ("reads of an old revision", 300);
const COMPACTED_READS: Goal = ("reads of a compacted revision", 300);
const COMPACTIONS: Goal = ("compactions by clients", 190);
const LATER_PAGES: Goal = ("later pages of listings", 1_000);
const FULL_PAGES: Goal = ("pages limited by size", 1_000);
const KEY_HISTORIES: Goal = ("histories of a key with several changes", 100);
const CHUNKED_RANGES: Goal = ("ranges that were streamed in several chunks", 20);
const OWN_WRITES: Goal = ("serializable reads that waited for their client's write", 100);
const INVALID: Goal = ("invalid requests for keys", 70);
const TOO_OLD: Goal = ("requests for keys that the cluster's version did not support", 800);
const STARTED_BY_WRITE: Goal = ("histories that a write started", 20);
pub(super) const GOALS: &[Goal] = &[
    CONDITION_HELD,
    CONDITION_FAILED,
    NOT_MODIFIED,
    TXN_SUCCEEDED,
    TXN_FAILED,
    NESTED_TXNS,
    READ_ONLY_TXNS,
    RANGE_COMPARES,
    PAST_READS,
    COMPACTED_READS,
    COMPACTIONS,
    LATER_PAGES,
    FULL_PAGES,
    KEY_HISTORIES,
    CHUNKED_RANGES,
    OWN_WRITES,
    INVALID,
    TOO_OLD,
    STARTED_BY_WRITE,
];

pub(super) fn check(run: &Run<'_>, coverage: &mut Coverage) -> Result<(), Violation> {
    let first = run.timeline.steps.iter().find(|step| step.state.mvcc.keeps_history());
    coverage.add(STARTED_BY_WRITE, first.is_some_and(|step| step.state.mvcc.cluster.is_none()).into());
    for call in run.calls {
        let Request::Kv(request) = &call.request else { continue };
        count(call, request, coverage);
        check_messages(run, call, request)?;
        check_page_size(run, call, request, coverage)?;
    }
    run.calls.windows(2).try_for_each(|pair| check_own_write(run, &pair[0], &pair[1], coverage))
}

/// Whether a compaction has overtaken a range of the current revision, while it was sent in chunks.
pub(super) fn is_overtaken(run: &Run<'_>, call: &Call) -> bool {
    let Request::Kv(KvRequest::Range(range) | KvRequest::RangeStream { range, .. }) = &call.request else {
        return false;
    };
    let window = run.timeline.window(call);
    let [first, last] = [window.start(), window.end()].map(|step| &run.timeline.steps[*step].state.mvcc);
    call.outcome == Outcome::Rejected(Rejection::Compacted)
        && call.protocol == Protocol::Grpc
        && range.revision <= 0
        && !range.range.is_single_key()
        && last.compacted > first.revision
}

/// The chunks of a stream that has failed are a part of one result. A 410 names a revision at which the history began.
fn check_messages(run: &Run<'_>, call: &Call, request: &KvRequest) -> Result<(), Violation> {
    let mut chunks = Vec::new();
    let mut states = run.timeline.window(call).map(|step| &run.timeline.steps[step].state);
    for (_, message) in call.messages.iter().filter(|_| call.response().is_none()) {
        match message {
            Response::Kv(KvResponse::Range(chunk)) => chunks.extend(&chunk.kvs),
            Response::Kv(KvResponse::Compact { revision }) if !states.any(|it| it.mvcc.compacted == *revision) => {
                return Err(call.violates(READS_FOLLOW, format!("the history did not begin at revision {revision}")));
            }
            _ => {}
        }
    }
    let KvRequest::RangeStream { range, .. } = request else { return Ok(()) };
    let starts_result = |state: &crate::state::State| match state.range(range) {
        Ok(KvResponse::Range(all)) => all.kvs.iter().take(chunks.len()).eq(chunks.clone()),
        _ => false,
    };
    if chunks.is_empty() || states.any(starts_result) {
        Ok(())
    } else {
        Err(call.violates(READS_FOLLOW, format!("no result of this range starts with its chunks: {}", list(chunks))))
    }
}

/// The model lets a page end anywhere, because the limits are those of a node.
fn check_page_size(run: &Run<'_>, call: &Call, request: &KvRequest, coverage: &mut Coverage) -> Result<(), Violation> {
    let (limit, kvs, prefixes, has_next) = match (request, call.response()) {
        (KvRequest::List(list), Some(Response::Kv(KvResponse::Page(page)))) => {
            (list.limit, &page.kvs, &page.prefixes[..], page.next.is_some())
        }
        (KvRequest::History(history), Some(Response::Kv(KvResponse::History { changes, next, .. }))) => {
            (history.limit, changes, &[][..], next.is_some())
        }
        _ => return Ok(()),
    };
    let options = run.environment.node(call.node);
    let items_max = limit.unwrap_or(options.page_items_default);
    let bytes_max = if items_max == usize::MAX { usize::MAX } else { options.page_bytes_max };
    let sizes = kvs.iter().map(|kv| kv.key.len() + kv.value.len()).chain(prefixes.iter().map(|prefix| prefix.len()));
    let items = sizes.clone().count();
    let bytes = sizes.clone().sum::<usize>();
    let largest = sizes.max().unwrap_or(0);
    let is_cut = has_next && items < items_max;
    coverage.add(FULL_PAGES, is_cut.into());
    if items > items_max || bytes - largest > bytes_max || (is_cut && bytes + items * ITEM_OVERHEAD_BYTES <= bytes_max)
    {
        let sizes = format!("it has {items} items and {bytes} bytes; the limits are {items_max} and {bytes_max}");
        return Err(call.violates(PAGES_ARE_BOUNDED, sizes));
    }
    Ok(())
}

/// In etcd's API, a serializable read sees a write that its node has acknowledged. An operation stays at one process.
fn check_own_write(run: &Run<'_>, write: &Call, read: &Call, coverage: &mut Coverage) -> Result<(), Violation> {
    let (Some(Response::Kv(written)), Some(Response::Kv(seen))) = (write.response(), read.response()) else {
        return Ok(());
    };
    // The node waits for its write by its own clock.
    let applies = (write.operation == read.operation && !run.environment.has_clock_steps)
        && (write.request.is_write() && read.request.semantics() == Semantics::StaleRead)
        && (write.protocol != Protocol::Rest && read.protocol != Protocol::Rest)
        && (write.completed_ns <= read.sent_ns && read.completed_ns < write.completed_ns + OWN_WRITE_WAIT_NS);
    let applied = run.timeline.steps[run.timeline.at_index(read.node_index)].state.mvcc.revision;
    coverage.add(OWN_WRITES, (applies && applied < written.revision()).into());
    if applies && seen.revision() < written.revision() {
        Err(read.violates(READ_YOUR_WRITES, format!("its node had acknowledged {write}")))
    } else {
        Ok(())
    }
}

fn count(call: &Call, request: &KvRequest, coverage: &mut Coverage) {
    let mut count = |goal, is_reached: bool| coverage.add(goal, is_reached.into());
    let response = match &call.outcome {
        Outcome::Ok(Response::Kv(response)) => response,
        Outcome::Rejected(Rejection::Compacted) => return count(COMPACTED_READS, !call.request.is_write()),
        Outcome::Rejected(Rejection::UnsupportedVersion) => return count(TOO_OLD, true),
        Outcome::Rejected(_) => return count(INVALID, request.validate().is_err()),
        _ => return,
    };
    match (request, response) {
        (KvRequest::Get(_), KvResponse::NotModified { .. }) => count(NOT_MODIFIED, true),
        (KvRequest::Get(get), _) => count(PAST_READS, get.revision.is_some()),
        (_, KvResponse::ConditionFailed { .. }) => count(CONDITION_FAILED, true),
        (KvRequest::Set(set), _) => count(CONDITION_HELD, set.condition.is_some()),
        (KvRequest::Remove { condition, .. }, _) => count(CONDITION_HELD, condition.is_some()),
        (KvRequest::Txn(txn), KvResponse::Txn { succeeded, .. }) => {
            count(if *succeeded { TXN_SUCCEEDED } else { TXN_FAILED }, true);
            count(NESTED_TXNS, txn.ops().any(|op| matches!(op, TxnOp::Txn(_))));
            count(READ_ONLY_TXNS, txn.only_reads());
            count(RANGE_COMPARES, txn.compare.iter().any(|compare| !compare.range.is_single_key()));
        }
        (KvRequest::Range(Range { revision, .. }), _) => count(PAST_READS, (1..response.revision()).contains(revision)),
        (KvRequest::RangeStream { .. }, _) => count(CHUNKED_RANGES, !call.messages.is_empty()),
        (KvRequest::Compact { .. }, _) => count(COMPACTIONS, true),
        (KvRequest::List(list), _) => count(LATER_PAGES, list.cursor.is_some()),
        (_, KvResponse::History { changes, .. }) => count(KEY_HISTORIES, changes.len() > 1),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::KeyRange;
    use crate::api::kv::{Get, List, RangeResult};
    use crate::testing::{TestRun, put};

    fn compact(revision: i64) -> Request {
        KvRequest::Compact { revision, physical: false }.into()
    }

    #[test]
    fn a_serializable_read_sees_the_write_that_its_node_acknowledged() {
        for (protocol, violated) in [(Protocol::Grpc, Some(READ_YOUR_WRITES)), (Protocol::Rest, None)] {
            let mut run = TestRun::new();
            let read = Request::from(KvRequest::Range(Range { serializable: true, ..Range::of(KeyRange::all()) }));
            let outdated = run.commit(read.clone());
            run.call(put("a", "1")).protocol = protocol;
            let call = run.call_with(read, outdated);
            call.operation = 0;
            call.node_index = 1;
            assert_eq!(run.violated(), violated);
        }
    }

    #[test]
    fn a_stream_fails_only_after_a_compaction_and_correct_chunks() {
        for (compacted, value, violated) in [(3, "1", None), (2, "1", Some(READS_FOLLOW)), (3, "9", Some(READS_FOLLOW))]
        {
            let mut run = TestRun::new();
            run.call(put("a", "1"));
            let mut kvs: Vec<_> = run.state.mvcc.keys().values().cloned().collect();
            kvs[0].value = value.into();
            let stream = run.start(KvRequest::RangeStream { range: Range::of(KeyRange::all()), pause_ms: 0 }.into());
            run.call(put("a", "2"));
            run.call(compact(compacted));
            let chunk = Response::Kv(KvResponse::Range(RangeResult { kvs, ..RangeResult::default() }));
            run.complete(stream, Outcome::Rejected(Rejection::Compacted)).messages.push((0, chunk));
            assert_eq!(run.violated(), violated);
        }
    }

    #[test]
    fn a_page_has_a_prefix_of_the_keys_and_ends_only_at_a_limit() {
        let list = |limit| Request::from(KvRequest::List(List { limit: Some(limit), ..List::default() }));
        for (requested, got, violated) in [(2, 2, None), (2, 1, Some(PAGES_ARE_BOUNDED)), (1, 2, Some(READS_FOLLOW))] {
            let mut run = TestRun::new();
            for key in ["a", "b", "c"] {
                run.call(put(key, "1"));
            }
            run.call(list(got)).request = list(requested);
            assert_eq!(run.violated(), violated);
        }
    }

    #[test]
    fn a_compacted_read_names_the_start_of_the_history() {
        for (revision, violated) in [(2, None), (1, Some(READS_FOLLOW))] {
            let mut run = TestRun::new();
            run.call(put("a", "1"));
            run.call(compact(2));
            let call = run.call(KvRequest::Get(Get { key: "a".into(), revision: Some(1), ..Get::default() }).into());
            call.messages.push((0, Response::Kv(KvResponse::Compact { revision })));
            assert_eq!(run.violated(), violated);
        }
    }
}
