//! Members, alarms, backups and maintenance.
//!
//! Clients add members at addresses where no node listens, and remove only those. Only the operator knows which nodes
//! the cluster can spare.

mod flow;

use model::api::cluster::{Alarm, AlarmKind, CHECKS, ClusterRequest, ClusterResponse, Member, Page, Probe};
use model::api::{Rejection, Request, Response};
use model::call::{Call, Outcome, Protocol};
use quorate_sim::SplitMix;
use quorate_sim::plan::{FaultSpec, MemberFault, RunPlan, TimedFault, Victim};
use quorate_sim::subject::OperatorRequest;

pub(crate) use self::flow::Flow;
use super::{Draw, Task, auth};
use crate::workload::features::Feature;

/// How long a client waits for a request that copies the whole store.
const COPY_MS_MAX: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct Memory {
    members: Vec<Member>,
    /// The revision of the last hash, which the client requests again at another node.
    hashed: i64,
    suspects_alarm: bool,
}

impl Memory {
    pub(super) fn remember(&mut self, call: &Call) {
        match (&call.request, &call.outcome) {
            (Request::Cluster(ClusterRequest::AlarmRaise(_)), _)
            | (_, Outcome::Rejected(Rejection::NoSpace | Rejection::Corrupt)) => self.suspects_alarm = true,
            (Request::Cluster(ClusterRequest::AlarmDisarm(_)), outcome) => {
                self.suspects_alarm = !matches!(outcome, Outcome::Ok(_));
            }
            (_, Outcome::Ok(Response::Cluster(response))) => match response {
                ClusterResponse::Alarms(alarms) => self.suspects_alarm &= !alarms.is_empty(),
                ClusterResponse::Members { members, .. } => self.members.clone_from(members),
                ClusterResponse::Hash { hashed, .. } => self.hashed = *hashed,
                _ => {}
            },
            _ => {}
        }
    }
}

impl Draw<'_> {
    /// The task for a request of the run's operator.
    pub(crate) fn operator_task(&mut self, request: &OperatorRequest) -> Option<Task> {
        let flow = match request {
            _ if !self.has(Feature::Members) => return None,
            OperatorRequest::Remove(id) => Flow::Remove { node_id: id.0 },
            OperatorRequest::Transfer { name, id } => Flow::Transfer { name: name.clone(), node_id: id.map(|id| id.0) },
            _ => return None,
        };
        // A retry must get past a cluster that is too old for etcd's API.
        let protocol = if self.chance(250) { Protocol::Rest } else { self.protocol };
        Some(Task::By(protocol, auth::as_root(self, Task::Cluster(flow)).into()))
    }

    /// Lists what a restored cluster must have forgotten.
    pub(crate) fn list_members(&mut self) -> Task {
        let etcd = [ClusterRequest::MemberList { linearizable: true }, ClusterRequest::AlarmList { kind: None }];
        let requests = etcd.into_iter().filter(|_| self.features.has_etcd()).chain([ClusterRequest::NodeList]);
        auth::as_root(self, Task::Sequence(requests.map(send).collect()))
    }

    /// A member that the client has seen, or else an unknown id.
    fn member(&mut self, fits: fn(&Member) -> bool) -> u64 {
        let ids: Vec<_> = self.memory.cluster.members.iter().filter(|member| fits(member)).map(|it| it.id).collect();
        if ids.is_empty() { self.rng.between(1, 3) } else { self.one_of(&ids) }
    }

    /// They are few, so that clients collide.
    fn absent_addr(&mut self) -> String {
        format!("absent{}:2380", self.rng.below(8))
    }

    fn peer_urls(&mut self) -> Vec<String> {
        if self.is_invalid() {
            return Vec::from_iter(
                self.one_of(&[None, Some("absent:2380"), Some("http://absent"), Some("http://a:1/b")])
                    .map(str::to_owned),
            );
        }
        let count = self.one_of(&[1, 1, 1, 2]);
        (0..count).map(|_| format!("{}://{}", self.one_of(&["http", "https"]), self.absent_addr())).collect()
    }

    fn alarm_kind(&mut self) -> AlarmKind {
        if self.chance(200) { AlarmKind::Corrupt } else { AlarmKind::NoSpace }
    }

    fn maybe<T>(&mut self, draw: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.chance(400).then(|| draw(self))
    }
}

fn send(request: ClusterRequest) -> Task {
    Task::Send(request.into())
}

fn disruptive(request: ClusterRequest) -> Task {
    Task::Cluster(Flow::Disruptive(request))
}

pub(super) fn draw_members(draw: &mut Draw<'_>) -> Option<Task> {
    Some(if draw.is_rest() { draw_nodes(draw) } else { draw_etcd_members(draw) })
}

fn draw_etcd_members(draw: &mut Draw<'_>) -> Task {
    send(match draw.rng.below(40) {
        0..12 => ClusterRequest::MemberAdd { urls: draw.peer_urls(), is_learner: draw.chance(300) },
        12..19 => ClusterRequest::MemberUpdate { id: draw.member(|_| true), urls: draw.peer_urls() },
        19..27 => ClusterRequest::MemberRemove { id: draw.member(|member| member.name.is_empty()) },
        27..30 => ClusterRequest::MemberPromote { id: draw.member(|_| true) },
        30..32 => return disruptive(ClusterRequest::MoveLeader { id: draw.member(|_| true) }),
        _ => ClusterRequest::MemberList { linearizable: draw.chance(600) },
    })
}

fn draw_nodes(draw: &mut Draw<'_>) -> Task {
    let node = format!("n{}", draw.rng.between(1, 6));
    disruptive(match draw.rng.below(24) {
        0 => {
            let addrs = Vec::from_iter((!draw.is_invalid()).then(|| draw.absent_addr()));
            ClusterRequest::NodeAdd { name: "absent".to_owned(), addrs, is_learner: draw.chance(500) }
        }
        1..3 => ClusterRequest::Transfer { to: draw.chance(700).then_some(node) },
        3..5 => ClusterRequest::NodePromote { node },
        5..7 => ClusterRequest::NodeRemove { node: "absent".to_owned(), force: draw.chance(500) },
        _ => return send(ClusterRequest::NodeList),
    })
}

pub(super) fn draw_backup(draw: &mut Draw<'_>) -> Option<Task> {
    // Only REST has a linearizable backup, and only REST has one in Quorate's format.
    let stale = draw.chance(if draw.is_rest() { 300 } else { 500 });
    Some(Task::SendFor(ClusterRequest::Backup { stale }.into(), COPY_MS_MAX))
}

pub(super) fn draw_maintenance(draw: &mut Draw<'_>) -> Option<Task> {
    Some(if draw.is_rest() { send(draw_diagnosis(draw)) } else { draw_etcd_maintenance(draw) })
}

fn draw_etcd_maintenance(draw: &mut Draw<'_>) -> Task {
    let hashed = draw.memory.cluster.hashed;
    send(match draw.rng.below(40) {
        0..4 => ClusterRequest::AlarmRaise(Alarm { member: draw.member(|_| true), kind: draw.alarm_kind() }),
        4 => ClusterRequest::AlarmDisarm(Alarm { member: draw.member(|_| true), kind: draw.alarm_kind() }),
        5..8 => ClusterRequest::AlarmList { kind: draw.maybe(Draw::alarm_kind) },
        8..13 => ClusterRequest::Status,
        13..15 => return Task::SendFor(ClusterRequest::Defragment.into(), COPY_MS_MAX),
        15 => ClusterRequest::Downgrade,
        16..18 => {
            let service = if draw.chance(200) { "etcdserverpb.Other" } else { "" }.to_owned();
            ClusterRequest::Probe(Probe::Grpc { service, watch: draw.chance(500) })
        }
        18..21 => {
            ClusterRequest::Probe(Probe::Etcd { serializable: draw.chance(500), exclude: draw.maybe(Draw::alarm_kind) })
        }
        21..23 => ClusterRequest::Hash,
        23..26 => ClusterRequest::HashKv { revision: draw.one_of(&[-1, 0, 1, hashed + 5]) },
        26..34 if hashed > 0 => ClusterRequest::HashKv { revision: hashed },
        _ => return Task::Cluster(Flow::Rehash { ms: draw.rng.skewed(1, 300) }),
    })
}

fn draw_diagnosis(draw: &mut Draw<'_>) -> ClusterRequest {
    let stale = draw.chance(400);
    match draw.rng.below(32) {
        0..8 => ClusterRequest::Health,
        8..12 => ClusterRequest::Usage { prefix: draw.maybe(Draw::prefix).unwrap_or_default(), stale },
        12..16 => ClusterRequest::LastWriter { key: draw.key(), stale },
        16..18 => {
            let first = if draw.is_invalid() { 0 } else { draw.rng.between(1, 50).cast_signed() };
            ClusterRequest::Writers { revisions: (first..first + draw.one_of(&[1, 3])).collect(), stale }
        }
        18 => ClusterRequest::Metrics,
        19 => ClusterRequest::Probe(Probe::Alive),
        20..22 => ClusterRequest::Probe(Probe::Etcd { serializable: stale, exclude: draw.maybe(Draw::alarm_kind) }),
        22..28 => {
            let [check, exclude] = [(); 2].map(|()| draw.maybe(|draw| draw.one_of(&CHECKS)));
            ClusterRequest::Probe(Probe::Named { readiness: draw.chance(600), check, exclude, verbose: stale })
        }
        _ => ClusterRequest::Page(draw.one_of(&[
            Page::Index,
            Page::IndexOptions,
            Page::Version,
            Page::SlowRequests,
            Page::Clients,
            Page::Scrub,
        ])),
    }
}

/// An alarm stops other clients, so a client that has raised or met one disarms it soon.
pub(super) fn disarm(draw: &mut Draw<'_>) -> Option<Task> {
    let has_alarms = draw.has(Feature::Maintenance) && draw.features.has_etcd();
    let is_due = has_alarms && draw.memory.cluster.suspects_alarm && draw.chance(400);
    is_due.then(|| auth::as_root(draw, Task::Cluster(Flow::DisarmAll)))
}

pub(super) fn final_tasks(draw: &mut Draw<'_>) -> Vec<Task> {
    let ready = Probe::Named { readiness: true, check: None, exclude: None, verbose: false };
    let probes = [ready, Probe::Etcd { serializable: false, exclude: None }].map(ClusterRequest::Probe).map(send);
    let tasks = [
        (Feature::Members, draw.list_members()),
        (Feature::Maintenance, Task::Sequence([Task::Cluster(Flow::AwaitHealth)].into_iter().chain(probes).collect())),
    ];
    tasks.into_iter().filter(|(feature, _)| draw.has(*feature)).map(|(_, task)| task).collect()
}

/// Adds a rolling upgrade to most plans that start on a release, so that clients use the old data with the new version.
/// The checks of an operator's mistake need a time without restarts.
pub(super) fn add_upgrade(plan: &mut RunPlan) {
    let mut rng = SplitMix::labelled(plan.seed, "rolling upgrade");
    if plan.setup.memory || plan.faults.iter().any(|it| matches!(it.kind, FaultSpec::Mistake(_))) || rng.chance(250) {
        return;
    }
    let mut at_ms = rng.between(plan.heal_ms / 5, plan.heal_ms / 2);
    for node in 1..=plan.nodes {
        let kind = FaultSpec::Member(MemberFault::Restart(Victim::Node(node)));
        plan.faults.push(TimedFault::new(at_ms, 400, kind));
        at_ms += rng.below(400);
    }
    plan.faults.sort_by_key(|fault| fault.at_ms);
}
