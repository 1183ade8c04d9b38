//! The services `Cluster`, `Maintenance` and `grpc.health.v1.Health`.

use futures_util::stream;
use model::api::cluster::{Alarm, AlarmKind, ClusterRequest, ClusterResponse, Member, Probe, ProbeResult};
use model::call::{Outcome, Protocol};
use sha2::{Digest, Sha256};

use super::message::{Fields, Message};
use super::transport::{Method, call, open};
use crate::workload::client::backup;
use crate::workload::client::exchange::Exchange;

const MEMBER_LIST: Method = ("etcdserverpb.Cluster/MemberList", "cluster/member/list");
const MEMBER_ADD: Method = ("etcdserverpb.Cluster/MemberAdd", "cluster/member/add");
const MEMBER_UPDATE: Method = ("etcdserverpb.Cluster/MemberUpdate", "cluster/member/update");
const MEMBER_PROMOTE: Method = ("etcdserverpb.Cluster/MemberPromote", "cluster/member/promote");
const MEMBER_REMOVE: Method = ("etcdserverpb.Cluster/MemberRemove", "cluster/member/remove");
const MOVE_LEADER: Method = ("etcdserverpb.Maintenance/MoveLeader", "maintenance/transfer-leadership");
const ALARM: Method = ("etcdserverpb.Maintenance/Alarm", "maintenance/alarm");
const SNAPSHOT: Method = ("etcdserverpb.Maintenance/Snapshot", "maintenance/snapshot");
const STATUS: Method = ("etcdserverpb.Maintenance/Status", "maintenance/status");
const HASH: Method = ("etcdserverpb.Maintenance/Hash", "maintenance/hash");
const HASH_KV: Method = ("etcdserverpb.Maintenance/HashKV", "maintenance/hashkv");
const DEFRAGMENT: Method = ("etcdserverpb.Maintenance/Defragment", "maintenance/defragment");
const DOWNGRADE: Method = ("etcdserverpb.Maintenance/Downgrade", "maintenance/downgrade");
const HEALTH_CHECK: Method = ("grpc.health.v1.Health/Check", "");
const HEALTH_WATCH: Method = ("grpc.health.v1.Health/Watch", "");

const ALARM_KINDS: [&str; 3] = ["NONE", "NOSPACE", "CORRUPT"];
const NO_LEADER: &str = "etcdserver: no leader";

pub(super) fn supports(request: &ClusterRequest, protocol: Protocol) -> bool {
    encode(request).is_some_and(|((_, gateway), _)| protocol == Protocol::Grpc || !gateway.is_empty())
}

pub(super) async fn send(exchange: &Exchange, request: &ClusterRequest) -> Result<ClusterResponse, Outcome> {
    let (method, message) = encode(request).expect("the protocol supports it");
    let response = match (method, request) {
        (SNAPSHOT, _) => return snapshot(exchange).await,
        (_, ClusterRequest::Probe(_)) => return probe(exchange, method, message).await.map(ClusterResponse::Probe),
        _ => call(exchange, method, message).await?,
    };
    if ![MOVE_LEADER, DEFRAGMENT].contains(&method) {
        check_header(exchange, &response)?;
    }
    let members = |field| response.messages((field, "members")).iter().map(member).collect();
    let revision = response.revision();
    let hash = || response.uint((2, "hash")) as u32;
    Ok(match method {
        MEMBER_ADD => {
            let added = response.message((2, "member")).map(|added| member(&added).id);
            ClusterResponse::Members { added, members: members(3) }
        }
        MEMBER_LIST | MEMBER_UPDATE | MEMBER_PROMOTE | MEMBER_REMOVE => {
            ClusterResponse::Members { added: None, members: members(2) }
        }
        ALARM => {
            let alarm =
                |it: &Fields| alarm(it.uint((1, "memberID")), ALARM_KINDS[it.enumeration((2, "alarm"), &ALARM_KINDS)]);
            let alarms = response.messages((2, "alarms")).iter().map(alarm).collect::<Option<_>>();
            ClusterResponse::Alarms(alarms.ok_or_else(|| unexpected(&response))?)
        }
        STATUS => status(&response).ok_or_else(|| unexpected(&response))?,
        HASH => ClusterResponse::Hash { revision, hashed: revision, compacted: None, hash: hash() },
        HASH_KV => {
            let compacted = response.int((3, "compact_revision"));
            let hashed = response.int((4, "hash_revision"));
            ClusterResponse::Hash { revision, hashed, compacted: Some(compacted), hash: hash() }
        }
        _ => ClusterResponse::Done,
    })
}

fn encode(request: &ClusterRequest) -> Option<(Method, Message)> {
    let message = Message::new();
    let alarm = |action, member, kind: Option<AlarmKind>| {
        let message = Message::new().enumeration((1, "action"), action, &["GET", "ACTIVATE", "DEACTIVATE"]);
        let kind = kind.map_or(0, |kind| kind as usize);
        (ALARM, message.uint((2, "memberID"), member).enumeration((3, "alarm"), kind, &ALARM_KINDS))
    };
    Some(match request {
        ClusterRequest::MemberList { linearizable } => (MEMBER_LIST, message.bool((1, "linearizable"), *linearizable)),
        ClusterRequest::MemberAdd { urls, is_learner } => {
            (MEMBER_ADD, message.texts((1, "peerURLs"), urls).bool((2, "isLearner"), *is_learner))
        }
        ClusterRequest::MemberUpdate { id, urls } => {
            (MEMBER_UPDATE, message.uint((1, "ID"), *id).texts((2, "peerURLs"), urls))
        }
        ClusterRequest::MemberPromote { id } => (MEMBER_PROMOTE, message.uint((1, "ID"), *id)),
        ClusterRequest::MemberRemove { id } => (MEMBER_REMOVE, message.uint((1, "ID"), *id)),
        ClusterRequest::MoveLeader { id } => (MOVE_LEADER, message.uint((1, "targetID"), *id)),
        ClusterRequest::AlarmList { kind } => alarm(0, 0, *kind),
        ClusterRequest::AlarmRaise(Alarm { member, kind }) => alarm(1, *member, Some(*kind)),
        ClusterRequest::AlarmDisarm(Alarm { member, kind }) => alarm(2, *member, Some(*kind)),
        ClusterRequest::Backup { stale: true } => (SNAPSHOT, message),
        ClusterRequest::Status => (STATUS, message),
        ClusterRequest::Hash => (HASH, message),
        ClusterRequest::HashKv { revision } => (HASH_KV, message.int((1, "revision"), *revision)),
        ClusterRequest::Defragment => (DEFRAGMENT, message),
        ClusterRequest::Downgrade => (DOWNGRADE, message),
        ClusterRequest::Probe(Probe::Grpc { service, watch }) => {
            (if *watch { HEALTH_WATCH } else { HEALTH_CHECK }, message.text((1, "service"), service))
        }
        _ => return None,
    })
}

/// A node's member id and its cluster's id never change.
fn check_header(exchange: &Exchange, response: &Fields) -> Result<(), Outcome> {
    let expected = exchange.server.public_ids();
    let ids = response.message((1, "header")).map(|it| (it.uint((1, "cluster_id")), it.uint((2, "member_id"))));
    if ids == Some((expected.cluster, expected.member)) { Ok(()) } else { Err(unexpected(response)) }
}

fn member(member: &Fields) -> Member {
    let id = member.uint((1, "ID"));
    let name = member.text((2, "name"));
    Member { id, name, urls: member.texts((3, "peerURLs")), is_learner: member.bool((5, "isLearner")) }
}

fn alarm(member: u64, name: &str) -> Option<Alarm> {
    Some(Alarm { member, kind: AlarmKind::named(name)? })
}

fn status(status: &Fields) -> Option<ClusterResponse> {
    let leader = Some(status.uint((4, "leader"))).filter(|id| *id != 0);
    let index = status.uint((7, "raftAppliedIndex"));
    let (no_leader, alarms): (Vec<_>, Vec<_>) = status.texts((8, "errors")).into_iter().partition(|it| it == NO_LEADER);
    let alarm = |text: &String| {
        let (member, name) = text.strip_prefix("memberID:")?.trim_end().split_once(" alarm:")?;
        alarm(member.parse().ok()?, name)
    };
    let is_well_formed = [(2, "version"), (11, "storageVersion")].iter().all(|it| status.text(*it).starts_with("3.6."))
        && status.int((3, "dbSize")) > 0
        && status.int((9, "dbSizeInUse")) <= status.int((3, "dbSize"))
        && status.uint((5, "raftIndex")) >= index
        && !status.bool((10, "isLearner"))
        && no_leader.is_empty() == leader.is_some();
    let alarms = alarms.iter().map(alarm).collect::<Option<_>>()?;
    is_well_formed.then(|| ClusterResponse::Status { index, revision: status.revision(), leader, alarms })
}

/// As `etcdctl snapshot save`: reads until no bytes remain, and checks the hash at the end.
async fn snapshot(exchange: &Exchange) -> Result<ClusterResponse, Outcome> {
    let mut responses = open(exchange, SNAPSHOT, stream::iter([Message::new()])).await;
    let mut file = Vec::new();
    while let Some(response) = responses.next().await.map_err(unless_disk_failed)? {
        check_header(exchange, &response)?;
        let blob = response.bytes((3, "blob"));
        if response.uint((2, "remaining_bytes")) == 0 && *blob == Sha256::digest(&file)[..] {
            return backup::read(&[&file, &*blob].concat());
        }
        file.extend_from_slice(&blob);
    }
    Err(Outcome::Unexpected("the snapshot does not end with its hash".to_owned()))
}

/// A store that cannot be read ends the stream with `INTERNAL`.
fn unless_disk_failed(outcome: Outcome) -> Outcome {
    if matches!(&outcome, Outcome::Unexpected(text) if text.starts_with("code 13:")) {
        Outcome::NotApplied
    } else {
        outcome
    }
}

async fn probe(exchange: &Exchange, method: Method, request: Message) -> Result<ProbeResult, Outcome> {
    match call(exchange, method, request).await.map(|response| (response.int((1, "status")), response)) {
        Ok((1, _)) => Ok(ProbeResult::Passed),
        Ok((2, _)) => Ok(ProbeResult::Unavailable("NOT_SERVING".to_owned())),
        Ok((3, _)) if method == HEALTH_WATCH => Ok(ProbeResult::UnknownCheck),
        Ok((_, response)) => Err(unexpected(&response)),
        Err(Outcome::Unexpected(text)) if text == "code 5: unknown service" => Ok(ProbeResult::UnknownCheck),
        Err(outcome) => Err(outcome),
    }
}

fn unexpected(response: &Fields) -> Outcome {
    Outcome::Unexpected(response.to_string())
}
