//! Sends the requests of an operation.

use axum::Router;
use prost::Message;
use quorate::{Node, Reason, WriteError};
use quorate_kv::api::{RangeRequest, RangeResponse, Request};
use quorate_kv::{KvCommand, KvError, Retention, Settings};
use quorate_sim::platform::SimPlatform;
use quorate_sim::subject::OpResponse;

use super::limits::{BUDGET, HISTORY_BYTES};
use super::op::{Op, OpKind, Outcome};
use super::{herd, requests};
use crate::grpc::{self, GrpcCode};
use crate::messages::{CompactionRequest, HeaderOnly, LeaseGrantRequest, LeaseId};

/// The store's revision, or the outcome that ends the operation.
type CallStep = Result<u64, OpResponse<Outcome>>;

/// Runs in the node's process.
pub(super) async fn execute(node: &Node<SimPlatform>, etcd: &Router, op: &Op) -> OpResponse<Outcome> {
    let step = match &op.kind {
        OpKind::Configure { limits_history } => configure(node, *limits_history).await,
        OpKind::Put => call(etcd, "KV/Txn", &requests::put_own(op)).await,
        OpKind::Get => call(etcd, "KV/Range", &RangeRequest { key: op.own_key(), ..RangeRequest::default() }).await,
        OpKind::Load { keys, lease } => load(etcd, &requests::batches(op, keys, *lease)).await,
        OpKind::Delete(keys) => call(etcd, "KV/Txn", &requests::delete(keys)).await,
        OpKind::Compact { revision } => {
            call(etcd, "KV/Compact", &CompactionRequest { revision: revision.cast_signed() }).await
        }
        OpKind::Defragment => node.defragment().await.map(|()| 0).map_err(|_| result_of(Outcome::Failed)),
        OpKind::Grant { ttl_s } => {
            call(etcd, "Lease/LeaseGrant", &LeaseGrantRequest { id: op.id(), ttl: *ttl_s }).await
        }
        OpKind::Revoke { lease } => call(etcd, "Lease/LeaseRevoke", &LeaseId { id: *lease }).await,
        OpKind::Scan(scan) if scan.is_direct => propose(node, KvCommand::Txn(requests::scan(op, *scan))).await,
        OpKind::Scan(scan) => call(etcd, "KV/Txn", &requests::scan(op, *scan)).await,
        OpKind::List { limit, revision } => return list(etcd, *limit, *revision).await,
        OpKind::Read { times, revision } => {
            call(etcd, "KV/Txn", &requests::txn(vec![Request::Range(requests::all_keys(*revision)); *times])).await
        }
        OpKind::Watch(watchers) => return result_of(herd::watch(etcd, watchers).await),
    };
    step.map_or_else(|ended| ended, |revision| result_of(Outcome::Done { revision }))
}

/// etcd's API has no such requests, so the commands are proposed directly, as the REST API does.
async fn configure(node: &Node<SimPlatform>, limits_history: bool) -> CallStep {
    if limits_history {
        propose(node, KvCommand::SetRetention(Retention { bytes: HISTORY_BYTES, ..Retention::default() })).await?;
    }
    propose(node, KvCommand::SetLimits(Settings::default().with_work_max(BUDGET))).await
}

async fn load(etcd: &Router, batches: &[impl Message]) -> CallStep {
    let mut revision = 0;
    for batch in batches {
        revision = call(etcd, "KV/Txn", batch).await?;
    }
    Ok(revision)
}

async fn propose(node: &Node<SimPlatform>, command: KvCommand) -> CallStep {
    match node.write(command.encode()).await.map(|written| quorate_kv::KvResponse::decode(&written.response)) {
        Ok(Ok(done)) => done.outcome.map(|_| done.revision).map_err(|error| rejected(error.to_string())),
        // The members have not agreed on the machine version yet.
        Ok(Err(_)) => Err(result_of(Outcome::Failed)),
        Err(WriteError::NotApplied(why)) => {
            Err(OpResponse { outcome: Outcome::Failed, disk_full: matches!(why, Reason::DiskFull(_)) })
        }
        Err(WriteError::Unknown(_)) => Err(result_of(Outcome::Unknown)),
    }
}

async fn list(etcd: &Router, limit: i64, revision: u64) -> OpResponse<Outcome> {
    let request = RangeRequest { limit, ..requests::all_keys(revision) };
    let listed = |RangeResponse { header, kvs, count, .. }| {
        let revision = if revision > 0 { revision } else { header.unwrap_or_default().revision.unsigned_abs() };
        result_of(Outcome::Listed { revision, keys: kvs.len() as i64, count })
    };
    response_to(etcd, "KV/Range", &request).await.map_or_else(|ended| ended, listed)
}

async fn call(etcd: &Router, method: &str, request: &impl Message) -> CallStep {
    let response: HeaderOnly = response_to(etcd, method, request).await?;
    Ok(response.header.unwrap_or_default().revision.unsigned_abs())
}

async fn response_to<R: Message + Default>(
    etcd: &Router,
    method: &str,
    request: &impl Message,
) -> Result<R, OpResponse<Outcome>> {
    let status = match grpc::call::<R>(etcd, method, request).await {
        Ok(response) => return Ok(response),
        Err(status) => status,
    };
    let disk_full = status.text.ends_with("space exceeded");
    let outcome = match status.code {
        GrpcCode::Other(_) => return Err(rejected(status.text)),
        GrpcCode::ResourceExhausted if !disk_full && status.text != "too many requests" => Outcome::OverMemory,
        _ if status.is_not_applied() => Outcome::Failed,
        _ => Outcome::Unknown,
    };
    Err(OpResponse { outcome, disk_full })
}

fn rejected(why: String) -> OpResponse<Outcome> {
    result_of(if why == KvError::TooMuchWork.to_string() { Outcome::OverBudget } else { Outcome::Rejected(why) })
}

fn result_of(outcome: Outcome) -> OpResponse<Outcome> {
    OpResponse { outcome, disk_full: false }
}
