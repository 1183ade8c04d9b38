//! A node's production storage components on a recording disk.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::RaftLogReader;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use quorate::inside::raft::log_store::{self, LogConfig, LogDir, LogStore, OpenError};
use quorate::inside::raft::state_machine::{Snapshot, StateMachineStore, StoreLocation};
use quorate::inside::raft::types::{
    Types, entry_from, entry_to, log_id_from, log_id_to, raft, stored_membership_from, vote_from, vote_to,
};
use quorate::inside::reserve::Reserve;
use quorate::inside::store::{StoreDirectory, Thresholds};
use quorate::inside::{DynDisk, Jobs, read_bootstrap};
use quorate_core::bootstrap::BootstrapRecord;
use quorate_core::disk::{Disk, replace_file};
use quorate_core::log::format::{BLOCK_BYTES, LogIdentity};
use quorate_core::log::writer::LogOptions;
use quorate_core::snapshot::Manifest;
use quorate_core::{Context, Entry, LogId, NodeId, StateMachine, StateMut, StateRef, StoredMembership, Vote};

use super::disk::RecordingDisk;

type C = Types;

/// One block: the reserve exists, but no history needs it.
const RESERVE_BYTES: u64 = BLOCK_BYTES;
const CACHE_BYTES: usize = 1 << 20;
const DIRTY_BYTES_MAX: u64 = 64 << 20;

/// The state of the state machine, as pairs of keys and values.
pub(crate) type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// The data directory.
pub(crate) fn data_dir() -> &'static Path {
    Path::new("/data")
}

fn store_dir() -> PathBuf {
    data_dir().join("store")
}

/// A command is a list of `key=value` and `-key`, separated by `;`.
struct PairMachine;

/// What a command changes.
pub(crate) fn changes(command: &[u8]) -> impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)> {
    command.split(|byte| *byte == b';').filter_map(|change| match change.strip_prefix(b"-") {
        Some(key) => Some((key.to_vec(), None)),
        None => {
            let at = change.iter().position(|byte| *byte == b'=')?;
            Some((change[..at].to_vec(), Some(change[at + 1..].to_vec())))
        }
    })
}

impl StateMachine for PairMachine {
    fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        for (key, value) in changes(command) {
            match value {
                Some(value) => state.put(key.into(), value.into()),
                None => state.delete(&key),
            }
        }
        Bytes::new()
    }
}

/// A value file holds two commits, and a step of a rewrite copies one row.
const THRESHOLDS: Thresholds =
    Thresholds { tail_bytes_min: 16, file_bytes: 4_200, bucket_rows: 1, garbage_bytes_min: u64::MAX, step_bytes: 160 };

fn log_config() -> LogConfig {
    let options = LogOptions { segment_bytes: 8 * BLOCK_BYTES, batch_bytes_max: 16 << 10 };
    // No cache, so that a recovered log is read from its segments.
    LogConfig { options, cache_bytes: 0, seal_after: Duration::from_millis(10), ..LogConfig::default() }
}

/// What a started node has recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecoveredState {
    pub(crate) identity: LogIdentity,
    pub(crate) boot_epoch: u64,
    pub(crate) log: LogContent,
    pub(crate) store: Option<StoreContent>,
    pub(crate) bootstrap: Option<BootstrapRecord>,
}

/// The content of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogContent {
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
    pub(crate) entries: Vec<Entry>,
}

/// The durable content of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoreContent {
    /// The last entry that is in the durable state.
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
    pub(crate) pairs: Pairs,
}

/// Why a node fails to start.
#[derive(Clone, Debug)]
pub(crate) struct OpenFailure {
    pub(crate) text: String,
    /// The segment and offset of the corruption in the log.
    pub(crate) corruption: Option<(u64, u64)>,
}

impl OpenFailure {
    fn new(error: impl fmt::Display) -> Self {
        Self { text: error.to_string(), corruption: None }
    }
}

/// A node's storage.
#[derive(Clone)]
pub(crate) struct NodeStorage {
    log: LogStore,
    store: Option<StateMachineStore>,
    jobs: Jobs,
    identity: LogIdentity,
    boot_epoch: u64,
    bootstrap: Option<BootstrapRecord>,
}

impl NodeStorage {
    /// Opens the storage as a node does. `fresh` is the identity that an empty directory gets.
    ///
    /// # Errors
    /// Why the node fails to start.
    pub(crate) async fn open(disk: &RecordingDisk, with_store: bool, fresh: LogIdentity) -> Result<Self, OpenFailure> {
        let disk = DynDisk::new(disk.clone());
        let jobs = Jobs::start(&disk, "store");
        let locked = jobs.run(|disk| {
            disk.create_dir_all(data_dir())?;
            disk.lock(data_dir())
        });
        locked.await.map_err(OpenFailure::new)?.map_err(OpenFailure::new)?;
        let reserve = jobs.run(|disk| Reserve::open(disk, data_dir(), RESERVE_BYTES, RESERVE_BYTES)).await;
        let reserve = reserve.map_err(OpenFailure::new)?.map_err(OpenFailure::new)?;
        let bootstrap = read_bootstrap(&jobs, data_dir(), &reserve).await;
        let bootstrap = bootstrap.map_err(OpenFailure::new)?;
        let (durable, watch) = C::watch_channel(None::<LogId>);
        let store = if with_store {
            let directory = StoreDirectory {
                jobs: jobs.clone(),
                dir: store_dir(),
                reserve: Some(reserve.clone()),
                cache_bytes: CACHE_BYTES,
                thresholds: THRESHOLDS,
            };
            let location = StoreLocation::Dir(directory);
            let store = StateMachineStore::open(
                Jobs::start(&disk, "apply"),
                location,
                DIRTY_BYTES_MAX,
                Arc::new(PairMachine),
                watch,
            )
            .await;
            Some(store.map_err(OpenFailure::new)?)
        } else {
            None
        };
        let readers = Jobs::start(&disk, "log reads");
        let applied = store.as_ref().and_then(StateMachineStore::durable);
        let dir = LogDir { disk: &disk, jobs: &readers, path: data_dir(), reserve: &reserve };
        let opened = log_store::open(dir, log_config(), fresh, applied, durable);
        let opened = opened.await.map_err(|error| match &error {
            OpenError::Damage { damage: corruption, .. } => {
                OpenFailure { text: error.to_string(), corruption: Some((corruption.segment, corruption.offset)) }
            }
            _ => OpenFailure::new(error),
        })?;
        Ok(Self { log: opened.store, store, jobs, identity: opened.identity, boot_epoch: opened.boot_epoch, bootstrap })
    }

    /// The current content of the storage.
    ///
    /// # Errors
    /// If it cannot be read.
    pub(crate) async fn recovered(&self) -> Result<RecoveredState, String> {
        let mut log = self.log.clone();
        let mut reader = log.get_log_reader().await;
        let state = log.get_log_state().await.map_err(text)?;
        let entries = reader.try_get_log_entries(..).await.map_err(text)?;
        let log = LogContent {
            vote: reader.read_vote().await.map_err(text)?.as_ref().map(vote_from),
            committed: log.read_committed().await.map_err(text)?.as_ref().map(log_id_from),
            purged: state.last_purged_log_id.as_ref().map(log_id_from),
            last: state.last_log_id.as_ref().map(log_id_from),
            entries: entries.iter().map(entry_from).collect(),
        };
        let store = self.store.as_ref().map(store_state).transpose()?;
        Ok(RecoveredState {
            identity: self.identity,
            boot_epoch: self.boot_epoch,
            log,
            store,
            bootstrap: self.bootstrap.clone(),
        })
    }

    pub(crate) async fn append(&self, entries: Vec<Entry>) -> io::Result<()> {
        let entries: Result<Vec<raft::Entry>, String> = entries.into_iter().map(entry_to).collect();
        let (sender, flushed) = C::oneshot();
        let mut log = self.log.clone();
        log.append(entries.map_err(io::Error::other)?, IOFlushed::signal(sender)).await?;
        flushed.await.map_err(|_| io::Error::other("the log dropped the flush without a result"))?
    }

    pub(crate) async fn vote(&self, vote: Vote) -> io::Result<()> {
        self.log.clone().save_vote(&vote_to(&vote)).await
    }

    pub(crate) async fn committed(&self, id: LogId) -> io::Result<()> {
        self.log.clone().save_committed(Some(log_id_to(id))).await
    }

    pub(crate) async fn truncate(&self, after: Option<LogId>) -> io::Result<()> {
        self.log.clone().truncate_after(after.map(log_id_to)).await
    }

    pub(crate) async fn purge(&self, up_to: LogId) -> io::Result<()> {
        self.log.clone().purge(log_id_to(up_to)).await
    }

    pub(crate) async fn apply(&self, entries: Vec<Entry>) -> io::Result<()> {
        let mut store = self.store.clone().ok_or_else(|| io::Error::other("there is no store"))?;
        apply_to(&mut store, entries).await
    }

    pub(crate) async fn build_snapshot(&self) -> io::Result<()> {
        let mut store = self.store.clone().ok_or_else(|| io::Error::other("there is no store"))?;
        store.get_snapshot_builder().await.build_snapshot().await.map(drop)
    }

    /// Performs one step of a store rewrite, or a whole rewrite.
    pub(crate) async fn rewrite(&self, is_whole: bool) -> io::Result<()> {
        let store = self.store.as_ref().ok_or_else(|| io::Error::other("there is no store"))?;
        Ok(if is_whole { store.defragment().await } else { store.rewrite_step(Some(u64::MAX)).await.map(drop) }?)
    }

    /// Receives the state after `entries` as a peer's snapshot, and installs it unless it is `abandoned`.
    pub(crate) async fn install(&self, entries: Vec<Entry>, abandoned: bool) -> io::Result<()> {
        let mut store = self.store.clone().ok_or_else(|| io::Error::other("there is no store"))?;
        let snapshot = peer_snapshot(self.jobs.clone(), entries).await?;
        let manifest = Manifest {
            applied: snapshot.meta.last_log_id.as_ref().map(log_id_from),
            membership: stored_membership_from(&snapshot.meta.last_membership),
            digest: snapshot.snapshot.digest(),
        };
        let mut receiver = store.stage(manifest);
        let mut chunks = snapshot.snapshot.chunks()?;
        while let Some(chunk) = chunks.next_chunk()? {
            receiver.chunk(chunk).await?;
        }
        if abandoned {
            return Ok(());
        }
        let received = receiver.finish(chunks.trailer()).await?;
        store.install_snapshot(&snapshot.meta, received).await
    }

    /// Writes a bootstrap record to a file of this name.
    pub(crate) async fn write_bootstrap(&self, name: &'static str, record: &BootstrapRecord) -> io::Result<()> {
        let bytes = record.to_file();
        let written = self.jobs.run(move |disk| replace_file(disk, &data_dir().join(name), &bytes));
        written.await.map_err(io::Error::other)?
    }

    pub(crate) async fn close(&self) -> io::Result<()> {
        self.log.close().await?;
        self.log.close_mark().await
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

fn store_state(store: &StateMachineStore) -> Result<StoreContent, String> {
    let view = store.view();
    let mut pairs = Pairs::new();
    let read = view.query(|view| {
        view.range(Bound::Unbounded, Bound::Unbounded, &mut |key, value| {
            pairs.insert(key.to_vec(), value.to_vec());
            true
        });
    });
    read.and_then(|()| view.verify()).map_err(text)?;
    Ok(StoreContent { applied: view.applied(), membership: view.membership().clone(), pairs })
}

async fn apply_to(store: &mut StateMachineStore, entries: Vec<Entry>) -> io::Result<()> {
    let entries: Result<Vec<raft::Entry>, String> = entries.into_iter().map(entry_to).collect();
    let entries = entries.map_err(io::Error::other)?.into_iter().map(|entry| Ok((entry, None)));
    store.apply(futures_util::stream::iter(entries)).await
}

/// A snapshot that another node has built.
async fn peer_snapshot(applier: Jobs, entries: Vec<Entry>) -> io::Result<Snapshot> {
    let (durable, watch) = C::watch_channel(Some(LogId::new(u64::MAX, u64::MAX)));
    let opened = StateMachineStore::open(applier, StoreLocation::Memory, DIRTY_BYTES_MAX, Arc::new(PairMachine), watch);
    let mut store = opened.await.map_err(io::Error::other)?;
    apply_to(&mut store, entries).await?;
    let snapshot = store.get_snapshot_builder().await.build_snapshot().await;
    drop(durable);
    snapshot
}

/// The identity that the `n`-th start of an empty directory would get.
pub(crate) fn fresh_identity(n: u64) -> LogIdentity {
    LogIdentity { uuid: 0x5eed_0000_0000_0000_0000_0000 + u128::from(n), node_id: NodeId(100 + n) }
}
