//! A Bloom filter over a layer's keys. In a large store most lookups miss the layers, and each search costs a chain of
//! CPU cache misses.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::tuning::storage::LAYER;

/// Any odd number with many bits set works.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// Clones share their bits, so a key added to one is a false positive in the others. Relaxed ordering suffices: a layer
/// reaches another thread only through a lock or a channel.
#[derive(Clone)]
pub(super) struct BloomFilter(Arc<[AtomicU64]>);

impl BloomFilter {
    pub(super) fn of<'a>(keys: impl Iterator<Item = &'a [u8]>) -> Self {
        let filter = Self((0..LAYER.filter_words.get()).map(|_| AtomicU64::new(0)).collect());
        for key in keys {
            filter.insert(key);
        }
        filter
    }

    pub(super) fn insert(&self, key: &[u8]) {
        let (word, bits) = self.bits_of(key);
        if word.load(Relaxed) & bits != bits {
            word.fetch_or(bits, Relaxed);
        }
    }

    pub(super) fn may_contain(&self, key: &[u8]) -> bool {
        let (word, bits) = self.bits_of(key);
        word.load(Relaxed) & bits == bits
    }

    /// Three bits of one word, so that a lookup reads one cache line.
    fn bits_of(&self, key: &[u8]) -> (&AtomicU64, u64) {
        let (words, rest) = key.as_chunks();
        let last = rest.iter().fold(1, |last, byte| last << 8 | u64::from(*byte));
        let hash = words.iter().map(|word| u64::from_le_bytes(*word)).chain([last]).fold(MULTIPLIER, mix);
        let bit = |shift: u32| 1 << ((hash >> shift) % 64);
        (&self.0[(hash >> 48) as usize & (self.0.len() - 1)], bit(30) | bit(36) | bit(42))
    }
}

/// Adds a word to a hash, by a folded multiplication. A collision only causes a search.
fn mix(hash: u64, word: u64) -> u64 {
    let product = u128::from(hash ^ word) * u128::from(MULTIPLIER);
    (product >> 64) as u64 ^ product as u64
}

impl fmt::Debug for BloomFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BloomFilter")
    }
}

#[test]
fn bloom_filter_has_no_false_negatives_and_few_false_positives() {
    let keys = Vec::from_iter((0..200_000).map(|n| format!("/registry/pods/{n:08}").into_bytes()));
    let (present, absent) = keys.split_at(100_000);
    let filter = BloomFilter::of(present.iter().map(Vec::as_slice));
    assert!(present.iter().all(|key| filter.may_contain(key)));
    assert!(absent.iter().filter(|key| filter.may_contain(key)).count() < 1_000);
}
