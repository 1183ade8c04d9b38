//! Commands, responses and documents of the key-value machine.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::api::KeyValue;
use quorate_kv::{
    self as kv, Condition, Document, Kv, KvCommand, KvOutcome, KvResponse, Listing, PutCommand, V5_ONE_PUT_ENCODING,
};

use super::input::Input;

type Map = BTreeMap<Bytes, Bytes>;

/// Fuzzes the decoders of commands, responses and documents, and the state machine with arbitrary commands. Nothing
/// panics, decoded values round-trip, documents are stored verbatim, and revisions count the writes.
pub fn kv_command(data: &[u8]) {
    let whole = Bytes::copy_from_slice(data);
    if let Ok(command) = KvCommand::decode(&whole) {
        if command.version() == 0 {
            assert_eq!(KvCommand::decode(&command.encode_for(0)).as_ref(), Ok(&command));
        }
        assert_eq!(KvCommand::decode(&command.encode()), Ok(command));
    }
    if let Ok(response) = KvResponse::decode(&whole) {
        assert_eq!(KvResponse::decode(&response.clone().encode()), Ok(response));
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
    auth_commands(data);
    let prefix = whole.slice(..data.len().min(2));
    let after = data.get(1..3).map(Bytes::copy_from_slice);
    let listing = Listing { prefix, after, items_max: 3, bytes_max: 100, ..Listing::default() };
    let page = listing.page(&state).expect("the current revision is readable");
    assert!(page.kvs.len() <= 3 && page.kvs.iter().all(|item| item.key.starts_with(&listing.prefix)));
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

fn get(state: &Map, key: &Bytes) -> Option<KeyValue> {
    kv::stored(state, key, None).expect("the current revision is readable").map(|stored| stored.kv)
}

fn apply(input: &mut Input<'_>, state: &mut Map) {
    let kind = input.u8();
    let key_len = usize::from(input.u8() % 8);
    let len = usize::from(input.u8());
    let bytes = match (kind % 4, Document::parse(&Bytes::copy_from_slice(input.bytes(len)))) {
        (0, Ok(document)) => {
            let key = Bytes::copy_from_slice(input.bytes(key_len));
            KvCommand::Put(PutCommand::document(key, document, condition(kind / 4, input))).encode_for(0)
        }
        (1, _) => {
            let key = Bytes::copy_from_slice(input.bytes(key_len));
            KvCommand::Delete { key, condition: condition(kind / 4, input) }.encode_for(0)
        }
        _ => Bytes::copy_from_slice(input.bytes(len)),
    };
    let before = state.clone();
    let mut replica = state.clone();
    let context = Context::new(LogId::default());
    let response = Kv.apply(&context, &bytes, state);
    assert_eq!((Kv.apply(&context, &bytes, &mut replica), &replica), (response.clone(), &*state));
    let response = KvResponse::decode(&response).expect("a response");
    assert_eq!(response.revision, kv::revision(state));
    let Ok(outcome) = &response.outcome else { return assert_eq!(*state, before) };

    let command = KvCommand::decode(&bytes).expect("the command was applied");
    let writes = check_outcome(&command, outcome, &before, state);
    assert_eq!(response.revision, kv::revision(&before) + writes);

    // The newest encoding has the same effect.
    let mut upgraded = before;
    let unified = Kv.apply(&context.as_version(V5_ONE_PUT_ENCODING), &command.encode(), &mut upgraded);
    assert_eq!((KvResponse::decode_for(&command, &unified), &upgraded), (Ok(response), &*state));
}

/// Returns the number of revisions that the command must have created.
fn check_outcome(command: &KvCommand, outcome: &KvOutcome, before: &Map, after: &Map) -> u64 {
    let (key, condition) = match command {
        KvCommand::Put(put) => (&put.request.key, &put.condition),
        KvCommand::Delete { key, condition } => (key, condition),
        other => panic!("version 0 has applied {other:?}"),
    };
    let previous = get(before, key).map(|item| item.mod_revision.unsigned_abs());
    let holds = condition.as_ref().is_none_or(|condition| condition.holds(previous));
    match (outcome, command) {
        (KvOutcome::Put { create_revision, version, prev_kv: None }, KvCommand::Put(put)) if holds => {
            let item = get(after, key).expect("the key exists");
            let numbers = [item.create_revision, item.mod_revision, item.version].map(i64::unsigned_abs);
            assert_eq!((&item.value, numbers), (&put.request.value, [*create_revision, kv::revision(after), *version]));
            1
        }
        (KvOutcome::Delete { deleted }, KvCommand::Delete { .. }) if holds => {
            assert!(get(after, key).is_none() && *deleted == previous.is_some());
            u64::from(*deleted)
        }
        (KvOutcome::ConditionFailed { mod_revision }, _) if !holds => {
            assert_eq!((after, *mod_revision), (before, previous));
            0
        }
        other => panic!("the outcome does not match the command: {other:?}"),
    }
}

/// Signed commands and auth commands: nothing panics, and an unauthorized command changes nothing.
fn auth_commands(data: &[u8]) {
    let mut input = Input(data);
    let mut state = Map::default();
    while !input.is_empty() {
        let tag = if input.u8().is_multiple_of(2) { 0xa2 } else { 0xaa };
        let len = usize::from(input.u8() % 32);
        let message = input.bytes(len);
        let command = Bytes::from([&[tag, 1, message.len() as u8], message].concat());
        let before = state.clone();
        let response = Kv.apply(&Context::new(LogId::default()).as_version(kv::V3_AUTH), &command, &mut state);
        assert!(kv::auth::PermissionError::from_response(&response).is_none() || state == before);
    }
}
