//! Keys, transactions and the MVCC history.

/// Implements `Debug` without the fields that have their default value.
macro_rules! terse_debug {
    ($name:ident: $($field:ident)*) => {
        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let Self { $($field),* } = self;
                let mut out = f.debug_struct(stringify!($name));
                let default = Self::default();
                $(if *$field != default.$field {
                    out.field(stringify!($field), $field);
                })*
                out.finish()
            }
        }
    };
}

mod etcd;
mod rest;

pub use self::etcd::*;
pub use self::rest::*;
use super::{ByteString, KeyRange, Semantics};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KvRequest {
    Range(Range),
    /// The client merges the chunks, and pauses after each of the first ones.
    RangeStream {
        range: Range,
        pause_ms: u64,
    },
    Put(Put),
    /// Also `DELETE /kv`.
    Delete(Delete),
    /// Also `POST /txn`.
    Txn(Txn),
    Compact {
        revision: i64,
        physical: bool,
    },
    Get(Get),
    Set(Set),
    /// `DELETE /kv/{key}`.
    Remove {
        key: ByteString,
        condition: Option<Condition>,
    },
    List(List),
    History(History),
    Malformed(Malformed),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KvResponse {
    Range(RangeResult),
    Put {
        revision: i64,
        prev_kv: Option<KeyValue>,
    },
    /// Also the response to `Remove`.
    Delete {
        revision: i64,
        deleted: i64,
        prev_kvs: Vec<KeyValue>,
    },
    /// The revision of a nested transaction is 0.
    Txn {
        revision: i64,
        succeeded: bool,
        responses: Vec<KvResponse>,
    },
    Compact {
        revision: i64,
    },
    Get {
        revision: i64,
        kv: Option<KeyValue>,
    },
    /// 304. The record has no value.
    NotModified {
        revision: i64,
        kv: KeyValue,
    },
    /// 412, with the key's `mod_revision` if it exists.
    ConditionFailed {
        revision: i64,
        mod_revision: Option<i64>,
    },
    Set {
        revision: i64,
        create_revision: i64,
        version: i64,
        lease: i64,
    },
    Page(Page),
    /// A delete has only its key and `mod_revision`.
    History {
        revision: i64,
        begins: i64,
        changes: Vec<KeyValue>,
        next: Option<i64>,
    },
}

/// A request that the other types cannot express, and that the server must reject in any state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    /// `line` has the method and the target, and `problem` the expected type.
    Rest {
        line: &'static str,
        headers: &'static [(&'static str, &'static str)],
        body: &'static str,
        problem: &'static str,
    },
    UnknownSortOrder,
    UnknownSortTarget,
    EmptyTxnOp,
}

impl KvRequest {
    /// A transaction that reads and writes the same keys, and so needs the same permissions and space. It is empty for
    /// a compaction and for a malformed request.
    pub fn as_txn(&self) -> Txn {
        let read = |key: &ByteString| TxnOp::Range(Range::of(KeyRange::key(key.clone())));
        match self {
            Self::Range(range) | Self::RangeStream { range, .. } => Txn::of([TxnOp::Range(range.clone())]),
            Self::Put(put) => Txn::of([TxnOp::Put(put.clone())]),
            Self::Delete(delete) => Txn::of([TxnOp::Delete(delete.clone())]),
            Self::Txn(txn) => txn.clone(),
            Self::Get(Get { key, .. }) | Self::History(History { key, .. }) => Txn::of([read(key)]),
            Self::Set(Set { key, value, condition, lease, ttl_s, .. }) => {
                let lease = if *ttl_s == 0 { *lease } else { 0 };
                let put = Put { key: key.clone(), value: value.clone(), lease, ..Put::default() };
                Txn::of(condition.iter().map(|_| read(key)).chain([TxnOp::Put(put)]))
            }
            Self::Remove { key, condition } => {
                let delete = Delete { range: KeyRange::key(key.clone()), prev_kv: false };
                Txn::of(condition.iter().map(|_| read(key)).chain([TxnOp::Delete(delete)]))
            }
            Self::List(list) => Txn::of([TxnOp::Range(Range::of(KeyRange::prefix(list.prefix.clone())))]),
            Self::Compact { .. } | Self::Malformed(_) => Txn::default(),
        }
    }

    pub(super) fn semantics(&self) -> Semantics {
        let read = |is_stale| if is_stale { Semantics::StaleRead } else { Semantics::Read };
        match self {
            Self::Range(range) | Self::RangeStream { range, .. } => read(range.serializable),
            Self::Txn(txn) if txn.only_reads() => {
                read(!txn.success.is_empty() && txn.ops().all(|op| matches!(op, TxnOp::Range(it) if it.serializable)))
            }
            Self::Get(Get { stale, .. }) | Self::List(List { stale, .. }) | Self::History(History { stale, .. }) => {
                read(*stale)
            }
            Self::Malformed(_) => Semantics::StaleRead,
            Self::Put(_) | Self::Delete(_) | Self::Txn(_) | Self::Compact { .. } => Semantics::Write,
            Self::Set(_) | Self::Remove { .. } => Semantics::Write,
        }
    }
}

impl KvResponse {
    pub fn revision(&self) -> i64 {
        use KvResponse::*;
        let (Range(RangeResult { revision, .. })
        | Put { revision, .. }
        | Delete { revision, .. }
        | Txn { revision, .. }
        | Compact { revision }
        | Get { revision, .. }
        | NotModified { revision, .. }
        | ConditionFailed { revision, .. }
        | Set { revision, .. }
        | Page(self::Page { revision, .. })
        | History { revision, .. }) = self;
        *revision
    }

    /// A node may end a page early, for its size.
    pub(super) fn allows(&self, received: &Self) -> bool {
        match (self, received) {
            (Self::Page(expected), Self::Page(received)) => expected.allows(received),
            (Self::History { revision, begins, changes, .. }, Self::History { changes: first, .. })
                if (1..changes.len()).contains(&first.len()) =>
            {
                let next = Some(changes[first.len() - 1].mod_revision);
                let changes = changes[..first.len()].to_vec();
                *received == Self::History { revision: *revision, begins: *begins, changes, next }
            }
            _ => self == received,
        }
    }
}

impl From<KvRequest> for super::Request {
    fn from(request: KvRequest) -> Self {
        Self::Kv(request)
    }
}
