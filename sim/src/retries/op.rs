//! The operations of the idempotency workload, and their outcomes.

use std::collections::BTreeMap;
use std::fmt;

use quorate_sim::subject::Serials;

pub(super) type Operation = quorate_check::history::Operation<Op, Outcome>;

#[derive(Clone, Copy, Debug)]
pub enum Op {
    Write(KeyedWrite),
    /// A different request under the idempotency key of a completed write.
    Reuse(KeyedWrite),
    /// Lists the keys that have a single writer.
    List,
}

/// A write, identical in all its attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyedWrite {
    client: u64,
    serial: u64,
    pub(super) kind: WriteKind,
    pub(super) padding_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WriteKind {
    /// Puts a key that no other request writes.
    Put,
    /// Like `Put`, with a new lease that expires soon.
    PutWithTtl,
    /// Creates the key that all clients share, if it does not exist.
    Create,
    /// Deletes the shared key.
    Delete,
    /// Deletes the shared key by its prefix.
    DeleteAll,
}

impl WriteKind {
    pub(super) const ALL: [Self; 6] =
        [Self::Put, Self::Put, Self::PutWithTtl, Self::Create, Self::Delete, Self::DeleteAll];
}

#[derive(Clone, Debug, Default)]
pub enum Outcome {
    Responded {
        response: WriteReply,
        is_replayed: bool,
    },
    /// Status 422: the idempotency key belongs to another request.
    Reused,
    /// The listed keys, by the name of their write.
    Listed(BTreeMap<String, ListedKey>),
    /// This attempt had no effect.
    Failed,
    #[default]
    Unknown,
}

/// A response with status 200 or 412.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteReply {
    pub(super) status: u16,
    pub(super) etag: Option<String>,
    pub(super) body: serde_json::Value,
}

#[derive(Clone, Copy, Debug)]
pub struct ListedKey {
    pub(super) mod_revision: u64,
    pub(super) version: u64,
}

impl KeyedWrite {
    pub(super) fn new(kind: WriteKind, serials: &mut Serials, padding_bytes: usize) -> Self {
        Self { client: serials.client, serial: serials.take(), kind, padding_bytes }
    }

    /// A different request with the same name.
    pub(super) fn other(self) -> Self {
        Self { kind: WriteKind::Put, padding_bytes: self.padding_bytes + 1, ..self }
    }

    /// The `Idempotency-Key`.
    pub(super) fn name(&self) -> String {
        format!("c{}-{}", self.client, self.serial)
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write(write) => write!(f, "{:?} as {}", write.kind, write.name()),
            Self::Reuse(write) => write!(f, "another request as {}", write.name()),
            Self::List => f.write_str("list"),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Responded { response, is_replayed } => {
                write!(f, "{} {}{}", response.status, response.body, if *is_replayed { ", replayed" } else { "" })
            }
            Self::Listed(items) => write!(f, "{} keys", items.len()),
            other => write!(f, "{other:?}"),
        }
    }
}
