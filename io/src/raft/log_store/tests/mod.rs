//! Tests the log store with openraft's suite, and what that suite omits: restarts, the cache, errors.

mod full_disk;
mod panics;

use std::assert_matches;
use std::sync::Arc;

use bytes::Bytes;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{RaftLogReader, StorageError};
use openraft_rt::AsyncRuntime;
use quorate_core::identity::FILE_NAME;
use quorate_core::log::format::{BLOCK_BYTES, LogIdentity, segment_name, spare_name};
use quorate_core::log::writer::LogOptions;
use quorate_core::{Context, LogId, NodeId, Payload, StateMachine, StateMut, Vote};
use tempfile::TempDir;

use super::{LogConfig, LogDir, LogSize, LogStore, OpenError, OpenedLog, open, peek};
use crate::disk::jobs::Jobs;
use crate::platform::{DynDisk, Runtime};
use crate::raft::state_machine::{StateMachineStore, StoreConfig, StoreLocation};
use crate::raft::types::{Types, entry_to, log_id_to, raft};
use crate::reserve::Reserve;
use crate::sync::lock;
use crate::tokio::RealDisk;

type C = Types;

struct NoopMachine;

impl StateMachine for NoopMachine {
    fn apply(&self, _: &Context, _: &Bytes, _: &mut dyn StateMut) -> Bytes {
        Bytes::new()
    }
}

/// Small segments and a tiny cache, so that the suite reads from disk and rolls segments.
fn config() -> LogConfig {
    let options = LogOptions { segment_bytes: 8 * BLOCK_BYTES, batch_bytes_max: 8192 };
    LogConfig { options, cache_bytes: 300, ..LogConfig::default() }
}

async fn open_in(dir: &TempDir, applied: Option<LogId>) -> Result<OpenedLog, OpenError> {
    let (durable, _) = C::watch_channel(None);
    let jobs = Jobs::start(&DynDisk::new(RealDisk), "log reads");
    let reserve = Reserve::open(&DynDisk::new(RealDisk), dir.path(), 1 << 20, 1 << 16).unwrap();
    let fresh = LogIdentity { uuid: 77, node_id: NodeId(1) };
    let log_dir = LogDir { disk: &DynDisk::new(RealDisk), jobs: &jobs, path: dir.path(), reserve: &reserve };
    open(log_dir, config(), fresh, applied, durable).await
}

/// A state machine for which any log is durable: the suite builds snapshots of entries that it never appended.
async fn machine() -> StateMachineStore {
    let (sender, durable) = C::watch_channel(Some(LogId::new(u64::MAX, u64::MAX)));
    std::mem::forget(sender);
    let applier = Jobs::start(&DynDisk::new(RealDisk), "apply");
    StateMachineStore::open(
        applier,
        StoreLocation::Memory,
        StoreConfig::default().dirty_bytes_max,
        Arc::new(NoopMachine),
        durable,
    )
    .await
    .unwrap()
}

struct DiskStoreBuilder;
struct MemoryStoreBuilder;

impl StoreBuilder<C, LogStore, StateMachineStore, TempDir> for DiskStoreBuilder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachineStore), StorageError<C>> {
        let dir = TempDir::new().unwrap();
        let opened = open_in(&dir, None).await.unwrap();
        Ok((dir, opened.store, machine().await))
    }
}

impl StoreBuilder<C, LogStore, StateMachineStore> for MemoryStoreBuilder {
    async fn build(&self) -> Result<((), LogStore, StateMachineStore), StorageError<C>> {
        let (durable, _) = C::watch_channel(None);
        Ok(((), LogStore::in_memory(config(), durable), machine().await))
    }
}

#[test]
fn openraft_suite_on_disk() {
    Runtime::run(Suite::test_all(DiskStoreBuilder)).unwrap();
}

#[test]
fn openraft_suite_in_memory() {
    Runtime::run(Suite::test_all(MemoryStoreBuilder)).unwrap();
}

fn entry(term: u64, index: u64) -> raft::Entry {
    let payload = Payload::Command(Bytes::from(vec![index as u8; 500]).into());
    entry_to(quorate_core::Entry { log_id: LogId::new(term, index), payload }).unwrap()
}

async fn append(store: &mut LogStore, entries: Vec<raft::Entry>) {
    let (sender, flushed) = C::oneshot();
    store.append(entries, IOFlushed::signal(sender)).await.unwrap();
    flushed.await.unwrap().unwrap();
}

#[test]
fn restart_recovers_flushed_records_and_increments_the_boot_epoch() {
    Runtime::run(async {
        let dir = TempDir::new().unwrap();
        let first = open_in(&dir, None).await.unwrap();
        assert_eq!((first.boot_epoch, first.has_history), (1, false));
        let mut store = first.store;
        append(&mut store, (0..100).map(|i| entry(1, i)).collect()).await;
        let mut vote = raft::Vote::new(4, NodeId(9));
        vote.committed = true;
        store.save_vote(&vote).await.unwrap();
        store.truncate_after(Some(log_id_to(LogId::new(1, 89)))).await.unwrap();
        append(&mut store, vec![entry(4, 90)]).await;
        store.close().await.unwrap();
        drop(store);

        let again = open_in(&dir, Some(LogId::new(1, 10))).await.unwrap();
        assert_eq!((again.boot_epoch, again.has_history, again.identity), (2, true, first.identity));
        let mut store = again.store;
        let mut reader = store.get_log_reader().await;
        assert_eq!(reader.read_vote().await.unwrap(), Some(vote));
        let entries = reader.try_get_log_entries(..).await.unwrap();
        let expected: Vec<_> = (0..90).map(|i| entry(1, i)).chain([entry(4, 90)]).collect();
        assert_eq!(entries, expected);
        assert_eq!(reader.limited_get_log_entries(88, 91).await.unwrap(), expected[88..]);
    });
}

#[test]
fn leader_that_conflicts_with_committed_entries_is_detected() {
    Runtime::run(async {
        let dir = TempDir::new().unwrap();
        let mut store = open_in(&dir, None).await.unwrap().store;
        store.save_vote(&raft::Vote::new(5, NodeId(9))).await.unwrap();
        append(&mut store, (0..10).map(|i| entry(2, i)).chain((10..30).map(|i| entry(3, i))).collect()).await;
        store.save_committed(Some(log_id_to(LogId::new(3, 19)))).await.unwrap();
        store.purge(log_id_to(LogId::new(2, 4))).await.unwrap();

        let id = LogId::new;
        let by = |term, ids: &[LogId]| {
            let leader = Vote { term, node: NodeId(2), committed: true };
            store.find_conflict(&leader, ids.iter().copied())
        };
        let instead = |theirs: LogId, own: LogId| Some(format!("has entry {theirs} where {own} was committed"));
        assert_eq!(by(5, &[id(2, 1), id(2, 4), id(2, 9), id(3, 10), id(3, 19), id(5, 20)]), None);
        assert_eq!(by(5, &[id(2, 9), id(5, 10)]), instead(id(5, 10), id(3, 10)));
        assert_eq!(by(5, &[id(1, 9)]), instead(id(1, 9), id(2, 9)));
        assert_eq!(by(5, &[id(4, 2)]), instead(id(4, 2), id(2, 4)), "purged");
        assert_eq!(by(4, &[id(4, 10)]), None, "a deposed leader");
        assert_eq!(by(5, &[]), None);

        // A follower that lacks a purged entry gets none after it.
        let mut reader = store.get_log_reader().await;
        assert!(reader.limited_get_log_entries(4, 30).await.unwrap().is_empty());
        assert_eq!(reader.limited_get_log_entries(5, 30).await.unwrap().len(), 25);

        for snapshot in [id(5, 25), id(5, 40)] {
            store.record_snapshot(snapshot).await.unwrap();
            assert_eq!(store.find_conflict(&Vote { term: 5, node: NodeId(2), committed: true }, [id(5, 20)]), None);
        }

        store.save_vote(&raft::Vote { committed: true, ..raft::Vote::new(5, NodeId(9)) }).await.unwrap();
        let by = |term| store.find_conflict(&Vote { term, node: NodeId(2), committed: true }, []);
        assert!(by(5).is_some_and(|what| what.starts_with("leads in term 5, which node ")));
        assert_eq!(by(6), None);
    });
}

/// The node has crashed after it acknowledged the snapshot, and before it purged its log.
#[test]
fn recorded_snapshot_is_required_unless_the_log_has_its_last_entry() {
    let id = LogId::new;
    for (snapshot, is_required) in [(id(2, 2), false), (id(6, 10), true), (id(4, 10), true), (id(4, 3), true)] {
        Runtime::run(async {
            let dir = TempDir::new().unwrap();
            let mut store = open_in(&dir, None).await.unwrap().store;
            append(&mut store, (0..3).map(|i| entry(2, i)).chain([entry(5, 3)]).collect()).await;
            store.record_snapshot(snapshot).await.unwrap();
            store.close().await.unwrap();
            let summary = peek(&Jobs::start(&DynDisk::new(RealDisk), "log reads"), dir.path()).await.unwrap().unwrap();
            assert_eq!(summary.snapshot, is_required.then_some(snapshot));
        });
    }
}

#[test]
fn corrupt_synced_entry_fails_open_with_file_and_offset() {
    Runtime::run(async {
        let dir = TempDir::new().unwrap();
        let mut store = open_in(&dir, None).await.unwrap().store;
        for index in 0..5 {
            append(&mut store, vec![entry(1, index)]).await;
        }
        store.close().await.unwrap();
        drop(store);
        let path = dir.path().join(quorate_core::log::format::segment_name(1));
        let mut bytes = std::fs::read(&path).unwrap();
        let at = bytes.windows(500).position(|w| w == [2; 500]).unwrap();
        bytes[at + 7] ^= 1;
        std::fs::write(&path, &bytes).unwrap();
        let error = open_in(&dir, None).await.unwrap_err();
        let text = error.to_string();
        assert_matches!(error, OpenError::Damage { .. }, "{text}");
        assert!(text.contains("log-0000000000000001.seg at offset"), "{text}");
        assert_eq!(std::fs::read(&path).unwrap(), bytes, "nothing is changed");

        std::fs::remove_file(&path).unwrap();
        assert_matches!(open_in(&dir, None).await, Err(OpenError::Damage { .. }), "a lost log is not an empty one");
        std::fs::write(dir.path().join(FILE_NAME), b"garbage").unwrap();
        assert_matches!(open_in(&dir, None).await, Err(OpenError::Identity { .. }));
    });
}

#[test]
fn fenced_log_rejects_writes() {
    Runtime::run(async {
        let dir = TempDir::new().unwrap();
        let mut store = open_in(&dir, None).await.unwrap().store;
        append(&mut store, vec![entry(1, 0)]).await;
        let path = dir.path().join(quorate_core::log::format::segment_name(1));
        let before = std::fs::read(&path).unwrap();
        store.fence("another process has the directory");
        assert!(store.save_vote(&raft::Vote::new(7, NodeId(1))).await.is_err());
        assert!(store.close().await.unwrap_err().to_string().contains("another process"));
        assert!(std::fs::read(&path).unwrap() == before, "it was written to");
    });
}

/// Bit rot in an evicted entry while the log is open.
#[test]
fn entry_corrupted_at_run_time_fails_the_read_and_the_log() {
    Runtime::run(async {
        let dir = TempDir::new().unwrap();
        let mut store = open_in(&dir, None).await.unwrap().store;
        append(&mut store, (0..5).map(|i| entry(1, i)).collect()).await;
        let path = dir.path().join(quorate_core::log::format::segment_name(1));
        let mut bytes = std::fs::read(&path).unwrap();
        let at = bytes.windows(500).position(|w| w == [2; 500]).unwrap();
        bytes[at + 7] ^= 1;
        std::fs::write(&path, &bytes).unwrap();

        let mut reader = store.get_log_reader().await;
        assert_eq!(reader.try_get_log_entries(0..2).await.unwrap(), [entry(1, 0), entry(1, 1)]);
        assert!(store.failure().is_none());
        let error = reader.limited_get_log_entries(0, 5).await.unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::InvalidData);
        let record = at - 17 - quorate_core::log::record::RECORD_HEADER_BYTES;
        let expected = format!("log-0000000000000001.seg at offset {record}: entry 1.2 is not what was written");
        assert_eq!(error.to_string(), expected);
        assert_eq!(store.failure().unwrap().to_string(), error.to_string());
        let (sender, _flushed) = C::oneshot();
        assert!(store.append([entry(1, 5)], IOFlushed::signal(sender)).await.is_err(), "the log still accepts appends");
    });
}

/// A sparse file can have any length; it must be rejected before memory is allocated for it.
#[test]
fn oversized_segment_is_corruption() {
    Runtime::run(async {
        let dir = TempDir::new().unwrap();
        open_in(&dir, None).await.unwrap().store.close().await.unwrap();
        let path = dir.path().join(quorate_core::log::format::segment_name(1));
        std::fs::OpenOptions::new().write(true).open(&path).unwrap().set_len(1 << 40).unwrap();
        let error = open_in(&dir, None).await.unwrap_err();
        assert_matches!(error, OpenError::Damage { .. });
        assert!(error.to_string().contains("1099511627776 bytes"), "{error}");
    });
}

/// The names and inode numbers of a log's segment files.
fn segment_files(dir: &TempDir) -> Vec<(String, u64)> {
    use std::os::unix::fs::MetadataExt;
    let entries = std::fs::read_dir(dir.path()).unwrap().map(Result::unwrap);
    let mut files: Vec<_> =
        entries.map(|e| (e.file_name().into_string().unwrap(), e.metadata().unwrap().ino())).collect();
    files.retain(|(name, _)| name.starts_with("log-"));
    files.sort();
    files
}

#[test]
fn purged_segments_are_recycled_and_restart_removes_spares() {
    Runtime::run(async {
        let dir = TempDir::new().unwrap();
        let mut store = open_in(&dir, None).await.unwrap().store;
        for index in 0..60 {
            append(&mut store, vec![entry(1, index)]).await;
        }
        let before = segment_files(&dir);
        store.purge(log_id_to(LogId::new(1, 55))).await.unwrap();
        for index in 60..100 {
            append(&mut store, vec![entry(1, index)]).await;
        }
        let after = segment_files(&dir);
        assert!(before.len() > 8 && after.len() <= before.len() + 3, "{before:?}, then {after:?}");
        let again = after.iter().filter(|(name, ino)| before.iter().any(|(old, of)| of == ino && old != name)).count();
        assert!(again > 4, "{again} were used again: {before:?}, then {after:?}");
        store.close().await.unwrap();
        drop(store);

        let mut store = open_in(&dir, Some(LogId::new(1, 55))).await.unwrap().store;
        let expected: Vec<_> = (56..100).map(|i| entry(1, i)).collect();
        assert_eq!(store.get_log_reader().await.try_get_log_entries(..).await.unwrap(), expected);
        // Recovered segments are recycled too.
        store.purge(log_id_to(LogId::new(1, 99))).await.unwrap();
        for index in 100..120 {
            append(&mut store, vec![entry(1, index)]).await;
        }
        assert!(segment_files(&dir).len() <= after.len() + 3, "{after:?}, then {:?}", segment_files(&dir));
        store.purge(log_id_to(LogId::new(1, 119))).await.unwrap();
        store.close().await.unwrap();
        drop(store);
        open_in(&dir, Some(LogId::new(1, 119))).await.unwrap().store.close().await.unwrap();
        assert!(segment_files(&dir).len() < 4, "{:?}", segment_files(&dir));
    });
}

/// A spare must not be taken for the last segment when the real one is missing.
#[test]
fn recovery_never_resumes_from_a_spare_segment() {
    Runtime::run(async {
        let dir = TempDir::new().unwrap();
        let mut store = open_in(&dir, None).await.unwrap().store;
        for index in 0..60 {
            append(&mut store, vec![entry(1, index)]).await;
        }
        store.purge(log_id_to(LogId::new(1, 59))).await.unwrap();
        store.save_vote(&raft::Vote::new(2, quorate_core::NodeId(1))).await.unwrap();
        store.close().await.unwrap();
        drop(store);
        let (spare, mut live): (Vec<_>, Vec<_>) =
            segment_files(&dir).into_iter().map(|(name, _)| name).partition(|name| name.ends_with(".spare"));
        let last = live.pop().unwrap();
        assert!(spare.len() > 8 && live.is_empty(), "{spare:?}, {live:?}");
        std::fs::remove_file(dir.path().join(last)).unwrap();
        let error = open_in(&dir, Some(LogId::new(1, 59))).await.unwrap_err();
        assert_matches!(error, OpenError::Damage { .. });
    });
}

/// A reader may continue to read a purged segment.
#[test]
fn segment_with_a_reader_is_not_recycled() {
    Runtime::run(async {
        let dir = TempDir::new().unwrap();
        let mut store = open_in(&dir, None).await.unwrap().store;
        for index in 0..60 {
            append(&mut store, vec![entry(1, index)]).await;
        }
        let reading = lock(&store.shared.state).segments.clone();
        let content = || -> Vec<Vec<u8>> {
            let read = |name: String| std::fs::read(dir.path().join(name));
            let whole = |segment: &u64| read(segment_name(*segment)).or_else(|_| read(spare_name(*segment))).unwrap();
            reading.keys().map(whole).collect()
        };
        let before = content();
        store.purge(log_id_to(LogId::new(1, 55))).await.unwrap();
        for index in 60..100 {
            append(&mut store, vec![entry(1, index)]).await;
        }
        // The last segments were not purged, and have been written to.
        let kept = before.len() - 4;
        assert!(kept > 4, "{kept}");
        assert!(content()[..kept] == before[..kept], "what is read has changed");
        let names = segment_files(&dir);
        drop(reading);
        store.purge(log_id_to(LogId::new(1, 95))).await.unwrap();
        for index in 100..140 {
            append(&mut store, vec![entry(1, index)]).await;
        }
        let used_again = segment_files(&dir)
            .into_iter()
            .filter(|(name, ino)| names.iter().any(|(old, of)| of == ino && old != name));
        assert!(used_again.count() > 4, "{names:?}, then {:?}", segment_files(&dir));
    });
}

/// The segment's file has been renamed or deleted by the time of the read.
#[test]
fn read_that_races_with_a_purge_succeeds() {
    Runtime::run(async {
        for is_deleted in [false, true] {
            let dir = TempDir::new().unwrap();
            let mut store = open_in(&dir, None).await.unwrap().store;
            for index in 0..60 {
                append(&mut store, vec![entry(1, index)]).await;
            }
            let (go, wait) = std::sync::mpsc::channel::<()>();
            store.jobs().unwrap().post(move |_| {
                let _ = wait.recv();
            });
            let mut reader = store.get_log_reader().await;
            let mut reading = Box::pin(reader.try_get_log_entries(0..58));
            assert!(futures_util::poll!(&mut reading).is_pending());
            store.purge(log_id_to(LogId::new(1, 55))).await.unwrap();
            append(&mut store, vec![entry(1, 60)]).await;
            let spares: Vec<_> =
                segment_files(&dir).into_iter().map(|(name, _)| name).filter(|name| name.ends_with(".spare")).collect();
            assert!(spares.len() > 8, "{spares:?}");
            for name in spares.iter().filter(|_| is_deleted) {
                std::fs::remove_file(dir.path().join(name)).unwrap();
            }
            go.send(()).unwrap();
            let read = reading.await.unwrap();
            let first = if is_deleted { 56 } else { 0 };
            assert_eq!(read, (first..58).map(|index| entry(1, index)).collect::<Vec<_>>());
            assert!(store.failure().is_none());
        }
    });
}

#[test]
fn apply_backlog_is_counted_from_any_index() {
    Runtime::run(async {
        let at = |index| Some(LogId::new(1, index));
        let amount = |entries: usize| LogSize { entries, bytes: entries * 564 };
        let mut store = LogStore::in_memory(config(), C::watch_channel(None).0);
        assert_eq!((store.usage(None).unapplied, store.apply_backlog(None)), (amount(0), amount(0)));
        append(&mut store, (0..10).map(|index| entry(1, index)).collect()).await;
        assert_eq!(store.usage(None).unapplied, amount(10));
        assert_eq!(store.usage(at(3)).unapplied, amount(6));
        assert_eq!((store.usage(at(9)).unapplied, store.usage(at(12)).unapplied), (amount(0), amount(0)));
        store.save_committed(at(5).map(log_id_to)).await.unwrap();
        assert_eq!((store.apply_backlog(at(3)), store.apply_backlog(at(7))), (amount(2), amount(0)));

        store.purge(log_id_to(LogId::new(1, 4))).await.unwrap();
        store.truncate_after(at(7).map(log_id_to)).await.unwrap();
        append(&mut store, vec![entry(2, 8), entry(2, 9), entry(2, 10)]).await;
        assert_eq!((store.usage(None).unapplied, store.usage(at(6)).unapplied), (amount(6), amount(4)));
        store.purge(log_id_to(LogId::new(2, 10))).await.unwrap();
        append(&mut store, vec![entry(2, 11)]).await;
        assert_eq!(store.usage(at(5)).unapplied, amount(1));
    });
}

/// Every start adds a segment, so segments may outnumber the open file limit.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn segments_are_open_only_during_reads() {
    Runtime::run(async {
        let dir = TempDir::new().unwrap();
        for index in 0..40 {
            let mut store = open_in(&dir, None).await.unwrap().store;
            append(&mut store, vec![entry(1, index)]).await;
            store.close().await.unwrap();
        }
        let mut store = open_in(&dir, None).await.unwrap().store;
        let read = store.get_log_reader().await.try_get_log_entries(0..40).await.unwrap();
        assert_eq!(read.len(), 40);
        let open =
            std::fs::read_dir("/proc/self/fd").unwrap().filter_map(|fd| std::fs::read_link(fd.ok()?.path()).ok());
        let open: Vec<_> = open.filter(|path| path.starts_with(dir.path()) && !path.ends_with("wal-mark")).collect();
        assert!(segment_files(&dir).len() > 40 && open.len() < 4, "{open:?}");
    });
}
