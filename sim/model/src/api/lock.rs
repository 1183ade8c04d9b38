//! Locks and elections. Both are a queue: the keys below `name/`, in the order of their creation. The first is the
//! holder, and its create revision is the fencing token.

use super::kv::KeyValue;
use super::{ByteString, KeyRange, Semantics};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockRequest {
    /// Waits for a lock or for leadership.
    Acquire(Acquire),
    Unlock {
        key: ByteString,
    },
    Proclaim {
        leader: Option<LeaderKey>,
        value: ByteString,
    },
    Resign {
        leader: Option<LeaderKey>,
    },
    Leader {
        name: ByteString,
    },
    Observe {
        name: ByteString,
    },
    /// REST's `GET`.
    Get {
        name: ByteString,
    },
    /// REST's `DELETE`.
    Release {
        name: ByteString,
        token: i64,
    },
    /// A REST request for a lock or a lease that is invalid in every state.
    Malformed(Malformed),
}

/// The method, the target and the body of a request, and the type of its problem.
pub type Malformed = [&'static str; 4];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquire {
    pub name: ByteString,
    /// With 0, the server grants a lease.
    pub lease: i64,
    /// The value of the key. etcd's `Lock` has none.
    pub value: ByteString,
    pub method: AcquireMethod,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMethod {
    Lock,
    Campaign,
    /// REST's `POST`.
    Post {
        ttl_s: Option<i64>,
        wait_ms: Option<u64>,
    },
}

/// An entry of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderKey {
    pub name: ByteString,
    pub key: ByteString,
    /// The key's create revision: the fencing token.
    pub rev: i64,
    pub lease: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockResponse {
    Locked {
        revision: i64,
        key: ByteString,
    },
    Elected {
        revision: i64,
        leader: LeaderKey,
    },
    /// REST's response. `is_replayed` if an earlier attempt created the entry.
    Held {
        entry: LeaderKey,
        ttl_s: i64,
        is_replayed: bool,
    },
    /// REST's `wait` has passed, and this token holds the lock. The time is that of the node's clock.
    TimedOut {
        token: i64,
        waited_ms: u64,
    },
    Done {
        revision: i64,
    },
    Leader {
        revision: i64,
        kv: KeyValue,
    },
    /// The holder comes with its value.
    Status {
        revision: i64,
        holder: Option<(LeaderKey, ByteString)>,
        waiting: usize,
    },
    Released {
        revision: i64,
        released: bool,
    },
    /// The expected problem of a malformed request.
    Invalid,
}

/// The TTL of a lease that the server grants for a lock.
const DEFAULT_TTL_S: i64 = 60;

/// The keys of a queue.
pub fn queue_range(name: &ByteString) -> KeyRange {
    KeyRange::prefix([name, &b"/"[..]].concat())
}

/// The key of a lease's entry in a queue.
pub fn entry_key(name: &ByteString, lease: i64) -> ByteString {
    let suffix = format!("/{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
    [name, suffix.as_bytes()].concat().into()
}

impl Acquire {
    pub fn is_rest(&self) -> bool {
        matches!(self.method, AcquireMethod::Post { .. })
    }

    /// The TTL of the lease that the server grants; `None` if the client brings a lease.
    pub fn new_ttl_s(&self) -> Option<i64> {
        let ttl_s = if let AcquireMethod::Post { ttl_s, .. } = self.method { ttl_s } else { None };
        (self.lease == 0).then(|| ttl_s.unwrap_or(DEFAULT_TTL_S))
    }
}

impl LeaderKey {
    pub fn of(name: &ByteString, kv: &KeyValue) -> Self {
        Self { name: name.clone(), key: kv.key.clone(), rev: kv.create_revision, lease: kv.lease }
    }
}

impl LockRequest {
    pub(super) fn semantics(&self) -> Semantics {
        match self {
            Self::Acquire(_) => Semantics::Compound { is_write: true },
            Self::Observe { .. } | Self::Malformed(_) => Semantics::Compound { is_write: false },
            Self::Leader { .. } | Self::Get { .. } => Semantics::Read,
            Self::Unlock { .. } | Self::Proclaim { .. } | Self::Resign { .. } | Self::Release { .. } => {
                Semantics::Write
            }
        }
    }
}
