//! Watches: the events of some keys, from a revision on, in the order of the changes.
//!
//! A watcher is a place in the history, and no events wait for it. Usually it follows the [ring](hub) of new events that all clients share; one that
//! is behind that reads the state of its node, as fast as its client takes what it finds. So a slow client costs nothing, and loses nothing as
//! long as the history goes back to where it is.
//!
//! A watcher ends when its caller may no longer read its keys. It gets no event of a state in which that is so.

mod feed;
mod hub;
mod index;

use std::collections::{BTreeMap, BTreeSet};

use quorate::inside::Platform;
use quorate::{Consistency, View};
use quorate_core::StateRef;
use quorate_kv::access::Barred;
use quorate_kv::api::{Event, EventType, ResponseHeader};
use quorate_kv::{Refusal, Span};

pub(crate) use self::feed::{Feed, Position};
pub(crate) use self::hub::{Call, Hub, Watching};

use self::hub::{Marked, READ_BYTES_MAX, event_size};
use super::{Error, Store};

/// What a client wants to see.
#[derive(Clone, Debug)]
pub(crate) struct Watcher {
    pub(crate) span: Span,
    /// No earlier revision is new to it. 0: it begins with the next change.
    pub(crate) next: u64,
    pub(crate) wants_puts: bool,
    pub(crate) wants_deletes: bool,
    /// Whether it wants to know what was there before.
    pub(crate) prev_kv: bool,
}

/// What is sent to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Watched {
    /// All matching events up to the revision in the header that were not sent before.
    Events { id: i64, header: ResponseHeader, events: Vec<Event> },
    /// The history begins at this revision, and the watcher was not that far: it has ended.
    Compacted { id: i64, begins: u64 },
    /// The caller has lost the right to it: it has ended.
    Barred { id: i64, why: Barred },
}

/// What can be said of the progress of all watchers of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// They have seen everything up to the revision in the header.
    All(ResponseHeader),
    /// There are events that were not sent yet.
    Behind,
    /// So have those that [have begun](Watch::has_begun). Others begin later.
    Begun(ResponseHeader),
    /// Nothing, since there is no watcher.
    None,
}

/// The watchers of one client.
pub(crate) struct Watch<P: Platform> {
    store: Store<P>,
    /// The client's number in the hub.
    client: u64,
    watchers: BTreeMap<i64, Watcher>,
    /// Watchers that the store has ended. As with etcd, their ids are in use until the client cancels them.
    ended: BTreeSet<i64>,
    /// Where those begin that were made for a revision that had not come.
    starts: BTreeMap<i64, u64>,
    /// Watchers that read the history by themselves.
    behind: BTreeSet<i64>,
    /// The one of them that read last: the others come first.
    read_last: i64,
    /// No id that the store gave to a watcher is as great.
    next_id: i64,
}

impl<P: Platform> Store<P> {
    /// How many watch at this node.
    pub(crate) fn watching(&self) -> Watching {
        self.hub().watching()
    }
}

impl<P: Platform> Watch<P> {
    pub(crate) fn new(store: Store<P>) -> Self {
        let client = store.hub().enter();
        Self {
            store,
            client,
            watchers: BTreeMap::new(),
            ended: BTreeSet::new(),
            starts: BTreeMap::new(),
            behind: BTreeSet::new(),
            read_last: 0,
            next_id: 0,
        }
    }

    /// Who answers, at the revision of this node's state.
    pub(crate) async fn now(&self) -> Result<ResponseHeader, Error> {
        self.store.now().await
    }

    /// Adds a watcher. Returns a revision after which it will see everything.
    pub(crate) async fn add(&mut self, id: i64, mut watcher: Watcher) -> Result<ResponseHeader, Error> {
        let view = self.store.view(Consistency::Stale).await?;
        self.store.judge(&view, |rights| rights.read(&watcher.span)).await?;
        let (now, begins) = (self.store.header_of(&view)?, view.query(|state| quorate_kv::compacted(state))?);
        let revision = now.revision.unsigned_abs();
        self.store.hub().start(&self.store, revision);
        if watcher.next > revision {
            self.starts.insert(id, watcher.next);
        }
        if watcher.next == 0 {
            watcher.next = revision + 1;
        }
        if watcher.next <= revision {
            // Clients expect all that is past in one answer.
            self.store.hub().advance(&self.store).await?;
        }
        // The ring may still have what was compacted.
        let follows = watcher.next >= begins && self.store.hub().follow(self.client, id, &watcher.span, watcher.next);
        if !follows {
            self.behind.insert(id);
        }
        self.watchers.insert(id, watcher);
        self.store.hub().note_watchers(self.client, self.watchers.len());
        Ok(now)
    }

    /// Ends a watcher. Returns whether there was one.
    pub(crate) fn remove(&mut self, id: i64) -> bool {
        self.starts.remove(&id);
        let Some(watcher) = self.watchers.remove(&id) else { return self.ended.remove(&id) };
        self.store.hub().note_watchers(self.client, self.watchers.len());
        if !self.behind.remove(&id) {
            self.store.hub().unfollow(self.client, id, &watcher.span);
        }
        true
    }

    /// Whether there is a watcher of this id.
    pub(crate) fn has(&self, id: i64) -> bool {
        self.watchers.contains_key(&id) || self.ended.contains(&id)
    }

    /// An id that no watcher has. It is never given again: a client may still be about to cancel a watcher that has ended.
    pub(crate) fn new_id(&mut self) -> i64 {
        while self.has(self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Who answers, at the revision up to which this node has told its clients of changes.
    pub(crate) fn header(&self) -> ResponseHeader {
        self.store.header(self.store.hub().upto())
    }

    /// Waits until there is something for this client. It is not told again of what it does not take.
    pub(crate) async fn called(&self, needs_leader: bool) -> Call {
        if self.behind.is_empty() { self.store.hub().called(self.client, needs_leader).await } else { Call::Events }
    }

    /// Some of what is new, if there is anything: whole revisions for each watcher.
    pub(crate) async fn news(&mut self) -> Result<Vec<Watched>, Error> {
        let (mut news, mut bytes) = (Vec::new(), 0);
        let next = self.behind.range(self.read_last.saturating_add(1)..).next().or_else(|| self.behind.first());
        if let Some(id) = next.copied() {
            self.read_last = id;
            news.extend(self.catch_up(id).await?);
        }
        while bytes < READ_BYTES_MAX
            && let Some(Marked { id, since, batches }) = self.store.hub().next_mark(self.client)
        {
            let Some(watcher) = self.watchers.get_mut(&id) else { continue };
            // Nothing for it happened before that.
            watcher.next = watcher.next.max(since);
            let Some(batches) = batches else {
                // The ring has forgotten what it has not seen yet.
                self.store.hub().unfollow(self.client, id, &watcher.span);
                self.behind.insert(id);
                continue;
            };
            let (events, upto) = watcher.take(batches.iter().flat_map(|batch| &batch.events));
            let last = batches.last().map_or(0, |batch| batch.upto);
            if upto.is_some() {
                self.store.hub().mark(self.client, id, watcher.next);
            }
            bytes += events.iter().map(event_size).sum::<usize>();
            if !events.is_empty() {
                news.push(Watched::Events { id, header: self.store.header(upto.unwrap_or(last)), events });
            }
        }
        if self.store.hub().takes_doubt(self.client) {
            let view = self.store.node().read(Consistency::Stale).await?;
            let barred = self.end_barred(&view, self.watchers.keys().copied().collect())?;
            news.retain(|watched| !matches!(watched, Watched::Events { id, .. } if !self.watchers.contains_key(id)));
            news.extend(barred);
        }
        Ok(news)
    }

    /// Ends those of these watchers whose keys the caller may not read in this state.
    fn end_barred(&mut self, view: &View, ids: Vec<i64>) -> Result<Vec<Watched>, Error> {
        let rights = match self.store.rights(view) {
            Err(Error::Barred(why)) => Err(why),
            rights => Ok(rights?),
        };
        let end = |id| {
            let span = &self.watchers.get(&id)?.span;
            let why = rights.as_ref().map_err(|why| *why).and_then(|rights| rights.read(span)).err()?;
            self.remove(id);
            self.ended.insert(id);
            Some(Watched::Barred { id, why })
        };
        Ok(ids.into_iter().filter_map(end).collect())
    }

    /// Lets a watcher that is behind read a part of the history.
    async fn catch_up(&mut self, id: i64) -> Result<Option<Watched>, Error> {
        let view = self.store.node().read(Consistency::Stale).await?;
        if let Some(barred) = self.end_barred(&view, vec![id])?.pop() {
            return Ok(Some(barred));
        }
        let Some(watcher) = self.watchers.get_mut(&id) else { return Ok(None) };
        if watcher.next >= view.query(|state| quorate_kv::compacted(state))?
            && self.store.hub().follow(self.client, id, &watcher.span, watcher.next)
        {
            self.behind.remove(&id);
            return Ok(None);
        }
        let (span, next) = (watcher.span.clone(), watcher.next);
        let turn = self.store.scans.turn::<P>().await;
        let read = move |state: &dyn StateRef| {
            // It ends with the query: a slow client may leave the result lying for long.
            let _turn = turn;
            (quorate_kv::events_in(state, &span, next, READ_BYTES_MAX), quorate_kv::compacted(state))
        };
        let (found, begins) = self.store.node().query(&view, read).await?;
        let found = match found {
            Ok(found) => found,
            Err(Refusal::Compacted) => {
                self.watchers.remove(&id);
                self.store.hub().note_watchers(self.client, self.watchers.len());
                self.behind.remove(&id);
                self.ended.insert(id);
                return Ok(Some(Watched::Compacted { id, begins }));
            }
            Err(refusal) => return Err(refusal.into()),
        };
        let events: Vec<_> = found.events.iter().filter_map(|event| watcher.sees(event)).collect();
        watcher.next = watcher.next.max(found.upto + 1);
        let header = self.store.header(found.upto);
        Ok((!events.is_empty()).then_some(Watched::Events { id, header, events }))
    }

    /// See [`Progress`]. Everything that this node has applied counts.
    pub(crate) async fn progress(&self) -> Result<Progress, Error> {
        if self.watchers.is_empty() {
            return Ok(Progress::None);
        }
        self.store.hub().advance(&self.store).await?;
        let Some(upto) = self.store.hub().all_seen(self.client).filter(|_| self.behind.is_empty()) else {
            return Ok(Progress::Behind);
        };
        let header = self.store.header(upto);
        let all_have_begun = self.watchers.keys().all(|id| self.has_begun(*id, upto));
        Ok(if all_have_begun { Progress::All(header) } else { Progress::Begun(header) })
    }

    /// Whether this watcher may be told of a revision: not if it begins later.
    pub(crate) fn has_begun(&self, id: i64, revision: u64) -> bool {
        self.watchers.get(&id).is_some_and(|watcher| watcher.next <= revision + 1)
            && self.starts.get(&id).is_none_or(|start| *start <= revision)
    }
}

impl<P: Platform> Drop for Watch<P> {
    fn drop(&mut self) {
        self.store.hub().leave(self.client, self.watchers.iter().map(|(id, watcher)| (*id, &watcher.span)));
    }
}

impl Watcher {
    /// Takes the events that are new to it, until they are many. Then it returns the last revision that is complete, too.
    fn take<'a>(&mut self, events: impl Iterator<Item = &'a Event>) -> (Vec<Event>, Option<u64>) {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        for event in events {
            let revision = revision_of(event);
            if revision < self.next {
                continue;
            }
            if bytes > READ_BYTES_MAX && taken.last().is_some_and(|last| revision_of(last) < revision) {
                self.next = revision;
                return (taken, Some(revision - 1));
            }
            if let Some(event) = self.sees(event) {
                bytes += event_size(&event);
                taken.push(event);
            }
        }
        if let Some(last) = taken.last() {
            self.next = revision_of(last) + 1;
        }
        (taken, None)
    }

    /// The event, if it wants it, with as much as it wants to know.
    fn sees(&self, event: &Event) -> Option<Event> {
        let key = &event.kv.as_ref()?.key;
        let wants = if event.r#type() == EventType::Put { self.wants_puts } else { self.wants_deletes };
        if !wants || !self.span.contains(key) {
            return None;
        }
        let prev_kv = event.prev_kv.clone().filter(|_| self.prev_kv);
        Some(Event { prev_kv, ..event.clone() })
    }
}

/// The revision that made an event.
fn revision_of(event: &Event) -> u64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision.unsigned_abs())
}
