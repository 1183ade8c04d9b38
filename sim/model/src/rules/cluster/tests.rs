use super::maintenance::*;
use super::nodes::*;
use super::registry::*;
use super::*;
use crate::api::Response;
use crate::api::cluster::ClusterRequest::*;
use crate::api::cluster::{Alarm, AlarmKind, Node, Probe, ProbeResult, member_id};
use crate::log::ModelCommand;
use crate::raft::Configuration;
use crate::state::cluster::Surroundings;
use crate::testing::{TestRun, put};

const ALARM: Alarm = Alarm { member: 1, kind: AlarmKind::NoSpace };

/// Three voters, of which the first leads, and one key at revision 2 and index 2.
fn cluster() -> TestRun {
    let mut run = TestRun::new();
    configure(&mut run, &[1, 2, 3]);
    let raft = &mut run.environment.raft;
    raft.uptimes = (1..=3).map(|id| (format!("n{id}"), std::iter::once(0..u64::MAX).collect())).collect();
    raft.leaders = [(1, (1, 0))].into();
    raft.recovered = [1, 2, 3].into();
    run.call(put("a", "1"));
    run
}

fn configure(run: &mut TestRun, ids: &[u64]) {
    let node = |id: &u64| (*id, Node { name: format!("n{id}"), addrs: vec![format!("n{id}:1")], is_voter: true });
    let index = run.environment.raft.configurations.len() as u64;
    let now_ns = run.step();
    let nodes = ids.iter().map(node).collect();
    run.environment.raft.configurations.push(Configuration {
        index,
        nodes,
        appended_ns: now_ns,
        committed_ns: Some(now_ns),
    });
}

/// Executes a request on the registry, and returns its correct response.
fn commit(run: &mut TestRun, request: &ClusterRequest) -> ClusterResponse {
    let nodes = &run.environment.raft.configurations.last().unwrap().nodes;
    let (response, next) =
        run.state.cluster.execute(Surroundings { nodes, learners_max: 1, new_id: 7 }, request).unwrap();
    run.state.cluster = next.clone();
    run.append(ModelCommand::SetMembers(next));
    response
}

fn change(run: &mut TestRun, request: ClusterRequest) {
    let call = run.start(request.clone().into());
    let response = commit(run, &request);
    run.complete(call, ok(response));
}

fn ok(response: ClusterResponse) -> Outcome {
    Outcome::Ok(Response::Cluster(response))
}

fn violated(run: &TestRun, request: ClusterRequest, outcome: Outcome) -> Option<&'static str> {
    let mut run = run.clone();
    run.call_with(request.into(), outcome).is_after_faults = true;
    run.violated()
}

fn health(is_healthy: bool) -> Outcome {
    ok(ClusterResponse::Health { is_healthy, reason: String::new(), revision: 2, members: [1, 2, 3].into() })
}

#[test]
fn the_registry_is_linearizable() {
    let mut run = cluster();
    let list = MemberList { linearizable: true };
    let add = MemberAdd { urls: vec!["http://x:1".to_owned()], is_learner: false };
    let before = commit(&mut run, &list);
    change(&mut run, add.clone());
    let after = commit(&mut run, &list);
    assert_eq!(violated(&run, list.clone(), ok(after)), None);
    assert_eq!(violated(&run, list, ok(before)), Some(NOTHING_LOST));
    assert_eq!(violated(&run, add.clone(), Outcome::Rejected(Rejection::PeerUrlExists)), None);
    assert_eq!(violated(&run, add, Outcome::Rejected(Rejection::TooManyLearners)), Some(NOTHING_LOST));
    commit(&mut run, &MemberRemove { id: 7 });
    assert_eq!(run.violated(), Some(CHANGE_IS_REQUESTED));
}

#[test]
fn responses_about_nodes_follow_raft() {
    let mut run = cluster();
    let remove = NodeRemove { node: format!("{:016x}", 3), force: false };
    assert_eq!(violated(&run, remove.clone(), ok(ClusterResponse::Node(3))), Some(FOLLOWS_RAFT));
    assert_eq!(violated(&run, remove.clone(), Outcome::Rejected(Rejection::MemberNotFound)), Some(FOLLOWS_RAFT));
    assert_eq!(violated(&run, MoveLeader { id: member_id(1) }, ok(ClusterResponse::Done)), None);
    assert_eq!(violated(&run, Transfer { to: None }, ok(ClusterResponse::Node(2))), Some(LEADER_LEADS));
    configure(&mut run, &[1, 2]);
    assert_eq!(violated(&run, remove, ok(ClusterResponse::Node(3))), None);
    configure(&mut run, &[1, 2, 3]);
    assert_eq!(run.violated(), Some(STAYS_OUT));
}

#[test]
fn a_backup_has_a_whole_and_recent_state() {
    let mut run = cluster();
    let old = contents(&run.state);
    run.call(put("b", "1"));
    let backup = |index, contents| ok(ClusterResponse::Backup { index, contents, file: "".into() });
    assert_eq!(violated(&run, Backup { stale: false }, backup(3, contents(&run.state))), None);
    assert_eq!(violated(&run, Backup { stale: false }, backup(3, old.clone())), Some(BACKUP_IS_COMPLETE));
    assert_eq!(violated(&run, Backup { stale: false }, backup(2, old)), Some(BACKUP_IS_COMPLETE));
}

#[test]
fn hashes_of_one_revision_are_equal() {
    let mut run = cluster();
    let hash = |revision, hash| ok(ClusterResponse::Hash { revision, hashed: 2, compacted: Some(-1), hash });
    run.call_with(HashKv { revision: 0 }.into(), hash(2, 5));
    run.call(put("b", "1"));
    assert_eq!(violated(&run, HashKv { revision: 2 }, hash(3, 5)), None);
    assert_eq!(violated(&run, HashKv { revision: 2 }, hash(3, 6)), Some(HASHES_AGREE));
    assert_eq!(violated(&run, HashKv { revision: 2 }, Outcome::Rejected(Rejection::Compacted)), Some(STATUS_IS_TRUE));
}

#[test]
fn a_node_without_a_state_is_not_healthy_and_has_revision_0_in_a_migrated_cluster_too() {
    let mut run = cluster();
    run.calls.clear();
    for entry in &mut run.log {
        entry.index = 0;
    }
    run.append(ModelCommand::Tick);
    let violated_at = |node_index, is_healthy| {
        let mut run = run.clone();
        let health = ClusterResponse::Health { is_healthy, reason: String::new(), revision: 0, members: [].into() };
        run.call_with(Health.into(), ok(health)).node_index = node_index;
        run.violated()
    };
    assert_eq!(violated_at(0, false), None);
    assert_eq!(violated_at(0, true), Some(HEALTH_IS_TRUE));
    assert_eq!(violated_at(3, false), Some(HEALTH_IS_TRUE));
}

#[test]
fn health_reflects_members_and_alarms() {
    let mut run = cluster();
    assert_eq!(violated(&run, Health, health(true)), None);
    assert_eq!(violated(&run, Health, health(false)), Some(BECOMES_HEALTHY));
    assert_eq!(violated(&run, Health, Outcome::NotApplied), Some(PROGRESS));
    assert_eq!(violated(&run, Health, Outcome::Rejected(Rejection::UnsupportedVersion)), Some(SUPPORTED));
    let mut with_dead_member = run.clone();
    with_dead_member.environment.raft.uptimes.remove("n3");
    assert_eq!(violated(&with_dead_member, Health, health(true)), Some(HEALTH_IS_TRUE));
    change(&mut run, AlarmRaise(ALARM));
    let probe = |exclude| ClusterRequest::Probe(Probe::Etcd { serializable: false, exclude });
    let passed = ok(ClusterResponse::Probe(ProbeResult::Passed));
    assert_eq!(violated(&run, Health, health(true)), Some(HEALTH_IS_TRUE));
    assert_eq!(violated(&run, probe(Some(ALARM.kind)), passed.clone()), None);
    assert_eq!(violated(&run, probe(None), passed), Some(HEALTH_IS_TRUE));
    assert_eq!(violated(&run, AlarmList { kind: None }, ok(ClusterResponse::Alarms([].into()))), Some(STATUS_IS_TRUE));
}
