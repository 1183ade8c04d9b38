//! Version 4: a revoked lease leaves no rows, and a renewal needs a permission.

use bytes::Bytes;
use quorate_kv::api::{PutRequest, Request};
use quorate_kv::auth::{Access, Permission, PermissionError, Permissions};
use quorate_kv::{IdempotentCommand, KvCommand, KvError, KvOutcome, TTL_S_MAX, V4_WORK_BUDGET, lease};

use crate::store::{TestStore, bytes, delete, txn};

fn grant(store: &mut TestStore, id: i64, ttl_s: i64) {
    store.execute(KvCommand::LeaseGrant { id, ttl_s }).expect("a lease");
}

fn revoke(store: &mut TestStore, id: i64) {
    store.execute(KvCommand::LeaseRevoke { id }).expect("a revocation");
}

fn attach(key: &str, lease: i64) -> Request {
    Request::Put(PutRequest { key: bytes(key), lease, ..PutRequest::default() })
}

/// The kinds of the rows of leases, their keys and their deadlines.
fn lease_rows(store: &TestStore) -> String {
    store.state.rows.keys().map(|row| char::from(row[0])).filter(|kind| "alt".contains(*kind)).collect()
}

fn permission(access: Access, key: &str, end: &str) -> Permission {
    Permission { access: access.into(), key: bytes(key), range_end: bytes(end) }
}

#[test]
fn a_revoked_lease_leaves_no_rows_however_often_it_was_renewed_or_granted() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    // From the second renewal on, the first deadline has passed.
    for renewals in 0..5 {
        grant(&mut store, 7, 10);
        store.write([attach("a", 7)]);
        for _ in 0..renewals {
            store.pass(6);
            assert_eq!(store.execute(KvCommand::LeaseRenew { ids: vec![7] }), Ok(KvOutcome::Ttls(vec![10])));
        }
        assert_eq!(lease_rows(&store), "alt", "{renewals} renewals");
        revoke(&mut store, 7);
        assert_eq!(lease_rows(&store), "", "{renewals} renewals");
    }
}

#[test]
fn next_deadline_scans_no_revoked_leases_when_none_is_left() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    for id in 1..500 {
        grant(&mut store, id, 50);
        revoke(&mut store, id);
    }
    store.pass(50);
    store.state.take_visited();
    assert!(!store.tick());
    assert!(store.state.take_visited() <= 10);
    grant(&mut store, 1, 50);
    store.pass(50);
    assert_eq!(lease_rows(&store), "");
}

#[test]
fn a_stale_version_3_deadline_is_removed_and_expires_no_other_lease() {
    for (ttl_s, rows) in [(None, ""), (Some(5), ""), (Some(10), ""), (Some(11), "lt")] {
        let mut store = TestStore::new(V4_WORK_BUDGET - 1);
        grant(&mut store, 7, 10);
        store.version = V4_WORK_BUDGET;
        revoke(&mut store, 7);
        assert_eq!(lease_rows(&store), "t");
        if let Some(ttl_s) = ttl_s {
            grant(&mut store, 7, ttl_s);
        }
        store.pass(10);
        assert_eq!(lease_rows(&store), rows, "granted again for {ttl_s:?} s");
        store.pass(1);
        assert_eq!(lease_rows(&store), "");
    }
}

#[test]
fn a_lease_of_version_3_leaves_no_rows_once_it_has_outlived_its_first_deadline() {
    let mut store = TestStore::new(V4_WORK_BUDGET - 1);
    grant(&mut store, 7, 10);
    store.version = V4_WORK_BUDGET;
    store.pass(6);
    store.execute(KvCommand::LeaseRenew { ids: vec![7] }).expect("a renewal");
    store.pass(6);
    revoke(&mut store, 7);
    assert_eq!(lease_rows(&store), "");
}

#[test]
fn revoked_leases_neither_slow_down_nor_hide_the_next_deadline() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    grant(&mut store, 1, 100);
    for id in 2..500 {
        store.state.take_visited();
        grant(&mut store, id, 50);
        revoke(&mut store, id);
        assert!(!store.tick());
        let visited = store.state.take_visited();
        assert!(visited <= 50, "{visited} rows for lease {id}");
    }
    store.pass(99);
    assert!(lease(&store.state, 1).is_some());
    store.pass(1);
    assert_eq!(lease_rows(&store), "");
}

#[test]
fn ttl_ranges_from_one_to_nine_billion_seconds() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    assert_eq!(TTL_S_MAX, 9_000_000_000);
    for (id, ttl_s, granted) in [(1, 0, 1), (2, 1, 1), (3, TTL_S_MAX, TTL_S_MAX)] {
        assert_eq!(store.execute(KvCommand::LeaseGrant { id, ttl_s }), Ok(KvOutcome::Ttls(vec![granted])));
    }
    assert_eq!(store.execute(KvCommand::LeaseGrant { id: 4, ttl_s: TTL_S_MAX + 1 }), Err(KvError::TtlTooLarge));
}

#[test]
fn the_permission_check_visits_one_key_for_each_permitted_range() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    let ann = store.add_user([permission(Access::ReadWrite, "a", "b"), permission(Access::ReadWrite, "c", "d")]);
    grant(&mut store, 7, 60);
    store.write((0..500).flat_map(|number| ["a", "c"].map(|prefix| attach(&format!("{prefix}{number}"), 7))));
    let permissions = Permissions::of(&store.state, &ann).expect("a user");
    // Before, between and after the ranges, and at their ends.
    for foreign in [None, Some("0"), Some("b"), Some("b1"), Some("d"), Some("z")] {
        let mut store = store.clone();
        store.write(foreign.map(|key| attach(key, 7)));
        store.state.take_visited();
        let many = txn((0..100).map(|number| attach(&format!("a{number}"), 7)));
        let state = &store.state;
        for checked in
            [permissions.write_lease(state, 7), permissions.read_lease(state, 7), permissions.txn(state, &many)]
        {
            assert_eq!(checked.is_ok(), foreign.is_none(), "{foreign:?}");
        }
        // Each visit also reads the counter.
        assert!(state.take_visited() <= 3 * 3 * 2, "{foreign:?}");
    }
}

#[test]
fn a_lease_that_is_renewed_many_times_in_one_command_is_checked_once() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    let ann = store.add_user([permission(Access::ReadWrite, "a", "b")]);
    grant(&mut store, 7, 60);
    store.write((0..500).map(|number| attach(&format!("a{number}"), 7)));
    store.write([delete("a", "b")]);
    store.state.take_visited();
    store.apply(&ann, KvCommand::LeaseRenew { ids: vec![7; 100] }.encode()).expect("it is permitted");
    let visited = store.state.take_visited();
    assert!(visited <= 5_000, "{visited} rows");
}

#[test]
fn a_renewal_needs_write_permission_on_all_keys_from_version_4_on() {
    let mut store = TestStore::new(V4_WORK_BUDGET - 1);
    let ann = store.add_user([permission(Access::Write, "w", ""), permission(Access::Read, "r", "")]);
    for id in 1..=4 {
        grant(&mut store, id, 60);
    }
    store.write([attach("w", 1), attach("r", 2), attach("other", 3)]);
    store.pass(1);
    // Lease 4 has no keys, and 5 does not exist.
    for (ids, is_permitted) in [(vec![1, 4, 5], true), (vec![2], false), (vec![3], false), (vec![1, 3], false)] {
        let plain = KvCommand::LeaseRenew { ids: ids.clone() }.encode();
        let idempotent =
            IdempotentCommand { key: Bytes::from("x"), write: plain.clone(), ..IdempotentCommand::default() }
                .into_command();
        for command in [plain, idempotent] {
            assert!(store.clone().apply(&ann, command.clone()).is_ok(), "{ids:?}");
            let mut new = TestStore { version: V4_WORK_BUDGET, ..store.clone() };
            assert_eq!(
                new.apply(&ann, command).err(),
                (!is_permitted).then_some(PermissionError::NotPermitted),
                "{ids:?}"
            );
            assert_eq!(new.state.rows != store.state.rows, is_permitted, "{ids:?}");
        }
    }
}
