//! The state of the history: its compacted revision, and the cluster that owns it.
//!
//! ```text
//! 'm' "cluster"     the cluster's id, u64; or, from machine version 6 on, 0 u64 | 1 u8: see `bind_to_next_cluster`
//! 'm' "complete"    a revision that lacks no event although the history starts there, u64; from machine version 7 on
//! 'm' "early"       the revision of a compaction at 0 or 1, which removes nothing, u8
//! 'm' "skipped"     the count of restores of a cluster whose revision has jumped before it had a history, u64
//! 'm' "used"        the highest revision of any earlier cluster, u64; between a restore from an archive and `claim`
//! 'm' "compacted"   the compacted revision, u64 | the first revision that may still have rows, u64 |
//!                   RetentionDue, 3 x u64 | the Quota, if there is one
//! ```

use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::{RevisionSkip, StateMut, StateRef, probe};

use crate::members::MemberRegistry;
use crate::quota::Quota;
use crate::rows::{REVISION, RevisionCounter, nanos, revision};
use crate::{KvError, KvResult, V2_QUOTAS, V7_COMPACTION_PACE, V8_ARCHIVE_RESTORE};

pub(crate) const HISTORY_STATE: &[u8] = b"mcompacted";
const COMPLETE: &[u8] = b"mcomplete";
const EARLY: &[u8] = b"mearly";
const SKIPPED: &[u8] = b"mskipped";
const USED: &[u8] = b"mused";
const CLUSTER: &[u8] = b"mcluster";
const NEXT_CLUSTER: &[u8] = &[0, 0, 0, 0, 0, 0, 0, 0, 1];

/// The revision bump when a store moves to another cluster: more than any cluster writes between a backup and its loss.
pub const SKIPPED_BY_NEW_CLUSTER: u64 = 1_000_000_000;

/// The metadata row that every command reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HistoryState {
    /// The oldest revision at which the store can be read.
    pub(crate) compacted: u64,
    /// Rows before this revision are removed; those from here to `compacted` are pending.
    pub(crate) removed: u64,
    pub(crate) due: RetentionDue,
    pub(crate) quota: Quota,
}

impl HistoryState {
    /// The state of an empty history.
    pub(crate) fn at(revision: u64) -> Self {
        Self { compacted: revision, removed: revision, due: RetentionDue::NOW, quota: Quota::default() }
    }

    /// `None` without a history. If the row is corrupt, the history starts now, since no older part can be trusted.
    pub(crate) fn read(state: &(impl StateRef + ?Sized)) -> Option<Self> {
        let stored = Self::decode(state.get(HISTORY_STATE)?);
        Some(stored.unwrap_or_else(|| Self { removed: 0, ..Self::at(revision(state)) }))
    }

    fn decode(mut bytes: Bytes) -> Option<Self> {
        let compacted = bytes.try_get_u64_le().ok()?;
        let removed = bytes.try_get_u64_le().ok()?;
        let due = RetentionDue::decode(&mut bytes)?;
        Some(Self { compacted, removed, due, quota: Quota::decode(bytes).unwrap_or_default() })
    }

    pub(crate) fn write(self, state: &mut (impl StateMut + ?Sized)) {
        let words = [self.compacted, self.removed, nanos(self.due.mark), self.due.written, nanos(self.due.expires)];
        let mut bytes = words.map(u64::to_le_bytes).concat();
        self.quota.encode(&mut bytes);
        state.put(Bytes::from_static(HISTORY_STATE), bytes.into());
    }

    /// Whether compacted rows remain to be removed.
    pub(crate) fn is_compacting(&self) -> bool {
        self.removed < self.compacted
    }

    /// Binds the store to this cluster. If it belonged to another one, the revision is bumped, so that no client can
    /// resume from a revision of that cluster.
    ///
    /// Without a cluster id, a store with `restores` is foreign: its history may have started after the backup.
    pub(crate) fn claim(mut self, state: &mut dyn StateMut, version: u32, id: u64, restores: u64) {
        // A second jump would reach the revisions that the archive has reserved for the next restore.
        let has_jumped = version >= V8_ARCHIVE_RESTORE && take_number(state, SKIPPED) == Some(restores);
        let is_restored = version >= V2_QUOTAS && restores > 0 && !has_jumped;
        let stored = state.get(CLUSTER);
        let before = stored.clone().and_then(|mut stored| stored.try_get_u64_le().ok());
        let is_foreign = before.map_or(is_restored, |before| before != id) && stored.as_deref() != Some(NEXT_CLUSTER);
        let used = if version >= V8_ARCHIVE_RESTORE && before != Some(id) { take_number(state, USED) } else { None };
        if is_foreign || used.is_some() {
            probe!("history: another cluster claims the store");
            let current = RevisionCounter::read(state).unwrap_or_default();
            let revision = current.revision.max(used.unwrap_or(0)) + SKIPPED_BY_NEW_CLUSTER;
            RevisionCounter { revision, ..current }.write(state);
            self.compacted = revision;
            if version >= V7_COMPACTION_PACE {
                mark_complete(state, revision);
            }
            MemberRegistry::forget(state, &mut self.quota);
            self.write(state);
        }
        if before != Some(id) {
            bind(state, id);
        }
    }

    /// Advances the compacted revision.
    ///
    /// # Errors
    /// The revision is already compacted, or in the future.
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

/// Makes the revisions of the cluster with this count of `restores` start far above `used`. A history stays readable
/// until that cluster [claims](HistoryState::claim) it; a store without one jumps at once.
pub(crate) fn skip_past(state: &dyn StateRef, used: u64, restores: u64) -> RevisionSkip {
    let current = RevisionCounter::read(state).unwrap_or_default();
    let used = used.max(current.revision);
    let first_revision = used + SKIPPED_BY_NEW_CLUSTER;
    let rows = if keeps_history(state) {
        vec![(Bytes::from_static(USED), Bytes::copy_from_slice(&used.to_le_bytes()))]
    } else {
        vec![
            (Bytes::from_static(REVISION), RevisionCounter { revision: first_revision, ..current }.encode()),
            (Bytes::from_static(SKIPPED), Bytes::copy_from_slice(&restores.to_le_bytes())),
        ]
    };
    RevisionSkip { first_revision, rows }
}

/// Removes and returns what [`skip_past`] has recorded.
fn take_number(state: &mut dyn StateMut, key: &[u8]) -> Option<u64> {
    let mut row = state.get(key)?;
    state.delete(key);
    row.try_get_u64_le().ok()
}

/// The last compaction revision as etcd reports it: -1 if the history is complete and was never compacted.
pub fn last_compaction(state: &(impl StateRef + ?Sized)) -> i64 {
    match compacted(state, revision(state)) {
        0 | 1 => state.get(EARLY).and_then(|early| early.first().copied()).map_or(-1, i64::from),
        compacted_at => compacted_at.cast_signed(),
    }
}

/// Records a compaction at revision 0 or 1, unless it is already covered. Returns whether it was recorded.
pub(crate) fn compact_early(state: &mut dyn StateMut, revision: i64) -> bool {
    let is_early = revision <= 1 && revision > last_compaction(state);
    if is_early {
        probe!("history: a compaction at revision 0 or 1 is recorded");
        state.put(Bytes::from_static(EARLY), vec![u8::from(revision == 1)].into());
    }
    is_early
}

/// Records that the history has all events of its first revision, even if it has no row there.
pub(crate) fn mark_complete(state: &mut dyn StateMut, revision: u64) {
    state.put(Bytes::from_static(COMPLETE), Bytes::copy_from_slice(&revision.to_le_bytes()));
}

/// Whether [`mark_complete`] has recorded this revision.
pub(crate) fn is_complete(state: &(impl StateRef + ?Sized), revision: u64) -> bool {
    state.get(COMPLETE).is_some_and(|stored| stored[..] == revision.to_le_bytes())
}

/// The cluster whose history the store keeps.
pub fn cluster(state: &(impl StateRef + ?Sized)) -> Option<u64> {
    state.get(CLUSTER)?.try_get_u64_le().ok()
}

/// Makes the history belong to this cluster.
pub(crate) fn bind(state: &mut dyn StateMut, cluster: u64) {
    state.put(Bytes::from_static(CLUSTER), Bytes::copy_from_slice(&cluster.to_le_bytes()));
}

/// Lets the next cluster [claim](HistoryState::claim) the history without a bump of the revision.
pub(crate) fn bind_to_next_cluster(state: &mut dyn StateMut) {
    state.put(Bytes::from_static(CLUSTER), Bytes::from_static(NEXT_CLUSTER));
}

/// Whether the store keeps a history. An empty one may not, nor one whose last write predates
/// [machine version 9](crate::V9_COMPLETE_HISTORY).
pub fn keeps_history(state: &(impl StateRef + ?Sized)) -> bool {
    state.get(HISTORY_STATE).is_some()
}

/// Starts the history, if there is none. An empty store gets revision 1, since 0 means "current" in etcd's API.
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

/// Starts the history for a change that follows at once. In an empty store, that change gets revision 1.
pub(crate) fn start_history_with_change(state: &mut dyn StateMut, current: RevisionCounter) {
    probe!("history: the first write of an empty store starts it", current.revision == 0);
    probe!("history: the first write after an upgrade starts it", current.revision > 0);
    HistoryState::at(current.revision.max(1)).write(state);
}

/// The oldest revision at which the store can be read. Without a history that is the current one.
pub(crate) fn compacted(state: &(impl StateRef + ?Sized), current_revision: u64) -> u64 {
    HistoryState::read(state).map_or(current_revision, |history| history.compacted)
}

/// When the retention must be checked next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetentionDue {
    /// The first write from this time on creates a mark.
    pub(crate) mark: Duration,
    /// So does the first write after the history has received this many bytes.
    pub(crate) written: u64,
    /// When the oldest mark reaches the age limit.
    pub(crate) expires: Duration,
}

impl RetentionDue {
    /// Due immediately, regardless of the limits.
    pub(crate) const NOW: Self = Self { mark: Duration::ZERO, written: 0, expires: Duration::ZERO };

    fn decode(bytes: &mut Bytes) -> Option<Self> {
        let mut next = || bytes.try_get_u64_le().ok();
        let mark = next()?;
        let written = next()?;
        let expires = next()?;
        Some(Self { mark: Duration::from_nanos(mark), written, expires: Duration::from_nanos(expires) })
    }

    pub(crate) fn is_now(&self, now: Duration, written: u64) -> bool {
        now >= self.mark || now >= self.expires || written >= self.written
    }
}
