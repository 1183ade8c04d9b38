//! Marks: the log has no wall-clock time and no digest, so every node records them for some of the entries it applies.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Point, Timestamp};
use crate::Digest;
use crate::tuning::ARCHIVE;

/// What a node has observed after it applied an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The entry, the revision after it, and a time by which it was applied.
    pub point: Point,
    /// Until this time the state was that of the previous mark, or an earlier one. It is long before `point.time` if
    /// the node was down or cut off.
    pub since: Timestamp,
    /// The digest after the entry.
    pub digest: Digest,
}

/// A look at a node's applied state.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    /// The state, and the wall-clock time after the look.
    pub point: Point,
    /// The digest of the state.
    pub digest: Digest,
    /// The wall-clock time before the look, unless the node may have lagged behind the cluster.
    pub current_at: Option<Timestamp>,
    /// The node's monotonic time.
    pub uptime: Duration,
}

#[derive(Clone, Copy, Debug)]
struct PendingMark {
    mark: Mark,
    /// When the node observed the first change after the previous mark.
    uptime: Duration,
}

/// The marks of the changes that are not archived yet. Entries that change nothing get none, so an idle cluster uploads
/// nothing.
#[derive(Debug, Default)]
pub struct MarkRecorder {
    pending: VecDeque<PendingMark>,
    /// The newest mark, even if it is archived.
    newest: Option<Mark>,
    /// The last observed index.
    observed: Option<u64>,
    /// Every change up to this index is archived.
    archived: Option<u64>,
    /// The log up to this index is to be uploaded without delay, even if it has no change.
    requested: Option<u64>,
    /// The revision of the last released mark.
    released_revision: Option<u64>,
    /// The last time at which the node had the cluster's state.
    current_at: Timestamp,
}

impl MarkRecorder {
    /// Whether this state gets a mark. Otherwise its revision is not needed.
    pub fn is_change(&self, index: u64, digest: Digest) -> bool {
        let Some(newest) = self.newest else { return true };
        let entries = index.saturating_sub(newest.point.index);
        let may_differ = digest != newest.digest || digest == Digest::UNKNOWN;
        let is_requested = self.is_requested(newest.point.index + 1);
        entries > 0 && (may_differ || is_requested || ARCHIVE.unmarked_entries_max.is_reached_by(entries))
    }

    /// Records a look at the state.
    pub fn observe(&mut self, Observation { point, digest, current_at, uptime }: Observation) {
        if self.is_change(point.index, digest) {
            let mark = Mark { point, since: self.current_at, digest };
            self.newest = Some(mark);
            self.pending.push_back(PendingMark { mark, uptime });
            if ARCHIVE.marks_max.is_exceeded_by(self.pending.len()) {
                self.thin_out();
            }
        }
        self.observed = Some(point.index);
        self.current_at = current_at.unwrap_or(self.current_at);
    }

    /// Asks for the upload of the applied entries up to `index`, which needs a mark at or after it.
    pub fn request(&mut self, index: u64) {
        self.requested = self.requested.max(Some(index));
    }

    /// Whether the upload of this entry was [requested](Self::request).
    pub fn is_requested(&self, index: u64) -> bool {
        Some(index) <= self.requested
    }

    /// Drops the marks up to `index`, which the archive can restore.
    pub fn release(&mut self, index: u64) {
        let count = self.pending.partition_point(|pending| pending.mark.point.index <= index);
        if let Some(last) = self.pending.drain(..count).next_back() {
            self.released_revision = Some(last.mark.point.revision);
        }
        self.archived = Some(index);
    }

    /// Treats the next observation as a change, unless one is pending: the archive has lost what was released.
    pub fn invalidate(&mut self) {
        self.archived = None;
        if self.pending.is_empty() {
            self.newest = None;
        }
    }

    /// The index up to which every change is archived.
    pub fn archived(&self) -> Option<u64> {
        let archived = self.archived?;
        if self.pending.is_empty() { self.observed.max(Some(archived)) } else { Some(archived) }
    }

    /// The uptime at which the node observed the oldest change that is not archived.
    pub fn oldest_change(&self) -> Option<Duration> {
        self.pending.front().map(|pending| pending.uptime)
    }

    /// The pending marks from `index` on, for an archive whose log ends with `revision`.
    pub fn marks_from(&self, index: u64, revision: Option<u64>) -> impl Iterator<Item = Mark> {
        let start = self.pending.partition_point(|pending| pending.mark.point.index < index);
        // If the archive has lost writes whose marks are released, nothing tells when they were made.
        let mut lacks_marks = self.released_revision > revision;
        self.pending.range(start..).map(move |pending| {
            let since = if std::mem::take(&mut lacks_marks) { Timestamp::default() } else { pending.mark.since };
            Mark { since, ..pending.mark }
        })
    }

    /// Keeps one mark per period, so that the memory is bounded however long nothing is archived. The period is a
    /// power of two, so old marks stay as dense as new ones.
    fn thin_out(&mut self) {
        let marks = self.pending.make_contiguous();
        let span = marks[marks.len() - 1].uptime.saturating_sub(marks[0].uptime);
        let period_ms = (span.as_millis() / (marks.len() as u128 / 2) + 1).next_power_of_two();
        let period_of = |pending: &PendingMark| pending.uptime.as_millis() / period_ms;
        let merged = marks.chunk_by(|a, b| period_of(a) == period_of(b)).map(|group| {
            let mark = Mark { since: group[0].mark.since, ..group[group.len() - 1].mark };
            PendingMark { mark, uptime: group[0].uptime }
        });
        self.pending = merged.collect();
    }
}
