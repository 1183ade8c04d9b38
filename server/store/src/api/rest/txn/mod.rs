//! `POST /txn`: a transaction compares, and then runs one of two branches, in one revision.

mod request;

use axum::extract::{Request, State};
use prost::Message;
use quorate_kv::api::{self, RangeResponse, ResponseOp, TxnResponse};
use serde::Serialize;

use self::request::{EXAMPLE, TxnBody};
use super::api::{RestApi, RestResult};
use super::body::parse_json;
use super::item::KvJson;
use super::query::QueryParams;
use super::response::{rendered, write_json};
use super::write::RestWrite;
use crate::api::problem::Problem;
use crate::service::json_structure_bytes;

/// A decoded operation takes up to this multiple of its encoded length.
const DECODED_SIZE_FACTOR: usize = 14;

#[derive(Serialize)]
struct TxnJson<'a> {
    revision: i64,
    succeeded: bool,
    results: Vec<OpResultJson<'a>>,
}

/// The result of one operation.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum OpResultJson<'a> {
    Get { items: Vec<KvJson<'a>>, count: i64, more: bool },
    Put {},
    Delete { count: i64 },
}

pub(crate) async fn post(State(api): State<RestApi>, request: Request) -> RestResult {
    QueryParams::parse(request.uri(), &[]).map_err(Problem::for_write)?;
    // base64 encodes three bytes as four.
    let bytes_max = (api.store.options().request_bytes_max / 3).saturating_mul(4);
    let write = RestWrite::read(request, bytes_max).await?;
    write.respond(run(&api, &write).await)
}

async fn run(api: &RestApi, write: &RestWrite) -> RestResult {
    let body = write.body.clone();
    let limits = api.limits;
    let decode = move || parse_json::<TxnBody<'_>>(&body, EXAMPLE)?.parse(&limits);
    // Documents are not parsed into trees, so the length is a tighter bound than the count of braces.
    let bytes = write.body.len() + json_structure_bytes(&write.body).min(DECODED_SIZE_FACTOR * write.body.len());
    let request = api.store.decode(bytes, decode).await?;
    let done = api.store.short_txn(request.value?, &write.idempotency).await?;
    let render = |done: &TxnResponse, out: &mut Vec<u8>| {
        let results = done.responses.iter().filter_map(op_result).collect();
        let revision = done.header.unwrap_or_default().revision;
        write_json(out, &TxnJson { revision, succeeded: done.succeeded, results });
    };
    Ok(rendered(&api.store, done, Message::encoded_len, render).await?)
}

fn op_result(op: &ResponseOp) -> Option<OpResultJson<'_>> {
    Some(match op.response.as_ref()? {
        api::Response::Range(RangeResponse { kvs, count, more, .. }) => {
            OpResultJson::Get { items: kvs.iter().map(KvJson::of).collect(), count: *count, more: *more }
        }
        api::Response::Put(_) => OpResultJson::Put {},
        api::Response::DeleteRange(deleted) => OpResultJson::Delete { count: deleted.deleted },
        api::Response::Txn(_) => return None,
    })
}
