//! Request and response types of a node: the consistency of a read, and the results of writes and reads.

pub(crate) mod local_writes;
pub(crate) mod view;

use bytes::Bytes;
use quorate_core::LogId;
use quorate_core::wire::Reason;

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// Sees every write that was acknowledged before the read began (read index, Raft §6.4).
    Linearizable,
    /// Sees this node's local state, which may be outdated. Needs no quorum and no leader.
    Stale,
}

impl Consistency {
    /// The name in the REST API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Stale => "stale",
        }
    }
}

/// A write that is committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The entry that carried the command.
    pub log_id: LogId,
    /// The state machine's response.
    pub response: Bytes,
}

/// A failed read. It changed nothing, so a retry is safe.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("read failed: {0}")]
pub struct ReadError(pub Reason);
