//! `/kv/{key}`: get, put and delete one key. Also `DELETE /kv`, which deletes a prefix.
//!
//! A key is any 1 to [`kv::KEY_BYTES_MAX`] bytes, percent-encoded in a path: `/`, `%2F` and `%2f` are the same byte,
//! and `+` is a plus. Many clients remove `.` and `..` segments before they send a path. A value is one JSON document,
//! stored and returned byte for byte except for surrounding whitespace, or any bytes if the `Content-Type` is
//! `application/octet-stream`.
//!
//! Every successful read, and `key-not-found`, has the headers `quorate-consistency` and `quorate-revision` (the store
//! revision that was read). A value also has `quorate-create-revision`, `quorate-mod-revision`, `quorate-version`,
//! `quorate-lease` if it has a lease, and an `ETag` for use in a [`precondition`].

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, Uri, header};
use axum::response::IntoResponse;
use bytes::Bytes;
use quorate::{Consistency, StateRef};
use quorate_core::ClusterId;
use quorate_kv::api::{DeleteRangeRequest, KeyValue, PutRequest};
use quorate_kv::{self as kv, Condition, Document, KeyRange, KvCommand, KvOutcome, PutCommand, Reserve, StoredValue};
use serde::{Deserialize, Serialize};

use super::api::{RestApi, RestResult};
use super::body::{check_whole, is_raw, read_body};
use super::leases::lease_problem;
use super::query::QueryParams;
use super::response::{document, holding, json, set_header, with_read_headers};
use super::write::RestWrite;
use super::{item, precondition, store};
use crate::api::etag;
use crate::api::problem::{Problem, ProblemType};
use crate::service::memory::Reserved;
use crate::service::{Error, Executed};
use crate::util::percent;

/// The response of `PUT /kv/{key}`.
#[derive(Deserialize, Serialize)]
pub(crate) struct PutJson {
    /// The store's revision after the write, which is also the key's `mod_revision`.
    pub(crate) revision: u64,
    #[serde(default)]
    pub(crate) create_revision: u64,
    /// 1 if the write created the key.
    #[serde(default)]
    pub(crate) version: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lease: Option<String>,
}

/// The response of `DELETE /kv/{key}` and `DELETE /kv?prefix=`.
#[derive(Deserialize, Serialize)]
pub struct DeleteJson {
    /// For a prefix: how many keys were deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    pub revision: u64,
    /// For one key: whether it existed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
}

// The single-key handlers take the whole request, because a header extractor would copy all headers.

pub(crate) async fn get(State(api): State<RestApi>, request: Request) -> RestResult {
    let uri = request.uri();
    let headers = request.headers();
    let key = path_key(uri)?;
    let query = QueryParams::parse(uri, &["consistency", "revision"])?;
    let consistency = query.consistency()?;
    let at = query.revision("revision")?;
    let cluster = store::cluster(api.store.node(), consistency).await?;
    let if_match = precondition::if_match(headers, cluster)?;
    let if_none_match = precondition::if_none_match(headers, cluster)?;
    drop(request);
    let range = KeyRange::Key(key.clone());
    let Reserved { value: (revision, found), memory } = match at {
        None => {
            let view = api.store.read_keys(consistency, &range).await?;
            store::query(&view, |_| ())?;
            api.store.get_stored(view, &key).await?
        }
        Some(revision) => {
            let key = key.clone();
            let read = move |state: &dyn StateRef, reserve: Reserve<'_>| kv::stored_within(state, &key, at, reserve);
            Box::pin(api.store.read_history(consistency, &range, read)).await?.map(|(_, found)| (revision, found))
        }
    };
    let Some(StoredValue { kv, is_document }) = found else {
        let detail = format!("there is no key {} at revision {revision}", percent::encode(&key));
        return Ok(with_read_headers(ProblemType::KeyNotFound.problem(detail).into_response(), consistency, revision));
    };
    let KeyValue { value, create_revision, mod_revision, version, lease, .. } = kv;
    let mod_revision = mod_revision.unsigned_abs();
    let fails = |condition: Option<Condition>| condition.is_some_and(|c| !c.holds(Some(mod_revision)));
    let response = if fails(if_match) {
        Problem::precondition_failed(revision, Some(mod_revision), cluster).into_response()
    } else if fails(if_none_match) {
        StatusCode::NOT_MODIFIED.into_response()
    } else if is_document || Document::parse(&value).is_ok() {
        holding(memory, value, document)
    } else {
        // A browser must never render a value as a page.
        let headers = [(header::CONTENT_TYPE, "application/octet-stream"), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
        holding(memory, value, |value| (headers, value).into_response())
    };
    let mut response = with_read_headers(response, consistency, revision);
    response.headers_mut().insert(header::ETAG, etag::of(mod_revision, cluster));
    set_header(&mut response, "quorate-create-revision", create_revision);
    set_header(&mut response, "quorate-mod-revision", mod_revision);
    set_header(&mut response, "quorate-version", version);
    if lease != 0 {
        let lease = HeaderValue::try_from(item::lease_text(lease)).expect("digits are a valid header value");
        set_header(&mut response, "quorate-lease", lease);
    }
    Ok(response)
}

pub(crate) async fn put(State(api): State<RestApi>, request: Request) -> RestResult {
    let (head, body) = request.into_parts();
    let mut put = parse_put(&head, &api).await.map_err(Problem::for_write)?;
    let is_raw = is_raw(&head.headers);
    let write = RestWrite::new(head, read_body(body, api.limits.value_bytes_max).await?)?;
    put.request.value = write.body.clone();
    put.with_version = true;
    write.respond(put_value(&api, put, is_raw, &write).await)
}

/// Parses everything in a `PUT` except the value.
async fn parse_put(head: &Parts, api: &RestApi) -> RestResult<PutCommand> {
    let query = QueryParams::parse(&head.uri, &["ttl", "lease"])?;
    let ttl_s = query.ttl_s()?.unwrap_or(0);
    let lease = query.lease()?.unwrap_or(0);
    if ttl_s != 0 && lease != 0 {
        return Err(Problem::invalid_query("ttl grants a new lease, and lease names one; send one of them"));
    }
    let key = path_key(&head.uri)?;
    check_whole(&head.headers)?;
    let cluster = store::cluster(api.store.node(), Consistency::Linearizable).await?;
    let mut put = PutCommand::from(PutRequest { key, lease, ..PutRequest::default() });
    put.condition = precondition::of_write(&head.headers, cluster)?;
    put.ttl_s = ttl_s;
    Ok(put)
}

const NOT_JSON_HINT: &str =
    "a value is JSON: put text in double quotes, or send any bytes with Content-Type: application/octet-stream";

async fn put_value(api: &RestApi, mut put: PutCommand, is_raw: bool, write: &RestWrite) -> RestResult {
    match Document::parse(&put.request.value) {
        Ok(document) if is_raw => put.is_document = document.bytes().len() == put.request.value.len(),
        Ok(document) => {
            put.request.value = document.into_bytes();
            put.is_document = true;
        }
        Err(_) if is_raw => {}
        Err(error) => return Err(Problem::not_json(&error, Some(NOT_JSON_HINT))),
    }
    let named = put.request.lease;
    let Executed { revision, outcome, lease } =
        api.store.put(put, &write.idempotency).await.map_err(|error| lease_problem(named, error))?.value;
    let KvOutcome::Put { create_revision, version, .. } = outcome else {
        return Err(outcome_problem(revision, outcome, api.store.node().cluster_id()));
    };
    let lease = (lease != 0).then(|| item::lease_text(lease));
    let mut response = json(&PutJson { revision, create_revision, version, lease });
    response.headers_mut().insert(header::ETAG, etag::of(revision, api.store.node().cluster_id()));
    Ok(response)
}

pub(crate) async fn delete(State(api): State<RestApi>, request: Request) -> RestResult {
    let (head, _) = request.into_parts();
    let command = parse_delete(&head, &api).await.map_err(Problem::for_write)?;
    let write = RestWrite::new(head, Bytes::new())?;
    let done = api.store.execute(&command, &write.idempotency).await.map_err(Problem::from);
    write.respond(done.and_then(|Executed { revision, outcome, .. }| match outcome {
        KvOutcome::Delete { deleted } => Ok(json(&DeleteJson { count: None, revision, deleted: Some(deleted) })),
        other => Err(outcome_problem(revision, other, api.store.node().cluster_id())),
    }))
}

async fn parse_delete(head: &Parts, api: &RestApi) -> RestResult<KvCommand> {
    QueryParams::parse(&head.uri, &[])?;
    let key = path_key(&head.uri)?;
    let cluster = store::cluster(api.store.node(), Consistency::Linearizable).await?;
    Ok(KvCommand::Delete { key, condition: precondition::of_write(&head.headers, cluster)? })
}

/// `DELETE /kv?prefix=`
pub(crate) async fn delete_all(State(api): State<RestApi>, request: Request) -> RestResult {
    let write = RestWrite::read(request, api.limits.value_bytes_max).await?;
    write.respond(delete_prefix(&api, &write).await)
}

async fn delete_prefix(api: &RestApi, write: &RestWrite) -> RestResult {
    let query = QueryParams::parse(&write.uri, &["prefix", "all"])?;
    let prefix = query.bytes("prefix");
    if prefix.is_empty() != query.flag("all")? {
        let detail = "send either a prefix that is not empty, or all=true to delete every key of the store";
        return Err(Problem::invalid_query(detail));
    }
    let (key, range_end) = item::prefix_bounds(&prefix);
    let done =
        api.store.delete_range(DeleteRangeRequest { key, range_end, prev_kv: false }, &write.idempotency).await?.value;
    let revision = done.header.unwrap_or_default().revision.unsigned_abs();
    Ok(json(&DeleteJson { count: Some(done.deleted.unsigned_abs()), revision, deleted: None }))
}

fn outcome_problem(revision: u64, outcome: KvOutcome, cluster: ClusterId) -> Problem {
    match outcome {
        KvOutcome::ConditionFailed { mod_revision } => Problem::precondition_failed(revision, mod_revision, cluster),
        _ => Error::unexpected_response().into(),
    }
}

/// The key after `/kv/` in the path, decoded.
fn path_key(uri: &Uri) -> RestResult<Bytes> {
    item::key(uri.path().strip_prefix("/kv/").unwrap_or_default())
}
