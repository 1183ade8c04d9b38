//! Statistics of the whole store: its quota usage, and its hash (etcd's `HashKV`).

pub(crate) mod contents;
pub(crate) mod prefix_usage;

use std::ops::Bound;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{MeteredState, StateMut, StateRef, Work, probe};

use crate::mvcc::compaction::exempt_compacted;
use crate::mvcc::history::{HistoryEntry, Previous, change_row, revision_of};
use crate::mvcc::range::check_revision;
use crate::mvcc::record::{Record, Revision};
use crate::mvcc::state::{HistoryState, compacted};
use crate::mvcc::visible::Visible;
use crate::quota::{Settings, weight};
use crate::rows::{self, RECORD, RevisionCounter};
use crate::tuning::APPLY;
use crate::{KeyRange, KvError, KvResult, V4_WORK_BUDGET, V9_COMPLETE_HISTORY};

/// A store's limits and usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// `None` if the store never had settings.
    pub settings: Option<Settings>,
    /// The bytes of keys, values and history. `None` without settings, or until the [initial scan](uncounted_bytes).
    pub used_bytes: Option<u64>,
    /// Whether the usage has reached the quota.
    pub is_over_quota: bool,
    /// Whether compacted rows are still being removed.
    pub is_compacting: bool,
}

/// Reads the store's limits and usage.
pub fn usage(state: &(impl StateRef + ?Sized)) -> Usage {
    let history = HistoryState::read(state);
    let current = RevisionCounter::read(state).unwrap_or_default();
    let quota = history.map(|history| history.quota).unwrap_or_default();
    Usage {
        settings: quota.settings,
        used_bytes: quota.used_bytes(current),
        is_over_quota: quota.is_over_quota(current),
        is_compacting: history.is_some_and(|history| history.is_compacting()),
    }
}

/// Checks that no alarm forbids reads.
///
/// # Errors
/// A `CORRUPT` alarm is raised.
pub fn check_readable(state: &(impl StateRef + ?Sized)) -> KvResult<()> {
    if HistoryState::read(state).is_some_and(|history| history.quota.corrupt) { Err(KvError::Corrupt) } else { Ok(()) }
}

/// A hash of all values that are readable up to this revision; 0 is the current one. Replicas with the same compacted
/// revision have the same hash, whatever they have applied since.
///
/// # Errors
/// The revision is compacted or in the future.
pub fn hash(state: &(impl StateRef + ?Sized), revision: i64) -> KvResult<u32> {
    let current = rows::revision(state);
    check_revision(state, current, revision)?;
    let up_to = if revision > 0 { revision.unsigned_abs() } else { current };
    let mut sum = 1_u32;
    each_value(state, compacted(state, current) + 1, &mut |key, record, ended| {
        if record.at.main <= up_to {
            let hash = crc32c::crc32c(&record.into_kv(key).encode_to_vec());
            let ended = ended.filter(|ended| *ended <= up_to).unwrap_or(0);
            // The sum is order-independent: a later change moves a value to another row.
            sum = sum.wrapping_add(crc32c::crc32c_append(hash, &ended.to_le_bytes()));
        }
    });
    Ok(sum)
}

/// The bytes that a large store had before its first settings, if they are still [to be
/// added](crate::KvCommand::AddUsage). It scans the whole store, and has the same result in every later state.
pub fn uncounted_bytes(state: &(impl StateRef + ?Sized)) -> Option<u64> {
    let quota = HistoryState::read(state)?.quota;
    let added = RevisionCounter::read(state)?.added.filter(|_| quota.is_counting)?;
    Some((weight_of_all(state) + quota.freed).saturating_sub(added))
}

/// Stores new settings. The first settings start the usage count; the existing data is counted here if it is small.
pub(crate) fn set_limits(state: &mut dyn StateMut, version: u32, mut history: HistoryState, settings: Settings) {
    history.quota.bounds_history = version >= V9_COMPLETE_HISTORY;
    if history.quota.settings.replace(settings).is_none() {
        let bounded = Work { rows: APPLY.usage_scan_rows.get(), bytes: APPLY.usage_scan_bytes.get() };
        let limit = if version < V4_WORK_BUDGET { Work::UNLIMITED } else { bounded };
        let metered = MeteredState::new(&*state, limit);
        let added = weight_of_all(&metered);
        APPLY.usage_scan_rows.record(metered.used().rows > limit.rows);
        APPLY.usage_scan_bytes.record(metered.used().bytes > limit.bytes);
        history.quota.is_counting = metered.is_exhausted();
        let added = Some(if history.quota.is_counting { 0 } else { added });
        RevisionCounter { added, ..RevisionCounter::read(state).unwrap_or_default() }.write(state);
        if history.quota.is_counting {
            // Let the compaction steps sum the compacted revision.
            history.removed = history.removed.min(history.compacted.saturating_sub(1));
        }
        exempt_compacted(state, &mut history);
    }
    history.write(state);
}

/// Adds the [uncounted bytes](uncounted_bytes), unless another node already has.
pub(crate) fn add_uncounted(state: &mut dyn StateMut, current: RevisionCounter, mut history: HistoryState, bytes: u64) {
    probe!("quota: another node has already counted the initial usage", !history.quota.is_counting);
    if std::mem::take(&mut history.quota.is_counting) {
        probe!("quota: the store has changed while its initial usage was counted", current.added > Some(0));
        RevisionCounter { added: current.added.map(|added| added.saturating_add(bytes)), ..current }.write(state);
        history.write(state);
    }
}

fn weight_of_all(state: &(impl StateRef + ?Sized)) -> u64 {
    let mut sum = 0;
    each_value(state, 0, &mut |key, record, _| sum += weight(&key, &record.value));
    sum
}

/// Calls `each` for the current values, and for those that ended from a revision on, with the ending revision.
pub(crate) fn each_value(
    state: &(impl StateRef + ?Sized),
    from: u64,
    each: &mut dyn FnMut(Bytes, Record, Option<u64>),
) {
    let visible = Visible::now(state);
    KeyRange::From(Bytes::new()).scan(state, RECORD, &mut |row, record| {
        if let Some(record) = Record::decode(record) {
            let deleted = visible.deleted_at(&row[1..], &record);
            if deleted.is_none_or(|deleted| deleted >= from) {
                each(row.slice(1..), record, deleted);
            }
        }
        true
    });
    let first = change_row(Revision { main: from, sub: 0 });
    state.range_values(Bound::Included(&first), Bound::Unbounded, &mut |row, change| {
        if let Some(HistoryEntry { key, before: Previous::Record(record), .. }) = HistoryEntry::decode(change) {
            each(key, record, revision_of(row).map(|at| at.main));
        }
        true
    });
}
