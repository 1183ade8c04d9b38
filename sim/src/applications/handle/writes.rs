//! The rules for all writes of keys. Each is described as a transaction, which the model executes.

use std::collections::BTreeMap;

use model::api::kv::{Compare, Delete, KeyValue, KvRequest, KvResponse, Put, Range, Txn, TxnOp};
use model::api::{ByteString, KeyRange, Rejection, Request, Response};
use model::state::auth::Caller;
use model::timeline::{Step, Timeline};
use quorate_check::history::Violation;
use quorate_check::revision_order::{EXACTLY_ONCE, NOT_APPLIED_INVISIBLE};
use quorate_store::{Error, RangeResult, TxnResult};

use super::actor::{Actor, Call, any_step, is_unavailable, require};
use super::data::{UNIQUE_MARK, compare, compare_entries, compare_entry, entry_text, key_value, quoted};
use super::ranges::compare_range;
use crate::applications::goals;

const ATOMIC: &str = "a write of the handle takes effect atomically during its call, and returns its result";
const JUSTIFIED: &str = "the handle rejects a write only for the reason that it gives";

/// What a method reports of its transaction.
#[derive(Default)]
pub(super) struct Reported {
    pub(super) succeeded: Option<bool>,
    pub(super) revision: Option<u64>,
    pub(super) deleted: Option<u64>,
    pub(super) entries: Vec<Option<KeyValue>>,
    pub(super) ranges: Vec<RangeResult>,
    pub(super) previous: Vec<KeyValue>,
}

impl Reported {
    pub(super) fn revision(revision: &u64) -> Self {
        Self { revision: Some(*revision), ..Self::default() }
    }

    pub(super) fn deleted(count: &u64) -> Self {
        Self { deleted: Some(*count), ..Self::default() }
    }

    pub(super) fn txn(result: &TxnResult) -> Self {
        Self {
            succeeded: Some(result.succeeded),
            revision: Some(result.revision),
            deleted: Some(result.deleted),
            entries: result.entries.iter().map(|entry| entry.as_ref().map(key_value)).collect(),
            ranges: result.ranges.clone(),
            previous: result.previous.iter().map(key_value).collect(),
        }
    }
}

impl Actor {
    /// Awaits a write whose effect must be that of `txn`.
    pub(super) async fn write<T>(
        &self,
        mut call: Call,
        txn: Txn,
        request: impl Future<Output = Result<T, Error>>,
        report: impl FnOnce(&T) -> Reported,
    ) -> Result<T, Error> {
        let result = self.complete(&mut call, request).await;
        self.judge_write(&call, txn, &result, report);
        result
    }

    pub(super) fn judge_write<T>(
        &self,
        call: &Call,
        txn: Txn,
        result: &Result<T, Error>,
        report: impl FnOnce(&T) -> Reported,
    ) {
        match result {
            Ok(response) => {
                let reported = report(response);
                self.defer(call, ATOMIC, move |call, timeline, _| {
                    let last_revision = call.last_state(timeline).mvcc.revision;
                    any_step(call.steps(timeline), |step| check_result(&txn, &reported, step, timeline, last_revision))
                });
            }
            Err(Error::Unknown(_) | Error::Internal(_)) => self.count(goals::WRITES_UNKNOWN),
            Err(error) => self.check_failure(call, txn, error),
        }
    }

    pub(super) async fn put(&self, key: &ByteString) -> Result<u64, Error> {
        let value = self.value();
        let call = self.begin("calls of Store::put", format_args!("{}, {}", quoted(&**key), quoted(&value)));
        self.write(call, only(put(key, &value, 0)), self.store.put(&**key, &value), Reported::revision).await
    }

    pub(super) async fn delete(&self, key: &ByteString) -> Result<bool, Error> {
        let call = self.begin("calls of Store::delete", quoted(&**key));
        let report = |existed: &bool| Reported::deleted(&u64::from(*existed));
        self.write(call, only(delete(KeyRange::key(key.clone()))), self.store.delete(&**key), report).await
    }

    pub(super) async fn delete_prefix(&self, prefix: &ByteString) -> Result<u64, Error> {
        let call = self.begin("calls of Store::delete_prefix", quoted(&**prefix));
        let txn = only(delete(KeyRange::prefix(prefix.clone())));
        self.write(call, txn, self.store.delete_prefix(&**prefix), Reported::deleted).await
    }

    /// A call that has failed with `error` must have written none of these unique values.
    pub(super) fn require_not_applied(&self, call: &Call, values: Vec<ByteString>, error: &Error) {
        self.count(goals::WRITES_NOT_APPLIED);
        let text = error.to_string();
        self.defer(call, NOT_APPLIED_INVISIBLE, move |_, timeline, _| {
            let applied = written(timeline).find(|entry| values.contains(&entry.value));
            require(applied.is_none(), || format!("it fails with \"{text}\", but has written {}", entry_text(applied)))
        });
    }

    fn check_failure(&self, call: &Call, txn: Txn, error: &Error) {
        self.require_not_applied(call, unique_values(&txn), error);
        if is_unavailable(error) {
            return;
        }
        let error = error.clone();
        self.defer(call, JUSTIFIED, move |call, timeline, _| {
            any_step(call.steps(timeline), |step| {
                let request = Request::Kv(KvRequest::Txn(txn.clone()));
                let is_justified = match (&error, step.state.execute(&step.context, &Caller::Node, &request)) {
                    (Error::LockLost, Ok((Response::Kv(KvResponse::Txn { succeeded, .. }), _))) => !succeeded,
                    (_, Ok(_)) => false,
                    (_, Err(Rejection::LeaseNotFound)) => matches!(error, Error::LeaseExpired),
                    (_, Err(Rejection::NoSpace)) => matches!(error, Error::QuotaExceeded),
                    (_, Err(Rejection::Compacted)) => matches!(error, Error::Compacted { .. }),
                    (_, Err(_)) => matches!(error, Error::Rejected(_)),
                };
                require(is_justified, || format!("it fails with \"{error}\", for which there is no cause"))
            })
        });
    }
}

/// A write is applied at most once, however often the node has to resend it.
pub(super) fn check_applied_once(timeline: &Timeline) -> Result<(), Violation> {
    let mut revisions = BTreeMap::new();
    for entry in written(timeline).filter(|entry| entry.value.first() == Some(&UNIQUE_MARK)) {
        if let Some(first) = revisions.insert(&entry.value, entry.mod_revision) {
            let why = format!("one call has written {}, and also at revision {first}", entry_text(Some(entry)));
            return Err(Violation::new(EXACTLY_ONCE, why, []));
        }
    }
    Ok(())
}

pub(super) fn put(key: &ByteString, value: impl AsRef<[u8]>, lease: i64) -> TxnOp {
    TxnOp::Put(Put { key: key.clone(), value: (&value).into(), lease, ..Put::default() })
}

pub(super) fn delete(range: KeyRange) -> TxnOp {
    TxnOp::Delete(Delete { range, prev_kv: false })
}

pub(super) fn only(op: TxnOp) -> Txn {
    Txn { success: vec![op], ..Txn::default() }
}

pub(super) fn only_if(compare: Compare, op: TxnOp) -> Txn {
    Txn { compare: vec![compare], ..only(op) }
}

/// Whether the transaction, executed after `step`, has the reported result and is the next revision of the store.
fn check_result(
    txn: &Txn,
    reported: &Reported,
    step: &Step,
    timeline: &Timeline,
    last_revision: i64,
) -> Result<(), String> {
    let executed = step.state.execute(&step.context, &Caller::Node, &Request::Kv(KvRequest::Txn(txn.clone())));
    let Ok((Response::Kv(KvResponse::Txn { revision, succeeded, responses }), next)) = executed else {
        return Err("it succeeds, but the store must reject it".to_owned());
    };
    let mut deleted = 0;
    let mut entries = Vec::new();
    let mut ranges = Vec::new();
    let mut previous = Vec::new();
    for (op, response) in if succeeded { &txn.success } else { &txn.failure }.iter().zip(&responses) {
        match (op, response) {
            (TxnOp::Range(range), KvResponse::Range(read)) if is_get(range) => entries.push(read.kvs.first()),
            (TxnOp::Range(range), KvResponse::Range(read)) => ranges.push((range, read)),
            (_, KvResponse::Put { prev_kv, .. }) => previous.extend(prev_kv),
            (_, KvResponse::Delete { deleted: count, prev_kvs, .. }) => {
                deleted += count.unsigned_abs();
                previous.extend(prev_kvs);
            }
            _ => {}
        }
    }
    compare("whether its comparisons held", reported.succeeded, succeeded)?;
    compare("the revision", reported.revision, revision.unsigned_abs())?;
    compare("the number of deleted keys", reported.deleted, deleted)?;
    compare("the number of its reads", Some(reported.entries.len()), entries.len())?;
    reported.entries.iter().zip(entries).try_for_each(|(read, stored)| compare_entry(read.as_ref(), stored))?;
    compare("the number of its ranges", Some(reported.ranges.len()), ranges.len())?;
    for (read, (range, stored)) in reported.ranges.iter().zip(ranges) {
        compare_range(read, range, stored, revision)?;
    }
    compare_entries(&reported.previous, previous.into_iter())?;
    let Some(changes) = next.mvcc.revisions_from(step.state.mvcc.revision + 1).next() else { return Ok(()) };
    let logged = timeline.last().mvcc.revisions_from(changes.number).next().filter(|it| it.number <= last_revision);
    require(logged.is_some_and(|logged| logged.events == changes.events), || {
        format!("it succeeds, but revision {} does not consist of its changes", changes.number)
    })
}

fn is_get(range: &Range) -> bool {
    range.range.is_single_key()
}

fn unique_values(txn: &Txn) -> Vec<ByteString> {
    let value = |op: &TxnOp| if let TxnOp::Put(put) = op { Some(put.value.clone()) } else { None };
    txn.success.iter().chain(&txn.failure).filter_map(value).filter(|value| value.contains(&UNIQUE_MARK)).collect()
}

/// Every entry that a write of the run has created.
pub(super) fn written(timeline: &Timeline) -> impl Iterator<Item = &KeyValue> {
    timeline.last().mvcc.revisions_from(0).flat_map(|revision| &revision.events).filter_map(|event| event.kv.as_ref())
}
