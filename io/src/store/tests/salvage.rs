//! What a salvage applies and lists if sectors or batches are unreadable.

use std::fs;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use openraft::storage::RaftStateMachine;
use quorate_core::log::format::{
    BATCH_HEADER_BYTES, BLOCK_BYTES, BatchKind, LogIdentity, encode_batch, encode_segment_header, segment_name,
};
use quorate_core::log::record::{self, Base, Record};
use quorate_core::store_file::group_at;
use quorate_core::{Entry, LogId, NodeId, Payload, StateRef};
use tempfile::TempDir;

use super::fixture::{CrashDisk, Fixture, ScriptMachine, block_on, encode, store_dir};
use crate::platform::DynDisk;
use crate::raft::state_machine::StoreLocation;
use crate::raft::types::{log_id_to, raft};
use crate::store::StoreError;
use crate::store::salvage::{LostEntry, ReplayRules, SalvagedState, SalvagedWal, replay};

const LOG: LogIdentity = LogIdentity { uuid: 7, node_id: NodeId(1) };
const BLOCK: usize = BLOCK_BYTES as usize;
const RULES: ReplayRules<'static> =
    ReplayRules { machine: &ScriptMachine, depends_on: |_, _| true, describe: |_| String::new() };

/// A data directory with one segment.
struct Directory {
    dir: TempDir,
    disk: CrashDisk,
    segment: Vec<u8>,
    sequence: u64,
    crc: u32,
}

impl Directory {
    /// The WAL has the committed entries 0 to 11 of term 1.
    fn new() -> Self {
        let segment = encode_segment_header(LOG, 1);
        let mut new = Self { dir: TempDir::new().unwrap(), disk: CrashDisk::healthy(), segment, sequence: 0, crc: 0 };
        let mut base = vec![0; BATCH_HEADER_BYTES];
        record::encode_base(&Base::default(), &mut base);
        new.batch(BatchKind::Base, base);
        new.data(entries(1, 0..=11).chain([Record::Committed(LogId::new(1, 11))]));
        new
    }

    /// Returns the offset of the batch.
    fn batch(&mut self, kind: BatchKind, buf: Vec<u8>) -> usize {
        let offset = self.segment.len();
        self.sequence += 1;
        let (bytes, crc) = encode_batch(LOG.uuid, kind, 1, offset as u64, self.sequence, self.crc, buf);
        self.segment.extend(bytes);
        self.crc = crc;
        offset
    }

    fn data(&mut self, records: impl IntoIterator<Item = Record>) -> usize {
        let mut buf = vec![0; BATCH_HEADER_BYTES];
        for record in records {
            record::encode(&record, &mut buf);
        }
        self.batch(BatchKind::Data, buf)
    }

    fn seal(&mut self) -> usize {
        self.batch(BatchKind::Seal, vec![0; BATCH_HEADER_BYTES])
    }

    fn path(&self, segment: u64) -> PathBuf {
        self.dir.path().join(segment_name(segment))
    }

    /// Creates a store with the key `a`.
    fn commit_store(&self, applied: LogId) {
        block_on(async {
            let location = StoreLocation::Dir(store_dir(&self.disk, &self.dir.path().join("store")));
            let opened = Fixture::open_machine(&self.disk, location, u64::MAX, Arc::new(ScriptMachine));
            let mut fx = opened.await.unwrap();
            let payload = raft::Payload::Normal(encode(&[("a".into(), Some("1".into()))]).into());
            let entry = raft::Entry { log_id: log_id_to(applied), payload };
            fx.store.apply(futures_util::stream::iter([Ok((entry, None))])).await.unwrap();
            fx.build().await.unwrap();
            fx.close().await;
        });
    }

    fn open_store(&self) -> Result<SalvagedState, StoreError> {
        SalvagedState::open(&DynDisk::new(self.disk.clone()), self.dir.path())
    }

    /// Returns the index of the last applied entry, and the losses.
    fn salvage(&self, mut state: SalvagedState) -> (u64, Vec<LostEntry>) {
        fs::write(self.path(1), [&self.segment[..], &[0; BLOCK]].concat()).unwrap();
        let wal = SalvagedWal::scan(&DynDisk::new(self.disk.clone()), self.dir.path()).unwrap();
        let lost = replay(&mut state, &wal, RULES).unwrap().lost;
        (state.applied().unwrap().index, lost)
    }

    fn salvage_wal(&self) -> (u64, Vec<LostEntry>) {
        self.salvage(SalvagedState::default())
    }

    fn salvage_with_store(&self, applied: LogId) -> (u64, Vec<LostEntry>) {
        self.commit_store(applied);
        self.salvage(self.open_store().unwrap())
    }
}

fn entries(term: u64, indexes: RangeInclusive<u64>) -> impl Iterator<Item = Record> {
    let payload = Payload::Command(encode(&[]).into());
    indexes.map(move |index| Record::Entry(Entry { log_id: LogId::new(term, index), payload: payload.clone() }))
}

fn unreadable(first: u64, last: impl Into<Option<u64>>) -> LostEntry {
    LostEntry::Unreadable { first, last: last.into() }
}

fn not_applied(index: u64) -> LostEntry {
    LostEntry::NotApplied { index, command: String::new() }
}

#[test]
fn only_one_invalid_batch_at_the_end_counts_as_torn() {
    let mut dir = Directory::new();
    let last = dir.data(entries(1, 12..=400));
    assert!(dir.segment.len() > last + BLOCK);
    dir.segment[last + BATCH_HEADER_BYTES] ^= 1;
    assert_eq!(dir.salvage_wal(), (11, vec![]));
    let seal = dir.seal();
    dir.segment[seal..].fill(0x55);
    assert_eq!(dir.salvage_wal(), (11, vec![unreadable(12, None)]));
    dir.segment[last..].fill(0x55);
    assert_eq!(dir.salvage_wal(), (11, vec![unreadable(12, None)]));
}

#[test]
fn a_bad_sector_at_the_end_of_the_wal_is_a_loss() {
    let mut dir = Directory::new();
    let last = dir.data(entries(1, 12..=12));
    dir.disk.set_bad_sector(last as u64);
    assert_eq!(dir.salvage_wal(), (11, vec![unreadable(12, None)]));
}

#[test]
fn data_after_an_invalid_base_is_a_loss() {
    let dir = Directory::new();
    for (blocks, lost) in [(2, vec![]), (3, vec![unreadable(12, None)])] {
        fs::write(dir.path(2), vec![0x55; blocks * BLOCK]).unwrap();
        assert_eq!(dir.salvage_wal(), (11, lost));
    }
}

/// A corrupt batch has replaced the entries 12 to 15 of term 1 with 12 to 20 of term 2.
fn with_hidden_truncation() -> Directory {
    let mut dir = Directory::new();
    dir.data(entries(1, 12..=15));
    let hole = dir.data([Record::Truncate(Some(LogId::new(1, 11)))].into_iter().chain(entries(2, 12..=20)));
    dir.segment[hole] ^= 1;
    dir
}

#[test]
fn entries_that_a_hole_may_have_replaced_are_not_applied() {
    let mut dir = with_hidden_truncation();
    dir.data(entries(2, 21..=21));
    assert_eq!(dir.salvage_wal(), (11, vec![unreadable(12, 20), not_applied(21)]));
    assert_eq!(dir.salvage_with_store(LogId::new(2, 13)), (13, vec![unreadable(14, 20), not_applied(21)]));

    let mut dir = with_hidden_truncation();
    dir.data([Record::Committed(LogId::new(2, 20))]);
    assert_eq!(dir.salvage_wal(), (11, vec![unreadable(12, None)]));
}

#[test]
fn a_superseded_wal_still_shows_that_its_end_is_lost() {
    let mut dir = with_hidden_truncation();
    dir.seal();
    assert_eq!(dir.salvage_with_store(LogId::new(2, 13)), (13, vec![unreadable(14, None)]));
}

#[test]
fn a_commit_in_a_hole_keeps_the_entries_after_it() {
    let mut dir = with_hidden_truncation();
    dir.data(entries(2, 21..=21).chain([Record::Committed(LogId::new(2, 18))]));
    assert_eq!(dir.salvage_with_store(LogId::new(2, 20)), (21, vec![]));
}

#[test]
fn a_hole_within_a_term_keeps_the_entries_before_it() {
    let mut dir = Directory::new();
    dir.data(entries(1, 12..=15));
    let hole = dir.data(entries(1, 16..=20));
    dir.segment[hole] ^= 1;
    dir.data(entries(1, 21..=21));
    assert_eq!(dir.salvage_wal(), (15, vec![unreadable(16, 20), not_applied(21)]));
}

#[test]
fn an_installed_snapshot_is_lost_with_the_store() {
    for installed in [LogId::new(2, 13), LogId::new(2, 5_000)] {
        let mut dir = Directory::new();
        dir.data(entries(1, 12..=15).chain([Record::Committed(installed)]));
        assert_eq!(dir.salvage_wal(), (11, vec![unreadable(12, installed.index)]));
        assert_eq!(dir.salvage_with_store(installed), (installed.index, vec![]));
    }
}

#[test]
fn a_corrupt_seal_is_no_hole() {
    let mut dir = Directory::new();
    dir.data(entries(1, 12..=15));
    let seal = dir.seal();
    dir.segment[seal] ^= 1;
    dir.data(entries(2, 16..=16));
    assert_eq!(dir.salvage_wal(), (16, vec![]));
}

#[test]
fn a_bad_sector_in_the_index_is_corruption() {
    let dir = Directory::new();
    dir.commit_store(LogId::new(1, 11));
    // The first copy of the header.
    dir.disk.set_bad_sector(BLOCK_BYTES);
    assert_eq!(dir.open_store().unwrap().get(b"a"), Some("1".into()));
    // The checksums of all pages. This error lets a complete WAL replace the store.
    dir.disk.set_bad_sector(group_at(0));
    assert!(matches!(dir.open_store(), Err(StoreError::Damaged { .. })));
}
