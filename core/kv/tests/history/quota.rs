//! Version 2: the quota, alarms, and the hash.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::api::{DeleteRangeRequest, PutRequest, Request, TxnRequest};
use quorate_kv::{
    Alarm, Kv, KvCommand, KvError, KvResponse, MemberRegistry, Settings, V2_QUOTAS, V4_WORK_BUDGET, check_readable,
    hash, revision, usage,
};

/// A state, and the version of its machine.
struct QuotaStore(BTreeMap<Bytes, Bytes>, u32);

impl Default for QuotaStore {
    fn default() -> Self {
        Self(BTreeMap::new(), 2)
    }
}

fn context(version: u32) -> Context {
    Context::new(LogId::new(1, 1)).as_version(version)
}

impl QuotaStore {
    fn execute(&mut self, command: KvCommand) -> Result<(), KvError> {
        KvResponse::decode(&Kv.apply(&context(self.1), &command.encode(), &mut self.0))
            .expect("a response")
            .outcome
            .map(drop)
    }

    /// Puts a value of this length, or deletes the key.
    fn change(&mut self, key: u8, len: Option<usize>) -> Result<(), KvError> {
        let key = Bytes::from(vec![key]);
        let request = match len {
            Some(len) => Request::Put(PutRequest { key, value: vec![0; len].into(), ..PutRequest::default() }),
            None => Request::DeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }),
        };
        self.execute(KvCommand::Txn(TxnRequest { success: vec![request.into()], ..TxnRequest::default() }))
    }

    fn compact(&mut self) -> Result<(), KvError> {
        self.execute(KvCommand::Compact { revision: revision(&self.0).cast_signed() })
    }

    fn remove_old_rows(&mut self) {
        Kv.on_deadline(&context(self.1), &mut self.0);
    }
}

#[test]
fn a_full_store_accepts_puts_again_after_a_delete_and_a_compaction() {
    let mut store = QuotaStore::default();
    store.execute(KvCommand::SetLimits(Settings::new(1_000, 128))).expect("settings");
    for key in [1, 2] {
        store.change(key, Some(600)).expect("it was not full before");
    }
    assert_eq!(store.change(3, Some(1)), Err(KvError::NoSpace));
    assert_eq!(store.execute(KvCommand::LeaseGrant { id: 1, ttl_s: 5 }), Err(KvError::NoSpace));
    store.change(1, None).expect("deletes are allowed");
    assert_eq!(store.change(3, Some(1)), Err(KvError::NoSpace), "the history has the value");
    store.compact().expect("compactions are allowed");
    store.remove_old_rows();
    assert_eq!(store.change(3, Some(1)), Ok(()));
}

#[test]
fn an_alarm_lasts_until_the_next_registry_version_or_a_restore() {
    let registry = |edition, kind| {
        KvCommand::SetMembers(MemberRegistry { edition, alarms: vec![Alarm { member: 1, kind }], seats: vec![] })
    };
    let mut store = QuotaStore::default();
    store.execute(KvCommand::Init { cluster: 1 }).expect("an init");
    store.execute(registry(1, Alarm::NO_SPACE)).expect("the first edition");
    assert_eq!((store.change(1, Some(1)), store.change(1, None)), (Err(KvError::NoSpace), Ok(())));
    assert_eq!(store.execute(registry(1, Alarm::CORRUPT)), Err(KvError::Outdated));
    store.execute(registry(2, Alarm::CORRUPT)).expect("the next edition");
    assert_eq!((store.change(1, None), check_readable(&store.0)), (Err(KvError::Corrupt), Err(KvError::Corrupt)));
    store.execute(KvCommand::Init { cluster: 2 }).expect("it was restored");
    assert_eq!((store.change(1, Some(1)), MemberRegistry::read(&store.0)), (Ok(()), MemberRegistry::default()));
}

#[test]
fn version_1_ignores_the_features_of_version_2() {
    let mut store = QuotaStore::default();
    Kv.apply(&context(1), &KvCommand::SetLimits(Settings::default()).encode(), &mut store.0);
    assert!(store.0.is_empty());
    let response = Kv.apply(&context(1), &KvCommand::Compact { revision: 1 }.encode(), &mut store.0);
    assert_eq!(KvResponse::decode(&response).expect("a response").outcome, Err(KvError::Compacted));
    assert_eq!((store.compact(), store.compact()), (Ok(()), Err(KvError::Compacted)));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn usage_and_hashes_do_not_depend_on_when_they_are_computed(
        steps in prop::collection::vec((0u8..5, prop::option::of(0usize..50), prop::bool::weighted(0.1)), 1..80),
        counts_from in 0usize..80,
        version in prop::sample::select(vec![V2_QUOTAS, V4_WORK_BUDGET]),
    ) {
        let set_limits = KvCommand::SetLimits(Settings::default());
        let mut store = QuotaStore(BTreeMap::new(), version);
        let mut lens = BTreeMap::new();
        store.execute(KvCommand::Init { cluster: 1 }).expect("an init");
        let mut hashes = BTreeMap::new();
        for (at, (key, len, compacts)) in steps.into_iter().enumerate() {
            store.change(key, len).expect("there is no quota");
            lens.insert(key, len);
            if compacts && store.compact().is_ok() {
                hashes.clear();
            }
            if at == counts_from {
                store.execute(set_limits.clone()).expect("settings");
            }
            let now = revision(&store.0).cast_signed();
            prop_assert!(hashes.iter().all(|(then, old)| (*old == hash(&store.0, 0)) == (*then == now)));
            hashes.insert(now, hash(&store.0, 0));
            prop_assert!(hashes.iter().all(|(then, old)| hash(&store.0, *then) == *old));
        }
        store.execute(set_limits).expect("settings");
        let _ = store.compact();
        store.remove_old_rows();
        let live: usize = lens.values().flatten().map(|len| 1 + len + 64).sum();
        prop_assert_eq!(usage(&store.0).used_bytes, Some(live as u64));
    }
}
