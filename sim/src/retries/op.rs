//! What clients ask for, and what they learn.

use std::collections::BTreeMap;
use std::fmt;

use quorate_sim::subject::Serials;

pub(super) type Operation = quorate_check::history::Operation<Op, Outcome>;

#[derive(Clone, Copy, Debug)]
pub enum Op {
    Write(Write),
    /// Another request under the key of a write that was answered.
    Reuse(Write),
    /// Lists the keys that only one write has.
    List,
}

/// A request, with all of its copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Write {
    client: u64,
    serial: u64,
    pub(super) kind: Kind,
    pub(super) padding_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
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

impl Kind {
    pub(super) const ALL: [Self; 6] =
        [Self::Put, Self::Put, Self::PutWithTtl, Self::Create, Self::Delete, Self::DeleteAll];
}

#[derive(Clone, Debug, Default)]
pub enum Outcome {
    Answered {
        said: Said,
        is_replayed: bool,
    },
    /// 422.
    Reused,
    /// By the name of their write.
    Listed(BTreeMap<String, Item>),
    /// This copy had no effect.
    Failed,
    #[default]
    Unknown,
}

/// An answer with the status 200 or 412.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    pub(super) status: u16,
    pub(super) etag: Option<String>,
    pub(super) body: serde_json::Value,
}

#[derive(Clone, Copy, Debug)]
pub struct Item {
    pub(super) mod_revision: u64,
    pub(super) version: u64,
}

impl Write {
    pub(super) fn new(kind: Kind, serials: &mut Serials, padding_bytes: usize) -> Self {
        Self { client: serials.client, serial: serials.take(), kind, padding_bytes }
    }

    /// Another request with the same name.
    pub(super) fn other(self) -> Self {
        Self { kind: Kind::Put, padding_bytes: self.padding_bytes + 1, ..self }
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
            Self::Answered { said, is_replayed } => {
                write!(f, "{} {}{}", said.status, said.body, if *is_replayed { ", replayed" } else { "" })
            }
            Self::Listed(items) => write!(f, "{} keys", items.len()),
            other => write!(f, "{other:?}"),
        }
    }
}
