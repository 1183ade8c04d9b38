//! `POST /txn`: conditions, and the operations for each result of them, as one revision.

mod request;

use axum::extract::{Request, State};
use axum::response::Response;
use prost::Message;
use quorate::inside::Platform;
use quorate_kv::api::{self, ResponseOp, TxnResponse};
use serde::Serialize;

use self::request::{EXAMPLE, Txn};
use super::api::Api;
use super::body::parse_json;
use super::item::Item;
use super::problem::Problem;
use super::query::Query;
use super::response::{rendered, write_json};
use super::write::Write;
use crate::service::json_structure_bytes;

/// A decoded operation takes up to so many times its length.
const OPERATION_GROWS: usize = 14;

#[derive(Serialize)]
struct Done<'a> {
    revision: i64,
    succeeded: bool,
    results: Vec<Answer<'a>>,
}

/// What one operation did.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Answer<'a> {
    Get { items: Vec<Item<'a>>, count: i64, more: bool },
    Put {},
    Delete { count: i64 },
}

pub(crate) async fn post<P: Platform>(State(api): State<Api<P>>, request: Request) -> Result<Response, Problem> {
    Query::parse(request.uri(), &[]).map_err(Problem::of_write)?;
    // base64 makes four bytes of three.
    let bytes_max = (api.store.options().request_bytes_max / 3).saturating_mul(4);
    let write = Write::read(request, bytes_max).await?;
    write.answer(run(&api, &write).await)
}

async fn run<P: Platform>(api: &Api<P>, write: &Write) -> Result<Response, Problem> {
    let (body, limits) = (write.body.clone(), api.limits);
    let decode = move || parse_json::<Txn<'_>>(&body, EXAMPLE)?.parse(&limits);
    // Documents are not taken apart, so the length bounds the operations better than the braces do.
    let bytes = write.body.len() + json_structure_bytes(&write.body).min(OPERATION_GROWS * write.body.len());
    let request = api.store.decode(bytes, decode).await?;
    let done = api.store.short_txn(request.value?, &write.once).await?;
    let render = |done: &TxnResponse, out: &mut Vec<u8>| {
        let results = done.responses.iter().filter_map(answer).collect();
        write_json(
            out,
            &Done { revision: done.header.unwrap_or_default().revision, succeeded: done.succeeded, results },
        );
    };
    Ok(rendered::<P, _>(done, Message::encoded_len, render).await?)
}

fn answer(op: &ResponseOp) -> Option<Answer<'_>> {
    Some(match op.response.as_ref()? {
        api::Response::Range(range) => {
            Answer::Get { items: range.kvs.iter().map(Item::of).collect(), count: range.count, more: range.more }
        }
        api::Response::Put(_) => Answer::Put {},
        api::Response::DeleteRange(deleted) => Answer::Delete { count: deleted.deleted },
        api::Response::Txn(_) => return None,
    })
}
