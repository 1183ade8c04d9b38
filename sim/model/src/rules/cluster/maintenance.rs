//! Backups, hashes, status, health and diagnostics each describe one state that their call can have seen.

use std::collections::{BTreeMap, BTreeSet};

use quorate_check::history::Violation;

use super::call::ClusterCall;
use crate::api::cluster::{
    Alarm, AlarmKind, CHECKS, ClusterRequest, ClusterResponse, Contents, PrefixUsage, Probe, ProbeResult,
};
use crate::api::{ByteString, Rejection};
use crate::coverage::{Coverage, Goal};
use crate::state::State;
use crate::state::cluster::Nodes;
use crate::state::settings::OVERHEAD_BYTES;
use crate::text::{contents_difference, list};

pub(super) const BACKUP_IS_COMPLETE: &str = "a backup is complete and up to date";
pub(super) const HASHES_AGREE: &str = "hashes of the same revision and compaction are equal";
pub(super) const HEALTH_IS_TRUE: &str = "a health check is consistent with its node's state";
pub(super) const BECOMES_HEALTHY: &str = "a recovered cluster whose members all run is healthy";
pub(super) const STATUS_IS_TRUE: &str = "a status or a diagnosis describes a state during the call";

pub(super) const COMPARED: Goal = ("hashes compared", 50);

/// It follows the header of the first page of an etcd snapshot.
const BBOLT_MAGIC: &[u8] = &0xED0C_DAED_u32.to_le_bytes();
/// A cluster that uses this much of its quota is not healthy.
const DEGRADED_FROM_PERCENT: u64 = 80;

pub(super) fn check(calls: &[ClusterCall<'_>], coverage: &mut Coverage) -> Result<(), Violation> {
    for call in calls {
        let Some(result) = call.result() else { continue };
        let property = match call.request {
            ClusterRequest::Backup { .. } => BACKUP_IS_COMPLETE,
            ClusterRequest::Probe(_) | ClusterRequest::Health => HEALTH_IS_TRUE,
            _ => STATUS_IS_TRUE,
        };
        if reports_no_state(call, result) {
            continue;
        }
        let states: Vec<_> = match result {
            Ok(ClusterResponse::Backup { index, .. } | ClusterResponse::Status { index, .. }) => {
                call.state_at(*index).into_iter().collect()
            }
            _ => call.states().collect(),
        };
        if !states.iter().any(|state| describes(call, result, state)) {
            let [first, last] = [call.steps.start(), call.steps.end()].map(|step| call.run.timeline.steps[*step].index);
            let model = states.last().map_or_else(|| "its index is outside them".to_owned(), |it| contrast(result, it));
            return Err(call
                .call
                .violates(property, format!("it ran between the indexes {first} and {last}, and {model}")));
        }
    }
    check_recovery(calls)?;
    compare_hashes(calls, coverage)
}

/// A node that has applied nothing has no state. That differs from the state at index 0 in a migrated or restored
/// cluster. Only its own diagnostics may show it, and never as healthy.
fn reports_no_state(call: &ClusterCall<'_>, result: Result<&ClusterResponse, Rejection>) -> bool {
    use ClusterResponse::{Health, Metrics};
    call.call.node_index == 0
        && matches!(result, Ok(Health { is_healthy: false, revision: 0, .. } | Metrics { revision: 0 }))
}

/// What the model has, for a result that does not describe this state.
fn contrast(result: Result<&ClusterResponse, Rejection>, state: &State) -> String {
    let expected = contents(state);
    if let Ok(ClusterResponse::Backup { contents: received, .. }) = result
        && let Some(difference) = contents_difference(received, &expected)
    {
        return difference;
    }
    let alarms = list(&state.cluster.alarms);
    format!("the model has {expected}, history since revision {}, alarms: {alarms}", state.mvcc.compacted)
}

fn describes(call: &ClusterCall<'_>, result: Result<&ClusterResponse, Rejection>, state: &State) -> bool {
    use ClusterRequest::*;
    let mvcc = &state.mvcc;
    match (call.request, result) {
        (Backup { .. }, Ok(ClusterResponse::Backup { contents: received, file, .. })) => {
            // In etcd's format, a store that was never written has revision 1.
            let revision = mvcc.revision.max(i64::from(file.get(16..20) == Some(BBOLT_MAGIC)));
            *received == Contents { revision, ..contents(state) }
        }
        (AlarmList { kind }, Ok(ClusterResponse::Alarms(listed))) => lists_alarms(call, state, *kind, listed),
        (Status, Ok(ClusterResponse::Status { revision, alarms, .. })) => {
            *revision == mvcc.revision && lists_alarms(call, state, None, alarms)
        }
        (HashKv { revision }, _) if *revision > mvcc.revision => result == Err(Rejection::FutureRevision),
        (HashKv { revision }, _) if (1..mvcc.compacted).contains(revision) => result == Err(Rejection::Compacted),
        (Hash | HashKv { .. }, Ok(ClusterResponse::Hash { revision, hashed, compacted, .. })) => {
            let requested = if let HashKv { revision: at @ 1.. } = call.request { *at } else { mvcc.revision };
            (*revision, *hashed) == (mvcc.revision, requested)
                && compacted.is_none_or(|it| it == mvcc.last_compaction())
        }
        (Downgrade, _) => result == Err(Rejection::NoDowngrade),
        (Probe(probe), Ok(ClusterResponse::Probe(result))) => reports(call, probe, result, state),
        (Health, Ok(ClusterResponse::Health { is_healthy, revision, members, .. })) => {
            let may_work = |nodes: &&Nodes| {
                let raft = &call.run.environment.raft;
                let all_ran = nodes.values().all(|node| raft.has_run(&node.name, call.call));
                nodes.keys().eq(members) && all_ran && !has_two_voters(nodes)
            };
            // A restored cluster ignores the alarms of the old one.
            let is_at_risk = rejects_writes_soon(state) && !mvcc.is_restored;
            *revision == mvcc.revision && (!is_healthy || (!is_at_risk && call.configurations.iter().any(may_work)))
        }
        (Usage { prefix, .. }, Ok(ClusterResponse::Usage { revision, prefixes })) => {
            *revision == mvcc.revision && *prefixes == usage(state, prefix)
        }
        (LastWriter { key, .. }, _) => {
            let last = mvcc.revisions_from(0).rev().flat_map(|it| &it.events).find(|event| event.key == *key);
            let is_forgotten = |revision| !mvcc.keeps_history() || revision <= mvcc.compacted;
            match result {
                Ok(ClusterResponse::Writers { revisions, deleted }) => {
                    last.is_some_and(|last| *revisions == [last.revision] && *deleted == Some(last.kv.is_none()))
                }
                _ => {
                    result == Err(Rejection::KeyNotFound)
                        && last.is_none_or(|last| last.kv.is_none() && is_forgotten(last.revision))
                }
            }
        }
        (Writers { revisions, .. }, _) if revisions.contains(&0) => result == Err(Rejection::Malformed),
        (Writers { revisions, .. }, Ok(ClusterResponse::Writers { revisions: described, .. })) => {
            BTreeSet::from_iter(revisions) == BTreeSet::from_iter(described)
        }
        (Metrics, Ok(ClusterResponse::Metrics { revision })) => *revision == mvcc.revision,
        (Defragment | Page(_), _) => result.is_ok(),
        (Backup { .. } | AlarmList { .. } | Status | Hash | HashKv { .. } | Probe(_) | Health, _) => false,
        (Usage { .. } | Writers { .. } | Metrics, _) => false,
        _ => true,
    }
}

/// How the contents of a restored state differ from this state of the model, if they do.
pub fn difference_from(state: &State, received: &Contents) -> Option<String> {
    let expected = contents(state);
    let describe = || contents_difference(received, &expected).unwrap_or_else(|| format!("the model has {expected}"));
    (*received != expected).then(describe)
}

pub(super) fn contents(state: &State) -> Contents {
    Contents {
        revision: state.mvcc.revision,
        kvs: state.mvcc.keys().values().cloned().collect(),
        leases: state.leases.iter().map(|lease| (lease.id, lease.ttl_s)).collect(),
        users: state.auth.roles_by_user(),
    }
}

/// The usage of each prefix that extends `prefix` to the next slash.
fn usage(state: &State, prefix: &ByteString) -> BTreeMap<ByteString, PrefixUsage> {
    let mut prefixes = BTreeMap::<_, PrefixUsage>::new();
    for kv in state.mvcc.keys().values() {
        let Some(rest) = kv.key.strip_prefix(&**prefix) else { continue };
        let len = prefix.len() + rest.iter().position(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
        let usage = prefixes.entry((&kv.key[..len]).into()).or_default();
        usage.keys += 1;
        usage.bytes += (kv.key.len() + kv.value.len()) as u64 + OVERHEAD_BYTES;
    }
    prefixes
}

fn lists_alarms(call: &ClusterCall<'_>, state: &State, kind: Option<AlarmKind>, listed: &BTreeSet<Alarm>) -> bool {
    let raised = &state.cluster.alarms;
    let is_wanted = |alarm: &Alarm| kind.is_none_or(|kind| alarm.kind == kind);
    let omits_quota = kind != Some(AlarmKind::Corrupt) && !listed.iter().any(|alarm| alarm.kind == AlarmKind::NoSpace);
    raised.iter().all(|alarm| listed.contains(alarm) || !is_wanted(alarm))
        && !(state.is_over_quota() && omits_quota)
        && listed.iter().all(|alarm| is_wanted(alarm) && (raised.contains(alarm) || call.may_raise(state, alarm.kind)))
}

fn reports(call: &ClusterCall<'_>, probe: &Probe, result: &ProbeResult, state: &State) -> bool {
    let is_known = match probe {
        Probe::Grpc { service, .. } => service.is_empty(),
        Probe::Named { readiness, check: Some(check), .. } => {
            *check == CHECKS[0] || (*readiness && CHECKS.contains(check))
        }
        _ => true,
    };
    let fails_for = |kind: AlarmKind| match *probe {
        Probe::Etcd { exclude, .. } => exclude != Some(kind),
        Probe::Named { readiness: true, check, exclude, .. } => {
            let name = Some("data_corruption");
            kind == AlarmKind::Corrupt && check.or(name) == name && exclude != name
        }
        _ => false,
    };
    match result {
        ProbeResult::Passed => is_known && !state.cluster.alarms.iter().any(|alarm| fails_for(alarm.kind)),
        ProbeResult::Alarm(kind) => {
            fails_for(*kind) && (state.cluster.has_alarm(*kind) || call.may_raise(state, *kind))
        }
        ProbeResult::Unavailable(_) => !call.call.is_after_faults,
        ProbeResult::UnknownCheck => !is_known,
    }
}

fn rejects_writes_soon(state: &State) -> bool {
    let percent = state.used_bytes().and_then(|used| (100 * used).checked_div(state.settings.limits().quota_bytes));
    !state.cluster.alarms.is_empty() || percent >= Some(DEGRADED_FROM_PERCENT)
}

/// Either of them can stop the cluster.
fn has_two_voters(nodes: &Nodes) -> bool {
    nodes.values().filter(|node| node.is_voter).count() == 2
}

/// After the faults, a client repeats its request for a while if the verdict is not healthy.
fn check_recovery(calls: &[ClusterCall<'_>]) -> Result<(), Violation> {
    let last = calls.iter().rfind(|call| call.call.is_after_faults && *call.request == ClusterRequest::Health);
    let Some((call, Ok(ClusterResponse::Health { is_healthy: false, reason, .. }))) =
        last.and_then(|it| Some((it, it.result()?)))
    else {
        return Ok(());
    };
    let recovered = &call.run.environment.raft.recovered;
    let is_impaired = |nodes: &&Nodes| has_two_voters(nodes) || !nodes.keys().all(|id| recovered.contains(id));
    // The leader reports a slow follower for a minute after it last needed a purged entry. The client waits less.
    let had_slow_follower = reason.contains("cannot keep up with what is written");
    if call.run.environment.raft.has_slow_links()
        || had_slow_follower
        || call.configurations.iter().any(is_impaired)
        || call.states().any(rejects_writes_soon)
    {
        Ok(())
    } else {
        Err(call.call.violates(BECOMES_HEALTHY, "all members run, and there is no alarm"))
    }
}

fn compare_hashes(calls: &[ClusterCall<'_>], coverage: &mut Coverage) -> Result<(), Violation> {
    let mut hashes = BTreeMap::new();
    for call in calls {
        let Some(result @ Ok(ClusterResponse::Hash { hashed, hash, .. })) = call.result() else { continue };
        let states = call.states().filter(|state| describes(call, result, state));
        let [compacted] = Vec::from_iter(BTreeSet::from_iter(states.map(|state| state.mvcc.compacted)))[..] else {
            continue;
        };
        let Some((other, known)) = hashes.insert((*hashed, compacted), (call.call.operation, hash)) else { continue };
        if known != hash {
            let explanation = format!("revision {hashed} has the hashes {known} and {hash}");
            return Err(Violation::new(HASHES_AGREE, explanation, [other, call.call.operation]));
        }
        coverage.count(COMPARED);
    }
    Ok(())
}
