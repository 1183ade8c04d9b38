//! Compares the memtable and its clones with a `BTreeMap`.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeBounds;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::store::bounds::is_empty;

/// Each key's value, and the sum of its `created`.
type Model = BTreeMap<Vec<u8>, (Option<Bytes>, i32)>;

const ALL: KeyBounds<'static> = (Unbounded, Unbounded);

/// Keys that are prefixes of each other, end in zeros, have equal hints, or are longer than a page.
fn key() -> impl Strategy<Value = Vec<u8>> {
    let prefix = prop_oneof![8 => Just(0), 8 => Just(7), 4 => Just(300), 1 => Just(9_000)];
    (prefix, vec(prop::sample::select(&[0, 1, 0xff][..]), 0..7)).prop_map(|(len, end)| [vec![1; len], end].concat())
}

fn value() -> impl Strategy<Value = Option<Bytes>> {
    let len = prop_oneof![0..20_usize, 500..520_usize];
    prop::option::of((len, any::<u8>()).prop_map(|(len, byte)| vec![byte; len].into()))
}

fn bound() -> impl Strategy<Value = Bound<Vec<u8>>> {
    prop_oneof![3 => key().prop_map(Included), 3 => key().prop_map(Excluded), 1 => Just(Unbounded)]
}

fn whole(value: Option<RowValue<'_>>) -> Option<Bytes> {
    value?.to_value().read()
}

fn check(table: &Memtable, model: &Model, bounds: KeyBounds<'_>) {
    let within = Vec::from_iter(model.iter().filter(|(key, _)| RangeBounds::<[u8]>::contains(&bounds, &key[..])));
    let mut rows = Vec::from_iter(within.iter().map(|(key, (value, _))| (&key[..], value.clone())));
    for direction in [ScanDirection::Forward, ScanDirection::Reverse] {
        assert!(table.scan(bounds, direction).map(|(key, value)| (key, whole(value))).eq(rows.iter().cloned()));
        rows.reverse();
    }
    if !is_empty(bounds.0, bounds.1) {
        assert_eq!(table.created(bounds), within.iter().map(|(_, (_, created))| i64::from(*created)).sum::<i64>());
    }
    assert_eq!(table.len(), model.len());
}

/// The number of nodes on each level, from the root.
fn levels(table: &Memtable) -> Vec<usize> {
    fn children<'a>(node: &&'a Node) -> impl Iterator<Item = &'a Node> + use<'a> {
        let slots = if let Node::Branch(page) = node { page.slots() } else { &[] };
        slots.iter().map(|slot| &*slot.item)
    }
    let root = Vec::from_iter(table.root.as_deref());
    let levels = iter::successors(Some(root), |level| Some(level.iter().flat_map(children).collect()));
    levels.map(|level| level.len()).take_while(|nodes| *nodes > 0).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]
    #[test]
    fn memtable_matches_a_map_and_its_clones_never_change(
        writes in vec((key(), value(), -1..=1, bound(), bound()), 0..1_500),
    ) {
        let mut table = Memtable::default();
        let mut model = Model::new();
        let mut clones = Vec::new();
        for (number, (key, value, created, from, to)) in writes.into_iter().enumerate() {
            let before = model.get(&key).map(|(value, _)| value.clone());
            let mut replaced = None;
            prop_assert_eq!(table.get(&key).map(whole), before.clone());
            table.insert(&key, value.clone().map(Value::from), created, |old| replaced = Some(whole(old)));
            prop_assert_eq!(replaced, before);
            let row = model.entry(key).or_default();
            *row = (value, row.1 + created);
            if number % 20 == 0 {
                check(&table, &model, (from.as_ref().map(Vec::as_slice), to.as_ref().map(Vec::as_slice)));
            }
            clones.extend((number % 300 == 0).then(|| (table.clone(), model.clone())));
        }
        for (table, model) in clones.iter().chain([&(table, model)]) {
            check(table, model, ALL);
        }
    }
}

#[test]
fn appended_keys_fill_their_pages_and_other_orders_fill_half() {
    let table_of = |keys: &mut dyn Iterator<Item = u32>| {
        let mut table = Memtable::default();
        for key in keys {
            table.insert(&key.to_be_bytes(), None, 1, |_| {});
        }
        assert_eq!(table.created(ALL), 4_096);
        levels(&table)
    };
    assert_eq!(table_of(&mut (0..4_096)), [1, 4, 128]);
    assert!(table_of(&mut (0..4_096).rev())[2] <= 256);
    assert!(table_of(&mut (0..32).chain((32..4_096).rev()))[2] <= 256);
}

#[test]
fn long_keys_do_not_make_the_tree_deep() {
    let mut table = Memtable::default();
    for key in 0..200 {
        table.insert(&[key; 100_000], None, 0, |_| {});
    }
    assert_eq!(levels(&table), [1, 7]);
}

#[test]
fn a_key_whose_value_grows_and_shrinks_does_not_split_its_page() {
    let mut table = Memtable::default();
    for round in 0..10_000 {
        table.insert(&[round as u8 % 4], Some(Bytes::from(vec![0; round % 500]).into()), 0, |_| {});
    }
    assert_eq!(levels(&table), [1]);
}
