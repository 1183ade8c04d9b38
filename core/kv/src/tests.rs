//! Tests a store without a history against a simple model, in the oldest and the newest encoding.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_core::{Context, LogId, StateMachine};

use crate::api::{KeyValue, PutRequest};
use crate::command::legacy;
use crate::{
    Condition, Document, KEY_BYTES_MAX, Kv, KvCommand, KvError, KvOutcome, KvResponse, Listing, PutCommand,
    V0_DOCUMENTS, V4_WORK_BUDGET, V5_ONE_PUT_ENCODING, keeps_history, revision, stored,
};

type Map = BTreeMap<Bytes, Bytes>;

const VERSIONS: [u32; 3] = [V0_DOCUMENTS, V4_WORK_BUDGET, V5_ONE_PUT_ENCODING];

fn put(key: &[u8], json: &str, condition: Option<Condition>) -> KvCommand {
    let document = Document::parse(&json.to_owned().into()).expect("a JSON document");
    KvCommand::Put(PutCommand::document(key.to_vec().into(), document, condition))
}

fn delete(key: &[u8], condition: Option<Condition>) -> KvCommand {
    KvCommand::Delete { key: key.to_vec().into(), condition }
}

fn apply(state: &mut Map, version: u32, command: &Bytes) -> KvResponse {
    let response = Kv.apply(&Context::new(LogId::default()).as_version(version), command, state);
    KvResponse::decode(&response).expect("a response")
}

fn execute(state: &mut Map, version: u32, command: &KvCommand) -> KvResponse {
    apply(state, version, &command.encode_for(version))
}

/// Keys from a small alphabet, so that they collide, are prefixes of each other, and touch both ends of the byte range.
fn keys() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(prop::sample::select(vec![0u8, b'/', b'a', 0xfe, 0xff]), 1..4)
}

#[derive(Clone, Debug)]
enum Op {
    Put(Vec<u8>, u64, Option<Condition>),
    Delete(Vec<u8>, Option<Condition>),
    Garbage(Vec<u8>),
}

/// Small revisions, so that some equal a key's `mod_revision`.
fn conditions() -> impl Strategy<Value = Option<Condition>> {
    let revisions = || prop::collection::vec(0u64..20, 0..4);
    prop::option::of(prop_oneof![
        Just(Condition::Present),
        Just(Condition::Absent),
        revisions().prop_map(Condition::ChangedAt),
        revisions().prop_map(Condition::NotChangedAt),
    ])
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let op = prop_oneof![
        4 => (keys(), any::<u64>(), conditions()).prop_map(|(key, n, condition)| Op::Put(key, n, condition)),
        3 => (keys(), conditions()).prop_map(|(key, condition)| Op::Delete(key, condition)),
        1 => prop::collection::vec(any::<u8>(), 0..40).prop_map(Op::Garbage),
    ];
    prop::collection::vec(op, 0..60)
}

#[derive(Default)]
struct Model {
    revision: u64,
    keys: BTreeMap<Vec<u8>, KeyValue>,
}

impl Model {
    fn apply(&mut self, op: &Op) -> Result<KvOutcome, KvError> {
        if let Op::Put(key, _, Some(condition)) | Op::Delete(key, Some(condition)) = op {
            let mod_revision = self.keys.get(key).map(|kv| kv.mod_revision.unsigned_abs());
            if !condition.holds(mod_revision) {
                return Ok(KvOutcome::ConditionFailed { mod_revision });
            }
        }
        match op {
            Op::Put(key, n, _) => {
                self.revision += 1;
                let now = self.revision.cast_signed();
                let new = KeyValue { key: key.clone().into(), create_revision: now, ..KeyValue::default() };
                let kv = self.keys.entry(key.clone()).or_insert(new);
                kv.value = n.to_string().into();
                kv.mod_revision = now;
                kv.version += 1;
                let [create_revision, version] = [kv.create_revision, kv.version].map(i64::unsigned_abs);
                Ok(KvOutcome::Put { create_revision, version, prev_kv: None })
            }
            Op::Delete(key, _) => {
                let deleted = self.keys.remove(key).is_some();
                self.revision += u64::from(deleted);
                Ok(KvOutcome::Delete { deleted })
            }
            Op::Garbage(_) => Err(KvError::InvalidCommand),
        }
    }
}

proptest! {
    #[test]
    fn commands_match_the_model(
        (ops, version) in (ops(), prop::sample::select(&VERSIONS[..])),
        (prefix, after, items_max) in (prop_oneof![Just(vec![]), keys()], prop::option::of(keys()), 1usize..6),
    ) {
        let mut state = Map::default();
        let mut model = Model::default();
        for op in &ops {
            let before = state.clone();
            let response = match op {
                Op::Put(key, n, when) => execute(&mut state, version, &put(key, &n.to_string(), when.clone())),
                Op::Delete(key, when) => execute(&mut state, version, &delete(key, when.clone())),
                // Idempotent, signed and auth commands have other responses.
                Op::Garbage(bytes) if version > 0 && matches!(bytes[..], [0x7a | 0xa2 | 0xaa, ..]) => continue,
                Op::Garbage(bytes) if KvCommand::decode_in(version, &bytes.clone().into()).is_ok() => continue,
                Op::Garbage(bytes) => apply(&mut state, version, &bytes.clone().into()),
            };
            let outcome = model.apply(op);
            if matches!(outcome, Err(_) | Ok(KvOutcome::ConditionFailed { .. })) {
                prop_assert_eq!(&state, &before);
            }
            prop_assert_eq!(response, KvResponse { revision: model.revision, outcome });
            prop_assert_eq!(revision(&state), model.revision);
        }
        prop_assert!(!keeps_history(&state));
        for expected in model.keys.values() {
            let found = stored(&state, &expected.key, None).expect("a read").expect("the key exists");
            prop_assert_eq!((&found.kv, found.is_document), (expected, true));
        }
        let is_listed = |kv: &&KeyValue| kv.key.starts_with(&prefix) && Some(&kv.key[..]) > after.as_deref();
        let expected: Vec<_> = model.keys.values().filter(is_listed).cloned().collect();
        let prefix = prefix.into();
        let after = after.map(Bytes::from);
        let listing = Listing { prefix, after, items_max, bytes_max: usize::MAX, ..Listing::default() };
        let page = listing.page(&state).expect("a page");
        prop_assert_eq!(page.next.is_some(), expected.len() > items_max);
        prop_assert_eq!(&page.kvs[..], &expected[..expected.len().min(items_max)]);
    }

    #[test]
    fn commands_and_responses_round_trip(
        (key, n, condition) in (keys(), any::<i64>(), conditions()),
        (revision, mod_revision, create_revision, version) in any::<(u64, Option<u64>, u64, u64)>(),
        (deleted, reason) in any::<(bool, String)>(),
    ) {
        for command in [put(&key, &n.to_string(), condition.clone()), delete(&key, condition)] {
            for version in VERSIONS {
                prop_assert_eq!(KvCommand::decode(&command.encode_for(version)), Ok(command.clone()));
            }
        }
        let put = KvOutcome::Put { create_revision, version, prev_kv: None };
        let outcomes = [put, KvOutcome::Delete { deleted }, KvOutcome::ConditionFailed { mod_revision }];
        for outcome in outcomes.map(Ok).into_iter().chain([Err(KvError::NoSpace), Err(KvError::Corrupt)]) {
            let response = KvResponse { revision, outcome };
            for bytes in [response.clone().encode(), legacy::encode_response(response.clone())] {
                prop_assert_eq!(KvResponse::decode(&bytes), Ok(response.clone()));
            }
        }
        prop_assert_eq!(legacy::decode_response_v0(&legacy::invalid(revision, &reason)), Ok((revision, Err(reason))));
    }

    #[test]
    fn decoding_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let bytes = Bytes::from(bytes);
        let _ = (KvResponse::decode(&bytes), KvCommand::decode(&bytes));
        if let Ok(command) = KvCommand::decode_in(0, &bytes) {
            prop_assert_eq!(command.encode_for(0).len(), bytes.len());
        }
    }
}

/// Released tags and layouts do not change.
#[test]
fn encodings_are_fixed() {
    let put = put(b"k", "1", None).encode_for(0);
    assert_eq!(&put[..], b"\x0a\x06\x0a\x01k\x12\x011");
    assert_eq!(&delete(b"k", None).encode_for(0)[..], b"\x12\x03\x0a\x01k");
    for (condition, encoded) in [
        (Condition::Present, &b"\x0a\x00"[..]),
        (Condition::Absent, b"\x12\x00"),
        (Condition::ChangedAt(vec![1, 200]), b"\x1a\x05\x0a\x03\x01\xc8\x01"),
        (Condition::NotChangedAt(vec![1]), b"\x22\x03\x0a\x01\x01"),
    ] {
        let len = u8::try_from(encoded.len()).expect("short");
        assert_eq!(
            delete(b"k", Some(condition)).encode_for(0),
            [&b"\x12\x03\x0a\x01k\x1a"[..], &[len], encoded].concat()
        );
    }
    let mut state = Map::default();
    assert_eq!(&Kv.apply(&Context::new(LogId::default()), &put, &mut state)[..], b"\x08\x01\x12\x04\x08\x01\x10\x01");
    let record = [&1u64.to_le_bytes()[..], &1u64.to_le_bytes(), &1u64.to_le_bytes(), b"1"].concat();
    let expected = BTreeMap::from([
        (Bytes::from_static(b"kk"), Bytes::from(record)),
        (Bytes::from_static(b"mrevision"), Bytes::copy_from_slice(&1u64.to_le_bytes())),
    ]);
    assert_eq!(state, expected);
}

#[test]
fn an_invalid_command_changes_nothing() {
    for version in VERSIONS {
        let mut state = Map::default();
        let valid = put(b"a", "1", None).encode_for(version);
        apply(&mut state, version, &valid);
        let before = state.clone();
        // An unknown field, a duplicate, an empty condition, an unknown condition.
        let suffixes = [&b"\x78\x01"[..], &valid, b"\x1a\x00", b"\x1a\x02\x2a\x00"];
        let malformed = suffixes.map(|suffix| Bytes::from([&valid[..], suffix].concat()));
        for bytes in malformed.into_iter().chain([Bytes::from_static(b"\xff"), Bytes::new()]) {
            let expected = KvResponse { revision: 1, outcome: Err(KvError::InvalidCommand) };
            assert_eq!(apply(&mut state, version, &bytes), expected, "{bytes:?}");
        }
        let too_long = delete(&[b'a'; KEY_BYTES_MAX + 1], None);
        for (command, error) in [(too_long, KvError::KeyTooLong), (put(b"", "1", None), KvError::EmptyKey)] {
            let outcome = Err(if version < V5_ONE_PUT_ENCODING { KvError::InvalidCommand } else { error });
            assert_eq!(execute(&mut state, version, &command), KvResponse { revision: 1, outcome });
        }
        assert_eq!(state, before);
    }
}

#[test]
fn a_key_of_the_maximum_length_is_accepted() {
    for version in VERSIONS {
        let mut state = Map::default();
        let key = Bytes::from(vec![0xff; KEY_BYTES_MAX]);
        execute(&mut state, version, &put(&key, "1", None));
        assert!(stored(&state, &key, None).expect("a read").is_some());
        let listing = Listing { prefix: key, items_max: 1, ..Listing::default() };
        assert_eq!(listing.page(&state).expect("a page").kvs.len(), 1);
    }
}

#[test]
fn a_corrupt_revision_counter_rejects_writes() {
    let before = Map::from([("mrevision".into(), "short".into())]);
    for version in VERSIONS {
        let mut state = before.clone();
        assert_eq!(execute(&mut state, version, &put(b"a", "1", None)).outcome, Err(KvError::InvalidCommand));
        assert_eq!(state, before);
    }
}

#[test]
fn a_page_ends_at_the_byte_limit() {
    let mut state = Map::default();
    for key in [b"a", b"b", b"c"] {
        execute(&mut state, V5_ONE_PUT_ENCODING, &put(key, "\"0123456789\"", None));
    }
    let listing = Listing { items_max: 10, bytes_max: 40, ..Listing::default() };
    let page = listing.page(&state).expect("a page");
    assert_eq!((page.kvs.len(), page.next.as_deref()), (2, Some(&b"b"[..])));
    let rest = Listing { after: page.next, ..listing }.page(&state).expect("a page");
    assert_eq!((rest.kvs.len(), rest.next), (1, None));
}

#[test]
fn values_that_are_not_json_are_read_as_base64_documents() {
    let mut state = Map::default();
    for (value, json) in
        [("{\"a\": 1}", "{\"a\": 1}"), (" 1", r#"{"base64":"IDE="}"#), ("k8s\0", r#"{"base64":"azhzAA=="}"#)]
    {
        let request = PutRequest { key: "a".into(), value: value.into(), ..PutRequest::default() };
        execute(&mut state, V5_ONE_PUT_ENCODING, &KvCommand::Put(request.into()));
        assert_eq!(stored(&state, &"a".into(), None).expect("a read").expect("the key exists").into_json(), json);
    }
}
