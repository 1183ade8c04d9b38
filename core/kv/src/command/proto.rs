//! The protobuf messages of commands and responses. A released tag is never reused.
//!
//! Other modules have these tags: `legacy` 1 to 3 of a command and 2 to 5 of a response; `idempotency` 15 of a command
//! and 16 to 19 of a response; `auth` 20 and 21 of both. prost encodes a scalar with the type `message` as a message
//! that has it in field 1.

use bytes::Bytes;

use super::{KvOutcome, Malformed};
use crate::api::{KeyValue, PutRequest, TxnRequest, TxnResponse};

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CommandMessage {
    #[prost(oneof = "Kind", tags = "4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 16, 17, 18, 19, 30, 40, 41, 42")]
    pub(crate) kind: Option<Kind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Kind {
    #[prost(message, tag = "4")]
    Init(Init),
    #[prost(message, tag = "5")]
    Txn(TxnRequest),
    #[prost(message, tag = "6")]
    Compact(i64),
    #[prost(message, tag = "7")]
    LeaseGrant(Grant),
    #[prost(message, tag = "8")]
    LeaseRenew(Numbers),
    #[prost(message, tag = "9")]
    LeaseRevoke(i64),
    /// Seconds and bytes.
    #[prost(message, tag = "10")]
    SetRetention(Pair),
    #[prost(message, tag = "11")]
    SetLimits(Limits),
    #[prost(message, tag = "30")]
    RecordFlags(crate::MemberFlags),
    #[prost(message, tag = "12")]
    SetMembers(crate::MemberRegistry),
    #[prost(message, tag = "13")]
    RecordBackup(crate::LastBackup),
    #[prost(message, tag = "14")]
    PutV2(PutV2),
    #[prost(uint64, tag = "16")]
    AddUsage(u64),
    #[prost(uint64, tag = "17")]
    SetVolumeSize(u64),
    #[prost(message, tag = "18")]
    Put(Put),
    #[prost(message, tag = "19")]
    Delete(Delete),
    #[prost(message, tag = "40")]
    CompleteCutover(()),
    #[prost(message, tag = "41")]
    ChangeRetention(super::RetentionChange),
    #[prost(message, tag = "42")]
    ChangeLimits(super::LimitsChange),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Put {
    #[prost(message, required, tag = "1")]
    pub(crate) request: PutRequest,
    #[prost(message, optional, tag = "2")]
    pub(crate) condition: Option<Condition>,
    #[prost(int64, tag = "3")]
    pub(crate) ttl_s: i64,
    #[prost(bool, tag = "4")]
    pub(crate) is_document: bool,
    #[prost(bool, tag = "5")]
    pub(crate) with_version: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Delete {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(message, optional, tag = "2")]
    pub(crate) condition: Option<Condition>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Condition {
    #[prost(oneof = "Test", tags = "1, 2, 3, 4")]
    pub(crate) test: Option<Test>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Test {
    #[prost(message, tag = "1")]
    Present(()),
    #[prost(message, tag = "2")]
    Absent(()),
    #[prost(message, tag = "3")]
    ChangedAt(Revisions),
    #[prost(message, tag = "4")]
    NotChangedAt(Revisions),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Revisions {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) all: Vec<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Numbers {
    #[prost(int64, repeated, tag = "1")]
    pub(crate) all: Vec<i64>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Pair(#[prost(uint64, tag = "1")] pub(crate) u64, #[prost(uint64, tag = "2")] pub(crate) u64);

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Init {
    #[prost(fixed64, tag = "1")]
    pub(crate) cluster: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Grant {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
    #[prost(int64, tag = "2")]
    pub(crate) ttl_s: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Limits {
    #[prost(uint64, tag = "1")]
    pub(crate) quota_bytes: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) txn_ops_max: u32,
    /// Rows and bytes.
    #[prost(message, optional, tag = "3")]
    pub(crate) work_max: Option<Pair>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Response {
    #[prost(uint64, tag = "1")]
    pub(crate) revision: u64,
    #[prost(oneof = "Outcome", tags = "6, 7, 8, 9, 14, 15, 22, 23")]
    pub(crate) outcome: Option<Outcome>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Outcome {
    #[prost(message, tag = "6")]
    Empty(()),
    #[prost(message, tag = "7")]
    Txn(TxnResponse),
    #[prost(message, tag = "8")]
    Ttls(Numbers),
    #[prost(uint32, tag = "9")]
    Error(u32),
    #[prost(message, tag = "14")]
    Put(PutOutcome),
    #[prost(message, tag = "15")]
    Failed(Failed),
    #[prost(bool, tag = "22")]
    ResponseTooLarge(bool),
    #[prost(bool, tag = "23")]
    Delete(bool),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PutOutcome {
    #[prost(uint64, tag = "1")]
    pub(crate) create_revision: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) version: u64,
    #[prost(message, optional, tag = "3")]
    pub(crate) prev_kv: Option<KeyValue>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Failed {
    #[prost(uint64, optional, tag = "1")]
    pub(crate) mod_revision: Option<u64>,
}

/// The put of machine versions 2 to 4.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PutV2 {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
    #[prost(message, optional, tag = "3")]
    pub(crate) condition: Option<Condition>,
    #[prost(int64, tag = "4")]
    pub(crate) lease: i64,
    #[prost(int64, tag = "5")]
    pub(crate) ttl_s: i64,
}

impl From<PutOutcome> for KvOutcome {
    fn from(PutOutcome { create_revision, version, prev_kv }: PutOutcome) -> Self {
        Self::Put { create_revision, version, prev_kv }
    }
}

impl From<super::Condition> for Condition {
    fn from(condition: super::Condition) -> Self {
        let kind = match condition {
            super::Condition::Present => Test::Present(()),
            super::Condition::Absent => Test::Absent(()),
            super::Condition::ChangedAt(all) => Test::ChangedAt(Revisions { all }),
            super::Condition::NotChangedAt(all) => Test::NotChangedAt(Revisions { all }),
        };
        Self { test: Some(kind) }
    }
}

pub(super) fn decode_condition(condition: Option<Condition>) -> Result<Option<super::Condition>, Malformed> {
    let Some(condition) = condition else { return Ok(None) };
    Ok(Some(match condition.test.ok_or(Malformed("an empty condition"))? {
        Test::Present(()) => super::Condition::Present,
        Test::Absent(()) => super::Condition::Absent,
        Test::ChangedAt(at) => super::Condition::ChangedAt(at.all),
        Test::NotChangedAt(at) => super::Condition::NotChangedAt(at.all),
    }))
}
