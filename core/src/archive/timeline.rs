//! The points that a timeline can restore, and the objects that each needs.

use std::fmt;

use super::{BaseName, LogName, Point, Stored, Target, TimelineId, Timestamp};

/// A range of states, all of which can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The oldest, which is a base. Its time is the earliest of all bases in the window.
    pub start: Point,
    /// The newest.
    pub end: Point,
}

/// Entries that a timeline lacks, although it has later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The timeline.
    pub timeline: TimelineId,
    /// The last state before them.
    pub after: Point,
    /// The index of the last missing entry.
    pub last: u64,
}

/// The objects that a restore reads, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The base.
    pub base: Stored<BaseName>,
    /// Each ends after the one before it, and may overlap it. The target is within the last, or at its start. For a
    /// time they go on to the end of the window, until a [search](super::TimeSearch) tells where to
    /// [end the plan](Self::end_at).
    pub logs: Vec<Stored<LogName>>,
}

/// Why a target cannot be restored. Each error names what can be restored instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlanError {
    /// There is no timeline at all.
    #[error("there is no archive here; give the URL that the nodes archive to, and check that they have uploaded")]
    Empty,
    /// The requested timeline does not exist.
    #[error("there is no timeline {0}")]
    NoSuchTimeline(TimelineId),
    /// More than one timeline could be meant.
    #[error("several timelines could be meant, so choose one: {}", list(.0))]
    Ambiguous(Vec<TimelineId>),
    /// The timeline has only log.
    #[error(
        "{} has no object, and the log alone cannot be restored: put the base back, or wait for its upload",
        .0.base_prefix()
    )]
    NoBase(TimelineId),
    /// The target is behind or within a gap.
    #[error("{0}")]
    Missing(Gap),
    /// An object of the timeline has a name that Quorate does not write. It may be the newest one.
    #[error("the object {} has an unknown name; give it its original name, or move it away", .0.escape_debug())]
    UnknownObject(String),
    /// The target is before the oldest base.
    #[error("{target} is older than the archive, which starts at {oldest}")]
    TooOld {
        /// The target.
        target: Target,
        /// The oldest point.
        oldest: Point,
    },
    /// The target is after the newest object.
    #[error("{target} is newer than the archive, which ends at {newest}")]
    TooNew {
        /// The target.
        target: Target,
        /// The newest point.
        newest: Point,
    },
    /// The node that archived the log around this time was down, paused or cut off, or has dropped marks in a long
    /// outage.
    #[error(
        "the archive does not tell which writes preceded {time}; restore to {before}, to {after}, or to a revision \
         between them"
    )]
    UnknownTime {
        /// The target.
        time: Timestamp,
        /// The nearest earlier point.
        before: Point,
        /// The nearest later point.
        after: Point,
    },
    /// One log entry has advanced the revision beyond the target.
    #[error("no state has revision {revision}: one log entry leads from revision {before} to {after}; choose either")]
    SkippedRevision {
        /// The target.
        revision: u64,
        /// The revision before the entry.
        before: u64,
        /// The revision after it.
        after: u64,
    },
}

/// The objects of one timeline.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Timeline {
    /// Its id.
    pub id: TimelineId,
    /// Its bases, in order.
    pub bases: Vec<Stored<BaseName>>,
    /// Its log, in the order of the last entries.
    pub logs: Vec<Stored<LogName>>,
    /// The first object in its folder that is neither.
    pub unknown_object: Option<String>,
}

impl Timeline {
    /// The size of its objects.
    pub fn bytes(&self) -> u64 {
        let sizes = self.bases.iter().map(|base| base.bytes).chain(self.logs.iter().map(|log| log.bytes));
        sizes.fold(0, u64::saturating_add)
    }

    /// The states that the objects end with, in no order.
    pub(super) fn points(&self) -> impl Iterator<Item = Point> {
        self.bases.iter().map(|base| base.name.point).chain(self.logs.iter().map(|log| log.name.last))
    }

    /// What can be restored, in order. There is a [gap](Self::gap_after) between two windows.
    pub fn windows(&self) -> Vec<Window> {
        let runs = self.runs();
        let mut windows: Vec<Window> = Vec::new();
        for base in self.bases.iter().map(|base| base.name.point) {
            match windows.last_mut() {
                Some(window) if base.index <= window.end.index => {
                    // A former leader may have taken an older state after its successor took this one.
                    window.start.time = window.start.time.min(base.time);
                    if base.index == window.end.index {
                        window.end.time = window.end.time.max(base.time);
                    }
                }
                _ => {
                    let next_run = runs.get(runs.partition_point(|run| run.last.index <= base.index));
                    let end = next_run.filter(|run| run.first <= base.index + 1).map_or(base, |run| run.last);
                    windows.push(Window { start: base, end: Point { time: end.time.max(base.time), ..end } });
                }
            }
        }
        windows
    }

    /// The entries that are missing after a window, unless nothing follows it.
    pub fn gap_after(&self, window: Window) -> Option<Gap> {
        let end = window.end.index;
        let before_logs = self.logs_after(end).iter().map(|log| log.name.first.saturating_sub(1));
        let later_bases = self.bases.iter().map(|base| base.name.point.index).filter(|index| *index > end);
        let last = before_logs.chain(later_bases).min()?;
        Some(Gap { timeline: self.id, after: window.end, last })
    }

    /// The newest base before the target that has an unbroken log up to it, and that log.
    ///
    /// # Errors
    /// The timeline cannot restore the target. It never offers an earlier state instead.
    pub fn plan(&self, target: Target) -> Result<Plan, PlanError> {
        let window = self.window_for(target)?;
        let indexes = window.start.index..=window.end.index;
        let bases = || self.bases.iter().filter(|base| indexes.contains(&base.name.point.index));
        // A base at the target revision may have later changes, such as to users, so it is the last choice.
        let newest_before = bases().rfind(|base| match target {
            Target::Newest => true,
            Target::Revision(revision) => base.name.point.revision < revision,
            Target::Time(time) => base.name.point.time <= time,
        });
        let base = *newest_before.or_else(|| bases().next()).expect("a window starts with a base");
        let mut logs = Vec::new();
        let mut reached = base.name.point;
        for log in self.logs_after(reached.index) {
            if target.is_settled_by(reached) {
                break;
            }
            if (log.name.first..=log.name.last.index).contains(&(reached.index + 1)) {
                logs.push(*log);
                reached = log.name.last;
            }
        }
        Ok(Plan { base, logs })
    }

    /// The parts of the log that have entries after `index`.
    pub fn logs_after(&self, index: u64) -> &[Stored<LogName>] {
        &self.logs[self.logs.partition_point(|log| log.name.last.index <= index)..]
    }

    fn window_for(&self, target: Target) -> Result<Window, PlanError> {
        let windows = self.windows();
        let Some(&last) = windows.last() else { return Err(PlanError::NoBase(self.id)) };
        let mut matching = windows.iter().filter(|window| window.contains(target));
        // The late upload of a former leader extends a window into the times of the next one.
        let window = if let Target::Time(_) = target { matching.next_back() } else { matching.next() };
        if let Some(window) = window {
            return Ok(*window);
        }
        let Some(before) = windows.iter().rfind(|window| !target.precedes(window.start)) else {
            return Err(PlanError::TooOld { target, oldest: windows[0].start });
        };
        if let Some(name) = &self.unknown_object {
            return Err(PlanError::UnknownObject(name.clone()));
        }
        match self.gap_after(*before) {
            Some(gap) => Err(PlanError::Missing(gap)),
            None if target == Target::Newest => Ok(last),
            None => Err(PlanError::TooNew { target, newest: last.end }),
        }
    }

    /// The log, with adjacent and overlapping parts merged.
    fn runs(&self) -> Vec<LogName> {
        let mut runs: Vec<LogName> = Vec::new();
        for log in self.logs.iter().rev() {
            match runs.last_mut() {
                Some(run) if run.first <= log.name.last.index + 1 => run.first = run.first.min(log.name.first),
                _ => runs.push(log.name),
            }
        }
        runs.reverse();
        runs
    }
}

impl Plan {
    /// The state after all of its objects.
    pub fn end(&self) -> Point {
        self.logs.last().map_or(self.base.name.point, |log| log.name.last)
    }

    /// Drops the objects that the state at this index does not need.
    pub fn end_at(&mut self, index: u64) {
        let before = self.logs.partition_point(|log| log.name.last.index < index);
        let needed = if index > self.base.name.point.index { before + 1 } else { 0 };
        self.logs.truncate(needed);
    }

    /// The size of its objects.
    pub fn bytes(&self) -> u64 {
        self.logs.iter().map(|log| log.bytes).fold(self.base.bytes, u64::saturating_add)
    }
}

impl Window {
    /// Whether the target is a revision or a time within the window.
    pub(super) fn contains(self, target: Target) -> bool {
        match target {
            Target::Newest => false,
            Target::Revision(revision) => (self.start.revision..=self.end.revision).contains(&revision),
            Target::Time(time) => (self.start.time..=self.end.time).contains(&time),
        }
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { timeline, after, last } = self;
        let first = after.index + 1;
        write!(
            f,
            "log entries {first} to {last} are missing: {}{last:020}-{first:020}-* was deleted or never uploaded. \
             The last state before them is {after}",
            timeline.log_prefix()
        )
    }
}

fn list(timelines: &[TimelineId]) -> String {
    timelines.iter().map(TimelineId::to_string).collect::<Vec<_>>().join(", ")
}
