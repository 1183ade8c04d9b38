//! Automatic compaction keeps what the retention promises, and not much more.
//!
//! The store decides when it compacts, before a write or at a tick, and not during the sweep of a large delete. It
//! compacts only to revisions that it has marked, about 32 for each limit.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_check::history::Violation;

use crate::api::Request;
use crate::api::kv::{Event, KvRequest};
use crate::api::settings::Retention;
use crate::coverage::{Coverage, Goal};
use crate::log::{Entry, ModelCommand};
use crate::state::settings::BUDGET_VERSION;
use crate::state::{COMPLETE_HISTORY_VERSION, State};
use crate::text;
use crate::timeline::Timeline;

const KEEPS_HISTORY: &str = "automatic compaction keeps the revisions within the retention";
const COMPACTS_IN_TIME: &str = "automatic compaction removes the revisions beyond the retention";
const FOLLOWS_QUOTA: &str = "the size limit of the history is as it was set, and below the quota";
pub(super) const STAYS_NEAR_LIMIT: &str = "the history stays near its limit under batched writes";

const CUT_FOR_AGE: Goal = ("automatic compactions by age", 500);
const CUT_FOR_SIZE: Goal = ("automatic compactions by size", 250);
pub(super) const GOALS: &[Goal] = &[CUT_FOR_AGE, CUT_FOR_SIZE];

/// What a change takes in the history besides its key and the value that it replaced: at least, and at most.
const CHANGE_BYTES_MIN: u64 = 18;
const CHANGE_BYTES_MAX: u64 = 100;

#[derive(Default)]
pub(super) struct Compactions {
    /// At each of these times, the store must have had a mark at this revision or a later one.
    marks: VecDeque<(Duration, i64)>,
    /// The size limit, and the revision since which it has applied.
    size_limit: (u64, i64),
    /// The revision at which the store could last compact, and the most bytes that it wrote between two such points.
    last_chance: i64,
    burst_bytes: u64,
}

impl Compactions {
    /// The state after the automatic compaction that precedes an entry's command.
    pub(super) fn before(
        &mut self,
        timeline: &Timeline,
        entry: &Entry,
        coverage: &mut Coverage,
    ) -> Result<State, Violation> {
        let mut state = timeline.last().clone();
        let is_write = |request: &Request| matches!(request, Request::Kv(_) | Request::Lease(_) | Request::Settings(_));
        let is_chance = matches!(&entry.command, ModelCommand::Request(request, _) if is_write(request))
            || matches!(entry.command, ModelCommand::Tick);
        // An upgraded store lowers its size limit at its first chance to compact. Bookkeeping may be one, too.
        if entry.version >= COMPLETE_HISTORY_VERSION && state.settings.limits.is_some() {
            state.settings.bounds_history |=
                is_chance || entry.observed.keep_bytes != state.settings.retention().keep_bytes;
        }
        match entry.command {
            _ if !state.mvcc.keeps_history() => return Ok(state),
            // These compact further than the retention did.
            ModelCommand::Request(Request::Kv(KvRequest::Compact { revision: 2.., .. }), None) => return Ok(state),
            ModelCommand::Init { cluster }
                if state.mvcc.cluster != Some(cluster) && (state.mvcc.cluster.is_some() || state.mvcc.is_restored) =>
            {
                return Ok(state);
            }
            _ => {}
        }
        let retention = state.settings.retention();
        let compacted = entry.observed.compacted;
        let violation = |property, what: String| {
            let at = format!("at index {} and cluster time {}, with {retention}", entry.index, text::time(entry.time));
            Violation::new(property, format!("{at}, the history begins at revision {compacted}: {what}"), [])
        };
        if compacted > state.mvcc.compacted {
            let before = || violation(KEEPS_HISTORY, format!("it began at {}", state.mvcc.compacted));
            coverage.count(reason_to_compact(timeline, retention, entry).ok_or_else(before)?);
            state.mvcc.compacted = compacted;
        }
        if is_chance && state.settings.unswept.is_none() {
            self.check_age(timeline, entry).map_err(|what| violation(COMPACTS_IN_TIME, what))?;
            self.check_size(&state, entry).map_err(|what| violation(STAYS_NEAR_LIMIT, what))?;
        }
        Ok(state)
    }

    fn check_age(&mut self, timeline: &Timeline, entry: &Entry) -> Result<(), String> {
        let Some(period) = period(timeline.last().settings.retention) else { return Ok(()) };
        let interval = period / timeline.last().thresholds.retention_marks;
        self.marks.push_back((entry.time, revision_at(timeline, entry.time, interval)));
        while let Some((time, revision)) =
            self.marks.pop_front_if(|(time, _)| entry.time.saturating_sub(*time) >= period)
        {
            if revision > entry.observed.compacted {
                return Err(format!("the store was at revision {revision} before {}", text::time(time)));
            }
        }
        Ok(())
    }

    /// Only what was written under the current limit counts: older marks can be far apart.
    fn check_size(&mut self, state: &State, entry: &Entry) -> Result<(), String> {
        let limit = state.settings.retention().keep_bytes;
        let revision = state.mvcc.revision;
        if limit != self.size_limit.0 || entry.version < BUDGET_VERSION {
            self.size_limit = (limit, revision);
            self.last_chance = revision;
            self.burst_bytes = 0;
        }
        if limit == 0 || limit >= Retention::default().keep_bytes {
            return Ok(());
        }
        let since = std::mem::replace(&mut self.last_chance, revision);
        self.burst_bytes = self.burst_bytes.max(history_bytes(state, since, CHANGE_BYTES_MIN));
        let bytes = history_bytes(state, state.mvcc.compacted.max(self.size_limit.1), CHANGE_BYTES_MIN);
        if bytes <= limit + 2 * (limit / u64::from(state.thresholds.retention_marks) + 1) + self.burst_bytes {
            Ok(())
        } else {
            Err(format!("it has at least {bytes} B, and at most {} B were added at once", self.burst_bytes))
        }
    }
}

/// `state` is the one after the entry.
pub(super) fn check_size_limit(state: &State, entry: &Entry) -> Result<(), Violation> {
    let observed = entry.observed.keep_bytes;
    let expected = state.settings.retention().keep_bytes;
    // No state machine applies a restore, so nothing is observed.
    if observed == expected || matches!(entry.command, ModelCommand::Restore) {
        return Ok(());
    }
    let what =
        format!("after index {}, it is {observed} B instead of {expected} B, with {}", entry.index, state.settings);
    Err(Violation::new(FOLLOWS_QUOTA, what, []))
}

/// Which limit allows the compaction before an entry.
fn reason_to_compact(timeline: &Timeline, retention: Retention, entry: &Entry) -> Option<Goal> {
    let state = timeline.last();
    let compacted = entry.observed.compacted;
    if period(retention).is_some_and(|period| compacted <= revision_at(timeline, entry.time, period)) {
        return Some(CUT_FOR_AGE);
    }
    (1..history_bytes(state, compacted, CHANGE_BYTES_MAX)).contains(&retention.keep_bytes).then_some(CUT_FOR_SIZE)
}

fn period(retention: Retention) -> Option<Duration> {
    (retention.keep_seconds > 0).then(|| Duration::from_secs(retention.keep_seconds))
}

/// The store's revision `ago` before the cluster time `now`.
fn revision_at(timeline: &Timeline, now: Duration, ago: Duration) -> i64 {
    let count = timeline.steps.partition_point(|step| Some(step.context.time) <= now.checked_sub(ago));
    timeline.steps[..count].last().map_or(0, |step| step.state.mvcc.revision)
}

/// The size of the changes after a revision.
fn history_bytes(state: &State, after: i64, change_bytes: u64) -> u64 {
    let bytes = |it: &Event| (it.key.len() + it.prev_kv.as_ref().map_or(0, |kv| kv.value.len())) as u64 + change_bytes;
    state.mvcc.revisions_from(after + 1).flat_map(|revision| &revision.events).map(bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::settings::Limits;
    use crate::testing::{TestRun, put};

    /// Twenty puts of 100 B, one each second. `compacted` gives the compaction before each, from the revision.
    fn violated(keep_seconds: u64, keep_bytes: u64, compacted: impl Fn(i64) -> i64) -> Option<&'static str> {
        let mut run = TestRun::new();
        run.call(Request::Settings(Retention { keep_seconds, keep_bytes }.into()));
        for number in 0..20 {
            run.wait(Duration::from_secs(1));
            run.state.mvcc.compacted = compacted(run.state.mvcc.revision).max(1);
            run.call(put("a", &format!("{number:081}")));
        }
        run.violated()
    }

    #[test]
    fn the_default_size_limit_is_a_quarter_of_the_quota() {
        for (keep_bytes, expected) in [(250, None), (1 << 30, Some(FOLLOWS_QUOTA))] {
            let mut run = TestRun::new();
            run.call(Request::Settings(Limits { quota_bytes: 1_000, ..Limits::default() }.into()));
            run.log[1].observed.keep_bytes = keep_bytes;
            assert_eq!(run.violated(), expected);
        }
    }

    #[test]
    fn a_history_is_neither_too_short_nor_too_long() {
        assert_eq!(violated(5, 0, |revision| revision - 4), None);
        assert_eq!(violated(5, 0, |revision| revision - 3), Some(KEEPS_HISTORY));
        assert_eq!(violated(5, 0, |revision| revision - 6), Some(COMPACTS_IN_TIME));
        assert_eq!(violated(0, 500, |revision| revision - 5), None);
        assert_eq!(violated(0, 500, |revision| revision - 2), Some(KEEPS_HISTORY));
        assert_eq!(violated(0, 500, |revision| revision - 7), Some(STAYS_NEAR_LIMIT));
    }
}
