//! The requests and answers of the store. They are the messages of etcd's API, with its names and field numbers, so that a request is
//! proposed, and an answer sent, without a conversion. A number that was ever released is never used for anything else.
//!
//! What a request may say is checked by [`TxnRequest::check`] and its likes, before it is proposed and again when it is applied.

mod check;
mod normalize;
mod size;

use bytes::Bytes;

pub(crate) use self::check::check_key;

/// Who answers, and at which revision. The machine fills in the revision only.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ResponseHeader {
    /// The cluster.
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The member that answers.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The store's revision after the request.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// The term of the leader.
    #[prost(uint64, tag = "4")]
    pub raft_term: u64,
}

/// A key with its value, at some revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The revision at which it was created.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// The revision that wrote this value.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// Writes since it was created, this one included.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// The lease that it is attached to; 0 if there is none.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// In which order keys are listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum SortOrder {
    /// In the order of the keys, unless there is another target.
    None = 0,
    /// The least first.
    Ascend = 1,
    /// The greatest first.
    Descend = 2,
}

/// By what keys are ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum SortTarget {
    /// The key.
    Key = 0,
    /// Its version.
    Version = 1,
    /// The revision that created it.
    Create = 2,
    /// The revision that last changed it.
    Mod = 3,
    /// Its value.
    Value = 4,
}

/// Asks for keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeRequest {
    /// The first key; see [`Span`](crate::Span).
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Where the range ends.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The most keys to return; 0: all.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// At which revision; 0: now.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// The order.
    #[prost(enumeration = "SortOrder", tag = "5")]
    pub sort_order: i32,
    /// By what.
    #[prost(enumeration = "SortTarget", tag = "6")]
    pub sort_target: i32,
    /// Whether an old state will do. That is for the node to decide, not for the machine.
    #[prost(bool, tag = "7")]
    pub serializable: bool,
    /// Without the values.
    #[prost(bool, tag = "8")]
    pub keys_only: bool,
    /// Only how many there are.
    #[prost(bool, tag = "9")]
    pub count_only: bool,
    /// Only keys that were changed at this revision or later; 0: all.
    #[prost(int64, tag = "10")]
    pub min_mod_revision: i64,
    /// Only keys that were not changed later; 0: all.
    #[prost(int64, tag = "11")]
    pub max_mod_revision: i64,
    /// Only keys that were created at this revision or later; 0: all.
    #[prost(int64, tag = "12")]
    pub min_create_revision: i64,
    /// Only keys that were not created later; 0: all.
    #[prost(int64, tag = "13")]
    pub max_create_revision: i64,
}

/// The keys that were asked for.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeResponse {
    /// Who answers.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The keys.
    #[prost(message, repeated, tag = "2")]
    pub kvs: Vec<KeyValue>,
    /// Whether the limit has cut some off.
    #[prost(bool, tag = "3")]
    pub more: bool,
    /// How many keys the range has, whatever the limit and the other filters are.
    #[prost(int64, tag = "4")]
    pub count: i64,
}

/// Sets a key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutRequest {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Its new value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The lease to attach it to; 0: none.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Whether to return what was there before.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Keeps the value, and changes only the lease.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Keeps the lease.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

/// A key was set.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutResponse {
    /// Who answers.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// What was there before, if that was asked for.
    #[prost(message, optional, tag = "2")]
    pub prev_kv: Option<KeyValue>,
}

/// Removes keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Where the range ends.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Whether to return what was removed.
    #[prost(bool, tag = "3")]
    pub prev_kv: bool,
}

/// Keys were removed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeResponse {
    /// Who answers.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// How many.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
    /// What was removed, if that was asked for.
    #[prost(message, repeated, tag = "3")]
    pub prev_kvs: Vec<KeyValue>,
}

/// How two values are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum CompareResult {
    /// Both are the same.
    Equal = 0,
    /// The stored one is greater.
    Greater = 1,
    /// The stored one is less.
    Less = 2,
    /// They differ.
    NotEqual = 3,
}

/// What is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum CompareTarget {
    /// The key's version; 0 if it is not there.
    Version = 0,
    /// The revision that created it; 0 if it is not there.
    Create = 1,
    /// The revision that last changed it; 0 if it is not there.
    Mod = 2,
    /// Its value. Never true if the key is not there.
    Value = 3,
    /// Its lease; 0 if there is none.
    Lease = 4,
}

/// A condition of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Compare {
    /// How.
    #[prost(enumeration = "CompareResult", tag = "1")]
    pub result: i32,
    /// What.
    #[prost(enumeration = "CompareTarget", tag = "2")]
    pub target: i32,
    /// The key.
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    /// With what. If it is missing, or is not of the target's kind, that is 0 or the empty value.
    #[prost(oneof = "Operand", tags = "4, 5, 6, 7, 8")]
    pub operand: Option<Operand>,
    /// If it is set, the condition must hold for every key of the range.
    #[prost(bytes = "bytes", tag = "64")]
    pub range_end: Bytes,
}

/// What a key is compared with.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Operand {
    /// A version.
    #[prost(int64, tag = "4")]
    Version(i64),
    /// A revision.
    #[prost(int64, tag = "5")]
    CreateRevision(i64),
    /// A revision.
    #[prost(int64, tag = "6")]
    ModRevision(i64),
    /// A value.
    #[prost(bytes = "bytes", tag = "7")]
    Value(Bytes),
    /// A lease.
    #[prost(int64, tag = "8")]
    Lease(i64),
}

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RequestOp {
    /// Which.
    #[prost(oneof = "Request", tags = "1, 2, 3, 4")]
    pub request: Option<Request>,
}

/// See [`RequestOp`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Request {
    /// Reads.
    #[prost(message, tag = "1")]
    Range(RangeRequest),
    /// Sets a key.
    #[prost(message, tag = "2")]
    Put(PutRequest),
    /// Removes keys.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeRequest),
    /// A transaction in the transaction.
    #[prost(message, tag = "4")]
    Txn(TxnRequest),
}

/// The answer to one operation of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResponseOp {
    /// Which.
    #[prost(oneof = "Response", tags = "1, 2, 3, 4")]
    pub response: Option<Response>,
}

/// See [`ResponseOp`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Response {
    /// What was read.
    #[prost(message, tag = "1")]
    Range(RangeResponse),
    /// A key was set.
    #[prost(message, tag = "2")]
    Put(PutResponse),
    /// Keys were removed.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeResponse),
    /// What the inner transaction did.
    #[prost(message, tag = "4")]
    Txn(TxnResponse),
}

/// Several operations that take effect together, in one revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnRequest {
    /// If all of these hold,
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// this is done,
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<RequestOp>,
    /// and otherwise this.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<RequestOp>,
}

/// What a transaction did.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnResponse {
    /// Who answers.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether all conditions held.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    /// The answers to the operations that were done, in their order.
    #[prost(message, repeated, tag = "3")]
    pub responses: Vec<ResponseOp>,
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum EventType {
    /// It was set.
    Put = 0,
    /// It was removed.
    Delete = 1,
}

/// One change of one key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Event {
    /// What happened.
    #[prost(enumeration = "EventType", tag = "1")]
    pub r#type: i32,
    /// The key as it is now. Of a removed one there are only the key and the revision that removed it.
    #[prost(message, optional, tag = "2")]
    pub kv: Option<KeyValue>,
    /// The key as it was before.
    #[prost(message, optional, tag = "3")]
    pub prev_kv: Option<KeyValue>,
}

impl From<Request> for RequestOp {
    fn from(request: Request) -> Self {
        Self { request: Some(request) }
    }
}

impl From<Response> for ResponseOp {
    fn from(response: Response) -> Self {
        Self { response: Some(response) }
    }
}

impl ResponseHeader {
    /// One that has only the revision.
    pub(crate) fn at(revision: u64) -> Option<Self> {
        Some(Self { revision: revision.cast_signed(), ..Self::default() })
    }
}
