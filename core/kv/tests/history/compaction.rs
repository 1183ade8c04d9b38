//! Version 4: compaction has the result of version 3, in steps of bounded work.

use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use quorate_core::Work;
use quorate_kv::api::RangeRequest;
use quorate_kv::{
    KvCommand, Retention, Settings, V4_WORK_BUDGET, V7_COMPACTION_PACE, compacted, events, hash, range,
    uncounted_bytes, usage,
};

use crate::store::{TestStore, delete, get, key, put, puts};

#[derive(Clone, Debug)]
enum Step {
    /// The first key, the number of keys, and the length of their values.
    Put(usize, usize, usize),
    Delete(usize, usize),
    /// Compacts to this many revisions before the current one.
    Compact(i64),
    WriteNothing,
    Tick,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (0..16_usize, 1..16_usize, 0..20_usize).prop_map(|(first, keys, len)| Step::Put(first, keys, len)),
        3 => (0..16_usize, 1..16_usize).prop_map(|(first, keys)| Step::Delete(first, keys)),
        5 => (0..3_i64).prop_map(Step::Compact),
        6 => Just(Step::WriteNothing),
        1 => Just(Step::Tick),
    ]
}

fn run_step(store: &mut TestStore, step: &Step) {
    match *step {
        Step::Put(first, keys, len) => store.write(puts(first..first + keys, len)),
        Step::Delete(first, keys) => store.write([delete(&key(first), &key(first + keys))]),
        Step::Compact(back) => drop(store.execute(KvCommand::Compact { revision: store.revision() - back })),
        Step::WriteNothing => store.write_nothing(),
        Step::Tick => drop(store.tick()),
    }
}

/// Everything that a client can read.
fn readable(store: &TestStore) -> impl PartialEq + std::fmt::Debug + use<> {
    let state = &store.state.rows;
    let oldest = compacted(&store.state.rows);
    let at = |revision| range(state, &RangeRequest { revision, ..get("k", "l") });
    let ranges = Vec::from_iter((oldest.cast_signed() - 1..=store.revision()).map(at));
    (oldest, ranges, events(state, oldest, usize::MAX), hash(state, 0))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(47), cases: 96, ..ProptestConfig::default() })]

    /// The bytes of rows may differ: a key that is put again refers to its tombstone if that is still there.
    #[test]
    fn compaction_matches_version_3_for_any_upgrade_point(
        steps in prop::collection::vec(step(), 1..50),
        upgrade in 0..30_usize,
    ) {
        let mut old = TestStore::new(V4_WORK_BUDGET - 1);
        let mut new = TestStore::new(V4_WORK_BUDGET - 1);
        for (at, step) in steps.iter().enumerate() {
            new.version += u32::from(at == upgrade);
            run_step(&mut old, step);
            run_step(&mut new, step);
            if !usage(&old.state).is_compacting && !usage(&new.state).is_compacting {
                prop_assert_eq!(usage(&new.state), usage(&old.state));
            }
        }
        new.version = V4_WORK_BUDGET;
        let before = readable(&old);
        prop_assert_eq!(&readable(&new), &before);
        old.pass(0);
        new.pass(0);
        prop_assert_eq!(&readable(&new), &before);
        prop_assert_eq!(usage(&new.state), usage(&old.state));
        prop_assert_eq!(Vec::from_iter(new.state.rows.keys()), Vec::from_iter(old.state.rows.keys()));
    }
}

#[test]
fn a_second_compaction_and_the_upgrade_may_come_after_any_step() {
    let mut start = TestStore::new(V4_WORK_BUDGET - 1);
    start.write(puts(0..10, 1));
    start.write(puts(0..10, 2));
    start.write([delete(&key(0), &key(7))]);
    start.write(puts(7..10, 3));
    for (first, second) in [(3, 4), (3, 5), (4, 5)] {
        let run = |upgrade, advance| {
            let mut store = start.clone();
            store.execute(KvCommand::Compact { revision: first }).expect("a compaction");
            for at in 0..20 {
                store.version += u32::from(at == upgrade);
                if at == advance {
                    drop(store.execute(KvCommand::Compact { revision: second }).expect("a compaction"))
                } else {
                    store.write_nothing()
                }
            }
            assert!(!usage(&store.state).is_compacting);
            store.state.rows
        };
        let expected = run(usize::MAX, 0);
        for (upgrade, advance) in (0..10).flat_map(|upgrade| (0..10).map(move |advance| (upgrade, advance))) {
            assert_eq!(run(upgrade, advance), expected, "{first}, {second}: steps {upgrade} and {advance}");
        }
    }
}

#[test]
fn a_step_visits_few_rows_however_large_a_revision_is() {
    let mut start = TestStore::new(V4_WORK_BUDGET - 1);
    start.write(puts(0..6_000, 0));
    start.write([delete("k", "l")]);
    start.write([put("other", 0)]);
    // The deletion is the compacted revision, or before it.
    for (revision, version) in
        [(3, V4_WORK_BUDGET), (4, V4_WORK_BUDGET), (3, V4_WORK_BUDGET - 1), (4, V4_WORK_BUDGET - 1)]
    {
        let mut store = TestStore { version, ..start.clone() };
        store.execute(KvCommand::Compact { revision }).expect("a compaction");
        let mut write_max = 0;
        let mut tick_max = 0;
        let mut ticks = 0;
        while usage(&store.state.rows).is_compacting {
            store.state.take_visited();
            store.write([put("other", 0)]);
            write_max = write_max.max(store.state.take_visited());
            store.tick();
            tick_max = tick_max.max(store.state.take_visited());
            ticks += 1;
            assert!(ticks <= 13, "12,000 rows take more steps");
        }
        // A step of 1,000 changes reads and removes a tombstone for each.
        let is_bounded = write_max <= 64 && tick_max <= 4_064;
        assert_eq!(
            is_bounded,
            version == V4_WORK_BUDGET,
            "version {version} at {revision}: {write_max} and {tick_max} rows"
        );
    }
}

#[test]
fn compaction_keeps_pace_with_batched_writes_without_a_tick() {
    const LIMIT: usize = 50_000;
    for (version, keys) in [(V4_WORK_BUDGET, 8), (V4_WORK_BUDGET, 100), (V4_WORK_BUDGET - 1, 100)] {
        let mut store = TestStore::new(version);
        store.execute(KvCommand::SetRetention(Retention { seconds: 0, bytes: LIMIT as u64 })).expect("a retention");
        for _ in 0..5_000 / keys {
            store.now += Duration::from_millis(1);
            store.write(puts(0..keys, 10));
        }
        let history = store.state.rows.iter().filter(|(row, _)| row[0] == 0xff);
        let bytes: usize = history.map(|(row, value)| row.len() + value.len()).sum();
        assert_eq!(bytes <= 2 * LIMIT, version == V4_WORK_BUDGET, "version {version}, {keys} keys: {bytes} bytes");
    }
}

#[test]
fn reloading_a_prefix_cannot_outrun_compaction_without_a_tick() {
    const KEYS: usize = 1_280;
    const VALUE_BYTES: usize = 4_000;
    for version in [V7_COMPACTION_PACE, V7_COMPACTION_PACE - 1] {
        let mut store = TestStore::new(version);
        // Most keys of a load are left to the sweep.
        store.limit_work(Work { rows: 3_200, ..Settings::WORK_MAX });
        let mut used_max = 0;
        for load in 0..12 {
            for first in (load * KEYS..(load + 1) * KEYS).step_by(128) {
                // The rows of a delete stay for half a load after its sweep.
                store.now += Duration::from_millis(100);
                store.write(puts(first..first + 128, VALUE_BYTES));
            }
            store.write([delete("k", "l")]);
            store.write([put("done", 0)]);
            store.execute(KvCommand::Compact { revision: store.revision() }).expect("a compaction");
            used_max = used_max.max(usage(&store.state).used_bytes.expect("it is counted"));
        }
        let loads = used_max / (KEYS * VALUE_BYTES) as u64;
        assert_eq!(loads <= 2, version == V7_COMPACTION_PACE, "version {version}: {loads} loads");
    }
}

#[test]
fn compacting_to_a_large_revision_frees_the_values_that_it_replaced() {
    const VALUE_BYTES: usize = 100_000;
    let starts = [TestStore::new, TestStore::without_settings];
    for (start, deletes) in starts.into_iter().flat_map(|start| [(start, true), (start, false)]) {
        let [old, new] = [V7_COMPACTION_PACE - 1, V7_COMPACTION_PACE].map(|version| {
            let mut store = start(version);
            store.write(puts(0..100, VALUE_BYTES));
            store.write(if deletes { vec![delete("k", "l")] } else { puts(0..100, 1).collect() });
            store.execute(KvCommand::Compact { revision: 3 }).expect("a compaction");
            store.pass(0);
            store
        });
        let values = |store: &TestStore| store.state.rows.values().map(|row| row.len()).sum::<usize>() / VALUE_BYTES;
        assert_eq!((values(&old), values(&new)), (100, 11), "the first MiB stays");
        assert_eq!((usage(&new.state), hash(&new.state, 0)), (usage(&old.state), hash(&old.state, 0)));
        let mut expected = events(&old.state, 3, usize::MAX).expect("events");
        for event in &mut expected.events[11..] {
            event.prev_kv = None;
        }
        assert!(events(&new.state, 3, usize::MAX) == Ok(expected));

        let [old, new] = [old, new].map(|mut store| {
            store.execute(KvCommand::SetLimits(Settings::default())).expect("settings");
            store.write([put("other", 1)]);
            store.execute(KvCommand::Compact { revision: 4 }).expect("a compaction");
            store.pass(0);
            (usage(&store.state), Vec::from_iter(store.state.rows.into_keys()))
        });
        assert_eq!(new, old);
    }
}

#[test]
fn a_large_store_is_counted_outside_of_apply_with_the_same_result() {
    let [mut old, mut new] = [V4_WORK_BUDGET - 1, V4_WORK_BUDGET].map(TestStore::without_settings);
    for store in [&mut old, &mut new] {
        for first in (0..12_000).step_by(100) {
            store.write(puts(first..first + 100, 10));
        }
        store.write([delete(&key(0), &key(50))]);
        store.execute(KvCommand::Compact { revision: store.revision() }).expect("it is compacted");
        store.state.take_visited();
        store.execute(KvCommand::SetLimits(Settings::default())).expect("it has settings");
    }
    assert!(old.state.take_visited() > 20_000 && new.state.take_visited() < 10_100);
    assert_eq!((uncounted_bytes(&old.state), usage(&new.state).used_bytes), (None, None));
    let bytes = uncounted_bytes(&new.state).expect("it is to be counted");
    for store in [&mut old, &mut new] {
        store.write(puts(40..90, 30));
        store.pass(0);
    }
    assert_eq!(uncounted_bytes(&new.state), Some(bytes));
    for _ in 0..2 {
        new.execute(KvCommand::AddUsage { bytes }).expect("it is counted");
        assert_eq!(usage(&new.state), usage(&old.state));
    }
}

#[test]
fn a_timed_step_removes_fewer_rows_the_more_clients_write() {
    let mut store = TestStore::new(V4_WORK_BUDGET);
    for _ in 0..2 {
        store.write(puts(0..3_000, 0));
    }
    store.execute(KvCommand::Compact { revision: 3 }).expect("a compaction");
    let removed = [0, 36, 0].map(|writes| {
        for _ in 0..writes {
            store.write_nothing();
        }
        let before = store.state.rows.keys().filter(|row| row[0] == 0xff).count();
        store.tick();
        before - store.state.rows.keys().filter(|row| row[0] == 0xff).count()
    });
    assert_eq!(removed, [1_000, 100, 1_000]);
}

#[test]
fn the_events_of_a_compacted_delete_outlast_its_sweep() {
    let mut store = TestStore::new(V7_COMPACTION_PACE);
    for first in (0..3_000).step_by(100) {
        store.write(puts(first..first + 100, 1));
    }
    store.execute(KvCommand::Compact { revision: store.revision() }).expect("a compaction");
    store.pass(0);
    store.write([delete("k", "l")]);
    let deleted = quorate_kv::Revision { main: store.revision().unsigned_abs(), sub: 0 };
    store.write([put("other", 1)]);
    store.execute(KvCommand::Compact { revision: store.revision() }).expect("a compaction");
    let stored_deletes = |store: &TestStore| {
        let mut deletes = 0;
        let read = quorate_kv::each_stored_change(&store.state, deleted, &mut |at, _, _| {
            deletes += u32::from(at.main == deleted.main);
            true
        });
        read.map(|()| deletes).ok()
    };
    for _ in 0..20 {
        store.write(puts(0..100, 1));
        store.tick();
    }
    assert_eq!(stored_deletes(&store), Some(3_000));
    store.pass(1);
    assert_eq!(stored_deletes(&store), None);
}
