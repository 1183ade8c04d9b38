//! Watches: the events of some keys, from a revision on, in the order of the changes.
//!
//! ```text
//! new changes ─► hub ────┐                                          ┌─► cache of new events
//!                        ├─► matcher ─► runs in a mailbox ─► Watch ─┤
//! the history ─► resume ─┘   (index)    (one for each client)       └─► the history
//! ```
//!
//! No event waits for a watcher. It is told where in the history its events are, and reads them as fast as its client takes them. So a slow client
//! costs next to nothing, and loses nothing as long as the history goes back to where it is.
//!
//! The events of a large delete are written to the history in steps. A watcher of those keys waits for the last step; other watchers go on.
//!
//! A watcher ends when its caller may no longer read its keys. It gets no event of a state in which that is so.

mod batch;
mod cache;
mod feed;
mod hub;
mod index;
mod mailbox;
mod matcher;
mod resume;
mod subscription;

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::task::Poll;

use quorate::inside::Platform;
use quorate::{Consistency, Reason, StateRef, View, Work};
use quorate_kv::Reserve;
use quorate_kv::api::{Event, ResponseHeader};

pub(crate) use self::feed::{Feed, Position};
pub(crate) use self::hub::{Hub, Watching};
pub(crate) use self::subscription::{Filter, Watcher};

use self::batch::{Batch, revision_of};
use self::mailbox::{Mailbox, Run, until};
use self::subscription::{Key, Subscription};
use super::scans::Reader;
use super::{Denial, Error, Store};
use crate::memory::{Reservation, Reserved};

/// So many watchers a client gets even if the memory for watchers is used up: the price of its stream includes them.
const WATCHERS_FREE: usize = 2;

/// What is sent to a client.
#[derive(Debug)]
pub(crate) enum Watched {
    /// All matching events up to the revision in the header that were not sent before; or, if it `is_fragment`, some of that revision. The
    /// rest follows before anything else then.
    Events { id: i64, header: ResponseHeader, events: Reserved<Vec<Event>>, is_fragment: bool },
    /// The history begins at this revision, and the watcher was not that far: it has ended.
    Compacted { id: i64, begins: u64 },
    /// The caller has lost its permission, or a revision is too large for one response: the watcher has ended.
    Ended { id: i64, why: Error },
}

/// Why a client is woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    /// There may be something [next](Watch::next), or progress.
    Events,
    /// There has been no leader for some time.
    NoLeader,
    /// The node has stopped.
    Ended,
}

/// What can be said of the progress of all watchers of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// They have seen everything up to the revision in the header.
    All(ResponseHeader),
    /// There are events that were not sent yet. The client is called again.
    Behind,
    /// So have those that [have begun](Watch::has_begun). Others begin later.
    Begun(ResponseHeader),
    /// Nothing, since there is no watcher.
    None,
}

/// The watchers of one client.
pub(crate) struct Watch<P: Platform> {
    store: Store<P>,
    /// The client's number in the hub, and that of its last watcher.
    last: Key,
    mailbox: Arc<Mailbox>,
    watchers: BTreeMap<i64, Arc<Subscription>>,
    /// Watchers that the store has ended. As with etcd, their ids are in use until the client cancels them.
    ended: BTreeMap<i64, Arc<Subscription>>,
    /// The memory of both.
    bytes: usize,
    /// The ends that the client was not told of yet.
    notices: VecDeque<Watched>,
    /// Where those begin that were made for a revision that had not come.
    starts: BTreeMap<i64, u64>,
    /// The watcher that has got a fragment, and the revision of that.
    unfinished: Option<(u64, u64)>,
    /// The latest revision in a response.
    told: u64,
    /// Whether the hub has caught up for the progress that is still to be told.
    is_synced: bool,
    /// The revision of the users by which the watchers are permitted.
    users_revision: u64,
    /// No id that the store gave to a watcher is as great.
    next_id: i64,
}

impl<P: Platform> Store<P> {
    /// How many watch at this node.
    pub(crate) fn watching(&self) -> Watching {
        self.hub().watching()
    }

    /// Fails if events from this revision on are missing in the history.
    async fn check_history(&self, view: &View, from: u64) -> Result<(), Error> {
        let compacted = view.query(|state| quorate_kv::compacted(state))?;
        if from > compacted {
            return Ok(());
        }
        let store = self.clone();
        // Another watcher may find it out while this one waits for its turn.
        let known = move || store.hub().first_event_revision.get().copied().filter(|_| compacted == 1);
        let begins = match known() {
            Some(begins) => begins,
            None => {
                self.query(view, move |state| known().unwrap_or_else(|| quorate_kv::first_event_revision(state)))
                    .await?
            }
        };
        if compacted == 1 {
            self.hub().first_event_revision.get_or_init(|| begins);
        }
        if from < begins { Err(Error::Compacted { begins }) } else { Ok(()) }
    }
}

impl<P: Platform> Watch<P> {
    pub(crate) fn new(store: Store<P>) -> Self {
        let (client, mailbox) = store.hub().enter();
        Self {
            last: Key { client, serial: 0 },
            mailbox,
            watchers: BTreeMap::new(),
            ended: BTreeMap::new(),
            bytes: 0,
            notices: VecDeque::new(),
            starts: BTreeMap::new(),
            unfinished: None,
            told: 0,
            is_synced: false,
            users_revision: store.hub().users_revision(),
            next_id: 0,
            store,
        }
    }

    /// Who answers, at the revision of this node's state.
    pub(crate) async fn now(&self) -> Result<ResponseHeader, Error> {
        self.store.now().await
    }

    /// Adds a watcher, by default with a new id. Returns its id, and a revision after which it will see everything.
    pub(crate) async fn add(&mut self, id: Option<i64>, mut watcher: Watcher) -> Result<(i64, ResponseHeader), Error> {
        let bytes = watcher.detach()?;
        self.store.hub().wait_for_room(self.store.options().budgets.step).await;
        let view = self.store.view(Consistency::Stale).await?;
        self.store.judge(&view, |rights| rights.read(&watcher.span)).await?;
        let (memory, now) = (self.reserve(bytes)?, self.store.header_of(&view)?);
        let (revision, from) = (now.revision.unsigned_abs(), watcher.next);
        let resumes = (1..=revision).contains(&from);
        let past = match resumes {
            true => match self.store.check_history(&view, from).await {
                Ok(()) => Ok(self.store.find_past(&view, watcher.clone()).await?),
                Err(Error::Compacted { begins }) => Err(begins),
                Err(error) => return Err(error),
            },
            false => Ok(Some(Vec::new())),
        };
        // As in etcd, a watcher that is refused takes no id.
        let id = id.unwrap_or_else(|| self.new_id());
        self.last.serial += 1;
        self.bytes += memory.bytes();
        let (key, hub) = (self.last, self.store.hub());
        let subscription = Arc::new(Subscription { key, watcher, mailbox: self.mailbox.clone(), memory });
        self.mailbox.open(key.serial, id, matches!(past, Ok(None)));
        match &past {
            Ok(Some(runs)) => self.mailbox.deliver(key.serial, runs.iter().copied(), revision, true),
            Ok(None) => self.store.search_past(subscription.clone(), from..=revision),
            Err(_) => {}
        }
        hub.add(&self.store, subscription.clone(), from.max(revision + 1));
        hub.watchers.fetch_add(1, SeqCst);
        self.watchers.insert(id, subscription);
        self.starts.extend((from > revision).then_some((id, from)));
        (self.told, self.is_synced) = (self.told.max(revision), false);
        if let Err(begins) = past {
            self.end(id, Watched::Compacted { id, begins });
        }
        Ok((id, now))
    }

    /// A client gets half of what the others leave.
    fn reserve(&self, bytes: usize) -> Result<Reservation, Denial> {
        let pool = &self.store.hub().watchers_memory;
        let mut memory = pool.empty();
        let is_free = self.watchers.len() + self.ended.len() < WATCHERS_FREE;
        let fits = is_free || (self.bytes < pool.free_bytes() && memory.try_raise(bytes));
        fits.then_some(memory).ok_or(Denial::TooManyWatchers)
    }

    /// Ends a watcher. Returns whether there was one.
    pub(crate) fn remove(&mut self, id: i64) -> bool {
        let Some(subscription) = self.unsubscribe(id).or_else(|| self.ended.remove(&id)) else { return false };
        self.bytes -= subscription.memory.bytes();
        true
    }

    fn end(&mut self, id: i64, notice: Watched) {
        if let Some(subscription) = self.unsubscribe(id) {
            self.ended.insert(id, subscription);
            self.notices.push_back(notice);
        }
    }

    fn unsubscribe(&mut self, id: i64) -> Option<Arc<Subscription>> {
        let subscription = self.watchers.remove(&id)?;
        self.starts.remove(&id);
        self.unfinished.take_if(|(serial, _)| *serial == subscription.key.serial);
        self.mailbox.close(subscription.key.serial);
        self.store.hub().remove(subscription.key);
        self.store.hub().watchers.fetch_sub(1, SeqCst);
        Some(subscription)
    }

    /// Whether there is a watcher of this id.
    pub(crate) fn has(&self, id: i64) -> bool {
        self.watchers.contains_key(&id) || self.ended.contains_key(&id)
    }

    /// An id that no watcher has. It is never given again: a client may still be about to cancel a watcher that has ended.
    fn new_id(&mut self) -> i64 {
        while self.has(self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Who answers, at the revision up to which this node has told its clients of changes.
    pub(crate) fn header(&self) -> ResponseHeader {
        self.store.header(self.store.hub().upto().max(self.told))
    }

    /// Whether what is [next](Self::next) must come before anything else: the rest of a revision, or the end of a watcher.
    pub(crate) fn is_urgent(&self) -> bool {
        self.unfinished.is_some() || !self.notices.is_empty()
    }

    /// Waits until there is something for this client.
    pub(crate) async fn called(&self, needs_leader: bool) -> Call {
        let hub = self.store.hub();
        poll_fn(|cx| {
            let has_news = self.mailbox.poll(cx.waker()) || self.is_urgent();
            match () {
                () if hub.has_ended() => Poll::Ready(Call::Ended),
                () if needs_leader && hub.is_leaderless() => Poll::Ready(Call::NoLeader),
                () if has_news => Poll::Ready(Call::Events),
                () => Poll::Pending,
            }
        })
        .await
    }

    /// The next response, if there is one. The watchers take turns.
    pub(crate) async fn next(&mut self) -> Result<Option<Watched>, Error> {
        if self.unfinished.is_none() && !self.notices.is_empty() {
            return Ok(self.notices.pop_front());
        }
        let mut events = match self.mailbox.peek(self.unfinished.map(|(serial, _)| serial)) {
            Some((id, runs)) => self.read(id, runs).await?,
            None => None,
        };
        // After the events are taken: they may be later than the change of the permissions.
        if self.store.hub().users_revision() > self.users_revision {
            self.check_permissions().await?;
            events.take_if(|events| matches!(events, Watched::Events { id, .. } if !self.watchers.contains_key(id)));
        }
        Ok(events)
    }

    async fn read(&mut self, id: i64, runs: Vec<Run>) -> Result<Option<Watched>, Error> {
        let Some(subscription) = self.watchers.get(&id).cloned() else { return Ok(None) };
        let (batch, fragment_of) = match self.read_revisions(&subscription, runs).await {
            Ok(read) => read,
            // It tries again.
            Err(Error::NotApplied(Reason::Overloaded)) => return Ok(None),
            Err(Error::Compacted { begins }) => return Ok(self.end_now(id, Watched::Compacted { id, begins })),
            Err(why @ Error::ResponseTooLarge { .. }) => return Ok(self.end_now(id, Watched::Ended { id, why })),
            Err(error) => return Err(error),
        };
        if let Some(revision) = batch.value.waits_for {
            self.store.hub().park(&subscription, revision);
            return Ok(None);
        }
        let (serial, is_fragment) = (subscription.key.serial, fragment_of.is_some() && batch.value.is_cut);
        let upto = self.mailbox.consume(serial, batch.value.next);
        self.unfinished = fragment_of.filter(|_| is_fragment).map(|revision| (serial, revision));
        // The last part of a revision is sent even if it is empty.
        if batch.value.events.is_empty() && (is_fragment || fragment_of.is_none()) {
            return Ok(None);
        }
        let revision = fragment_of.unwrap_or_else(|| batch.value.events.last().map_or(0, revision_of).max(upto));
        self.told = self.told.max(revision);
        Ok(Some(Watched::Events {
            id,
            header: self.store.header(revision),
            events: batch.map(|batch| batch.events),
            is_fragment,
        }))
    }

    /// Before the notices of other watchers, since this one may have got a fragment.
    fn end_now(&mut self, id: i64, notice: Watched) -> Option<Watched> {
        self.end(id, notice);
        self.notices.pop_back()
    }

    /// Whole revisions; or a part of one, and which that is.
    async fn read_revisions(
        &self,
        subscription: &Arc<Subscription>,
        runs: Vec<Run>,
    ) -> Result<(Reserved<Batch>, Option<u64>), Error> {
        let piece = self.store.options().budgets.piece();
        if let Some((_, revision)) = self.unfinished {
            return Ok((self.read_runs(subscription, until(runs, revision), Some(piece)).await?, Some(revision)));
        }
        let mut batch = self.read_runs(subscription, runs.clone(), Some(piece)).await?;
        let revision = batch.value.end_with_revision().then_some(batch.value.next.revision);
        match revision {
            Some(revision) if !subscription.watcher.takes_fragments => {
                drop(batch);
                Ok((self.read_runs(subscription, until(runs, revision), None).await?, None))
            }
            _ => Ok((batch, revision)),
        }
    }

    async fn read_runs(
        &self,
        subscription: &Arc<Subscription>,
        runs: Vec<Run>,
        limit: Option<Work>,
    ) -> Result<Reserved<Batch>, Error> {
        let cached = limit.and_then(|limit| self.store.hub().cache.read(&subscription.watcher, &runs, limit));
        if let Some(batch) = cached {
            if batch.is_cut {
                P::yield_now().await;
            }
            return Ok(batch.into());
        }
        // What is ready is sent first. So nothing is read for a client that takes nothing.
        P::yield_now().await;
        let (view, subscription) = (self.store.node().read(Consistency::Stale).await?, subscription.clone());
        let read = move |state: &dyn StateRef, reserve: Reserve<'_>| {
            let batch = Batch::read(state, &subscription.watcher, &runs, limit.unwrap_or(Work::UNLIMITED), reserve);
            batch.map_err(|_| Error::Compacted { begins: quorate_kv::compacted(state) })
        };
        Box::pin(self.store.query_reserving(Reader::Stream, Work::default(), &view, read)).await
    }

    /// Ends the watchers whose keys the caller may not read any more.
    async fn check_permissions(&mut self) -> Result<(), Error> {
        self.users_revision = self.store.hub().users_revision();
        let rights = match self.store.rights(&self.store.node().read(Consistency::Stale).await?) {
            Err(Error::Barred(why)) => Err(why),
            rights => Ok(rights?),
        };
        let refusal = |subscription: &Subscription| {
            rights.as_ref().map_err(|why| *why).and_then(|rights| rights.read(&subscription.watcher.span)).err()
        };
        let barred: Vec<_> =
            self.watchers.iter().filter_map(|(id, subscription)| Some((*id, refusal(subscription)?))).collect();
        barred.into_iter().for_each(|(id, why)| self.end(id, Watched::Ended { id, why: why.into() }));
        Ok(())
    }

    /// See [`Progress`]. Everything counts that this node had applied when it was first asked.
    pub(crate) async fn progress(&mut self) -> Result<Progress, Error> {
        if self.watchers.is_empty() {
            return Ok(Progress::None);
        }
        let hub = self.store.hub();
        if !self.is_synced || hub.upto() < self.told {
            let applied =
                self.store.node().read(Consistency::Stale).await?.query(|state| quorate_kv::revision(state))?;
            self.is_synced = hub.sync(applied).await;
            self.is_synced.then_some(()).ok_or(Error::NotApplied(Reason::Stopping))?;
        }
        // In this order: the mailbox has the runs up to that revision by then.
        let upto = hub.upto();
        if !self.mailbox.is_idle() || self.is_urgent() {
            return Ok(Progress::Behind);
        }
        self.is_synced = false;
        self.starts.retain(|_, start| *start > upto);
        let header = self.store.header(upto);
        Ok(if self.starts.is_empty() { Progress::All(header) } else { Progress::Begun(header) })
    }

    /// The next [progress](Self::progress) is for a new request.
    pub(crate) fn forget_progress(&mut self) {
        self.is_synced = false;
    }

    /// Whether this watcher may be told of the last progress: not if it begins later.
    pub(crate) fn has_begun(&self, id: i64) -> bool {
        self.watchers.contains_key(&id) && !self.starts.contains_key(&id)
    }
}

impl<P: Platform> Drop for Watch<P> {
    fn drop(&mut self) {
        self.store.hub().watchers.fetch_sub(self.watchers.len(), SeqCst);
        self.mailbox.close_all();
        self.store.hub().leave(self.last.client);
    }
}
