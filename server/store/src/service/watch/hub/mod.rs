//! The state that all watches of a node share, and the task that matches new changes to watchers.
//!
//! Only that task owns the watcher index. Clients send it commands, so adding and removing watchers blocks nobody.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::{AsyncRuntime, Instant, Select3};
use quorate::inside::{Moment, Runtime};
use quorate::{Consistency, ReadError, Reason, StateRef, View, Work};
use quorate_core::probe;
use quorate_kv::auth::AuthStatus;

use super::cache::EventCache;
use super::catch_up::CatchUpQueue;
use super::mailbox::Mailbox;
use super::matcher::Matcher;
use super::subscription::{Subscription, WatcherKey};
use crate::service::Service;
use crate::service::memory::{MemoryAccount, MemoryKind, MemoryPool, Reservation};
use crate::sync::{AtomicBool, AtomicU64, AtomicUsize, Mutex, MutexGuard, lock};
use crate::tuning::WATCH;

/// While nothing is applied, the task checks for a leader at this interval.
const LEADER_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The cache of events takes at most this fraction of the memory of clients.
const CACHE_DIVISOR: usize = 40;

pub(crate) struct WatchHub {
    state: Mutex<HubState>,
    pub(super) cache: EventCache,
    pub(super) catch_up: CatchUpQueue,
    _cache_memory: Reservation,
    pub(super) watchers: AtomicUsize,
    /// The runs of all revisions up to this one are delivered.
    up_to: AtomicU64,
    /// The auth revision of the newest state that was read.
    auth_revision: AtomicU64,
    is_leaderless: AtomicBool,
    is_stopped: AtomicBool,
    /// The first revision with events, while the history starts at revision 1. Finding it takes a scan of the keys.
    pub(super) first_event_revision: OnceLock<u64>,
}

#[derive(Default)]
struct HubState {
    clients: BTreeMap<u64, Arc<Mailbox>>,
    last_client: u64,
    commands: VecDeque<HubCommand>,
    is_running: bool,
    task: Option<Waker>,
    swept: Option<SweptView>,
}

/// The view in which the last watched sweep had just ended. Its watchers could not read earlier, and a compaction that
/// has waited for the sweep removes their events after a short delay.
struct SweptView {
    view: View,
    expires: Moment,
}

enum HubCommand {
    /// Adds a watcher for the changes from a revision on.
    Add(Arc<Subscription>, u64),
    Remove(WatcherKey),
    /// Removes all watchers of a client.
    Unregister(u64),
    /// Signals when the runs up to a revision are delivered, including those of watchers added earlier.
    Sync(u64, oneshot::Sender<()>),
    /// Unparks a watcher when the deletes up to a revision are swept.
    Unpark(Weak<Subscription>, u64),
}

/// Counts for the watch metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WatchStats {
    pub(crate) streams: usize,
    pub(crate) watchers: usize,
    /// Watchers that need events which are not cached.
    pub(crate) slow: usize,
}

impl WatchHub {
    pub(crate) fn new(pool: &MemoryPool) -> Self {
        let cache_bytes = (pool.size().bytes() / CACHE_DIVISOR).min(WATCH.cache_bytes_max.get());
        let mut cache_memory = pool.account().empty(MemoryKind::Connections);
        cache_memory.force(cache_bytes);
        Self {
            state: Mutex::default(),
            cache: EventCache::new(cache_bytes),
            catch_up: CatchUpQueue::default(),
            _cache_memory: cache_memory,
            watchers: AtomicUsize::default(),
            up_to: AtomicU64::default(),
            auth_revision: AtomicU64::default(),
            is_leaderless: AtomicBool::default(),
            is_stopped: AtomicBool::default(),
            first_event_revision: OnceLock::new(),
        }
    }

    /// Registers a client, which must [unregister](Self::unregister) later.
    pub(super) fn register(&self, memory: &MemoryAccount) -> (u64, Arc<Mailbox>) {
        let mailbox = Arc::new(Mailbox::new(memory.empty(MemoryKind::Connections)));
        let mut state = lock(&self.state);
        state.last_client += 1;
        let client = state.last_client;
        state.clients.insert(client, mailbox.clone());
        (client, mailbox)
    }

    pub(super) fn unregister(&self, client: u64) {
        let mut state = lock(&self.state);
        state.clients.remove(&client);
        send(state, HubCommand::Unregister(client));
    }

    /// Delivers the changes from revision `from` on to a watcher.
    pub(super) fn add(&self, store: &Service, subscription: Arc<Subscription>, from: u64) {
        let mut state = lock(&self.state);
        let starts = !std::mem::replace(&mut state.is_running, true);
        send(state, HubCommand::Add(subscription, from));
        if starts {
            drop(Runtime::spawn(run(store.clone())));
        }
    }

    pub(super) fn remove(&self, key: WatcherKey) {
        send(lock(&self.state), HubCommand::Remove(key));
    }

    /// Holds back a watcher's runs until the pending delete of `revision` is swept.
    pub(super) fn park(&self, subscription: &Arc<Subscription>, revision: u64) {
        subscription.mailbox.park(subscription.key.serial);
        send(lock(&self.state), HubCommand::Unpark(Arc::downgrade(subscription), revision));
    }

    /// See [`SweptView`].
    pub(super) fn swept_view(&self) -> Option<View> {
        lock(&self.state).swept.as_ref().map(|swept| swept.view.clone())
    }

    /// Waits until all watchers have their runs up to `revision`, apart from catch-up. `false` if the node has stopped.
    pub(super) async fn sync(&self, revision: u64) -> bool {
        let (sender, synced) = oneshot::channel();
        send(lock(&self.state), HubCommand::Sync(revision, sender));
        synced.await.is_ok()
    }

    /// Backpressure: waits if more commands are queued than the task handles in a step, so clients cannot outrun it.
    pub(super) async fn wait_for_capacity(&self, step: Work) {
        if lock(&self.state).commands.len() as u64 > step.rows {
            probe!("watch: a new watcher waits for the commands of the hub");
            self.sync(0).await;
        }
    }

    pub(super) fn up_to(&self) -> u64 {
        self.up_to.load(SeqCst)
    }

    /// Raised before any run of the same state is delivered.
    pub(super) fn auth_revision(&self) -> u64 {
        self.auth_revision.load(SeqCst)
    }

    pub(super) fn is_leaderless(&self) -> bool {
        self.is_leaderless.load(SeqCst)
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(SeqCst)
    }

    pub(super) fn stats(&self) -> WatchStats {
        let mailboxes = self.mailboxes();
        let cache_start = self.cache.start();
        let slow = mailboxes.iter().map(|mailbox| mailbox.slow(cache_start)).sum();
        WatchStats { streams: mailboxes.len(), watchers: self.watchers.load(SeqCst), slow }
    }

    fn mailboxes(&self) -> Vec<Arc<Mailbox>> {
        lock(&self.state).clients.values().cloned().collect()
    }

    fn notify_all(&self) {
        for mailbox in &self.mailboxes() {
            mailbox.notify();
        }
    }

    async fn wait_for_command(&self) {
        poll_fn(|cx| {
            let mut state = lock(&self.state);
            state.task = Some(cx.waker().clone());
            if state.commands.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Returns whether no client is left. The next watcher then starts a new task.
    fn stop_if_idle(&self) -> bool {
        let mut state = lock(&self.state);
        if !state.clients.is_empty() {
            return false;
        }
        self.cache.clear();
        self.is_leaderless.store(false, SeqCst);
        *state = HubState { last_client: state.last_client, ..HubState::default() };
        true
    }

    fn stop(&self) {
        self.is_stopped.store(true, SeqCst);
        let mut state = lock(&self.state);
        state.is_running = false;
        state.commands = VecDeque::new();
        state.swept = None;
        drop(state);
        self.notify_all();
    }
}

/// Drops the command if the task is not running.
fn send(mut state: MutexGuard<'_, HubState>, command: HubCommand) {
    if state.is_running {
        state.commands.push_back(command);
        let task = state.task.take();
        drop(state);
        if let Some(waker) = task {
            waker.wake();
        }
    }
}

/// The hub's task. It runs from the first watcher until no client is left.
async fn run(store: Service) {
    let hub = &store.hub;
    let mut dispatcher = Dispatcher::default();
    let mut applied = store.node().applied();
    let mut leaderless = 0;
    let mut poll_at = Moment::now() + LEADER_POLL_INTERVAL;
    loop {
        // A failed read is retried at the next change. A node whose index is corrupt stops.
        let stepped = dispatcher.step(&store).await;
        if stepped == Ok(false) {
            Runtime::yield_now().await;
            continue;
        }
        if hub.stop_if_idle() {
            return;
        }
        let has_command =
            async { if stepped.is_ok() { hub.wait_for_command().await } else { std::future::pending().await } };
        let timer = Runtime::sleep_until(poll_at);
        let has_leader = match Runtime::select3(applied.changed(), has_command, timer).await {
            Select3::First(None) => return hub.stop(),
            Select3::First(Some(_)) => true,
            Select3::Second(()) if Moment::now() < poll_at => continue,
            Select3::Second(()) | Select3::Third(()) => store.node().has_leader(),
        };
        leaderless = if has_leader { 0 } else { leaderless + 1 };
        poll_at = Moment::now() + LEADER_POLL_INTERVAL;
        hub.is_leaderless.store(WATCH.leaderless_checks_max.is_reached_by(leaderless), SeqCst);
        if leaderless == WATCH.leaderless_checks_max.get() {
            hub.notify_all();
        }
    }
}

/// The state of the hub's task.
#[derive(Default)]
struct Dispatcher {
    matcher: Matcher,
    syncs: Vec<(u64, oneshot::Sender<()>)>,
    /// The parked watchers, by the revision that they wait for.
    parked: BTreeMap<u64, Vec<Weak<Subscription>>>,
    /// While the matcher is behind: the newest view before each compaction, and the newest overall. A compaction that
    /// overtook the matcher would cancel all watchers, even those of idle keys.
    views: VecDeque<View>,
    /// Whether the hub has a [`SweptView`].
    has_swept_view: bool,
}

impl Dispatcher {
    /// Does a bounded amount of work. Returns whether none is left.
    async fn step(&mut self, store: &Service) -> Result<bool, ReadError> {
        let hub = &store.hub;
        let step = store.options().budgets.step;
        let view = self.view_to_read(store.node().read(Consistency::Stale).await?)?;
        self.update_swept_view(hub, &view)?;
        // The term in a response must not be older than its events. An error recurs in the query below.
        drop(store.observe_cutover(&view));
        let mut events = Vec::new();
        let position = self.matcher.position();
        let matched = view.query(|state| {
            let is_drained = self.run_commands(hub, quorate_kv::revision(state), step);
            self.unpark(state);
            let is_matched = self.matcher.advance(state, store.options().budgets.matching(), Some(&mut events));
            (is_matched && is_drained, AuthStatus::read(state).revision)
        });
        let (is_done, auth_revision) = match matched {
            Err(ReadError(Reason::Corrupt(_))) if self.matcher.position() > position => {
                // The next step delivers these runs.
                self.matcher.match_all_since(position);
                return Ok(false);
            }
            matched => matched?,
        };
        if hub.auth_revision.fetch_max(auth_revision, SeqCst) < auth_revision {
            hub.notify_all();
        }
        if !events.is_empty() {
            hub.cache.add(events);
        }
        if let Some(up_to) = self.matcher.deliver(false) {
            hub.up_to.fetch_max(up_to, SeqCst);
            for (_, sender) in self.syncs.extract_if(.., |(revision, _)| *revision <= up_to) {
                _ = sender.send(());
            }
        }
        if view.query(|state| quorate_kv::revision(state))? < self.matcher.position().main {
            self.views.pop_front();
        }
        Ok(is_done && self.views.is_empty())
    }

    /// A newer view replaces the older one: a watcher that still needs the older view is behind by a whole sweep.
    fn update_swept_view(&mut self, hub: &WatchHub, view: &View) -> Result<(), ReadError> {
        if view.query(|state| self.matcher.take_swept(state))? {
            let swept = SweptView { view: view.clone(), expires: Moment::now() + WATCH.swept_view_lifetime.get() };
            let _replaced = lock(&hub.state).swept.replace(swept);
            self.has_swept_view = true;
        } else if self.has_swept_view {
            let expired = lock(&hub.state).swept.take_if(|swept| swept.expires <= Moment::now());
            self.has_swept_view = !WATCH.swept_view_lifetime.record(expired.is_some());
        }
        Ok(())
    }

    fn unpark(&mut self, state: &dyn StateRef) {
        if self.parked.is_empty() {
            return;
        }
        let oldest = quorate_kv::pending_deletes(state, 0).first().map(|delete| delete.revision);
        let waiting = self.parked.split_off(&oldest.unwrap_or_else(|| quorate_kv::revision(state) + 1));
        for subscription in std::mem::replace(&mut self.parked, waiting).values().flatten().filter_map(Weak::upgrade) {
            subscription.mailbox.unpark(subscription.key.serial);
        }
    }

    fn view_to_read(&mut self, newest: View) -> Result<View, ReadError> {
        let compacted = |view: &View| view.query(|state| quorate_kv::compacted(state));
        let is_full = WATCH.views_max.is_reached_by(self.views.len());
        if is_full || self.views.back().map(compacted).transpose()? == Some(compacted(&newest)?) {
            self.views.pop_back();
        }
        self.views.push_back(newest);
        Ok(self.views[0].clone())
    }

    /// Executes commands, each of which counts as a row. Returns whether the queue is empty.
    fn run_commands(&mut self, hub: &WatchHub, revision: u64, limit: Work) -> bool {
        for _ in 0..limit.rows {
            let Some(command) = lock(&hub.state).commands.pop_front() else { return true };
            match command {
                HubCommand::Add(subscription, from) => {
                    self.matcher.skip_to(from.min(revision + 1));
                    self.matcher.add(subscription, from..=u64::MAX);
                }
                HubCommand::Remove(key) => drop(self.matcher.remove(key)),
                HubCommand::Unregister(client) => {
                    if self.matcher.any_of(client).and_then(|key| self.matcher.remove(key)).is_some() {
                        lock(&hub.state).commands.push_back(HubCommand::Unregister(client));
                    }
                }
                HubCommand::Sync(revision, sender) => self.syncs.push((revision, sender)),
                HubCommand::Unpark(watcher, revision) => {
                    self.matcher.await_sweep(revision);
                    self.parked.entry(revision).or_default().push(watcher);
                }
            }
        }
        false
    }
}

#[cfg(test)]
crate::sync::without_shuttle!(
    mod tests;
);
