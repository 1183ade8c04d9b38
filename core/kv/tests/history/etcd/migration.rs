//! A member's directory: the end of its WAL, the entries beyond its database, and the seal.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use prost::Message as _;
use quorate_core::bootstrap::BootstrapRecord;
use quorate_core::disk::{Disk, read_file};
use quorate_core::{ClusterId, NodeId};
use quorate_kv::auth::{Access, Permission};
use quorate_kv::etcd::{EtcdDirectory, EtcdResult, EtcdSetup, MemberData, OwnData, WalPosition, is_etcd_snapshot};
use quorate_kv::{Cutover, KvCommand, MemberRegistry, V6_ETCD_MIGRATION, leases, public_cluster_id, value_len};

use super::fixture::{self, CLUSTER_ID, Rows, WalBuilder, database, nested, number, put_entry, rows_of};
use super::memory_disk::MemoryDisk;
use super::{history, small_scratch, store_of};
use crate::store::{TestStore, put};
use crate::{Step, steps};

type Files = Vec<(String, Vec<u8>)>;

/// The WAL of the member `a` of three, up to entry 3.
fn wal() -> WalBuilder {
    WalBuilder::new(1, &["a", "b", "c"].map(|name| (name.to_owned(), format!("http://{name}:2380"))))
}

fn empty_database(index: u64) -> Vec<u8> {
    database(&TestStore::without_settings(V6_ETCD_MIGRATION).state.rows, index)
}

fn directory(disk: &MemoryDisk) -> EtcdDirectory<MemoryDisk> {
    EtcdDirectory::new(disk.clone(), Path::new("/data"), None)
}

fn read(files: Files) -> EtcdResult<Box<MemberData>> {
    match directory(&MemoryDisk::default().with(files)).prepare(true, OwnData::None, &|| Ok(()))? {
        EtcdSetup::Migrate(data) => Ok(data),
        other => panic!("{other:?}"),
    }
}

fn migrate(files: Files) -> Result<Rows, String> {
    let membership = BootstrapRecord::single_node("", "a", NodeId(9), &[]).membership();
    let converted = read(files).and_then(|data| data.convert(ClusterId(5), &membership, [1; 32], &small_scratch()));
    converted.map(|(state, ..)| rows_of(state)).map_err(|error| error.to_string())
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
            drop(store.execute(command.clone()));
            if at < steps.len() * part / 100 {
                db = database(&store.state.rows, index);
                wal.commit(index).cut();
            }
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
}

#[test]
fn an_entry_whose_effect_is_uncertain_is_refused() {
    let mut store = TestStore::without_settings(V6_ETCD_MIGRATION);
    store.add_user([Permission { access: Access::Write.into(), key: "a".into(), range_end: "b".into() }]);
    let by_ann =
        |key, revision| [put_entry(key, ""), nested(100, [nested(2, "ann"), number(3, revision)].concat())].concat();
    let outcome = |entry: Vec<u8>| migrate(wal().entry(2, 4, &entry).with_database(database(&store.state.rows, 3)));
    assert_eq!(value_len(&outcome(by_ann("a", 6)).unwrap(), b"a"), Some(0));
    assert!(outcome(nested(1012, "a login")).is_ok());
    for (entry, why) in [
        (by_ann("z", 6), "not permitted"),
        (by_ann("a", 5), "outdated token"),
        (by_ann(&"a".repeat(5_000), 6), "key is too long"),
        (nested(1100, "a new user"), "changes users"),
        (nested(77, ""), "unknown type 77"),
    ] {
        let error = outcome(entry).unwrap_err();
        assert!(error.contains(why) && error.contains("entry 4") && error.contains("start etcd again"), "{error}");
    }
    let added = read(wal().conf_change(2, 4, 0, 8, "{}").with_database(empty_database(3)));
    assert!(added.unwrap_err().to_string().contains("added member 8"));
    let members = |wal: &WalBuilder| read(wal.with_database(empty_database(4))).unwrap().members().count();
    assert_eq!([members(wal().conf_change(2, 4, 0, 8, "{}")), members(wal().conf_change(2, 5, 1, 2, ""))], [3, 2]);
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

#[test]
fn the_directory_decides_what_a_start_does() {
    let disk = MemoryDisk::default().with(wal().entry(2, 4, &[]).with_database(empty_database(3)));
    let start = |has_flag, has_own_data| {
        let is_discarded = Cell::new(false);
        let discard = || {
            is_discarded.set(true);
            Ok(())
        };
        match directory(&disk).prepare(has_flag, has_own_data, &discard) {
            Ok(EtcdSetup::Migrate(_)) => format!("migrate, discard {}", is_discarded.get()),
            Ok(other) => format!("{other:?}"),
            Err(error) => error.to_string(),
        }
    };
    assert!(start(false, OwnData::None).contains("--migrate-from-etcd"));
    assert_eq!(start(false, OwnData::Member), "Unrelated");
    assert!(start(true, OwnData::Member).contains("both"));
    assert_eq!(
        [start(true, OwnData::None), start(false, OwnData::Member)],
        ["migrate, discard true", "migrate, discard false"]
    );
    // After a rollback.
    disk.clone().with(wal().entry(3, 4, &[]).with_database(empty_database(3)));
    assert!(start(false, OwnData::Member).contains("etcd has run on it"));
    assert_eq!(start(true, OwnData::Member), "migrate, discard true");

    let database = Path::new("/data/member/snap/db");
    let migrated = Path::new("/data/member/snap/db.migrated");
    // A seal that a crash has interrupted is completed.
    disk.rename(database, migrated).unwrap();
    disk.clone().with(vec![("member/snap/db".to_owned(), empty_database(0))]);
    assert!(start(true, OwnData::Member).contains("both db and db.migrated"), "etcd was started in between");
    disk.remove(database).unwrap();
    assert_eq!(start(true, OwnData::Member), "Nothing");
    assert_eq!([database, migrated].map(|path| is_etcd_snapshot(&read_file(&disk, path).unwrap())), [false, true]);
    disk.remove(migrated).unwrap();
    directory(&disk).mark().unwrap();
    assert_eq!([start(true, OwnData::Member), start(true, OwnData::None)], ["Nothing", "Wiped"]);
    assert_eq!(start(true, OwnData::Unjoined), "Wiped", "a wiped node stays so until it is admitted");

    let never_migrated = directory(&MemoryDisk::default());
    never_migrated.mark().unwrap();
    assert!(matches!(never_migrated.prepare(true, OwnData::None, &|| Ok(())), Ok(EtcdSetup::Nothing)));
}

#[test]
fn a_full_disk_does_not_prevent_a_restart() {
    let disk = MemoryDisk::default().with(wal().with_database(empty_database(3)));
    let start = |disk: &MemoryDisk, own| directory(disk).prepare(true, own, &|| Ok(()));
    assert!(start(&disk.full(), OwnData::None).is_err(), "a migration begins only once that is recorded");
    assert!(matches!(start(&disk, OwnData::None), Ok(EtcdSetup::Migrate(_))));
    assert!(matches!(start(&disk.full(), OwnData::Member), Ok(EtcdSetup::Migrate(_))));

    assert!(directory(&disk.full()).seal().is_err());
    assert!(matches!(start(&disk.full(), OwnData::Member), Ok(EtcdSetup::Migrate(_))), "the seal changed nothing");

    // A crash precedes the last step of a seal.
    directory(&disk).seal().unwrap();
    disk.clone().with(vec![("migrating".to_owned(), Vec::new())]);
    assert!(matches!(start(&disk.full(), OwnData::Member), Ok(EtcdSetup::Nothing)));

    // A crash comes between its two renames.
    disk.rename("/data/member/snap/db".as_ref(), "/data/member/snap/db.new".as_ref()).unwrap();
    disk.clone().with(vec![("migrating".to_owned(), Vec::new())]);
    assert!(matches!(start(&disk.full(), OwnData::Member), Ok(EtcdSetup::Nothing)));
    assert!(disk.list("/data/member/snap".as_ref()).unwrap().contains(&"db".to_owned()));

    // A failed write has left an empty marker, which would count as etcd's database.
    disk.remove("/data/member/snap/db".as_ref()).unwrap();
    disk.clone().with(vec![("member/snap/db.new".to_owned(), Vec::new())]);
    for _ in 0..2 {
        assert!(matches!(start(&disk, OwnData::Member), Ok(EtcdSetup::Nothing)));
    }
}

#[test]
fn restored_directories_need_no_flag_and_differ_by_their_snapshot() {
    let fingerprint = |len| {
        let mut store = TestStore::without_settings(V6_ETCD_MIGRATION);
        store.write([put("a", len)]);
        let disk =
            MemoryDisk::default().with(wal().snapshot(1, 3, &[1, 2, 3]).with_database(database(&store.state.rows, 3)));
        let Ok(EtcdSetup::Migrate(data)) = directory(&disk).prepare(false, OwnData::None, &|| Ok(())) else {
            panic!("refused")
        };
        data.fingerprint()
    };
    assert!(fingerprint(1) == fingerprint(1) && fingerprint(1) != fingerprint(2));
}
