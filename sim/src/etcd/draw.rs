//! Draws operations: mostly Kubernetes' access pattern, occasionally others.

use quorate_check::etcd::Op;
use quorate_check::etcd::request::{Condition, Delete, KeyRange, Put, Range, Step, Txn, Write};
use quorate_check::etcd::watches::{Until, Watch, WatchLog};
use quorate_sim::SplitMix;
use quorate_sim::plan::Workload;
use quorate_sim::subject::Serials;

use super::client_state::{COMPACTED_KEY, ClientState};

/// A lease id that never exists, used by a client that has no lease.
pub(super) const NO_LEASE: i64 = i64::MAX;

/// Two resource prefixes, and their common prefix.
const PREFIXES: [&str; 3] = ["/a/", "/b/", "/"];
/// The default page size of a list.
const PAGE_ITEMS: u64 = 500;
/// The longest watch. A client waits five seconds for a response.
const WATCH_MS_MAX: u64 = 4_000;
const TTL_S_MAX: u64 = 3;

/// Draws an operation. [`fill_in`] adds the parts that depend on the client's state.
pub(super) fn draw(workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Op {
    if rng.chance(workload.read_per_mille) {
        return read(workload, rng);
    }
    let number = rng.below(u64::from(workload.keys));
    let key = format!("{}k{number}", PREFIXES[number as usize % 2]);
    Op::Write(match rng.below(20) {
        0 if workload.history_s > 0 && rng.chance(500) => Write::Retain(rng.between(1, workload.history_s.into())),
        0 => Write::Compact(0),
        1 => Write::Grant { id: lease_id(serials), ttl_s: rng.between(1, TTL_S_MAX).cast_signed() },
        2 | 3 => Write::Renew(vec![0]),
        4 => Write::Revoke(0),
        5 => single(Step::Delete(Delete { span: KeyRange::key(key), wants_before: rng.chance(500) })),
        6 if rng.chance(200) => {
            let span = KeyRange::prefix(PREFIXES[rng.below(3) as usize]);
            single(Step::Delete(Delete { span, wants_before: rng.chance(500) }))
        }
        6 | 7 => {
            let value = value(serials, workload.padding_bytes);
            single(Step::Put(Put { key, value, wants_before: rng.chance(500), ..Put::default() }))
        }
        8 => multi_put(key, workload, serials),
        _ => create(Put { key, value: value(serials, workload.padding_bytes), ..Put::default() }),
    })
}

/// Changes two keys atomically. The second may get an expired lease.
fn multi_put(key: String, workload: &Workload, serials: &mut Serials) -> Write {
    let (first, second) = (value(serials, workload.padding_bytes), value(serials, 0));
    let get = Range { span: KeyRange::prefix("/"), keys_only: true, ..Range::default() };
    let steps = [
        Step::Put(Put { key: format!("{key}/status"), value: second, wants_before: true, ..Put::default() }),
        Step::Put(Put { key, value: first, ..Put::default() }),
        Step::Range(get),
    ];
    Write::Txn(Txn { then: steps.into(), ..Txn::default() })
}

fn read(workload: &Workload, rng: &mut SplitMix) -> Op {
    let span = KeyRange::prefix(PREFIXES[rng.below(3) as usize]);
    let kind = rng.below(10);
    if kind < 4 {
        let until = match rng.chance(150) {
            true => Until::UpToDate,
            false => Until::Passed(rng.skewed(5, WATCH_MS_MAX)),
        };
        return Op::Watch(Watch { span, from: 0, wants_before: rng.chance(900), until, told: WatchLog::default() });
    }
    let limit = if workload.page_items > 0 { workload.page_items.into() } else { PAGE_ITEMS };
    let list = Range { span, limit, ..Range::default() };
    let range = match kind {
        4..7 => list,
        // `fill_in` replaces 1 with a revision that the client has seen.
        7 => Range { revision: 1, ..list },
        8 => Range { span: KeyRange::key(format!("/a/k{}", 2 * rng.below(4))), ..Range::default() },
        _ => match rng.below(3) {
            0 => Range { keys_only: true, ..list },
            1 => Range { count_only: true, ..list },
            _ => Range { newest_first: true, limit: 1, ..list },
        },
    };
    Op::Read { range, stale: rng.chance(workload.stale_per_mille) }
}

/// Fills in the client's state: mod revisions, watch positions and leases.
pub(super) fn fill_in(op: Op, state: &ClientState, workload: &Workload, rng: &mut SplitMix) -> Op {
    match op {
        Op::Write(_) if state.compact_next.is_some() => {
            Op::Write(Write::Compact(state.compact_next.unwrap_or_default()))
        }
        // The events of exactly the compaction revision must still be delivered.
        Op::Write(Write::Compact(_)) if state.removed > state.compacted && rng.chance(400) => {
            Op::Write(Write::Compact(state.removed))
        }
        Op::Write(Write::Compact(_)) => Op::Write(claim_compaction(state)),
        Op::Write(Write::Renew(_)) => Op::Write(Write::Renew(vec![one_of(&state.leases, rng)])),
        Op::Write(Write::Revoke(_)) => Op::Write(Write::Revoke(one_of(&state.leases, rng))),
        Op::Write(Write::Txn(txn)) => Op::Write(fill_in_txn(txn, state, workload, rng)),
        Op::Read { range, stale } if range.revision > 0 => {
            let revision = rng.between(1, state.newest.max(1));
            Op::Read { range: Range { revision, ..range }, stale }
        }
        Op::Watch(watch) => {
            let from = match rng.below(20) {
                0 => rng.between(1, state.newest.max(1)),
                1..6 if state.compacted > 0 => state.compacted,
                _ => state.next.get(&watch.span).copied().unwrap_or_default(),
            };
            Op::Watch(Watch { from, ..watch })
        }
        other => other,
    }
}

fn one_of(leases: &[i64], rng: &mut SplitMix) -> i64 {
    leases.get(rng.below(leases.len() as u64) as usize).copied().unwrap_or(NO_LEASE)
}

/// In Kubernetes, a client may compact if no other client has written the key since its previous attempt.
fn claim_compaction(state: &ClientState) -> Write {
    let (time, revision) = state.compactions;
    let put = Put { key: COMPACTED_KEY.to_owned(), value: revision.to_string(), ..Put::default() };
    compare_or_get(Condition::Version(time), Step::Put(put), COMPACTED_KEY)
}

/// The last put may get a lease. If the client knows the key, a create becomes an update or a delete.
fn fill_in_txn(mut txn: Txn, state: &ClientState, workload: &Workload, rng: &mut SplitMix) -> Write {
    let lease = state.leases.last().copied().filter(|_| rng.chance(250));
    let last = txn.then.iter_mut().rev().find_map(|step| if let Step::Put(put) = step { Some(put) } else { None });
    let Some(put) = last else { return Write::Txn(txn) };
    put.lease = lease.unwrap_or_default();
    let (key, put) = (put.key.clone(), put.clone());
    let seen = state.keys.get(&key).copied().filter(|_| !txn.conditions.is_empty() && rng.chance(950));
    let Some(seen) = seen else { return Write::Txn(txn) };
    let change = match rng.chance(workload.delete_per_mille) {
        true => Step::Delete(Delete { span: KeyRange::key(&key), wants_before: false }),
        false => Step::Put(put),
    };
    compare_or_get(Condition::Changed(seen), change, &key)
}

fn single(step: Step) -> Write {
    Write::Txn(Txn { then: vec![step], ..Txn::default() })
}

fn create(put: Put) -> Write {
    let conditions = vec![(put.key.clone(), Condition::Changed(0))];
    Write::Txn(Txn { conditions, then: vec![Step::Put(put)], otherwise: vec![] })
}

/// Runs `then` if the condition holds for `key`, and otherwise reads the key.
fn compare_or_get(condition: Condition, then: Step, key: &str) -> Write {
    let get = Step::Range(Range { span: KeyRange::key(key), ..Range::default() });
    Write::Txn(Txn { conditions: vec![(key.to_owned(), condition)], then: vec![then], otherwise: vec![get] })
}

/// The same operation with new values, since the old ones may still be written.
pub(super) fn retry(op: Op, workload: &Workload, serials: &mut Serials) -> Op {
    let Op::Write(Write::Txn(mut txn)) = op else { return op };
    for step in &mut txn.then {
        if let Step::Put(put) = step
            && put.key != COMPACTED_KEY
        {
            put.value = value(serials, workload.padding_bytes);
        }
    }
    Op::Write(Write::Txn(txn))
}

pub(super) fn probe_write(serials: &mut Serials) -> Op {
    Op::Write(single(Step::Put(Put { key: "alive".to_owned(), value: value(serials, 0), ..Put::default() })))
}

/// Reads all keys, or watches their whole history.
pub(super) fn probe_read(rng: &mut SplitMix) -> Op {
    let span = KeyRange::all();
    match rng.chance(500) {
        true => Op::Read { range: Range { span, ..Range::default() }, stale: false },
        false => {
            Op::Watch(Watch { span, from: 1, wants_before: true, until: Until::UpToDate, told: WatchLog::default() })
        }
    }
}

/// A unique lease id.
fn lease_id(serials: &mut Serials) -> i64 {
    (serials.client << 32 | serials.take()).cast_signed()
}

/// A unique value.
fn value(serials: &mut Serials, padding_bytes: usize) -> String {
    let serial = serials.take();
    format!("c{}-{serial}{}", serials.client, "x".repeat(padding_bytes))
}
