//! Rebuilds the response to an applied transaction from the history.
//!
//! Every replica builds the response while other writes wait, so `apply` drops one that is too large. The node that
//! proposed the transaction then reads it here, like any other large result. A revision changes each key at most once,
//! so between two operations a key is as it was either before the transaction or after it.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::StateRef;

use super::plan::{TxnPlan, TxnStep, holds_for_all, plan_with};
use crate::api::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, RangeRequest, RangeResponse,
    Request, Response, ResponseHeader, TxnRequest, TxnResponse,
};
use crate::key_range_set::KeyRangeSet;
use crate::mvcc::history::record_at;
use crate::mvcc::range::{EachRecord, check_read_revision, each_at, memory_of, range_of, range_within};
use crate::{KeyRange, KvResult, Reserve};

/// What is known about an applied transaction whose response was dropped.
#[derive(Clone, Copy, Debug)]
pub struct DroppedResponse {
    /// The store's revision after the transaction.
    pub revision: u64,
    /// Whether its comparisons held.
    pub succeeded: bool,
    /// The keys and values of the response had at least this many encoded bytes.
    pub bytes_min: usize,
}

/// Rebuilds the response to an applied transaction, within the memory that `reserve` allows.
///
/// Returns `None` if the history does not show whether the transaction made the changes of that revision, or followed
/// them and changed nothing. That takes a transaction that reads `bytes_min`, and changes nothing if it runs twice.
///
/// # Errors
/// The history is compacted or does not reach the revision, or [`KvError::TooLarge`](crate::KvError::TooLarge).
pub fn replay_txn(
    state: &(impl StateRef + ?Sized),
    txn: &TxnRequest,
    dropped: DroppedResponse,
    reserve: Reserve<'_>,
) -> KvResult<Option<TxnResponse>> {
    let DroppedResponse { revision, succeeded, bytes_min } = dropped;
    // The plan at `before`, if it has the outcome that the transaction had.
    let plan_at = |before| -> KvResult<_> {
        check_read_revision(state, Some(before))?;
        let plan = plan_with(txn, &|compare| holds_at(state, compare, before));
        let after = before + u64::from(changes_keys(state, &plan, before));
        Ok((plan.succeeded == succeeded && after == revision).then_some(plan))
    };
    let branch = if succeeded { &txn.success } else { &txn.failure };
    let only_reads = branch.iter().all(|op| matches!(op.request, None | Some(Request::Range(_))));
    // The first revision is that of an empty store, which no transaction has produced.
    let changing = if only_reads || revision <= 1 { None } else { plan_at(revision - 1)? };

    if let Some(reading) = plan_at(revision)? {
        let (response, encoded_bytes) = Replay::run(state, &reading, revision, reserve)?;
        if encoded_bytes >= bytes_min {
            return Ok(changing.is_none().then_some(response));
        }
    }
    let Some(changing) = changing else { return Ok(None) };
    let (response, _) = Replay::run(state, &changing, revision - 1, reserve)?;
    Ok(Some(response))
}

/// Calls `each` for the keys of a range at a readable revision, until it returns `false`.
fn each_key_at(state: &(impl StateRef + ?Sized), range: &KeyRange, revision: u64, each: EachRecord<'_>) {
    let Some(key) = range.one() else { return each_at(state, range, Some(revision), 1, each) };
    if let Some(record) = record_at(state, key, revision) {
        each(key.clone(), record);
    }
}

fn holds_at(state: &(impl StateRef + ?Sized), compare: &Compare, revision: u64) -> bool {
    let range = KeyRange::new(&compare.key, &compare.range_end);
    holds_for_all(compare, |each| each_key_at(state, &range, revision, each))
}

/// Whether a plan that starts at this revision produces the next one.
fn changes_keys(state: &(impl StateRef + ?Sized), plan: &TxnPlan<'_>, revision: u64) -> bool {
    plan.steps.iter().any(|step| match step {
        TxnStep::Nested(inner) => changes_keys(state, inner, revision),
        TxnStep::Op(Request::Put(_)) => true,
        TxnStep::Op(Request::DeleteRange(delete)) => {
            let mut has_keys = false;
            each_key_at(state, &delete.key_range(), revision, &mut |_, _| {
                has_keys = true;
                false
            });
            has_keys
        }
        TxnStep::Op(Request::Range(_) | Request::Txn(_)) => false,
    })
}

/// A transaction between two of its operations.
struct Replay<'a, S: ?Sized> {
    state: &'a S,
    /// The revision at which the transaction starts.
    before: u64,
    /// One more than `before` from the first change on.
    revision: u64,
    put: BTreeSet<Bytes>,
    deleted: KeyRangeSet,
    held_bytes: usize,
    encoded_bytes: usize,
    reserve: Reserve<'a>,
}

impl<'a, S: StateRef + ?Sized> Replay<'a, S> {
    /// Returns the response, and the encoded bytes of its keys and values.
    fn run(state: &'a S, plan: &TxnPlan<'_>, before: u64, reserve: Reserve<'a>) -> KvResult<(TxnResponse, usize)> {
        let mut replay = Self {
            state,
            before,
            revision: before,
            put: BTreeSet::new(),
            deleted: KeyRangeSet::default(),
            held_bytes: 0,
            encoded_bytes: 0,
            reserve,
        };
        let response = replay.branch(plan)?;
        Ok((TxnResponse { header: ResponseHeader::at(replay.revision), ..response }, replay.encoded_bytes))
    }

    fn branch(&mut self, plan: &TxnPlan<'_>) -> KvResult<TxnResponse> {
        let mut responses = Vec::with_capacity(plan.steps.len());
        for step in &plan.steps {
            let response = match step {
                TxnStep::Nested(inner) => {
                    Response::Txn(TxnResponse { header: Some(ResponseHeader::default()), ..self.branch(inner)? })
                }
                TxnStep::Op(Request::Range(range)) => Response::Range(self.range(range)?),
                TxnStep::Op(Request::Put(put)) => Response::Put(self.put(put)?),
                TxnStep::Op(Request::DeleteRange(delete)) => Response::DeleteRange(self.delete(delete)?),
                TxnStep::Op(Request::Txn(_)) => unreachable!("a plan resolves nested transactions"),
            };
            responses.push(response.into());
        }
        Ok(TxnResponse { header: None, succeeded: plan.succeeded, responses })
    }

    fn range(&mut self, request: &RangeRequest) -> KvResult<RangeResponse> {
        if request.revision <= 0 {
            return self.read(request, &request.key_range());
        }
        let found = range_within(self.state, request, &mut |bytes| (self.reserve)(self.held_bytes + bytes))?;
        self.hold(&found.kvs);
        Ok(RangeResponse { header: ResponseHeader::at(self.revision), ..found })
    }

    fn put(&mut self, put: &PutRequest) -> KvResult<PutResponse> {
        let mut prev_kv = None;
        if put.prev_kv {
            prev_kv = self.read(&RangeRequest::default(), &KeyRange::Key(put.key.clone()))?.kvs.pop();
        }
        self.put.insert(put.key.clone());
        self.revision = self.before + 1;
        Ok(PutResponse { header: ResponseHeader::at(self.revision), prev_kv })
    }

    fn delete(&mut self, delete: &DeleteRangeRequest) -> KvResult<DeleteRangeResponse> {
        let request = RangeRequest { count_only: !delete.prev_kv, ..RangeRequest::default() };
        let parts = match delete.key_range() {
            KeyRange::Between(first, end) if first >= end => Vec::new(),
            range => self.deleted.insert(&range),
        };
        let mut response = DeleteRangeResponse::default();
        for part in &parts {
            let mut reserve = |bytes| (self.reserve)(self.held_bytes + bytes);
            let records = |each: EachRecord<'_>| each_key_at(self.state, part, self.before, each);
            let mut found = range_of(&request, self.before, records, &mut reserve)?;
            self.hold(&found.kvs);
            response.deleted += found.count;
            response.prev_kvs.append(&mut found.kvs);
        }
        if response.deleted > 0 {
            self.revision = self.before + 1;
        }
        Ok(DeleteRangeResponse { header: ResponseHeader::at(self.revision), ..response })
    }

    /// Reads `range` with the options of `request`, and sees the changes so far.
    fn read(&mut self, request: &RangeRequest, range: &KeyRange) -> KvResult<RangeResponse> {
        let records = |each: EachRecord<'_>| {
            let put = self.put.range::<Bytes, _>(range.first()..).take_while(|key| range.contains(key));
            let put = put.filter_map(|key| Some((key.clone(), record_at(self.state, key, self.revision)?)));
            let mut put = put.peekable();
            let mut is_wanted = true;
            each_key_at(self.state, range, self.before, &mut |key, old| {
                while is_wanted && let Some((put_key, new)) = put.next_if(|(put_key, _)| *put_key <= key) {
                    is_wanted = each(put_key, new);
                }
                let is_changed = self.put.contains(&key) || self.deleted.end_of(&key).is_some();
                if is_wanted && !is_changed {
                    is_wanted = each(key, old);
                }
                is_wanted
            });
            while is_wanted && let Some((put_key, new)) = put.next() {
                is_wanted = each(put_key, new);
            }
        };
        let found = range_of(request, self.revision, records, &mut |bytes| (self.reserve)(self.held_bytes + bytes))?;
        self.hold(&found.kvs);
        Ok(found)
    }

    fn hold(&mut self, kvs: &[KeyValue]) {
        self.held_bytes += kvs.iter().map(memory_of).sum::<usize>();
        self.encoded_bytes += kvs.iter().map(KeyValue::encoded_len).sum::<usize>();
    }
}
