//! Version 5: puts and deletes of a key have one encoding, with the same effects as the older encodings.

use std::time::Duration;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use quorate_core::{Context, LogId, StateMachine, Work};
use quorate_kv::api::PutRequest;
use quorate_kv::auth::{Access, Caller, Permission, PermissionError};
use quorate_kv::{
    Condition, IdempotentCommand, IdempotentResponse, Kv, KvCommand, KvResponse, PutCommand, Settings, V4_WORK_BUDGET,
    V5_ONE_PUT_ENCODING, keeps_history,
};

use crate::store::{TestStore, bytes, put_document};
use crate::{State, Step, documents, steps};

/// A put of the value `v`.
fn put(key: &str, options: impl FnOnce(&mut PutCommand)) -> KvCommand {
    let mut put = PutCommand::from(PutRequest { key: bytes(key), value: "v".into(), ..PutRequest::default() });
    options(&mut put);
    KvCommand::Put(put)
}

fn delete(key: &str, condition: Option<Condition>) -> KvCommand {
    KvCommand::Delete { key: bytes(key), condition }
}

/// One command for each of the older encodings.
fn older_commands() -> [KvCommand; 4] {
    [
        put_document("a".into(), "1"),
        put("a", |put| put.request.prev_kv = true),
        put("a", |put| {
            put.request.lease = 7;
            put.ttl_s = 60;
            put.with_version = true;
        }),
        delete("a", None),
    ]
}

fn idempotent(key: usize, write: Bytes) -> Bytes {
    IdempotentCommand { key: key.to_string().into(), fingerprint: "f".into(), choice: 0, write }.into_command()
}

#[test]
fn encoding_of_puts_deletes_and_their_responses() {
    let leased = put("a", |put| {
        put.request.lease = 7;
        put.request.prev_kv = true;
        put.condition = Some(Condition::Present);
        put.ttl_s = 60;
    });
    let touch = put("a", |put| {
        put.request.value = Bytes::new();
        put.request.ignore_value = true;
        put.request.ignore_lease = true;
    });
    let cases: [(KvCommand, &[u8], &[u8]); 7] = [
        (
            put_document("a".into(), "1"),
            b"\x92\x01\x0c\x0a\x06\x0a\x01a\x12\x011\x20\x01\x28\x01",
            b"\x08\x01\x72\x04\x08\x01\x10\x01",
        ),
        (
            leased,
            b"\x92\x01\x12\x0a\x0a\x0a\x01a\x12\x01v\x18\x07\x20\x01\x12\x02\x0a\x00\x18\x3c",
            b"\x08\x02\x72\x0e\x1a\x0c\x0a\x01a\x10\x01\x18\x01\x20\x01\x2a\x011",
        ),
        (touch, b"\x92\x01\x09\x0a\x07\x0a\x01a\x28\x01\x30\x01", b"\x08\x03\x72\x00"),
        (
            delete("a", Some(Condition::ChangedAt(vec![2]))),
            b"\x9a\x01\x0a\x0a\x01a\x12\x05\x1a\x03\x0a\x01\x02",
            b"\x08\x03\x7a\x02\x08\x03",
        ),
        (delete("a", None), b"\x9a\x01\x03\x0a\x01a", b"\x08\x04\xb8\x01\x01"),
        (delete("a", None), b"\x9a\x01\x03\x0a\x01a", b"\x08\x04\xb8\x01\x00"),
        (delete("", None), b"\x9a\x01\x00", b"\x08\x04\x48\x01"),
    ];
    let mut store = TestStore::empty(V5_ONE_PUT_ENCODING);
    for (command, encoded, response) in cases {
        assert_eq!(command.encode_for(V5_ONE_PUT_ENCODING), encoded, "{command:?}");
        assert_eq!(KvCommand::decode(&encoded.into()).as_ref(), Ok(&command));
        assert_eq!(store.apply(&Caller::Node, encoded.into()), Ok(response.into()), "{command:?}");
        assert_eq!(KvResponse::decode(&response.into()).map(KvResponse::encode), Ok(response.into()));
    }
}

/// Runs the steps under version 4, under version 5, and under version 5 in the encoding of version 4.
fn compare_encodings(steps: &[Step]) -> Result<TestStore, TestCaseError> {
    let mut stores = [V4_WORK_BUDGET, V5_ONE_PUT_ENCODING, V5_ONE_PUT_ENCODING].map(TestStore::empty);
    for step in steps {
        match step {
            Step::Execute(command) if command.version() < V5_ONE_PUT_ENCODING => {
                let expected = stores[0].propose(command, V4_WORK_BUDGET);
                prop_assert_eq!(&stores[1].propose(command, V5_ONE_PUT_ENCODING), &expected, "{:?}", command);
                prop_assert_eq!(&stores[2].propose(command, V4_WORK_BUDGET), &expected, "{:?}", command);
            }
            Step::Pass(ms) => {
                for store in &mut stores {
                    store.now += Duration::from_millis(*ms);
                    store.tick();
                }
            }
            _ => continue,
        }
        for store in &stores[1..] {
            prop_assert_eq!(&store.state.rows, &stores[0].state.rows, "after {:?}", step);
        }
    }
    let [_, store, _] = stores;
    Ok(store)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(5), cases: 192, ..ProptestConfig::default() })]

    #[test]
    fn versions_4_and_5_agree_without_a_history(steps in vec(documents().prop_map(Step::Execute), 0..40)) {
        prop_assert!(!keeps_history(&compare_encodings(&steps)?.state));
    }

    /// The limits, if any, are small enough for a full store and for range tombstones.
    #[test]
    fn versions_4_and_5_agree_with_a_history(
        before in vec(documents().prop_map(Step::Execute), 0..10),
        (first, last) in (steps(), steps()),
        quota_bytes in prop::option::of(0..3_000_u64),
    ) {
        let work_max = Work { rows: 64, ..Settings::WORK_MAX };
        let limits = quota_bytes.map(|bytes| KvCommand::SetLimits(Settings::new(bytes, 128).with_work_max(work_max)));
        let start = Step::Execute(limits.unwrap_or(KvCommand::Init { cluster: 7 }));
        prop_assert!(keeps_history(&compare_encodings(&[before, first, vec![start], last].concat())?.state));
    }
}

/// The response must be the one that a binary without version 5 gives, even if the new fields are malformed.
#[test]
fn earlier_versions_reject_the_new_encoding_without_a_change() {
    let malformed = [&b"\x92\x01\x01\xff"[..], b"\x9a\x01\x01\xff", b"\x90\x01\x01"].map(Bytes::from);
    for version in 0..V5_ONE_PUT_ENCODING {
        let mut state = State::new();
        let context = Context::new(LogId::new(1, 1)).as_version(version);
        Kv.apply(&context, &put_document("a".into(), "0").encode_for(version), &mut state);
        let before = state.clone();
        let what = if version == 0 { "a command" } else { "an action" };
        let reason = format!("{what} with parts that this version does not know");
        let len = reason.len() as u8;
        let expected = [&[0x08, 1, 0x22, len + 2, 0x0a, len], reason.as_bytes()].concat();
        for command in older_commands().iter().map(KvCommand::encode).chain(malformed.clone()) {
            assert_eq!(Kv.apply(&context, &command, &mut state), expected, "version {version}: {command:?}");
            Kv.apply(&context, &idempotent(0, command), &mut state);
            assert_eq!(state, before, "version {version}");
        }
    }
}

#[test]
fn a_retry_after_the_upgrade_gets_the_response_cached_before_it() {
    let send = |store: &mut TestStore, key, command: &KvCommand| {
        let response = store.apply(&Caller::Node, idempotent(key, command.encode_for(store.version)));
        IdempotentResponse::from_response(&response.expect("a node has all permissions")).expect("a response")
    };
    let mut store = TestStore::empty(V4_WORK_BUDGET);
    let mut upgraded = TestStore::empty(V5_ONE_PUT_ENCODING);
    for (key, command) in older_commands().iter().enumerate() {
        store.version = V4_WORK_BUDGET;
        let IdempotentResponse::First(first) = send(&mut store, key, command) else { panic!("{command:?}") };
        let before = store.state.rows.clone();
        store.version = V5_ONE_PUT_ENCODING;
        let IdempotentResponse::Repeated(cached) = send(&mut store, key, command) else { panic!("{command:?}") };
        assert_eq!((&cached.answer, cached.is_cut, &store.state.rows), (&first, false, &before));
        assert_eq!(KvResponse::decode_for(command, &cached.answer), Ok(upgraded.propose(command, V5_ONE_PUT_ENCODING)));
    }
}

#[test]
fn puts_and_deletes_require_the_same_permissions_in_every_encoding() {
    let mut store = TestStore::new(V5_ONE_PUT_ENCODING);
    let permissions = [(Access::Read, "r"), (Access::Write, "w"), (Access::ReadWrite, "rw")];
    let permission =
        |(access, key): (Access, _)| Permission { access: access.into(), key: bytes(key), ..Default::default() };
    let ann = store.add_user(permissions.map(permission));
    for (key, lease) in [("other", 7), ("rw", 8)] {
        store
            .execute(put(key, |put| {
                put.request.lease = lease;
                put.ttl_s = 60;
            }))
            .expect("a put with a new lease");
    }
    let absent = || Some(Condition::Absent);
    let cases = [
        (true, put("w", |_| ())),
        (true, put("w", |put| put.with_version = true)),
        (true, put("w", |put| put.request.ignore_lease = true)),
        (true, put_document("w".into(), "1")),
        (false, put("r", |_| ())),
        (false, put("other", |_| ())),
        (false, put_document("r".into(), "1")),
        (false, put("w", |put| put.request.prev_kv = true)),
        (
            false,
            put("w", |put| {
                put.request.prev_kv = true;
                put.with_version = true;
            }),
        ),
        (false, put("r", |put| put.request.prev_kv = true)),
        (true, put("rw", |put| put.request.prev_kv = true)),
        (false, put("w", |put| put.condition = absent())),
        (
            false,
            put("w", |put| {
                put.condition = absent();
                put.with_version = true;
            }),
        ),
        (true, put("rw", |put| put.condition = absent())),
        (false, put("w", |put| put.request.lease = 7)),
        (true, put("w", |put| put.request.lease = 8)),
        (
            true,
            put("w", |put| {
                put.request.lease = 9;
                put.ttl_s = 60;
            }),
        ),
        (true, delete("w", None)),
        (false, delete("r", None)),
        (false, delete("w", absent())),
        (true, delete("rw", absent())),
    ];
    for (is_permitted, command) in cases {
        for write in [V4_WORK_BUDGET, V5_ONE_PUT_ENCODING].map(|version| command.encode_for(version)) {
            for entry in [idempotent(0, write.clone()), write] {
                let mut after = store.clone();
                assert_eq!(after.apply(&Caller::Anonymous, entry.clone()), Err(PermissionError::Anonymous));
                let expected = (!is_permitted).then_some(PermissionError::NotPermitted);
                assert_eq!(after.apply(&ann, entry).err(), expected, "{command:?}");
                assert!(is_permitted || after.state.rows == store.state.rows, "{command:?}");
            }
        }
    }
}
