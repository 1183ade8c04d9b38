//! Machine version 9: the start of the history, its size limit, and changes of single settings.

use quorate_core::Work;
use quorate_kv::auth::Caller;
use quorate_kv::{
    KvCommand, KvError, LimitsChange, MemberFlags, Retention, RetentionChange, Settings, V8_ARCHIVE_RESTORE,
    V9_COMPLETE_HISTORY, compacted, events, keeps_history, stored, usage,
};

use crate::store::{TestStore, bytes, put, put_document};

const GIB: u64 = 1 << 30;

fn delete(key: &str) -> KvCommand {
    KvCommand::Delete { key: bytes(key), condition: None }
}

fn quota(bytes: u64) -> KvCommand {
    KvCommand::ChangeLimits(LimitsChange { quota_bytes: Some(bytes), ..LimitsChange::default() })
}

fn retention(seconds: Option<u64>, bytes: Option<u64>) -> KvCommand {
    KvCommand::ChangeRetention(RetentionChange { seconds, bytes, is_initial: false })
}

fn value_at(store: &TestStore, key: &str, revision: u64) -> Option<bytes::Bytes> {
    stored(&store.state.rows, &bytes(key), Some(revision)).expect("it is readable").map(|found| found.kv.value)
}

#[test]
fn first_put_has_revision_1_and_an_event() {
    let mut store = TestStore::empty(V9_COMPLETE_HISTORY);
    store.execute(delete("a")).expect("it is applied");
    assert!(store.state.rows.is_empty(), "a write that changes nothing leaves the store empty");
    store.execute(put_document(bytes("a"), "1")).expect("it is applied");
    assert_eq!((store.revision(), compacted(&store.state.rows)), (1, 1));
    store.execute(delete("a")).expect("it is applied");
    store.execute(KvCommand::Init { cluster: 7 }).expect("it is applied");
    assert_eq!((store.revision(), value_at(&store, "a", 1)), (2, Some(bytes("1"))));
    assert_eq!(events(&store.state.rows, 1, usize::MAX).expect("none is compacted").events.len(), 2);
}

#[test]
fn first_write_after_an_upgrade_can_be_undone() {
    for mistake in [delete("a"), put_document(bytes("a"), "3")] {
        let mut store = TestStore::empty(V8_ARCHIVE_RESTORE);
        for value in ["1", "2"] {
            store.execute(put_document(bytes("a"), value)).expect("it is applied");
        }
        assert!(!keeps_history(&store.state.rows));
        store.version = V9_COMPLETE_HISTORY;
        store.execute(mistake).expect("it is applied");
        assert_eq!((store.revision(), value_at(&store, "a", 2)), (3, Some(bytes("2"))));
    }
}

#[test]
fn volume_sizes_a_history_until_it_is_bound() {
    for (is_bound, expected) in [(false, 10 * GIB), (true, GIB)] {
        let mut store = TestStore::empty(V9_COMPLETE_HISTORY);
        store.execute(put_document(bytes("a"), "1")).expect("it is applied");
        if is_bound {
            store.execute(KvCommand::Init { cluster: 7 }).expect("it is applied");
        }
        store.execute(KvCommand::SetVolumeSize { bytes: 80 * GIB }).expect("it is applied");
        assert_eq!(Retention::read(&store.state.rows).bytes, expected);
    }
}

#[test]
fn size_limit_stays_below_the_quota() {
    let mut store = TestStore::empty(V9_COMPLETE_HISTORY);
    let flags = |seconds| {
        let flags = MemberFlags::new("n1", Settings::new(400, 128), Retention { seconds, bytes: 0 });
        KvCommand::RecordFlags(flags)
    };
    for (command, expected) in [
        (quota(400), 100),
        (quota(1), 1),
        (KvCommand::SetVolumeSize { bytes: 80 * GIB }, 1),
        (quota(400), 100),
        // A change of the age leaves the size at its default.
        (retention(Some(60), None), 100),
        (flags(60), 100),
        (flags(90), 100),
        (quota(16 * GIB), 4 * GIB),
        (quota(0), 10 * GIB),
        (retention(None, Some(900)), 900),
        (quota(901), 900),
        (quota(900), 225),
        (quota(0), 900),
        (quota(900), 225),
        (retention(None, Some(0)), 0),
    ] {
        store.execute(command.clone()).expect("it is applied");
        assert_eq!(Retention::read(&store.state.rows).bytes, expected, "after {command:?}");
    }
    assert_eq!(Retention::read(&store.state.rows).seconds, 90);
}

#[test]
fn history_of_an_upgraded_store_never_fills_a_small_quota() {
    let mut store = TestStore::empty(V8_ARCHIVE_RESTORE);
    store.execute(KvCommand::SetLimits(Settings::new(20_000, 128))).expect("it is applied");
    store.write([put("a", 1_000)]);
    assert_eq!(Retention::read(&store.state.rows).bytes, GIB);
    store.version = V9_COMPLETE_HISTORY;
    for _ in 0..200 {
        store.write([put("a", 1_000)]);
    }
    assert_eq!(Retention::read(&store.state.rows).bytes, 5_000);
}

#[test]
fn a_change_keeps_the_fields_that_it_omits() {
    let mut store = TestStore::empty(V9_COMPLETE_HISTORY);
    let none = LimitsChange::default();
    for change in [
        LimitsChange { quota_bytes: Some(1_000), ..none },
        LimitsChange { txn_ops_max: Some(2), ..none },
        LimitsChange { txn_rows_max: Some(3), ..none },
        LimitsChange { txn_bytes_max: Some(4), ..none },
        none,
    ] {
        store.execute(KvCommand::ChangeLimits(change)).expect("it is applied");
    }
    for change in [retention(None, Some(6)), retention(Some(5), None), retention(None, None)] {
        store.execute(change).expect("it is applied");
    }
    let settings = Settings::new(1_000, 2).with_work_max(Work { rows: 3, bytes: 4 });
    assert_eq!(usage(&store.state.rows).settings, Some(settings));
    assert_eq!(Retention::read(&store.state.rows), Retention { seconds: 5, bytes: 6 });
}

#[test]
fn initial_settings_never_replace_a_change() {
    let retention_at_first = RetentionChange { seconds: Some(0), bytes: Some(0), is_initial: true };
    let limits_at_first = LimitsChange { quota_bytes: Some(GIB), is_initial: true, ..LimitsChange::default() };
    let outdated = Some(KvError::Outdated);
    for (earlier, errors) in
        [(None, [None, None]), (Some(retention(Some(5), None)), [outdated, None]), (Some(quota(9)), [outdated; 2])]
    {
        let mut store = TestStore::empty(V9_COMPLETE_HISTORY);
        if let Some(change) = earlier {
            store.execute(change).expect("it is applied");
        }
        let initial = [KvCommand::ChangeRetention(retention_at_first), KvCommand::ChangeLimits(limits_at_first)];
        assert_eq!(initial.map(|command| store.execute(command).err()), errors);
    }
}

#[test]
fn encoding_of_the_changes_and_their_rows() {
    let mut store = TestStore::empty(V8_ARCHIVE_RESTORE);
    for (command, encoded) in [(quota(0), [0xd2, 2, 2, 0x08, 0]), (retention(Some(7), None), [0xca, 2, 2, 0x08, 7])] {
        assert_eq!(command.encode()[..], encoded);
        let before = store.state.rows.clone();
        store.version = V8_ARCHIVE_RESTORE;
        store.apply(&Caller::Node, command.encode()).expect("a node has all permissions");
        assert_eq!(store.state.rows.get(&b"mretention"[..]), before.get(&b"mretention"[..]));
        assert_eq!(usage(&store.state.rows), usage(&before), "version 8 does not know the command");
        store.version = V9_COMPLETE_HISTORY;
        store.execute(command).expect("it is applied");
    }
    assert_eq!(store.state.rows[&b"mretention"[..]][..], 7_u64.to_le_bytes());
    assert_eq!(store.state.rows[&b"mcompacted"[..]].last(), Some(&8), "the flags of the quota");
}
