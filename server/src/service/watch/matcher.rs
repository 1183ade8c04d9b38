//! One pass over the history for many watchers: it finds the runs of each, in pieces of bounded work.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate::{Metered, StateRef, Work};
use quorate_kv::Place;
use quorate_kv::api::Event;

use super::index::Index;
use super::mailbox::Run;
use super::subscription::{Key, Subscription};

/// A run goes on over so many changes that are not for its watcher.
const GAP_MAX: u64 = 8;
/// So many runs a watcher gets in one revision at most. Then the last one grows.
const RUNS_MAX: usize = 64;
/// To note a change for so many watchers takes about as long as to read a row.
const MATCHES_PER_ROW: u64 = 4;

/// See the module.
#[derive(Default)]
pub(super) struct Matcher {
    /// The next change to look at.
    position: Place,
    index: Index<Key>,
    members: BTreeMap<Key, Member>,
    /// Those that have runs which are not delivered yet.
    touched: Vec<Key>,
    /// How many changes it has looked at.
    changes: u64,
}

struct Member {
    subscription: Arc<Subscription>,
    revisions: RangeInclusive<u64>,
    runs: Vec<Run>,
    /// The number of the last change that was for it.
    last_change: u64,
}

impl Matcher {
    pub(super) fn position(&self) -> Place {
        self.position
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Goes on at this revision, unless it is further or has members.
    pub(super) fn skip_to(&mut self, revision: u64) {
        if self.is_empty() {
            self.position = self.position.max(Place { revision, sub: 0 });
        }
    }

    /// Adds a watcher for some revisions. Those that are passed already become one run.
    pub(super) fn add(&mut self, subscription: Arc<Subscription>, revisions: RangeInclusive<u64>) {
        let (key, from) = (subscription.key, *revisions.start());
        let missed = (Place { revision: from, sub: 0 } < self.position).then(|| Run::between(from, self.position));
        self.touched.extend(missed.map(|_| key));
        self.index.add(&subscription.watcher.span, key);
        self.members.insert(key, Member { subscription, revisions, runs: Vec::from_iter(missed), last_change: 0 });
    }

    pub(super) fn remove(&mut self, key: Key) -> Option<Arc<Subscription>> {
        let Member { subscription, .. } = self.members.remove(&key)?;
        self.index.remove(&subscription.watcher.span, &key);
        Some(subscription)
    }

    /// Removes a watcher unless its client still wants it. Returns whether it stays.
    pub(super) fn keep_if_open(&mut self, key: Key) -> bool {
        let is_open = self.members.get(&key).is_some_and(|member| member.subscription.is_open());
        if !is_open {
            self.remove(key);
        }
        is_open
    }

    /// A watcher of this client.
    pub(super) fn any_of(&self, client: u64) -> Option<Key> {
        self.members.range(Key { client, serial: 0 }..).next().map(|(key, _)| *key).filter(|key| key.client == client)
    }

    /// Looks at the next changes until it has done about so much work. If there is a `cache`, the events that somebody wants are added to it.
    /// Returns whether it has looked at all that the state has.
    pub(super) fn advance(
        &mut self,
        state: &dyn StateRef,
        limit: Work,
        mut cache: Option<&mut Vec<(Place, Event)>>,
    ) -> bool {
        let (start, end) = (self.position, Place { revision: quorate_kv::revision(state) + 1, sub: 0 });
        self.skip_to(end.revision);
        if self.position >= end {
            return true;
        }
        let (metered, mut next) = (Metered::new(state, Work::UNLIMITED), end);
        let scanned = quorate_kv::each_change(&metered, start, &mut |at, key, kind| {
            // After a piece that has ended within a revision, the next one ends with that revision: only then are runs delivered.
            if at > start && (metered.used().exceeds(limit) || (start.sub > 0 && at.revision > start.revision)) {
                next = at;
                return false;
            }
            self.changes += 1;
            let (run, mut matches, mut prev_kv) = (Run { is_cached: cache.is_some(), ..Run::at(at) }, 0, None);
            self.index.each(key, |who| {
                matches += 1;
                let Some(member) = self.members.get_mut(who) else { return };
                let watcher = &member.subscription.watcher;
                if member.revisions.contains(&at.revision) && watcher.wants(kind) {
                    *prev_kv.get_or_insert(false) |= watcher.prev_kv;
                    self.touched.extend(member.runs.is_empty().then_some(*who));
                    member.note(run, self.changes);
                }
            });
            metered.charge(Work::rows(matches / MATCHES_PER_ROW));
            if let Some((cache, prev_kv)) = cache.as_mut().zip(prev_kv) {
                cache.extend(quorate_kv::event_at(&metered, at, None, prev_kv).map(|event| (at, event)));
            }
            true
        });
        match scanned {
            Ok(()) => self.position = next,
            Err(_) => self.pass_compacted(quorate_kv::compacted(state)),
        }
        self.position >= end
    }

    /// Gives the runs to their watchers, if a revision has just ended. Returns that revision then.
    pub(super) fn deliver(&mut self, is_past: bool) -> Option<u64> {
        let upto = (self.position.sub == 0).then(|| self.position.revision.saturating_sub(1))?;
        for key in self.touched.drain(..) {
            if let Some(Member { subscription, revisions, runs, .. }) = self.members.get_mut(&key) {
                subscription.mailbox.deliver(key.serial, runs.drain(..), upto.min(*revisions.end()), is_past);
                runs.shrink_to(4);
            }
        }
        Some(upto)
    }

    /// The history begins after the position. Who needs what is gone gets a run there, and learns it when it reads that.
    fn pass_compacted(&mut self, begins: u64) {
        for (key, member) in &mut self.members {
            let first = self.position.max(Place { revision: *member.revisions.start(), sub: 0 });
            if first.revision < begins && first.revision <= *member.revisions.end() {
                self.touched.extend(member.runs.is_empty().then_some(*key));
                member.runs.push(Run::at(first));
            }
        }
        self.position = Place { revision: begins, sub: 0 };
    }
}

impl Member {
    fn note(&mut self, run: Run, change: u64) {
        let goes_on =
            change - std::mem::replace(&mut self.last_change, change) <= GAP_MAX || self.runs.len() >= RUNS_MAX;
        match self.runs.last_mut().filter(|_| goes_on) {
            Some(last) => last.extend(run),
            None => self.runs.push(run),
        }
    }
}
