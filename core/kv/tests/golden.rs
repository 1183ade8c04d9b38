//! Golden tests of the released formats of commands, responses and the state; see `core/tests/golden`.

#![allow(deprecated, reason = "the released bytes are checked through the released types")]
#![expect(clippy::disallowed_methods, reason = "a test may read its files; what it tests may not")]

#[path = "../../tests/golden/files.rs"]
mod files;

use std::collections::BTreeMap;

use bytes::Bytes;
use files::golden;
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::access::{Barred, Caller, Edit, Edited, Pair, Password, Permission, Proof, RolePermission};
use quorate_kv::api::{DeleteRangeRequest, PutRequest, Request, RequestOp, TxnRequest};
use quorate_kv::{
    Action, Alarm, Answer, Command, Condition, Document, KeyValue, Kv, LastBackup, Once, Outcome, Page, Put, Reply,
    Response, Roll, Scan, Seat, Settings,
};

/// All rows, each with the lengths of its key and its value.
fn dump(state: &BTreeMap<Bytes, Bytes>) -> Vec<u8> {
    let len = |bytes: &Bytes| (bytes.len() as u32).to_le_bytes();
    state.iter().flat_map(|(key, value)| [&len(key)[..], key, &len(value), value].concat()).collect()
}

/// Commands stay in the log, and their effects in the state, across upgrades, so binaries of different versions must
/// apply them alike.
#[test]
fn key_value_machine() {
    let document = Document::parse(&Bytes::from_static(br#"{"max": 9007199254740993}"#)).expect("JSON");
    let limits = Bytes::from_static(b"limits");
    let put = Command::Put { key: limits.clone(), document: document.clone(), condition: None };
    let delete = Command::Delete { key: Bytes::from_static(b"gone"), condition: None };
    let put_if = Command::Put { key: limits.clone(), document, condition: Some(Condition::Absent) };
    let delete_if = Command::Delete { key: limits, condition: Some(Condition::ChangedAt(vec![2, 300])) };
    let commands = [("put", put), ("delete", delete), ("put-if", put_if), ("delete-if", delete_if)];
    let mut state = BTreeMap::new();
    for (index, (name, command)) in commands.into_iter().enumerate() {
        let stored = golden(&format!("kv-command-{name}-v1"), &command.encode());
        assert_eq!(Command::decode(&stored).as_ref(), Ok(&command));
        let response = Kv.apply(&Context::new(LogId::new(1, index as u64)), &stored, &mut state);
        let stored = golden(&format!("kv-response-{name}-v1"), &response);
        let outcome = Response::decode(&stored).expect("a valid response").outcome;
        assert!(!matches!(outcome, Outcome::Invalid { .. }), "{outcome:?}");
    }
    golden("kv-state-v1", &dump(&state));
    assert_eq!(quorate_kv::get(&state, b"limits").map(|kv| kv.mod_revision), Some(1));
}

/// Machine version 1. The final state has every kind of row.
#[test]
fn key_value_machine_with_a_history() {
    let put = |key: &'static str, lease| {
        let value = Bytes::from_static(b"\0");
        let put = PutRequest { key: key.into(), value, lease, prev_kv: true, ..PutRequest::default() };
        RequestOp::from(Request::Put(put))
    };
    let delete = RequestOp::from(Request::DeleteRange(DeleteRangeRequest { key: "b".into(), ..Default::default() }));
    let txn = |success| Action::Txn(TxnRequest { success, ..TxnRequest::default() });
    let actions = [
        ("begin", Action::Begin { cluster: 7 }),
        ("grant", Action::Grant { id: 7, ttl_s: 60 }),
        ("txn", txn(vec![put("a", 7), put("b", 0)])),
        ("delete", txn(vec![delete])),
        ("renew", Action::Renew { ids: vec![7, 8] }),
        ("compact", Action::Compact { revision: 2 }),
        ("revoke", Action::Revoke { id: 8 }),
    ];
    let mut state = BTreeMap::new();
    for (index, (name, action)) in actions.into_iter().enumerate() {
        let stored = golden(&format!("kv-action-{name}-v1"), &action.encode());
        assert_eq!(Action::decode(&stored), Ok(action));
        let response = Kv.apply(&Context::new(LogId::new(1, index as u64)).as_version(1), &stored, &mut state);
        Answer::decode(&golden(&format!("kv-answer-{name}-v1"), &response)).expect("a valid response");
    }
    golden("kv-state-with-history-v1", &dump(&state));
    assert_eq!(quorate_kv::revision(&state), 3);
}

/// The additions of version 2.
#[test]
fn key_value_machine_with_settings_and_a_member_registry() {
    let peer_urls = vec!["http://a:1".to_owned()];
    let seen_at = vec!["a:1".to_owned()];
    let slot = Seat {
        id: 1,
        peer_urls,
        is_learner: true,
        node: 2,
        is_taken: true,
        not_for: vec![3],
        seen_at,
        is_cancelled: false,
    };
    let put = Request::Put(PutRequest { key: "a".into(), ..PutRequest::default() });
    let actions = [
        ("compact", Action::Compact { revision: 1 }),
        ("configure", Action::Configure(Settings::new(1 << 30, 256))),
        ("txn", Action::Txn(TxnRequest { success: vec![put.into()], ..TxnRequest::default() })),
        ("enrol", Action::Enrol(Roll { edition: 1, seats: vec![slot], alarms: vec![Alarm { member: 1, kind: 1 }] })),
    ];
    let mut state = BTreeMap::new();
    for (name, action) in actions {
        let stored = golden(&format!("kv-action-{name}-v2"), &action.encode());
        assert_eq!(Action::decode(&stored), Ok(action));
        Kv.apply(&Context::new(LogId::new(1, 1)).as_version(2), &stored, &mut state);
    }
    golden("kv-state-with-a-roll-v2", &dump(&state));
}

/// A backup record is one row: it starts no history, and the revision stays.
#[test]
fn key_value_machine_with_a_backup() {
    let backup = |time_s, revision| LastBackup { time_s, revision, node: "n1".to_owned() };
    let stored = golden("kv-action-note-backup-v2", &Action::NoteBackup(backup(1_800_000_000, 7)).encode());
    let mut state = BTreeMap::new();
    let context = |version| Context::new(LogId::new(1, 1)).as_version(version);
    Kv.apply(&context(1), &stored, &mut state);
    assert!(state.is_empty());
    let response = Answer::decode(&Kv.apply(&context(2), &stored, &mut state)).expect("a valid response");
    assert_eq!((response.revision, response.outcome.is_ok(), state.len()), (0, true, 1));
    golden("kv-state-with-a-backup-v2", &dump(&state));
    for (next, noted) in [(backup(1_900_000_000, 6), backup(1_800_000_000, 7)), (backup(5, 7), backup(5, 7))] {
        Kv.apply(&context(2), &Action::NoteBackup(next).encode(), &mut state);
        assert_eq!(LastBackup::read(&state), Some(noted));
    }
}

/// Idempotent writes, with every kind of response that a small state can give.
#[test]
fn key_value_machine_with_idempotency_records() {
    let put = Put { key: "a".into(), value: "\0".into(), condition: Some(Condition::Absent), lease: 7, ttl_s: 60 };
    let write = golden("kv-action-put-v2", &Action::Put(put.clone()).encode());
    assert_eq!(Action::decode(&write), Ok(Action::Put(put)));
    let first = Once { key: "name".into(), fingerprint: "one".into(), choice: 7, write };
    assert_eq!(Once::from_command(&golden("kv-once-v2", &first.clone().into_command())).as_ref(), Ok(&first));
    let copies = [
        ("first", first.clone()),
        ("repeated", Once { choice: 8, ..first.clone() }),
        ("reused", Once { fingerprint: "two".into(), ..first.clone() }),
        ("missed", Once { key: "other".into(), ..first }),
    ];
    let mut state = BTreeMap::new();
    let context = Context::new(LogId::new(1, 1)).as_version(2).at(std::time::Duration::from_secs(1));
    for (name, request) in copies {
        let reply = Kv.apply(&context, &request.into_command(), &mut state);
        Reply::from_response(&golden(&format!("kv-reply-{name}-v2"), &reply)).expect("a valid response");
    }
    golden("kv-state-with-receipts-v2", &dump(&state));
}

/// The additions of version 3: every auth command, every kind of caller, and both kinds of error.
#[test]
fn key_value_machine_with_users() {
    let password = |name: &str| Password { name: name.to_owned(), hash: "h".to_owned(), secret: "s".into() };
    let pair = |role: &str| Pair { user: "ann".to_owned(), role: role.to_owned() };
    let permission = |key: &'static str| RolePermission {
        role: "app".to_owned(),
        permission: Some(Permission { access: 2, key: key.into(), range_end: "z".into() }),
    };
    let root = |proof| Caller::User { name: "root".to_owned(), proof };
    let edits = [
        (Caller::Anonymous, Edit::BeginWithRoot(password("root"))),
        (Caller::Anonymous, Edit::Require(false)),
        (root(Proof::Token(1)), Edit::AddUser(password("ann"))),
        (root(Proof::Password(1)), Edit::AddRole("app".to_owned())),
        (root(Proof::Certificate(())), Edit::GrantRole(pair("app"))),
        (Caller::Node, Edit::GrantPermission(permission("a"))),
        (Caller::Node, Edit::RevokePermission(permission("b"))),
        (Caller::Node, Edit::RevokeRole(pair("other"))),
        (Caller::Node, Edit::DeleteRole("other".to_owned())),
        (Caller::Node, Edit::DeleteUser("root".to_owned())),
        (Caller::Node, Edit::SetPassword(password("ann"))),
        (Caller::Node, Edit::EndTokens(password("ann"))),
        (Caller::Node, Edit::ResetRoot(password("root"))),
        (root(Proof::Token(1)), Edit::Nothing(())),
    ];
    let mut state = BTreeMap::new();
    let mut commands = Vec::new();
    let mut responses = Vec::new();
    for (caller, edit) in edits {
        let command = caller.sign(edit.into_command());
        let response = Kv.apply(&Context::new(LogId::new(1, 1)).as_version(3), &command, &mut state);
        assert_ne!(Barred::from_response(&response).is_some(), Edited::from_response(&response).is_ok());
        commands.extend(command);
        responses.extend(response);
    }
    golden("kv-edits-v3", &commands);
    golden("kv-edited-v3", &responses);
    golden("kv-state-with-users-v3", &dump(&state));
}

#[test]
fn released_get_and_list_return_json_documents_in_pages() {
    let mut state = BTreeMap::new();
    let context = Context::new(LogId::new(1, 1)).as_version(2);
    for key in ["a", "b/1", "b/1", "b/2"] {
        let document = Document::parse(&" [1] ".into()).expect("JSON");
        Kv.apply(&context, &Command::Put { key: key.into(), document, condition: None }.encode(), &mut state);
    }
    let binary = Put { key: "b/3".into(), value: "\0".into(), condition: None, lease: 0, ttl_s: 0 };
    Kv.apply(&context, &Action::Put(binary).encode(), &mut state);

    let item = |key: &'static str, value: &'static str, create_revision, mod_revision, version| KeyValue {
        key: key.into(),
        value: value.into(),
        create_revision,
        mod_revision,
        version,
    };
    let items =
        [item("b/1", "[1]", 2, 3, 2), item("b/2", "[1]", 4, 4, 1), item("b/3", r#"{"base64":"AA=="}"#, 5, 5, 1)];
    for item in &items {
        assert_eq!(quorate_kv::get(&state, &item.key).as_ref(), Some(item));
    }
    assert_eq!([&b"b"[..], b""].map(|key| quorate_kv::get(&state, key)), [None, None]);

    let all = Scan { prefix: b"b/", after: None, items_max: 3, bytes_max: usize::MAX };
    for (scan, expected, more) in [
        (all, 0..3, false),
        (Scan { after: Some(b"0"), ..all }, 0..3, false),
        (Scan { after: Some(b"b/1"), ..all }, 1..3, false),
        (Scan { after: Some(b"c"), ..all }, 0..0, false),
        (Scan { items_max: 2, ..all }, 0..2, true),
        (Scan { items_max: 0, ..all }, 0..0, true),
        (Scan { items_max: 0, prefix: b"c", ..all }, 0..0, false),
        // An item counts as its key, its value and 25 bytes.
        (Scan { bytes_max: 30, ..all }, 0..1, true),
        (Scan { bytes_max: 31, ..all }, 0..2, true),
    ] {
        assert_eq!(quorate_kv::list(&state, scan), Page { items: items[expected].to_vec(), more }, "{scan:?}");
    }
}
