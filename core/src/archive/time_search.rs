//! Finds the state that the cluster had at a time, from the marks in the log.

use std::time::Duration;

use super::{Mark, PlanError, Point, Timestamp};

/// A restore to a time may lack the writes of this period before that time. Marks are usually ten times as dense.
const TIME_TOLERANCE: Duration = Duration::from_secs(1);

/// A search through the objects of a [`Plan`](super::Plan), in their order.
///
/// Times do not always ascend with the entries: a leader that was paused marks an old entry long after its successor
/// has marked newer ones. So only a mark whose node was current at the wanted time ends the search.
#[derive(Debug)]
pub struct TimeSearch {
    time: Timestamp,
    /// The newest state that the cluster had reached by that time.
    before: Point,
    /// A newer state that it may have reached: the first with another revision, if there is one.
    uncertain: Option<Mark>,
    /// The index of the last entry that was searched.
    searched: u64,
    is_finished: bool,
}

impl TimeSearch {
    /// Starts at a base that is not later than `time`.
    pub fn new(time: Timestamp, base: Point) -> Self {
        Self { time, before: base, uncertain: None, searched: base.index, is_finished: false }
    }

    /// Whether no later object can change the result.
    pub fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Advances to a state if the cluster had reached it in time, and returns whether it had. The marks up to that
    /// state are then not needed.
    pub fn advance_to(&mut self, point: Point) -> bool {
        if point.time > self.time {
            return false;
        }
        self.before = point;
        self.uncertain = None;
        self.searched = point.index;
        true
    }

    /// Searches the marks of the next object.
    pub fn add_marks(&mut self, marks: &[Mark]) {
        for mark in marks {
            if mark.point.index <= self.searched || self.advance_to(mark.point) {
                continue;
            }
            if self.time.since(mark.since) <= TIME_TOLERANCE || self.time == self.before.time {
                self.is_finished = true;
                return;
            }
            if self.uncertain.is_none_or(|uncertain| uncertain.point.revision == self.before.revision) {
                self.uncertain = Some(*mark);
            }
            self.searched = mark.point.index;
        }
    }

    /// The state at the time.
    ///
    /// # Errors
    /// Writes that were applied well before the time could be missing.
    pub fn result(&self) -> Result<Point, PlanError> {
        let Self { time, before, .. } = *self;
        let Some(Mark { point: after, since, .. }) = self.uncertain else { return Ok(before) };
        // A leader that was paused may lack its successor's entries. One that has restarted, or has lost its marks, has
        // no `since`. It catches up before it uploads, so at most its next upload is missing, as after any disaster.
        let has_no_since = since == Timestamp::default();
        if after.revision == before.revision && (self.is_finished || has_no_since) {
            return Ok(before);
        }
        Err(PlanError::UnknownTime { time, before, after })
    }
}
