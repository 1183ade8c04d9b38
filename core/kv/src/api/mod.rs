//! The requests and responses of the store. They are etcd's protobuf messages, with its names and field numbers, so
//! they need no conversion. A released field number is never reused.
//!
//! [`TxnRequest::check`] and its siblings validate a request before it is proposed, and again when it is applied.

mod check;
mod normalize;
mod size;

use bytes::Bytes;

pub(crate) use self::check::check_key;

/// The responding member and the revision. The state machine sets only the revision.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ResponseHeader {
    /// The cluster id.
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The id of the responding member.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The store's revision after the request.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// The Raft term.
    #[prost(uint64, tag = "4")]
    pub raft_term: u64,
}

/// A key with its value, at some revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The revision that created the key.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// The revision that wrote this value.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// The number of puts since the key was created, this one included.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// The attached lease; 0 for none.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// The sort order of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum SortOrder {
    /// Ascending, by the sort target.
    None = 0,
    /// Ascending.
    Ascend = 1,
    /// Descending.
    Descend = 2,
}

/// The field by which a range is sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum SortTarget {
    /// The key.
    Key = 0,
    /// The version.
    Version = 1,
    /// The `create_revision`.
    Create = 2,
    /// The `mod_revision`.
    Mod = 3,
    /// The value.
    Value = 4,
}

/// Reads a key or a range of keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeRequest {
    /// The first key; see [`KeyRange`](crate::KeyRange).
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The exclusive end of the range.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The maximum number of keys to return; 0 for no limit.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// The revision to read at; 0 for the current one.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// The sort order.
    #[prost(enumeration = "SortOrder", tag = "5")]
    pub sort_order: i32,
    /// The field to sort by.
    #[prost(enumeration = "SortTarget", tag = "6")]
    pub sort_target: i32,
    /// Whether a stale read is acceptable. The node handles this; the state machine ignores it.
    #[prost(bool, tag = "7")]
    pub serializable: bool,
    /// Whether to omit the values.
    #[prost(bool, tag = "8")]
    pub keys_only: bool,
    /// Whether to return only the count.
    #[prost(bool, tag = "9")]
    pub count_only: bool,
    /// The inclusive lower bound of `mod_revision`; 0 for none.
    #[prost(int64, tag = "10")]
    pub min_mod_revision: i64,
    /// The inclusive upper bound of `mod_revision`; 0 for none.
    #[prost(int64, tag = "11")]
    pub max_mod_revision: i64,
    /// The inclusive lower bound of `create_revision`; 0 for none.
    #[prost(int64, tag = "12")]
    pub min_create_revision: i64,
    /// The inclusive upper bound of `create_revision`; 0 for none.
    #[prost(int64, tag = "13")]
    pub max_create_revision: i64,
}

/// The response to a [`RangeRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The keys.
    #[prost(message, repeated, tag = "2")]
    pub kvs: Vec<KeyValue>,
    /// Whether more keys match than the limit allows.
    #[prost(bool, tag = "3")]
    pub more: bool,
    /// The number of keys in the range, regardless of the limit and the filters.
    #[prost(int64, tag = "4")]
    pub count: i64,
}

/// Sets a key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutRequest {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The new value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The lease to attach the key to; 0 for none.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Whether to return the previous key-value pair.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Keeps the value, and changes only the lease.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Keeps the lease.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

/// The response to a put.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The previous key-value pair, if requested.
    #[prost(message, optional, tag = "2")]
    pub prev_kv: Option<KeyValue>,
}

/// Deletes a key or a range of keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The exclusive end of the range.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Whether to return the deleted key-value pairs.
    #[prost(bool, tag = "3")]
    pub prev_kv: bool,
}

/// The response to a delete.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The number of deleted keys.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
    /// The deleted key-value pairs, if requested.
    #[prost(message, repeated, tag = "3")]
    pub prev_kvs: Vec<KeyValue>,
}

/// The operator of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum CompareResult {
    /// The stored field equals the operand.
    Equal = 0,
    /// The stored field is greater.
    Greater = 1,
    /// The stored field is less.
    Less = 2,
    /// The stored field differs from the operand.
    NotEqual = 3,
}

/// The field that a comparison tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum CompareTarget {
    /// The version; 0 for a missing key.
    Version = 0,
    /// The `create_revision`; 0 for a missing key.
    Create = 1,
    /// The `mod_revision`; 0 for a missing key.
    Mod = 2,
    /// The value. The comparison is always false for a missing key.
    Value = 3,
    /// The lease id; 0 for none.
    Lease = 4,
}

/// A comparison of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Compare {
    /// The operator.
    #[prost(enumeration = "CompareResult", tag = "1")]
    pub result: i32,
    /// The field to compare.
    #[prost(enumeration = "CompareTarget", tag = "2")]
    pub target: i32,
    /// The key.
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    /// The operand. If it is missing or does not match the target, it counts as 0 or as the empty value.
    #[prost(oneof = "Operand", tags = "4, 5, 6, 7, 8")]
    pub operand: Option<Operand>,
    /// If set, the comparison must hold for every key of the range.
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
    /// The message of the operation.
    #[prost(oneof = "Request", tags = "1, 2, 3, 4")]
    pub request: Option<Request>,
}

/// The kinds of [`RequestOp`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Request {
    /// Reads a key or a range of keys.
    #[prost(message, tag = "1")]
    Range(RangeRequest),
    /// Sets a key.
    #[prost(message, tag = "2")]
    Put(PutRequest),
    /// Deletes a key or a range of keys.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeRequest),
    /// A nested transaction.
    #[prost(message, tag = "4")]
    Txn(TxnRequest),
}

/// The response to one operation of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResponseOp {
    /// The message of the operation.
    #[prost(oneof = "Response", tags = "1, 2, 3, 4")]
    pub response: Option<Response>,
}

/// The kinds of [`ResponseOp`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Response {
    /// The response to a read.
    #[prost(message, tag = "1")]
    Range(RangeResponse),
    /// The response to a put.
    #[prost(message, tag = "2")]
    Put(PutResponse),
    /// The response to a delete.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeResponse),
    /// The response to a nested transaction.
    #[prost(message, tag = "4")]
    Txn(TxnResponse),
}

/// Operations that are applied atomically, in one revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnRequest {
    /// The comparisons.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// The operations to apply if all comparisons hold.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<RequestOp>,
    /// The operations to apply otherwise.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<RequestOp>,
}

/// The response to a [`TxnRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnResponse {
    /// The response header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether all comparisons held.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    /// The responses to the applied operations, in order.
    #[prost(message, repeated, tag = "3")]
    pub responses: Vec<ResponseOp>,
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum EventType {
    /// The key was put.
    Put = 0,
    /// The key was deleted.
    Delete = 1,
}

/// A watch event: one change of one key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Event {
    /// An [`EventType`].
    #[prost(enumeration = "EventType", tag = "1")]
    pub r#type: i32,
    /// The new key-value pair. For a delete it has only the key and the `mod_revision`.
    #[prost(message, optional, tag = "2")]
    pub kv: Option<KeyValue>,
    /// The previous key-value pair.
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
    /// A header with only the revision.
    pub(crate) fn at(revision: u64) -> Option<Self> {
        Some(Self { revision: revision.cast_signed(), ..Self::default() })
    }
}
