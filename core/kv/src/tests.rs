//! Compares the machine with a simple model.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use quorate_core::{Context, LogId};

use super::*;

type Map = BTreeMap<Bytes, Bytes>;

fn document(text: &str) -> Document {
    Document::parse(&Bytes::copy_from_slice(text.as_bytes())).expect("a JSON document")
}

fn apply(state: &mut Map, command: &Bytes) -> Response {
    Response::decode(&Kv.apply(&Context::new(LogId::default()), command, state))
        .expect("the machine answers with a response")
}

/// Keys made of few different bytes, so that they collide, are prefixes of each other, and touch both ends of the byte range.
fn keys() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(prop::sample::select(vec![0u8, b'/', b'a', 0xfe, 0xff]), 1..4)
}

#[derive(Clone, Debug)]
enum Op {
    Put(Vec<u8>, u64, Option<Condition>),
    Delete(Vec<u8>, Option<Condition>),
    Garbage(Vec<u8>),
}

/// Revisions of a short history, so that some are the last to have changed a key.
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
    fn apply(&mut self, op: &Op) -> Outcome {
        if let Op::Put(key, _, Some(condition)) | Op::Delete(key, Some(condition)) = op {
            let mod_revision = self.keys.get(key).map(|kv| kv.mod_revision);
            if !condition.holds(mod_revision) {
                return Outcome::Missed { mod_revision };
            }
        }
        match op {
            Op::Put(key, n, _) => {
                self.revision += 1;
                let kv = self.keys.entry(key.clone()).or_insert_with(|| KeyValue {
                    key: key.clone().into(),
                    value: Bytes::new(),
                    create_revision: self.revision,
                    mod_revision: 0,
                    version: 0,
                });
                kv.value = n.to_string().into();
                kv.mod_revision = self.revision;
                kv.version += 1;
                Outcome::Put { create_revision: kv.create_revision, version: kv.version }
            }
            Op::Delete(key, _) => {
                let deleted = self.keys.remove(key).is_some();
                self.revision += u64::from(deleted);
                Outcome::Delete { deleted }
            }
            Op::Garbage(_) => Outcome::Invalid { reason: String::new() },
        }
    }
}

proptest! {
    #[test]
    fn commands_match_the_model(ops in ops(), prefix in prop_oneof![Just(vec![]), keys()],
                            after in prop::option::of(keys()), items_max in 1usize..6) {
        let (mut state, mut model) = (Map::default(), Model::default());
        for op in &ops {
            let before = state.clone();
            let bytes = match op {
                Op::Put(key, n, condition) => {
                    let (key, condition) = (key.clone().into(), condition.clone());
                    Command::Put { key, document: document(&n.to_string()), condition }.encode()
                }
                Op::Delete(key, condition) => {
                    Command::Delete { key: key.clone().into(), condition: condition.clone() }.encode()
                }
                Op::Garbage(bytes) => bytes.clone().into(),
            };
            if matches!(op, Op::Garbage(_)) && Command::decode(&bytes).is_ok() {
                continue;
            }
            let response = apply(&mut state, &bytes);
            let expected = model.apply(op);
            prop_assert_eq!(response.revision, model.revision);
            match (&response.outcome, &expected) {
                (Outcome::Invalid { .. }, Outcome::Invalid { .. }) => prop_assert_eq!(&state, &before),
                (got, expected) => {
                    prop_assert_eq!(got, expected);
                    let missed = matches!(got, Outcome::Missed { .. });
                    prop_assert!(!missed || state == before);
                }
            }
            prop_assert_eq!(revision(&state), model.revision);
        }
        for (key, expected) in &model.keys {
            prop_assert_eq!(get(&state, key), Some(expected.clone()));
        }
        let expected: Vec<_> = model.keys.values()
            .filter(|kv| kv.key.starts_with(&prefix) && after.as_ref().is_none_or(|after| kv.key[..] > after[..]))
            .cloned().collect();
        let page = list(&state, Scan { prefix: &prefix, after: after.as_deref(), items_max, bytes_max: usize::MAX });
        prop_assert_eq!(page.more, expected.len() > items_max);
        prop_assert_eq!(&page.items[..], &expected[..expected.len().min(items_max)]);
    }

    #[test]
    fn commands_and_responses_round_trip(key in keys(), n in any::<i64>(), revision in any::<u64>(),
                                                     condition in conditions(),
                                                     mod_revision in any::<Option<u64>>(),
                                                     create_revision in any::<u64>(), version in any::<u64>(),
                                                     deleted in any::<bool>(), reason in any::<String>()) {
        let document = document(&n.to_string());
        let put = Command::Put { key: key.clone().into(), document, condition: condition.clone() };
        for command in [put, Command::Delete { key: key.into(), condition }] {
            prop_assert_eq!(Command::decode(&command.encode()), Ok(command));
        }
        let put = Outcome::Put { create_revision, version };
        let missed = Outcome::Missed { mod_revision };
        for outcome in [put, Outcome::Delete { deleted }, missed, Outcome::Invalid { reason }] {
            let response = Response { revision, outcome };
            prop_assert_eq!(Response::decode(&response.encode()), Ok(response));
        }
    }

    #[test]
    fn decoding_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let bytes = Bytes::from(bytes);
        let _ = Response::decode(&bytes);
        if let Ok(command) = Command::decode(&bytes) {
            prop_assert_eq!(command.encode().len(), bytes.len());
        }
    }
}

/// Released tags and layouts do not change.
#[test]
fn encodings_are_fixed() {
    let put = Command::Put { key: Bytes::from_static(b"k"), document: document("1"), condition: None };
    assert_eq!(&put.encode()[..], b"\x0a\x06\x0a\x01k\x12\x011");
    assert_eq!(&Command::Delete { key: Bytes::from_static(b"k"), condition: None }.encode()[..], b"\x12\x03\x0a\x01k");
    for (condition, encoded) in [
        (Condition::Present, &b"\x0a\x00"[..]),
        (Condition::Absent, b"\x12\x00"),
        (Condition::ChangedAt(vec![1, 200]), b"\x1a\x05\x0a\x03\x01\xc8\x01"),
        (Condition::NotChangedAt(vec![1]), b"\x22\x03\x0a\x01\x01"),
    ] {
        let delete = Command::Delete { key: Bytes::from_static(b"k"), condition: Some(condition) }.encode();
        let len = u8::try_from(encoded.len()).expect("short");
        assert_eq!(delete, [&b"\x12\x03\x0a\x01k\x1a"[..], &[len], encoded].concat());
    }
    let mut state = Map::default();
    assert_eq!(
        &Kv.apply(&Context::new(LogId::default()), &put.encode(), &mut state)[..],
        b"\x08\x01\x12\x04\x08\x01\x10\x01"
    );
    let record = [&1u64.to_le_bytes()[..], &1u64.to_le_bytes(), &1u64.to_le_bytes(), b"1"].concat();
    let expected = BTreeMap::from([
        (Bytes::from_static(b"kk"), Bytes::from(record)),
        (Bytes::from_static(b"mrevision"), Bytes::copy_from_slice(&1u64.to_le_bytes())),
    ]);
    assert_eq!(state, expected);
}

#[test]
fn an_invalid_command_changes_nothing() {
    let mut state = Map::default();
    let put = Command::Put { key: Bytes::from_static(b"a"), document: document("1"), condition: None };
    apply(&mut state, &put.encode());
    let before = state.clone();
    let with_unknown_field = [&put.encode()[..], b"\x78\x01"].concat();
    let twice = [&put.encode()[..], &put.encode()[..]].concat();
    let empty_condition = [&put.encode()[..], b"\x1a\x00"].concat();
    let unknown_condition = [&put.encode()[..], b"\x1a\x02\x2a\x00"].concat();
    let long_key = Command::Delete { key: vec![b'a'; KEY_BYTES_MAX + 1].into(), condition: None }.encode();
    let empty_key = Command::Put { key: Bytes::new(), document: document("1"), condition: None }.encode();
    let not_canonical = [with_unknown_field, twice, empty_condition, unknown_condition, b"\xff".to_vec()];
    for bytes in not_canonical.map(Bytes::from).into_iter().chain([Bytes::new(), long_key, empty_key]) {
        let response = apply(&mut state, &bytes);
        assert_eq!(response.revision, 1);
        assert!(matches!(response.outcome, Outcome::Invalid { .. }), "{response:?}");
        assert_eq!(state, before);
    }
}

#[test]
fn a_key_of_the_maximum_length_is_accepted() {
    let mut state = Map::default();
    let key = Bytes::from(vec![0xff; KEY_BYTES_MAX]);
    apply(&mut state, &Command::Put { key: key.clone(), document: document("1"), condition: None }.encode());
    assert!(get(&state, &key).is_some());
    let scan = Scan { prefix: &key, after: None, items_max: 1, bytes_max: 0 };
    assert_eq!(list(&state, scan).items.len(), 1);
}

#[test]
fn a_corrupt_revision_counter_rejects_writes() {
    let mut state = Map::default();
    state.put(Bytes::from_static(b"mrevision"), Bytes::from_static(b"short"));
    let before = state.clone();
    let put = Command::Put { key: Bytes::from_static(b"a"), document: document("1"), condition: None };
    assert!(matches!(apply(&mut state, &put.encode()).outcome, Outcome::Invalid { .. }));
    assert_eq!(state, before);
}

#[test]
fn a_page_ends_at_the_byte_limit() {
    let mut state = Map::default();
    for key in ["a", "b", "c"] {
        let put = Command::Put { key: key.into(), document: document("\"0123456789\""), condition: None };
        apply(&mut state, &put.encode());
    }
    let scan = Scan { prefix: b"", after: None, items_max: 10, bytes_max: 40 };
    let page = list(&state, scan);
    assert_eq!((page.items.len(), page.more), (2, true));
    let rest = list(&state, Scan { after: Some(b"b"), ..scan });
    assert_eq!((rest.items.len(), rest.more), (1, false));
}

#[test]
fn values_that_are_not_json_are_read_as_base64_documents() {
    let mut state = Map::default();
    for (value, shown) in
        [(&b"{\"a\": 1}"[..], "{\"a\": 1}"), (b" 1", r#"{"base64":"IDE="}"#), (b"k8s\0", r#"{"base64":"azhzAA=="}"#)]
    {
        let put = api::PutRequest { key: "a".into(), value: Bytes::copy_from_slice(value), ..Default::default() };
        let txn = api::TxnRequest { success: vec![api::Request::Put(put).into()], ..Default::default() };
        Kv.apply(&Context::new(LogId::default()).as_version(1), &KvCommand::Txn(txn).encode(), &mut state);
        assert_eq!(get(&state, b"a").expect("it was put").value, shown);
    }
}
