//! Version 4: the work budget of transactions.

use quorate_core::Work;
use quorate_kv::api::{Compare, CompareResult, CompareTarget, Operand, PutRequest, RangeRequest, Request, TxnRequest};
use quorate_kv::{KvCommand, KvError, Settings, V4_WORK_BUDGET, V7_COMPACTION_PACE, range, read_txn, txn_work, usage};

use crate::store::{TestStore, bytes, delete, get, key, put, puts, txn};

/// The rows of the padding that keeps a transaction from being small.
const PADDING: u64 = 9;

/// Whether all of these keys were last changed before a revision.
fn older(key: &str, end: &str, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Mod.into(),
        key: bytes(key),
        operand: Some(Operand::ModRevision(revision)),
        range_end: bytes(end),
    }
}

fn comparing(compare: Vec<Compare>) -> TxnRequest {
    TxnRequest { compare, ..TxnRequest::default() }
}

/// `k00` to `k09` at the revisions 2 to 11, and `h00` and `h01` at 12 and 13, which were then changed and deleted. A
/// record has 38 bytes, a tombstone 25, and a history row 55.
fn small_store() -> TestStore {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    for number in 0..10 {
        store.write([put(&format!("k{number:02}"), 10)]);
    }
    for request in [put("h00", 10), put("h01", 10), put("h00", 10), delete("h01", "")] {
        store.write([request]);
    }
    store
}

/// Transactions in the small store, and their work.
fn cases() -> Vec<(&'static str, TxnRequest, Work)> {
    let read = |request| txn([Request::Range(request)]);
    let all = get("k", "l");
    let kept = Request::Put(PutRequest { key: "k00".into(), ignore_value: true, ..PutRequest::default() });
    let untaken = TxnRequest { failure: vec![Request::Range(all.clone()).into()], ..TxnRequest::default() };
    let inner = |inner| txn([Request::Txn(inner)]);
    let cases = [
        ("only the other branch", txn([]), 0, 0),
        ("a compare of a key", comparing(vec![older("k00", "", 99)]), 2, 38),
        ("a compare of a missing key", comparing(vec![older("new", "", 99)]), 2, 4),
        ("a compare of a range", comparing(vec![older("k", "l", 99)]), 43, 380),
        ("a compare that fails at the fourth key", comparing(vec![older("k", "l", 5)]), 37, 152),
        ("a compare after a false one", comparing(vec![older("k", "l", 0), older("k", "l", 99)]), 35, 38),
        ("a read of a key", read(get("k00", "")), 2, 38),
        ("a read of a range", read(all.clone()), 43, 380),
        ("a read with a limit", read(RangeRequest { limit: 1, ..all.clone() }), 43, 380),
        ("a count", read(RangeRequest { count_only: true, ..all.clone() }), 43, 380),
        ("a read of keys only", read(RangeRequest { keys_only: true, ..all.clone() }), 43, 380),
        ("a range with a deleted key", read(get("h", "i")), 34, 38),
        ("that range at a revision", read(RangeRequest { revision: 13, ..get("h", "i") }), 37, 173),
        ("a key at a revision", read(RangeRequest { revision: 13, ..get("h00", "") }), 3, 93),
        ("a put of a new key", txn([put("new", 1_000)]), 7, 4),
        ("a put of a key", txn([put("k00", 1_000)]), 7, 38),
        ("a put that keeps the value", txn([kept]), 7, 48),
        ("a read of its own put", txn([put("k10", 1), Request::Range(all)]), 51, 387),
        ("a delete of a range", txn([delete("k", "l")]), 1, 0),
        ("an inner read", inner(read(get("k00", ""))), 4, 38),
        ("an inner compare", inner(inner(comparing(vec![older("k", "l", 99)]))), 48, 380),
        ("an inner branch that is not taken", inner(untaken), 3, 0),
    ];
    let failure = vec![delete("none", "").into(); PADDING as usize];
    let padded = |(what, txn, rows, bytes): (_, TxnRequest, u64, _)| {
        (what, TxnRequest { failure: failure.clone(), ..txn }, Work { rows: PADDING + rows, bytes })
    };
    cases.map(padded).into()
}

/// Replicas must count alike: a change of these numbers needs a new machine version.
#[test]
fn the_golden_counts_of_version_4() {
    let store = small_store();
    for (what, txn, work) in cases() {
        assert_eq!(txn_work(&store.state, &txn), Ok(work), "{what}");
    }
}

#[test]
fn a_transaction_fits_an_exact_budget_and_changes_nothing_with_less() {
    for (what, txn, work) in cases() {
        let fewer_bytes = work.bytes.checked_sub(1).map(|bytes| Work { bytes, ..work });
        let mut store = small_store();
        for less in fewer_bytes.into_iter().chain([Work { rows: work.rows - 1, ..work }]) {
            store.limit_work(less);
            let before = store.state.rows.clone();
            assert_eq!(txn_work(&store.state, &txn), Err(KvError::TooMuchWork), "{what}, {less}");
            assert_eq!(store.execute(KvCommand::Txn(txn.clone())), Err(KvError::TooMuchWork), "{what}, {less}");
            assert_eq!(store.state.rows, before, "{what}, {less}");
        }
        store.limit_work(work);
        store.execute(KvCommand::Txn(txn)).expect(what);
    }
}

#[test]
fn version_3_applies_what_exceeds_the_default_budget_of_version_4() {
    let mut store = TestStore::new(V4_WORK_BUDGET - 1);
    store.write(puts(0..1_000, 0));
    store.write([put("big", (1 << 20) - 28)]);
    store.write([put("big+", (1 << 20) - 28)]);
    let rows = |last| comparing([vec![older("k", "l", 99); 96], vec![older("k", &key(last), 99)]].concat());
    let bytes = |last| comparing([vec![older("big", "", 99); 127], vec![older(last, "", 99)]].concat());
    assert_eq!(txn_work(&store.state, &rows(799)).map(|work| work.rows), Ok(Settings::WORK_MAX.rows));
    assert_eq!(txn_work(&store.state, &bytes("big")).map(|work| work.bytes), Ok(Settings::WORK_MAX.bytes));
    for (version, is_applied) in [(V4_WORK_BUDGET - 1, true), (V4_WORK_BUDGET, false)] {
        store.version = version;
        for (within, above) in [(rows(799), rows(800)), (bytes("big"), bytes("big+"))] {
            store.execute(KvCommand::Txn(within)).expect("it is within the budget");
            assert_eq!(store.execute(KvCommand::Txn(above)).err(), (!is_applied).then_some(KvError::TooMuchWork));
        }
    }
}

#[test]
fn a_rejected_transaction_visits_no_more_rows_than_the_budget() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.write(puts(0..1_000, 0));
    store.write([delete(&key(500), "l")]);
    store.limit_work(Work { rows: 200, ..Work::UNLIMITED });
    let count = |key: &str, revision| Request::Range(RangeRequest { count_only: true, revision, ..get(key, "l") });
    for txn in [comparing(vec![older("k", "l", 99); 20]), txn(vec![count("k", 0); 20]), txn(vec![count("k", 2); 20])] {
        store.state.take_visited();
        assert_eq!(store.execute(KvCommand::Txn(txn)), Err(KvError::TooMuchWork));
        let visited = store.state.take_visited();
        assert!(visited <= 200, "{visited} rows");
    }
}

#[test]
fn small_transactions_deletes_revocations_and_compactions_are_exempt() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.execute(KvCommand::LeaseGrant { id: 7, ttl_s: 60 }).expect("a lease");
    let leased = |number| PutRequest { key: format!("l{number}").into(), lease: 7, ..PutRequest::default() };
    store.write(puts(0..100, 10).chain((0..100).map(leased).map(Request::Put)));
    store.limit_work(Work { rows: 1, bytes: 1 });

    let eight = TxnRequest {
        compare: vec![older(&key(0), "", 99)],
        failure: vec![Request::Range(get(&key(0), "")).into()],
        ..txn(puts(0..6, 10))
    };
    store.execute(KvCommand::Txn(eight.clone())).expect("it is small");
    let nine = TxnRequest { success: txn(puts(0..7, 10)).success, ..eight };
    let old = txn([Request::Range(RangeRequest { revision: 2, ..get(&key(0), "") })]);
    for large in [nine, old, comparing(vec![older("x", "y", 99)]), txn([Request::Range(get("x", "y"))])] {
        assert_eq!(store.execute(KvCommand::Txn(large)), Err(KvError::TooMuchWork));
    }

    store.write([delete("k", "l")]);
    store.execute(KvCommand::LeaseRevoke { id: 7 }).expect("a revocation");
    store.execute(KvCommand::Compact { revision: store.revision() }).expect("a compaction");
    store.pass(0);
    assert_eq!(range(&store.state, &get("\0", "\0")).map(|found| found.count), Ok(0));
    assert_eq!(usage(&store.state).used_bytes, Some(0));
}

#[test]
fn a_read_only_transaction_has_a_hundred_times_the_budget() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.write(puts(0..100, 0));
    store.limit_work(Work { rows: 1, ..Work::UNLIMITED });
    // Besides the keys: 32 rows for the scan, and the revision.
    let read = |keys| read_txn(&store.state, &comparing(vec![older("k", &key(keys), 99)])).map(|done| done.succeeded);
    assert_eq!((read(67), read(68)), (Ok(true), Err(KvError::TooMuchWork)));
}

#[test]
fn raising_the_operation_limit_admits_a_long_transaction_from_version_7() {
    for (version, error) in [(V7_COMPACTION_PACE - 1, Some(KvError::TooMuchWork)), (V7_COMPACTION_PACE, None)] {
        let mut store = TestStore::new(version);
        store.execute(KvCommand::SetLimits(Settings::new(0, 20_000))).expect("settings");
        assert_eq!(store.execute(KvCommand::Txn(txn(puts(0..20_000, 0)))).err(), error);
    }
}

#[test]
fn a_transaction_has_one_budget_for_each_128_operations() {
    let mut store = TestStore::new(V7_COMPACTION_PACE);
    // A new key costs 7 rows, and 8 in a nested transaction.
    let nested = |count| txn([Request::Txn(txn(puts(0..count, 0)))]);
    store.limit_work(Work { rows: 100 * 7, ..Work::UNLIMITED });
    let fits = |txn| txn_work(&store.state, &txn).is_ok();
    assert_eq!([128, 129, 200, 201].map(|count| fits(txn(puts(0..count, 0)))), [false, true, true, false]);
    assert_eq!([127, 128].map(|count| fits(nested(count))), [false, true]);
}
