//! What lists and counts cost, and which operations read values.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message as _;
use quorate_core::{Context, LogId, StateMachine, StateMut, StateRef, Value, ValueTail};
use quorate_kv::api::{Compare, CompareTarget, Operand, PutRequest, RangeRequest, RangeResponse, Request, TxnRequest};
use quorate_kv::{KEY_BYTES_MAX, Kv, KvCommand, RangeStream, RemainingCount, V4_WORK_BUDGET, range, range_page};

use crate::store::{TestStore, bytes, delete, get, key, put, puts, txn};

/// A state like a node's: values are split by the layout, and a count visits no rows.
#[derive(Default)]
struct Split {
    rows: BTreeMap<Bytes, Value>,
    visited: AtomicUsize,
    reads: Arc<AtomicUsize>,
}

struct CountedTail(Bytes, Arc<AtomicUsize>);

impl ValueTail for CountedTail {
    fn size(&self) -> usize {
        self.0.len()
    }

    fn crc(&self) -> u32 {
        0
    }

    fn read(&self) -> Option<Bytes> {
        self.1.fetch_add(1, Relaxed);
        Some(self.0.clone())
    }
}

impl Split {
    fn of(store: &TestStore) -> Self {
        let mut split = Self::default();
        for (key, value) in &store.state.rows {
            split.put(key.clone(), value.clone());
        }
        split
    }

    /// The rows that were visited and the tails that were read since the last call.
    fn take_cost(&self) -> (usize, usize) {
        (self.visited.swap(0, Relaxed), self.reads.swap(0, Relaxed))
    }
}

impl StateRef for Split {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.get_value(key)?.read()
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.range_values(from, to, &mut |key, value| each(key, &value.read().expect("it is in memory")));
    }

    fn get_value(&self, key: &[u8]) -> Option<Value> {
        self.visited.fetch_add(1, Relaxed);
        self.rows.get(key).cloned()
    }

    fn range_values(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        let mut rows = self.rows.range::<[u8], _>((from, to)).inspect(|_| _ = self.visited.fetch_add(1, Relaxed));
        let _ = rows.all(|(key, value)| each(key, value.clone()));
    }

    fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> u64 {
        self.rows.range::<[u8], _>((from, to)).count() as u64
    }
}

impl StateMut for Split {
    fn put(&mut self, key: Bytes, mut value: Bytes) {
        let tail = value.split_off((Kv.layout().head_len)(&key, &value));
        let tail = (!tail.is_empty()).then(|| Arc::new(CountedTail(tail, self.reads.clone())) as Arc<dyn ValueTail>);
        self.rows.insert(key, Value::from_parts(value, tail));
    }

    fn put_value(&mut self, key: Bytes, value: Value) {
        match value.parts() {
            (whole, None) => self.put(key, whole.clone()),
            (_, Some(_)) => drop(self.rows.insert(key, value)),
        }
    }

    fn delete(&mut self, key: &[u8]) {
        self.rows.remove(key);
    }

    fn fail(&mut self, why: String) {
        panic!("{why}");
    }
}

fn page(request: &RangeRequest, after: Option<&RangeResponse>) -> RangeRequest {
    let last = after.and_then(|page| page.kvs.last());
    RangeRequest { key: last.map_or(request.key.clone(), |kv| [&kv.key[..], &[0]].concat().into()), ..request.clone() }
}

#[test]
fn stream_continues_after_a_key_of_the_maximum_length() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.write([put(&"k".repeat(KEY_BYTES_MAX), 1), put("kl", 1)]);
    let state = Split::of(&store);
    let list = get("k", "l");
    let stream = RangeStream::new(list.clone()).expect("the request is in key order");
    let (first, rest) = stream.next(&state, 1, &mut |_| true).expect("the first chunk");
    let (second, rest) = rest.expect("one key is left").next(&state, 1, &mut |_| true).expect("the second chunk");
    assert!(rest.is_none());
    assert_eq!([first.kvs, second.kvs].concat(), range(&state, &list).expect("both keys").kvs);
}

#[test]
fn page_cost_is_independent_of_writes_since_the_list_revision() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.write(puts(0..5_000, 300));
    let list = RangeRequest { limit: 100, revision: store.revision(), ..get("k", "l") };
    let now = Split::of(&store);
    let mut last = range(&now, &list).expect("the first page");
    let (visited, reads) = now.take_cost();
    assert!(last.count == 5_000 && visited < 110 && reads == 100, "{visited} rows, {reads} values");

    for number in (0..5_000).step_by(2) {
        store.write([put(&key(number), 300)]);
    }
    store.write([delete(&key(4_000), "l")]);
    let later = Split::of(&store);
    let mut remaining = RemainingCount::after(&list, &last);
    for left in (1..50).rev().map(|pages| 100 * pages) {
        let request = page(&list, Some(&last));
        last = range_page(&later, &request, remaining.as_ref(), &mut |_| true).expect("a page");
        remaining = RemainingCount::after(&request, &last);
        let (visited, reads) = later.take_cost();
        assert!(last.count == left && visited < 400 && reads == 100, "{} keys, {visited} rows", last.count);
    }
    assert_eq!(remaining, None);
}

#[test]
fn only_responses_read_values() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.write(puts(0..100, 300));
    let first = store.revision();
    let mut state = Split::of(&store);
    let context = Context::new(LogId::new(1, 1)).as_version(V4_WORK_BUDGET);
    let exists = Compare {
        target: CompareTarget::Mod.into(),
        operand: Some(Operand::ModRevision(first)),
        key: bytes("k"),
        range_end: bytes("l"),
        ..Compare::default()
    };
    let touch = Request::Put(PutRequest { key: bytes(&key(60)), ignore_value: true, ..PutRequest::default() });
    let mut apply = |command: KvCommand| drop(Kv.apply(&context, &command.encode(), &mut state));
    apply(KvCommand::Txn(TxnRequest { compare: vec![exists], ..txn(puts(0..50, 300).chain([touch])) }));
    apply(KvCommand::Txn(txn([delete(&key(40), &key(70))])));
    for revision in [0, first] {
        let all = RangeRequest { revision, ..get("k", "l") };
        let keys = range(&state, &RangeRequest { keys_only: true, ..all.clone() }).expect("keys");
        let count = range(&state, &RangeRequest { count_only: true, ..all }).expect("a count").count;
        assert_eq!((keys.kvs.len(), count), if revision == 0 { (70, 70) } else { (100, 100) });
    }
    let rows = state.rows.len();
    Kv.apply(&context, &KvCommand::Compact { revision: first + 2 }.encode(), &mut state);
    Kv.on_deadline(&context, &mut state);
    assert!(state.rows.len() < rows - 100);
    assert_eq!(state.take_cost().1, 0);
}

proptest! {
    /// Pages may come from several nodes, so the remembered count need not be that of the previous page.
    #[test]
    fn pages_and_chunks_agree_with_the_whole_range(
        writes in vec((0..30_usize, 0..4_usize), 1..60),
        (at, limit, bytes_max, remembered) in (any::<prop::sample::Index>(), 0..12_i64, 0..800_usize, 1..4_usize),
    ) {
        let mut store = TestStore::new(V4_WORK_BUDGET);
        for (number, deleted) in writes {
            store.write([if deleted == 3 { delete(&key(number), &key(number + 3)) } else { put(&key(number), 9) }]);
        }
        let state = &store.state.rows;
        let revision = 1 + at.index(store.revision() as usize) as i64;
        let list = RangeRequest { limit, revision, ..get(&key(2), &key(28)) };
        let whole = range(state, &RangeRequest { limit: 0, ..list.clone() }).expect("all keys").kvs;

        let mut read = Vec::new();
        let mut last = None;
        let mut remaining = None;
        for number in 0.. {
            let request = page(&list, last.as_ref());
            let found = range_page(state, &request, remaining.as_ref(), &mut |_| true).expect("a page");
            prop_assert_eq!(found.count as usize, whole.len() - read.len());
            if number % remembered == 0 {
                remaining = RemainingCount::after(&request, &found);
            }
            read.extend(found.kvs.clone());
            if !last.insert(found).more {
                break;
            }
        }
        prop_assert_eq!(read, whole);

        let mut stream = RangeStream::new(list.clone());
        let mut merged = RangeResponse::default();
        while let Some(rest) = stream {
            let (chunk, rest) = rest.next(state, bytes_max, &mut |_| true).expect("a chunk");
            prop_assert_eq!(chunk.header.is_some(), rest.is_none());
            merged = RangeResponse { kvs: [merged.kvs, chunk.kvs].concat(), ..chunk };
            stream = rest;
        }
        prop_assert_eq!(merged, range(state, &list).expect("the first page"));

        for request in [list.clone(), RangeRequest { revision: 0, keys_only: limit % 2 == 0, ..list }] {
            let measured = RangeStream::measure(state, &request, None).expect("a length");
            let whole = range(state, &request).expect("a page");
            prop_assert_eq!(measured.head.encoded_len() + measured.kvs_bytes as usize, whole.encoded_len());
            prop_assert_eq!(measured.remaining, RemainingCount::after(&request, &whole));
            let (keys, _) = measured.keys.next(state, usize::MAX, &mut |_| true).expect("its keys");
            prop_assert_eq!(RangeResponse { kvs: keys.kvs, ..measured.head }, whole);
        }
    }
}
