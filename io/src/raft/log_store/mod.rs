//! The Raft log (WAL): openraft's log storage, in segment files or in memory.
//!
//! Appends return immediately and are readable at once. A dedicated `worker` makes them durable in batches: the next
//! batch accumulates while one is being synced (group commit), and an idle log writes a single append without delay.
//! `save_vote` waits for its flush, which also makes all earlier records durable. `committed`, `truncate` and `purge`
//! records are only queued, as is the news that the candidate of a durable vote has won.

mod force_new_cluster;
mod mark;
mod open;
mod reader;
mod repair;
mod scrub;
mod slow_disk;
mod sync_meter;
#[cfg(test)]
mod tests;
mod timeline;
mod usage;
mod worker;

use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Debug};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use openraft::OptionalSend;
use openraft::async_runtime::watch::{WatchReceiver, WatchSender};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::WatchSenderOf;
use openraft_rt::AsyncRuntime;
use quorate_core::disk::Wake;
use quorate_core::log::mark::LogMark;
use quorate_core::log::record::{Base, Record};
use quorate_core::log::writer::{Flush, LogOptions, RecordLocation};
use quorate_core::process::Promises;
use quorate_core::{LogId, Vote, probe};

use self::mark::MarkWriter;
use self::repair::LogRepair;
use self::sync_meter::SyncMeter;
use self::timeline::LogTimeline;
use self::worker::SegmentPin;
use crate::disk::jobs::Jobs;
use crate::disk::panic::WorkerPanic;
use crate::platform::{DynWake, Instant, Moment, Runtime};
use crate::raft::types::{Types, entry_from, log_id_from, log_id_to, raft, vote_from};
use crate::sync::first_error::FirstError;
use crate::sync::lock;
use crate::sync::timings::{Histogram, Timings};
use crate::tuning::storage::LOG_STORE;

pub(crate) use mark::read_mark;
pub use open::{LogDir, OpenError, OpenedLog, open};
pub(crate) use open::{LogSummary, peek, scan_dir};
pub use reader::LogReader;
pub(crate) use scrub::LogScrubStep;
pub(crate) use usage::LogSize;

/// The settings of the Raft log (WAL).
#[derive(Clone, Copy, Debug)]
pub struct LogConfig {
    /// Segment and batch sizes.
    pub options: LogOptions,
    /// The size of the cache of the newest durable entries, in command bytes. It holds at most 8,192 of them. Older
    /// entries are read from their segment.
    pub cache_bytes: usize,
    /// How long the log must be idle before its last batch is sealed.
    pub seal_after: Duration,
    /// The approximate limit of one read, in command bytes.
    pub read_bytes_max: usize,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            options: LogOptions::default(),
            cache_bytes: 8 << 20,
            seal_after: Duration::from_millis(10),
            read_bytes_max: 1 << 20,
        }
    }
}

/// Waits for a record to become durable.
enum FlushWaiter {
    Append(IOFlushed<Types>),
    Record(futures_channel::oneshot::Sender<io::Result<()>>),
}

impl FlushWaiter {
    fn notify(self, result: io::Result<()>) {
        match self {
            Self::Append(callback) => callback.io_completed(result),
            // The caller may have been cancelled; the record is durable regardless.
            Self::Record(sender) => drop(sender.send(result)),
        }
    }
}

/// Why the log has failed. Callers get it as an [`io::Error`], which cannot be cloned.
enum LogFailure {
    Io { kind: io::ErrorKind, message: String },
    Panic(WorkerPanic),
}

impl From<&io::Error> for LogFailure {
    fn from(error: &io::Error) -> Self {
        Self::Io { kind: error.kind(), message: error.to_string() }
    }
}

impl From<&LogFailure> for io::Error {
    fn from(failure: &LogFailure) -> Self {
        match failure {
            LogFailure::Io { kind, message } => Self::new(*kind, message.as_str()),
            LogFailure::Panic(panic) => Self::other(panic.clone()),
        }
    }
}

/// One entry of the log.
struct EntrySlot {
    id: LogId,
    ticket: u64,
    /// The approximate size, in memory or on disk.
    size: usize,
    /// The cumulative size up to and including this entry. Only differences between slots are meaningful.
    end: u64,
    /// The location on disk, once the entry is durable.
    location: Option<RecordLocation>,
}

impl EntrySlot {
    /// The cumulative size of the preceding entries.
    fn start(&self) -> u64 {
        self.end - self.size as u64
    }
}

/// A rough size: commands dominate.
fn entry_bytes(entry: &raft::Entry) -> usize {
    match &entry.payload {
        raft::Payload::Normal(command) => command.bytes.len() + 64,
        _ => 256,
    }
}

/// The log's current content, durable or not.
///
/// `slots` is in the order of the tickets. Its durable entries are a prefix, its cached entries are a suffix, and each
/// entry is in at least one of the two. The byte counters are sums of the slots' sizes.
struct LogStoreState {
    vote: Option<Vote>,
    /// The term of the last durable vote.
    durable_term: u64,
    /// When `vote` became durable, or the log was opened. `None` while it is being synced.
    vote_saved_at: Option<Moment>,
    committed: Option<LogId>,
    /// What consensus knows to be committed, and so applies. Behind `committed` only after [`LogStore::defer_replay`].
    applicable: Option<LogId>,
    purged: Option<LogId>,
    /// Consecutive entries after `purged`.
    slots: VecDeque<EntrySlot>,
    /// How many slots from the front are durable.
    durable: usize,
    /// The entries of the last slots, including all that are not durable.
    cache: VecDeque<raft::Entry>,
    cached_bytes: usize,
    /// The size of all entries.
    bytes: usize,
    /// The size of the entries that are not durable yet.
    unflushed_bytes: usize,
    /// Records that the worker has not taken yet, each with its waiter.
    inbox: Vec<(Record, Option<FlushWaiter>)>,
    /// Ticket of the last record.
    last_ticket: u64,
    seal: bool,
    probe: bool,
    closing: bool,
    /// The first I/O error or panic. After it, nothing is written or reported as durable.
    failed: FirstError<LogFailure>,
    /// The readable segments. Files are opened only for a read: a log may have more segments than the open file limit.
    segments: BTreeMap<u64, SegmentPin>,
    repair: LogRepair,
    /// The last durable batch, for the next update of the mark.
    mark: LogMark,
}

impl LogStoreState {
    /// The state of a recovered log: all `slots` are on disk and none is cached.
    fn recovered(base: &Base, mut slots: VecDeque<EntrySlot>, segments: BTreeMap<u64, SegmentPin>) -> Self {
        let mut bytes = 0;
        for slot in &mut slots {
            bytes += slot.size;
            slot.end = bytes as u64;
        }
        Self {
            vote: base.vote,
            durable_term: base.vote.map_or(0, |vote| vote.term),
            vote_saved_at: Some(Moment::now()),
            committed: base.committed,
            applicable: base.committed,
            purged: base.purged,
            durable: slots.len(),
            cache: VecDeque::new(),
            bytes,
            slots,
            cached_bytes: 0,
            unflushed_bytes: 0,
            inbox: Vec::new(),
            last_ticket: 0,
            seal: false,
            probe: false,
            closing: false,
            failed: FirstError::default(),
            segments,
            repair: LogRepair::default(),
            mark: LogMark::default(),
        }
    }

    /// Takes constant time. The worker calls this before it writes, and before it reports anything as durable.
    fn assert_invariants(&self) {
        let len = self.slots.len();
        assert!(self.durable <= len && self.cache.len() <= len, "only entries of the log are durable or cached");
        assert!(self.evicted() <= self.durable, "an entry stays cached until it is durable");
        assert_eq!(self.bytes, self.bytes_from(0), "the log's size is that of its entries");
        assert_eq!(self.cached_bytes, self.bytes_from(self.evicted()), "the cache's size is that of its entries");
        assert_eq!(self.unflushed_bytes, self.bytes_from(self.durable), "the backlog's size is that of its entries");
    }

    /// The size of the slots from this position on.
    fn bytes_from(&self, position: usize) -> usize {
        let ends = self.slots.get(position).zip(self.slots.back());
        ends.map_or(0, |(first, last)| (last.end - first.start()) as usize)
    }

    /// Extends the durable prefix by the entries of a completed flush.
    fn mark_durable(&mut self, flush: &Flush) {
        for (ticket, id, location) in &flush.placed {
            // The entry may have been purged, or truncated and replaced, so match by ticket.
            let Some(slot) = self.slots.get_mut(self.durable).filter(|slot| slot.ticket == *ticket) else { continue };
            assert_eq!(slot.id, *id, "a ticket belongs to one entry");
            slot.location = Some(*location);
            self.unflushed_bytes -= slot.size;
            self.durable += 1;
        }
        let next = self.slots.get(self.durable);
        assert!(next.is_none_or(|slot| slot.ticket > flush.through), "a flush has written all that it acknowledges");
    }

    fn last(&self) -> Option<LogId> {
        self.slots.back().map(|slot| slot.id).or(self.purged)
    }

    fn first_index(&self) -> u64 {
        self.slots.front().map_or(0, |slot| slot.id.index)
    }

    /// The id at `index`; the last purged id if that entry was purged.
    fn id_at(&self, index: u64) -> Option<LogId> {
        match self.purged {
            Some(purged) if index <= purged.index => Some(purged),
            _ => {
                let at = usize::try_from(index.checked_sub(self.first_index())?).ok()?;
                self.slots.get(at).map(|slot| slot.id)
            }
        }
    }

    /// A purge counts before its record is synced: openraft purges only up to a snapshot, and a snapshot is reported
    /// only once the log has synced its last entry or a record of it.
    fn durable_id(&self) -> Option<LogId> {
        match self.durable.checked_sub(1) {
            Some(last) => self.slots.get(last).map(|slot| slot.id),
            None => self.purged,
        }
    }

    fn push(&mut self, record: Record, waiter: Option<FlushWaiter>) -> u64 {
        self.inbox.push((record, waiter));
        self.last_ticket += 1;
        self.last_ticket
    }

    fn failure(&self) -> Option<io::Error> {
        self.failed.get().map(io::Error::from)
    }

    fn check(&self) -> io::Result<()> {
        let closed = || self.closing.then(|| io::Error::new(io::ErrorKind::BrokenPipe, "the log store is closed"));
        self.failure().or_else(closed).map_or(Ok(()), Err)
    }

    /// Subtracts a slot that was removed at either end from the cache and the byte counters.
    fn subtract(&mut self, slot: &EntrySlot, was_durable: bool) {
        let is_entry = |entry: &mut raft::Entry| entry.log_id.index == slot.id.index;
        if self.cache.pop_front_if(is_entry).or_else(|| self.cache.pop_back_if(is_entry)).is_some() {
            self.cached_bytes -= slot.size;
        }
        self.bytes -= slot.size;
        self.unflushed_bytes -= if was_durable { 0 } else { slot.size };
    }

    /// How many slots from the front are not cached.
    fn evicted(&self) -> usize {
        self.slots.len() - self.cache.len()
    }

    fn evict(&mut self, cache_bytes: usize) {
        while (self.cached_bytes > cache_bytes || LOG_STORE.cached_entries_max.is_exceeded_by(self.cache.len()))
            && self.evicted() < self.durable
        {
            self.cached_bytes -= self.slots[self.evicted()].size;
            self.cache.pop_front();
        }
    }
}

impl Drop for LogStoreInner {
    fn drop(&mut self) {
        // The worker stops when it finds no handle left.
        self.wake();
    }
}

/// Publishes the last durable entry of the local log.
pub type DurableSender = WatchSenderOf<Types, Option<LogId>>;

struct LogStoreInner {
    state: Mutex<LogStoreState>,
    config: LogConfig,
    /// Updated only under the state's lock, so that no race moves it back. (A watch sender need not be `Sync`.) `None`
    /// once the log has failed, so that waiters get an error.
    durable: Mutex<Option<DurableSender>>,
    /// Ticket of the last unsealed flush; 0 when sealed.
    unsealed: Mutex<WatchSenderOf<Types, u64>>,
    flushes: Histogram,
    timeline: Mutex<LogTimeline<Moment>>,
    syncs: Mutex<SyncMeter<Moment>>,
    wake: OnceLock<DynWake>,
    /// Not set in memory mode.
    mark_writer: OnceLock<MarkWriter>,
    /// The worker that reads evicted entries, and the directory; `None` in memory mode.
    on_disk: Option<(Jobs, PathBuf)>,
}

impl LogStoreInner {
    fn wake(&self) {
        if let Some(wake) = self.wake.get() {
            wake.wake();
        }
    }

    /// Publishes the durable id; call it with the state locked.
    fn publish(&self, state: &LogStoreState) {
        if let Some(durable) = &*lock(&self.durable) {
            durable.send_if_different(state.durable_id());
        }
    }

    /// In memory mode there is no worker, and everything counts as durable at once.
    fn flush_in_memory(&self, state: &mut LogStoreState) -> Vec<FlushWaiter> {
        if self.on_disk.is_some() {
            return Vec::new();
        }
        state.durable = state.slots.len();
        state.unflushed_bytes = 0;
        self.publish(state);
        state.inbox.drain(..).filter_map(|(_, waiter)| waiter).collect()
    }
}

/// The log store. Cheap to clone; all clones are the same log.
#[derive(Clone)]
pub struct LogStore {
    shared: Arc<LogStoreInner>,
}

impl Debug for LogStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogStore")
    }
}

impl LogStore {
    fn new(state: LogStoreState, config: LogConfig, on_disk: Option<(Jobs, PathBuf)>, durable: DurableSender) -> Self {
        durable.send_if_different(state.durable_id());
        let (unsealed, _) = Types::watch_channel(0);
        if let Some((readers, _)) = &on_disk {
            let failed = state.failed.clone();
            readers.on_panic(move |panic| failed.set(LogFailure::Panic(panic)));
        }
        let shared = LogStoreInner {
            state: Mutex::new(state),
            config,
            durable: Mutex::new(Some(durable)),
            unsealed: Mutex::new(unsealed),
            flushes: Histogram::default(),
            timeline: Mutex::default(),
            syncs: Mutex::new(SyncMeter::new(Moment::now())),
            wake: OnceLock::new(),
            mark_writer: OnceLock::new(),
            on_disk,
        };
        Self { shared: Arc::new(shared) }
    }

    /// An in-memory log. It loses its vote with the process, so the node needs a new identity at every start.
    pub fn in_memory(config: LogConfig, durable: DurableSender) -> Self {
        let state = LogStoreState::recovered(&Base::default(), VecDeque::new(), BTreeMap::new());
        Self::new(state, config, None, durable)
    }

    /// The first I/O error, after which the log writes nothing.
    pub fn failure(&self) -> Option<io::Error> {
        lock(&self.shared.state).failure()
    }

    /// Waits for the first I/O error.
    pub(crate) async fn failed(&self) -> io::Error {
        let failed = lock(&self.shared.state).failed.clone();
        failed.wait().await.into()
    }

    /// The last index, durable or not; the last purged index if the log is empty.
    pub fn last_index(&self) -> Option<u64> {
        lock(&self.shared.state).last().map(|id| id.index)
    }

    /// The last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        lock(&self.shared.state).committed
    }

    /// The write and sync latency of batches.
    pub(crate) fn flushes(&self) -> Timings {
        self.shared.flushes.timings()
    }

    /// When the latest entries became durable and committed.
    pub(crate) fn timeline(&self) -> MutexGuard<'_, LogTimeline<Moment>> {
        lock(&self.shared.timeline)
    }

    /// The latest syncs; `None` in memory mode.
    pub(crate) fn syncs(&self) -> Option<MutexGuard<'_, SyncMeter<Moment>>> {
        self.shared.on_disk.is_some().then(|| lock(&self.shared.syncs))
    }

    /// Writes and syncs one block if the log has been idle for this long, so that its syncs describe the disk as it is.
    pub(crate) fn probe_if_idle(&self, idle_for: Duration) {
        if self.syncs().is_some_and(|syncs| syncs.idle_for(Moment::now()) >= idle_for) {
            lock(&self.shared.state).probe = true;
            self.shared.wake();
        }
    }

    /// The newest vote, durable or not. Consensus reports a vote only once it is durable.
    pub(crate) fn vote(&self) -> Option<Vote> {
        lock(&self.shared.state).vote
    }

    /// When that vote became durable; `None` while it is being synced. Consensus handles nothing meanwhile.
    pub(crate) fn vote_saved_at(&self) -> Option<Moment> {
        lock(&self.shared.state).vote_saved_at
    }

    /// Whether the log contains or has purged this entry, so that appending it again takes no space.
    pub(crate) fn contains(&self, id: LogId) -> bool {
        lock(&self.shared.state).id_at(id.index).is_some_and(|own| own == id || own.index > id.index)
    }

    /// Describes why a leader with these entries contradicts this log: a different entry is committed at one of their
    /// indexes, or this node followed another leader in the same term.
    pub(crate) fn find_conflict(&self, leader: &Vote, ids: impl IntoIterator<Item = LogId>) -> Option<String> {
        let state = lock(&self.shared.state);
        if let Some(vote) = state.vote {
            // A deposed leader may send entries that were never committed.
            if vote.term > leader.term {
                return None;
            }
            if vote.committed && vote.term == leader.term && vote.node != leader.node {
                let Vote { term, node, .. } = vote;
                return Some(format!("leads in term {term}, which node {node} led when this one followed it"));
            }
        }
        // An installed snapshot is committed before the purge removes the possibly uncommitted entries that it
        // replaces.
        let committed = state.committed.filter(|id| state.id_at(id.index) == Some(*id)).max(state.purged)?;
        let ids = ids.into_iter().take_while(|id| id.index <= committed.index);
        // Terms never decrease along a log, which also constrains purged entries.
        let differs = |own: &LogId, theirs: &LogId| {
            if own.index == theirs.index { own != theirs } else { own.term < theirs.term }
        };
        let mut pairs = ids.filter_map(|theirs| Some((state.id_at(theirs.index)?, theirs)));
        let (own, theirs) = pairs.find(|(own, theirs)| differs(own, theirs))?;
        Some(format!("has entry {theirs} where {own} was committed"))
    }

    /// Wakes the worker to delete spare segments, because the disk is full.
    pub(crate) fn release_spares(&self) {
        self.shared.wake();
    }

    /// The worker for disk reads; `None` in memory mode.
    pub(crate) fn jobs(&self) -> Option<&Jobs> {
        self.shared.on_disk.as_ref().map(|(jobs, _)| jobs)
    }

    /// The size of all entries in the log.
    pub fn bytes(&self) -> usize {
        lock(&self.shared.state).bytes
    }

    /// The size of the appended entries that are not durable yet. Large if the disk cannot keep up.
    pub(crate) fn unflushed_bytes(&self) -> usize {
        lock(&self.shared.state).unflushed_bytes
    }

    /// The first entry that is not durable yet; `None` if all are.
    pub fn first_unflushed(&self) -> Option<LogId> {
        let state = lock(&self.shared.state);
        state.slots.get(state.durable).map(|slot| slot.id)
    }

    /// What this node retains after any crash: its term and its last durable committed entry.
    pub(crate) fn promises(&self) -> Promises {
        let state = lock(&self.shared.state);
        let committed = state.committed.min(state.durable_id());
        Promises { term: state.durable_term, committed, acknowledged: None }
    }

    /// Durably records a snapshot up to this entry: if the store is lost, the log alone cannot rebuild the state.
    ///
    /// # Errors
    /// The log failed, or was closed.
    pub(crate) async fn record_snapshot(&self, up_to: LogId) -> io::Result<()> {
        let update = |state: &mut LogStoreState| {
            state.committed = state.committed.max(Some(up_to));
            state.applicable = state.applicable.max(Some(up_to));
        };
        self.write_durably(Record::Committed(up_to), update).await
    }

    /// Hides the commit index from a consensus that has not started yet. It then applies no entry during its start, but
    /// once a leader has confirmed it.
    pub(crate) fn defer_replay(&self) {
        lock(&self.shared.state).applicable = None;
    }

    /// Waits until a record is durable. `update` makes the same change in memory.
    async fn write_durably(&self, record: Record, update: impl FnOnce(&mut LogStoreState)) -> io::Result<()> {
        let (sender, receiver) = futures_channel::oneshot::channel();
        let flushed = {
            let mut state = lock(&self.shared.state);
            state.check()?;
            update(&mut state);
            state.push(record, Some(FlushWaiter::Record(sender)));
            self.shared.flush_in_memory(&mut state)
        };
        for waiter in flushed {
            waiter.notify(Ok(()));
        }
        self.shared.wake();
        receiver.await.unwrap_or_else(|_| Err(io::ErrorKind::BrokenPipe.into()))
    }

    /// Queues a vote that only [confirms](Vote::confirms) the durable one, and returns whether it does. It is written
    /// before the first entry of its leader, and with the same sync. On slow disks that saves an election four syncs.
    fn confirm_vote(&self, vote: Vote) -> io::Result<bool> {
        let mut state = lock(&self.shared.state);
        state.check()?;
        if !vote.confirms(state.vote) || state.vote_saved_at.is_none() {
            return Ok(false);
        }
        state.vote = Some(vote);
        state.push(Record::Vote(vote), None);
        self.shared.flush_in_memory(&mut state);
        Ok(true)
    }

    /// Waits until the log is durable up to this entry, or has purged it after a snapshot.
    ///
    /// # Errors
    /// The log failed, or was closed.
    pub(crate) async fn wait_durable(&self, up_to: LogId) -> io::Result<()> {
        let durable = lock(&self.shared.durable).as_ref().map(WatchSender::subscribe);
        let mut durable = durable.ok_or(io::ErrorKind::BrokenPipe)?;
        durable.wait_until(|durable| *durable >= Some(up_to)).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(())
    }

    /// The last index to purge so that the newest `keep_bytes` remain; `None` if the log is no larger.
    pub fn purge_point(&self, keep_bytes: usize) -> Option<u64> {
        let state = lock(&self.shared.state);
        let end = state.slots.back()?.end;
        let excess_count = state.slots.partition_point(|slot| end - slot.start() > keep_bytes as u64);
        Some(state.slots[excess_count.checked_sub(1)?].id.index)
    }

    /// Seals the last batch whenever the log has been idle for a while.
    fn start_sealer(&self) {
        let shared = Arc::downgrade(&self.shared);
        let mut unsealed = lock(&self.shared.unsealed).subscribe();
        let seal_after = self.shared.config.seal_after;
        drop(Runtime::spawn(async move {
            while let Ok(ticket) = unsealed.wait_until(|ticket| *ticket != 0).await {
                Runtime::sleep(seal_after).await;
                if *unsealed.borrow_watched() != ticket {
                    probe!("log: a write postpones the seal");
                    continue;
                }
                probe!("log: an idle log is sealed");
                let Some(shared) = shared.upgrade() else { return };
                lock(&shared.state).seal = true;
                shared.wake();
                drop(shared);
                if unsealed.wait_until(|now| *now != ticket).await.is_err() {
                    return;
                }
            }
        }));
    }

    /// Rejects all further writes, as after an I/O error.
    pub(crate) fn fence(&self, why: &str) {
        lock(&self.shared.state).failed.set(LogFailure::from(&io::Error::other(why)));
        self.shared.wake();
    }

    /// Stops the worker once everything pushed so far is durable (or has failed).
    ///
    /// # Errors
    /// The I/O error that failed the log.
    pub async fn close(&self) -> io::Result<()> {
        let (sender, receiver) = futures_channel::oneshot::channel();
        {
            let mut state = lock(&self.shared.state);
            if state.closing || state.failed.get().is_some() || self.shared.on_disk.is_none() {
                return state.failure().map_or(Ok(()), Err);
            }
            state.closing = true;
            // Waits for a no-op record, which repeats a value that the log already has.
            let no_op = state.committed.map(Record::Committed).or(state.vote.map(Record::Vote));
            let record = no_op.unwrap_or(Record::Truncate(state.last()));
            state.push(record, Some(FlushWaiter::Record(sender)));
        }
        self.shared.wake();
        receiver.await.unwrap_or_else(|_| Err(io::ErrorKind::BrokenPipe.into()))
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let state = lock(&self.shared.state);
        Ok(LogState { last_purged_log_id: state.purged.map(log_id_to), last_log_id: state.last().map(log_id_to) })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader { shared: self.shared.clone() }
    }

    async fn save_vote(&mut self, vote: &raft::Vote) -> io::Result<()> {
        let vote = vote_from(vote);
        if self.confirm_vote(vote)? {
            return Ok(());
        }
        let update = |state: &mut LogStoreState| {
            state.vote = Some(vote);
            state.vote_saved_at = None;
        };
        self.write_durably(Record::Vote(vote), update).await?;
        let mut state = lock(&self.shared.state);
        state.vote_saved_at = Some(Moment::now());
        state.durable_term = state.durable_term.max(vote.term);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<raft::LogId>) -> io::Result<()> {
        let Some(committed) = committed.as_ref().map(log_id_from) else { return Ok(()) };
        let mut state = lock(&self.shared.state);
        state.check()?;
        let is_deferred = state.applicable < state.committed;
        state.applicable = Some(committed);
        // Peers remember the commit index that this node has announced, so a deferred replay must not lower it.
        if state.committed == Some(committed) || (is_deferred && Some(committed) < state.committed) {
            return Ok(());
        }
        state.committed = Some(committed);
        self.timeline().record_commit(committed.index, Moment::now());
        // Needs no flush of its own: it is written with the next one.
        state.push(Record::Committed(committed), None);
        let flushed = self.shared.flush_in_memory(&mut state);
        assert!(flushed.is_empty(), "an in-memory log has no pending waiters");
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<raft::LogId>> {
        Ok(lock(&self.shared.state).applicable.map(log_id_to))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = raft::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let flushed = {
            let mut state = lock(&self.shared.state);
            if let Err(e) = state.check() {
                drop(state);
                callback.io_completed(Err(io::Error::new(e.kind(), e.to_string())));
                return Err(e);
            }
            let mut waiter = Some(FlushWaiter::Append(callback));
            let mut entries = entries.into_iter().peekable();
            while let Some(entry) = entries.next() {
                let record = Record::Entry(entry_from(&entry));
                let waiter = if entries.peek().is_none() { waiter.take() } else { None };
                let ticket = state.push(record, waiter);
                let size = entry_bytes(&entry);
                state.cached_bytes += size;
                state.bytes += size;
                state.unflushed_bytes += size;
                let id = log_id_from(&entry.log_id);
                let end = state.slots.back().map_or(0, |last| last.end) + size as u64;
                state.slots.push_back(EntrySlot { id, ticket, size, end, location: None });
                state.cache.push_back(entry);
            }
            let mut flushed = self.shared.flush_in_memory(&mut state);
            // An empty append needs no flush: openraft does not use it to wait for earlier entries.
            flushed.extend(waiter);
            flushed
        };
        for waiter in flushed {
            waiter.notify(Ok(()));
        }
        self.shared.wake();
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<raft::LogId>) -> io::Result<()> {
        let after = last_log_id.as_ref().map(log_id_from);
        let mut state = lock(&self.shared.state);
        state.check()?;
        while let Some(slot) = state.slots.pop_back_if(|slot| Some(slot.id.index) > after.map(|id| id.index)) {
            let was_durable = state.slots.len() < state.durable;
            state.subtract(&slot, was_durable);
        }
        let len = state.slots.len();
        state.durable = state.durable.min(len);
        state.push(Record::Truncate(after), None);
        self.shared.publish(&state);
        self.shared.flush_in_memory(&mut state);
        Ok(())
    }

    async fn purge(&mut self, log_id: raft::LogId) -> io::Result<()> {
        let up_to = log_id_from(&log_id);
        {
            let mut state = lock(&self.shared.state);
            state.check()?;
            while let Some(slot) = state.slots.pop_front_if(|slot| slot.id.index <= up_to.index) {
                let was_durable = state.durable > 0;
                state.subtract(&slot, was_durable);
                state.durable = state.durable.saturating_sub(1);
            }
            state.purged = Some(up_to);
            state.push(Record::Purge(up_to), None);
            self.shared.publish(&state);
            self.shared.flush_in_memory(&mut state);
        }
        self.shared.wake();
        Ok(())
    }
}
