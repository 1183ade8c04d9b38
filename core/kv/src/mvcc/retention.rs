//! Automatic compaction: bounds the history by age and by size.
//!
//! ```text
//! 'm' "retention"   seconds u64 | bytes u64; 0 is no limit. If missing, the default applies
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
use super::state::{HistoryState, RetentionDue};
use crate::V4_WORK_BUDGET;
use crate::rows::{RevisionCounter, nanos};
use crate::tuning::APPLY;

pub(crate) const RETENTION: &[u8] = b"mretention";
const VOLUME: &[u8] = b"mvolume";
/// The rows that configure the retention.
pub(crate) const SETTINGS: [&[u8]; 2] = [RETENTION, VOLUME];
const OUTGROWN: &[u8] = b"moutgrown";
/// The default size limit is max(volume / 8, [`BYTES_MIN`]), but at most max(quota / 4, 1 GiB).
const PART_OF_VOLUME: u64 = 8;
const PART_OF_QUOTA: u64 = 4;
const BYTES_MIN: u64 = 64 << 20;
pub(crate) const MARK: u8 = b's';

/// How much history the store keeps. It compacts the rest automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// How many seconds back the store stays readable; 0 for no limit.
    pub seconds: u64,
    /// The approximate maximum size of the history, regardless of age; 0 for no limit.
    pub bytes: u64,
}

impl Default for Retention {
    /// One hour and 1 GiB, unless the store knows [its volume size](crate::KvCommand::SetVolumeSize).
    fn default() -> Self {
        Self { seconds: 3_600, bytes: 1 << 30 }
    }
}

impl Retention {
    /// Keeps everything until an explicit compaction.
    pub const UNLIMITED: Self = Self { seconds: 0, bytes: 0 };

    /// The store's retention.
    pub fn read(state: &(impl StateRef + ?Sized)) -> Self {
        let limits = |mut bytes: Bytes| {
            Some(Self { seconds: bytes.try_get_u64_le().ok()?, bytes: bytes.try_get_u64_le().ok()? })
        };
        state.get(RETENTION).and_then(limits).or_else(|| Self::derived(state)).unwrap_or_default()
    }

    /// Whether the retention was set explicitly.
    pub fn is_set(state: &(impl StateRef + ?Sized)) -> bool {
        state.get(RETENTION).is_some()
    }

    fn derived(state: &(impl StateRef + ?Sized)) -> Option<Self> {
        let volume = state.get(VOLUME)?.try_get_u64_le().ok()?;
        let default = Self::default();
        let of_quota = match HistoryState::read(state)?.quota.settings.unwrap_or_default().quota_bytes {
            0 => u64::MAX,
            quota => (quota / PART_OF_QUOTA).max(default.bytes),
        };
        Some(Self { bytes: (volume / PART_OF_VOLUME).max(BYTES_MIN).min(of_quota), ..default })
    }

    pub(crate) fn write(self, state: &mut (impl StateMut + ?Sized)) {
        let bytes = [self.seconds.to_le_bytes(), self.bytes.to_le_bytes()].concat();
        state.put(Bytes::from_static(RETENTION), bytes.into());
    }

    fn time(&self) -> Duration {
        if self.seconds == 0 { NEVER } else { Duration::from_secs(self.seconds).min(NEVER) }
    }

    fn bytes(&self) -> u64 {
        if self.bytes == 0 { u64::MAX } else { self.bytes }
    }
}

/// Records the volume size, unless the history already has a revision: such a store keeps its limits.
pub(crate) fn set_volume_size(state: &mut dyn StateMut, current: RevisionCounter, history: HistoryState, bytes: u64) {
    if current.written == 0 && state.get(VOLUME).is_none() {
        state.put(Bytes::from_static(VOLUME), Bytes::copy_from_slice(&bytes.to_le_bytes()));
        HistoryState { due: RetentionDue::NOW, ..history }.write(state);
    }
}

/// Whether the limits depend on the quota.
pub(crate) fn follows_quota(state: &dyn StateMut) -> bool {
    state.get(VOLUME).is_some()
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
