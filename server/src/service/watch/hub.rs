//! The newest events of a node, read once for all who watch.
//!
//! ```text
//! applied ─► task: reads what is new ─► ring of recent events ◄─ clients read, each from its place on
//!                                  └──► index of the keys ─► marks: "here is something for you", and a wake-up
//! ```
//!
//! The ring has the events of whole revisions, and forgets the oldest ones. Nothing waits in it for anybody: who is slower than the ring reads the
//! history instead.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Select2};
use quorate::Consistency;
use quorate::inside::Platform;
use quorate_kv::access::Login;
use quorate_kv::api::Event;
use quorate_kv::{Events, Refusal, Span};

use super::index::Index;
use crate::service::{Error, Store};

/// So many bytes of events are read at once, and so many are in the ring, with the last ones read in any case.
pub(super) const READ_BYTES_MAX: usize = 1 << 20;
const RING_BYTES_MAX: usize = 16 << 20;
/// While nothing is applied, the task looks this often whether there is a leader.
const LOOKS_EVERY: Duration = Duration::from_secs(1);
/// After so many looks without a leader, clients are told that there is none.
const LEADERLESS_MAX: u32 = 3;

/// See the module. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct Hub {
    ring: Arc<Mutex<Ring>>,
}

#[derive(Default)]
struct Ring {
    /// The events of all revisions after `after`, up to `upto`.
    batches: VecDeque<Arc<Events>>,
    bytes: usize,
    after: u64,
    upto: u64,
    /// Who follows the ring: a client and the number of its watcher.
    index: Index<(u64, i64)>,
    clients: BTreeMap<u64, Client>,
    last_client: u64,
    task: TaskState,
    /// Looks without a leader.
    leaderless: u32,
    /// The revision of the users in the newest state that was read.
    rights: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TaskState {
    #[default]
    Idle,
    Runs,
    /// The node has stopped.
    Ended,
}

#[derive(Default)]
struct Client {
    /// Its watchers for which there is something, and since which revision.
    marks: BTreeMap<i64, u64>,
    /// The watcher that was served last: the others come first.
    served: i64,
    /// How many watchers it has, with those that do not follow the ring.
    watchers: usize,
    /// Whether rights have changed since it looked at its own.
    is_in_doubt: bool,
    waker: Option<Waker>,
}

/// How many watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Watching {
    pub(crate) streams: usize,
    pub(crate) watchers: usize,
    /// Watchers that need events which the ring does not have.
    pub(crate) slow: usize,
}

/// A watcher for which there is something.
pub(super) struct Marked {
    pub(super) id: i64,
    /// Nothing for it happened before this revision.
    pub(super) since: u64,
    /// What happened since then, to all; `None` if the ring does not go back that far.
    pub(super) batches: Option<Vec<Arc<Events>>>,
}

/// Why a client is woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    /// There are events, or rights have changed.
    Events,
    /// There has been no leader for some time.
    NoLeader,
    /// The node has stopped.
    Ended,
}

impl Hub {
    fn lock(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins to read events, if nobody has watched until now. The ring begins after this revision then.
    pub(super) fn start<P: Platform>(&self, store: &Store<P>, revision: u64) {
        {
            let mut ring = self.lock();
            if ring.task != TaskState::Idle {
                return;
            }
            (ring.task, ring.after, ring.upto) = (TaskState::Runs, revision, revision);
        }
        drop(P::Runtime::spawn(run(store.clone())));
    }

    /// Reads what is new. Whoever does it, does it for all.
    pub(super) async fn advance<P: Platform>(&self, store: &Store<P>) -> Result<(), Error> {
        loop {
            let view = store.node().read(Consistency::Stale).await?;
            let upto = self.lock().upto;
            let (current, rights, events) = view.query(|state| {
                let current = quorate_kv::revision(state);
                let events = (current > upto).then(|| quorate_kv::events(state, upto + 1, READ_BYTES_MAX));
                (current, Login::read(state).revision, events)
            })?;
            // Before any event of this state can be taken.
            self.lock().note_rights(rights);
            match events {
                None => return Ok(()),
                Some(Ok(events)) => self.lock().push(upto, events),
                Some(Err(Refusal::Compacted)) => self.lock().skip_to(upto, current),
                Some(Err(refusal)) => return Err(refusal.into()),
            }
        }
    }

    /// A client begins. It has to [leave](Self::leave).
    pub(super) fn enter(&self) -> u64 {
        let mut ring = self.lock();
        ring.last_client += 1;
        let client = ring.last_client;
        ring.clients.insert(client, Client::default());
        client
    }

    pub(super) fn leave<'a>(&self, client: u64, watchers: impl Iterator<Item = (i64, &'a Span)>) {
        let mut ring = self.lock();
        ring.clients.remove(&client);
        watchers.for_each(|(id, span)| ring.index.remove(span, &(client, id)));
    }

    /// A client has so many watchers now.
    pub(super) fn note_watchers(&self, client: u64, watchers: usize) {
        if let Some(client) = self.lock().clients.get_mut(&client) {
            client.watchers = watchers;
        }
    }

    pub(super) fn watching(&self) -> Watching {
        let ring = self.lock();
        let watchers: usize = ring.clients.values().map(|client| client.watchers).sum();
        // A client that reads nothing does not learn that the ring has left its watchers behind.
        let marks = ring.clients.values().flat_map(|client| client.marks.values());
        let overtaken = marks.filter(|since| **since <= ring.after).count();
        let slow = watchers.saturating_sub(ring.index.all().count()) + overtaken;
        Watching { streams: ring.clients.len(), watchers, slow }
    }

    /// Lets a watcher follow the ring, if that goes back to the next revision that it wants.
    pub(super) fn follow(&self, client: u64, id: i64, span: &Span, next: u64) -> bool {
        let mut ring = self.lock();
        if next <= ring.after {
            return false;
        }
        ring.index.add(span.clone(), (client, id));
        if next <= ring.upto {
            ring.mark(client, id, next);
        }
        true
    }

    pub(super) fn unfollow(&self, client: u64, id: i64, span: &Span) {
        let mut ring = self.lock();
        ring.index.remove(span, &(client, id));
        if let Some(client) = ring.clients.get_mut(&client) {
            client.marks.remove(&id);
        }
    }

    /// Marks a watcher again, which has not taken everything.
    pub(super) fn mark(&self, client: u64, id: i64, since: u64) {
        self.lock().mark(client, id, since);
    }

    /// The next watcher of a client for which there is something.
    pub(super) fn next_mark(&self, client: u64) -> Option<Marked> {
        let mut ring = self.lock();
        let marked = ring.clients.get_mut(&client)?;
        let next = marked.marks.range(marked.served.saturating_add(1)..).next().or_else(|| marked.marks.iter().next());
        let (id, since) = next.map(|(id, since)| (*id, *since))?;
        marked.marks.remove(&id);
        marked.served = id;
        let has_all = since > ring.after;
        let first = ring.batches.partition_point(|batch| batch.upto < since);
        let batches = has_all.then(|| ring.batches.range(first..).cloned().collect());
        Some(Marked { id, since, batches })
    }

    /// Whether rights have changed since the last call. Events that were taken before this call may be later than that change.
    pub(super) fn takes_doubt(&self, client: u64) -> bool {
        self.lock().clients.get_mut(&client).is_some_and(|client| std::mem::take(&mut client.is_in_doubt))
    }

    /// The revision up to which the ring has everything; `None` if there is something for this client.
    pub(super) fn all_seen(&self, client: u64) -> Option<u64> {
        let ring = self.lock();
        ring.clients.get(&client).filter(|client| client.marks.is_empty()).map(|_| ring.upto)
    }

    /// The revision up to which the ring has everything.
    pub(super) fn upto(&self) -> u64 {
        self.lock().upto
    }

    /// Waits until there is something for a client.
    pub(super) async fn called(&self, client: u64, needs_leader: bool) -> Call {
        poll_fn(|context| {
            let mut ring = self.lock();
            let (task, is_leaderless) = (ring.task, ring.leaderless >= LEADERLESS_MAX);
            let Some(client) = ring.clients.get_mut(&client) else { return Poll::Ready(Call::Ended) };
            if task == TaskState::Ended {
                return Poll::Ready(Call::Ended);
            }
            if needs_leader && is_leaderless {
                return Poll::Ready(Call::NoLeader);
            }
            if !client.marks.is_empty() || client.is_in_doubt {
                return Poll::Ready(Call::Events);
            }
            client.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }

    /// Forgets everything if nobody watches any more. Returns whether it did.
    fn rests(&self) -> bool {
        let mut ring = self.lock();
        let rests = ring.clients.is_empty();
        if rests {
            *ring = Ring { last_client: ring.last_client, ..Ring::default() };
        }
        rests
    }

    /// Counts a look for a leader.
    fn look(&self, is_led: bool) {
        let mut ring = self.lock();
        ring.leaderless = if is_led { 0 } else { ring.leaderless.saturating_add(1) };
        if ring.leaderless == LEADERLESS_MAX {
            ring.wake_all();
        }
    }

    fn end(&self) {
        let mut ring = self.lock();
        ring.task = TaskState::Ended;
        ring.wake_all();
    }
}

impl Ring {
    fn mark(&mut self, client: u64, id: i64, since: u64) {
        let Some(client) = self.clients.get_mut(&client) else { return };
        let mark = client.marks.entry(id).or_insert(since);
        *mark = since.min(*mark);
        if let Some(waker) = client.waker.take() {
            waker.wake();
        }
    }

    /// Adds the events after a revision, unless somebody else was faster.
    fn push(&mut self, after: u64, events: Events) {
        if after != self.upto {
            return;
        }
        for event in &events.events {
            let Some(kv) = &event.kv else { continue };
            for (client, id) in self.index.of(&kv.key).copied().collect::<Vec<_>>() {
                self.mark(client, id, kv.mod_revision.unsigned_abs());
            }
        }
        self.upto = events.upto;
        self.bytes += size(&events);
        self.batches.push_back(events.into());
        while self.bytes > RING_BYTES_MAX && self.batches.len() > 1 {
            let Some(oldest) = self.batches.pop_front() else { return };
            self.bytes -= size(&oldest);
            self.after = oldest.upto;
        }
    }

    /// The node has got a state whose history begins later than the next revision. Everybody who follows has to look for himself.
    fn skip_to(&mut self, upto: u64, current: u64) {
        if upto != self.upto {
            return;
        }
        self.batches.clear();
        (self.bytes, self.after, self.upto) = (0, current, current);
        for (client, id) in self.index.all().copied().collect::<Vec<_>>() {
            self.mark(client, id, upto + 1);
        }
    }

    fn note_rights(&mut self, revision: u64) {
        if revision > self.rights {
            self.rights = revision;
            self.clients.values_mut().for_each(|client| client.is_in_doubt = true);
            self.wake_all();
        }
    }

    fn wake_all(&mut self) {
        self.clients.values_mut().filter_map(|client| client.waker.take()).for_each(Waker::wake);
    }
}

/// The task that reads for all.
async fn run<P: Platform>(store: Store<P>) {
    let mut applied = store.node().applied();
    loop {
        match P::Runtime::select2(applied.changed(), P::Runtime::sleep(LOOKS_EVERY)).await {
            Select2::First(None) => return store.hub().end(),
            Select2::First(Some(_)) => {
                store.hub().look(true);
                // What cannot be read now is read with the next change, and a node whose store is damaged stops.
                drop(store.hub().advance(&store).await);
            }
            Select2::Second(()) => store.hub().look(store.node().is_led()),
        }
        if store.hub().rests() {
            return;
        }
    }
}

fn size(events: &Events) -> usize {
    events.events.iter().map(event_size).sum()
}

/// About the bytes of an event.
pub(super) fn event_size(event: &Event) -> usize {
    let kvs = event.kv.iter().chain(&event.prev_kv);
    32 + kvs.map(|kv| 32 + kv.key.len() + kv.value.len()).sum::<usize>()
}
