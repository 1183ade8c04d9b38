//! Parses the JSON body of `POST /txn` into etcd's [`TxnRequest`].

use bytes::Bytes;
use quorate_kv::Limits;
use quorate_kv::api::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, Operand, PutRequest, RangeRequest, Request, RequestOp,
    TxnRequest,
};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::api::problem::Problem;
use crate::api::rest::item;

pub(super) const EXAMPLE: &str = concat!(
    r#"{"if": [{"key": "a", "mod_revision": 7}], "then": [{"put": {"key": "a", "value": 1}}], "#,
    r#""else": [{"get": {"key": "a"}}]}"#
);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TxnBody<'a> {
    #[serde(default, borrow)]
    r#if: Vec<CompareJson<'a>>,
    #[serde(default, borrow)]
    then: Vec<OpJson<'a>>,
    #[serde(default, borrow)]
    r#else: Vec<OpJson<'a>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CompareJson<'a> {
    key: String,
    #[serde(default)]
    prefix: bool,
    #[serde(default)]
    op: CompareOp,
    mod_revision: Option<u64>,
    create_revision: Option<u64>,
    version: Option<u64>,
    #[serde(default, borrow, deserialize_with = "item::present")]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
    lease: Option<String>,
    exists: Option<bool>,
}

#[derive(Clone, Copy, Default, Deserialize)]
enum CompareOp {
    #[default]
    #[serde(rename = "==")]
    Equal,
    #[serde(rename = "!=")]
    NotEqual,
    #[serde(rename = "<")]
    Less,
    #[serde(rename = ">")]
    Greater,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
enum OpJson<'a> {
    Get {
        key: Option<String>,
        prefix: Option<String>,
        limit: Option<u64>,
    },
    Put {
        key: String,
        #[serde(default, borrow, deserialize_with = "item::present")]
        value: Option<&'a RawValue>,
        value_base64: Option<String>,
        lease: Option<String>,
    },
    Delete {
        key: Option<String>,
        prefix: Option<String>,
        #[serde(default)]
        all: bool,
    },
}

impl TxnBody<'_> {
    pub(super) fn parse(self, limits: &Limits) -> Result<TxnRequest, Problem> {
        Ok(TxnRequest {
            compare: each("if", self.r#if, CompareJson::parse)?,
            success: each("then", self.then, |op| op.parse(limits))?,
            failure: each("else", self.r#else, |op| op.parse(limits))?,
        })
    }
}

/// Parses a list. A problem names the offending entry.
fn each<T, U>(list: &str, entries: Vec<T>, parse: impl Fn(T) -> Result<U, Problem>) -> Result<Vec<U>, Problem> {
    let parse = |(index, entry)| parse(entry).map_err(|problem| problem.at(&format!("{list}[{index}]")));
    entries.into_iter().enumerate().map(parse).collect()
}

impl CompareJson<'_> {
    fn parse(self) -> Result<Compare, Problem> {
        let (key, range_end) = if self.prefix { keys(None, Some(self.key))? } else { keys(Some(self.key), None)? };
        let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let value = item::value(self.value, self.value_base64.as_deref())?;
        let operands = [
            self.mod_revision.map(|revision| (CompareTarget::Mod, Operand::ModRevision(number(revision)))),
            self.create_revision.map(|revision| (CompareTarget::Create, Operand::CreateRevision(number(revision)))),
            self.version.map(|version| (CompareTarget::Version, Operand::Version(number(version)))),
            value.map(|value| (CompareTarget::Value, Operand::Value(value))),
            self.lease.as_deref().map(lease_or_none).transpose()?.map(|id| (CompareTarget::Lease, Operand::Lease(id))),
            self.exists.map(|_| (CompareTarget::Create, Operand::CreateRevision(0))),
        ];
        let mut operands = operands.into_iter().flatten();
        let (Some((target, operand)), None) = (operands.next(), operands.next()) else {
            return Err(Problem::invalid(
                "a condition has exactly one of mod_revision, create_revision, version, value, value_base64, lease \
                 and exists",
            ));
        };
        let result = match (self.op, self.exists) {
            (CompareOp::Equal, None | Some(false)) | (CompareOp::NotEqual, Some(true)) => CompareResult::Equal,
            (CompareOp::Equal | CompareOp::NotEqual, _) => CompareResult::NotEqual,
            (CompareOp::Less, None) => CompareResult::Less,
            (CompareOp::Greater, None) => CompareResult::Greater,
            (_, Some(_)) => return Err(Problem::invalid("exists can only be compared with == or !=")),
        };
        let is_number = |json: &RawValue| json.get().starts_with(|first: char| first == '-' || first.is_ascii_digit());
        if matches!(self.op, CompareOp::Less | CompareOp::Greater) && self.value.is_some_and(is_number) {
            return Err(Problem::invalid(
                "< and > order values as bytes, so 10 would be less than 9; compare the number in the client and \
                 require its mod_revision, or send value_base64 to compare bytes",
            ));
        }
        Ok(Compare { result: result.into(), target: target.into(), key, operand: Some(operand), range_end })
    }
}

impl OpJson<'_> {
    fn parse(self, limits: &Limits) -> Result<RequestOp, Problem> {
        Ok(RequestOp::from(match self {
            Self::Get { key, prefix, limit } => {
                let (key, range_end) = keys(key, prefix)?;
                let max = limits.page_items_max as u64;
                let limit = Some(limit.unwrap_or(max)).filter(|limit| (1..=max).contains(limit));
                let limit = limit.ok_or_else(|| Problem::invalid(format!("limit must be a number from 1 to {max}")))?;
                Request::Range(RangeRequest { key, range_end, limit: limit.cast_signed(), ..RangeRequest::default() })
            }
            Self::Put { key, value, value_base64, lease } => {
                let value = item::value(value, value_base64.as_deref())?;
                let value = value.ok_or_else(|| Problem::invalid("a put needs value or value_base64"))?;
                if value.len() > limits.value_bytes_max {
                    return Err(Problem::too_large("the value", limits.value_bytes_max));
                }
                let lease = lease.as_deref().map_or(Ok(0), item::lease_id)?;
                Request::Put(PutRequest { key: item::key(&key)?, value, lease, ..PutRequest::default() })
            }
            Self::Delete { key, prefix, all } => {
                if prefix.as_deref() == Some("") && !all {
                    return Err(Problem::invalid(r#"an empty prefix deletes all keys: add "all": true to confirm"#));
                }
                let (key, range_end) = keys(key, prefix)?;
                Request::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })
            }
        }))
    }
}

/// The first key of a range, and its end.
fn keys(key: Option<String>, prefix: Option<String>) -> Result<(Bytes, Bytes), Problem> {
    match (key, prefix) {
        (Some(key), None) => Ok((item::key(&key)?, Bytes::new())),
        (None, Some(prefix)) => Ok(item::prefix_bounds(&item::prefix(&prefix)?)),
        _ => Err(Problem::invalid("give exactly one of key and prefix")),
    }
}

/// A key without a lease compares as if it had the lease 0.
fn lease_or_none(text: &str) -> Result<i64, Problem> {
    if text == "0" { Ok(0) } else { item::lease_id(text) }
}
