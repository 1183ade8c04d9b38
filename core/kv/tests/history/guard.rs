//! Version 2: the quota, alarms, and the hash.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::api::{DeleteRangeRequest, PutRequest, Request, TxnRequest};
use quorate_kv::{Action, Alarm, Answer, BOUNDED, Kv, Refusal, Roll, Settings, check_readable, hash, revision, usage};

/// A state, and the version of its machine.
struct Store(BTreeMap<Bytes, Bytes>, u32);

impl Default for Store {
    fn default() -> Self {
        Self(BTreeMap::new(), 2)
    }
}

fn context(version: u32) -> Context {
    Context::new(LogId::new(1, 1)).as_version(version)
}

impl Store {
    fn act(&mut self, action: Action) -> Result<(), Refusal> {
        Answer::decode(&Kv.apply(&context(self.1), &action.encode(), &mut self.0)).expect("an answer").outcome.map(drop)
    }

    /// Puts so many bytes, or deletes.
    fn change(&mut self, key: u8, len: Option<usize>) -> Result<(), Refusal> {
        let key = Bytes::from(vec![key]);
        let request = match len {
            Some(len) => Request::Put(PutRequest { key, value: vec![0; len].into(), ..PutRequest::default() }),
            None => Request::DeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }),
        };
        self.act(Action::Txn(TxnRequest { success: vec![request.into()], ..TxnRequest::default() }))
    }

    fn compact(&mut self) -> Result<(), Refusal> {
        self.act(Action::Compact { revision: revision(&self.0).cast_signed() })
    }

    fn remove_old_rows(&mut self) {
        Kv.on_deadline(&context(self.1), &mut self.0);
    }
}

#[test]
fn a_full_store_takes_puts_again_after_a_deletion_and_a_compaction() {
    let mut store = Store::default();
    store.act(Action::Configure(Settings::new(1_000, 128))).expect("settings");
    for key in [1, 2] {
        store.change(key, Some(600)).expect("it was not full before");
    }
    assert_eq!(store.change(3, Some(1)), Err(Refusal::NoSpace));
    assert_eq!(store.act(Action::Grant { id: 1, ttl_s: 5 }), Err(Refusal::NoSpace));
    store.change(1, None).expect("deletions go on");
    assert_eq!(store.change(3, Some(1)), Err(Refusal::NoSpace), "the history has the value");
    store.compact().expect("compactions go on");
    store.remove_old_rows();
    assert_eq!(store.change(3, Some(1)), Ok(()));
}

#[test]
fn an_alarm_holds_until_the_next_edition_or_another_cluster() {
    let roll = |edition, kind| Action::Enrol(Roll { edition, alarms: vec![Alarm { member: 1, kind }], seats: vec![] });
    let mut store = Store::default();
    store.act(Action::Begin { cluster: 1 }).expect("it begins");
    store.act(roll(1, Alarm::NO_SPACE)).expect("the first edition");
    assert_eq!((store.change(1, Some(1)), store.change(1, None)), (Err(Refusal::NoSpace), Ok(())));
    assert_eq!(store.act(roll(1, Alarm::CORRUPT)), Err(Refusal::Outdated));
    store.act(roll(2, Alarm::CORRUPT)).expect("the next edition");
    assert_eq!((store.change(1, None), check_readable(&store.0)), (Err(Refusal::Corrupt), Err(Refusal::Corrupt)));
    store.act(Action::Begin { cluster: 2 }).expect("it was restored");
    assert_eq!((store.change(1, Some(1)), Roll::read(&store.0)), (Ok(()), Roll::default()));
}

#[test]
fn version_1_does_nothing_that_is_new() {
    let mut store = Store::default();
    Kv.apply(&context(1), &Action::Configure(Settings::default()).encode(), &mut store.0);
    assert!(store.0.is_empty());
    let answer = Kv.apply(&context(1), &Action::Compact { revision: 1 }.encode(), &mut store.0);
    assert_eq!(Answer::decode(&answer).expect("an answer").outcome, Err(Refusal::Compacted));
    assert_eq!((store.compact(), store.compact()), (Ok(()), Err(Refusal::Compacted)));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn bytes_and_hashes_do_not_depend_on_when_they_are_taken(
        steps in prop::collection::vec((0u8..5, prop::option::of(0usize..50), prop::bool::weighted(0.1)), 1..80),
        counts_from in 0usize..80,
        version in prop::sample::select(vec![2, BOUNDED]),
    ) {
        let configure = Action::Configure(Settings::default());
        let (mut store, mut lens) = (Store(BTreeMap::new(), version), BTreeMap::new());
        store.act(Action::Begin { cluster: 1 }).expect("it begins");
        let mut hashes = BTreeMap::new();
        for (at, (key, len, compacts)) in steps.into_iter().enumerate() {
            store.change(key, len).expect("there is no quota");
            lens.insert(key, len);
            if compacts && store.compact().is_ok() {
                hashes.clear();
            }
            if at == counts_from {
                store.act(configure.clone()).expect("settings");
            }
            let now = revision(&store.0).cast_signed();
            prop_assert!(hashes.iter().all(|(then, old)| (*old == hash(&store.0, 0)) == (*then == now)));
            hashes.insert(now, hash(&store.0, 0));
            prop_assert!(hashes.iter().all(|(then, old)| hash(&store.0, *then) == *old));
        }
        store.act(configure).expect("settings");
        let _ = store.compact();
        store.remove_old_rows();
        let live: usize = lens.values().flatten().map(|len| 1 + len + 64).sum();
        prop_assert_eq!(usage(&store.0).used_bytes, Some(live as u64));
    }
}
