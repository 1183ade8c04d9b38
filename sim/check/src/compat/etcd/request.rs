//! The requests and responses of the model store.

use std::fmt;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::etcd_request::*;

/// A key with its value, at some revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyValue {
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
    /// The create revision.
    pub created: u64,
    /// The mod revision.
    pub changed: u64,
    /// The number of writes since the key was created.
    pub version: u64,
    /// The attached lease; 0 for none.
    pub lease: i64,
}

/// The keys in `[first, end)`. An empty `end` means only `first`; a single 0 byte means all keys from `first` on.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    /// The first key.
    pub first: String,
    /// The exclusive end.
    pub end: String,
}

impl KeyRange {
    /// A single key.
    pub fn key(key: impl Into<String>) -> Self {
        Self { first: key.into(), end: String::new() }
    }

    /// All keys with this prefix, which must end with an ASCII character.
    pub fn prefix(prefix: &str) -> Self {
        let mut end = prefix.to_owned();
        let last = end.pop().map_or('\0', |last| char::from(last as u8 + 1));
        end.push(last);
        Self { first: prefix.to_owned(), end }
    }

    /// All keys.
    pub fn all() -> Self {
        Self { first: "\0".to_owned(), end: "\0".to_owned() }
    }

    /// Whether `key` is in the range.
    pub fn contains(&self, key: &str) -> bool {
        match self.end.as_str() {
            "" => key == self.first,
            "\0" => key >= self.first.as_str(),
            end => (self.first.as_str()..end).contains(&key),
        }
    }
}

/// A comparison of a transaction. A missing key has no value, and all its numbers are 0.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// The key's version.
    Version(u64),
    /// The key's create revision.
    Created(u64),
    /// The key's mod revision.
    Changed(u64),
    /// The key's value.
    Value(String),
    /// The key's lease.
    Lease(i64),
}

/// A range request.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Range {
    /// The key range.
    pub span: KeyRange,
    /// The revision to read; 0 for the latest.
    pub revision: u64,
    /// The maximum number of keys; 0 for no limit.
    pub limit: u64,
    /// Omit the values.
    pub keys_only: bool,
    /// Return only the count.
    pub count_only: bool,
    /// Sort by create revision, descending.
    pub newest_first: bool,
}

/// A put request.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Put {
    /// The key.
    pub key: String,
    /// The new value.
    pub value: String,
    /// The lease; 0 for none.
    pub lease: i64,
    /// Whether the response includes the previous value (`prev_kv`).
    pub wants_before: bool,
    /// Keep the key's current lease (`ignore_lease`).
    pub keeps_lease: bool,
}

/// A delete request.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Delete {
    /// The key range.
    pub span: KeyRange,
    /// Whether the response includes the previous values (`prev_kv`).
    pub wants_before: bool,
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Reads keys.
    Range(Range),
    /// Sets a key.
    Put(Put),
    /// Deletes keys.
    Delete(Delete),
}

/// Operations that take effect atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Txn {
    /// The comparisons, each with its key.
    pub conditions: Vec<(String, Condition)>,
    /// The success branch: runs if all comparisons hold.
    pub then: Vec<Step>,
    /// The failure branch.
    pub otherwise: Vec<Step>,
}

/// A command that changes the store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Write {
    /// Starts the MVCC history, for the cluster with this id. No client sends this command.
    Begin(u64),
    /// A transaction. A single put or delete is a transaction without conditions.
    Txn(Txn),
    /// Compacts the history before this revision.
    Compact(u64),
    /// Grants a lease.
    Grant {
        /// The lease id.
        id: i64,
        /// The TTL, in seconds.
        ttl_s: i64,
    },
    /// Renews leases.
    Renew(Vec<i64>),
    /// Revokes a lease, which deletes its keys.
    Revoke(i64),
    /// Sets the retention period of the history, in seconds.
    Retain(u64),
}

/// The result of a range request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// The store revision at the read.
    pub revision: u64,
    /// The keys.
    pub items: Vec<KeyValue>,
    /// Whether the limit truncated the result.
    pub more: bool,
    /// The number of keys in the range.
    pub count: u64,
}

/// The result of one step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepResult {
    /// The result of a read.
    Range(RangeResult),
    /// The result of a put.
    Put {
        /// The store's revision afterwards.
        revision: u64,
        /// The previous value, if requested.
        before: Option<KeyValue>,
    },
    /// The result of a delete.
    Delete {
        /// The store's revision afterwards.
        revision: u64,
        /// The number of deleted keys.
        deleted: u64,
        /// The previous values, if requested.
        before: Vec<KeyValue>,
    },
}

/// The result of a successful write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOutput {
    /// Success, without further data.
    Done,
    /// Whether the conditions held, and the result of each step.
    Txn(bool, Vec<StepResult>),
    /// The new TTL of each lease, in seconds; 0 if the lease was not found.
    Ttls(Vec<i64>),
}

/// The response to a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteResponse {
    /// The store's revision afterwards.
    pub revision: u64,
    /// The result, or etcd's error text, which clients compare. An error changes nothing.
    pub outcome: Result<WriteOutput, String>,
}

impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.end.as_str() {
            "" => f.write_str(&self.first),
            end => write!(f, "{}..{}", self.first.escape_debug(), end.escape_debug()),
        }
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", if self.count_only { "count" } else { "get" }, self.span)?;
        let number = |name: &str, number: u64| if number > 0 { format!(" {name} {number}") } else { String::new() };
        let flag = |name: &'static str, is_set: bool| if is_set { name } else { "" };
        write!(f, "{}{}", number("at", self.revision), number("limit", self.limit))?;
        write!(f, "{}{}", flag(" without values", self.keys_only), flag(" newest first", self.newest_first))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range(range) => write!(f, "{range}"),
            Self::Put(put) => {
                write!(f, "put {}={}", put.key, put.value)?;
                if put.lease == 0 { Ok(()) } else { write!(f, " with lease {}", put.lease) }
            }
            Self::Delete(delete) => write!(f, "delete {}", delete.span),
        }
    }
}

impl fmt::Display for Txn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps = |steps: &[Step]| steps.iter().map(Step::to_string).collect::<Vec<_>>().join(", ");
        let conditions: Vec<_> =
            self.conditions.iter().map(|(key, condition)| format!("{key} {condition:?}")).collect();
        if conditions.is_empty() {
            return f.write_str(&steps(&self.then));
        }
        write!(f, "if {}: {}; else: {}", conditions.join(" and "), steps(&self.then), steps(&self.otherwise))
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin(cluster) => write!(f, "begin the history of cluster {cluster:x}"),
            Self::Txn(txn) => write!(f, "{txn}"),
            Self::Compact(revision) => write!(f, "compact {revision}"),
            Self::Grant { id, ttl_s } => write!(f, "grant lease {id} for {ttl_s} s"),
            Self::Renew(ids) => write!(f, "renew leases {ids:?}"),
            Self::Revoke(id) => write!(f, "revoke lease {id}"),
            Self::Retain(seconds) => write!(f, "keep a history of {seconds} s"),
        }
    }
}

/// `k=v@5`: changed at revision 5.
impl fmt::Display for KeyValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}@{}", self.key, self.value, self.changed)
    }
}

impl fmt::Display for RangeResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let items: Vec<_> = self.items.iter().map(KeyValue::to_string).collect();
        let more = if self.more { " and more" } else { "" };
        write!(f, "[{}{more}] of {} at revision {}", items.join(", "), self.count, self.revision)
    }
}

impl fmt::Display for WriteResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.outcome {
            Ok(WriteOutput::Done) => write!(f, "done")?,
            Ok(WriteOutput::Txn(true, _)) => write!(f, "succeeded")?,
            Ok(WriteOutput::Txn(false, did)) => write!(f, "missed {did:?}")?,
            Ok(WriteOutput::Ttls(ttls)) => write!(f, "for {ttls:?} s")?,
            Err(why) => write!(f, "refused: {why}")?,
        }
        write!(f, " at revision {}", self.revision)
    }
}
