//! Large deletes. A store that sweeps them in small steps is compared with one that deletes at once, as version 3 does.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use quorate_core::Work;
use quorate_kv::api::{DeleteRangeRequest, Event, PutRequest, RangeRequest, Request, Response};
use quorate_kv::{
    Contents, KvCommand, KvError, KvOutcome, Listing, V4_WORK_BUDGET, attached, compacted, events,
    first_event_revision, hash, last_change, pending_deletes, range, stored, usage, versions,
};

use crate::store::{TestStore, bytes, delete, get, key, put, puts, txn};

const KEYS: usize = 14;
const LEASES: i64 = 2;
/// With this budget a command deletes two keys directly, and a step sweeps two.
const TINY: Work = Work { rows: 64, bytes: 1 << 20 };

#[derive(Clone, Debug)]
enum Step {
    Put {
        first: usize,
        keys: usize,
        lease: i64,
    },
    /// Beyond the last key, the range has no end.
    Delete {
        first: usize,
        keys: usize,
        prev_kv: bool,
    },
    /// Revokes a lease, and grants one with the same id.
    Revoke(i64),
    Compact {
        back: i64,
    },
    Sweep,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (0..KEYS, 1..=2_usize, 0..=LEASES).prop_map(|(first, keys, lease)| Step::Put { first, keys, lease }),
        4 => (0..KEYS, 3..=8_usize, 0..=LEASES).prop_map(|(first, keys, lease)| Step::Put { first, keys, lease }),
        3 => (0..KEYS, 0..=KEYS, any::<bool>())
            .prop_map(|(first, keys, prev_kv)| Step::Delete { first, keys, prev_kv }),
        3 => (1..=LEASES).prop_map(Step::Revoke),
        1 => (0..4_i64).prop_map(|back| Step::Compact { back }),
        1 => Just(Step::Sweep),
    ];
    vec(step, 0..16)
}

fn put_with(number: usize, lease: i64) -> Request {
    Request::Put(PutRequest {
        key: bytes(&key(number)),
        value: bytes("v"),
        lease,
        prev_kv: true,
        ..PutRequest::default()
    })
}

fn commands(step: &Step, revision: i64) -> Vec<KvCommand> {
    match *step {
        // One at a time, since a batch sweeps.
        Step::Put { first, keys, lease } => {
            (first..KEYS.min(first + keys)).map(|number| KvCommand::Txn(txn([put_with(number, lease)]))).collect()
        }
        Step::Delete { first, keys, prev_kv } => {
            let range_end = if first + keys > KEYS { bytes("\0") } else { bytes(&key(first + keys)) };
            let request = DeleteRangeRequest { key: bytes(&key(first)), range_end, prev_kv };
            vec![KvCommand::Txn(txn([put("a", 1), Request::DeleteRange(request)].into_iter().skip(keys % 2)))]
        }
        Step::Revoke(id) => vec![KvCommand::LeaseRevoke { id }, KvCommand::LeaseGrant { id, ttl_s: 60 }],
        Step::Compact { back } => vec![KvCommand::Compact { revision: revision - back }],
        Step::Sweep => Vec::new(),
    }
}

/// Everything that clients can read except events, at every revision.
fn readings(store: &TestStore) -> Vec<String> {
    let state = &store.state.rows;
    let mut all = Vec::new();
    let keys = || (0..KEYS).map(|number| bytes(&key(number)));
    for revision in (compacted(state).max(1)..=store.revision().unsigned_abs()).rev().take(12).chain([0]) {
        let at = (revision > 0).then_some(revision);
        for (first, end, limit) in [("k", "\0", 0), ("k0003", "k0011", 2), ("k0005", "", 0)] {
            let request = RangeRequest { revision: revision.cast_signed(), limit, ..get(first, end) };
            all.push(format!("{request:?}: {:?}", range(state, &request)));
        }
        let listing = Listing { revision: at, items_max: 5, bytes_max: usize::MAX, ..Listing::default() };
        all.push(format!("at {at:?}: {:?}, {:?}", listing.page(state), hash(state, revision.cast_signed())));
        all.extend(
            keys().map(|key| format!("{:?} {:?}", stored(state, &key, at), versions(state, &key, at, (3, usize::MAX)))),
        );
    }
    let is_kept = |change: &quorate_kv::LastChange| change.revision >= compacted(state);
    all.extend(
        keys().map(|key| {
            format!("{:?} {:?}", quorate_kv::value_len(state, &key), last_change(state, &key).filter(is_kept))
        }),
    );
    all.extend((1..=LEASES).map(|id| format!("{:?}", attached(state, id))));
    let mut contents = Contents::default();
    for (row, value) in state {
        contents.add(row, value);
    }
    let prefix = bytes("k");
    let after = Some(bytes("k0001"));
    let listing = Listing { prefix, after, items_max: 9, bytes_max: usize::MAX, ..Listing::default() };
    all.push(format!("{:?} {} {}", listing.page(state), contents.keys, first_event_revision(state)));
    all
}

fn filled(version: u32) -> TestStore {
    let mut store = TestStore::new(version);
    for id in 1..=LEASES {
        store.execute(KvCommand::LeaseGrant { id, ttl_s: 60 }).expect("a lease");
    }
    store.write((0..KEYS).map(|number| put_with(number, (number as i64 % 4).min(LEASES))));
    store
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 160, rng_seed: RngSeed::Fixed(0), ..ProptestConfig::default() })]

    #[test]
    fn a_swept_delete_is_indistinguishable_from_an_immediate_one(steps in steps()) {
        let mut swept = filled(V4_WORK_BUDGET);
        let mut immediate = filled(V4_WORK_BUDGET - 1);
        swept.limit_work(TINY);
        for step in &steps {
            for command in commands(step, immediate.revision()) {
                prop_assert_eq!(swept.execute(command.clone()), immediate.execute(command));
            }
            if matches!(step, Step::Sweep) {
                swept.tick();
            }
            readings(&swept).into_iter().zip(readings(&immediate)).try_for_each(|(swept, immediate)| {
                prop_assert_eq!(swept, immediate, "after {:?}", step);
                Ok(())
            })?;
            let from = compacted(&swept.state.rows);
            let read = |store: &TestStore| events(&store.state.rows, from, usize::MAX).expect("events");
            let some = read(&swept);
            let all = read(&immediate);
            let is_complete = |event: &&Event| event.kv.iter().all(|kv| kv.mod_revision.unsigned_abs() <= some.upto);
            prop_assert!(some.events.iter().eq(all.events.iter().filter(is_complete)), "up to {}", some.upto);
        }
        let ends = [&mut swept, &mut immediate].map(|store| {
            store.pass(0);
            let state = &store.state.rows;
            let rows = state.keys().filter(|row| matches!(row[0], b'a' | b'd' | b'k' | b'x' | b'y')).cloned();
            (events(state, compacted(state), usize::MAX), usage(state).used_bytes, Vec::from_iter(rows))
        });
        prop_assert_eq!(&ends[0], &ends[1]);
    }
}

/// A store with this many keys, and a budget that makes steps of 100 keys.
fn large(keys: usize, lease: i64) -> TestStore {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    store.execute(KvCommand::LeaseGrant { id: 7, ttl_s: 10 }).expect("a lease");
    store.write((0..keys).map(|number| put_with(number, lease)));
    store.limit_work(Work { rows: 3_200, bytes: 1 << 20 });
    store.state.take_visited();
    store
}

fn count(store: &TestStore) -> i64 {
    range(&store.state.rows, &RangeRequest { count_only: true, ..get("k", "l") }).expect("a count").count
}

#[test]
fn work_per_command_and_sweep_step_is_independent_of_the_key_count() {
    type End = fn(&mut TestStore);
    let ends: [(i64, End); 3] = [
        (0, |store| store.write([delete("k", "l")])),
        (7, |store| drop(store.execute(KvCommand::LeaseRevoke { id: 7 }))),
        (7, |store| {
            store.now += std::time::Duration::from_secs(10);
            store.tick();
        }),
    ];
    for (lease, end) in ends {
        let most = [1_000, 4_000].map(|keys| {
            let mut store = large(keys, lease);
            let revision = store.revision();
            end(&mut store);
            let mut most = store.state.take_visited();
            assert_eq!((count(&store), store.revision()), (0, revision + 1));
            store.write([put(&key(keys - 50), 1)]);
            store.write([delete("k0900", "k0910")]);
            while store.tick() {
                most = most.max(store.state.take_visited());
            }
            let events = events(&store.state.rows, revision.unsigned_abs() + 1, usize::MAX).expect("events").events;
            let changed = events.into_iter().filter_map(|event| event.kv).map(|kv| kv.key);
            assert!(changed.eq((0..keys).chain([keys - 50]).map(|number| Bytes::from(key(number)))));
            most
        });
        assert!(most[0] == most[1] && most[0] < 1_500, "{most:?} rows with the lease {lease}");
    }
}

#[test]
fn a_transaction_sees_its_own_large_deletes_and_sweeps_one_step() {
    let mut store = large(1_000, 0);
    let count = Request::Range(RangeRequest { count_only: true, ..get("k", "l") });
    let done = store.execute(KvCommand::Txn(txn([delete("k0100", "k0400"), delete("k0300", "k0600"), count])));
    let Ok(KvOutcome::Txn(done)) = done else { panic!("{done:?}") };
    let numbers = done.responses.into_iter().map(|op| match op.response {
        Some(Response::DeleteRange(deleted)) => deleted.deleted,
        Some(Response::Range(found)) => found.count,
        other => panic!("{other:?}"),
    });
    assert_eq!(Vec::from_iter(numbers), [300, 200, 500]);
    assert_eq!(store.state.rows.keys().filter(|row| quorate_kv::is_row_of_key(row)).count(), 900);
}

#[test]
fn batched_writes_sweep_without_a_tick_and_compaction_waits_for_the_sweep() {
    let mut store = large(1_000, 0);
    store.write([delete("k", "l")]);
    store.write([put("other", 1)]);
    store.execute(KvCommand::Compact { revision: store.revision() }).expect("a compaction");
    assert_eq!(events(&store.state.rows, 3, 0), Err(KvError::Compacted));
    for batch in 0..5 {
        assert!(!pending_deletes(&store.state.rows, 0).is_empty() && usage(&store.state.rows).is_compacting);
        store.write(puts(2_000 + 100 * batch..2_100 + 100 * batch, 1));
    }
    assert_eq!(pending_deletes(&store.state.rows, 0), []);
    store.pass(0);
    assert_eq!(store.state.rows.keys().filter(|row| row[0] == b'd').count(), 0);
}

#[test]
fn single_puts_cannot_outrun_the_sweep() {
    let mut store = large(1_000, 0);
    store.write([delete("k", "l")]);
    for number in 0..1_000 / 3 {
        store.write([put(&key(number), 1)]);
    }
    assert_eq!(pending_deletes(&store.state.rows, 0), []);
}

#[test]
fn leases_with_already_deleted_keys_expire_over_several_ticks() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    for id in 1..=40 {
        store.execute(KvCommand::LeaseGrant { id, ttl_s: 10 }).expect("a lease");
        store.write((0..100).map(|number| put_with(100 * id as usize + number, id)));
    }
    store.limit_work(Work { rows: 3_200, bytes: 1 << 20 });
    store.write([delete("k", "l")]);
    store.now += std::time::Duration::from_secs(10);
    store.tick();
    assert!(quorate_kv::leases(&store.state.rows).len() >= 25);
}

#[test]
fn a_sweep_of_other_keys_does_not_count_against_a_transaction() {
    let mut store = large(1_000, 7);
    store.write([put("a", 1)]);
    let reading = txn([Request::Range(get("a", "b")), put("c", 1)]);
    let before = quorate_kv::txn_work(&store.state, &reading);
    store.write([delete("k0500", "l")]);
    store.execute(KvCommand::LeaseRevoke { id: 7 }).expect("a revocation");
    assert_eq!((quorate_kv::txn_work(&store.state, &reading), pending_deletes(&store.state, 0).len()), (before, 2));
}
