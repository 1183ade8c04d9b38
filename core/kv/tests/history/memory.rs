//! A read reserves the memory that it holds, and holds no more than its response needs.

use quorate_kv::api::{KeyValue, RangeRequest, RangeResponse, Request, SortOrder, SortTarget};
use quorate_kv::{KvError, V4_WORK_BUDGET, range, range_within, read_txn_within};

use crate::store::{TestStore, delete, get, key, put, puts, txn};

/// The memory of a key of five bytes, without its value.
const KV_BYTES: usize = 165;

/// The response, and the peak reservation.
fn measured(store: &TestStore, request: &RangeRequest) -> (RangeResponse, usize) {
    let mut peak = 0;
    let response = range_within(&store.state, request, &mut |bytes| {
        peak = peak.max(bytes);
        true
    });
    (response.expect("a response"), peak)
}

#[test]
fn a_sorted_range_holds_twice_its_limit_and_returns_the_first_keys() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    // Every target has another order, and all but the key have ties.
    for round in 0..30 {
        store.write((0..7).map(|at| put(&key((round * 37 + at * 11) % 90), (round + at) % 5)));
    }
    store.write([delete(&key(40), &key(50))]);
    for revision in [0, 20] {
        let all = RangeRequest { revision, ..get("k", "l") };
        let unsorted = range(&store.state, &all).expect("a response").kvs;
        for target in [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value] {
            let compare = |a: &KeyValue, b: &KeyValue| match target {
                SortTarget::Key => a.key.cmp(&b.key),
                SortTarget::Version => a.version.cmp(&b.version),
                SortTarget::Create => a.create_revision.cmp(&b.create_revision),
                SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
                SortTarget::Value => a.value.cmp(&b.value),
            };
            for order in [SortOrder::Ascend, SortOrder::Descend] {
                let mut sorted = unsorted.clone();
                sorted.sort_by(|a, b| if order == SortOrder::Ascend { compare(a, b) } else { compare(b, a) });
                for limit in [1, 3, sorted.len() / 2, sorted.len() - 1, sorted.len()] {
                    let request = RangeRequest {
                        limit: limit as i64,
                        sort_target: target.into(),
                        sort_order: order.into(),
                        ..all.clone()
                    };
                    let (found, peak) = measured(&store, &request);
                    assert_eq!(found.kvs, sorted[..limit], "{request:?}");
                    assert_eq!((found.count, found.more), (sorted.len() as i64, limit < sorted.len()), "{request:?}");
                    assert!(peak <= 2 * limit * (KV_BYTES + 4), "{peak} bytes for {request:?}");
                }
            }
        }
    }
}

#[test]
fn a_range_reserves_its_exact_size_and_stops_when_memory_is_denied() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.write(puts(0..500, 100));
    store.write([put("other", 0)]);
    let all = get("k", "l");
    assert_eq!(measured(&store, &RangeRequest { count_only: true, ..all.clone() }).1, 0);
    for (request, bytes) in [
        (get(&key(0), ""), KV_BYTES + 100),
        (all.clone(), 500 * (KV_BYTES + 100)),
        (RangeRequest { revision: 2, ..all.clone() }, 500 * (KV_BYTES + 100)),
        (RangeRequest { keys_only: true, ..all.clone() }, 500 * KV_BYTES),
        (RangeRequest { limit: 10, ..all }, 10 * (KV_BYTES + 100)),
    ] {
        let within = |bytes_max| range_within(&store.state, &request, &mut |bytes| bytes <= bytes_max);
        assert_eq!(within(bytes), range(&store.state, &request), "{request:?}");
        assert_eq!(within(bytes - 1), Err(KvError::TooLarge), "{request:?}");
        store.state.take_visited();
        assert_eq!(within(0), Err(KvError::TooLarge), "{request:?}");
        assert!(store.state.take_visited() < 100, "{request:?}");
    }
}

#[test]
fn a_read_only_transaction_reserves_the_sum_of_its_reads() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.write(puts(0..10, 100));
    let reads = txn([get("k", "l"), get(&key(0), ""), get("k", "l")].map(Request::Range));
    let within = |bytes_max| read_txn_within(&store.state, &reads, &mut |bytes| bytes <= bytes_max).map(drop);
    let bytes = 21 * (KV_BYTES + 100);
    assert_eq!((within(bytes), within(bytes - 1)), (Ok(()), Err(KvError::TooLarge)));
}
