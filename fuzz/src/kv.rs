//! Commands, responses and documents of the key-value machine.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::{self as kv, Command, Condition, Document, Kv, Outcome, Response, Scan};

use super::input::Input;

type Map = BTreeMap<Bytes, Bytes>;

/// Runs the decoders of commands, responses and documents, and the machine itself with arbitrary commands. Nothing
/// panics, what decodes survives encoding, a document is kept to the byte, and revisions count the writes.
pub fn kv_command(data: &[u8]) {
    let whole = Bytes::copy_from_slice(data);
    if let Ok(command) = Command::decode(&whole) {
        assert_eq!(Command::decode(&command.encode()), Ok(command));
    }
    if let Ok(response) = Response::decode(&whole) {
        assert_eq!(Response::decode(&response.encode()), Ok(response));
    }
    if let Ok(document) = Document::parse(&whole) {
        let bytes = document.bytes();
        assert_eq!(bytes, data.trim_ascii());
        assert_eq!(Document::parse(&bytes), Ok(document));
    }
    let mut input = Input(data);
    let mut state = Map::default();
    while !input.is_empty() {
        apply(&mut input, &mut state);
    }
    edits(data);
    let prefix = &data[..data.len().min(2)];
    let scan = Scan { prefix, after: data.get(1..3), items_max: 3, bytes_max: 100 };
    let page = kv::list(&state, scan);
    assert!(page.items.len() <= 3 && page.items.iter().all(|item| item.key.starts_with(prefix)));
}

/// A condition; `None` for most kinds.
fn condition(kind: u8, input: &mut Input<'_>) -> Option<Condition> {
    match kind % 8 {
        1 => Some(Condition::Absent),
        2 => Some(Condition::Present),
        3 => Some(Condition::ChangedAt(vec![input.u8().into()])),
        4 => Some(Condition::NotChangedAt(vec![input.u8().into(), input.u8().into()])),
        _ => None,
    }
}

fn holds(condition: Option<Condition>, mod_revision: Option<u64>) -> bool {
    condition.is_none_or(|condition| condition.holds(mod_revision))
}

fn mod_revision(state: &Map, key: &[u8]) -> Option<u64> {
    kv::get(state, key).map(|item| item.mod_revision)
}

fn apply(input: &mut Input<'_>, state: &mut Map) {
    let (kind, key_len, len) = (input.u8(), usize::from(input.u8() % 8), usize::from(input.u8()));
    let command = match (kind % 4, Document::parse(&Bytes::copy_from_slice(input.bytes(len)))) {
        (0, Ok(document)) => {
            let key = Bytes::copy_from_slice(input.bytes(key_len));
            Command::Put { key, document, condition: condition(kind / 4, input) }.encode()
        }
        (1, _) => {
            let key = Bytes::copy_from_slice(input.bytes(key_len));
            Command::Delete { key, condition: condition(kind / 4, input) }.encode()
        }
        _ => Bytes::copy_from_slice(input.bytes(len)),
    };
    let before = state.clone();
    let mut replica = state.clone();
    let answer = Kv.apply(&Context::new(LogId::default()), &command, state);
    assert_eq!(
        (Kv.apply(&Context::new(LogId::default()), &command, &mut replica), &replica),
        (answer.clone(), &*state)
    );
    let response = Response::decode(&answer).expect("the machine answers with a response");
    let writes = match (response.outcome, Command::decode(&command)) {
        (Outcome::Put { create_revision, version }, Ok(Command::Put { key, document, condition })) => {
            assert!(holds(condition, mod_revision(&before, &key)));
            let item = kv::get(state, &key).expect("it was put");
            assert_eq!((item.value, item.mod_revision), (document.into_bytes(), response.revision));
            assert_eq!((item.create_revision, item.version), (create_revision, version));
            1
        }
        (Outcome::Delete { deleted }, Ok(Command::Delete { key, condition })) => {
            assert!(holds(condition, mod_revision(&before, &key)));
            assert!(kv::get(state, &key).is_none() && deleted == kv::get(&before, &key).is_some());
            u64::from(deleted)
        }
        (Outcome::Missed { mod_revision: present }, Ok(command)) => {
            assert_eq!((&*state, present), (&before, mod_revision(&before, command.key())));
            assert!(!holds(command.condition().cloned(), present));
            0
        }
        (Outcome::Invalid { .. }, _) => {
            assert_eq!(*state, before);
            0
        }
        other => panic!("the answer is to another command: {other:?}"),
    };
    assert_eq!(response.revision, kv::revision(&before) + writes);
    assert_eq!(response.revision, kv::revision(state));
}

/// Signed commands and edits: nothing panics, and what is barred changes nothing.
fn edits(data: &[u8]) {
    let (mut input, mut state) = (Input(data), Map::default());
    while !input.is_empty() {
        let (tag, len) = (if input.u8().is_multiple_of(2) { 0xa2 } else { 0xaa }, usize::from(input.u8() % 32));
        let message = input.bytes(len);
        let (command, before) = (Bytes::from([&[tag, 1, message.len() as u8], message].concat()), state.clone());
        let answer = Kv.apply(&Context::new(LogId::default()).as_version(kv::auth::VERSION), &command, &mut state);
        assert!(kv::auth::PermissionError::from_response(&answer).is_none() || state == before);
    }
}
