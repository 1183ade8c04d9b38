//! A store on a full disk: nothing fails or is lost, and it resumes when space is available.

use std::time::Duration;

use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use quorate_core::{LogId, StateRef};
use tempfile::TempDir;

use super::fixture::{Change, CrashDisk, Fixture, block_on, file_names, manifest, pairs};

fn put(n: u8, value: u8) -> Change {
    (vec![n], Some(vec![value; 500]))
}

fn changes(value: u8) -> Vec<Change> {
    (0..100).map(|n| put(n, value)).collect()
}

#[test]
fn commit_waits_for_space_without_advancing_the_durable_index() {
    block_on(async {
        let dir = TempDir::new().unwrap();
        let disk = CrashDisk::healthy();
        let mut fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        fx.apply(1, &changes(1)).await;
        fx.build().await.unwrap();
        disk.set_full(true);
        fx.apply(2, &changes(2)).await;
        let mut builder = fx.store.get_snapshot_builder().await;
        let waiting = ::tokio::time::timeout(Duration::from_millis(1200), builder.build_snapshot()).await;
        assert!(waiting.is_err(), "the disk is full: {waiting:?}");
        assert_eq!(fx.store.durable(), Some(LogId::new(1, 1)));
        assert!(fx.store.fault().is_none());
        // Reads and writes continue, and the dropped builder needs no cleanup.
        fx.apply(3, &[put(0, 3)]).await;
        assert_eq!(fx.store.view().get(&[0]).unwrap()[0], 3);
        assert_eq!(fx.store.view().get(&[1]).unwrap()[0], 2);
        disk.set_full(false);
        let snapshot = fx.build().await.unwrap();
        assert_eq!(snapshot.meta.last_log_id.unwrap().index(), 2);
        assert_eq!(fx.store.view().get(&[0]).unwrap()[0], 3);
        fx.build().await.unwrap();
        let expected = pairs(&fx.store.view());
        disk.crash_after(0);
        fx.close().await;
        let fx = Fixture::open(Some((&CrashDisk::healthy(), &dir))).await.unwrap();
        assert_eq!((fx.store.applied(), pairs(&fx.store.view())), (Some(LogId::new(1, 3)), expected));
    });
}

#[test]
fn restart_on_a_full_disk_recovers_the_previous_commit() {
    block_on(async {
        let dir = TempDir::new().unwrap();
        let disk = CrashDisk::healthy();
        let mut fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        fx.apply(1, &changes(1)).await;
        fx.build().await.unwrap();
        let expected = pairs(&fx.store.view());
        disk.set_full(true);
        fx.apply(2, &changes(2)).await;
        let mut builder = fx.store.get_snapshot_builder().await;
        let store = fx.store.clone();
        let (built, ()) = futures_util::join!(builder.build_snapshot(), async {
            ::tokio::time::sleep(Duration::from_millis(100)).await;
            store.close().await;
        });
        assert!(built.unwrap_err().to_string().contains("stopped"), "closing ends the wait");
        drop((builder, store));
        fx.close().await;
        disk.set_full(false);
        let mut fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        assert_eq!((fx.store.applied(), pairs(&fx.store.view())), (Some(LogId::new(1, 1)), expected));
        // redb writes at open: those writes must spill too, and be flushed before later commits.
        disk.set_full(true);
        fx.apply(2, &changes(3)).await;
        let mut builder = fx.store.get_snapshot_builder().await;
        let waiting = ::tokio::time::timeout(Duration::from_millis(100), builder.build_snapshot()).await;
        assert!(waiting.is_err());
        disk.set_full(false);
        fx.build().await.unwrap();
        let expected = pairs(&fx.store.view());
        fx.close().await;
        let fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        assert_eq!(pairs(&fx.store.view()), expected);
    });
}

#[test]
fn snapshot_transfer_to_a_full_disk_fails_and_leaves_no_file() {
    block_on(async {
        let dir = TempDir::new().unwrap();
        let disk = CrashDisk::healthy();
        let mut fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        let mut leader = Fixture::open(None).await.unwrap();
        leader.apply(9, &changes(9)).await;
        let snapshot = leader.build().await.unwrap();
        let mut reader = snapshot.snapshot.chunks().unwrap();
        let chunk = reader.next_chunk().unwrap().unwrap();
        for full_at_chunk in [true, false] {
            let mut receiver = fx.store.stage(manifest(&snapshot));
            disk.set_full(full_at_chunk);
            let rejected = match receiver.chunk(chunk.clone()).await {
                Ok(()) => {
                    disk.set_full(true);
                    receiver.finish(reader.trailer()).await.map(drop)
                }
                rejected => rejected,
            };
            // A small chunk may wait in redb's cache until the end.
            assert_eq!(rejected.unwrap_err().kind(), std::io::ErrorKind::StorageFull);
            disk.set_full(false);
            fx.store.staging_dir().unwrap().0.jobs.run(|_| ()).await.unwrap();
            assert_eq!(file_names(&dir), ["CURRENT", "store-1.db"]);
        }
        assert!(fx.store.fault().is_none());
        let data = fx.receive(&snapshot).await;
        fx.store.install_snapshot(&snapshot.meta, data).await.unwrap();
        assert_eq!(fx.store.state_hash().unwrap(), leader.store.state_hash().unwrap());
    });
}
