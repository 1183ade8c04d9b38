//! Value files, counts and rewrites.

use std::cell::Cell;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::atomic::Ordering::SeqCst;

use quorate_core::{Command, NodeId, Stamp, StateRef};
use tempfile::TempDir;

use super::fixture::{
    Change, CrashDisk, Fixture, Pairs, THRESHOLDS, block_on, change_model, copy_of, encode, file_names, pairs,
};
use crate::disk::jobs::Priority;
use crate::platform::DynDisk;
use crate::raft::types::raft;
use crate::store::{RowSizeEstimate, StoreError, open};
use crate::tokio::RealDisk;

const VALUE_BYTES: usize = 10_000;

fn large(keys: impl IntoIterator<Item = u8>, tag: u8) -> Vec<Change> {
    keys.into_iter().map(|key| (vec![key], Some([vec![key], vec![tag; VALUE_BYTES - 1]].concat()))).collect()
}

fn removed(keys: impl IntoIterator<Item = u8>) -> Vec<Change> {
    keys.into_iter().map(|key| (vec![key], None)).collect()
}

fn value_files(dir: &TempDir) -> Vec<String> {
    file_names(dir).into_iter().filter(|name| name.starts_with("values-")).collect()
}

/// A store in format 2, and its model.
struct CheckedStore {
    fx: Fixture,
    disk: CrashDisk,
    dir: TempDir,
    model: Pairs,
    index: u64,
}

impl CheckedStore {
    async fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let disk = CrashDisk::healthy();
        let mut fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        fx.upgrade(1).await;
        fx.store.rewrite().await.unwrap();
        Self { fx, disk, dir, model: Pairs::new(), index: 1 }
    }

    async fn apply(&mut self, changes: &[Change]) {
        self.index += 1;
        self.fx.apply(self.index, changes).await;
        change_model(&mut self.model, changes);
    }

    async fn commit(&mut self, changes: &[Change]) {
        self.apply(changes).await;
        self.fx.build().await.unwrap();
    }

    /// The total length of the value files, after pending removals.
    async fn value_bytes(&self) -> usize {
        self.fx.store.staging_dir().unwrap().0.jobs.run(|_| ()).await.unwrap();
        value_files(&self.dir).iter().map(|name| self.dir.path().join(name).metadata().unwrap().len() as usize).sum()
    }

    /// Checks the state before and after a restart. Returns the directory.
    async fn check(mut self) -> TempDir {
        self.fx.build().await.unwrap();
        assert!(pairs(&self.fx.store.view()) == self.model);
        self.fx.close().await;
        assert_eq!(
            open::inspect(&DynDisk::new(RealDisk), self.dir.path()).unwrap().unwrap().pairs,
            self.model.len() as u64
        );
        let fx = Fixture::open(Some((&CrashDisk::healthy(), &self.dir))).await.unwrap();
        assert!(pairs(&fx.store.view()) == self.model);
        fx.close().await;
        self.dir
    }
}

#[test]
fn copied_value_is_written_once_and_never_read() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        // From the same layer, from the frozen one, and from the base.
        it.apply(&[large([1], 7), vec![copy_of(2, 1)]].concat()).await;
        let mut builder = openraft::storage::RaftStateMachine::get_snapshot_builder(&mut it.fx.store).await;
        it.apply(&[copy_of(3, 2)]).await;
        openraft::storage::RaftSnapshotBuilder::build_snapshot(&mut builder).await.unwrap();
        drop(builder);
        it.commit(&removed([1, 2])).await;
        it.commit(&[]).await;
        it.commit(&[copy_of(4, 3), (vec![3], None)]).await;
        assert!((VALUE_BYTES - 10..VALUE_BYTES).contains(&it.value_bytes().await));
        assert_eq!(it.disk.value_reads(), 0);
        it.check().await;
    });
}

#[test]
fn rewrite_copies_a_shared_value_once() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        it.commit(&large([0], 7)).await;
        it.commit(&Vec::from_iter((1..100).map(|key| copy_of(key, 0)))).await;
        for _ in 0..2 {
            it.fx.store.defragment().await.unwrap();
            assert!((VALUE_BYTES - 10..VALUE_BYTES).contains(&it.value_bytes().await));
        }
        assert_eq!(it.disk.value_reads(), 2);
        it.check().await;
    });
}

#[test]
fn count_visits_two_buckets_and_excludes_system_rows() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        let key = |n: u16| n.to_be_bytes().to_vec();
        it.commit(&Vec::from_iter((0..=u16::MAX).step_by(8).map(|n| (key(n), Some(vec![1; 20]))))).await;
        let stamp = Some(Stamp { origin: NodeId(1), boot_epoch: 1, number: 1, oldest: 1 });
        it.index += 1;
        let stamped = raft::Payload::Normal(Command { stamp, ..encode(&[]).into() });
        it.fx.apply_payload(it.index, stamped).await.unwrap();
        it.commit(&[]).await;
        it.apply(&[(key(1), Some(vec![])), (key(8), None), (key(16), None), (key(24), Some(vec![2]))]).await;
        let view = it.fx.store.view();
        let count = |from, to| view.query_bounded(THRESHOLDS.bucket_rows, |state| state.count(from, to));
        assert_eq!(count(Unbounded, Unbounded), Some(8_191));
        assert_eq!(count(Excluded(&[0, 1]), Excluded(&[0xff])), Some(8_192 - 32 - 3));
        assert_eq!(count(Included(&[0xff]), Unbounded), Some(32));
        assert_eq!(it.disk.value_reads(), 0);
        drop(view);
        it.check().await;
    });
}

#[test]
fn dead_value_file_is_removed_after_the_commit_and_the_last_view() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        it.commit(&large(0..20, 1)).await;
        let view = it.fx.store.view();
        let before = it.model.clone();
        it.apply(&removed(0..20)).await;
        assert!(it.fx.store.may_free_much(RowSizeEstimate::Mean));
        it.commit(&[]).await;
        assert!(pairs(&view) == before && it.value_bytes().await > 19 * VALUE_BYTES);
        drop(view);
        assert_eq!((it.value_bytes().await, it.fx.store.may_free_much(RowSizeEstimate::WorstCase)), (0, false));
        it.commit(&large(0..2, 2)).await;
        it.check().await;
    });
}

#[test]
fn only_the_worst_case_estimate_covers_a_few_large_rows_among_many_small_ones() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        let small = (0..1_000_u16).map(|n| (n.to_be_bytes().to_vec(), Some(vec![1])));
        it.commit(&Vec::from_iter(small.chain(large(0..20, 1)))).await;
        let estimates = |it: &CheckedStore| {
            [RowSizeEstimate::Mean, RowSizeEstimate::WorstCase].map(|by| it.fx.store.may_free_much(by))
        };
        assert_eq!(estimates(&it), [false, false]);
        it.apply(&removed(0..20)).await;
        assert_eq!(estimates(&it), [false, true]);
        it.check().await;
    });
}

#[test]
fn rewrite_jobs_write_and_free_a_bounded_amount() {
    const JOB_BYTES_MAX: u64 = 256 << 10;
    block_on(async {
        let mut it = CheckedStore::new().await;
        it.commit(&Vec::from_iter((0..2_000_u16).map(|n| (n.to_be_bytes().repeat(500), Some(vec![1]))))).await;
        let traffic = it.disk.traffic();
        let mut steps = Vec::new();
        traffic.written.store(0, SeqCst);
        for _ in 0..10_000 {
            let is_done = it.fx.store.rewrite_step(Some(3)).await.unwrap().is_none();
            steps.push(traffic.written.swap(0, SeqCst));
            if is_done {
                break;
            }
        }
        it.value_bytes().await;
        assert_eq!(
            Vec::from_iter(file_names(&it.dir).into_iter().filter(|name| name.ends_with(".db"))),
            ["store-3.db"]
        );
        let written_max = steps.into_iter().max().unwrap();
        let freed_max = traffic.freed_max.load(SeqCst);
        assert!(written_max < JOB_BYTES_MAX && freed_max < JOB_BYTES_MAX, "wrote {written_max}, freed {freed_max}");
        it.check().await;
    });
}

/// Removes value files while a job of this priority waits. Returns how often the worker consulted the budget to pause.
async fn removal_pauses(waiting: Priority) -> u64 {
    let mut it = CheckedStore::new().await;
    it.commit(&large(0..100, 1)).await;
    let view = it.fx.store.view();
    it.commit(&removed(0..100)).await;
    assert!(it.value_bytes().await > 10 * THRESHOLDS.file_bytes as usize);
    let jobs = it.fx.store.staging_dir().unwrap().0.jobs.with_priority(waiting);
    let (resume, paused) = std::sync::mpsc::channel::<()>();
    jobs.post(move |_| _ = paused.recv());
    drop(view);
    it.disk.traffic().pauses.store(0, SeqCst);
    let (done, ()) = futures_util::future::join(jobs.run(|_| ()), async { drop(resume) }).await;
    done.unwrap();
    assert_eq!(it.value_bytes().await, 0);
    it.disk.traffic().pauses.load(SeqCst)
}

#[test]
fn removal_pauses_between_slices_unless_a_more_urgent_job_waits() {
    assert!(block_on(removal_pauses(Priority::Low)) > 10);
    assert_eq!(block_on(removal_pauses(Priority::Normal)), 0);
}

#[test]
fn a_commit_waits_for_few_of_the_files_that_are_being_removed() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        it.commit(&large(0..250, 1)).await;
        let view = it.fx.store.view();
        let files = value_files(&it.dir).len();
        it.commit(&removed(0..250)).await;
        it.apply(&removed([0])).await;
        let jobs = it.fx.store.staging_dir().unwrap().0.jobs;
        let dir = it.dir.path().to_owned();
        let (resume, paused) = std::sync::mpsc::channel::<()>();
        jobs.post(move |_| _ = paused.recv());
        drop(view);
        let jobs = jobs.with_priority(Priority::High);
        let before = dir.read_dir().unwrap().count();
        let after = jobs.run(move |_| dir.read_dir().unwrap().count());
        let (built, after, ()) = futures_util::future::join3(it.fx.build(), after, async { drop(resume) }).await;
        built.unwrap();
        assert!(files > 4);
        assert_eq!(before - after.unwrap(), 4, "16 slices before the commit, 16 before the count, and 8 in a file");
        assert_eq!(it.value_bytes().await, 0);
        it.check().await;
    });
}

#[test]
fn garbage_is_collected_concurrently_with_commits() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        it.commit(&large(0..200, 1)).await;
        it.fx.store.rewrite().await.unwrap();
        it.commit(&removed([0])).await;
        assert!(!it.fx.store.is_rewrite_due());
        it.commit(&removed((0..200).filter(|key| key % 4 != 1))).await;
        assert!(it.fx.store.is_rewrite_due() && it.value_bytes().await > 190 * VALUE_BYTES);
        let mut steps = 0;
        while it.fx.store.rewrite_step(None).await.unwrap().is_some() {
            steps += 1;
            it.commit(&[copy_of(0, 197), (vec![5], (steps % 2 == 0).then(|| vec![steps]))]).await;
            // A row in the active layer that references a file which the rewrite drops.
            it.apply(&[copy_of(2, 193)]).await;
        }
        it.commit(&[]).await;
        assert!(steps > 10 && it.value_bytes().await < (60 + 2 * usize::from(steps)) * VALUE_BYTES, "{steps}");
        it.fx.store.defragment().await.unwrap();
        assert!(it.value_bytes().await < 54 * VALUE_BYTES);
        it.check().await;
    });
}

#[test]
fn commit_of_large_values_does_not_lengthen_the_next_rewrite_step() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        it.commit(&large(0..200, 1)).await;
        it.commit(&removed((0..200).filter(|key| key % 4 != 1))).await;
        assert!(it.fx.store.rewrite_step(None).await.unwrap().is_some());
        it.commit(&large(200..203, 2)).await;
        let before = it.disk.value_reads();
        assert!(it.fx.store.rewrite_step(None).await.unwrap().is_some());
        assert_eq!(it.disk.value_reads() - before, 2);
        it.check().await;
    });
}

#[test]
fn a_store_keeps_format_1_until_all_members_can_read_format_2() {
    block_on(async {
        let dir = TempDir::new().unwrap();
        let disk = CrashDisk::healthy();
        let mut fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        fx.apply(1, &large(0..50, 1)).await;
        fx.build().await.unwrap();
        assert!(!fx.store.is_rewrite_due());
        fx.store.defragment().await.unwrap();
        let hash = fx.store.state_hash().unwrap();
        let digest = fx.store.view().digest();
        assert_eq!(value_files(&dir), [""; 0]);

        fx.upgrade(2).await;
        assert!(fx.store.is_rewrite_due());
        fx.store.rewrite().await.unwrap();
        assert!(!fx.store.is_rewrite_due() && !value_files(&dir).is_empty());
        assert_eq!((fx.store.state_hash().unwrap(), fx.store.view().digest()), (hash, digest));
    });
}

#[test]
fn a_full_disk_delays_a_commit_and_ends_a_rewrite() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        it.commit(&large(0..20, 1)).await;
        assert!(it.fx.store.rewrite_step(Some(u64::MAX)).await.unwrap().is_some());
        it.apply(&large(10..40, 2)).await;
        it.disk.set_full(true);
        let disk = it.disk.clone();
        let store = it.fx.store.clone();
        let durable = it.fx.store.durable();
        let full = async {
            ::tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            assert!(store.defragment().await.unwrap_err().is_full());
            assert_eq!((store.durable(), store.fault().is_none()), (durable, true));
            disk.set_full(false);
        };
        futures_util::future::join(it.fx.build(), full).await.0.unwrap();
        drop(store);
        assert!(it.value_bytes().await < 52 * VALUE_BYTES);
        it.check().await;
    });
}

#[test]
fn defragmentation_takes_several_passes_with_little_space_and_fails_with_none() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        it.commit(&large(0..200, 1)).await;
        it.commit(&removed((0..200).filter(|key| key % 4 != 1))).await;
        let used = it.fx.store.file_bytes();
        it.disk.set_volume(used + 10_000);
        assert!(it.fx.store.defragment().await.unwrap_err().is_full());
        it.disk.set_volume(used + 300_000);
        it.fx.store.defragment().await.unwrap();
        assert!(it.value_bytes().await < 51 * VALUE_BYTES);
        it.check().await;
    });
}

#[test]
fn conversion_that_ran_out_of_space_is_retried_only_with_more_space() {
    block_on(async {
        let dir = TempDir::new().unwrap();
        let disk = CrashDisk::healthy();
        let mut fx = Fixture::open(Some((&disk, &dir))).await.unwrap();
        fx.apply(1, &large(0..200, 1)).await;
        fx.upgrade(2).await;
        fx.build().await.unwrap();
        disk.set_volume(fx.store.file_bytes() + 500_000);
        assert!(fx.store.rewrite().await.unwrap_err().is_full());
        assert!(fx.store.rewrite_step(None).await.unwrap_err().is_full());
        disk.set_volume(u64::MAX);
        fx.store.rewrite().await.unwrap();
        assert!(!fx.store.is_rewrite_due());
    });
}

#[test]
fn corrupt_truncated_or_missing_value_file_is_detected() {
    let flip = |mut bytes: Vec<u8>| {
        bytes[100] ^= 1;
        Some(bytes)
    };
    let corruptions: [fn(Vec<u8>) -> _; 3] = [flip, |bytes| Some(bytes[..100].to_vec()), |_| None];
    for corrupt in corruptions {
        block_on(async {
            let mut it = CheckedStore::new().await;
            it.commit(&large([1], 1)).await;
            let dir = it.check().await;
            let path = dir.path().join(&value_files(&dir)[0]);
            match corrupt(std::fs::read(&path).unwrap()) {
                Some(bytes) => std::fs::write(&path, bytes).unwrap(),
                None => std::fs::remove_file(&path).unwrap(),
            }
            let names_it = |error: Option<_>| matches!(error, Some(StoreError::Damaged { file, .. }) if file == path);
            let inspected = open::inspect(&DynDisk::new(RealDisk), dir.path());
            assert!(names_it(inspected.map_or_else(Some, |found| found.unwrap().first_corruption)));
            let error = Fixture::open(Some((&CrashDisk::healthy(), &dir))).await.and_then(|fx| {
                let view = fx.store.view();
                let seen = Cell::new(false);
                let read = view.query(|view| view.range(Unbounded, Unbounded, &mut |_, _| seen.replace(true)));
                assert!(!seen.get() && matches!(read, Err(StoreError::CorruptValue(_))), "{read:?}");
                let len = view.query(|view| view.get_value(&[1]).map(|value| value.len()));
                assert_eq!(len.unwrap(), Some(VALUE_BYTES), "other reads succeed");
                Err::<(), _>(fx.store.corrupt_values().begin_attempt().unwrap().cause)
            });
            assert!(names_it(error.err()));
        });
    }
}

#[test]
fn runs_of_removed_and_appended_rows_change_no_other_row() {
    block_on(async {
        let mut it = CheckedStore::new().await;
        let key = |n: u16| n.to_be_bytes().to_vec();
        let put = |n: u16| (key(n), Some(vec![n as u8; 20]));
        it.commit(&Vec::from_iter((0..8_000).step_by(2).map(put))).await;
        let changes = (0..10_000).filter_map(|n| match n {
            // A run ends at a retained row, a put, an absent key, or the last row.
            1_000 => None,
            2_000 | 3_001 | 9_000.. => Some(put(n)),
            4_001 => Some((key(n), None)),
            _ => (n % 2 == 0).then(|| (key(n), None)),
        });
        it.apply(&Vec::from_iter(changes)).await;
        let view = it.fx.store.view();
        assert!((0..10_000).map(key).all(|key| view.get(&key).as_deref() == it.model.get(&key).map(Vec::as_slice)));
        drop(view);
        it.fx.build().await.unwrap();
        assert_eq!(it.fx.store.view().count(Unbounded, Unbounded), 1_003);
        it.check().await;
    });
}
