//! Searches next to large values.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;

use bytes::Bytes;

use super::rig::{CutDisk, Rig, TempDir, block_on, home};
use crate::store::redb::{self, RedbView, StoreDirectory};

const KEYS: [&[u8]; 4] = [b"b", b"d", b"f", b"h"];

/// The values of `KEYS` are large, but for the third. The cache holds none of them.
fn view(dir: &TempDir) -> RedbView {
    block_on(async {
        let disk = CutDisk::never();
        let mut rig = Rig::open(Some((&disk, dir))).await.unwrap();
        for (index, key) in (1..).zip(KEYS) {
            rig.apply(index, &[(key.to_vec(), Some(vec![7; if index == 3 { 1 } else { 300 << 10 }]))]).await;
        }
        rig.build().await.unwrap();
        rig.close().await;
        redb::open(&disk, &StoreDirectory { cache_bytes: 64 << 10, ..home(&disk, &dir.0) }).unwrap().view
    })
}

fn keys(view: &RedbView) -> Vec<Bytes> {
    view.range(Unbounded, Unbounded).unwrap().map(|pair| pair.unwrap().0).collect()
}

/// The key with another last byte.
fn sibling(key: &[u8], last: u8) -> Vec<u8> {
    [&key[..key.len() - 1], &[last]].concat()
}

#[test]
fn absent_keys_next_to_a_large_value_do_not_read_it_again() {
    let dir = TempDir::new();
    let view = view(&dir);
    let large = keys(&view).into_iter().find(|key| view.get(key).unwrap().unwrap().len() > 1 << 10).unwrap();
    let search = |n: u8| {
        for last in [b'a', b'c', b'e'] {
            let [from, to] = [0, 1].map(|end| [sibling(&large, last), vec![n, end]].concat());
            assert!(view.range(Included(&from), Excluded(&to)).unwrap().next().is_none());
            assert!(view.range(Included(&from), Excluded(&to)).unwrap().next_back().is_none());
            assert_eq!(view.get(&from).unwrap(), None);
        }
    };
    let at_first = view.large_reads();
    search(0);
    let after_one = view.large_reads();
    assert!(after_one > at_first, "the values are not cached");
    (1..100).for_each(search);
    assert_eq!(view.large_reads(), after_one);
}

#[test]
fn known_gaps_change_no_result() {
    let dir = TempDir::new();
    let view = view(&dir);
    let all = keys(&view);
    let large = all.iter().find(|key| view.get(key).unwrap().unwrap().len() > 1 << 10).unwrap();
    let probes: Vec<Vec<u8>> = (b'a'..=b'i').map(|last| sibling(large, last)).collect();
    for key in &probes {
        assert_eq!(view.get(key).unwrap().is_some(), all.iter().any(|known| known == key));
    }
    let ends = |key| [Included(key), Excluded(key), Unbounded];
    for (at, low) in probes.iter().enumerate() {
        for high in &probes[at + 1..] {
            for (from, to) in ends(&low[..]).into_iter().flat_map(|from| ends(&high[..]).map(|to| (from, to))) {
                let inside = |key: &&Bytes| RangeBounds::<[u8]>::contains(&(from, to), &key[..]);
                let expected: Vec<_> = all.iter().filter(inside).cloned().collect();
                let found: Vec<_> = view.range(from, to).unwrap().map(|pair| pair.unwrap().0).collect();
                assert_eq!(found, expected, "{from:?} to {to:?}");
            }
        }
    }
}
