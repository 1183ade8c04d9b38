//! The keys, values and random choices from which tasks are drawn.

use model::api::{ByteString, KeyRange};
use model::call::Protocol;
use quorate_sim::SplitMix;
use quorate_sim::plan::Workload;

use super::Memory;
use crate::workload::Setup;
use crate::workload::features::{Feature, Features};
use crate::workload::thresholds::Thresholds;

/// A client, and the serial number of its operation.
pub(crate) type OpId = (u64, u64);

/// Keys that differ only in characters that software tends to strip, normalise or decode.
const ODD_KEYS: [&str; 8] = ["a/0", "a/0/", "A/0", "a/0//", "a/%30", "a/ 0", "a/+0", "a/0/\u{e4}?#&="];
/// Keys at the edges of ranges and of paths.
const EDGE_KEYS: [&[u8]; 5] = [b"a/", b"a/0\0", b"a/\xff", b"a/\xff\xff0", b"a/../0"];
/// The prefixes of the keys. Locks, elections and bulk data have others.
const PREFIXES: [&str; 4] = ["a/", "b/", "a/0", "a"];

pub(crate) struct Draw<'a> {
    pub(crate) id: OpId,
    pub(super) features: &'a Features,
    pub(super) thresholds: &'a Thresholds,
    pub(super) workload: &'a Workload,
    pub(super) memory: &'a Memory,
    pub(super) rng: &'a mut SplitMix,
    /// The protocol of the operation.
    pub(super) protocol: Protocol,
    /// How many values the operation has drawn.
    values: u32,
}

impl<'a> Draw<'a> {
    pub(in crate::workload) fn new(
        setup: &'a Setup,
        workload: &'a Workload,
        memory: &'a Memory,
        rng: &'a mut SplitMix,
        id: OpId,
    ) -> Self {
        let Setup { features, thresholds, .. } = setup;
        Self { id, features, thresholds, workload, memory, protocol: features.protocol(rng), rng, values: 0 }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.features.has(feature)
    }

    pub(super) fn is_rest(&self) -> bool {
        self.protocol == Protocol::Rest
    }

    pub(super) fn chance(&mut self, per_mille: u32) -> bool {
        self.rng.chance(per_mille)
    }

    /// Whether to make the request invalid.
    pub(super) fn is_invalid(&mut self) -> bool {
        self.has(Feature::Invalid) && self.chance(30)
    }

    /// # Panics
    /// If `items` is empty.
    pub(super) fn one_of<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.rng.below(items.len() as u64) as usize].clone()
    }

    /// One of the run's keys. They are few, so that clients collide.
    pub(super) fn key(&mut self) -> ByteString {
        let number = self.rng.below(self.workload.keys.into()) as usize;
        match ODD_KEYS.get(number).filter(|_| self.workload.odd_names) {
            Some(_) if self.chance(100) => self.one_of(&EDGE_KEYS).into(),
            Some(key) => (*key).into(),
            None => format!("{}{}", PREFIXES[number % 2], number / 2).into(),
        }
    }

    /// A prefix of some keys.
    pub(super) fn prefix(&mut self) -> ByteString {
        self.one_of(&PREFIXES).into()
    }

    /// A key, a prefix, or for etcd's API any interval. It contains only keys of [`key`](Self::key).
    pub(super) fn range(&mut self) -> KeyRange {
        match self.rng.below(10) {
            0..3 => KeyRange::key(self.key()),
            8.. if !self.is_rest() => KeyRange { key: self.key(), end: self.key() },
            _ => KeyRange::prefix(self.prefix()),
        }
    }

    /// A name that no other operation has.
    pub(super) fn unique_name(&mut self) -> String {
        self.values += 1;
        format!("c{}-{}-{}", self.id.0, self.id.1, self.values)
    }

    /// A unique value, which is a JSON document.
    pub(super) fn value(&mut self) -> ByteString {
        // The meter of bulk data allows only short rows.
        self.value_of(if self.has(Feature::Bulk) { 0 } else { self.workload.padding_bytes })
    }

    /// A unique document of this length, or as short as possible.
    pub(super) fn value_of(&mut self, bytes: usize) -> ByteString {
        let name = self.unique_name();
        format!("\"{name}{}\"", "x".repeat(bytes.saturating_sub(name.len() + 2))).into()
    }
}
