//! A client of etcd's API. It interprets errors as etcd's own clients do.

use std::time::Duration;

use axum::Router;
use openraft_rt::AsyncRuntime;
use prost::Message;
use quorate::{Node, Reason, WriteError};
use quorate_check::etcd::request::{KeyRange, Range, Step, Write, WriteOutput, WriteResponse};
use quorate_check::etcd::store::COMPACTED;
use quorate_check::etcd::{Op, Outcome, Page};
use quorate_kv::api::{DeleteRangeResponse, PutResponse, RangeRequest, RangeResponse, ResponseHeader, TxnResponse};
use quorate_kv::{self as kv, KvCommand};
use quorate_sim::platform::{SimPlatform, SimRuntime};
use quorate_sim::subject;

use super::translate::{
    delete_request, delete_result, put_request, put_result, range_request, range_result, retain, revision, txn_request,
    txn_result, write_response,
};
use super::{EtcdServices, keep_alive, watch};
use crate::grpc::{GrpcCode, GrpcStatus, call, frame, open};
use crate::messages::{CompactionRequest, HeaderOnly, LeaseGrantRequest, LeaseId, LeaseTtl};

const PAGES_MAX: usize = 1_000;
/// A client reads a stream slowly, so that writes and compactions happen between its chunks.
const CHUNK_PAUSE: Duration = Duration::from_millis(30);

/// Sends the requests of an operation, and returns its outcome.
pub(super) async fn execute(services: EtcdServices, op: Op) -> subject::OpResponse<Outcome> {
    let EtcdServices { node, etcd: services } = services;
    let outcome = match &op {
        Op::Write(Write::Retain(seconds)) => return set_retention(&node, *seconds).await,
        Op::Write(wanted) => match write(&services, wanted).await {
            Ok(response) => Outcome::Written(response),
            Err(status) => return error_result(status),
        },
        Op::Read { range, stale } => read(&services, range, *stale).await.map_or(Outcome::NotApplied, Outcome::Read),
        Op::Watch(wanted) => watch::run(&services, wanted).await,
    };
    subject::OpResponse { outcome, disk_full: false }
}

/// etcd's API has no such request, so the command is proposed directly, as the REST API does.
async fn set_retention(node: &Node<SimPlatform>, seconds: u64) -> subject::OpResponse<Outcome> {
    let (outcome, disk_full) = match node.write(KvCommand::SetRetention(retain(seconds)).encode()).await {
        Ok(response) => {
            let decoded = kv::KvResponse::decode(&response.response).ok().and_then(|decoded| write_response(&decoded));
            (Outcome::Written(decoded.expect("a response to this command")), false)
        }
        Err(WriteError::NotApplied(reason)) => (Outcome::NotApplied, matches!(reason, Reason::DiskFull(_))),
        Err(WriteError::Unknown(_)) => (Outcome::Unknown, false),
    };
    subject::OpResponse { outcome, disk_full }
}

fn error_result(status: GrpcStatus) -> subject::OpResponse<Outcome> {
    let (outcome, disk_full) = match status.code {
        GrpcCode::ResourceExhausted => (Outcome::NotApplied, status.text.ends_with("space exceeded")),
        GrpcCode::Unavailable if status.is_not_applied() => (Outcome::NotApplied, false),
        GrpcCode::Unavailable => (Outcome::Unknown, false),
        GrpcCode::Other(_) => (Outcome::Refused(status.text), false),
    };
    subject::OpResponse { outcome, disk_full }
}

async fn write(services: &Router, wanted: &Write) -> Result<WriteResponse, GrpcStatus> {
    let done =
        |header: Option<ResponseHeader>, done| WriteResponse { revision: revision(header.as_ref()), outcome: Ok(done) };
    Ok(match wanted {
        Write::Txn(txn) => match &txn.then[..] {
            [Step::Put(put)] if txn.conditions.is_empty() => {
                let put: PutResponse = call(services, "KV/Put", &put_request(put)).await?;
                done(put.header, WriteOutput::Txn(true, vec![put_result(&put)]))
            }
            [Step::Delete(delete)] if txn.conditions.is_empty() => {
                let delete: DeleteRangeResponse = call(services, "KV/DeleteRange", &delete_request(delete)).await?;
                done(delete.header, WriteOutput::Txn(true, vec![delete_result(&delete)]))
            }
            _ => {
                let response: TxnResponse = call(services, "KV/Txn", &txn_request(txn)).await?;
                done(response.header, txn_result(&response).expect("a response to this transaction"))
            }
        },
        Write::Compact(revision) => {
            let request = CompactionRequest { revision: i64::try_from(*revision).unwrap_or(i64::MAX) };
            done(header_only(services, "KV/Compact", &request).await?, WriteOutput::Done)
        }
        Write::Grant { id, ttl_s } => {
            let request = LeaseGrantRequest { id: *id, ttl: *ttl_s };
            let granted: LeaseTtl = call(services, "Lease/LeaseGrant", &request).await?;
            assert_eq!(granted.id, *id, "the client chose the id");
            done(granted.header, WriteOutput::Ttls(vec![granted.ttl]))
        }
        Write::Renew(ids) => keep_alive::renew(services, ids).await?,
        Write::Revoke(id) => {
            done(header_only(services, "Lease/LeaseRevoke", &LeaseId { id: *id }).await?, WriteOutput::Done)
        }
        Write::Begin(_) | Write::Retain(_) => unreachable!("not a request of etcd's API"),
    })
}

async fn header_only(
    services: &Router,
    method: &str,
    request: &impl Message,
) -> Result<Option<ResponseHeader>, GrpcStatus> {
    Ok(call::<HeaderOnly>(services, method, request).await?.header)
}

/// Merges the chunks of a `RangeStream`.
async fn streamed(services: &Router, request: &RangeRequest) -> Result<RangeResponse, GrpcStatus> {
    #[derive(prost::Message)]
    struct Chunk {
        #[prost(message, required, tag = "1")]
        range_response: RangeResponse,
    }

    let mut chunks = open(services, "KV/RangeStream", frame(request).into()).await;
    let mut merged = RangeResponse::default();
    loop {
        match chunks.next().await {
            Ok(Some(Chunk { range_response: chunk })) => {
                merged = RangeResponse { kvs: [merged.kvs, chunk.kvs].concat(), ..chunk };
                if merged.header.is_none() {
                    SimRuntime::sleep(CHUNK_PAUSE).await;
                }
            }
            Ok(None) => return Ok(merged),
            // A compaction may overtake the revision of the first chunk. The client then retries without a stream.
            Err(status) if !merged.kvs.is_empty() && status.text == COMPACTED => {
                return call(services, "KV/Range", request).await;
            }
            Err(status) => return Err(status),
        }
    }
}

/// Reads page by page, as Kubernetes does: all at the revision of the first page, each starting after the last key.
async fn read(services: &Router, first: &Range, stale: bool) -> Option<Vec<Page>> {
    let (mut range, mut pages) = (first.clone(), Vec::new());
    while pages.len() < PAGES_MAX {
        let request = range_request(&range, stale);
        // About half of the lists are streamed; both methods must return the same result.
        let response = match (range.span.first.len() + range.limit as usize).is_multiple_of(2) && !range.newest_first {
            true => streamed(services, &request).await,
            false => call::<RangeResponse>(services, "KV/Range", &request).await,
        };
        let found = match response {
            Ok(response) => Ok(range_result(&response)),
            Err(GrpcStatus { code: GrpcCode::Other(_), text }) => Err(text),
            Err(_) => return None,
        };
        let next = found.as_ref().ok().and_then(|found| {
            let last = found.items.last().filter(|_| found.more && !range.newest_first)?;
            let span = KeyRange { first: format!("{}\0", last.key), end: range.span.end.clone() };
            let revision = if range.revision == 0 { found.revision } else { range.revision };
            Some(Range { span, revision, ..range.clone() })
        });
        pages.push(Page { range, found });
        match next {
            Some(next) => range = next,
            None => return Some(pages),
        }
    }
    None
}
