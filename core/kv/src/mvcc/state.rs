//! Where the history of the store begins, and whose it is.
//!
//! ```text
//! 'm' "cluster"     the cluster's id, u64
//! 'm' "early"       the revision of a compaction at 0 or 1, which drops nothing, u8
//! 'm' "compacted"   the revision at which the history begins, u64 | the first revision that may still have older rows, u64 |
//!                   when there is something to do about its length, 3 x u64 | the guard, if there is one
//! ```

use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::{StateMut, StateRef};

use crate::members::MemberRegistry;
use crate::quota::Quota;
use crate::rows::{RevisionCounter, nanos, revision};
use crate::{KvError, KvResult};

const HISTORY_STATE: &[u8] = b"mcompacted";
const EARLY: &[u8] = b"mearly";
const CLUSTER: &[u8] = b"mcluster";

/// So many revisions are left out when a store becomes that of another cluster. No cluster makes as many between a backup and its loss.
pub const SKIPPED_BY_NEW_CLUSTER: u64 = 1_000_000_000;

/// Where the history begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HistoryState {
    /// The oldest revision at which the store can be read.
    pub(crate) compacted: u64,
    /// Rows of earlier revisions than this one are removed; those up to `compacted` still have to be.
    pub(crate) removed: u64,
    pub(crate) due: RetentionDue,
    pub(crate) quota: Quota,
}

impl HistoryState {
    /// Of a history that has no rows yet.
    pub(crate) fn at(revision: u64) -> Self {
        Self { compacted: revision, removed: revision, due: RetentionDue::NOW, quota: Quota::default() }
    }

    /// `None` if no history is kept yet. If what is stored makes no sense, the history begins now: it cannot be told what is whole.
    pub(crate) fn read(state: &(impl StateRef + ?Sized)) -> Option<Self> {
        let stored = Self::decode(state.get(HISTORY_STATE)?);
        Some(stored.unwrap_or_else(|| Self { removed: 0, ..Self::at(revision(state)) }))
    }

    fn decode(mut bytes: Bytes) -> Option<Self> {
        let (compacted, removed) = (bytes.try_get_u64_le().ok()?, bytes.try_get_u64_le().ok()?);
        let due = RetentionDue::decode(&mut bytes)?;
        Some(Self { compacted, removed, due, quota: Quota::decode(bytes).unwrap_or_default() })
    }

    pub(crate) fn write(self, state: &mut (impl StateMut + ?Sized)) {
        let words = [self.compacted, self.removed, nanos(self.due.mark), self.due.written, nanos(self.due.expires)];
        let mut bytes = words.map(u64::to_le_bytes).concat();
        self.quota.encode(&mut bytes);
        state.put(Bytes::from_static(HISTORY_STATE), bytes.into());
    }

    /// Whether there are rows that nothing needs any more.
    pub(crate) fn is_compacting(&self) -> bool {
        self.removed < self.compacted
    }

    /// The store is that of this cluster from now on. If it was that of another one, nobody can go on from what he remembers of that.
    ///
    /// A store that names no cluster was another one's if it `is_restored`: that one may have begun its history after the backup.
    pub(crate) fn claim(mut self, state: &mut dyn StateMut, id: u64, is_restored: bool) {
        let before = cluster(state);
        if before.map_or(is_restored, |before| before != id) {
            let current = RevisionCounter::read(state).unwrap_or_default();
            let revision = current.revision + SKIPPED_BY_NEW_CLUSTER;
            RevisionCounter { revision, ..current }.write(state);
            self.compacted = revision;
            MemberRegistry::forget(state, &mut self.quota);
            self.write(state);
        }
        if before != Some(id) {
            state.put(Bytes::from_static(CLUSTER), Bytes::copy_from_slice(&id.to_le_bytes()));
        }
    }

    /// Lets the history begin at a revision, if it does not begin later.
    ///
    /// # Errors
    /// It begins there or later already, or there is no such revision yet.
    pub(crate) fn compact(&mut self, current: u64, revision: i64) -> KvResult<()> {
        match u64::try_from(revision).unwrap_or(0) {
            revision if revision <= self.compacted => Err(KvError::Compacted),
            revision if revision > current => Err(KvError::FutureRevision),
            revision => {
                self.compacted = revision;
                Ok(())
            }
        }
    }
}

/// The revision at which the store was compacted last, as etcd counts: -1 if it has all of its history and nobody has asked.
pub fn last_compaction(state: &(impl StateRef + ?Sized)) -> i64 {
    match compacted(state, revision(state)) {
        0 | 1 => state.get(EARLY).and_then(|early| early.first().copied()).map_or(-1, i64::from),
        compacted_at => compacted_at.cast_signed(),
    }
}

/// Notes a compaction at revision 0 or 1, if there was no such or later one. Returns whether it did.
pub(crate) fn compact_early(state: &mut dyn StateMut, revision: i64) -> bool {
    let is_early = revision <= 1 && revision > last_compaction(state);
    if is_early {
        state.put(Bytes::from_static(EARLY), vec![u8::from(revision == 1)].into());
    }
    is_early
}

/// The cluster whose history the store keeps.
pub fn cluster(state: &(impl StateRef + ?Sized)) -> Option<u64> {
    state.get(CLUSTER)?.try_get_u64_le().ok()
}

/// Whether the store keeps a history: from its first [`Action`](crate::Action) on.
pub fn keeps_history(state: &(impl StateRef + ?Sized)) -> bool {
    state.get(HISTORY_STATE).is_some()
}

/// Lets the history begin now, if there is none. An empty store gets revision 1, since 0 means "now" to clients of etcd's API.
pub(crate) fn start_history(state: &mut dyn StateMut) -> HistoryState {
    HistoryState::read(state).unwrap_or_else(|| {
        let current = RevisionCounter::read(state).unwrap_or_default();
        let current = RevisionCounter { revision: current.revision.max(1), ..current };
        current.write(state);
        let history = HistoryState::at(current.revision);
        history.write(state);
        history
    })
}

/// The oldest revision at which the store can be read. Without a history that is the current one.
pub(crate) fn compacted(state: &(impl StateRef + ?Sized), current_revision: u64) -> u64 {
    HistoryState::read(state).map_or(current_revision, |history| history.compacted)
}

/// When there is something to do about the length of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetentionDue {
    /// The next write from this time on makes a mark,
    pub(crate) mark: Duration,
    /// and so does the next one after the history got so many bytes.
    pub(crate) written: u64,
    /// At this time the oldest mark is as old as the history may be.
    pub(crate) expires: Duration,
}

impl RetentionDue {
    /// At once, whatever the limits are.
    pub(crate) const NOW: Self = Self { mark: Duration::ZERO, written: 0, expires: Duration::ZERO };

    fn decode(bytes: &mut Bytes) -> Option<Self> {
        let mut next = || bytes.try_get_u64_le().ok();
        let (mark, written, expires) = (next()?, next()?, next()?);
        Some(Self { mark: Duration::from_nanos(mark), written, expires: Duration::from_nanos(expires) })
    }

    pub(crate) fn is_now(&self, now: Duration, written: u64) -> bool {
        now >= self.mark || now >= self.expires || written >= self.written
    }
}
