//! Translates the commands for keys.

use model::api::kv::{
    Compare, CompareResult, Condition, Delete, Format, KvRequest, Operand, Put, Range, Set, SortOrder, SortTarget, Tag,
    Txn, TxnOp,
};
use model::api::{ByteString, KeyRange};
use quorate_kv::{PutCommand, api};

/// Only the REST API asks for the version. `PutCommand` is not exhaustive, so a new field needs attention here.
pub(super) fn put(command: PutCommand) -> KvRequest {
    let PutCommand { request, condition: if_key, ttl_s, is_document, with_version, .. } = command;
    let put = put_request(request);
    if !with_version {
        return KvRequest::Put(put);
    }
    let Put { key, value, lease, .. } = put;
    let condition = if_key.map(condition);
    let format = if is_document { Format::RawJson } else { Format::Raw };
    KvRequest::Set(Set { key, value, format, condition, lease, ttl_s })
}

pub(super) fn condition(condition: quorate_kv::Condition) -> Condition {
    // An empty list matches nothing, unlike `*`.
    let tags = |revisions: Vec<u64>| match &revisions[..] {
        [] => vec![Tag::Foreign(0)],
        revisions => revisions.iter().map(|revision| Tag::Bare(revision.cast_signed())).collect(),
    };
    match condition {
        quorate_kv::Condition::Present => Condition::IfMatch(Vec::new()),
        quorate_kv::Condition::Absent => Condition::IfNoneMatch(Vec::new()),
        quorate_kv::Condition::ChangedAt(revisions) => Condition::IfMatch(tags(revisions)),
        quorate_kv::Condition::NotChangedAt(revisions) => Condition::IfNoneMatch(tags(revisions)),
    }
}

/// `None` if no client sends such a transaction.
pub(super) fn txn(api::TxnRequest { compare: compares, success, failure }: api::TxnRequest) -> Option<Txn> {
    let ops = |ops: Vec<api::RequestOp>| ops.into_iter().map(op).collect::<Option<_>>();
    let compare = compares.into_iter().map(compare).collect::<Option<_>>()?;
    Some(Txn { compare, success: ops(success)?, failure: ops(failure)? })
}

fn op(api::RequestOp { request }: api::RequestOp) -> Option<TxnOp> {
    Some(match request? {
        api::Request::Range(request) => TxnOp::Range(range(request)?),
        api::Request::Put(request) => TxnOp::Put(put_request(request)),
        api::Request::DeleteRange(api::DeleteRangeRequest { key, range_end, prev_kv }) => {
            TxnOp::Delete(Delete { range: key_range(&key, &range_end), prev_kv })
        }
        api::Request::Txn(request) => TxnOp::Txn(txn(request)?),
    })
}

fn put_request(api::PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease }: api::PutRequest) -> Put {
    Put { key: (&key).into(), value: (&value).into(), lease, prev_kv, ignore_value, ignore_lease }
}

fn range(request: api::RangeRequest) -> Option<Range> {
    let api::RangeRequest {
        key,
        range_end,
        limit,
        revision,
        sort_order,
        sort_target,
        serializable,
        keys_only,
        count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    } = request;
    Some(Range {
        range: key_range(&key, &range_end),
        limit,
        revision,
        sort_order: *SortOrder::ALL.get(sort_order as usize)?,
        sort_target: *SortTarget::ALL.get(sort_target as usize)?,
        serializable,
        keys_only,
        count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    })
}

fn compare(api::Compare { result, target, key, operand, range_end }: api::Compare) -> Option<Compare> {
    let operand = match (target.try_into().ok()?, operand?) {
        (api::CompareTarget::Version, api::Operand::Version(version)) => Operand::Version(version),
        (api::CompareTarget::Create, api::Operand::CreateRevision(revision)) => Operand::CreateRevision(revision),
        (api::CompareTarget::Mod, api::Operand::ModRevision(revision)) => Operand::ModRevision(revision),
        (api::CompareTarget::Value, api::Operand::Value(value)) => Operand::Value((&value).into()),
        (api::CompareTarget::Lease, api::Operand::Lease(lease)) => Operand::Lease(lease),
        _ => return None,
    };
    Some(Compare { range: key_range(&key, &range_end), result: *CompareResult::ALL.get(result as usize)?, operand })
}

fn key_range(key: &[u8], end: &[u8]) -> KeyRange {
    KeyRange { key: ByteString::from(key), end: ByteString::from(end) }
}
