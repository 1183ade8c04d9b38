//! Commits that pause. The simulator has none, because nothing is applied there while a job of a disk worker runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use quorate_core::{Layout, LogId, Value};

use super::rig::{CutDisk, Rig, TempDir, block_on, home, pairs};
use crate::store::key::LayerKey;
use crate::store::tail::StoreTail;
use crate::store::{BaseView, Committed, Freeze, Layer, Position, Reporting, Schedule, Thresholds, Writer, open};

const ROWS: u16 = 256;
const HEAD_BYTES: usize = 3 << 10;
/// All tails are two slices, so later pauses are in the index.
const TAIL_BYTES: usize = 8 << 10;

fn layer() -> Layer {
    let mut layer = Layer::default();
    for row in 0..ROWS {
        let bytes = |len| Bytes::from(vec![row as u8; len]);
        let tail = StoreTail::in_memory(bytes(TAIL_BYTES), &Reporting::default());
        layer.set(LayerKey::copy_of(&[b'k', row as u8]), Some(Value::from_parts(bytes(HEAD_BYTES), Some(tail))));
    }
    layer
}

/// Commits with a fault in one of the pauses, retries with free space, and returns how many rows the reopened store has.
async fn rows_after(fault: fn(&CutDisk), faulty_pause: u64) -> usize {
    let dir = TempDir::new();
    let mut rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
    rig.upgrade(1).await;
    rig.store.rewrite().await.unwrap();
    rig.close().await;

    let mut home = home(&CutDisk::never(), &dir.0);
    home.thresholds = Thresholds::default();
    let jobs = home.jobs.clone();
    let commit = jobs.run(move |disk| {
        let base = Arc::new(open::open(disk, &home).unwrap());
        let mut writer = Writer::new(home, Layout::default(), Arc::default(), base.clone());
        let to = Position { applied: Some(LogId::new(1, 2)), ..Position::default() };
        let freeze = Freeze { epoch: base.generation(), from: None, to, layer: layer(), base: BaseView::Disk(base) };
        let (applied, pauses, faulty) = (AtomicU64::new(0), AtomicU64::new(1), disk.clone());
        let schedule = Schedule {
            frozen_bytes: freeze.layer.bytes,
            dirty_bytes_max: u64::MAX,
            active_bytes: Box::new(move || applied.fetch_add(1, Relaxed)),
            sleep: Box::new(move |_| _ = (pauses.fetch_add(1, Relaxed) == faulty_pause).then(|| fault(&faulty))),
        };
        let first = writer.commit_paced(disk, &freeze, schedule);
        assert!(matches!(first, Ok((Committed::Full, _)) | Err(_)), "pause {faulty_pause}: {first:?}");
        disk.set_full(false);
        assert_eq!(matches!(writer.commit(disk, &freeze), Ok(Committed::Done(_))), first.is_ok());
    });
    commit.await.unwrap();
    jobs.finish().await;

    let reopened = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
    reopened.store.view().verify().unwrap();
    let rows = pairs(&reopened.store.view());
    assert!(rows.iter().all(|(key, value)| *value == [key[1]; HEAD_BYTES + TAIL_BYTES]));
    rows.len()
}

#[test]
fn a_crash_in_a_pause_leaves_the_previous_commit() {
    (1..=4).for_each(|pause| assert_eq!(block_on(rows_after(|disk| disk.cut_after(0), pause)), 0));
}

#[test]
fn a_commit_resumes_if_the_disk_fills_in_a_pause() {
    (1..=4).for_each(|pause| assert_eq!(block_on(rows_after(|disk| disk.set_full(true), pause)), usize::from(ROWS)));
}
