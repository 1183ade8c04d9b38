//! The requests of each operation, written from etcd's documentation. They share no code with the server.

use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant as _};
use quorate::WriteError;
use quorate_kv::{KvCommand, Settings};
use quorate_sim::platform::{SimInstant, SimRuntime};
use quorate_sim::subject::OpResponse;
use serde_json::{Value, json};

use super::gateway::{GatewayClient, decoded, encoded, next, number, text};
use super::op::{AcquireCall, ELECTION, HolderKey, LOCK, ListedMember, MemberListing, Op, Outcome};

/// Runs in the node's process.
pub(super) async fn execute(gateway: GatewayClient, op: Op) -> OpResponse<Outcome> {
    gateway.start_leader_tasks();
    let (outcome, disk_full) = match attempt(&gateway, &op).await {
        Err(Outcome::Unknown) if !op.is_write() => (Outcome::Failed, false),
        // Quotas and alarms do not apply to the other operations, so the disk is full.
        Err(Outcome::NoSpace) if !matches!(op, Op::Acquire(_) | Op::Proclaim(_) | Op::Put { .. }) => {
            (Outcome::Failed, true)
        }
        Ok(outcome) | Err(outcome) => (outcome, false),
    };
    OpResponse { outcome, disk_full }
}

async fn attempt(gateway: &GatewayClient, op: &Op) -> Result<Outcome, Outcome> {
    let alarm = |action, id| ("maintenance/alarm", json!({ "action": action, "memberID": id, "alarm": "NOSPACE" }));
    let (path, request) = match op {
        Op::Acquire(request) => return acquire(gateway, *request).await,
        Op::Observe { name, duration_ms } => return Ok(observe(gateway, name, *duration_ms).await),
        Op::Quota(bytes) => return Ok(set_quota(gateway, *bytes).await),
        Op::List => return list(gateway).await.map(Outcome::Listed),
        Op::Unlock(key) => ("lock/unlock", json!({ "key": encoded(key) })),
        Op::Resign(held) => ("election/resign", json!({ "leader": leader(held) })),
        Op::Proclaim(held) => ("election/proclaim", json!({ "leader": leader(held), "value": encoded("news") })),
        Op::Revoke(id) => ("lease/revoke", json!({ "ID": id })),
        Op::Put { key, bytes } => ("kv/put", json!({ "key": encoded(key), "value": encoded(&"x".repeat(*bytes)) })),
        Op::Compact(revision) => ("kv/compaction", json!({ "revision": revision })),
        Op::Hash(revision) => ("maintenance/hashkv", json!({ "revision": revision })),
        Op::RaiseAlarm(id) => alarm("ACTIVATE", id),
        Op::Disarm(id) => alarm("DEACTIVATE", id),
        Op::Add { url, is_learner } => ("cluster/member/add", json!({ "peerURLs": [url], "isLearner": is_learner })),
        Op::Update { id, url } => ("cluster/member/update", json!({ "ID": id, "peerURLs": [url] })),
        Op::Promote(id) => ("cluster/member/promote", json!({ "ID": id })),
        Op::Remove(id) => ("cluster/member/remove", json!({ "ID": id })),
    };
    let response = gateway.call(path, request).await?;
    Ok(match op {
        Op::Add { .. } => Outcome::Added(number(&response["member"]["ID"])),
        Op::Put { key, .. } => read_back(gateway, key, revision(&response)).await,
        Op::Hash(_) => {
            let [revision, compacted, hash] =
                ["hash_revision", "compact_revision", "hash"].map(|name| number(&response[name]));
            Outcome::Hashed { revision, compacted, hash }
        }
        _ => Outcome::Done(revision(&response)),
    })
}

/// Checks read-your-writes. A node may time out waiting for the write, by its own clock, which may jump.
async fn read_back(gateway: &GatewayClient, key: &str, written: u64) -> Outcome {
    let start = SimInstant::now();
    match gateway.call("kv/range", json!({ "key": encoded(key), "serializable": true })).await {
        Ok(read) if revision(&read) < written && start.elapsed() < Duration::from_millis(300) => {
            Outcome::StaleRead(written)
        }
        _ => Outcome::Done(written),
    }
}

async fn acquire(gateway: &GatewayClient, request: AcquireCall) -> Result<Outcome, Outcome> {
    match gateway.call("lease/grant", json!({ "ID": request.lease, "TTL": request.ttl_s })).await {
        Ok(_) | Err(Outcome::Rejected(_)) => {}
        Err(outcome) => return Err(outcome),
    }
    let mut call = Box::pin(enqueue(gateway.clone(), request));
    if let Ok(held) = SimRuntime::timeout(Duration::from_millis(request.timeout_ms), &mut call).await {
        return held.map(Outcome::Acquired);
    }
    drop(SimRuntime::spawn(SimRuntime::timeout(Duration::from_millis(request.linger_ms), call)));
    Ok(Outcome::TimedOut)
}

async fn enqueue(gateway: GatewayClient, AcquireCall { name, lease, .. }: AcquireCall) -> Result<HolderKey, Outcome> {
    let path = if name == LOCK { "lock/lock" } else { "election/campaign" };
    let response = gateway.call(path, json!({ "name": encoded(name), "lease": lease })).await?;
    let own = response.get("leader").unwrap_or(&response);
    Ok(HolderKey {
        key: decoded(&own["key"]),
        lease,
        created: own.get("rev").map(number),
        revision: revision(&response),
    })
}

async fn observe(gateway: &GatewayClient, name: &str, duration_ms: u64) -> Outcome {
    let mut holders = Vec::new();
    let listen = async {
        let mut responses = gateway.open("election/observe", json!({ "name": encoded(name) })).await;
        while let Some(response) = next(&mut responses).await.as_ref().and_then(|line| line.get("result")) {
            let (kv, revision) = (&response["kv"], revision(response));
            let created = Some(number(&kv["create_revision"]));
            holders.push(HolderKey { key: decoded(&kv["key"]), lease: number(&kv["lease"]), created, revision });
        }
    };
    // The received messages count, however the stream ends.
    let _ = SimRuntime::timeout(Duration::from_millis(duration_ms), listen).await;
    Outcome::Observed(holders)
}

/// etcd's API has no such request, so the command is proposed directly, as the REST API does.
async fn set_quota(gateway: &GatewayClient, quota_bytes: u64) -> Outcome {
    let settings = Settings::new(quota_bytes, Settings::default().txn_ops_max);
    match gateway.node.write(KvCommand::SetLimits(settings).encode()).await {
        Ok(_) => Outcome::Done(0),
        Err(WriteError::NotApplied(_)) => Outcome::Failed,
        Err(WriteError::Unknown(_)) => Outcome::Unknown,
    }
}

/// Lists the members first: on their own, alarms may be read from a stale state.
async fn list(gateway: &GatewayClient) -> Result<MemberListing, Outcome> {
    let members = gateway.call("cluster/member/list", json!({ "linearizable": true })).await?;
    let alarms = gateway.call("maintenance/alarm", json!({})).await?;
    let member = |member: &Value| ListedMember {
        id: number(&member["ID"]),
        name: text(&member["name"]),
        url: text(&member["peerURLs"][0]),
        is_learner: member["isLearner"] == true,
    };
    Ok(MemberListing {
        node: gateway.node.node_id().0,
        own_id: number(&members["header"]["member_id"]),
        members: members["members"].as_array().into_iter().flatten().map(member).collect(),
        alarms: alarms["alarms"].as_array().into_iter().flatten().map(|alarm| number(&alarm["memberID"])).collect(),
    })
}

fn leader(held: &HolderKey) -> Value {
    json!({ "name": encoded(ELECTION), "key": encoded(&held.key), "rev": held.created, "lease": held.lease })
}

fn revision(response: &Value) -> u64 {
    number(&response["header"]["revision"])
}
