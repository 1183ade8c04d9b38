//! Interrupted and resumed snapshot transfers.

use futures_util::FutureExt;
use openraft::storage::RaftStateMachine;
use quorate_core::NodeId;
use tempfile::TempDir;

use super::fixture::*;
use crate::snapshot::ChunkReader;
use crate::snapshot::transfer::ReceiveGuard;

const LEADER: NodeId = NodeId(7);

/// Several chunks of pairs, and one value that spans chunks.
async fn leader() -> Fixture {
    let mut leader = Fixture::open(None).await.unwrap();
    let small = (0..200).map(|n| (vec![n], Some(vec![n; 5_000])));
    leader.apply(9, &small.chain([(vec![100, 1], Some(vec![1; 700_000]))]).collect::<Vec<_>>()).await;
    leader
}

async fn take(receiving: &mut ReceiveGuard, reader: &mut ChunkReader, count: usize) {
    for _ in 0..count {
        let Some(chunk) = reader.next_chunk().unwrap() else { return };
        receiving.receiver().chunk(chunk).await.unwrap();
    }
}

#[test]
fn transfer_resumes_after_any_chunk() {
    block_on(async {
        let mut leader = leader().await;
        let snapshot = leader.build().await.unwrap();
        let manifest = manifest(&snapshot);
        for cut_after in 0..9 {
            let dir = TempDir::new().unwrap();
            let disk = CrashDisk::healthy();
            let mut fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
            let mut receiving = fx.store.receive(LEADER, manifest.clone());
            take(&mut receiving, &mut snapshot.snapshot.chunks().unwrap(), cut_after).await;
            drop(receiving);
            assert_eq!(
                fx.store.partial_snapshots().resume_point(NodeId(8), &manifest),
                None,
                "another node may have another state"
            );
            let mut reader = snapshot.snapshot.chunks().unwrap();
            let resume = fx.store.partial_snapshots().resume_point(LEADER, &manifest);
            assert_eq!(resume.is_some(), cut_after > 0);
            if let Some(point) = resume {
                reader.resume_from(point);
            }
            let mut receiving = fx.store.receive(LEADER, manifest.clone());
            take(&mut receiving, &mut reader, usize::MAX).await;
            let data = receiving.receiver().finish(reader.trailer()).await.unwrap();
            drop(receiving);
            assert_eq!(fx.store.partial_snapshots().resume_point(LEADER, &manifest), None, "it is complete");
            fx.store.install_snapshot(&snapshot.meta, data).await.unwrap();
            assert_eq!(fx.store.state_hash().unwrap(), leader.store.state_hash().unwrap());
            fx.close().await;
        }
    });
}

#[test]
fn transfer_is_cancel_safe() {
    block_on(async {
        let mut leader = leader().await;
        let snapshot = leader.build().await.unwrap();
        let manifest = manifest(&snapshot);
        let dir = TempDir::new().unwrap();
        let disk = CrashDisk::healthy();
        let mut fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        let mut reader = snapshot.snapshot.chunks().unwrap();
        let mut attempts = 0;
        let mut ends = 0;
        // Every wait for the disk is cancelled immediately, except the last.
        let data = loop {
            attempts += 1;
            let mut receiving = fx.store.receive(LEADER, manifest.clone());
            // A value that spans chunks is resent whole; it has three pieces.
            let mut chunks = std::iter::from_fn(|| reader.next_chunk().unwrap()).take(4).peekable();
            if chunks.peek().is_some() {
                // The disk may have finished already.
                for chunk in chunks {
                    receiving.receiver().chunk(chunk).now_or_never().unwrap_or(Ok(())).unwrap();
                }
            } else if ends < 2 {
                ends += 1;
                if let Some(data) = receiving.receiver().finish(reader.trailer()).now_or_never() {
                    break data.unwrap();
                }
            } else {
                break receiving.receiver().finish(reader.trailer()).await.unwrap();
            }
            drop(receiving);
            reader = snapshot.snapshot.chunks().unwrap();
            reader.resume_from(
                fx.store.partial_snapshots().resume_point(LEADER, &manifest).expect("a part was received"),
            );
        };
        assert!(attempts > 3, "{attempts}");
        fx.store.install_snapshot(&snapshot.meta, data).await.unwrap();
        assert_eq!(fx.store.state_hash().unwrap(), leader.store.state_hash().unwrap());
    });
}

/// The staged file is gone by then, so an empty store would be installed.
#[test]
fn unobserved_disk_failure_ends_the_transfer() {
    block_on(async {
        let mut leader = leader().await;
        let snapshot = leader.build().await.unwrap();
        let manifest = manifest(&snapshot);
        let dir = TempDir::new().unwrap();
        let disk = CrashDisk::healthy();
        let fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        let mut reader = snapshot.snapshot.chunks().unwrap();
        let mut receiving = fx.store.receive(LEADER, manifest.clone());
        take(&mut receiving, &mut reader, usize::MAX).await;
        disk.crash_after(0);
        // Whether this reports the error depends on timing.
        let _ = receiving.receiver().finish(reader.trailer()).now_or_never();
        drop(receiving);
        fx.store.staging_dir().unwrap().0.jobs.run(|_| ()).await.unwrap();
        disk.crash_after(i64::MAX);

        let mut receiving = fx.store.receive(LEADER, manifest);
        receiving.receiver().finish(reader.trailer()).await.unwrap_err();
    });
}

#[test]
fn unreachable_receiver_retains_no_log_entries() {
    block_on(async {
        let mut leader = leader().await;
        let first = manifest(&leader.build().await.unwrap());
        let sending = leader.store.sending().clone();
        let begin = || sending.start(NodeId(2), first.clone().into(), leader.store.durable_state().1.base().clone());
        drop(begin());
        assert_eq!(sending.first_needed(None), None);
        let reached = begin();
        reached.mark_reached();
        drop(reached);
        drop(begin());
        assert_eq!(sending.first_needed(None), Some(10), "a reached receiver retains entries across failed attempts");
    });
}

#[test]
fn expired_and_failed_partial_snapshots_are_removed() {
    block_on(async {
        let mut leader = leader().await;
        let snapshot = leader.build().await.unwrap();
        let dir = TempDir::new().unwrap();
        let disk = CrashDisk::healthy();
        let fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        let begin = async || {
            let mut receiving = fx.store.receive(LEADER, manifest(&snapshot));
            take(&mut receiving, &mut snapshot.snapshot.chunks().unwrap(), 2).await;
            receiving
        };
        let names = async || {
            fx.store.staging_dir().unwrap().0.jobs.run(|_| ()).await.unwrap();
            file_names(&dir).len()
        };
        drop(begin().await);
        fx.store.partial_snapshots().expire(false);
        assert_eq!(names().await, 3, "{:?}", file_names(&dir));
        fx.store.partial_snapshots().expire(true);
        assert_eq!(names().await, 2, "{:?}", file_names(&dir));
        let mut corrupt = begin().await;
        corrupt.receiver().chunk(vec![0; 99].into()).await.unwrap_err();
        drop(corrupt);
        assert_eq!(names().await, 2, "a failed transfer is not resumable");
    });
}

#[test]
fn retry_gets_the_same_snapshot_until_the_log_is_purged_past_it() {
    block_on(async {
        let mut leader = leader().await;
        let first = manifest(&leader.build().await.unwrap());
        let sending = leader.store.sending().clone();
        let begin = || sending.start(NodeId(2), first.clone().into(), leader.store.durable_state().1.base().clone());
        let sent = begin();
        let other = begin();
        leader.apply(10, &[(vec![1], None)]).await;
        let second = manifest(&leader.build().await.unwrap());
        let mut store = leader.store.clone();
        let mut next = async || manifest(&store.get_current_snapshot().await.unwrap().unwrap());
        assert_eq!(
            (next().await, sending.first_needed(None)),
            (second.clone(), Some(10)),
            "no transfer was interrupted"
        );
        sent.mark_reached();
        drop(sent);
        assert_eq!((next().await, sending.first_needed(None)), (first.clone(), Some(10)));
        assert!(leader.store.state_at(&first).is_some());
        sending.expire();
        assert_eq!(next().await, first, "it is too early");
        assert_eq!(sending.record_purge(9), []);
        assert_eq!(next().await, first);
        assert_eq!(sending.record_purge(10), [NodeId(2)], "the other one is still being sent");
        assert_eq!(next().await, second);
        drop(other);
        assert_eq!((next().await, sending.first_needed(None)), (second, Some(11)), "only what was just offered");
        assert!(leader.store.state_at(&first).is_none());
    });
}
