//! A watcher: what its client requested, and the node's state for it.

use std::sync::Arc;

use quorate::{Bytes, StateRef};
use quorate_kv::api::EventType;
use quorate_kv::{KEY_BYTES_MAX, KeyRange, KvError};

use super::mailbox::Mailbox;
use crate::service::memory::Reservation;

/// The memory of a watcher, excluding its keys.
const WATCHER_BYTES: usize = 1 << 10;

/// What a client wants to watch.
#[derive(Clone, Debug)]
pub(crate) struct WatchSpec {
    pub(crate) range: KeyRange,
    /// The first revision to report. 0 means the next change.
    pub(crate) next: u64,
    pub(crate) filter: EventFilter,
    /// Whether a large revision may be sent in fragments.
    pub(crate) takes_fragments: bool,
}

/// Which event types a watcher gets, and whether they include previous values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EventFilter {
    pub(crate) puts: bool,
    pub(crate) deletes: bool,
    pub(crate) prev_kv: bool,
}

impl EventFilter {
    /// All events, without previous values.
    pub(crate) const ALL_EVENTS: Self = Self { puts: true, deletes: true, prev_kv: false };

    pub(super) fn wants(self, kind: EventType) -> bool {
        if kind == EventType::Put { self.puts } else { self.deletes }
    }
}

impl WatchSpec {
    /// The first revision at or after `from` for which the history may still lack this watcher's events.
    pub(super) fn first_pending_delete(&self, state: &dyn StateRef, from: u64) -> Option<u64> {
        let mut pending = quorate_kv::pending_deletes(state, from).into_iter();
        pending.find(|delete| self.filter.deletes && delete.range.overlaps(&self.range)).map(|delete| delete.revision)
    }

    /// Copies the keys, which may be slices of a much larger request. Returns the watcher's memory use.
    pub(super) fn detach(&mut self) -> Result<usize, KvError> {
        let (first, end) = match &mut self.range {
            KeyRange::Key(key) | KeyRange::From(key) => (key, None),
            KeyRange::Between(first, end) => (first, Some(end)),
        };
        // The successor of the longest key is one byte longer.
        if first.len() > KEY_BYTES_MAX || end.as_ref().is_some_and(|end| end.len() > KEY_BYTES_MAX + 1) {
            return Err(KvError::KeyTooLong);
        }
        let copy = |key: &mut Bytes| {
            *key = Bytes::copy_from_slice(key);
            key.len()
        };
        Ok(WATCHER_BYTES + copy(first) + end.map_or(0, copy))
    }
}

/// Identifies a watcher within a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WatcherKey {
    pub(super) client: u64,
    pub(super) serial: u64,
}

/// A watcher, shared by its client and the matchers that serve it. Its memory is released when all drop it.
pub(super) struct Subscription {
    pub(super) key: WatcherKey,
    pub(super) watcher: WatchSpec,
    /// Whether the start revision was the compacted revision when the watcher was added.
    pub(super) starts_compacted: bool,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) _memory: Reservation,
}

impl Subscription {
    /// Whether the events of a revision must have their previous values. As in etcd, a watcher that starts at the
    /// compacted revision receives no previous values for that revision.
    pub(super) fn needs_previous(&self, revision: u64) -> bool {
        self.watcher.filter.prev_kv && !(self.starts_compacted && revision == self.watcher.next)
    }

    /// Whether the client has not closed the watcher.
    pub(super) fn is_open(&self) -> bool {
        self.mailbox.is_open(self.key.serial)
    }
}
