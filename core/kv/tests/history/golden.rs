//! Golden bytes of the messages and rows that version 4 adds. `budget.rs` has its work counts.

use quorate_core::Work;
use quorate_kv::{IdempotentCommand, KvCommand, KvError, KvResponse, Settings, V4_WORK_BUDGET};

use crate::store::{TestStore, puts};

const SECOND: u64 = 1_000_000_000;

fn row(store: &TestStore, key: &[u8]) -> Option<Vec<u8>> {
    store.state.rows.get(key).map(|value| value.to_vec())
}

fn words(words: &[u64]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}

#[test]
fn encoding_of_the_work_budget_and_its_error() {
    let set_limits = KvCommand::SetLimits(Settings::new(0, 16).with_work_max(Work { rows: 100, bytes: 120 }));
    assert_eq!(set_limits.encode()[..], [0x5a, 8, 0x10, 16, 0x1a, 4, 0x08, 100, 0x10, 120]);
    assert_eq!(KvCommand::decode(&set_limits.encode()), Ok(set_limits.clone()));
    assert_eq!(KvResponse { revision: 1, outcome: Err(KvError::TooMuchWork) }.encode()[..], [0x08, 1, 0x48, 18]);

    let mut store = TestStore::new(V4_WORK_BUDGET - 1);
    let before = store.state.rows.clone();
    store.apply(&quorate_kv::auth::Caller::Node, set_limits.encode()).expect("a node has all permissions");
    assert_eq!(store.state.rows, before, "version 3 does not know the field");
    store.version = V4_WORK_BUDGET;
    store.execute(set_limits).expect("settings");
    // After the history's own fields: quota, freed, exempt; operations; alarms; the budget.
    let quota = [words(&[0, 0, 0]), vec![16, 0, 0, 0, 0], words(&[100, 120])].concat();
    assert_eq!(row(&store, b"mcompacted").expect("a history")[40..], quota);
}

#[test]
fn encoding_of_lease_rows() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.execute(KvCommand::LeaseGrant { id: 7, ttl_s: 60 }).expect("a lease");
    store.pass(1);
    store.execute(KvCommand::LeaseRenew { ids: vec![7] }).expect("a renewal");
    assert_eq!(row(&store, b"l\0\0\0\0\0\0\0\x07"), Some(words(&[60, 61 * SECOND, 60 * SECOND])));
    assert_eq!(row(&store, b"mnext"), Some(words(&[60 * SECOND])));
    store.pass(59);
    assert_eq!(row(&store, b"l\0\0\0\0\0\0\0\x07"), Some(words(&[60, 61 * SECOND, 61 * SECOND])));
    assert_eq!(row(&store, b"mnext"), Some(words(&[61 * SECOND])));
}

#[test]
fn encoding_of_a_range_tombstone_split_by_a_put() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.write(puts(0..8, 0));
    store.limit_work(quorate_core::Work { rows: 64, bytes: 1 << 20 });
    store.write([crate::store::delete("k", "l")]);
    store.write(puts(4..5, 0));
    let tombstone = [&words(&[5])[..], &[6, 0, 0, 0], b"kk0002kl"].concat();
    assert_eq!(row(&store, b"y\0\0\0\0\0\0\0\x03\0\0\0\x02"), Some(tombstone));
    let fragment = |sub, first: &[u8]| Some([&words(&[3])[..], &[2, 0, 0, 0, sub, 0, 0, 0], first].concat());
    assert_eq!([row(&store, b"xkk0004"), row(&store, b"xkl")], [fragment(2, b"kk0002"), fragment(5, b"kk0004\0")]);
    assert_eq!(row(&store, b"mrevision").map(|counter| (counter.len(), counter[24])), Some((25, 1)));
}

#[test]
fn encoding_of_the_compaction_cursor() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    for _ in 0..2 {
        store.write(puts(0..6, 10));
    }
    store.execute(KvCommand::Compact { revision: 3 }).expect("a compaction");
    let cursor = |revision, sub, writes, exempt| {
        Some([words(&[revision]), vec![sub, 0, 0, 0, writes, 0, 0, 0], words(exempt)].concat())
    };
    // A value weighs 5 + 10 + 64 bytes.
    for expected in [cursor(2, 4, 1, &[]), cursor(3, 2, 2, &[2 * 79]), cursor(3, 6, 3, &[6 * 79]), None] {
        store.write_nothing();
        assert_eq!(row(&store, b"mremoving"), expected);
    }
}

#[test]
fn encoding_of_the_idempotency_record_of_a_user() {
    let old = [words(&[SECOND, 55]), b"x".to_vec()].concat();
    let new = [words(&[SECOND, 62 | 1 << 63]), b"\x03\0\0\0annx".to_vec()].concat();
    for (version, order, share) in [(V4_WORK_BUDGET - 1, old, None), (V4_WORK_BUDGET, new, Some(words(&[1, 62])))] {
        let mut store = TestStore::new(version);
        let ann = store.add_user([]);
        store.pass(1);
        let write = KvCommand::LeaseRenew { ids: Vec::new() }.encode();
        let request = IdempotentCommand { key: "x".into(), fingerprint: "f".into(), choice: 0, write };
        store.apply(&ann, request.into_command()).expect("it needs no permission");
        assert_eq!((row(&store, b"j\0\0\0\0\0\0\0\0"), row(&store, b"oann")), (Some(order), share));
    }
}
