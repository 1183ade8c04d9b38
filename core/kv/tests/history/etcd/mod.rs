//! etcd's snapshots and data directories.

mod directory;
mod fixture;
mod memory_disk;
mod migration;
mod snapshots;

use quorate_kv::api::{Event, KeyValue, RangeRequest};
use quorate_kv::etcd::Scratch;
use quorate_kv::{compacted, events, range, revision};

use self::fixture::Rows;
use self::memory_disk::MemoryDisk;
use crate::store::{TestStore, get};

/// Sorts in many runs, through files.
fn small_scratch() -> Scratch {
    Scratch::in_directory(MemoryDisk::default(), "/scratch".into(), 0).with_memory(700)
}

fn store_of(rows: Rows, like: &TestStore) -> TestStore {
    let mut store = TestStore { now: like.now, ..TestStore::empty(like.version) };
    store.state.rows = rows;
    store
}

/// The keys at every readable revision, and the events after the first.
fn history(rows: &Rows) -> (Vec<Vec<KeyValue>>, Vec<Event>) {
    let at = |at: u64| range(rows, &RangeRequest { revision: at.cast_signed(), ..get("\0", "\0") });
    let keys = (compacted(rows)..=revision(rows)).map(|revision| at(revision).expect("it is readable").kvs);
    (keys.collect(), events(rows, compacted(rows) + 1, usize::MAX).expect("they are readable").events)
}
