//! Version 6: the limits follow the members' flags.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::{Context, LogId, StateMachine, Work};
use quorate_kv::api::PutRequest;
use quorate_kv::{
    Kv, KvCommand, KvError, KvResponse, MemberFlags, Retention, Settings, V5_ONE_PUT_ENCODING, V6_ETCD_MIGRATION, usage,
};

/// The quota, the most operations of a transaction, and the retention in seconds.
type Limits = (u64, u32, u64);

const OLD: Limits = (2_000, 128, 3_600);
const RAISED: Limits = (8_000, 512, 600);

#[derive(Clone, Default)]
struct FlagsStore(BTreeMap<Bytes, Bytes>);

fn flags(name: &str, (quota_bytes, txn_ops_max, seconds): Limits) -> MemberFlags {
    MemberFlags::new(name, Settings::new(quota_bytes, txn_ops_max), Retention { seconds, bytes: 0 })
}

impl FlagsStore {
    /// A cluster that these members have started with the [`OLD`] flags.
    fn of(members: &[&str]) -> Self {
        let mut store = Self::default();
        store.execute(KvCommand::Init { cluster: 1 }).expect("an init");
        store.set(OLD);
        for name in members {
            assert_eq!(store.start(name, OLD), OLD);
        }
        store
    }

    fn execute(&mut self, command: KvCommand) -> Result<(), KvError> {
        let response =
            Kv.apply(&Context::new(LogId::new(1, 1)).as_version(V6_ETCD_MIGRATION), &command.encode(), &mut self.0);
        KvResponse::decode(&response).expect("a response").outcome.map(drop)
    }

    /// Changes the limits as the API does.
    fn set(&mut self, (quota_bytes, txn_ops_max, seconds): Limits) {
        self.execute(KvCommand::SetRetention(Retention { seconds, bytes: 0 })).expect("a retention");
        self.execute(KvCommand::SetLimits(Settings::new(quota_bytes, txn_ops_max))).expect("settings");
    }

    /// The limits after a member has started with these flags.
    fn start(&mut self, name: &str, limits: Limits) -> Limits {
        self.execute(KvCommand::RecordFlags(flags(name, limits))).expect("nothing rejects it");
        assert!(flags(name, limits).is_recorded(&self.0));
        let settings = usage(&self.0).settings.expect("it has settings");
        (settings.quota_bytes, settings.txn_ops_max, Retention::read(&self.0).seconds)
    }
}

#[test]
fn first_changed_member_of_a_rolling_restart_changes_the_limits() {
    let mut store = FlagsStore::of(&["a", "b", "c"]);
    assert_eq!(store.start("a", RAISED), RAISED);
    assert_eq!(store.start("b", OLD), RAISED, "it has crashed before it got the new flags");
    assert_eq!(store.start("d", OLD), RAISED, "it was added with the old flags");
    assert_eq!(store.start("b", RAISED), RAISED);
    assert_eq!(store.start("a", OLD), OLD, "the change is rolled back");
}

#[test]
fn only_a_changed_flag_replaces_what_the_api_has_set() {
    let mut store = FlagsStore::of(&["a"]);
    let set = (1_000, 64, 60);
    store.set(set);
    assert_eq!([store.start("a", OLD), store.start("b", OLD), store.start("c", RAISED)], [set; 3]);
    assert_eq!(store.start("a", (0, OLD.1, OLD.2)), (0, 64, 60));
    assert_eq!(store.start("a", (0, 4, OLD.2)), (0, 4, 60));
    assert_eq!(store.start("a", (0, 4, 0)), (0, 4, 0));
}

#[test]
fn flags_leave_the_work_budget_and_the_size_of_the_history() {
    let mut store = FlagsStore::of(&["a"]);
    let work_max = Work { rows: 5, bytes: 6 };
    store.execute(KvCommand::SetLimits(Settings::new(OLD.0, OLD.1).with_work_max(work_max))).expect("settings");
    store.execute(KvCommand::SetRetention(Retention { seconds: OLD.2, bytes: 7 })).expect("a retention");
    assert_eq!(store.start("a", RAISED), RAISED);
    assert_eq!(usage(&store.0).settings.map(|settings| settings.work_max), Some(work_max));
    assert_eq!(Retention::read(&store.0).bytes, 7);
}

#[test]
fn new_member_neither_lowers_a_limit_nor_ends_compaction() {
    let store = FlagsStore::of(&["a"]);
    assert_eq!(store.clone().start("b", RAISED), RAISED);
    assert_eq!(store.clone().start("b", (1_000, 64, 0)), OLD);
    assert_eq!(store.clone().start("b", (0, 64, 7_200)), (0, 128, 7_200));

    let mut store = FlagsStore::of(&["a", "b"]);
    assert_eq!([store.start("a", (1_000, 64, 60)), store.start("c", OLD)], [(1_000, 64, 60); 2]);
}

#[test]
fn first_flags_of_an_upgraded_cluster_are_only_recorded() {
    let mut store = FlagsStore::of(&[]);
    let command = KvCommand::RecordFlags(flags("a", RAISED)).encode();
    let mut without = store.0.clone();
    let context = Context::new(LogId::new(1, 1)).as_version(V5_ONE_PUT_ENCODING);
    Kv.apply(&context, &command, &mut store.0);
    Kv.apply(&context, &Bytes::from_static(b"\xf8\x7f\x01"), &mut without);
    assert_eq!(store.0, without, "version 5 treats it as any unknown command");
    assert_eq!([store.start("a", RAISED), store.start("b", RAISED)], [OLD; 2]);
    assert_eq!(store.start("a", (9_000, RAISED.1, RAISED.2)), (9_000, OLD.1, OLD.2));
}

#[test]
fn restored_store_compares_with_the_flags_at_the_time_of_the_backup() {
    let mut store = FlagsStore::of(&["a"]);
    store.set((3_000, 128, 3_600));
    store.execute(KvCommand::Init { cluster: 2 }).expect("it was restored");
    assert_eq!(store.clone().start("a", OLD), (3_000, 128, 3_600));
    assert_eq!(store.start("a", RAISED), RAISED);
}

#[test]
fn full_store_accepts_puts_after_its_quota_is_raised() {
    let mut store = FlagsStore::of(&["a"]);
    let put = PutRequest { key: "k".into(), value: vec![0; 2_000].into(), ..PutRequest::default() };
    let put = KvCommand::Put(put.into());
    assert_eq!([store.execute(put.clone()), store.execute(put.clone())], [Ok(()), Err(KvError::NoSpace)]);
    store.start("a", RAISED);
    assert_eq!(store.execute(put), Ok(()));
}

#[test]
fn oldest_records_are_dropped() {
    let mut store = FlagsStore::of(&["first", "second"]);
    for number in 0..127 {
        store.start(&number.to_string(), OLD);
    }
    assert_eq!(["first", "second"].map(|name| flags(name, OLD).is_recorded(&store.0)), [false, true]);
}

#[test]
fn encodings_are_stable() {
    let store = FlagsStore::of(&["a"]);
    let record = b"\x0a\x01a\x10\xd0\x0f\x18\x80\x01\x20\x90\x1c";
    assert_eq!(KvCommand::RecordFlags(flags("a", OLD)).encode(), [&b"\xf2\x01\x0c"[..], record].concat());
    assert_eq!(store.0[&b"mflags"[..]], [&b"\x0a\x0c"[..], record].concat());
}
