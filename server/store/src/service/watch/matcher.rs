//! Matches the history against many watchers in one scan, and finds each watcher's runs in steps of bounded work.
//!
//! Watchers that want the same events form a group, which is matched once. So a change costs as much for thousands of
//! them as for one; only the delivery at the end of a step visits each.
//!
//! The matcher does not wait for a [`PendingDelete`]. Affected groups get the rest of its revision as one run.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate::{MeteredState, StateRef, Work};
use quorate_core::probe;
use quorate_kv::api::EventType;
use quorate_kv::{KeyRange, PendingDelete, Revision, UnreadEvent};

use super::cache::CachedEvent;
use super::index::WatcherIndex;
use super::mailbox::ChangeRun;
use super::subscription::{EventFilter, Subscription, WatcherKey};
use crate::tuning::WATCH;

/// Recording a change for this many groups takes about as long as reading a row.
const MATCHES_PER_ROW: u64 = 4;

type Meter<'a, 'state> = MeteredState<'a, dyn StateRef + 'state>;

/// A watcher is in both `members` and `group_of`, or in neither. A group is in `groups` and `index` exactly while it
/// has a member. `touched` lists each group that `is_touched`, and may also list groups that were removed since.
#[derive(Default)]
pub(super) struct Matcher {
    /// The next change to match.
    position: Revision,
    /// A group is identified by its first member's key.
    index: WatcherIndex<WatcherKey>,
    groups: BTreeMap<WatcherKey, WatcherGroup>,
    /// Keyed by group, then by watcher.
    members: BTreeMap<(WatcherKey, WatcherKey), GroupMember>,
    group_of: BTreeMap<WatcherKey, WatcherKey>,
    /// The groups that have something to deliver.
    touched: Vec<WatcherKey>,
    /// How many changes have been matched.
    changes: u64,
    /// The revisions of the pending deletes whose events a watcher needs.
    awaited: BTreeSet<u64>,
}

struct WatcherGroup {
    filter: EventFilter,
    runs: Vec<ChangeRun>,
    /// The number of the last change that matched the group.
    last_change: u64,
    is_touched: bool,
}

struct GroupMember {
    subscription: Arc<Subscription>,
    /// The part of the history in which the member gets its group's runs.
    first: Revision,
    last_revision: u64,
    /// The changes that the matcher had passed before the watcher was added, until they are delivered.
    missed: Option<ChangeRun>,
}

impl Matcher {
    pub(super) fn position(&self) -> Revision {
        self.position
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Skips ahead to `revision`, unless the matcher is past it or has members.
    pub(super) fn skip_to(&mut self, revision: u64) {
        if self.is_empty() {
            self.position = self.position.max(Revision { main: revision, sub: 0 });
        }
    }

    /// Adds a watcher for `revisions`. Those that are already passed become one run.
    pub(super) fn add(&mut self, subscription: Arc<Subscription>, revisions: RangeInclusive<u64>) {
        let key = subscription.key;
        let start = Revision { main: *revisions.start(), sub: 0 };
        let range = &subscription.watcher.range;
        let filter = subscription.watcher.filter;
        let same = self.index.exactly(range).find(|name| self.groups[*name].filter == filter).copied();
        let name = same.unwrap_or(key);
        self.index.add(range, name);
        let new = WatcherGroup { filter, runs: Vec::new(), last_change: 0, is_touched: false };
        let group = self.groups.entry(name).or_insert(new);
        let missed = (start < self.position).then(|| ChangeRun::between(start.main, self.position));
        if missed.is_some() {
            probe!("watch: the matcher has passed the start of a new watcher");
            group.touch(name, &mut self.touched);
        }
        let first = start.max(self.position);
        let last_revision = *revisions.end();
        self.members.insert((name, key), GroupMember { subscription, first, last_revision, missed });
        self.group_of.insert(key, name);
    }

    pub(super) fn remove(&mut self, key: WatcherKey) -> Option<Arc<Subscription>> {
        let name = self.group_of.remove(&key)?;
        let GroupMember { subscription, .. } = self.members.remove(&(name, key))?;
        if self.members.range(members_of(name)).next().is_none() {
            self.groups.remove(&name);
            self.index.remove(&subscription.watcher.range, &name);
        }
        Some(subscription)
    }

    /// Removes a watcher that its client has closed. Returns whether it stays.
    pub(super) fn keep_if_open(&mut self, key: WatcherKey) -> bool {
        let member = self.group_of.get(&key).and_then(|name| self.members.get(&(*name, key)));
        let is_open = member.is_some_and(|member| member.subscription.is_open());
        if !is_open {
            self.remove(key);
        }
        is_open
    }

    /// Any watcher of this client.
    pub(super) fn any_of(&self, client: u64) -> Option<WatcherKey> {
        let (key, _) = self.group_of.range(WatcherKey { client, serial: 0 }..).next()?;
        (key.client == client).then_some(*key)
    }

    /// Matches the next changes, up to about `limit` of work. Matching events are added to `cache`, if given. Returns
    /// whether the matcher has reached the end of the state.
    pub(super) fn advance(&mut self, state: &dyn StateRef, limit: Work, cache: Option<&mut Vec<CachedEvent>>) -> bool {
        let start = self.position;
        let end = Revision { main: quorate_kv::revision(state) + 1, sub: 0 };
        self.skip_to(end.main);
        if self.position >= end {
            return true;
        }
        let metered = MeteredState::new(state, Work::UNLIMITED);
        let mut next = end;
        let mut pending = quorate_kv::pending_deletes(state, start.main).into_iter().peekable();
        let compacted = quorate_kv::compacted(state);
        let mut revision = start.main;
        let mut wanted = (Vec::new(), Vec::new());
        let scanned = quorate_kv::each_stored_change(&metered, start, &mut |at, key, kind| {
            // If a step ended within a revision, the next one ends with that revision: only then are runs delivered.
            let starts_revision = std::mem::replace(&mut revision, at.main) < at.main;
            if at > start && (metered.used().exceeds(limit) || (start.sub > 0 && starts_revision)) {
                next = if starts_revision { Revision { sub: 0, ..at } } else { at };
                return false;
            }
            while let Some(delete) = pending.next_if(|delete| delete.revision <= at.main) {
                self.record_pending(&metered, &delete);
            }
            // Only a read of the history notices that a previous value is missing.
            let is_cached = cache.is_some() && !(at.main <= compacted && quorate_kv::is_previous_dropped(state, at));
            let run = ChangeRun { is_cached, ..ChangeRun::at(at) };
            let prev_kv = self.record(&metered, &KeyRange::Key(key.clone()), kind, run);
            let event =
                prev_kv.filter(|_| run.is_cached).and_then(|prev_kv| UnreadEvent::at(&metered, at, None, prev_kv));
            wanted.extend(event.map(|event| (at, event)));
            true
        });
        if let Some(cache) = cache {
            cache.extend(wanted.0.into_iter().zip(UnreadEvent::read_all(wanted.1)));
        }
        match scanned {
            Ok(()) => {
                let passed = pending.take_while(|delete| Revision { main: delete.revision, sub: 0 } < next);
                for delete in passed {
                    self.record_pending(&metered, &delete);
                }
                probe!("watch: a step of the matcher ends within a revision", next.sub > 0);
                self.position = next;
            }
            Err(_) => self.skip_compacted(compacted),
        }
        self.position >= end
    }

    /// Follows an [`advance`](Self::advance) from `start` whose query has failed. A corrupt value may have hidden a
    /// change, and the events are not cached. So every watcher reads these changes from the history itself, where it
    /// can wait for the repair, and fails only if it needs a lost value.
    pub(super) fn match_all_since(&mut self, start: Revision) {
        if self.position <= start {
            return;
        }
        probe!("watch: the matcher meets a corrupt value");
        for (name, group) in &mut self.groups {
            let mut all = ChangeRun { first: start, ..ChangeRun::between(0, self.position) };
            for run in group.runs.drain(..) {
                all.first = all.first.min(run.first);
                all.extend(run);
            }
            group.touch(*name, &mut self.touched);
            group.runs.push(all);
        }
    }

    /// Adds a run to the matching groups. Returns whether any of them wants previous values; `None` if none matches.
    fn record(&mut self, meter: &Meter<'_, '_>, keys: &KeyRange, kind: EventType, run: ChangeRun) -> Option<bool> {
        self.changes += 1;
        let mut matches = 0;
        let mut prev_kv = None;
        self.index.each(keys, |name| {
            matches += 1;
            if let Some(group) = self.groups.get_mut(name).filter(|group| group.filter.wants(kind)) {
                *prev_kv.get_or_insert(false) |= group.filter.prev_kv;
                group.touch(*name, &mut self.touched);
                group.record(run, self.changes);
            }
        });
        meter.charge(Work::rows(matches / MATCHES_PER_ROW));
        prev_kv
    }

    fn record_pending(&mut self, meter: &Meter<'_, '_>, delete: &PendingDelete) {
        let [first, last] = [0, u32::MAX].map(|sub| Revision { main: delete.revision, sub });
        let rest = ChangeRun { first: first.max(self.position), last, is_cached: false };
        if self.record(meter, &delete.range, EventType::Delete, rest).is_some() {
            self.await_sweep(delete.revision);
        }
    }

    /// Notes that a watcher needs the events of a pending delete. It may have been added after the delete.
    pub(super) fn await_sweep(&mut self, revision: u64) {
        self.awaited.insert(revision);
    }

    /// Whether the sweep of a delete that a watcher needs has ended since the last call.
    pub(super) fn take_swept(&mut self, state: &dyn StateRef) -> bool {
        let Some(&oldest) = self.awaited.first() else { return false };
        let pending = quorate_kv::pending_deletes(state, oldest).first().map(|delete| delete.revision);
        self.awaited.retain(|revision| pending.is_some_and(|pending| *revision >= pending));
        self.awaited.first() != Some(&oldest)
    }

    /// At a revision boundary, delivers the runs to their watchers and returns the completed revision.
    pub(super) fn deliver(&mut self, is_catch_up: bool) -> Option<u64> {
        let up_to = (self.position.sub == 0).then(|| self.position.main.saturating_sub(1))?;
        for name in self.touched.drain(..) {
            let Some(group) = self.groups.get_mut(&name) else { continue };
            for ((_, key), member) in self.members.range_mut(members_of(name)) {
                let last = Revision { main: member.last_revision, sub: u32::MAX };
                let own = group.runs.iter().filter_map(|run| run.within(member.first, last));
                let mut runs = member.missed.take().into_iter().chain(own).peekable();
                if runs.peek().is_some() {
                    member.subscription.mailbox.deliver(key.serial, runs, up_to.min(last.main), is_catch_up);
                }
            }
            group.runs.clear();
            group.runs.shrink_to(4);
            group.is_touched = false;
        }
        Some(up_to)
    }

    /// Compaction overtook the matcher. Watchers get a run in the compacted range, and fail when they read it.
    fn skip_compacted(&mut self, oldest: u64) {
        probe!("watch: a compaction overtakes the matcher");
        let next = Revision { main: oldest, sub: 0 };
        let gone = ChangeRun { first: self.position, ..ChangeRun::between(0, next) };
        for (name, group) in &mut self.groups {
            group.touch(*name, &mut self.touched);
            group.runs.push(gone);
        }
        self.position = next;
    }
}

fn members_of(group: WatcherKey) -> RangeInclusive<(WatcherKey, WatcherKey)> {
    (group, WatcherKey { client: 0, serial: 0 })..=(group, WatcherKey { client: u64::MAX, serial: u64::MAX })
}

impl WatcherGroup {
    fn touch(&mut self, name: WatcherKey, touched: &mut Vec<WatcherKey>) {
        if !std::mem::replace(&mut self.is_touched, true) {
            touched.push(name);
        }
    }

    fn record(&mut self, run: ChangeRun, change: u64) {
        let gap = change - std::mem::replace(&mut self.last_change, change);
        let extends = !WATCH.run_gap_max.is_exceeded_by(gap) || WATCH.group_runs_max.is_reached_by(self.runs.len());
        match self.runs.last_mut().filter(|last| extends || run.first <= last.last) {
            Some(last) => last.extend(run),
            None => self.runs.push(run),
        }
    }
}
