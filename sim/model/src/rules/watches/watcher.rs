//! The guarantees of etcd's robustness tests: a watcher receives every change of its keys from its start revision on,
//! once, in order, and in whole revisions. Its progress is accurate, and a gap is reported.

use super::context::{Checked, WatchContext, require};
use crate::api::kv::Event;
use crate::api::watch::{Create, EventId};
use crate::state::settings::PACE_VERSION;
use crate::text::{or_none, value_difference};
use crate::timeline::Step;

pub(super) const DELIVERS_CHANGES: &str = "a watch delivers every event from its start revision, once and in order";
/// A client that resumes after the last event must not miss the rest of its revision.
pub(super) const WHOLE_REVISIONS: &str = "a watch delivers each revision atomically";
/// Kubernetes considers its cache complete up to the revision of a progress notification.
pub(super) const PROGRESS_IS_TRUE: &str = "a progress notification follows all events up to its revision";
pub(super) const GAPS_ARE_REPORTED: &str = "a watch reports a compaction only if its next revision is compacted";
/// Otherwise the response would depend on the node's other watchers.
pub(super) const COMPACTED_IS_GONE: &str = "a watch from a compacted revision delivers no events";
pub(super) const EVENT_IS_AUTHORIZED: &str = "a watch delivers no event from after its permission was revoked";
pub(super) const ENDS_ON_REVOKE: &str = "a watch is denied if and only if it lacks permission";

/// How many progress notifications a watcher may still get after its permission is revoked.
const UNAUTHORIZED_PROGRESS_MAX: usize = 2;

pub(super) struct Watcher<'a> {
    context: &'a WatchContext<'a>,
    pub(super) create: Create,
    /// The first step at which it can have been created.
    pub(super) created: usize,
    /// The first revision that it has not received completely.
    pub(super) next: i64,
    /// Whether the rest of that revision must follow.
    pub(super) is_unfinished: bool,
    /// The events that it has yet to receive, the last one first.
    pending: Vec<&'a Event>,
    /// Whether its events at the start revision have previous values. `None` while both are possible.
    starts_with_prev_kv: Option<bool>,
    /// Whether its start revision can have been the compacted revision when it was created.
    may_start_compacted: bool,
    /// The revisions of its progress notifications.
    pub(super) progress: Vec<i64>,
}

impl<'a> Watcher<'a> {
    /// The watcher has `skipped` events of its start revision already. Its creation was confirmed at `at_ns`.
    pub(super) fn new(
        context: &'a WatchContext<'a>,
        create: Create,
        skipped: usize,
        created: usize,
        at_ns: u64,
    ) -> Self {
        let timeline = context.run.timeline;
        let now = timeline.steps[created].state.mvcc.revision;
        let next = if create.start_revision == 0 { now + 1 } else { create.start_revision };
        let at_end = &timeline.steps[timeline.until(context.call.completed_ns)].state;
        let events = at_end.mvcc.revisions_from(next).flat_map(|revision| &revision.events);
        let is_filtered = |event: &Event| if event.kv.is_some() { create.no_put } else { create.no_delete };
        let wanted = events.filter(|event| create.range.contains(&event.key) && !is_filtered(event));
        let unseen = wanted.enumerate().filter(|(number, event)| *number >= skipped || event.revision > next);
        let mut pending: Vec<_> = unseen.map(|(_, event)| event).collect();
        pending.reverse();
        // In etcd's API, previous values are missing only if the start revision was compacted before the creation.
        let is_compacted = |step: &Step| !context.is_rest() && step.state.mvcc.compacted == next;
        let starts_with_prev_kv = if is_compacted(&timeline.steps[created]) {
            Some(false)
        } else {
            let mut possible = context.steps(created, at_ns).iter().take_while(|it| it.state.mvcc.revision == now);
            (!possible.any(is_compacted)).then_some(true)
        };
        let may_start_compacted = context.steps(created, at_ns).iter().any(|it| it.state.mvcc.compacted == next);
        Self {
            context,
            create,
            created,
            next,
            is_unfinished: false,
            pending,
            starts_with_prev_kv,
            may_start_compacted,
            progress: Vec::new(),
        }
    }

    /// The event that it must receive next.
    pub(super) fn due(&self) -> Option<&'a Event> {
        self.pending.last().copied()
    }

    /// Whether its start revision was compacted before it was created.
    pub(super) fn started_too_late(&self) -> bool {
        let oldest = oldest_revision(&self.context.run.timeline.steps[self.created]);
        (1..oldest).contains(&self.create.start_revision)
    }

    /// Whether its start revision was in the future when it was created, and still is at `revision`.
    pub(super) fn starts_after(&self, revision: i64) -> bool {
        let at_creation = self.context.run.timeline.steps[self.created].state.mvcc.revision;
        self.create.start_revision > revision.max(at_creation)
    }

    pub(super) fn events(&mut self, at_ns: u64, revision: i64, events: &[Event], is_fragment: bool) -> Checked {
        self.check_revision(at_ns, revision)?;
        for event in events {
            let due = self.pending.pop();
            let is_due = due.is_some_and(|due| self.is_same(at_ns, due, event)) && event.revision <= revision;
            require(is_due, DELIVERS_CHANGES, || {
                let place = value_difference(due.and_then(|due| due.kv.as_ref()), event.kv.as_ref());
                let requested = |due: &Event| due.prev_kv.clone().filter(|_| self.create.prev_kv);
                let due = due.map(|due| Event { prev_kv: requested(due), ..due.clone() });
                format!("{} got {event}, but its next event is {}{place}", self.create, or_none(due))
            })?;
            self.next = event.revision;
        }
        let rest = self.due().filter(|due| due.revision == self.next);
        // The last fragment of etcd's API may be empty, but REST marks the last event.
        let may_be_fragment = self.create.fragment && (rest.is_some() || !self.context.is_rest());
        let is_whole = if is_fragment { may_be_fragment } else { rest.is_none() };
        require(is_whole, WHOLE_REVISIONS, || {
            format!("the rest of the revision for {} is {}", self.create, or_none(rest))
        })?;
        require(self.is_permitted_since(self.next, at_ns), EVENT_IS_AUTHORIZED, || {
            format!("the client may not read {} since revision {}", self.create.range, self.next)
        })?;
        self.next += i64::from(!is_fragment);
        self.is_unfinished = is_fragment;
        Ok(())
    }

    pub(super) fn progress(&mut self, at_ns: u64, revision: i64) -> Checked {
        self.check_revision(at_ns, revision)?;
        let has_started = self.context.is_rest() || revision >= self.create.start_revision;
        let is_true = has_started && revision + 1 >= self.next && self.due().is_none_or(|due| due.revision > revision);
        require(is_true, PROGRESS_IS_TRUE, || match self.due().filter(|due| due.revision <= revision) {
            Some(due) => format!("{} has not yet got {due}", self.create),
            None => format!("{} is already at the later revision {}", self.create, self.next - 1),
        })?;
        self.next = revision + 1;
        self.progress.push(revision);
        let earlier = self.progress.iter().rev().nth(UNAUTHORIZED_PROGRESS_MAX);
        require(earlier.is_none_or(|earlier| self.is_permitted_since(*earlier, at_ns)), ENDS_ON_REVOKE, || {
            format!("the client may not read {} since revision {}", self.create.range, or_none(earlier))
        })
    }

    /// A client that resumes at `id` must get the same events as one that stays.
    pub(super) fn position(&self, id: EventId) -> Checked {
        let revisions = self.context.run.timeline.last().mvcc.revisions_from(id.revision).take(1);
        let events = revisions.flat_map(|it| &it.events).filter(|event| self.create.range.contains(&event.key));
        let after = events.filter(|event| event.revision == id.revision && id.events > 0).nth(id.events);
        let is_here = id.next_revision() == self.next
            && (id.events == 0 || after == self.due().filter(|due| due.revision == id.revision))
            && (id.events > 0 || !self.is_unfinished);
        require(is_here, DELIVERS_CHANGES, || {
            format!("the next revision is {}, and the next event is {}", self.next, or_none(self.due()))
        })
    }

    pub(super) fn compacted(&self, at_ns: u64, compact_revision: i64) -> Checked {
        // It is cancelled instead of receiving an event without the previous value.
        let needs_previous = self.create.prev_kv
            && !(self.starts_with_prev_kv == Some(false) && compact_revision == self.create.start_revision);
        let mut unread = self.pending.iter().filter(|event| event.revision == compact_revision);
        if needs_previous && unread.any(|event| self.may_be_dropped(at_ns, event)) && self.next == compact_revision {
            return Ok(());
        }
        check_gap(self.context, self.created, at_ns, self.next, compact_revision)
    }

    /// Whether a compaction can have dropped the previous value of an event by this time.
    fn may_be_dropped(&self, at_ns: u64, event: &Event) -> bool {
        let mut steps = self.context.steps(self.created, at_ns).iter();
        let step = steps.rfind(|it| it.state.mvcc.compacted == event.revision && it.context.version >= PACE_VERSION);
        step.is_some_and(|step| step.state.events_with_dropped_values().any(|dropped| dropped.key == event.key))
    }

    /// Checks the revision of any response.
    fn check_revision(&self, at_ns: u64, revision: i64) -> Checked {
        require(!self.started_too_late(), COMPACTED_IS_GONE, || {
            format!("the start revision of {} is compacted", self.create)
        })?;
        let applied = self.context.revision_at(at_ns);
        require(revision <= applied, PROGRESS_IS_TRUE, || format!("no replica is beyond revision {applied}"))
    }

    fn is_same(&mut self, at_ns: u64, due: &Event, received: &Event) -> bool {
        let mut prev_kv = due.prev_kv.as_ref().filter(|_| self.create.prev_kv);
        let is_at_start = prev_kv.is_some() && due.revision == self.create.start_revision;
        if is_at_start && self.context.is_rest() {
            let is_dropped = received.prev_kv.is_none() && self.may_start_compacted && self.may_be_dropped(at_ns, due);
            prev_kv = prev_kv.filter(|_| !is_dropped);
        } else if is_at_start {
            let is_sent = *self.starts_with_prev_kv.get_or_insert(received.prev_kv.is_some());
            prev_kv = prev_kv.filter(|_| is_sent);
        }
        (&due.key, due.revision, &due.kv, prev_kv)
            == (&received.key, received.revision, &received.kv, received.prev_kv.as_ref())
    }

    /// A permission that is granted again covers the history, which the client could read anyway.
    fn is_permitted_since(&self, revision: i64, at_ns: u64) -> bool {
        let steps = self.context.steps(self.context.step_of(revision).max(self.created), at_ns);
        self.context.authorizes(steps, &self.create.range, Ok(()))
    }
}

/// Checks that a step from `first` on lacks revision `next`, because its history starts at `oldest`.
pub(super) fn check_gap(context: &WatchContext<'_>, first: usize, at_ns: u64, next: i64, oldest: i64) -> Checked {
    let is_real = next < oldest && context.steps(first, at_ns).iter().any(|it| oldest_revision(it) == oldest);
    require(is_real, GAPS_ARE_REPORTED, || format!("the history has revision {next}, or starts at another one"))
}

/// The oldest revision whose events a step has. The revision at which the history began has none.
fn oldest_revision(step: &Step) -> i64 {
    step.state.mvcc.compacted.max(step.state.mvcc.began + 1)
}
