//! A member's data: the end of its WAL, the entries beyond its database, and the comparison with other members.

use std::path::Path;
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use prost::Message as _;
use quorate_core::bootstrap::BootstrapRecord;
use quorate_core::{ClusterId, LogId, NodeId};
use quorate_kv::api::{PutRequest, RangeRequest, Request, TxnRequest};
use quorate_kv::auth::{Access, AuthStatus, Permission, User};
use quorate_kv::etcd::{EtcdDirectory, EtcdResult, EtcdSetup, MemberData, MigrationMode, OwnData, WalPosition};
use quorate_kv::{
    Cutover, EtcdOrigin, KvCommand, MemberRegistry, SKIPPED_BY_NEW_CLUSTER, V6_ETCD_MIGRATION, V7_COMPACTION_PACE,
    first_event_revision, leases, public_cluster_id, revision, value_len,
};

use super::fixture::{self, CLUSTER_ID, Rows, WalBuilder, database, nested, number, put_entry, rows_of};
use super::memory_disk::MemoryDisk;
use super::{history, small_scratch, store_of};
use crate::store::{TestStore, put};
use crate::{Step, steps};

pub(super) type Files = Vec<(String, Vec<u8>)>;

pub(super) const MIGRATE: MigrationMode = MigrationMode { may_migrate: true, is_forced: false };

/// The WAL of the member `a` of three, up to entry 3.
pub(super) fn wal() -> WalBuilder {
    WalBuilder::new(1, &["a", "b", "c"].map(|name| (name.to_owned(), format!("http://{name}:2380"))))
}

pub(super) fn empty_database(index: u64) -> Vec<u8> {
    database(&TestStore::without_settings(V6_ETCD_MIGRATION).state.rows, index)
}

pub(super) fn directory(disk: &MemoryDisk) -> EtcdDirectory<MemoryDisk> {
    EtcdDirectory::new(disk.clone(), Path::new("/data"), None)
}

fn read_as(mode: MigrationMode, files: Files) -> EtcdResult<Box<MemberData>> {
    match directory(&MemoryDisk::default().with(files)).prepare(mode, OwnData::None, &|_| Ok(()))? {
        EtcdSetup::Migrate(data) => Ok(data),
        other => panic!("{other:?}"),
    }
}

fn read(files: Files) -> EtcdResult<Box<MemberData>> {
    read_as(MIGRATE, files)
}

fn convert(data: &MemberData) -> EtcdResult<Rows> {
    let membership = BootstrapRecord::single_node("", "a", NodeId(9), &[]).membership();
    let committed = data.committed_state([1; 32], &small_scratch())?;
    Ok(rows_of(data.complete(committed, ClusterId(5), &membership)?.state))
}

fn migrate(files: Files) -> Result<Rows, String> {
    read(files).and_then(|data| convert(&data)).map_err(|error| error.to_string())
}

/// The differences that the member with the first files finds in the member `b`, which has the second.
fn differences(own: Files, other: Files) -> String {
    let state = |files| read(files)?.committed_state([1; 32], &small_scratch());
    let compare = || {
        let own = state(own)?;
        let others = [("b".to_owned(), state(other)?.digest()?)].into();
        own.compare(&own.digest()?, &others)
    };
    compare().expect("the files are valid").differences.join("; ")
}

/// The header of an entry. etcd's auth revision is greater by one than that of the store.
fn by(user: impl AsRef<[u8]>, auth_revision: u64, request: Vec<u8>) -> Vec<u8> {
    [request, nested(100, [nested(2, user), number(3, auth_revision)].concat())].concat()
}

/// The keys after a migration, as one text.
fn keys(wal: &WalBuilder, applied: u64) -> Result<String, String> {
    let rows = migrate(wal.with_database(empty_database(applied)))?;
    Ok(history(&rows).0.pop().unwrap_or_default().iter().map(|kv| String::from_utf8_lossy(&kv.key)).collect())
}

/// The entry with which etcd would propose a command.
fn entry_of(command: &KvCommand) -> Option<Vec<u8>> {
    Some(match command {
        KvCommand::Txn(txn) if txn.check().is_ok() => nested(fixture::TXN, txn.encode_to_vec()),
        KvCommand::Compact { revision } => nested(fixture::COMPACT, number(1, revision.cast_unsigned())),
        KvCommand::LeaseGrant { id, ttl_s } => {
            nested(fixture::LEASE_GRANT, [number(1, ttl_s.cast_unsigned()), number(2, id.cast_unsigned())].concat())
        }
        KvCommand::LeaseRevoke { id } => nested(fixture::LEASE_REVOKE, number(1, id.cast_unsigned())),
        _ => return None,
    })
}

/// The command as etcd 3.5 applies it on a member that does not respond to it.
fn without_ranges(mut command: KvCommand) -> KvCommand {
    if let KvCommand::Txn(txn) = &mut command {
        txn.success.retain(|op| !matches!(op.request, Some(Request::Range(_))));
        txn.failure.retain(|op| !matches!(op.request, Some(Request::Range(_))));
    }
    command
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(0), cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn the_result_does_not_depend_on_where_the_database_ends(steps in steps(), part in 0..=100usize) {
        let mut store = TestStore::without_settings(V6_ETCD_MIGRATION);
        let mut wal = wal();
        let mut index = 3;
        let mut db = database(&store.state.rows, index);
        for (at, step) in steps.iter().enumerate() {
            let Step::Execute(command) = step else { continue };
            let Some(entry) = entry_of(command) else { continue };
            index += 1;
            wal.entry(2, index, &entry);
            drop(store.execute(without_ranges(command.clone())));
            if at < steps.len() * part / 100 {
                db = database(&store.state.rows, index);
                wal.commit(index).cut();
            }
        }
        let lagging = wal.with_database(db.clone());
        let replaying = wal.clone().commit(index).with_database(db.clone());
        let current = wal.clone().commit(index).with_database(database(&store.state.rows, index));
        let pairs = [(&current, &lagging), (&replaying, &lagging), (&replaying, &current), (&lagging, &current)];
        for (own, other) in pairs {
            prop_assert_eq!(differences(own.clone(), other.clone()), "");
        }
        let rows = migrate(wal.with_database(db)).expect("it is valid");
        prop_assert_eq!(history(&rows), history(&store.state.rows));
        prop_assert_eq!(leases(&rows), leases(&store.state.rows));
    }
}

#[test]
fn uncommitted_entries_are_applied_and_overwritten_ones_are_not() {
    let mut wal = wal();
    wal.entry(2, 4, &put_entry("a", "")).entry(2, 5, &put_entry("x", "")).entry(2, 6, &put_entry("y", ""));
    wal.cut().entry(3, 5, &[]);
    assert_eq!(read(wal.with_database(empty_database(3))).unwrap().position(), WalPosition { term: 3, index: 5 });
    wal.entry(3, 6, &put_entry("b", "")).entry(3, 7, &put_entry("c", ""));
    wal.entry(3, 8, &nested(fixture::DELETE_RANGE, nested(1, "c")));
    assert_eq!(keys(&wal, 3).as_deref(), Ok("ab"));
    assert_eq!(keys(&wal, 4).as_deref(), Ok("b"), "the database claims to include entry 4");
}

#[test]
fn only_the_last_record_may_be_torn() {
    let mut wal = wal();
    wal.entry(2, 4, &put_entry("a", ""));
    let whole = wal.files[0].len();
    wal.entry(2, 5, &put_entry("b", &"v".repeat(2_000)));
    let mut torn = wal.clone();
    let mut flipped = wal.clone();
    torn.files[0][whole.next_multiple_of(512) + 512..][..512].fill(0);
    assert_eq!(keys(&torn, 3).as_deref(), Ok("a"));
    let warnings = |wal: &WalBuilder| read(wal.with_database(empty_database(3))).unwrap().warnings().concat();
    let mut lost_length = wal.clone();
    lost_length.files[0][whole..][..8].fill(0);
    for damaged in [&torn, &lost_length] {
        assert!(warnings(damaged).contains(&format!("damaged record, at byte {whole}")), "{}", warnings(damaged));
    }
    assert_eq!(warnings(&wal), "");
    assert!(keys(torn.clone().cut(), 3).unwrap_err().contains("is corrupt"));
    assert!(keys(&torn, 3).is_ok() && keys(wal.clone().commit(6), 3).unwrap_err().contains("6 is committed"));
    flipped.files[0][whole + 100] ^= 1;
    assert!(keys(&flipped, 3).unwrap_err().contains("is corrupt"));
    let mut files = wal.cut().cut().with_database(empty_database(3));
    files.remove(1);
    assert!(migrate(files).unwrap_err().contains("missing"));
}

#[test]
fn a_received_snapshot_replaces_the_entries_before_it() {
    let mut wal = wal();
    for index in 4..=12 {
        wal.entry(2, index, &put_entry("stale", ""));
    }
    wal.snapshot(3, 10, &[1, 2]);
    assert_eq!(keys(&wal, 3).as_deref(), Ok("stale"), "the snapshot is not committed");
    wal.commit(10);
    assert!(keys(&wal, 3).unwrap_err().contains("installed a snapshot"));
    let mut received = wal.with_database(empty_database(3));
    received.push((format!("member/snap/{:016x}.snap.db", 10), empty_database(10)));
    assert_eq!(read(received).unwrap().position(), WalPosition { term: 3, index: 10 });
    let data = read(wal.with_database(empty_database(10))).unwrap();
    assert_eq!((data.position(), data.members().count()), (WalPosition { term: 3, index: 10 }, 2));
    assert_eq!(keys(&wal, 10).as_deref(), Ok(""));
    assert_eq!(keys(wal.clone().entry(3, 11, &put_entry("a", "")), 10).as_deref(), Ok("a"));
    assert!(keys(wal.entry(3, 20, &put_entry("a", "")), 10).unwrap_err().contains("lacks the entries after 10"));
}

#[test]
fn puts_under_a_nospace_alarm_are_skipped_as_in_etcd() {
    let alarm = |action| nested(fixture::ALARM, [number(1, action), number(2, 1), number(3, 1)].concat());
    let mut wal = wal();
    for (index, entry) in (4..).zip([put_entry("a", ""), alarm(1), put_entry("x", ""), alarm(2), put_entry("b", "")]) {
        wal.entry(2, index, &entry);
    }
    assert_eq!(keys(&wal, 3).as_deref(), Ok("ab"));
    let inner = TxnRequest { success: vec![put_of("x", false).into()], ..TxnRequest::default() };
    wal.entry(2, 9, &alarm(1)).entry(2, 10, &txn_entry([Request::Txn(inner)]));
    assert!(keys(&wal, 3).unwrap_err().contains("only some releases"));
}

/// A store with authentication, whose user ann may write from `a` to `b`. etcd's auth revision is 6.
fn with_ann() -> Rows {
    let mut store = TestStore::without_settings(V6_ETCD_MIGRATION);
    store.add_user([Permission { access: Access::Write.into(), key: "a".into(), range_end: "b".into() }]);
    store.state.rows
}

fn replayed(rows: &Rows, entries: impl IntoIterator<Item = Vec<u8>>) -> Result<Rows, String> {
    let mut wal = wal();
    for (index, entry) in (4..).zip(entries) {
        wal.entry(2, index, &entry);
    }
    migrate(wal.with_database(database(rows, 3)))
}

fn txn_entry(requests: impl IntoIterator<Item = Request>) -> Vec<u8> {
    let txn = TxnRequest { success: requests.into_iter().map(Into::into).collect(), ..TxnRequest::default() };
    nested(fixture::TXN, txn.encode_to_vec())
}

fn put_of(key: &'static str, prev_kv: bool) -> Request {
    Request::Put(PutRequest { key: key.into(), prev_kv, ..PutRequest::default() })
}

#[test]
fn a_write_that_etcd_denies_has_no_effect() {
    let rows = with_ann();
    for (entry, is_written) in [
        (by("ann", 6, put_entry("a", "")), true),
        (by("ann", 5, put_entry("a", "")), false),
        (by("bob", 6, put_entry("a", "")), false),
        (put_entry("a", ""), false),
        (by("ann", 6, put_entry("z", "")), false),
        (by("ann", 6, txn_entry([put_of("a", false), put_of("z", false)])), false),
        (by("ann", 6, nested(1011, "")), false),
    ] {
        let after = replayed(&rows, [entry]).unwrap();
        assert_eq!(history(&after).1.len(), usize::from(is_written));
        assert!(AuthStatus::read(&after).is_required);
    }
}

#[test]
fn changes_of_users_and_roles_are_replayed() {
    let name = b"b\xffb";
    let permission = Permission { access: Access::Write.into(), key: "z".into(), range_end: "".into() };
    let by_root = |field, parts: &[Vec<u8>]| by("root", 6, nested(field, parts.concat()));
    let entries = [
        // The hash is "hash" in base64.
        by_root(1100, &[nested(1, name), nested(4, "aGFzaA==")]),
        by_root(1100, &[nested(1, name)]),
        by_root(1200, &[nested(1, "z")]),
        by_root(1203, &[nested(1, "z"), nested(2, permission.encode_to_vec())]),
        by_root(1104, &[nested(1, name), nested(2, "z")]),
        by("ann", 6, put_entry("a", "")),
        by(name, 10, put_entry("z", "")),
        by_root(1011, &[]),
        by_root(1000, &[]),
        by("ann", 11, put_entry("a1", "")),
    ];
    let rows = replayed(&with_ann(), entries).unwrap();
    assert_eq!(User::read(&rows, "b\\xffb").map(|user| user.password_hash).as_deref(), Some("hash"));
    assert_eq!([&b"a"[..], b"z", b"a1"].map(|key| value_len(&rows, key).is_some()), [false, true, true]);
    assert_eq!(AuthStatus::read(&rows), AuthStatus { is_required: true, revision: 10 });
}

#[test]
fn a_stored_name_that_is_not_utf8_is_escaped() {
    let mut db = database(&with_ann(), 3);
    for at in 0..db.len() - 3 {
        if db[at..].starts_with(b"ann") {
            db[at + 2] = 0xff;
        }
    }
    let files = wal().with_database(db);
    assert!(User::read(&migrate(files.clone()).unwrap(), "an\\xff").is_some());
    assert!(directory(&MemoryDisk::default().with(files)).survey().unwrap().warnings.concat().contains("an\\xff"));
}

#[test]
fn an_entry_whose_effect_is_uncertain_is_refused() {
    let rows = with_ann();
    assert!(replayed(&rows, [nested(1012, "a login")]).is_ok());
    for (entry, why) in [
        (by("ann", 6, txn_entry([put_of("a", true)])), "only some releases"),
        (by("ann", 6, put_entry(&"a".repeat(5_000), "")), "key is too long"),
        (by("root", 6, nested(1100, [nested(1, "bob"), nested(2, "plain")].concat())), "not hashed"),
        (nested(77, ""), "unknown type 77"),
    ] {
        let error = replayed(&rows, [entry]).unwrap_err();
        assert!(error.contains(why) && error.contains("entry 4") && error.contains("start etcd again"), "{error}");
    }
    let grant = |access: Access, end: &'static str| {
        let permission = Permission { access: access.into(), key: "a".into(), range_end: end.into() };
        by("root", 6, nested(1203, [nested(1, "r"), nested(2, permission.encode_to_vec())].concat()))
    };
    let grants = [grant(Access::Read, "b"), grant(Access::Read, "c"), grant(Access::Write, "c")];
    let entries = [by("root", 6, nested(1200, nested(1, "r")))].into_iter().chain(grants);
    assert!(replayed(&rows, entries).unwrap_err().contains("entry 7"));
}

#[test]
fn changes_of_members_beyond_the_database_are_applied() {
    let member = |url: &str| format!(r#"{{"id":8,"peerURLs":["http://{url}:2380"]}}"#);
    let members = |wal: &WalBuilder, applied| {
        let data = read(wal.with_database(empty_database(applied))).unwrap();
        data.members().map(|member| &member.peer_urls[0][7..8]).collect::<String>()
    };
    assert_eq!(members(wal().conf_change(2, 4, 0, 8, &member("d")), 3), "abcd");
    assert_eq!(members(wal().conf_change(2, 4, 0, 8, &member("d")), 4), "abc", "etcd has rejected it");
    assert_eq!(members(wal().conf_change(2, 4, 0, 8, &member("c")), 3), "abc", "the URL is taken");
    assert_eq!(members(wal().conf_change(2, 4, 2, 2, &member("e")), 3), "aec");
    assert_eq!(members(wal().conf_change(2, 5, 1, 2, ""), 4), "ac");
}

#[test]
fn members_that_have_diverged_differ_at_their_common_index() {
    let future = Request::Range(RangeRequest { key: "k".into(), revision: 999, ..RangeRequest::default() });
    let mut wal = wal();
    // The member that responds rejects this transaction, and the others apply it.
    wal.entry(2, 4, &txn_entry([put_of("k", false), future]));
    let stopped_early = wal.clone().commit(4).with_database(empty_database(3));
    let rejecting = wal.clone().commit(4).with_database(empty_database(4));
    assert_eq!(differences(stopped_early.clone(), rejecting), "at index 4, b has revision 1, and this member 2");

    wal.entry(2, 5, &put_entry("later", "")).commit(5);
    let mut store = TestStore::without_settings(V6_ETCD_MIGRATION);
    store.write([put("later", 0)]);
    let rejecting = wal.with_database(database(&store.state.rows, 5));
    assert_eq!(differences(rejecting.clone(), stopped_early), "at revision 2, b has other keys or values");

    store.execute(KvCommand::LeaseGrant { id: 1, ttl_s: 5 }).unwrap();
    let with_lease = wal.with_database(database(&store.state.rows, 5));
    assert_eq!(differences(rejecting.clone(), with_lease), "", "a lease without keys only causes a warning");
    store.add_user([]);
    let with_user = wal.with_database(database(&store.state.rows, 5));
    assert_eq!(differences(rejecting, with_user), "at index 5, b has other users or roles");
}

#[test]
fn only_a_plain_migration_continues_under_the_id_of_etcd() {
    let mut running = wal();
    running.entry(7, 4, &put_entry("a", ""));
    let files = running.with_database(empty_database(3));
    let origin = EtcdOrigin::read(&migrate(files.clone()).unwrap(), 5);
    assert_eq!(origin, Some(EtcdOrigin { cluster_id: CLUSTER_ID, last: Some(LogId::new(7, 4)) }));

    let restored = migrate(wal().snapshot(1, 3, &[1, 2, 3]).with_database(empty_database(3))).unwrap();
    assert_eq!(EtcdOrigin::read(&restored, 5), None);

    let forced = read_as(MigrationMode { is_forced: true, ..MIGRATE }, files).unwrap();
    assert_eq!(forced.members().count(), 1);
    let mut store = store_of(convert(&forced).unwrap(), &TestStore::empty(V7_COMPACTION_PACE));
    store.execute(KvCommand::Init { cluster: 5 }).unwrap();
    let rows = &store.state.rows;
    assert_eq!((EtcdOrigin::read(rows, 5), revision(rows)), (None, 2 + SKIPPED_BY_NEW_CLUSTER));
    assert_eq!(first_event_revision(rows), revision(rows), "a watch can start at the current revision");
}

#[test]
fn dropped_keys_of_the_v2_api_are_reported() {
    let warnings = |path| {
        let request = [number(1, 7), nested(2, "PUT"), nested(3, path)].concat();
        read(wal().entry(2, 4, &request).with_database(empty_database(4))).unwrap().warnings().concat()
    };
    assert!(warnings("/1/key").contains("v2 API"));
    assert_eq!(warnings("/0/members/1/attributes"), "");
}

#[test]
fn ids_stay_and_no_lease_expires_before_the_cutover() {
    let mut old = TestStore::without_settings(V6_ETCD_MIGRATION);
    old.execute(KvCommand::LeaseGrant { id: 1, ttl_s: 5 }).unwrap();
    old.write([put("a", 1)]);
    let grant = nested(fixture::LEASE_GRANT, [number(1, 2), number(2, 2)].concat());
    let mut store =
        store_of(migrate(wal().entry(2, 4, &grant).with_database(database(&old.state.rows, 3))).unwrap(), &old);
    store.execute(KvCommand::Init { cluster: 5 }).unwrap();
    store.pass(60);
    let rows = &store.state.rows;
    assert_eq!((store.revision(), leases(rows)), (2, vec![1, 2]));
    assert_eq!(Cutover::read(rows).and_then(|cutover| cutover.due), Some(Duration::from_secs(2)));
    assert_eq!([public_cluster_id(rows, 5), public_cluster_id(rows, 6)], [CLUSTER_ID, 6]);
    assert_eq!(MemberRegistry::read(rows).seats.iter().map(|slot| (slot.id, slot.node)).next(), Some((1, 9)));
    store.execute(KvCommand::CompleteCutover).unwrap();
    store.pass(0);
    assert!(leases(&store.state.rows).is_empty() && Cutover::read(&store.state.rows).is_none());
}
