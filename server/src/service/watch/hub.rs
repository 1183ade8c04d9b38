//! What all watches of a node share, and the task that matches new changes with their watchers.
//!
//! Only that task has the index of the watchers. Clients send it commands, so adding and removing any number of watchers blocks nobody.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::{AsyncRuntime, Instant, Select3};
use quorate::inside::{Moment, Platform};
use quorate::{Consistency, ReadError, StateRef, View, Work};
use quorate_kv::access::Login;

use super::cache::Cache;
use super::mailbox::Mailbox;
use super::matcher::Matcher;
use super::resume::Resumes;
use super::subscription::{Key, Subscription};
use crate::memory::Pool;
use crate::service::Store;

const CACHE_BYTES_MAX: usize = 16 << 20;
/// Most states that the task holds while it is behind. Each can keep layers of the store in memory.
const VIEWS_MAX: usize = 4;
/// While nothing is applied, the task looks this often whether there is a leader.
const LOOKS_EVERY: Duration = Duration::from_secs(1);
/// After so many looks without a leader, clients are told that there is none.
const LEADERLESS_MAX: u32 = 3;

/// See the module.
pub(crate) struct Hub {
    desk: Mutex<Desk>,
    pub(super) cache: Cache,
    pub(super) resumes: Resumes,
    /// The memory for watchers, and that for their runs.
    pub(super) watchers_memory: Pool,
    runs_memory: Pool,
    pub(super) watchers: AtomicUsize,
    /// The runs of all revisions up to this one are delivered.
    upto: AtomicU64,
    /// The revision of the users in the newest state that was read.
    users_revision: AtomicU64,
    is_leaderless: AtomicBool,
    has_ended: AtomicBool,
    /// The first revision with events while the history begins at revision 1. It takes a pass over the keys to find that out.
    pub(super) first_event_revision: OnceLock<u64>,
}

#[derive(Default)]
struct Desk {
    clients: BTreeMap<u64, Arc<Mailbox>>,
    last_client: u64,
    commands: VecDeque<Command>,
    is_running: bool,
    task: Option<Waker>,
}

enum Command {
    /// A watcher wants the changes from a revision on.
    Add(Arc<Subscription>, u64),
    Remove(Key),
    /// Removes all watchers of a client.
    Leave(u64),
    /// Tells when the runs up to a revision are delivered, also those of the watchers that were added before.
    Sync(u64, oneshot::Sender<()>),
    /// Unparks a watcher when the deletes up to a revision are swept.
    Unpark(Weak<Subscription>, u64),
}

/// How many watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Watching {
    pub(crate) streams: usize,
    pub(crate) watchers: usize,
    /// Watchers that need events which the cache does not have.
    pub(crate) slow: usize,
}

impl Hub {
    pub(crate) fn new(memory_bytes: usize) -> Self {
        let (cache_bytes, runs_bytes) = ((memory_bytes / 4).min(CACHE_BYTES_MAX), memory_bytes / 16);
        Self {
            desk: Mutex::default(),
            cache: Cache::new(cache_bytes),
            resumes: Resumes::default(),
            watchers_memory: Pool::new(memory_bytes - cache_bytes - runs_bytes),
            runs_memory: Pool::new(runs_bytes),
            watchers: AtomicUsize::default(),
            upto: AtomicU64::default(),
            users_revision: AtomicU64::default(),
            is_leaderless: AtomicBool::default(),
            has_ended: AtomicBool::default(),
            first_event_revision: OnceLock::new(),
        }
    }

    /// A client begins. It has to [leave](Self::leave).
    pub(super) fn enter(&self) -> (u64, Arc<Mailbox>) {
        let (mailbox, mut desk) = (Arc::new(Mailbox::new(self.runs_memory.empty())), self.desk());
        desk.last_client += 1;
        let client = desk.last_client;
        desk.clients.insert(client, mailbox.clone());
        (client, mailbox)
    }

    pub(super) fn leave(&self, client: u64) {
        let mut desk = self.desk();
        desk.clients.remove(&client);
        send(desk, Command::Leave(client));
    }

    /// Delivers the changes from a revision on to a watcher.
    pub(super) fn add<P: Platform>(&self, store: &Store<P>, subscription: Arc<Subscription>, from: u64) {
        let mut desk = self.desk();
        let starts = !std::mem::replace(&mut desk.is_running, true);
        send(desk, Command::Add(subscription, from));
        if starts {
            drop(P::Runtime::spawn(run(store.clone())));
        }
    }

    pub(super) fn remove(&self, key: Key) {
        send(self.desk(), Command::Remove(key));
    }

    /// Holds the runs of a watcher back until the pending delete of a revision is swept.
    pub(super) fn park(&self, subscription: &Arc<Subscription>, revision: u64) {
        subscription.mailbox.park(subscription.key.serial);
        send(self.desk(), Command::Unpark(Arc::downgrade(subscription), revision));
    }

    /// Waits until all watchers that were added have their runs up to a revision, but for those of their past. `false`: the node has stopped.
    pub(super) async fn sync(&self, revision: u64) -> bool {
        let (sender, synced) = oneshot::channel();
        send(self.desk(), Command::Sync(revision, sender));
        synced.await.is_ok()
    }

    /// Waits if the task has more commands than it carries out in a step. Otherwise clients that add and remove watchers could outrun it.
    pub(super) async fn wait_for_room(&self, step: Work) {
        if self.desk().commands.len() as u64 > step.rows {
            self.sync(0).await;
        }
    }

    pub(super) fn upto(&self) -> u64 {
        self.upto.load(SeqCst)
    }

    /// It is raised before any run of the same state is delivered.
    pub(super) fn users_revision(&self) -> u64 {
        self.users_revision.load(SeqCst)
    }

    pub(super) fn is_leaderless(&self) -> bool {
        self.is_leaderless.load(SeqCst)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(SeqCst)
    }

    pub(super) fn watching(&self) -> Watching {
        let (mailboxes, begins) = (self.mailboxes(), self.cache.begins());
        let slow = mailboxes.iter().map(|mailbox| mailbox.slow(begins)).sum();
        Watching { streams: mailboxes.len(), watchers: self.watchers.load(SeqCst), slow }
    }

    fn mailboxes(&self) -> Vec<Arc<Mailbox>> {
        self.desk().clients.values().cloned().collect()
    }

    fn call_all(&self) {
        self.mailboxes().iter().for_each(|mailbox| mailbox.call());
    }

    async fn commanded(&self) {
        poll_fn(|cx| {
            let mut desk = self.desk();
            desk.task = Some(cx.waker().clone());
            if desk.commands.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Whether nobody watches any more. The next watcher starts another task then.
    fn rests(&self) -> bool {
        let mut desk = self.desk();
        if !desk.clients.is_empty() {
            return false;
        }
        self.cache.clear();
        self.is_leaderless.store(false, SeqCst);
        *desk = Desk { last_client: desk.last_client, ..Desk::default() };
        true
    }

    fn end(&self) {
        self.has_ended.store(true, SeqCst);
        let mut desk = self.desk();
        (desk.is_running, desk.commands) = (false, VecDeque::new());
        drop(desk);
        self.call_all();
    }

    fn desk(&self) -> MutexGuard<'_, Desk> {
        self.desk.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Without a task there is nothing to do for it.
fn send(mut desk: MutexGuard<'_, Desk>, command: Command) {
    if desk.is_running {
        desk.commands.push_back(command);
        let task = desk.task.take();
        drop(desk);
        task.into_iter().for_each(Waker::wake);
    }
}

/// The task, from the first watcher until there is no client.
async fn run<P: Platform>(store: Store<P>) {
    let (hub, mut dispatcher, mut applied) = (store.hub(), Dispatcher::default(), store.node().applied());
    let (mut leaderless, mut looks_at) = (0, Moment::<P>::now() + LOOKS_EVERY);
    loop {
        // What cannot be read now is read with the next change, and a node whose store is damaged stops.
        let stepped = dispatcher.step(&store).await;
        if stepped == Ok(false) {
            P::yield_now().await;
            continue;
        }
        if hub.rests() {
            return;
        }
        let commanded = async { if stepped.is_ok() { hub.commanded().await } else { std::future::pending().await } };
        let is_led = match P::Runtime::select3(applied.changed(), commanded, P::Runtime::sleep_until(looks_at)).await {
            Select3::First(None) => return hub.end(),
            Select3::First(Some(_)) => true,
            Select3::Second(()) if Moment::<P>::now() < looks_at => continue,
            Select3::Second(()) | Select3::Third(()) => store.node().is_led(),
        };
        (leaderless, looks_at) = (if is_led { 0 } else { leaderless + 1 }, Moment::<P>::now() + LOOKS_EVERY);
        hub.is_leaderless.store(leaderless >= LEADERLESS_MAX, SeqCst);
        if leaderless == LEADERLESS_MAX {
            hub.call_all();
        }
    }
}

/// The state of the task.
#[derive(Default)]
struct Dispatcher {
    matcher: Matcher,
    syncs: Vec<(u64, oneshot::Sender<()>)>,
    /// The parked watchers, by the revision that they wait for.
    parked: BTreeMap<u64, Vec<Weak<Subscription>>>,
    /// While the matcher is behind, the newest state before each compaction, and the newest of all. A compaction that overtook the matcher would end
    /// all watchers, also those of quiet keys.
    views: VecDeque<View>,
}

impl Dispatcher {
    /// Does a bounded amount of work. Returns whether that was all.
    async fn step<P: Platform>(&mut self, store: &Store<P>) -> Result<bool, ReadError> {
        let (hub, step) = (store.hub(), store.options().budgets.step);
        let view = self.view_to_read(store.node().read(Consistency::Stale).await?)?;
        let mut events = Vec::new();
        let (is_done, users_revision) = view.query(|state| {
            let has_obeyed = self.obey(hub, quorate_kv::revision(state), step);
            self.unpark(state);
            (
                self.matcher.advance(state, store.options().budgets.matching(), Some(&mut events)) && has_obeyed,
                Login::read(state).revision,
            )
        })?;
        if hub.users_revision.fetch_max(users_revision, SeqCst) < users_revision {
            hub.call_all();
        }
        if !events.is_empty() {
            hub.cache.add(events);
        }
        if let Some(upto) = self.matcher.deliver(false) {
            hub.upto.fetch_max(upto, SeqCst);
            self.syncs.extract_if(.., |(revision, _)| *revision <= upto).for_each(|(_, sender)| _ = sender.send(()));
        }
        if view.query(|state| quorate_kv::revision(state))? < self.matcher.position().revision {
            self.views.pop_front();
        }
        Ok(is_done && self.views.is_empty())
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
        if self.views.len() >= VIEWS_MAX || self.views.back().map(compacted).transpose()? == Some(compacted(&newest)?) {
            self.views.pop_back();
        }
        self.views.push_back(newest);
        Ok(self.views[0].clone())
    }

    /// Carries out commands, each of which counts as a row. Returns whether there are no more.
    fn obey(&mut self, hub: &Hub, revision: u64, limit: Work) -> bool {
        for _ in 0..limit.rows {
            let Some(command) = hub.desk().commands.pop_front() else { return true };
            match command {
                Command::Add(subscription, from) => {
                    self.matcher.skip_to(from.min(revision + 1));
                    self.matcher.add(subscription, from..=u64::MAX);
                }
                Command::Remove(key) => drop(self.matcher.remove(key)),
                Command::Leave(client) => {
                    if self.matcher.any_of(client).and_then(|key| self.matcher.remove(key)).is_some() {
                        hub.desk().commands.push_back(Command::Leave(client));
                    }
                }
                Command::Sync(revision, sender) => self.syncs.push((revision, sender)),
                Command::Unpark(subscription, revision) => self.parked.entry(revision).or_default().push(subscription),
            }
        }
        false
    }
}

#[cfg(test)]
mod tests;
