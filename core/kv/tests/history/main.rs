//! Tests every operation of the store against a simple model, across upgrades of the machine version and compactions.

mod budget;
mod compaction;
mod deletes;
mod etcd;
mod flags;
mod golden;
mod leases;
mod lists;
mod memory;
mod model;
mod pages;
mod quota;
mod replay;
mod retention;
mod store;
mod unified;
mod version_9;

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::api::{
    Compare, DeleteRangeRequest, Event, Operand, PutRequest, RangeRequest, Request, RequestOp, TxnRequest,
};
use quorate_kv::{
    CachedResponse, Condition, Document, IdempotentCommand, IdempotentResponse, KeyRange, Kv, KvCommand, KvError,
    KvOutcome, KvResponse, PutCommand, SKIPPED_BY_NEW_CLUSTER, V4_WORK_BUDGET, V5_ONE_PUT_ENCODING, V6_ETCD_MIGRATION,
    V7_COMPACTION_PACE, attached, events, events_in, lease, range, revision,
};

use self::model::Model;
use self::store::put_document;

type State = BTreeMap<Bytes, Bytes>;

#[derive(Clone, Debug)]
enum Step {
    Execute(KvCommand),
    Read(RangeRequest),
    /// Advances the time by this many milliseconds, and handles the deadlines that are due.
    Pass(u64),
}

fn keys() -> impl Strategy<Value = Bytes> {
    prop::sample::select(vec!["a", "ab", "b", "b\0", "c"]).prop_map(Bytes::from)
}

fn ends() -> impl Strategy<Value = Bytes> {
    prop::sample::select(vec!["", "", "", "\0", "b", "c", "d"]).prop_map(Bytes::from)
}

fn values() -> impl Strategy<Value = Bytes> {
    (0u8..3).prop_map(|value| Bytes::from(vec![value]))
}

/// Small numbers, so that they often match existing revisions, versions and leases.
fn ranges() -> impl Strategy<Value = RangeRequest> {
    let bounds = || prop_oneof![3 => Just(0i64), 1 => 1i64..30];
    let flags = (any::<bool>(), prop::bool::weighted(0.1));
    let sorts = (0i32..3, 0i32..5);
    (keys(), ends(), 0i64..4, bounds(), flags, sorts, (bounds(), bounds(), bounds(), bounds())).prop_map(
        |(key, range_end, limit, revision, (keys_only, count_only), (sort_order, sort_target), bounds)| RangeRequest {
            key,
            range_end,
            limit,
            revision,
            sort_order,
            sort_target,
            serializable: false,
            keys_only,
            count_only,
            min_mod_revision: bounds.0,
            max_mod_revision: bounds.1,
            min_create_revision: bounds.2,
            max_create_revision: bounds.3,
        },
    )
}

fn puts() -> impl Strategy<Value = PutRequest> {
    let flags = (any::<bool>(), prop::bool::weighted(0.2), prop::bool::weighted(0.2));
    (keys(), values(), 0i64..4, flags).prop_map(|(key, value, lease, (prev_kv, ignore_value, ignore_lease))| {
        let value = if ignore_value { Bytes::new() } else { value };
        let lease = if ignore_lease { 0 } else { lease };
        PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease }
    })
}

fn deletes() -> impl Strategy<Value = Request> {
    (keys(), ends(), any::<bool>())
        .prop_map(|(key, range_end, prev_kv)| Request::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv }))
}

fn compares() -> impl Strategy<Value = Compare> {
    let operand = prop_oneof![
        (0i64..4).prop_map(Operand::Version),
        (0i64..20).prop_map(Operand::CreateRevision),
        (0i64..20).prop_map(Operand::ModRevision),
        values().prop_map(Operand::Value),
        (0i64..3).prop_map(Operand::Lease),
    ];
    (0i32..4, 0i32..5, keys(), prop::option::of(operand), ends())
        .prop_map(|(result, target, key, operand, range_end)| Compare { result, target, key, operand, range_end })
}

fn txns() -> impl Strategy<Value = TxnRequest> {
    let op = prop_oneof![2 => ranges().prop_map(Request::Range), 4 => puts().prop_map(Request::Put), 1 => deletes()];
    let op = op.prop_map(RequestOp::from);
    let txn = |op: BoxedStrategy<RequestOp>| {
        (vec(compares(), 0..3), vec(op.clone(), 0..4), vec(op, 0..3))
            .prop_map(|(compare, success, failure)| TxnRequest { compare, success, failure })
    };
    let inner = txn(op.clone().boxed()).prop_map(|txn| Request::Txn(txn).into());
    txn(prop_oneof![5 => op, 1 => inner].boxed())
}

fn conditions() -> impl Strategy<Value = Option<Condition>> {
    prop_oneof![
        4 => Just(None),
        1 => Just(Some(Condition::Present)),
        1 => Just(Some(Condition::Absent)),
        1 => vec(0u64..15, 0..6).prop_map(|revisions| Some(Condition::ChangedAt(revisions))),
        1 => vec(0u64..15, 0..6).prop_map(|revisions| Some(Condition::NotChangedAt(revisions))),
    ]
}

/// Puts with every combination of options.
fn single_puts() -> impl Strategy<Value = KvCommand> {
    let options = (conditions(), prop::bool::weighted(0.3), any::<bool>(), any::<bool>());
    (puts(), options).prop_map(|(request, (condition, has_ttl, is_document, with_version))| {
        let mut put = PutCommand::from(request);
        put.condition = condition;
        put.ttl_s = has_ttl.into();
        put.is_document = is_document;
        put.with_version = with_version;
        if is_document {
            put.request.value = put.request.value.iter().map(|digit| b'0' + digit).collect();
        }
        KvCommand::Put(put)
    })
}

/// The commands that need no history: puts of documents, and deletes of single keys.
fn documents() -> impl Strategy<Value = KvCommand> {
    (keys(), prop::option::weighted(0.75, 0u8..10), conditions()).prop_map(|(key, number, condition)| match number {
        Some(number) => {
            let document = Document::parse(&number.to_string().into()).expect("JSON");
            KvCommand::Put(PutCommand::document(key, document, condition))
        }
        None => KvCommand::Delete { key, condition },
    })
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let execute = prop_oneof![
        1 => Just(KvCommand::Init { cluster: 7 }),
        10 => single_puts(),
        12 => txns().prop_map(KvCommand::Txn),
        2 => (0i64..30).prop_map(|revision| KvCommand::Compact { revision }),
        3 => (0i64..4, -1i64..4).prop_map(|(id, ttl_s)| KvCommand::LeaseGrant { id, ttl_s }),
        1 => vec(1i64..4, 0..3).prop_map(|ids| KvCommand::LeaseRenew { ids }),
        1 => (1i64..4).prop_map(|id| KvCommand::LeaseRevoke { id }),
    ];
    vec(
        prop_oneof![
            6 => documents().prop_map(Step::Execute),
            14 => execute.prop_map(Step::Execute),
            4 => ranges().prop_map(Step::Read),
            2 => (0u64..3_000).prop_map(Step::Pass),
        ],
        0..60,
    )
}

fn key_ranges() -> [KeyRange; 4] {
    [("a", ""), ("b\0", ""), ("a", "b"), ("b", "\0")].map(|(key, end)| KeyRange::new(&key.into(), &end.into()))
}

/// The store and its model.
#[derive(Default)]
struct Fixture {
    state: State,
    model: Model,
    time: Duration,
    index: u64,
}

impl Fixture {
    fn context(&mut self, version: u32) -> Context {
        self.index += 1;
        Context::new(LogId::new(1, self.index)).as_version(version).at(self.time)
    }

    fn step(&mut self, step: &Step, version: u32) -> Result<(), TestCaseError> {
        let context = self.context(version);
        match step {
            // No node proposes these before the upgrade.
            Step::Execute(command) if version < V5_ONE_PUT_ENCODING && command.version() == V5_ONE_PUT_ENCODING => {}
            Step::Execute(command) => {
                let version = version.max(command.version());
                prop_assert_eq!(KvCommand::decode(&command.encode()), Ok(command.clone()));
                let response = Kv.apply(&context.as_version(version), &command.encode_for(version), &mut self.state);
                self.model.version = version;
                let expected = self.model.apply(command, self.time);
                prop_assert_eq!(KvResponse::decode_for(command, &response), Ok(expected), "{:?}", command);
            }
            Step::Read(request) => {
                prop_assert_eq!(range(&self.state, request), self.model.range(None, request), "{:?}", request);
            }
            Step::Pass(ms) => {
                self.time += Duration::from_millis(*ms);
                for _ in 0..100 {
                    let context = self.context(version);
                    if Kv.next_deadline(&context, &self.state).is_none_or(|deadline| deadline > self.time) {
                        break;
                    }
                    Kv.on_deadline(&context, &mut self.state);
                }
                let context = self.context(version);
                let next = Kv.next_deadline(&context, &self.state);
                prop_assert!(next.is_none_or(|deadline| deadline > self.time), "a deadline is still due");
                self.model.expire(self.time);
            }
        }
        prop_assert_eq!(revision(&self.state), self.model.revision.unsigned_abs());
        Ok(())
    }

    /// Everything that can be read, at all revisions.
    fn compare(&self) -> Result<(), TestCaseError> {
        let Model { revision, compacted, leases, events: expected, .. } = &self.model;
        let all =
            |revision| RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..RangeRequest::default() };
        for revision in 0..=revision + 1 {
            prop_assert_eq!(range(&self.state, &all(revision)), self.model.range(None, &all(revision)));
        }
        pages::compare(&self.state, &self.model)?;
        for id in 0..5 {
            let known = leases.get(&id);
            prop_assert_eq!(lease(&self.state, id).map(|lease| (lease.ttl_s, lease.expires)), known.copied());
            let keys = self.model.now().into_values().filter(|kv| kv.lease == id && id != 0).map(|kv| kv.key);
            prop_assert_eq!(attached(&self.state, id), keys.collect::<Vec<_>>());
        }
        let Some(compacted) = *compacted else { return Ok(()) };
        for bytes_max in [0, 100, usize::MAX] {
            let mut from = compacted.unsigned_abs();
            let mut got = Vec::new();
            while from <= revision.unsigned_abs() {
                let some = events(&self.state, from, bytes_max).expect("it is not compacted");
                prop_assert!(some.upto >= from, "no progress");
                from = some.upto + 1;
                got = [got, some.events].concat();
            }
            let mut expected: Vec<_> = expected.range(compacted..).flat_map(|(_, events)| events).cloned().collect();
            // The `prev_kv` of the compacted revision may be gone.
            for (event, expected) in got.iter().zip(&mut expected) {
                let at = expected.kv.as_ref().map_or(0, |kv| kv.mod_revision);
                if at == compacted && event.prev_kv.is_none() {
                    expected.prev_kv = None;
                }
            }
            prop_assert_eq!(got, expected);
        }
        let compacted = compacted.unsigned_abs();
        let revision = revision.unsigned_abs();
        let starts = [compacted, compacted.midpoint(revision), revision];
        for (key_range, from) in
            key_ranges().into_iter().flat_map(|key_range| starts.map(|from| (key_range.clone(), from)))
        {
            let all = events(&self.state, from, usize::MAX).expect("it is not compacted");
            let of_it = |events: Vec<Event>| {
                let is_in = |event: &Event| event.kv.as_ref().is_some_and(|kv| key_range.contains(&kv.key));
                events.into_iter().filter(is_in).collect::<Vec<_>>()
            };
            for bytes_max in [100, usize::MAX] {
                let mut next = from;
                let mut got = Vec::new();
                while next <= all.upto {
                    let some = events_in(&self.state, &key_range, next, bytes_max).expect("it is not compacted");
                    prop_assert!((next..=all.upto).contains(&some.upto));
                    next = some.upto + 1;
                    got.extend(of_it(some.events));
                }
                prop_assert_eq!(got, of_it(all.events.clone()), "{:?} from {}", key_range, from);
            }
        }
        if compacted > 0 {
            prop_assert_eq!(events(&self.state, compacted - 1, 0), Err(KvError::Compacted));
            prop_assert_eq!(events_in(&self.state, &key_ranges()[0], compacted - 1, 0), Err(KvError::Compacted));
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    #[test]
    fn store_matches_the_model(before in vec(documents(), 0..10), steps in steps()) {
        let mut fixture = Fixture::default();
        for command in before {
            fixture.step(&Step::Execute(command), 0)?;
        }
        for step in &steps {
            fixture.step(step, 1)?;
        }
        fixture.compare()?;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 192, ..ProptestConfig::default() })]

    #[test]
    fn version_4_matches_the_model_for_any_upgrade_point(steps in steps(), upgrade in 0..20_usize) {
        run_with_upgrade(&steps, upgrade, V4_WORK_BUDGET)?;
    }

    #[test]
    fn version_5_matches_the_model_for_any_upgrade_point(
        before in vec(documents().prop_map(Step::Execute), 0..10),
        steps in steps(),
        upgrade in 0..20_usize,
    ) {
        run_with_upgrade(&[before, steps].concat(), upgrade, V5_ONE_PUT_ENCODING)?;
    }

    #[test]
    fn version_6_matches_the_model_for_any_upgrade_point(steps in steps(), upgrade in 0..20_usize) {
        run_with_upgrade(&steps, upgrade, V6_ETCD_MIGRATION)?;
    }

    #[test]
    fn version_7_matches_the_model_for_any_upgrade_point(steps in steps(), upgrade in 0..20_usize) {
        run_with_upgrade(&steps, upgrade, V7_COMPACTION_PACE)?;
    }

    #[test]
    fn version_9_matches_the_model_for_any_upgrade_point(
        before in vec(documents().prop_map(Step::Execute), 0..10),
        steps in steps(),
        upgrade in 0..6_usize,
    ) {
        run_with_upgrade(&[before, steps].concat(), upgrade, quorate_kv::V9_COMPLETE_HISTORY)?;
    }
}

/// Runs the first `upgrade` steps under the machine version before `version`.
fn run_with_upgrade(steps: &[Step], upgrade: usize, version: u32) -> Result<(), TestCaseError> {
    let mut fixture = Fixture::default();
    // The model rejects these compactions, as version 1 does.
    let steps = steps.iter().filter(|step| !matches!(step, Step::Execute(KvCommand::Compact { revision: ..=1 })));
    for (at, step) in steps.enumerate() {
        fixture.step(step, version - u32::from(at < upgrade))?;
    }
    fixture.compare()
}

/// Old values of a key that changes often are found by its skip links, across deletes and compactions.
#[test]
fn a_long_history_of_one_key_is_readable_at_every_revision() {
    let mut fixture = Fixture::default();
    fixture.step(&Step::Execute(KvCommand::Init { cluster: 7 }), 1).expect("the store matches the model");
    let key = Bytes::from_static(b"a");
    for n in 0..5_000 {
        let command = match n % 7 {
            6 => KvCommand::Delete { key: key.clone(), condition: None },
            _ => put_document(key.clone(), &(n % 10).to_string()),
        };
        fixture.step(&Step::Execute(command), 1).expect("the store matches the model");
        if n == 1_500 {
            fixture
                .step(&Step::Execute(KvCommand::Compact { revision: 1_000 }), 1)
                .expect("the store matches the model");
        }
    }
    fixture.compare().expect("the store matches the model");
}

/// After a restore or a forced new cluster, clients may remember revisions that the store has not reached yet.
#[test]
fn a_new_cluster_id_bumps_the_revision() {
    let mut state = State::new();
    let mut apply = |command: Bytes| Kv.apply(&Context::new(LogId::new(1, 1)).as_version(1), &command, &mut state);
    let put = |value: &'static str| {
        let put = PutRequest { key: "a".into(), value: value.into(), ..PutRequest::default() };
        KvCommand::Txn(TxnRequest { success: vec![Request::Put(put).into()], ..TxnRequest::default() }).encode()
    };
    let mut revisions = Vec::new();
    let start = |cluster| KvCommand::Init { cluster }.encode();
    for command in [start(7), put("1"), put("2"), start(7), start(8), start(8), put("3")] {
        revisions.push(KvResponse::decode(&apply(command)).expect("a response").revision);
    }
    let far = SKIPPED_BY_NEW_CLUSTER;
    assert_eq!(revisions, [1, 2, 3, 3, far + 3, far + 3, far + 4]);
    assert_eq!(events(&state, 3, 0), Err(KvError::Compacted), "a watch cannot resume from the old cluster");
    let at =
        |revision: u64| RangeRequest { key: "a".into(), revision: revision.cast_signed(), ..RangeRequest::default() };
    let read = range(&state, &at(far + 3)).expect("the first revision of the new cluster");
    assert_eq!((&read.kvs[0].value[..], read.kvs[0].mod_revision), (&b"2"[..], 3));
    assert_eq!(events(&state, far + 4, 0).expect("it is new").events.len(), 1);
}

/// After a second restore to an earlier point, the first restored cluster has used revisions far above this state's.
#[test]
fn a_restore_from_an_archive_jumps_past_the_revisions_of_all_clusters() {
    let used = 5 * SKIPPED_BY_NEW_CLUSTER;
    let context = Context::new(LogId::new(1, 1)).as_version(Kv.version());
    let claim = |state: &mut State, cluster| drop(Kv.apply(&context, &KvCommand::Init { cluster }.encode(), state));
    for has_history in [true, false] {
        let mut state = State::new();
        if has_history {
            claim(&mut state, 7);
        }
        let skip = Kv.archive_revisions().expect("the store has revisions").skip_past(&state, used, 1);
        state.extend(skip.rows);
        if has_history {
            assert_eq!(revision(&state), 1, "the history stays readable until a cluster claims it");
            claim(&mut state, 8);
        }
        assert_eq!([skip.first_revision, revision(&state)], [used + SKIPPED_BY_NEW_CLUSTER; 2]);
    }
}

/// The next restore from the archive reserves the revisions that a second jump would reach.
#[test]
fn a_store_that_an_archive_has_restored_jumps_again_only_after_another_restore() {
    for (restores, jumps) in [(1, 1), (2, 2)] {
        let mut state = State::new();
        let skip = Kv.archive_revisions().expect("the store has revisions").skip_past(&state, 5, 1);
        state.extend(skip.rows);
        let context = Context::new(LogId::new(1, 1)).as_version(Kv.version()).after_restores(restores);
        Kv.apply(&context, &KvCommand::Init { cluster: 8 }.encode(), &mut state);
        assert_eq!(revision(&state), 5 + jumps * SKIPPED_BY_NEW_CLUSTER);
    }
}

/// Otherwise a lock would reissue the fencing tokens that the lost cluster issued after the backup.
#[test]
fn a_restore_bumps_the_revision_even_without_a_history() {
    for (version, restores, revision) in [(2, 1, 1 + SKIPPED_BY_NEW_CLUSTER), (2, 0, 1), (1, 1, 1)] {
        let context = Context::new(LogId::new(1, 1)).as_version(version).after_restores(restores);
        let mut state = State::new();
        for _ in 0..2 {
            let response = Kv.apply(&context, &KvCommand::Init { cluster: 7 }.encode(), &mut state);
            assert_eq!(KvResponse::decode(&response).expect("a response").revision, revision);
        }
    }
}

/// Clients with a response size limit must get past the creation of many large values, and the server must not hold
/// them all.
#[test]
fn events_and_reads_of_large_values_are_bounded_in_size() {
    let mut state = State::new();
    let megabyte = Bytes::from(vec![0; 1 << 20]);
    let mut execute = |success: Vec<RequestOp>| {
        let command = KvCommand::Txn(TxnRequest { success, ..TxnRequest::default() }).encode();
        let response = Kv.apply(&Context::new(LogId::new(1, 1)).as_version(1), &command, &mut state);
        KvResponse::decode(&response).expect("a response").outcome
    };
    let put = |key: String| {
        Request::Put(PutRequest { key: key.into(), value: megabyte.clone(), ..PutRequest::default() }).into()
    };
    for n in 0..17 {
        execute(vec![put(format!("a{n:02}"))]).expect("it is written");
    }
    let all = RangeRequest { key: "a".into(), range_end: "b".into(), ..RangeRequest::default() };
    let read = |range: &RangeRequest| Request::Range(range.clone()).into();
    assert_eq!(
        execute(vec![put("b".to_owned()), read(&all)]),
        Err(KvError::TooLarge),
        "every replica would have to read it"
    );
    for some in [RangeRequest { limit: 2, ..all.clone() }, RangeRequest { count_only: true, ..all.clone() }] {
        execute(vec![put("b".to_owned()), read(&some)]).expect("it is short");
    }
    let batch = events(&state, 2, 2 << 20).expect("the history");
    assert!(batch.events.len() < 4, "{} events", batch.events.len());
}

/// Without a limit, a short request would crash every replica, and again at each restart.
#[test]
fn an_oversized_response_is_dropped_and_the_writes_are_applied() {
    let megabyte = Bytes::from(vec![0; 1 << 20]);
    let txn = |success| TxnRequest { success, ..TxnRequest::default() };
    let put = |key: &str, value: &Bytes| -> RequestOp {
        Request::Put(PutRequest {
            key: key.to_owned().into(),
            value: value.clone(),
            prev_kv: true,
            ..PutRequest::default()
        })
        .into()
    };
    let reads = |key: &'static str, revision| {
        let read = Request::Range(RangeRequest { key: key.into(), revision, ..RangeRequest::default() });
        vec![RequestOp::from(Request::Txn(txn(vec![read.into(); 6]))); 6]
    };
    let keys: Vec<_> = (0..36).map(|n| format!("a{n:02}")).collect();
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: true };
    let apply = |state: &mut State, command| Kv.apply(&Context::new(LogId::new(1, 1)).as_version(2), &command, state);
    let mut before = State::new();
    apply(&mut before, KvCommand::Txn(txn(keys.iter().map(|key| put(key, &megabyte)).collect())).encode());
    apply(&mut before, KvCommand::Txn(txn(vec![put("a00", &Bytes::new())])).encode());
    for (what, mut ops) in [
        ("one key", reads("a01", 0)),
        ("an old value", reads("a00", 2)),
        ("its own put", [vec![put("new", &megabyte)], reads("new", 0)].concat()),
        ("what it replaces", keys.iter().map(|key| put(key, &Bytes::new())).collect()),
        ("what it deletes", vec![Request::DeleteRange(delete).into()]),
    ] {
        ops.push(put("last", &Bytes::new()));
        let request = IdempotentCommand {
            key: "k".into(),
            write: KvCommand::Txn(txn(ops)).encode(),
            ..IdempotentCommand::default()
        };
        let mut state = before.clone();
        let mut send = || {
            IdempotentResponse::from_response(&apply(&mut state, request.clone().into_command())).expect("a response")
        };
        let IdempotentResponse::First(response) = send() else { panic!("{what} is not applied") };
        assert!(response.len() < 100, "{what}: {} bytes", response.len());
        assert_eq!(
            KvResponse::decode(&response),
            Ok(KvResponse { revision: 4, outcome: Ok(KvOutcome::ResponseTooLarge { succeeded: true }) })
        );
        assert_matches!(send(), IdempotentResponse::Repeated(CachedResponse { is_cut: true, .. }), "{what}");
        let last = range(&state, &RangeRequest { key: "last".into(), ..RangeRequest::default() });
        assert_eq!(last.map(|found| found.count), Ok(1), "{what}");
    }
}

/// A thousand lagging watches must not read the whole history a thousand times.
#[test]
fn events_of_one_key_are_found_without_scanning_the_history() {
    let mut state = State::new();
    for n in 0..1_000 {
        let put = Request::Put(PutRequest { key: format!("{}", n % 400).into(), ..PutRequest::default() });
        let command = KvCommand::Txn(TxnRequest { success: vec![put.into()], ..TxnRequest::default() }).encode();
        Kv.apply(&Context::new(LogId::new(1, 1)).as_version(1), &command, &mut state);
    }
    let batch = events_in(&state, &KeyRange::Key("0".into()), 1, 1_000).expect("the history");
    let revisions: Vec<_> = batch.events.into_iter().filter_map(|event| Some(event.kv?.mod_revision)).collect();
    assert_eq!((revisions, batch.upto), (vec![2, 402, 802], 1_001));
}

/// The lease's first deadline is due together with that of another lease, and so is its next one.
#[test]
fn a_renewed_lease_expires_although_others_did_meanwhile() {
    let mut fixture = Fixture::default();
    let steps = [
        Step::Execute(KvCommand::LeaseGrant { id: 1, ttl_s: 1 }),
        Step::Pass(1),
        Step::Execute(KvCommand::LeaseRenew { ids: vec![1] }),
        Step::Execute(KvCommand::LeaseGrant { id: 2, ttl_s: 2 }),
        Step::Pass(2_000),
    ];
    steps.iter().try_for_each(|step| fixture.step(step, 1)).expect("the store matches the model");
    fixture.compare().expect("the store matches the model");
}
