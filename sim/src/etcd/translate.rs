//! Converts between the messages of etcd's API and the types of the model.

use bytes::Bytes;
use quorate_check::etcd::request::{
    Condition, Delete, KeyRange, KeyValue, Put, Range, RangeResult, Step, StepResult, Txn, Write, WriteOutput,
    WriteResponse,
};
use quorate_check::etcd::watches::Event;
use quorate_kv::{KvCommand, Retention, api};

pub(super) fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Revisions, versions and counts are never negative.
pub(super) fn number(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

pub(super) fn revision(header: Option<&api::ResponseHeader>) -> u64 {
    header.map_or(0, |header| number(header.revision))
}

fn span(key: &Bytes, range_end: &Bytes) -> KeyRange {
    KeyRange { first: text(key), end: text(range_end) }
}

pub(super) fn range_request(range: &Range, stale: bool) -> api::RangeRequest {
    let newest_first = |value: i32| if range.newest_first { value } else { 0 };
    api::RangeRequest {
        key: range.span.first.clone().into(),
        range_end: range.span.end.clone().into(),
        limit: signed(range.limit),
        revision: signed(range.revision),
        sort_order: newest_first(api::SortOrder::Descend.into()),
        sort_target: newest_first(api::SortTarget::Create.into()),
        serializable: stale,
        keys_only: range.keys_only,
        count_only: range.count_only,
        ..api::RangeRequest::default()
    }
}

pub(super) fn put_request(put: &Put) -> api::PutRequest {
    api::PutRequest {
        key: put.key.clone().into(),
        value: put.value.clone().into(),
        lease: put.lease,
        prev_kv: put.wants_before,
        ignore_lease: put.keeps_lease,
        ..api::PutRequest::default()
    }
}

pub(super) fn delete_request(delete: &Delete) -> api::DeleteRangeRequest {
    let (key, range_end) = (delete.span.first.clone().into(), delete.span.end.clone().into());
    api::DeleteRangeRequest { key, range_end, prev_kv: delete.wants_before }
}

pub(super) fn txn_request(txn: &Txn) -> api::TxnRequest {
    let step = |step: &Step| {
        api::RequestOp::from(match step {
            Step::Range(range) => api::Request::Range(range_request(range, false)),
            Step::Put(put) => api::Request::Put(put_request(put)),
            Step::Delete(delete) => api::Request::DeleteRange(delete_request(delete)),
        })
    };
    let compare = |(key, condition): &(String, Condition)| {
        let (target, operand) = match condition {
            Condition::Version(version) => (api::CompareTarget::Version, api::Operand::Version(signed(*version))),
            Condition::Created(revision) => {
                (api::CompareTarget::Create, api::Operand::CreateRevision(signed(*revision)))
            }
            Condition::Changed(revision) => (api::CompareTarget::Mod, api::Operand::ModRevision(signed(*revision))),
            Condition::Value(value) => (api::CompareTarget::Value, api::Operand::Value(value.clone().into())),
            Condition::Lease(lease) => (api::CompareTarget::Lease, api::Operand::Lease(*lease)),
        };
        let (key, operand) = (key.clone().into(), Some(operand));
        api::Compare {
            result: api::CompareResult::Equal.into(),
            target: target.into(),
            key,
            operand,
            ..Default::default()
        }
    };
    api::TxnRequest {
        compare: txn.conditions.iter().map(compare).collect(),
        success: txn.then.iter().map(step).collect(),
        failure: txn.otherwise.iter().map(step).collect(),
    }
}

/// A command of the log as the model's write; `None` if no simulated client sends such a command.
pub(super) fn write(command: &KvCommand) -> Option<Write> {
    let write = match command {
        KvCommand::Init { cluster } => Write::Begin(*cluster),
        KvCommand::Txn(request) => Write::Txn(txn(request)?),
        // To the model, a put is a transaction with one step.
        KvCommand::Put(put) if *put == put.request.clone().into() => {
            let success = vec![api::Request::Put(put.request.clone()).into()];
            Write::Txn(txn(&api::TxnRequest { success, ..Default::default() })?)
        }
        KvCommand::Compact { revision } => Write::Compact(number(*revision)),
        KvCommand::LeaseGrant { id, ttl_s } => Write::Grant { id: *id, ttl_s: *ttl_s },
        KvCommand::LeaseRenew { ids } => Write::Renew(ids.clone()),
        KvCommand::LeaseRevoke { id } => Write::Revoke(*id),
        KvCommand::SetRetention(retention) if *retention == retain(retention.seconds) => {
            Write::Retain(retention.seconds)
        }
        _ => return None,
    };
    Some(write)
}

/// A retention by age, with the default size limit.
pub(super) fn retain(seconds: u64) -> Retention {
    Retention { seconds, ..Retention::default() }
}

fn txn(request: &api::TxnRequest) -> Option<Txn> {
    let steps = |ops: &[api::RequestOp]| ops.iter().map(|op| step(op.request.as_ref()?)).collect::<Option<_>>();
    let txn = Txn {
        conditions: request.compare.iter().map(condition).collect::<Option<_>>()?,
        then: steps(&request.success)?,
        otherwise: steps(&request.failure)?,
    };
    // The conversion must be lossless.
    Some(txn).filter(|txn| txn_request(txn) == *request)
}

fn condition(compare: &api::Compare) -> Option<(String, Condition)> {
    let condition = match compare.operand.as_ref()? {
        api::Operand::Version(version) => Condition::Version(number(*version)),
        api::Operand::CreateRevision(revision) => Condition::Created(number(*revision)),
        api::Operand::ModRevision(revision) => Condition::Changed(number(*revision)),
        api::Operand::Value(value) => Condition::Value(text(value)),
        api::Operand::Lease(lease) => Condition::Lease(*lease),
    };
    Some((text(&compare.key), condition))
}

fn step(request: &api::Request) -> Option<Step> {
    let step = match request {
        api::Request::Range(range) => Step::Range(Range {
            span: span(&range.key, &range.range_end),
            revision: number(range.revision),
            limit: number(range.limit),
            keys_only: range.keys_only,
            count_only: range.count_only,
            newest_first: range.sort_order() == api::SortOrder::Descend,
        }),
        api::Request::Put(put) => Step::Put(Put {
            key: text(&put.key),
            value: text(&put.value),
            lease: put.lease,
            wants_before: put.prev_kv,
            keeps_lease: put.ignore_lease,
        }),
        api::Request::DeleteRange(delete) => {
            Step::Delete(Delete { span: span(&delete.key, &delete.range_end), wants_before: delete.prev_kv })
        }
        api::Request::Txn(_) => return None,
    };
    Some(step)
}

pub(super) fn key_value(kv: &api::KeyValue) -> KeyValue {
    KeyValue {
        key: text(&kv.key),
        value: text(&kv.value),
        created: number(kv.create_revision),
        changed: number(kv.mod_revision),
        version: number(kv.version),
        lease: kv.lease,
    }
}

pub(super) fn range_result(response: &api::RangeResponse) -> RangeResult {
    RangeResult {
        revision: revision(response.header.as_ref()),
        items: response.kvs.iter().map(key_value).collect(),
        more: response.more,
        count: number(response.count),
    }
}

pub(super) fn put_result(response: &api::PutResponse) -> StepResult {
    StepResult::Put { revision: revision(response.header.as_ref()), before: response.prev_kv.as_ref().map(key_value) }
}

pub(super) fn delete_result(response: &api::DeleteRangeResponse) -> StepResult {
    StepResult::Delete {
        revision: revision(response.header.as_ref()),
        deleted: number(response.deleted),
        before: response.prev_kvs.iter().map(key_value).collect(),
    }
}

/// The result of a transaction; `None` if no simulated client sends such a transaction.
pub(super) fn txn_result(response: &api::TxnResponse) -> Option<WriteOutput> {
    let step = |op: &api::ResponseOp| match op.response.as_ref()? {
        api::Response::Range(range) => Some(StepResult::Range(range_result(range))),
        api::Response::Put(put) => Some(put_result(put)),
        api::Response::DeleteRange(delete) => Some(delete_result(delete)),
        api::Response::Txn(_) => None,
    };
    Some(WriteOutput::Txn(response.succeeded, response.responses.iter().map(step).collect::<Option<_>>()?))
}

/// The state machine's response as the model's.
pub(super) fn write_response(response: &quorate_kv::KvResponse) -> Option<WriteResponse> {
    let outcome = match &response.outcome {
        Ok(quorate_kv::KvOutcome::Empty) => Ok(WriteOutput::Done),
        Ok(quorate_kv::KvOutcome::Txn(response)) => Ok(txn_result(response)?),
        Ok(quorate_kv::KvOutcome::Put { prev_kv, .. }) => {
            let put = StepResult::Put { revision: response.revision, before: prev_kv.as_ref().map(key_value) };
            Ok(WriteOutput::Txn(true, vec![put]))
        }
        Ok(quorate_kv::KvOutcome::Ttls(ttls)) => Ok(WriteOutput::Ttls(ttls.clone())),
        Ok(_) => return None,
        Err(error) => Err(error.to_string()),
    };
    Some(WriteResponse { revision: response.revision, outcome })
}

/// A watch event as the model's; `None` if it is malformed.
pub(super) fn event(event: &api::Event) -> Option<Event> {
    let kv = event.kv.as_ref()?;
    let (key, revision, before) = (text(&kv.key), number(kv.mod_revision), event.prev_kv.as_ref().map(key_value));
    let is_put = event.r#type() == api::EventType::Put;
    // A delete event has only these fields.
    let removed = api::KeyValue { key: kv.key.clone(), mod_revision: kv.mod_revision, ..Default::default() };
    (is_put || removed == *kv).then(|| Event { key, revision, before, after: is_put.then(|| key_value(kv)) })
}
