//! The log store on a full disk.

use std::io;

use bytes::Bytes;
use openraft::RaftLogReader;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft_rt::AsyncRuntime;
use quorate_core::disk::Disk;
use quorate_core::log::format::LogIdentity;
use quorate_core::log::writer::LogOptions;
use quorate_core::{LogId, NodeId, Payload};
use tempfile::TempDir;

use crate::disk::jobs::Jobs;
use crate::node::{StartError, exit_code};
use crate::platform::{DynDisk, Runtime};
use crate::raft::log_store::{LogConfig, LogDir, LogStore, OpenError, OpenedLog, open};
use crate::raft::types::{Types, entry_to, log_id_to, raft};
use crate::reserve::{self, Reserve};
use crate::tokio::small_disk::SmallDisk;

type C = Types;

const SEGMENT: u64 = 256 << 10;
const RESERVE: u64 = 2 << 20;
const AMPLE: u64 = 1 << 30;

struct Fixture {
    dir: TempDir,
    disk: SmallDisk,
    reserve: Reserve,
}

impl Fixture {
    fn new() -> Self {
        Self::on(SmallDisk::new(AMPLE))
    }

    fn on(disk: SmallDisk) -> Self {
        let dir = TempDir::new().unwrap();
        let reserve = Reserve::open(&DynDisk::new(disk.clone()), dir.path(), RESERVE, SEGMENT).unwrap();
        assert!(!reserve.is_full());
        Self { dir, disk, reserve }
    }

    async fn open(&self) -> Result<OpenedLog, OpenError> {
        let (durable, _) = C::watch_channel(None);
        let jobs = Jobs::start(&DynDisk::new(self.disk.clone()), "log reads");
        let fresh = LogIdentity { uuid: 77, node_id: NodeId(1) };
        let log_dir = LogDir {
            disk: &DynDisk::new(self.disk.clone()),
            jobs: &jobs,
            path: self.dir.path(),
            reserve: &self.reserve,
        };
        let options = LogOptions { segment_bytes: SEGMENT, ..LogOptions::default() };
        open(log_dir, LogConfig { options, ..LogConfig::default() }, fresh, None, durable).await
    }

    /// Reopens the reserve and the log, as a node's start does.
    async fn restart(&mut self) -> Result<OpenedLog, OpenError> {
        self.reserve = Reserve::open(&DynDisk::new(self.disk.clone()), self.dir.path(), RESERVE, SEGMENT).unwrap();
        self.open().await
    }

    fn reserved(&self) -> u64 {
        std::fs::metadata(self.dir.path().join(reserve::FILE_NAME)).unwrap().len()
    }

    fn segment_lens(&self) -> Vec<u64> {
        let names = self.disk.list(self.dir.path()).unwrap();
        names.iter().filter(|name| name.starts_with("log-")).map(|name| self.disk.len_of(name)).collect()
    }
}

fn vote(term: u64) -> raft::Vote {
    raft::Vote::new(term, NodeId(1))
}

async fn append(store: &mut LogStore, indexes: std::ops::Range<u64>) -> io::Result<()> {
    let command = |index| Payload::Command(Bytes::from(vec![index as u8; 10_000]).into());
    let entry =
        |index| entry_to(quorate_core::Entry { log_id: LogId::new(1, index), payload: command(index) }).unwrap();
    let (sender, flushed) = C::oneshot();
    store.append(indexes.map(entry), IOFlushed::signal(sender)).await?;
    flushed.await.unwrap()
}

#[test]
fn accepted_appends_use_the_reserve_on_a_full_disk() {
    Runtime::run(async {
        let fx = Fixture::new();
        let mut store = fx.open().await.unwrap().store;
        append(&mut store, 0..5).await.unwrap();
        fx.disk.fill();
        append(&mut store, 5..15).await.unwrap();
        assert!(!fx.reserve.is_full(), "a segment has room for these");
        for index in (15..75).step_by(10) {
            append(&mut store, index..index + 10).await.unwrap();
        }
        assert!(fx.reserve.is_full());
        assert!(fx.reserved() < RESERVE && fx.reserved() > RESERVE / 2, "{} are left", fx.reserved());
        let mut reader = store.get_log_reader().await;
        assert_eq!(reader.try_get_log_entries(..).await.unwrap().len(), 75);
    });
}

#[test]
fn votes_and_restarts_succeed_on_a_full_disk() {
    Runtime::run(async {
        let mut fx = Fixture::new();
        let mut store = fx.open().await.unwrap().store;
        append(&mut store, 0..30).await.unwrap();
        fx.disk.fill();
        let mut term = 1;
        for boot in 2..12 {
            for _ in 0..5 {
                term += 1;
                store.save_vote(&vote(term)).await.unwrap();
            }
            store.close().await.unwrap();
            drop(store);
            let opened = fx.restart().await.unwrap();
            assert!(fx.reserve.is_full());
            assert_eq!(opened.boot_epoch, boot);
            store = opened.store;
            let mut reader = store.get_log_reader().await;
            assert_eq!(reader.read_vote().await.unwrap(), Some(vote(term)));
            assert_eq!(reader.try_get_log_entries(..).await.unwrap().len(), 30);
        }
        let lens = fx.segment_lens();
        assert!(lens.len() > 10 && lens.iter().rev().take(10).all(|len| *len <= 64 << 10), "{lens:?}");
        assert!(fx.reserved() > RESERVE / 8, "{} are left", fx.reserved());

        fx.disk.set_capacity(AMPLE);
        fx.reserve.refill().unwrap();
        assert!(!fx.reserve.is_full() && fx.reserved() == RESERVE);
        append(&mut store, 30..40).await.unwrap();
        let lens = fx.segment_lens();
        assert!(
            lens.iter().rev().take(1).all(|len| *len == SEGMENT),
            "segments have their full length again: {lens:?}"
        );
    });
}

#[test]
fn exhausted_reserve_stops_the_node_without_data_loss() {
    Runtime::run(async {
        let mut fx = Fixture::new();
        let mut store = fx.open().await.unwrap().store;
        // Otherwise only the last segment would be needed.
        append(&mut store, 0..1).await.unwrap();
        fx.disk.fill();
        let mut term = 0;
        let failed = loop {
            match store.save_vote(&vote(term + 1)).await {
                Ok(()) => term += 1,
                Err(error) => break error,
            }
            assert!(term < 10_000);
        };
        assert!(term > 100, "the reserve was good for {term} votes");
        assert_eq!((failed.kind(), fx.reserved()), (io::ErrorKind::StorageFull, 0));
        assert!(
            store.save_vote(&vote(term + 1)).await.is_err() && store.close().await.is_err(),
            "the log still accepts writes"
        );
        drop(store);
        // Removing the failed segment may free enough space for another one.
        fx.disk.fill();
        let mut rejected = fx.restart().await;
        for _ in 0..3 {
            let Ok(opened) = rejected else { break };
            opened.store.close().await.unwrap();
            fx.disk.fill();
            rejected = fx.restart().await;
        }
        let error = StartError::from(rejected.unwrap_err());
        assert_eq!(error.exit_code(), exit_code::DISK_FAILED);
        assert!(error.to_string().contains(&format!("free {} bytes", RESERVE + SEGMENT)), "{error}");

        fx.disk.set_capacity(AMPLE);
        let mut store = fx.restart().await.unwrap().store;
        let found = store.get_log_reader().await.read_vote().await.unwrap();
        assert!(found >= Some(vote(term)), "{found:?} after {term}");
    });
}

#[test]
fn spare_segments_are_deleted_on_a_full_disk() {
    Runtime::run(async {
        let fx = Fixture::new();
        let mut store = fx.open().await.unwrap().store;
        for index in (0..100).step_by(10) {
            append(&mut store, index..index + 10).await.unwrap();
        }
        store.purge(log_id_to(LogId::new(1, 95))).await.unwrap();
        append(&mut store, 100..101).await.unwrap();
        append(&mut store, 101..102).await.unwrap();
        let kept = fx.segment_lens().len();
        fx.reserve.mark_full();
        store.release_spares();
        store.save_vote(&vote(1)).await.unwrap();
        assert!(kept > 4 && fx.segment_lens().len() < 4, "{kept}, then {:?}", fx.segment_lens());
        assert_eq!(store.get_log_reader().await.try_get_log_entries(..).await.unwrap().len(), 6);
    });
}

/// On btrfs, preallocated space can be written only once.
#[test]
fn appends_use_the_reserve_on_a_full_copy_on_write_disk() {
    Runtime::run(async {
        let fx = Fixture::new();
        fx.disk.copy_on_write();
        let mut store = fx.open().await.unwrap().store;
        append(&mut store, 0..5).await.unwrap();
        fx.disk.fill();
        for index in 5..75 {
            append(&mut store, index..index + 1).await.unwrap();
        }
        assert!(fx.reserve.is_full() && fx.reserved() > RESERVE / 4, "{} are left", fx.reserved());
        assert_eq!(store.get_log_reader().await.try_get_log_entries(..).await.unwrap().len(), 75);
    });
}

/// As on ZFS, where relying on preallocation runs out of space in the middle of a write.
#[test]
fn without_fallocate_the_disk_is_full_when_free_space_is_below_the_reserve() {
    Runtime::run(async {
        let disk = SmallDisk::new(AMPLE);
        disk.reserve_nothing();
        let mut fx = Fixture::on(disk);
        let mut store = fx.open().await.unwrap().store;
        append(&mut store, 0..5).await.unwrap();
        fx.disk.leave_free(RESERVE + SEGMENT);
        let mut index = 5;
        while !fx.reserve.is_full() {
            append(&mut store, index..index + 1).await.unwrap();
            index += 1;
            assert!(
                fx.disk.available_bytes() > RESERVE - SEGMENT,
                "{} are free, but the disk is not marked as full",
                fx.disk.available_bytes()
            );
        }
        assert!(index > 10, "it is full at once");
        // The appends in flight at that moment, then some elections and restarts.
        append(&mut store, index..index + 20).await.unwrap();
        for term in 1..10 {
            store.save_vote(&vote(term)).await.unwrap();
            store.close().await.unwrap();
            drop(store);
            store = fx.restart().await.unwrap().store;
            assert!(fx.reserve.is_full());
        }
        assert!(fx.reserve.has_quarter_left() && fx.reserved() < RESERVE, "{} are left", fx.reserved());
        assert_eq!(store.get_log_reader().await.try_get_log_entries(..).await.unwrap().len() as u64, index + 20);
        fx.disk.leave_free(RESERVE + SEGMENT - 1);
        fx.reserve.refill().unwrap();
        assert!(fx.reserve.is_full(), "it would be full again at once");
        fx.disk.leave_free(RESERVE + SEGMENT);
        fx.reserve.refill().unwrap();
        assert!(!fx.reserve.is_full());
        // Other processes can take the space.
        fx.disk.leave_free(RESERVE - 1);
        fx.reserve.check_free_space();
        assert!(fx.reserve.is_full());
    });
}

/// No flapping: the disk counts as full until the reserve and the next segment fit, and a failed refill takes no space.
#[test]
fn reserve_is_refilled_only_with_space_for_another_segment() {
    let fx = Fixture::new();
    fx.disk.fill();
    fx.reserve.mark_full();
    for (free, full) in [(0, true), (SEGMENT - 1, true), (SEGMENT, false)] {
        fx.disk.set_capacity(RESERVE + free);
        fx.reserve.refill().unwrap();
        assert_eq!((fx.reserve.is_full(), fx.reserved(), fx.disk.available_bytes()), (full, RESERVE, free), "{free}");
    }
    let mut left = RESERVE;
    fx.disk.fill();
    let spent = fx.reserve.spend(|| {
        left = left.min(fx.reserved());
        if left >= RESERVE / 4 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    });
    spent.unwrap();
    assert!(fx.reserve.is_full() && !fx.reserve.has_quarter_left() && left > RESERVE / 8);
    fx.reserve.refill().unwrap();
    assert_eq!((fx.reserved(), fx.disk.available_bytes()), (left, RESERVE - left));
}

/// The data's state is unknown after a failed sync, whatever the errno.
#[test]
fn sync_failure_with_enospc_is_fatal() {
    Runtime::run(async {
        let fx = Fixture::new();
        let mut store = fx.open().await.unwrap().store;
        append(&mut store, 0..5).await.unwrap();
        fx.disk.fail_syncs();
        assert!(append(&mut store, 5..6).await.is_err());
        assert!(store.failure().is_some());
        assert_eq!(fx.reserved(), RESERVE, "no space can make up for it");
    });
}
