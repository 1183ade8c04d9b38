//! What clients ask for, and what they learn.

use std::collections::BTreeMap;
use std::fmt;

use quorate_sim::subject::Serials;

pub(super) type Operation = quorate_check::history::Operation<Op, Outcome>;

#[derive(Clone, Copy, Debug)]
pub enum Op {
    Write(KeyedWrite),
    /// Another request under the key of a write that was answered.
    Reuse(KeyedWrite),
    /// Lists the keys that only one write has.
    List,
}

/// A request, with all of its copies.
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
    /// The same with a new lease, which ends soon.
    PutWithTtl,
    /// Puts a key that all clients share, if it is not there.
    Create,
    /// Deletes that key.
    Delete,
    /// Deletes it by its prefix.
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
    /// 422.
    Reused,
    /// By the name of their write.
    Listed(BTreeMap<String, ListedKey>),
    /// This copy had no effect.
    Failed,
    #[default]
    Unknown,
}

/// An answer with the status 200 or 412.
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

    /// Another request with the same name.
    pub(super) fn other(self) -> Self {
        Self { kind: WriteKind::Put, padding_bytes: self.padding_bytes + 1, ..self }
    }

    /// Its `Idempotency-Key`.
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
