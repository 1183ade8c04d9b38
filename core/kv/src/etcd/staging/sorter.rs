//! External merge sort of pairs, by key. Pairs with equal keys keep their order.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::scratch::{Scratch, Spool, SpoolReader};
use crate::etcd::error::EtcdResult;
use crate::tuning::STAGING;

/// Collects pairs, and writes them to a spool in sorted runs.
pub(crate) struct ExternalSorter {
    spool: Spool,
    runs: Vec<SpoolReader>,
    /// The keys and values of the open run.
    data: Vec<u8>,
    pairs: Vec<PairAt>,
    run_bytes: usize,
}

/// The position of a pair in the open run.
struct PairAt {
    /// Decides most comparisons, which would otherwise miss the CPU's cache.
    key_start: KeyStart,
    key: Range<usize>,
    end: usize,
}

/// The first 16 bytes of a key, big-endian and padded with zeros. A greater key never has a smaller start.
type KeyStart = [u64; 2];

fn key_start(key: &[u8]) -> KeyStart {
    let mut words = [[0; 8]; 2];
    let start = words.as_flattened_mut();
    let len = key.len().min(start.len());
    start[..len].copy_from_slice(&key[..len]);
    words.map(u64::from_be_bytes)
}

impl ExternalSorter {
    pub(crate) fn new(scratch: &Scratch) -> Self {
        Self {
            spool: Spool::new(scratch),
            runs: Vec::new(),
            data: Vec::new(),
            pairs: Vec::new(),
            run_bytes: scratch.memory_bytes,
        }
    }

    /// Adds a pair. The key and the value are each the concatenation of their parts.
    pub(crate) fn push(&mut self, key: &[&[u8]], value: &[&[u8]]) -> EtcdResult<()> {
        let start = self.data.len();
        for part in key {
            self.data.extend_from_slice(part);
        }
        let key = start..self.data.len();
        for part in value {
            self.data.extend_from_slice(part);
        }
        self.pairs.push(PairAt { key_start: key_start(&self.data[key.clone()]), key, end: self.data.len() });
        let run_bytes = self.data.len() + size_of_val(&self.pairs[..]);
        if STAGING.memory_bytes.record(run_bytes >= self.run_bytes) { self.write_run() } else { Ok(()) }
    }

    pub(crate) fn finish(mut self) -> EtcdResult<SortedRuns> {
        self.write_run()?;
        Ok(SortedRuns { spool: Arc::new(self.spool), runs: self.runs })
    }

    fn write_run(&mut self) -> EtcdResult<()> {
        let data = &self.data;
        let start = self.spool.len();
        let key_of = |pair: &PairAt| &data[pair.key.clone()];
        self.pairs
            .sort_by(|one, other| one.key_start.cmp(&other.key_start).then_with(|| key_of(one).cmp(key_of(other))));
        for PairAt { key, end, .. } in self.pairs.drain(..) {
            self.spool.push(&data[key.clone()], &data[key.end..end])?;
        }
        self.runs.push(SpoolReader::new(start, self.spool.len()));
        self.data.clear();
        Ok(())
    }
}

/// All pairs of a sorter.
pub(crate) struct SortedRuns {
    spool: Arc<Spool>,
    runs: Vec<SpoolReader>,
}

impl SortedRuns {
    /// Starts a pass over the pairs.
    pub(crate) fn merge(&self) -> EtcdResult<MergedRuns> {
        let mut merged = MergedRuns { spool: self.spool.clone(), runs: self.runs.clone(), next: BinaryHeap::new() };
        (0..merged.runs.len()).try_for_each(|run| merged.read_key(run))?;
        Ok(merged)
    }
}

/// The pairs in key order.
pub(crate) struct MergedRuns {
    spool: Arc<Spool>,
    runs: Vec<SpoolReader>,
    /// The next key of each run. The value, which may be large, stays in the spool.
    next: BinaryHeap<Reverse<NextKey>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NextKey {
    key: Bytes,
    run: usize,
    value_len: usize,
}

impl MergedRuns {
    pub(crate) fn next_pair(&mut self) -> EtcdResult<Option<(Bytes, Bytes)>> {
        let Some(Reverse(NextKey { key, run, value_len })) = self.next.pop() else { return Ok(None) };
        let value = self.runs[run].take(&self.spool, value_len)?;
        self.read_key(run)?;
        Ok(Some((key, value)))
    }

    fn read_key(&mut self, run: usize) -> EtcdResult<()> {
        let next = self.runs[run].next_key(&self.spool)?;
        self.next.extend(next.map(|(key, value_len)| Reverse(NextKey { key, run, value_len })));
        Ok(())
    }
}
