//! Runs short scripts with production code on a recording disk, and records what was acknowledged at each point.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use openraft_rt::AsyncRuntime;
use quorate_core::bootstrap::{BootstrapRecord, FILE_NAME, FORMER_FILE_NAME};
use quorate_core::log::record::Record;
use quorate_core::{Entry, FEATURE_LEVEL, LogId, Member, Membership, NodeId, Payload, Vote};
use quorate_sim::platform::SimRuntime;

use super::PlantedBug;
use super::choices::CrashChoices;
use super::disk::{PowerLossPoint, RecordingDisk};
use super::medium::CrashImage;
use super::model::{DurabilityModel, ScriptMark, apply_entry};
use super::node::{NodeStorage, RecoveredState, StoreContent, fresh_identity};

/// How a process ends before the next one starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    /// The process closes its log.
    Closed,
    /// The process is killed; its writes stay in the cache.
    Killed,
    /// The power fails, and everything that was not synced may be lost.
    PowerLost,
}

/// A step of a script. Entries are written as (term, index).
#[derive(Clone, Copy, Debug)]
pub(crate) enum ScriptStep {
    /// Appends commands: (term, first index, end index (exclusive), approximate bytes each).
    Append(u64, u64, u64, usize),
    /// Appends commands at the end of the log: (term, count, approximate bytes each).
    AppendNext(u64, u64, usize),
    /// Appends a leader's blank entry.
    Blank(u64, u64),
    /// Appends a membership.
    Membership(u64, u64),
    /// Appends a membership whose members can all read store format 2.
    Upgrade(u64, u64),
    /// Saves a vote: term, node, whether it won.
    Vote(u64, u64, bool),
    /// Records the last committed entry.
    Committed(u64, u64),
    /// Removes the entries after this one, or all entries.
    Truncate(Option<(u64, u64)>),
    /// Removes the entries up to this one.
    Purge(u64, u64),
    /// Applies the entries up to this index.
    Apply(u64),
    /// Builds a snapshot: makes the applied state durable.
    Snapshot,
    /// Starts or continues a rewrite of the store.
    RewriteSome,
    /// Rewrites the store completely.
    Rewrite,
    /// Receives and installs a peer's snapshot.
    Install(u64, u64),
    /// Receives a peer's snapshot but does not install it.
    Abandon(u64, u64),
    /// Writes the bootstrap record: accepted, or bootstrapped.
    Bootstrap(bool),
    /// Writes the bootstrap record under the file name that the first release used.
    BootstrapInFormerFile,
    /// Does nothing until the log has been sealed.
    Idle,
    /// Does nothing until the log's mark has been updated.
    Marked,
    /// Passes all of these to the log before its worker runs.
    Batch(&'static [ScriptStep]),
    /// Ends the process and starts the next.
    Restart(Shutdown),
    /// The process dies this many disk operations into the step.
    DiesAfter(u64, &'static ScriptStep),
    /// This many file or directory syncs of the step succeed, then one fails.
    SyncFails(u64, &'static ScriptStep),
}

/// A script with its name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CrashHistory {
    pub(crate) name: &'static str,
    /// Whether there is a store, or only a log.
    pub(crate) store: bool,
    /// The steps between the first start and the recording; `None` if the recording includes the first start.
    pub(crate) setup: Option<&'static [ScriptStep]>,
    pub(crate) steps: &'static [ScriptStep],
}

/// A history that has been run.
pub(crate) struct ScriptRun {
    pub(crate) points: Vec<PowerLossPoint>,
    pub(crate) marks: Vec<ScriptMark>,
    /// The number of recorded disk operations.
    pub(crate) operations: u64,
    /// The final disk, including the page cache, after the log has become idle.
    pub(crate) end: CrashImage,
}

#[derive(Clone)]
struct MarkLog {
    disk: RecordingDisk,
    list: Arc<Mutex<Vec<ScriptMark>>>,
}

fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl MarkLog {
    fn push(&self, mark: ScriptMark) {
        let text = mark.to_string();
        lock(&self.list).push(mark);
        self.disk.mark(&text);
    }
}

/// An unfinished step, and the mark that its completion produces.
type PendingStep = (Pin<Box<dyn Future<Output = io::Result<()>> + Send>>, Option<ScriptMark>);

struct ScriptDriver {
    disk: RecordingDisk,
    marks: MarkLog,
    storage: Option<NodeStorage>,
    with_store: bool,
    /// The expected state of the log and the store.
    model: DurabilityModel,
    /// The applied state.
    applied: StoreContent,
    starts: u64,
}

/// Runs a history.
///
/// # Errors
/// A step failed, or a restart lost data.
pub(crate) async fn record(history: &CrashHistory, bug: Option<PlantedBug>) -> Result<ScriptRun, String> {
    let disk = RecordingDisk::new(&CrashImage::default(), bug);
    let marks = MarkLog { disk: disk.clone(), list: Arc::default() };
    let mut driver = ScriptDriver {
        disk: disk.clone(),
        marks,
        storage: None,
        with_store: history.store,
        model: DurabilityModel::new(history.store),
        applied: StoreContent::default(),
        starts: 0,
    };
    if let Some(setup) = history.setup {
        driver.start().await?;
        for step in setup {
            driver.step(step).await.map_err(|e| format!("{step:?}: {e}"))?;
        }
    }
    let before = disk.operations();
    disk.record();
    for step in history.steps {
        driver.step(step).await.map_err(|e| format!("{step:?}: {e}"))?;
    }
    let points = disk.take_points();
    let operations = disk.operations() - before;
    // Seals the last batch in the image that will be corrupted.
    driver.step(&ScriptStep::Idle).await.map_err(|e| e.to_string())?;
    driver.disk.kill();
    drop(driver.storage.take());
    let end = disk.medium().cached();
    let marks = std::mem::take(&mut *lock(&driver.marks.list));
    Ok(ScriptRun { points, marks, operations, end })
}

impl ScriptDriver {
    async fn start(&mut self) -> Result<(), String> {
        self.starts += 1;
        let storage = NodeStorage::open(&self.disk, self.with_store, fresh_identity(self.starts)).await;
        let storage = storage.map_err(|e| format!("start {}: {}", self.starts, e.text))?;
        let recovered = storage.recovered().await?;
        self.model.check(&recovered).map_err(|e| format!("start {}: {e}", self.starts))?;
        self.mark(ScriptMark::Started(Box::new(recovered.clone())));
        self.applied = recovered.store.clone().unwrap_or_default();
        self.storage = Some(storage);
        Ok(())
    }

    fn mark(&mut self, mark: ScriptMark) {
        self.model.mark(&mark);
        self.marks.push(mark);
    }

    fn storage(&self) -> io::Result<&NodeStorage> {
        self.storage.as_ref().ok_or_else(|| io::Error::other("there is no process"))
    }

    fn push(&mut self, records: Vec<Record>) -> usize {
        self.mark(ScriptMark::Pushed(records));
        self.model.pushed()
    }

    /// Pushes a step's records to the log, and returns the future of its completion.
    fn log_step(&mut self, step: &ScriptStep) -> io::Result<Option<PendingStep>> {
        let (records, entries) = match *step {
            ScriptStep::Append(term, from, to, bytes) => {
                (Vec::new(), (from..to).map(|i| command(term, i, bytes)).collect())
            }
            ScriptStep::AppendNext(term, count, bytes) => {
                let from = self.model.log().last.map_or(0, |id| id.index + 1);
                (Vec::new(), (from..from + count).map(|i| command(term, i, bytes)).collect())
            }
            ScriptStep::Blank(term, index) => (Vec::new(), vec![entry(term, index, Payload::Blank)]),
            ScriptStep::Membership(term, index) => {
                (Vec::new(), vec![entry(term, index, Payload::Membership(membership(index, 0)))])
            }
            ScriptStep::Upgrade(term, index) => (Vec::new(), vec![upgrade(term, index)]),
            ScriptStep::Vote(term, node, won) => {
                (vec![Record::Vote(Vote { term, node: NodeId(node), committed: won })], vec![])
            }
            ScriptStep::Committed(term, index) => (vec![Record::Committed(LogId::new(term, index))], vec![]),
            ScriptStep::Truncate(after) => (vec![Record::Truncate(after.map(|(t, i)| LogId::new(t, i)))], vec![]),
            ScriptStep::Purge(term, index) => (vec![Record::Purge(LogId::new(term, index))], vec![]),
            _ => return Ok(None),
        };
        let storage = self.storage()?.clone();
        let pushed: Vec<Record> = records.iter().cloned().chain(entries.iter().cloned().map(Record::Entry)).collect();
        let last_vote = self.model.log().vote;
        let done = Some(ScriptMark::Acknowledged(self.push(pushed)));
        let task: PendingStep = match records.into_iter().next() {
            None => (Box::pin(async move { storage.append(entries).await }), done),
            Some(Record::Vote(vote)) if !vote.confirms(last_vote) => {
                (Box::pin(async move { storage.vote(vote).await }), done)
            }
            // These are only queued: when they return, nothing is durable yet.
            Some(Record::Vote(vote)) => (Box::pin(async move { storage.vote(vote).await }), None),
            Some(Record::Committed(id)) => (Box::pin(async move { storage.committed(id).await }), None),
            Some(Record::Truncate(after)) => (Box::pin(async move { storage.truncate(after).await }), None),
            Some(Record::Purge(up_to)) => (Box::pin(async move { storage.purge(up_to).await }), None),
            Some(Record::Entry(_)) => return Ok(None),
        };
        Ok(Some(task))
    }

    async fn step(&mut self, step: &ScriptStep) -> io::Result<()> {
        if let Some((task, done)) = self.log_step(step)? {
            with_timeout(task).await?;
            if let Some(mark) = done {
                self.mark(mark);
            }
            return Ok(());
        }
        match *step {
            ScriptStep::Apply(up_to) => with_timeout(self.apply(up_to)?).await,
            ScriptStep::Snapshot => {
                let (task, done) = self.snapshot()?;
                with_timeout(task).await?;
                if let Some(mark) = done {
                    self.mark(mark);
                }
                Ok(())
            }
            ScriptStep::Install(term, index) => {
                let mut entries: Vec<Entry> = (0..=index).map(|i| command(term, i, 40)).collect();
                if self.applied.membership.membership.feature_level() > 0 {
                    entries[0] = upgrade(term, 0);
                }
                let mut state = StoreContent::default();
                for entry in &entries {
                    apply_entry(&mut state, entry);
                }
                self.applied = state.clone();
                self.mark(ScriptMark::StoreStarted { state, installed: true });
                with_timeout(self.storage()?.install(entries, false)).await?;
                self.mark(ScriptMark::StoreDone);
                Ok(())
            }
            ScriptStep::RewriteSome => with_timeout(self.storage()?.rewrite(false)).await,
            ScriptStep::Rewrite => with_timeout(self.storage()?.rewrite(true)).await,
            ScriptStep::Abandon(term, index) => {
                let entries = (0..=index).map(|i| command(term, i, 40)).collect();
                with_timeout(self.storage()?.install(entries, true)).await
            }
            ScriptStep::Bootstrap(bootstrapped) => self.bootstrap(FILE_NAME, bootstrapped).await,
            ScriptStep::BootstrapInFormerFile => self.bootstrap(FORMER_FILE_NAME, true).await,
            ScriptStep::Idle => {
                SimRuntime::sleep(Duration::from_millis(50)).await;
                Ok(())
            }
            ScriptStep::Marked => {
                SimRuntime::sleep(Duration::from_millis(1_100)).await;
                Ok(())
            }
            ScriptStep::Batch(steps) => self.batch(steps),
            ScriptStep::Restart(end) => self.restart(end).await,
            ScriptStep::DiesAfter(operations, ScriptStep::Restart(end)) => {
                self.end(*end).await?;
                self.disk.kill_after(operations);
                expect_failure(self.start().await)
            }
            ScriptStep::DiesAfter(operations, step) => {
                self.disk.kill_after(operations);
                expect_failure(Box::pin(self.step(step)).await)
            }
            ScriptStep::SyncFails(syncs, ScriptStep::Restart(end)) => {
                self.end(*end).await?;
                self.disk.fail_sync_after(syncs);
                expect_failure(self.start().await)
            }
            ScriptStep::SyncFails(syncs, step) => {
                self.disk.fail_sync_after(syncs);
                expect_failure(Box::pin(self.step(step)).await)
            }
            _ => Ok(()),
        }
    }

    async fn bootstrap(&mut self, name: &'static str, bootstrapped: bool) -> io::Result<()> {
        let record = bootstrap(bootstrapped);
        self.mark(ScriptMark::BootstrapStarted(record.clone()));
        with_timeout(self.storage()?.write_bootstrap(name, &record)).await?;
        self.mark(ScriptMark::BootstrapDone);
        Ok(())
    }

    fn apply(&mut self, up_to: u64) -> io::Result<impl Future<Output = io::Result<()>> + Send + use<>> {
        let mut new = self.model.log().entries;
        let applied = self.applied.applied.map(|id| id.index);
        new.retain(|entry| Some(entry.log_id.index) > applied && entry.log_id.index <= up_to);
        for entry in &new {
            apply_entry(&mut self.applied, entry);
        }
        let storage = self.storage()?.clone();
        Ok(async move { storage.apply(new).await })
    }

    fn snapshot(&mut self) -> io::Result<PendingStep> {
        let storage = self.storage()?.clone();
        self.mark(ScriptMark::StoreStarted { state: self.applied.clone(), installed: false });
        Ok((Box::pin(async move { storage.build_snapshot().await }), Some(ScriptMark::StoreDone)))
    }

    fn batch(&mut self, steps: &[ScriptStep]) -> io::Result<()> {
        self.disk.hold();
        let mut tasks: Vec<PendingStep> = Vec::new();
        for step in steps {
            let task = match *step {
                ScriptStep::Apply(up_to) => Some((Box::pin(self.apply(up_to)?) as Pin<Box<_>>, None)),
                // openraft requests a snapshot only after the preceding apply.
                ScriptStep::Snapshot => {
                    let (snapshot, done) = self.snapshot()?;
                    let applied = tasks.pop_if(|(_, done)| done.is_none());
                    let both = async move {
                        if let Some((applied, _)) = applied {
                            applied.await?;
                        }
                        snapshot.await
                    };
                    Some((Box::pin(both) as Pin<Box<_>>, done))
                }
                _ => self.log_step(step)?,
            };
            let mut task = task.ok_or_else(|| io::Error::other("this step cannot run together with others"))?;
            if task.0.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                tasks.push(task);
            }
        }
        let tasks = Arc::new(Mutex::new(tasks));
        let reported = Arc::new(Mutex::new(Vec::new()));
        let marks = self.marks.clone();
        let waiting = tasks.clone();
        let sink = reported.clone();
        self.disk.set_hook(Arc::new(move || {
            let Ok(mut tasks) = waiting.try_lock() else { return };
            tasks.retain_mut(|(task, done)| {
                let ready = task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
                if let Some(mark) = done.take_if(|_| ready) {
                    marks.push(mark.clone());
                    lock(&sink).push(mark);
                }
                !ready
            });
        }));
        self.disk.release();
        self.disk.set_hook(Arc::new(|| {}));
        for mark in lock(&reported).iter() {
            self.model.mark(mark);
        }
        let left = lock(&tasks).len();
        if left == 0 { Ok(()) } else { Err(io::Error::other("a step that ran together with others does not finish")) }
    }

    async fn restart(&mut self, end: Shutdown) -> io::Result<()> {
        self.end(end).await?;
        self.start().await.map_err(io::Error::other)
    }

    async fn end(&mut self, end: Shutdown) -> io::Result<()> {
        if end == Shutdown::Closed {
            with_timeout(self.storage()?.close()).await?;
        }
        self.disk = match end {
            Shutdown::PowerLost => {
                let image = CrashChoices::of(&self.disk.medium()).all_lost();
                self.disk.power_loss(&image)
            }
            _ => self.disk.kill(),
        };
        drop(self.storage.take());
        // The old process's tasks end meanwhile.
        SimRuntime::sleep(Duration::from_millis(50)).await;
        Ok(())
    }
}

fn expect_failure<E>(result: Result<(), E>) -> io::Result<()> {
    match result {
        Ok(()) => Err(io::Error::other("it should have failed")),
        Err(_) => Ok(()),
    }
}

/// No step of a script takes long, so a timeout means a hang.
pub(crate) async fn with_timeout<T>(what: impl Future<Output = io::Result<T>> + Send) -> io::Result<T> {
    let done = SimRuntime::timeout(Duration::from_secs(60), what).await;
    done.unwrap_or_else(|_| Err(io::Error::other("it did not finish in time")))
}

/// Continues after a recovery: writes an entry and a vote. Returns the expected state.
pub(crate) async fn write_more(storage: &NodeStorage, recovered: &RecoveredState) -> io::Result<RecoveredState> {
    let mut after = recovered.clone();
    let vote_term = recovered.log.vote.map_or(0, |vote| vote.term);
    let term = recovered.log.last.map_or(0, |id| id.term).max(vote_term) + 1;
    let entry = command(term, recovered.log.last.map_or(0, |id| id.index + 1), 40);
    after.log.last = Some(entry.log_id);
    after.log.entries.push(entry.clone());
    let vote = Vote { term, node: NodeId(77), committed: false };
    after.log.vote = Some(vote);
    with_timeout(storage.append(vec![entry])).await?;
    with_timeout(storage.vote(vote)).await?;
    Ok(after)
}

fn entry(term: u64, index: u64, payload: Payload) -> Entry {
    Entry { log_id: LogId::new(term, index), payload }
}

/// A command with unique bytes.
fn command(term: u64, index: u64, bytes: usize) -> Entry {
    let mut text = format!("k{}=term {term} index {index} ", index % 3);
    if index % 5 == 4 {
        text = format!("-k{};{text}", (index + 1) % 3);
    }
    while text.len() < bytes {
        text.push(char::from(b'a' + ((term * 7 + index + text.len() as u64) % 26) as u8));
    }
    entry(term, index, Payload::Command(Bytes::from(text).into()))
}

fn upgrade(term: u64, index: u64) -> Entry {
    entry(term, index, Payload::Membership(membership(index, FEATURE_LEVEL)))
}

fn membership(index: u64, feature_level: u32) -> Membership {
    let member = |n| Member { name: format!("n{n} of {index}"), feature_level, ..Member::default() };
    let members = (1..=3).map(|n| (NodeId(n), member(n)));
    Membership { configs: vec![(1..=3).map(NodeId).collect()], members: members.collect() }
}

fn bootstrap(bootstrapped: bool) -> BootstrapRecord {
    let mut record = BootstrapRecord::single_node("t", "n1", NodeId(101), &["n1:1".to_owned()]);
    record.bootstrapped = bootstrapped;
    record
}
