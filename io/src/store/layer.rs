//! A layer (memtable): the changes of a range of entries, in memory.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::iter;

use bytes::Bytes;
use imbl::OrdMap;
use quorate_core::Value;

use super::Result;
use super::bloom::BloomFilter;
use super::bounds::KeyBounds;
use super::key::LayerKey;
use super::tail::StoreTail;

/// Adding or dropping more rows takes too long for the consensus thread, or for the lock of the layers, which it takes.
pub(super) const SMALL_ROWS_MAX: usize = 512;
/// The memory overhead of a row in a layer.
pub(super) const ROW_BYTES: u64 = 160;
/// A layer with fewer rows needs no Bloom filter.
const FILTER_ROWS_MIN: usize = 64;

/// A pair, or a tombstone.
type LayerEntry<'a> = (Cow<'a, LayerKey>, Option<Value>);

/// The changes of a batch, as in a [`MemLayer`].
#[derive(Debug, Default)]
pub(super) struct WriteSet {
    pub(super) rows: BTreeMap<LayerKey, Option<Value>>,
    pub(super) created: BTreeMap<LayerKey, i8>,
}

/// Changes since the layer below: values and tombstones, in key order.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemLayer {
    pub(super) map: OrdMap<LayerKey, Option<Value>>,
    /// The keys in counted prefixes that this layer created (1) or removed (-1).
    pub(super) created: OrdMap<LayerKey, i8>,
    pub(crate) bytes: u64,
    /// How many rows sorted after all others when their batch was added.
    appended: usize,
    filter: Option<BloomFilter>,
}

impl MemLayer {
    /// The value or tombstone of a key, if this layer changed it.
    pub(super) fn get(&self, key: &LayerKey) -> Option<&Option<Value>> {
        self.filter.as_ref().is_none_or(|filter| filter.may_contain(key)).then(|| self.map.get(key))?
    }

    pub(super) fn set(&mut self, key: LayerKey, value: Option<Value>) {
        let in_memory = |value: &Value| value.parts().0.len() + StoreTail::of(value).map_or(0, StoreTail::memory_bytes);
        let row_bytes = ROW_BYTES + key.len() as u64;
        let size = |value: &Option<Value>| row_bytes + value.as_ref().map_or(0, in_memory) as u64;
        self.bytes += size(&value);
        if self.map.len() >= FILTER_ROWS_MIN {
            self.filter.get_or_insert_with(|| BloomFilter::of(self.map.keys().map(|key| &**key))).insert(&key);
        }
        if let Some(old) = self.map.insert(key, value) {
            self.bytes -= size(&old);
        }
    }

    pub(super) fn add(&mut self, WriteSet { rows, created }: WriteSet) {
        let last = self.map.get_max().map(|(last, _)| last);
        self.appended += rows.keys().rev().take_while(|key| last.is_some_and(|last| *key > last)).count();
        rows.into_iter().for_each(|(key, value)| self.set(key, value));
        for (key, change) in created {
            // Creations and removals of a key alternate, so two cancel out.
            if self.created.insert(key.clone(), change).is_some() {
                self.created.remove(&key);
            }
        }
    }

    pub(super) fn range(&self, bounds: KeyBounds<'_>) -> impl DoubleEndedIterator<Item = Result<LayerEntry<'_>>> {
        self.map.range::<_, [u8]>(bounds).map(|(key, value)| Ok((Cow::Borrowed(key), value.clone())))
    }

    /// Whether three quarters of the rows were appended, like those of a history.
    pub(super) fn is_mostly_appended(&self) -> bool {
        4 * self.appended >= 3 * self.map.len()
    }

    /// Whether dropping the layer takes significant time.
    pub(crate) fn is_large(&self) -> bool {
        self.map.len() > 16 * SMALL_ROWS_MAX
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&LayerKey, &Option<Value>)> {
        self.map.iter()
    }

    /// The changes with whole values, for an in-memory base.
    pub(crate) fn materialize(&self) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
        self.iter().map(|(key, change)| (key.to_bytes().into_owned(), change.as_ref().and_then(Value::read)))
    }
}

/// The order of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScanDirection {
    Forward,
    Reverse,
}

impl ScanDirection {
    pub(super) fn of<I: DoubleEndedIterator>(self, mut pairs: I) -> impl Iterator<Item = I::Item> {
        iter::from_fn(move || if self == Self::Forward { pairs.next() } else { pairs.next_back() })
    }

    fn compare(self, a: &[u8], b: &[u8]) -> Ordering {
        if self == Self::Forward { a.cmp(b) } else { b.cmp(a) }
    }
}

/// Merges two iterators that are sorted in `direction`. For equal keys, `upper` wins.
pub(super) fn overlay<'a>(
    direction: ScanDirection,
    upper: impl Iterator<Item = Result<LayerEntry<'a>>>,
    lower: impl Iterator<Item = Result<LayerEntry<'a>>>,
) -> impl Iterator<Item = Result<LayerEntry<'a>>> {
    let (mut upper, mut lower) = (upper.peekable(), lower.peekable());
    iter::from_fn(move || match (upper.peek(), lower.peek()) {
        (Some(Ok((up, _))), Some(Ok((low, _)))) => match direction.compare(up, low) {
            Ordering::Less => upper.next(),
            Ordering::Greater => lower.next(),
            Ordering::Equal => {
                lower.next();
                upper.next()
            }
        },
        (Some(Err(_)), _) | (_, None) => upper.next(),
        (None, _) | (_, Some(Err(_))) => lower.next(),
    })
}

#[test]
fn a_layer_is_mostly_appended_once_its_history_outgrows_its_keys() {
    let is_mostly_appended = |keys: u32| {
        let mut layer = MemLayer::default();
        for revision in 0..1_000_u32 {
            let rows = [(b'k', revision % keys), (0xff, revision)];
            let rows =
                rows.map(|(kind, number)| (LayerKey::copy_of(&[&[kind][..], &number.to_be_bytes()].concat()), None));
            layer.add(WriteSet { rows: rows.into(), ..WriteSet::default() });
        }
        layer.is_mostly_appended()
    };
    assert_eq!([1, 330, 340, 1_000].map(is_mostly_appended), [true, true, false, false]);
}
