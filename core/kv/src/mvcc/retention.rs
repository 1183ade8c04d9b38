//! Automatic compaction: bounds the history by age and by size.
//!
//! ```text
//! 'm' "retention"   seconds u64 | bytes u64, unless it is the default; 0 is no limit. If missing, the default applies
//! 'm' "volume"      the size of a node's volume when the history started, u64; it sizes the default
//! 'm' "outgrown"    the last revision to which the size limit compacted the history, u64
//! 's' time          a mark: the revision counter at this cluster time, in ns, big-endian
//! ```
//!
//! Writes create marks. When a mark exceeds the age limit, or more than the size limit was written since, the history
//! is compacted to it. Each limit spans about `APPLY.retention_marks` marks.

use std::ops::Bound;
use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::{Context, StateMut, StateRef, probe};

use super::compaction::{self, Trigger};
use super::removal_delay;
use super::state::{self, HistoryState, RetentionDue};
use crate::rows::{RevisionCounter, nanos};
use crate::tuning::APPLY;
use crate::{V4_WORK_BUDGET, V9_COMPLETE_HISTORY};

pub(crate) const RETENTION: &[u8] = b"mretention";
const VOLUME: &[u8] = b"mvolume";
/// The rows that configure the retention.
pub(crate) const SETTINGS: [&[u8]; 2] = [RETENTION, VOLUME];
const OUTGROWN: &[u8] = b"moutgrown";
/// The default size limit is max(volume / 8, [`BYTES_MIN`]), but at most quota / 4.
const PART_OF_VOLUME: u64 = 8;
const PART_OF_QUOTA: u64 = 4;
const BYTES_MIN: u64 = 64 << 20;
pub(crate) const MARK: u8 = b's';

/// How much history the store keeps. It compacts the rest automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// How many seconds back the store stays readable; 0 for no limit.
    pub seconds: u64,
    /// The approximate maximum size of the history, regardless of age; 0 for no limit. While a limit is not below the
    /// quota, a quarter of the quota applies instead.
    pub bytes: u64,
}

impl Default for Retention {
    /// One hour and 1 GiB, unless the store has a quota or knows [its volume size](crate::KvCommand::SetVolumeSize).
    fn default() -> Self {
        Self { seconds: 3_600, bytes: 1 << 30 }
    }
}

impl Retention {
    /// Keeps everything until an explicit compaction.
    pub const UNLIMITED: Self = Self { seconds: 0, bytes: 0 };

    /// The retention that is in effect.
    pub fn read(state: &(impl StateRef + ?Sized)) -> Self {
        StoredRetention::read(state).in_effect(state)
    }

    /// Whether the retention was set explicitly.
    pub fn is_set(state: &(impl StateRef + ?Sized)) -> bool {
        state.get(RETENTION).is_some()
    }

    /// Whether the retention was never set, or only to the default.
    pub fn is_default(state: &(impl StateRef + ?Sized)) -> bool {
        let StoredRetention { seconds, bytes } = StoredRetention::read(state);
        let default = Self::default();
        seconds == default.seconds && bytes.is_none_or(|bytes| bytes == default.bytes)
    }

    pub(crate) fn write(self, state: &mut (impl StateMut + ?Sized)) {
        StoredRetention { seconds: self.seconds, bytes: Some(self.bytes) }.write(state);
    }

    fn time(&self) -> Duration {
        if self.seconds == 0 { NEVER } else { Duration::from_secs(self.seconds).min(NEVER) }
    }

    fn bytes(&self) -> u64 {
        if self.bytes == 0 { u64::MAX } else { self.bytes }
    }
}

/// The retention as it was set.
#[derive(Clone, Copy)]
pub(crate) struct StoredRetention {
    pub(crate) seconds: u64,
    /// `None` for the default.
    pub(crate) bytes: Option<u64>,
}

impl StoredRetention {
    pub(crate) fn read(state: &(impl StateRef + ?Sized)) -> Self {
        let mut row = state.get(RETENTION).unwrap_or_default();
        let seconds = row.try_get_u64_le().unwrap_or(Retention::default().seconds);
        Self { seconds, bytes: row.try_get_u64_le().ok() }
    }

    pub(crate) fn write(self, state: &mut (impl StateMut + ?Sized)) {
        let words = [self.seconds].into_iter().chain(self.bytes);
        state.put(Bytes::from_static(RETENTION), words.flat_map(u64::to_le_bytes).collect());
    }

    /// The limits that follow from these, and from the store's volume and quota.
    pub(crate) fn in_effect(self, state: &(impl StateRef + ?Sized)) -> Retention {
        let default = Retention::default();
        let quota = HistoryState::read(state).map(|history| history.quota).unwrap_or_default();
        let quota_bytes = quota.settings.unwrap_or_default().quota_bytes;
        let of_quota = match quota_bytes {
            0 => u64::MAX,
            _ if quota.bounds_history => (quota_bytes / PART_OF_QUOTA).max(1),
            _ => (quota_bytes / PART_OF_QUOTA).max(default.bytes),
        };
        let bytes = match self.bytes {
            // The quota would stop all writes before the history reaches this limit.
            Some(bytes) if quota.bounds_history && bytes >= quota_bytes => bytes.min(of_quota),
            Some(bytes) => bytes,
            None => {
                let volume = state.get(VOLUME).and_then(|mut row| row.try_get_u64_le().ok());
                volume.map_or(default.bytes, |volume| (volume / PART_OF_VOLUME).max(BYTES_MIN)).min(of_quota)
            }
        };
        Retention { seconds: self.seconds, bytes }
    }
}

/// Records the volume size, if the history is new: an older one keeps its limits.
pub(crate) fn set_volume_size(
    state: &mut dyn StateMut,
    version: u32,
    current: RevisionCounter,
    history: HistoryState,
    bytes: u64,
) {
    // A history that a write has started has rows before any node can report its volume.
    let is_new = current.written == 0 || (version >= V9_COMPLETE_HISTORY && state::cluster(state).is_none());
    if is_new && state.get(VOLUME).is_none() {
        state.put(Bytes::from_static(VOLUME), Bytes::copy_from_slice(&bytes.to_le_bytes()));
        HistoryState { due: RetentionDue::NOW, ..history }.write(state);
    }
}

/// Whether the limits depend on the quota.
pub(crate) fn follows_quota(state: &dyn StateMut, version: u32) -> bool {
    version >= V9_COMPLETE_HISTORY || state.get(VOLUME).is_some()
}

/// The last revision to which the size limit compacted the history, from machine version 4 on.
pub fn compacted_for_size(state: &(impl StateRef + ?Sized)) -> Option<u64> {
    state.get(OUTGROWN)?.try_get_u64_le().ok()
}

/// The latest time that can be stored: 584 years.
const NEVER: Duration = Duration::from_nanos(u64::MAX);

/// Enforces the retention and makes a compaction step. Returns the history's state, if there is a history.
pub(crate) fn limit_history(
    state: &mut dyn StateMut,
    context: &Context,
    current: RevisionCounter,
    step: Trigger,
) -> Option<HistoryState> {
    let mut history = HistoryState::read(state)?;
    if !history.quota.bounds_history && history.quota.settings.is_some() && context.version >= V9_COMPLETE_HISTORY {
        probe!("retention: an upgraded store keeps its history below the quota from now on");
        history.quota.bounds_history = true;
        history.due = RetentionDue::NOW;
        history.write(state);
    }
    // A mark would miss the rest of the sweep, and compaction would soon pass a delete that no watcher has received.
    if current.is_sweeping {
        probe!("retention: a due check waits for a sweep", history.due.is_now(context.time, current.written));
        return Some(history);
    }
    let before = history;
    if history.due.is_now(context.time, current.written) {
        mark(state, context, current, &mut history);
    }
    if history.is_compacting() {
        removal_delay::advance(state, context.time);
        compaction::step(state, context.version, &mut history, step);
    }
    if history != before {
        history.write(state);
    }
    Some(history)
}

/// Creates a mark if one is due, and compacts to the marks that exceed a limit.
fn mark(state: &mut dyn StateMut, context: &Context, current: RevisionCounter, history: &mut HistoryState) {
    let now = context.time;
    let limits = Retention::read(state);
    if APPLY.retention_marks.record(now >= history.due.mark || current.written >= history.due.written) {
        let marks = APPLY.retention_marks.get();
        let time = if context.version < V4_WORK_BUDGET { now } else { unused_time(state, now) };
        put_mark(state, time, current);
        history.due.mark = now.saturating_add(limits.time() / marks).min(NEVER);
        history.due.written = current.written.saturating_add((limits.bytes() / u64::from(marks)).max(1));
    }
    history.due.expires = NEVER;
    while let Some((time, then)) = first_mark(state) {
        let expires = time.saturating_add(limits.time()).min(NEVER);
        if expires > now && current.written.saturating_sub(then.written) <= limits.bytes() {
            history.due.expires = expires;
            break;
        }
        state.delete(&mark_row(time));
        if context.version >= V4_WORK_BUDGET && expires > now && then.revision > history.compacted {
            state.put(Bytes::from_static(OUTGROWN), Bytes::copy_from_slice(&then.revision.to_le_bytes()));
        }
        history.compacted = history.compacted.max(then.revision);
    }
}

fn mark_row(time: Duration) -> [u8; 9] {
    let mut row = [MARK; 9];
    row[1..].copy_from_slice(&nanos(time).to_be_bytes());
    row
}

/// A time later than all existing marks. Cluster time can stand still while writes are applied.
fn unused_time(state: &dyn StateMut, now: Duration) -> Duration {
    let mut time = now;
    state.range_back(Bound::Included(&mark_row(now)), Bound::Excluded(&[MARK + 1]), &mut |row, _| {
        probe!("retention: two marks have the same cluster time");
        time = time_of(row).map_or(now, |last| last + Duration::from_nanos(1));
        false
    });
    time
}

fn time_of(row: &[u8]) -> Option<Duration> {
    row.get(1..)?.try_get_u64().ok().map(Duration::from_nanos)
}

fn put_mark(state: &mut dyn StateMut, now: Duration, at: RevisionCounter) {
    let bytes = [at.revision.to_le_bytes(), at.written.to_le_bytes()].concat();
    state.put(Bytes::copy_from_slice(&mark_row(now)), bytes.into());
}

/// The oldest mark, and its time.
fn first_mark(state: &dyn StateMut) -> Option<(Duration, RevisionCounter)> {
    let mut first = None;
    state.range(Bound::Included(&[MARK]), Bound::Excluded(&[MARK + 1]), &mut |row, value| {
        first = time_of(row).zip(RevisionCounter::decode(value.clone()));
        false
    });
    first
}
