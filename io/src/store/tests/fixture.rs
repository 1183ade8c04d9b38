//! Test fixtures: a crashable disk, a scripted state machine, and helpers that drive a store.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::Watch;
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use quorate_core::disk::{Disk, File, OpenMode, Worker};
use quorate_core::snapshot::Manifest;
use quorate_core::{Context, Layout, LogId, Member, Membership, NodeId, StateMachine, StateMut, StateRef};
use tempfile::TempDir;

use crate::disk::jobs::Jobs;
use crate::platform::{DynDisk, OrderedWatch};
use crate::raft::state_machine::{Snapshot, StateMachineStore, StoreConfig, StoreLocation};
use crate::raft::types::{log_id_from, log_id_to, membership_to, raft, stored_membership_from};
use crate::snapshot::SnapshotData;
use crate::store::{FORMAT_2, StoreDirectory, StoreError, StoreView, Thresholds};
use crate::tokio::{RealDisk, RealFile};

pub type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;
pub type DurableSender = <OrderedWatch as Watch>::Sender<Option<LogId>>;

pub fn file_names(dir: &TempDir) -> Vec<String> {
    RealDisk.list(dir.path()).unwrap()
}

/// The real disk, which fails after a set number of changes as if the process were killed. It can also be full: then
/// writes fail, but syncs, renames and removals succeed.
#[derive(Clone, Debug)]
pub struct CrashDisk(Arc<AtomicI64>, Arc<AtomicBool>, Arc<AtomicU64>, Arc<AtomicU64>, Arc<DiskTraffic>, Arc<AtomicU64>);

/// Disk statistics. Sizes are in bytes.
#[derive(Debug, Default)]
pub struct DiskTraffic {
    pub written: AtomicU64,
    /// The most that one call has freed.
    pub freed_max: AtomicU64,
    /// How often a worker has offered to pause.
    pub pauses: AtomicU64,
}

#[derive(Debug)]
pub struct CrashFile(RealFile, CrashDisk, bool);

impl CrashDisk {
    pub fn healthy() -> Self {
        Self(
            Arc::new(AtomicI64::new(i64::MAX)),
            Arc::default(),
            Arc::default(),
            Arc::new(u64::MAX.into()),
            Arc::default(),
            Arc::new(u64::MAX.into()),
        )
    }

    pub fn traffic(&self) -> &DiskTraffic {
        &self.4
    }

    /// Sets the volume size that `free_bytes` assumes.
    pub fn set_volume(&self, bytes: u64) {
        self.3.store(bytes, Ordering::SeqCst);
    }

    /// Makes every read that includes this offset fail with `EIO`, in all files.
    pub fn set_bad_sector(&self, offset: u64) {
        self.5.store(offset, Ordering::SeqCst);
    }

    /// How often a value file was read.
    pub fn value_reads(&self) -> u64 {
        self.2.load(Ordering::SeqCst)
    }

    pub fn set_full(&self, full: bool) {
        self.1.store(full, Ordering::SeqCst);
    }

    fn space(&self) -> io::Result<()> {
        if self.1.load(Ordering::SeqCst) { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    pub fn crash_after(&self, changes: i64) {
        self.0.store(changes, Ordering::SeqCst);
    }

    fn change(&self) -> io::Result<()> {
        match self.0.fetch_sub(1, Ordering::SeqCst) {
            left if left > 0 => Ok(()),
            _ => Err(io::Error::other("cut off")),
        }
    }
}

impl File for CrashFile {
    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.1.2.fetch_add(self.2.into(), Ordering::SeqCst);
        if (offset..offset + buf.len() as u64).contains(&self.1.5.load(Ordering::SeqCst)) {
            return Err(rustix::io::Errno::IO.into());
        }
        self.0.read_once(offset, buf)
    }
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.1.change()?;
        self.1.space()?;
        self.1.traffic().written.fetch_add(data.len() as u64, Ordering::SeqCst);
        self.0.write_at(offset, data)
    }
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.1.change()?;
        self.1.traffic().freed_max.fetch_max(self.len()?.saturating_sub(len), Ordering::SeqCst);
        self.0.set_len(len)
    }
    fn allocate(&self, len: u64) -> io::Result<()> {
        self.1.change()?;
        self.1.space()?;
        self.0.allocate(len)
    }
    fn sync(&self) -> io::Result<()> {
        // Only process crashes are simulated, so a real sync would only cost time.
        self.1.change()
    }
}

impl Disk for CrashDisk {
    type File = CrashFile;
    type Wake = <RealDisk as Disk>::Wake;
    type Lock = <RealDisk as Disk>::Lock;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<CrashFile> {
        if matches!(mode, OpenMode::Create | OpenMode::CreateNew) {
            self.change()?;
        }
        Ok(CrashFile(RealDisk.open(path, mode)?, self.clone(), path.to_string_lossy().contains("/values-")))
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.change()?;
        RealDisk.create_dir_all(dir)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.change()?;
        self.traffic().freed_max.fetch_max(path.metadata()?.len(), Ordering::SeqCst);
        RealDisk.remove(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change()?;
        RealDisk.rename(from, to)
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        self.change()
    }
    fn lock(&self, dir: &Path) -> io::Result<Self::Lock> {
        RealDisk.lock(dir)
    }
    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        let used: u64 =
            std::fs::read_dir(dir).ok()?.flatten().filter_map(|file| Some(file.metadata().ok()?.len())).sum();
        Some(self.3.load(Ordering::SeqCst).saturating_sub(used))
    }
    fn throttle(&self, _: Duration) {
        self.traffic().pauses.fetch_add(1, Ordering::SeqCst);
    }
    fn start<W: Worker>(&self, name: &str, worker: W) -> Self::Wake {
        RealDisk.start(name, worker)
    }
}

/// One change in a command: a key and its new value, or `None` to delete it.
pub type Change = (Vec<u8>, Option<Vec<u8>>);

/// A value with this prefix copies the value of the key that follows, with one byte prepended.
const COPY: &[u8] = b"copy of ";

/// Copies the value of `source` to `key`, if there is one.
pub fn copy_of(key: u8, source: u8) -> Change {
    (vec![key], Some([COPY, &[source]].concat()))
}

/// Applies its commands and responds with the number of pairs, which it counts in two ways.
pub struct ScriptMachine;

impl StateMachine for ScriptMachine {
    fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        for (key, value) in decode(command) {
            match value {
                Some(value) => match value.strip_prefix(COPY).and_then(|source| state.get_value(source)) {
                    Some(source) => state.put_value(key.into(), source.prefixed(&[0])),
                    None => state.put(key.into(), value.into()),
                },
                None => state.delete(&key),
            }
        }
        let mut count = 0_u64;
        state.range_values(Bound::Unbounded, Bound::Unbounded, &mut |_, _| {
            count += 1;
            true
        });
        assert_eq!(state.count(Bound::Unbounded, Bound::Unbounded), count);
        Bytes::copy_from_slice(&count.to_le_bytes())
    }

    fn layout(&self) -> Layout {
        Layout::default().with_heads(|_, _| 1).counting(&[b""]).caching(&[&[0], &[0xff], &[0, 1]])
    }
}

pub fn encode(changes: &[Change]) -> Bytes {
    let mut out = vec![];
    for (key, value) in changes {
        let value_len = value.as_ref().map_or(0, |v| v.len() as u32 + 1);
        out.extend((key.len() as u32).to_le_bytes());
        out.extend(value_len.to_le_bytes());
        out.extend(key);
        out.extend(value.iter().flatten());
    }
    out.into()
}

fn decode(mut bytes: &[u8]) -> Vec<Change> {
    let mut out = vec![];
    while let Some((lens, rest)) = bytes.split_first_chunk::<8>() {
        let len = |at: usize| u32::from_le_bytes(lens[at..at + 4].try_into().unwrap()) as usize;
        let (key, rest) = rest.split_at(len(0));
        let (value, rest) = rest.split_at(len(4).saturating_sub(1));
        out.push((key.to_vec(), (len(4) > 0).then(|| value.to_vec())));
        bytes = rest;
    }
    out
}

pub fn change_model(model: &mut Pairs, changes: &[Change]) {
    for (key, value) in changes {
        match value {
            Some(value) => {
                let source = value.strip_prefix(COPY).and_then(|source| model.get(source));
                model.insert(key.clone(), source.map_or(value.clone(), |source| [&[0], &source[..]].concat()));
            }
            None => drop(model.remove(key)),
        }
    }
}

pub fn block_on<F: Future>(future: F) -> F::Output {
    ::tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

pub const ALL_DURABLE: Option<LogId> = Some(LogId::new(u64::MAX, u64::MAX));

pub const THRESHOLDS: Thresholds = Thresholds {
    tail_bytes_min: 2,
    file_bytes: 64 << 10,
    bucket_rows: 2,
    garbage_bytes_min: 256 << 10,
    step_bytes: 600,
};

/// A store directory with its own worker.
pub fn store_dir(disk: &CrashDisk, dir: &Path) -> StoreDirectory {
    StoreDirectory {
        jobs: Jobs::start(&DynDisk::new(disk.clone()), "store"),
        dir: dir.to_owned(),
        reserve: None,
        cache_bytes: 1 << 20,
        thresholds: THRESHOLDS,
    }
}

/// The manifest of a snapshot.
pub fn manifest(snapshot: &Snapshot) -> Manifest {
    Manifest {
        applied: snapshot.meta.last_log_id.as_ref().map(log_id_from),
        membership: stored_membership_from(&snapshot.meta.last_membership),
        digest: snapshot.snapshot.digest(),
    }
}

/// A store, and the sender of the log's durable index.
pub struct Fixture {
    pub store: StateMachineStore,
    pub durable: DurableSender,
}

impl Fixture {
    /// Without a directory, the store is in memory.
    pub async fn open(dir: Option<(&CrashDisk, &TempDir)>) -> Result<Self, StoreError> {
        Self::open_with(dir, StoreConfig::default().dirty_bytes_max).await
    }

    pub async fn open_with(dir: Option<(&CrashDisk, &TempDir)>, dirty_bytes_max: u64) -> Result<Self, StoreError> {
        let location = match dir {
            None => StoreLocation::Memory,
            Some((disk, dir)) => StoreLocation::Dir(store_dir(disk, dir.path())),
        };
        let disk = dir.map_or_else(CrashDisk::healthy, |(disk, _)| disk.clone());
        Self::open_machine(&disk, location, dirty_bytes_max, Arc::new(ScriptMachine)).await
    }

    pub async fn open_machine(
        disk: &CrashDisk,
        location: StoreLocation,
        dirty_bytes_max: u64,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, StoreError> {
        let (durable, watch) = OrderedWatch::channel(ALL_DURABLE);
        let store = StateMachineStore::open(
            Jobs::start(&DynDisk::new(disk.clone()), "apply"),
            location,
            dirty_bytes_max,
            machine,
            watch,
        )
        .await?;
        Ok(Self { store, durable })
    }

    pub async fn apply(&mut self, index: u64, changes: &[Change]) {
        self.apply_payload(index, raft::Payload::Normal(encode(changes).into())).await.unwrap();
    }

    /// Applies a membership in which all members can read format 2.
    pub async fn upgrade(&mut self, index: u64) {
        let members = [(NodeId(1), Member { feature_level: FORMAT_2, ..Member::default() })].into();
        let membership = Membership { configs: vec![[NodeId(1)].into()], members };
        self.apply_payload(index, raft::Payload::Membership(membership_to(&membership).unwrap())).await.unwrap();
    }

    pub async fn apply_payload(&mut self, index: u64, payload: raft::Payload) -> io::Result<()> {
        let entry = raft::Entry { log_id: log_id_to(LogId::new(1, index)), payload };
        self.store.apply(futures_util::stream::iter([Ok((entry, None))])).await
    }

    pub async fn build(&mut self) -> io::Result<Snapshot> {
        self.store.get_snapshot_builder().await.build_snapshot().await
    }

    /// Sends a snapshot to this store the way the network does.
    pub async fn receive(&mut self, snapshot: &Snapshot) -> SnapshotData {
        let mut receiver = self.store.stage(manifest(snapshot));
        let mut reader = snapshot.snapshot.chunks().unwrap();
        while let Some(chunk) = reader.next_chunk().unwrap() {
            receiver.chunk(chunk).await.unwrap();
        }
        receiver.finish(reader.trailer()).await.unwrap()
    }

    /// Drops the store and waits until its disk worker has closed the file.
    pub async fn close(self) {
        let jobs = self.store.staging_dir().map(|(store_dir, _)| store_dir.jobs);
        drop(self.store);
        if let Some(jobs) = jobs {
            jobs.run(|_| ()).await.unwrap();
        }
    }
}

/// All pairs of a view.
pub fn pairs(view: &StoreView) -> Pairs {
    pairs_between(view, Bound::Unbounded, Bound::Unbounded)
}

pub fn pairs_between(view: &StoreView, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Pairs {
    let mut out = Pairs::new();
    view.range(from, to, &mut |key, value| {
        assert!(out.last_key_value().is_none_or(|(last, _)| last.as_slice() < &key[..]), "keys ascend");
        out.insert(key.to_vec(), value.to_vec());
        true
    });
    let mut left = out.iter().rev();
    view.range_back(from, to, &mut |key, value| {
        let (next, its) = left.next().expect("the same pairs backwards");
        assert!(next.as_slice() == &key[..] && its.as_slice() == &value[..], "keys descend");
        true
    });
    assert!(left.next().is_none(), "the same pairs backwards");
    assert_eq!(view.count(from, to), out.len() as u64);
    view.check().unwrap();
    out
}
