//! Pages, single keys and their changes, at all revisions.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv::api::KeyValue;
use quorate_kv::{KvError, Listing, stored, versions};

use crate::State;
use crate::model::Model;

pub fn compare(state: &State, model: &Model) -> Result<(), TestCaseError> {
    let current = model.revision.unsigned_abs();
    let oldest = model.compacted.unwrap_or(model.revision).unsigned_abs();
    let at = |revision| Listing { revision: Some(revision), ..Listing::default() }.page(state);
    prop_assert_eq!(at(current + 1), Err(KvError::FutureRevision));
    prop_assert!(oldest == 0 || at(oldest - 1) == Err(KvError::Compacted));
    for revision in [None, Some(oldest), Some(oldest.midpoint(current))] {
        let keys = model.keys.get(&revision.unwrap_or(current).cast_signed()).cloned().unwrap_or_default();
        for (prefix, delimiter, items_max, bytes_max) in [
            ("", "", 9, 999),
            ("", "", 1, 999),
            ("a", "", 9, 0),
            ("", "b", 1, 999),
            ("", "a", 2, 999),
            ("b", "\0", 9, 999),
        ] {
            let listing = Listing {
                prefix: Bytes::from(prefix),
                delimiter: Bytes::from(delimiter),
                revision,
                items_max,
                bytes_max,
                ..Listing::default()
            };
            prop_assert_eq!(all_pages(state, listing.clone()), expected(keys.values(), &listing), "{:?}", listing);
        }
        for key in ["a", "b\0"].map(Bytes::from) {
            prop_assert_eq!(
                stored(state, &key, revision).map(|found| found.map(|found| found.kv)),
                Ok(keys.get(&key).cloned())
            );
        }
    }
    let key = Bytes::from("a");
    let events = model.events.range(oldest.cast_signed()..).flat_map(|(_, events)| events);
    let mut changes: Vec<_> = events.filter_map(|event| event.kv.clone()).filter(|kv| kv.key == key).collect();
    let first = model.keys.get(&oldest.cast_signed()).and_then(|keys| keys.get(&key));
    changes.splice(..0, first.filter(|first| changes.first() != Some(first)).cloned());
    changes.reverse();
    prop_assert_eq!(all_changes(state, &key), changes);
    Ok(())
}

fn all_pages(state: &State, mut listing: Listing) -> (Vec<KeyValue>, Vec<Bytes>) {
    let mut kvs = Vec::new();
    let mut groups = Vec::new();
    for _ in 0..10 {
        let page = listing.page(state).expect("it can be read");
        let count = page.kvs.len() + page.groups.len();
        assert!(count <= listing.items_max && (count > 0 || listing.after.is_none()), "{page:?}");
        kvs.extend(page.kvs);
        groups.extend(page.groups);
        let Some(next) = page.next else { break };
        listing.after = Some(next);
    }
    (kvs, groups)
}

/// For a delimiter of one byte.
fn expected<'a>(keys: impl Iterator<Item = &'a KeyValue>, listing: &Listing) -> (Vec<KeyValue>, Vec<Bytes>) {
    let mut kvs = Vec::new();
    let mut groups = Vec::new();
    for kv in keys.filter(|kv| kv.key.starts_with(&listing.prefix)) {
        match (listing.prefix.len()..kv.key.len()).find(|at| listing.delimiter.contains(&kv.key[*at])) {
            Some(at) => groups.push(kv.key.slice(..=at)),
            None => kvs.push(kv.clone()),
        }
    }
    groups.dedup();
    (kvs, groups)
}

fn all_changes(state: &State, key: &Bytes) -> Vec<KeyValue> {
    let mut all = Vec::<KeyValue>::new();
    for _ in 0..5_000 {
        let up_to = all.last().map(|last| last.mod_revision.unsigned_abs() - 1);
        let some = versions(state, key, up_to, (2, usize::MAX)).expect("it can be read");
        all.extend(some.changes);
        if !some.more {
            break;
        }
    }
    all
}
