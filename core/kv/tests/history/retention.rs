//! Automatic compaction keeps the history within its limits.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::{Kv, KvCommand, Retention, V1_HISTORY, V4_WORK_BUDGET, V5_ONE_PUT_ENCODING, compacted, revision};

use crate::store::put_document;

type State = BTreeMap<Bytes, Bytes>;

struct RetentionStore {
    state: State,
    version: u32,
    index: u64,
    now: Duration,
    /// The revision at each time.
    revisions: Vec<(Duration, u64)>,
}

impl RetentionStore {
    fn new(retention: Retention, version: u32) -> Self {
        let mut store =
            Self { state: State::new(), version, index: 0, now: Duration::from_secs(5), revisions: Vec::new() };
        store.apply(&KvCommand::SetRetention(retention).encode());
        store
    }

    fn context(&mut self) -> Context {
        self.index += 1;
        Context::new(LogId::new(1, self.index)).as_version(self.version).at(self.now)
    }

    fn apply(&mut self, command: &Bytes) {
        let context = self.context();
        Kv.apply(&context, command, &mut self.state);
        self.revisions.push((self.now, revision(&self.state)));
    }

    fn put(&mut self, bytes: usize) {
        self.apply(&put_document("key".into(), &format!("\"{}\"", "x".repeat(bytes))).encode_for(self.version));
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        for _ in 0..1_000 {
            let context = self.context();
            match Kv.next_deadline(&context, &self.state) {
                Some(deadline) if deadline <= self.now => Kv.on_deadline(&context, &mut self.state),
                _ => return,
            }
        }
        panic!("the deadline never moves");
    }

    fn history_bytes(&self) -> usize {
        self.state.iter().filter(|(row, _)| row[0] == 0xff).map(|(row, value)| row.len() + value.len()).sum()
    }

    /// The revision that the store had some time ago.
    fn revision_before(&self, time: Duration) -> u64 {
        let then = self.now.saturating_sub(time);
        self.revisions.iter().take_while(|(at, _)| *at <= then).last().map_or(1, |(_, revision)| *revision)
    }
}

fn limits() -> impl Strategy<Value = Retention> {
    (0u64..100, prop_oneof![Just(0u64), 2_000u64..20_000]).prop_map(|(seconds, bytes)| Retention { seconds, bytes })
}

proptest! {
    #[test]
    fn the_history_stays_within_its_limits(
        limits in limits(),
        steps in prop::collection::vec((0u64..9_000, 0usize..200), 1..200),
        version in prop::sample::select(vec![V1_HISTORY, V4_WORK_BUDGET, V5_ONE_PUT_ENCODING]),
    ) {
        let mut store = RetentionStore::new(limits, version);
        for (ms, bytes) in steps {
            store.pass(Duration::from_millis(ms));
            store.put(bytes);
            let oldest = compacted(&store.state);
            let time = Duration::from_secs(limits.seconds);
            let written = store.history_bytes() as u64;
            if limits.bytes == 0 {
                let is_old = limits.seconds > 0 && oldest <= store.revision_before(time);
                prop_assert!(is_old || oldest == 1, "{oldest} is too young");
            }
            // Marks are 1/32 of a limit apart, and are checked up to one step later.
            if limits.seconds > 0 {
                let longest = time + time / 32 + Duration::from_secs(9);
                prop_assert!(oldest >= store.revision_before(longest), "{oldest} is too old");
            }
            if limits.bytes > 0 {
                prop_assert!(written <= limits.bytes + limits.bytes / 16 + 3 * 500, "{written} B of history");
            }
        }
    }
}

#[test]
fn retention_defaults_to_one_hour_and_is_configurable() {
    let mut store = RetentionStore::new(Retention::default(), 1);
    for _ in 0..100 {
        store.pass(Duration::from_secs(60));
        store.put(10);
    }
    let oldest = compacted(&store.state);
    assert!((36..=42).contains(&oldest), "{oldest}");
    store.apply(&KvCommand::SetRetention(Retention::UNLIMITED).encode());
    store.pass(Duration::from_secs(1_000_000));
    store.put(10);
    assert_eq!(compacted(&store.state), oldest);
    store.apply(&KvCommand::SetRetention(Retention { seconds: 60, bytes: 0 }).encode());
    store.pass(Duration::ZERO);
    store.pass(Duration::from_secs(60));
    assert_eq!(compacted(&store.state), revision(&store.state));
}

mod version_4 {
    use crate::store::{TestStore, put};

    use quorate_kv::{KvCommand, Retention, Settings, V4_WORK_BUDGET, compacted, compacted_for_size};

    const GIB: u64 = 1 << 30;

    #[test]
    fn default_size_limit_follows_volume_and_quota_until_it_is_set() {
        let mut store = TestStore::empty(V4_WORK_BUDGET);
        for (command, bytes) in [
            (KvCommand::SetVolumeSize { bytes: 80 * GIB }, 10 * GIB),
            (KvCommand::SetVolumeSize { bytes: 8 * GIB }, 10 * GIB),
            (KvCommand::SetLimits(Settings::new(16 * GIB, 128)), 4 * GIB),
            (KvCommand::SetLimits(Settings::new(GIB, 128)), GIB),
            (KvCommand::SetLimits(Settings::new(0, 128)), 10 * GIB),
            (KvCommand::SetRetention(Retention { seconds: 1, bytes: 5 }), 5),
        ] {
            store.execute(command.clone()).expect("it is applied");
            assert_eq!(Retention::read(&store.state.rows).bytes, bytes, "after {command:?}");
        }
    }

    #[test]
    fn an_existing_history_keeps_its_limit() {
        let mut store = TestStore::empty(V4_WORK_BUDGET);
        store.write([put("a", 1)]);
        store.execute(KvCommand::SetVolumeSize { bytes: 80 * GIB }).expect("it is applied");
        assert_eq!(Retention::read(&store.state.rows), Retention::default());
    }

    #[test]
    fn size_limit_applies_without_ticks_and_reports_its_compaction() {
        let mut store = TestStore::new(V4_WORK_BUDGET);
        store.execute(KvCommand::SetRetention(Retention { seconds: 10, bytes: 10_000 })).expect("a retention");
        store.write([put("a", 1_000)]);
        store.pass(1);
        store.write([put("a", 1_000)]);
        store.pass(10);
        assert_eq!((compacted(&store.state.rows), compacted_for_size(&store.state.rows)), (2, None));
        for _ in 0..100 {
            store.write([put("a", 1_000)]);
        }
        let oldest = compacted(&store.state.rows);
        assert!((8..=11).contains(&(store.revision().unsigned_abs() - oldest)), "it begins at {oldest}");
        assert_eq!(compacted_for_size(&store.state.rows), Some(oldest));
    }
}
