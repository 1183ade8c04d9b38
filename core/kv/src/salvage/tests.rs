//! Removes ranges of rows from a store that has every kind of row, and checks what is salvaged.

use std::collections::BTreeMap;
use std::ops::Bound::Included;
use std::ops::RangeBounds;

use quorate_core::{Context, LogId, StateMachine, Work};

use super::*;
use crate::api::{Compare, DeleteRangeRequest, Operand, PutRequest, Request, RequestOp, TxnRequest};
use crate::{IdempotentCommand, Kv, KvCommand, Settings, attached, revision, stored, usage};

type Map = BTreeMap<Bytes, Bytes>;

const KEYS: [&str; 9] = ["a", "b", "c", "d0", "d1", "d2", "d3", "d4", "e"];

fn context() -> Context {
    Context::new(LogId::default()).as_version(Kv.version())
}

fn put(key: &'static str, lease: i64) -> KvCommand {
    KvCommand::Put(PutRequest { key: key.into(), value: key.into(), lease, ..PutRequest::default() }.into())
}

/// `b` and `c` have leases, and the keys `d…` are deleted, but not all swept.
fn store() -> Map {
    let delete = DeleteRangeRequest { key: "d".into(), range_end: "e".into(), prev_kv: false };
    let success = vec![RequestOp { request: Some(Request::DeleteRange(delete)) }];
    let settings = Settings::new(1 << 20, 128).with_work_max(Work { rows: 64, bytes: 1 << 20 });
    let mut commands = vec![KvCommand::SetLimits(settings)];
    commands.extend([1, 2].map(|id| KvCommand::LeaseGrant { id, ttl_s: 10 }));
    commands.extend(KEYS.map(|key| put(key, 0)));
    commands.extend([put("b", 1), put("c", 2), KvCommand::Txn(TxnRequest { success, ..TxnRequest::default() })]);
    let mut state = Map::new();
    for command in commands {
        Kv.apply(&context(), &command.encode(), &mut state);
    }
    assert!(RevisionCounter::read(&state).is_some_and(|counter| counter.is_sweeping));
    User { roles: vec![ROOT.to_owned()], ..User::default() }.write(&mut state, ROOT);
    AuthStatus { is_required: true, revision: 1 }.write(&mut state);
    state
}

fn salvage(mut state: Map, gaps: &[RowRange]) -> (Map, Vec<Loss>) {
    state.retain(|row, _| !gaps.iter().any(|gap| gap.contains(row)));
    let given_up = give_up(&mut state, gaps, false);
    let mut salvaged = Map::new();
    each_row(&state, &given_up, &mut |row, value| salvaged.insert(row.clone(), value.read().unwrap()).is_none());
    (salvaged, given_up.losses)
}

#[test]
fn any_lost_range_of_rows_leaves_a_consistent_store() {
    let intact = store();
    let rows: Vec<_> = intact.keys().cloned().collect();
    for (first, last) in (0..rows.len()).flat_map(|last| (0..=last).map(move |first| (first, last))) {
        let gap = (Included(rows[first].clone()), Included(rows[last].clone()));
        let (mut state, losses) = salvage(intact.clone(), std::slice::from_ref(&gap));
        let mut weight = 0;
        for key in KEYS.map(Bytes::from) {
            let is_listed = losses.iter().any(|loss| match loss {
                Loss::Keys(range) => range.contains(&key),
                Loss::LeasedKey { key: lost, .. } => *lost == key,
                _ => false,
            });
            let may_be_back = losses.iter().any(|loss| matches!(loss, Loss::Metadata(it) if it.contains("deletes")));
            let [before, after] = [&intact, &state].map(|state| stored(state, &key, None).unwrap().map(|it| it.kv));
            assert!(after == before.clone().filter(|_| !is_listed) || (may_be_back && before.is_none()), "{gap:?}");
            if let Some(kv) = after {
                weight += crate::quota::weight(&key, &kv.value.into());
                assert!(kv.lease == 0 || attached(&state, kv.lease) == [key], "{gap:?}");
            }
        }
        assert!(usage(&state).used_bytes.is_none_or(|used| used == weight), "{gap:?}");
        assert!(revision(&state) >= revision(&intact) + u64::from(!losses.is_empty()), "{gap:?}");
        assert!(AuthStatus::read(&state).is_required, "{gap:?}");
        assert_eq!(is_locked_out(&state), gap.contains(&Bytes::from("uroot")), "{gap:?}");
        Kv.on_deadline(&context().at(Duration::from_secs(10)), &mut state);
        assert!(!state.keys().any(|row| [ATTACHED, lease::LEASE].contains(&row[0])), "{gap:?}: a lease stays");
    }
}

#[test]
fn a_new_lease_expires_even_if_the_cluster_time_is_lost() {
    let mut state = store();
    Kv.on_deadline(&context().at(Duration::from_secs(1_000)), &mut state);
    assert!(lease::leases(&state).is_empty());
    let (mut state, _) = salvage(state, &[]);
    disable_auth(&mut state);
    Kv.apply(&context(), &KvCommand::LeaseGrant { id: 3, ttl_s: 5 }.encode(), &mut state);
    assert_eq!(lease::leases(&state), [3]);
    Kv.on_deadline(&context().at(Duration::from_secs(5)), &mut state);
    assert!(lease::leases(&state).is_empty());
}

#[test]
fn no_idempotency_record_is_from_the_future() {
    let mut state = store();
    disable_auth(&mut state);
    let time = Duration::from_secs(1_000);
    let command = IdempotentCommand { key: "once".into(), write: put("a", 0).encode(), ..IdempotentCommand::default() };
    Kv.apply(&context().at(time), &command.into_command(), &mut state);
    assert_eq!(give_up(&mut state, &[], false).time_min, time);
}

#[test]
fn only_a_comparison_makes_a_write_depend_on_a_value() {
    let compare = vec![Compare { operand: Some(Operand::Value("1".into())), ..Compare::default() }];
    let nested = RequestOp { request: Some(Request::Txn(TxnRequest { compare, ..TxnRequest::default() })) };
    let txn = KvCommand::Txn(TxnRequest { failure: vec![nested], ..TxnRequest::default() });
    assert!(depends_on(&txn.encode(), b"ka"));
    assert!(!depends_on(&put("a", 0).encode(), b"ka"));
    assert!(depends_on(&put("a", 0).encode(), b"rreader"));
}
