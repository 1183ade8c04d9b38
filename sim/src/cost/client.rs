//! Sends the requests of an operation.

use axum::Router;
use prost::Message;
use quorate::{Node, Reason, WriteError};
use quorate_kv::api::{RangeRequest, RangeResponse, Request};
use quorate_kv::{Action, Refusal, Retention, Settings};
use quorate_sim::platform::SimPlatform;
use quorate_sim::subject::Answer;

use super::limits::{BUDGET, HISTORY_BYTES};
use super::op::{Kind, Op, Outcome};
use super::{herd, requests};
use crate::grpc::{self, Code};
use crate::messages::{CompactionRequest, HeaderOnly, LeaseGrantRequest, LeaseId};

/// The store's revision, or why the operation has ended.
type Step = Result<u64, Answer<Outcome>>;

/// Runs in the node's process.
pub(super) async fn ask(node: &Node<SimPlatform>, etcd: &Router, op: &Op) -> Answer<Outcome> {
    let step = match &op.kind {
        Kind::Configure { limits_history } => configure(node, *limits_history).await,
        Kind::Put => call(etcd, "KV/Txn", &requests::put_own(op)).await,
        Kind::Get => call(etcd, "KV/Range", &RangeRequest { key: op.own_key(), ..RangeRequest::default() }).await,
        Kind::Load { keys, lease } => load(etcd, &requests::batches(op, keys, *lease)).await,
        Kind::Delete(keys) => call(etcd, "KV/Txn", &requests::delete(keys)).await,
        Kind::Compact { revision } => {
            call(etcd, "KV/Compact", &CompactionRequest { revision: revision.cast_signed() }).await
        }
        Kind::Defragment => node.defragment().await.map(|()| 0).map_err(|_| answer(Outcome::Failed)),
        Kind::Grant { ttl_s } => call(etcd, "Lease/LeaseGrant", &LeaseGrantRequest { id: op.id(), ttl: *ttl_s }).await,
        Kind::Revoke { lease } => call(etcd, "Lease/LeaseRevoke", &LeaseId { id: *lease }).await,
        Kind::Scan(scan) if scan.is_direct => propose(node, Action::Txn(requests::scan(op, *scan))).await,
        Kind::Scan(scan) => call(etcd, "KV/Txn", &requests::scan(op, *scan)).await,
        Kind::List { limit, revision } => return list(etcd, *limit, *revision).await,
        Kind::Read { times, revision } => {
            call(etcd, "KV/Txn", &requests::txn(vec![Request::Range(requests::all_keys(*revision)); *times])).await
        }
        Kind::Watch(watchers) => return answer(herd::follow(etcd, watchers).await),
    };
    step.map_or_else(|ended| ended, |revision| answer(Outcome::Done { revision }))
}

/// etcd's API has no such requests, so the node is asked as the REST API asks it.
async fn configure(node: &Node<SimPlatform>, limits_history: bool) -> Step {
    if limits_history {
        propose(node, Action::Retain(Retention { bytes: HISTORY_BYTES, ..Retention::default() })).await?;
    }
    propose(node, Action::Configure(Settings::default().with_work_max(BUDGET))).await
}

async fn load(etcd: &Router, batches: &[impl Message]) -> Step {
    let mut revision = 0;
    for batch in batches {
        revision = call(etcd, "KV/Txn", batch).await?;
    }
    Ok(revision)
}

async fn propose(node: &Node<SimPlatform>, action: Action) -> Step {
    match node.write(action.encode()).await.map(|written| quorate_kv::Answer::decode(&written.response)) {
        Ok(Ok(done)) => done.outcome.map(|_| done.revision).map_err(|refusal| refused(refusal.to_string())),
        // The members have not agreed on the version yet.
        Ok(Err(_)) => Err(answer(Outcome::Failed)),
        Err(WriteError::NotApplied(why)) => {
            Err(Answer { outcome: Outcome::Failed, disk_full: matches!(why, Reason::DiskFull(_)) })
        }
        Err(WriteError::Unknown(_)) => Err(answer(Outcome::Unknown)),
    }
}

async fn list(etcd: &Router, limit: i64, revision: u64) -> Answer<Outcome> {
    let request = RangeRequest { limit, ..requests::all_keys(revision) };
    let listed = |RangeResponse { header, kvs, count, .. }| {
        let revision = if revision > 0 { revision } else { header.unwrap_or_default().revision.unsigned_abs() };
        answer(Outcome::Listed { revision, keys: kvs.len() as i64, count })
    };
    response_to(etcd, "KV/Range", &request).await.map_or_else(|ended| ended, listed)
}

async fn call(etcd: &Router, method: &str, request: &impl Message) -> Step {
    let response: HeaderOnly = response_to(etcd, method, request).await?;
    Ok(response.header.unwrap_or_default().revision.unsigned_abs())
}

async fn response_to<R: Message + Default>(
    etcd: &Router,
    method: &str,
    request: &impl Message,
) -> Result<R, Answer<Outcome>> {
    let status = match grpc::call::<R>(etcd, method, request).await {
        Ok(response) => return Ok(response),
        Err(status) => status,
    };
    let disk_full = status.text.ends_with("space exceeded");
    let outcome = match status.code {
        Code::Other(_) => return Err(refused(status.text)),
        Code::ResourceExhausted if !disk_full && status.text != "too many requests" => Outcome::OverMemory,
        _ if status.is_not_applied() => Outcome::Failed,
        _ => Outcome::Unknown,
    };
    Err(Answer { outcome, disk_full })
}

fn refused(why: String) -> Answer<Outcome> {
    answer(if why == Refusal::TooMuchWork.to_string() { Outcome::OverBudget } else { Outcome::Refused(why) })
}

fn answer(outcome: Outcome) -> Answer<Outcome> {
    Answer { outcome, disk_full: false }
}
