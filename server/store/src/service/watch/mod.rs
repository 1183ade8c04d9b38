//! Watches: the events of a key range from a revision on, in order, like etcd's watchable store.
//!
//! ```text
//! new changes ─► hub ──────┐                                              ┌─► cache of recent events
//!                          ├─► matcher ─► runs in a mailbox ─► WatchStream┤
//! MVCC history ─► catch_up ┘   (index)    (one per client)                └─► MVCC history
//! ```
//!
//! Events are never queued per watcher. A watcher learns where in the history its events are, and reads them at its
//! client's pace. So a slow client costs almost nothing, and loses nothing until compaction overtakes it.
//!
//! A large delete's events reach the history in steps. Watchers of its keys wait for the last step; others continue.
//! The hub then retains a view for them, so that a compaction during the sweep does not cancel them.
//!
//! A watcher is cancelled when its caller loses read permission. It gets no event from a state without that permission.

mod batch;
mod cache;
mod catch_up;
mod feed;
mod hub;
mod index;
mod interval_map;
mod mailbox;
mod matcher;
mod subscription;

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::task::Poll;

use quorate::inside::Runtime;
use quorate::{Consistency, Reason, StateRef, View, Work};
use quorate_core::probe;
use quorate_kv::Reserve;
use quorate_kv::api::{Event, ResponseHeader};

pub(crate) use self::feed::{EventFeed, FeedCursor};
pub(super) use self::hub::WatchHub;
pub(crate) use self::hub::WatchStats;
pub(crate) use self::subscription::{EventFilter, WatchSpec};

use self::batch::{EventBatch, revision_of};
use self::mailbox::{ChangeRun, Mailbox, until};
use self::subscription::{Subscription, WatcherKey};
use super::kv::ScanView;
use super::memory::{MemoryKind, Reservation, Reserved, Shortage, with_encoding};
use super::{Error, Result, Service, ServiceError};
use crate::tuning::WATCH;

/// A message for a client.
#[derive(Debug)]
pub(crate) enum WatchUpdate {
    /// All unsent matching events up to the header's revision; if `is_fragment`, only some events of that revision, and
    /// the rest follows before anything else.
    Events { id: i64, header: ResponseHeader, events: Reserved<Vec<Event>>, is_fragment: bool },
    /// Compaction overtook the watcher, which is cancelled. The history starts at `oldest`.
    Compacted { id: i64, oldest: u64 },
    /// The watcher is cancelled: the caller lost its permission, or a revision is too large for one response.
    Canceled { id: i64, why: Error },
}

/// Why a client is woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchWakeup {
    /// There may be an [update](WatchStream::next), or progress.
    Events,
    /// There has been no leader for some time.
    NoLeader,
    /// The node has stopped.
    Stopped,
}

/// The progress of all watchers of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchSync {
    /// All watchers have seen everything up to the header's revision.
    All(ResponseHeader),
    /// Some events are unsent. The client will be woken again.
    Behind,
    /// Like `All`, but only for the watchers that [have started](WatchStream::has_started).
    Started(ResponseHeader),
    /// There is no watcher.
    None,
}

/// The watchers of one client.
///
/// An id is in at most one of `watchers` and `canceled`. Only ids of `watchers` are in `starts`.
pub(crate) struct WatchStream {
    store: Service,
    /// The client's id in the hub, and the serial of its last watcher.
    last: WatcherKey,
    mailbox: Arc<Mailbox>,
    watchers: BTreeMap<i64, Arc<Subscription>>,
    /// Watchers that the store cancelled. As in etcd, their ids stay in use until the client cancels them.
    canceled: BTreeMap<i64, Arc<Subscription>>,
    /// Cancellations not yet sent to the client.
    cancellations: VecDeque<WatchUpdate>,
    /// The start revisions of watchers created for a future revision.
    starts: BTreeMap<i64, u64>,
    /// The watcher that received a fragment, and the fragment's revision.
    unfinished: Option<(u64, u64)>,
    /// The latest revision in a response.
    sent_revision: u64,
    /// Whether the hub has caught up for the pending progress notification.
    is_synced: bool,
    /// The auth revision at which the watchers' permissions were checked.
    auth_revision: u64,
    /// Greater than every id that the store has assigned.
    next_id: i64,
}

impl Service {
    /// The watch statistics of this node.
    pub(crate) fn watch_stats(&self) -> WatchStats {
        self.hub.stats()
    }

    /// Fails if the history lacks events from revision `from` on.
    async fn check_history(&self, view: &View, from: u64) -> Result<()> {
        let compacted = view.query(|state| quorate_kv::compacted(state))?;
        if from > compacted {
            return Ok(());
        }
        let store = self.clone();
        // Another watcher may find the revision while this one waits for a permit.
        let known = move || store.hub.first_event_revision.get().copied().filter(|_| compacted == 1);
        let find = known.clone();
        let find = move |state: &dyn StateRef| find().unwrap_or_else(|| quorate_kv::first_event_revision(state));
        let oldest = if let Some(oldest) = known() { oldest } else { self.query_pinned(view, find).await? };
        if compacted == 1 {
            self.hub.first_event_revision.get_or_init(|| oldest);
        }
        if from < oldest { Err(Error::Compacted { oldest }) } else { Ok(()) }
    }
}

impl WatchStream {
    pub(crate) fn new(store: Service) -> Self {
        let (client, mailbox) = store.hub.register(store.memory());
        Self {
            last: WatcherKey { client, serial: 0 },
            mailbox,
            watchers: BTreeMap::new(),
            canceled: BTreeMap::new(),
            cancellations: VecDeque::new(),
            starts: BTreeMap::new(),
            unfinished: None,
            sent_revision: 0,
            is_synced: false,
            auth_revision: store.hub.auth_revision(),
            next_id: 0,
            store,
        }
    }

    pub(crate) fn store(&self) -> &Service {
        &self.store
    }

    /// Whether no watcher is running.
    pub(crate) fn is_empty(&self) -> bool {
        self.watchers.is_empty()
    }

    /// Adds a watcher, by default with a new id. Returns its id, and a revision after which it sees every event.
    pub(crate) async fn add(&mut self, id: Option<i64>, mut spec: WatchSpec) -> Result<(i64, ResponseHeader)> {
        let bytes = spec.detach()?;
        self.store.hub.wait_for_capacity(self.store.options().budgets.step).await;
        // Otherwise a watch that starts now would often report a write that another node has acknowledged.
        self.store.node().apply_postponed().await;
        let view = self.store.view(Consistency::Stale).await?;
        self.store.check_permission(&view, |permissions| permissions.read(&spec.range)).await?;
        let memory = self.reserve(bytes)?;
        let now = self.store.header_of(&view)?;
        let revision = now.revision.unsigned_abs();
        let from = spec.next;
        let resumes = (1..=revision).contains(&from);
        let history = if resumes {
            match self.store.check_history(&view, from).await {
                Ok(()) => Ok(self.store.find_history(&view, spec.clone()).await?),
                Err(Error::Compacted { oldest }) => Err(oldest),
                Err(error) => return Err(error),
            }
        } else {
            Ok(Some(Vec::new()))
        };
        let starts_compacted = resumes && from == view.query(|state| quorate_kv::compacted(state))?;
        probe!("watch: a watcher starts exactly at the compacted revision", starts_compacted && history.is_ok());
        probe!("watch: a watcher starts just before the history", history.as_ref().err() == Some(&(from + 1)));
        // As in etcd, a rejected watcher consumes no id.
        let id = id.unwrap_or_else(|| self.new_id());
        self.last.serial += 1;
        let key = self.last;
        let hub = &self.store.hub;
        let mailbox = self.mailbox.clone();
        let subscription = Arc::new(Subscription { key, watcher: spec, starts_compacted, mailbox, _memory: memory });
        self.mailbox.open(key.serial, id, matches!(history, Ok(None)));
        match &history {
            Ok(Some(runs)) => self.mailbox.deliver(key.serial, runs.iter().copied(), revision, true),
            Ok(None) => self.store.start_catch_up(subscription.clone(), from..=revision),
            Err(_) => {}
        }
        hub.add(&self.store, subscription.clone(), from.max(revision + 1));
        hub.watchers.fetch_add(1, SeqCst);
        self.watchers.insert(id, subscription);
        self.starts.extend((from > revision).then_some((id, from)));
        self.sent_revision = self.sent_revision.max(revision);
        self.is_synced = false;
        if let Err(oldest) = history {
            self.cancel(id, WatchUpdate::Compacted { id, oldest });
        }
        Ok((id, now))
    }

    /// A watcher may stay indefinitely, so there is no use in waiting for the memory of others.
    fn reserve(&self, bytes: usize) -> Result<Reservation, ServiceError> {
        let account = self.store.memory();
        let mut memory = account.empty(MemoryKind::Connections);
        let is_free = !WATCH.free_watchers.is_reached_by(self.watchers.len() + self.canceled.len());
        if is_free || memory.try_grow(bytes) {
            return Ok(memory);
        }
        account.pool().record(MemoryKind::Connections, Shortage::Full);
        Err(ServiceError::TooManyWatchers)
    }

    /// Removes a watcher. Returns whether it existed.
    pub(crate) fn remove(&mut self, id: i64) -> bool {
        self.unsubscribe(id).or_else(|| self.canceled.remove(&id)).is_some()
    }

    fn cancel(&mut self, id: i64, update: WatchUpdate) {
        if let Some(subscription) = self.unsubscribe(id) {
            self.canceled.insert(id, subscription);
            self.cancellations.push_back(update);
        }
    }

    fn unsubscribe(&mut self, id: i64) -> Option<Arc<Subscription>> {
        let subscription = self.watchers.remove(&id)?;
        self.starts.remove(&id);
        self.unfinished.take_if(|(serial, _)| *serial == subscription.key.serial);
        self.mailbox.close(subscription.key.serial);
        self.store.hub.remove(subscription.key);
        self.store.hub.watchers.fetch_sub(1, SeqCst);
        Some(subscription)
    }

    /// Whether a watcher has this id.
    pub(crate) fn has(&self, id: i64) -> bool {
        self.watchers.contains_key(&id) || self.canceled.contains_key(&id)
    }

    /// The watcher's start revision, if that was the compacted revision when the watcher was added.
    pub(crate) fn compacted_start(&self, id: i64) -> Option<u64> {
        self.watchers.get(&id).filter(|it| it.starts_compacted).map(|it| it.watcher.next)
    }

    /// Ids are never reused: a client may be about to cancel a watcher that has already ended.
    fn new_id(&mut self) -> i64 {
        while self.has(self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// The response header for the revision up to which this node has notified its clients.
    pub(crate) fn header(&self) -> ResponseHeader {
        self.store.header(self.store.hub.up_to().max(self.sent_revision))
    }

    /// Whether the [next](Self::next) update must precede anything else: the rest of a revision, or a cancellation.
    pub(crate) fn is_urgent(&self) -> bool {
        self.unfinished.is_some() || !self.cancellations.is_empty()
    }

    /// Waits until there is something for this client.
    pub(crate) async fn wait(&self, needs_leader: bool) -> WatchWakeup {
        let hub = &self.store.hub;
        poll_fn(|cx| {
            let is_ready = self.mailbox.poll(cx.waker()) || self.is_urgent();
            if hub.is_stopped() {
                Poll::Ready(WatchWakeup::Stopped)
            } else if needs_leader && hub.is_leaderless() {
                Poll::Ready(WatchWakeup::NoLeader)
            } else if is_ready {
                Poll::Ready(WatchWakeup::Events)
            } else {
                Poll::Pending
            }
        })
        .await
    }

    /// The next update, if any. Watchers are served round-robin.
    pub(crate) async fn next(&mut self) -> Result<Option<WatchUpdate>> {
        if self.unfinished.is_none() && !self.cancellations.is_empty() {
            return Ok(self.cancellations.pop_front());
        }
        let mut update = match self.mailbox.peek(self.unfinished.map(|(serial, _)| serial)) {
            Some((id, runs)) => self.read(id, runs).await?,
            None => None,
        };
        // After the events are taken: they may be newer than the permission change.
        if self.store.hub.auth_revision() > self.auth_revision {
            self.check_permissions().await?;
            let denied =
                update.take_if(|it| matches!(it, WatchUpdate::Events { id, .. } if !self.watchers.contains_key(id)));
            probe!("watch: a revoked permission discards events that were read", denied.is_some());
        }
        Ok(update)
    }

    async fn read(&mut self, id: i64, runs: Vec<ChangeRun>) -> Result<Option<WatchUpdate>> {
        let Some(subscription) = self.watchers.get(&id).cloned() else { return Ok(None) };
        let (batch, fragment_of) = match self.read_revisions(&subscription, runs).await {
            Ok(read) => read,
            // The next call retries.
            Err(Error::NotApplied(Reason::Overloaded)) => return Ok(None),
            Err(Error::Compacted { oldest }) => return Ok(self.cancel_now(id, WatchUpdate::Compacted { id, oldest })),
            Err(why @ Error::ResponseTooLarge { .. }) => {
                return Ok(self.cancel_now(id, WatchUpdate::Canceled { id, why }));
            }
            Err(error) => return Err(error),
        };
        if let Some(revision) = batch.value.waits_for {
            probe!("watch: a watcher waits for the sweep of a delete");
            self.store.hub.park(&subscription, revision);
            return Ok(None);
        }
        let serial = subscription.key.serial;
        let is_fragment = fragment_of.is_some() && batch.value.is_truncated;
        let up_to = self.mailbox.consume(serial, batch.value.next);
        probe!("watch: a revision is read in fragments", is_fragment);
        self.unfinished = fragment_of.filter(|_| is_fragment).map(|revision| (serial, revision));
        // The last fragment of a revision is sent even if it is empty.
        if batch.value.events.is_empty() && (is_fragment || fragment_of.is_none()) {
            return Ok(None);
        }
        let revision = fragment_of.unwrap_or_else(|| batch.value.events.last().map_or(0, revision_of).max(up_to));
        self.sent_revision = self.sent_revision.max(revision);
        let header = self.store.header(revision);
        Ok(Some(WatchUpdate::Events { id, header, events: batch.map(|batch| batch.events), is_fragment }))
    }

    /// Precedes the cancellations of other watchers, because this one may have received a fragment.
    fn cancel_now(&mut self, id: i64, update: WatchUpdate) -> Option<WatchUpdate> {
        self.cancel(id, update);
        self.cancellations.pop_back()
    }

    /// Reads whole revisions, or a fragment together with its revision.
    async fn read_revisions(
        &self,
        subscription: &Arc<Subscription>,
        runs: Vec<ChangeRun>,
    ) -> Result<(Reserved<EventBatch>, Option<u64>)> {
        let limit = self.store.options().budgets.batch();
        if let Some((_, revision)) = self.unfinished {
            return Ok((self.read_runs(subscription, until(runs, revision), Some(limit)).await?, Some(revision)));
        }
        let mut batch = self.read_runs(subscription, runs.clone(), Some(limit)).await?;
        let revision = batch.value.trim_to_revision().then_some(batch.value.next.main);
        match revision {
            Some(revision) if !subscription.watcher.takes_fragments => {
                probe!("watch: a revision beyond the limit of a batch is read whole");
                drop(batch);
                Ok((self.read_runs(subscription, until(runs, revision), None).await?, None))
            }
            _ => Ok((batch, revision)),
        }
    }

    async fn read_runs(
        &self,
        subscription: &Arc<Subscription>,
        runs: Vec<ChangeRun>,
        limit: Option<Work>,
    ) -> Result<Reserved<EventBatch>> {
        if let Some(limit) = limit
            && let Some(batch) = self.read_cache(subscription, &runs, limit).await?
        {
            if batch.value.is_truncated {
                Runtime::yield_now().await;
            }
            return Ok(batch);
        }
        // Let pending output be sent first, so that nothing is read for a client that does not consume.
        Runtime::yield_now().await;
        let view = self.store.node().read(Consistency::Stale).await?;
        let read = self.read_history(subscription, view.into(), runs.clone(), limit).await;
        let Err(Error::Compacted { .. }) = read else { return read };
        let Some(view) = self.store.hub.swept_view() else { return read };
        let runs = until(runs, view.query(|state| quorate_kv::revision(state))?);
        if runs.is_empty() {
            return read;
        }
        match self.read_history(subscription, ScanView::pinned(&view), runs, limit).await {
            // A sweep cannot end in this view.
            Ok(batch) if batch.value.waits_for.is_some() => read,
            Err(Error::Compacted { .. }) => read,
            retained => {
                probe!("watch: removed events are read from the view at the end of a sweep");
                retained
            }
        }
    }

    async fn read_history(
        &self,
        subscription: &Arc<Subscription>,
        view: ScanView,
        runs: Vec<ChangeRun>,
        limit: Option<Work>,
    ) -> Result<Reserved<EventBatch>> {
        let subscription = subscription.clone();
        let read = move |_: &View, state: &dyn StateRef, reserve: Reserve<'_>| {
            let batch = EventBatch::read(state, &subscription, &runs, limit.unwrap_or(Work::UNLIMITED), reserve);
            batch.map_err(|_| Error::Compacted { oldest: quorate_kv::compacted(state) })
        };
        Box::pin(self.store.query_reserving(view, Work::default(), read)).await
    }

    /// `None` unless the events are cached. They share their values with the cache, but their encoding needs memory.
    async fn read_cache(
        &self,
        subscription: &Subscription,
        runs: &[ChangeRun],
        limit: Work,
    ) -> Result<Option<Reserved<EventBatch>>> {
        let read = || self.store.hub.cache.read(&subscription.watcher, runs, limit);
        let Some(batch) = read() else { return Ok(None) };
        let bytes = with_encoding(batch.events.iter().map(batch::size).sum());
        let account = self.store.memory();
        if let Some(memory) = account.try_reserve(MemoryKind::Responses, bytes) {
            return Ok(Some(Reserved { value: batch, memory: Some(memory) }));
        }
        // A waiter must not keep events in memory that the cache evicts.
        drop(batch);
        let memory = Some(Box::pin(account.reserve(MemoryKind::Responses, bytes)).await?);
        Ok(read().map(|value| Reserved { value, memory }))
    }

    /// Cancels the watchers whose keys the caller may no longer read.
    async fn check_permissions(&mut self) -> Result<()> {
        self.auth_revision = self.store.hub.auth_revision();
        let permissions = match self.store.permissions(&self.store.node().read(Consistency::Stale).await?) {
            Err(Error::Permission(why)) => Err(why),
            permissions => Ok(permissions?),
        };
        let error = |subscription: &Subscription| match &permissions {
            Ok(permissions) => permissions.read(&subscription.watcher.range).err(),
            Err(why) => Some(*why),
        };
        let denied = Vec::from_iter(self.watchers.iter().filter_map(|(id, watcher)| Some((*id, error(watcher)?))));
        for (id, why) in denied {
            self.cancel(id, WatchUpdate::Canceled { id, why: why.into() });
        }
        Ok(())
    }

    /// See [`WatchSync`]. Covers everything that this node had applied at the first call.
    pub(crate) async fn progress(&mut self) -> Result<WatchSync> {
        if self.watchers.is_empty() {
            return Ok(WatchSync::None);
        }
        let hub = &self.store.hub;
        if !self.is_synced || hub.up_to() < self.sent_revision {
            let applied =
                self.store.node().read(Consistency::Stale).await?.query(|state| quorate_kv::revision(state))?;
            self.is_synced = hub.sync(applied).await;
            self.is_synced.then_some(()).ok_or(Error::NotApplied(Reason::Stopping))?;
        }
        // The order matters: once `up_to` is read, the mailbox has all runs up to it.
        let up_to = hub.up_to();
        // A client that requests progress faster than it reads would otherwise keep a denied watcher forever.
        if hub.auth_revision() > self.auth_revision {
            self.check_permissions().await?;
        }
        if !self.mailbox.is_idle() || self.is_urgent() {
            return Ok(WatchSync::Behind);
        }
        self.is_synced = false;
        self.starts.retain(|_, start| *start > up_to);
        let header = self.store.header(up_to);
        Ok(if self.starts.is_empty() { WatchSync::All(header) } else { WatchSync::Started(header) })
    }

    /// Makes the next [progress](Self::progress) call start a new request.
    pub(crate) fn reset_progress(&mut self) {
        self.is_synced = false;
    }

    /// Whether this watcher may get the last progress notification: not if it starts at a later revision.
    pub(crate) fn has_started(&self, id: i64) -> bool {
        self.watchers.contains_key(&id) && !self.starts.contains_key(&id)
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.store.hub.watchers.fetch_sub(self.watchers.len(), SeqCst);
        self.mailbox.close_all();
        self.store.hub.unregister(self.last.client);
    }
}
