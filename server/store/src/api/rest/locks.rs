//! `/locks`: distributed locks. The name is everything after `/locks/`, percent-encoded like a key. A holder's fencing
//! token is the create revision of its key.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::Uri;
use bytes::Bytes;
use quorate_core::probe;
use quorate_kv::api::KeyValue;
use serde::Deserialize;
use serde_json::json;

use super::api::{RestApi, RestResult};
use super::item::{self, lease_id, lease_text};
use super::leases::{self, BODY_BYTES_MAX};
use super::query::QueryParams;
use super::response::json;
use super::write::{RestWrite, replayed};
use crate::api::problem::{Problem, ProblemType};
use crate::service::{LOCK_NAME_BYTES_MAX, LOCK_TTL_S, LockLease, LockOutcome, LockRequest};
use crate::util::percent;

const HOLDER_BYTES_MAX: usize = 1024;
/// A year.
const WAIT_S_MAX: f64 = 31_536_000.0;

/// Body of `POST`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct LockBody {
    lease: Option<String>,
    ttl: Option<i64>,
    wait: Option<f64>,
    holder: Option<String>,
}

pub(crate) async fn acquire(State(api): State<RestApi>, request: Request) -> RestResult {
    let write = leases::read_write(request).await?;
    wait(&api, &write).await.map_err(Problem::for_write)
}

async fn wait(api: &RestApi, write: &RestWrite) -> RestResult {
    let lock = parse_request(write)?;
    let name = percent::encode(&lock.name);
    let lock_lease = lock.lease;
    let outcome = api.store.lock(lock, &write.idempotency).await.map_err(|error| match lock_lease {
        LockLease::Existing(id) => leases::lease_problem(id, error),
        LockLease::NewWithTtl(_) => error.into(),
    });
    match outcome? {
        LockOutcome::Acquired { lock_key, ttl_s, is_retry } => {
            let key = percent::encode(&lock_key.key);
            let lease = lease_text(lock_key.lease);
            let token = lock_key.revision;
            let response = json(&json!({ "name": name, "key": key, "lease": lease, "ttl": ttl_s, "token": token }));
            // A retry whose queue key was gone has queued again, and is not a replay.
            Ok(if is_retry && write.idempotency.has_key() { replayed(response) } else { response })
        }
        LockOutcome::TimedOut(holder) => {
            let label = text(&holder);
            let token = holder.create_revision;
            let who = if label.is_empty() { "another client".to_owned() } else { format!("{label:?}") };
            let detail =
                format!("{who} holds the lock {name}, with the token {token}; wait longer, or try again later");
            Err(ProblemType::Locked.problem(detail))
        }
        LockOutcome::Lost => Err(ProblemType::LeaseNotFound.problem(format!(
            "the request has lost its place in the queue of the lock {name}: its lease has ended, or its key was \
             deleted; retry with a live lease"
        ))),
    }
}

pub(crate) async fn get(State(api): State<RestApi>, uri: Uri) -> RestResult {
    QueryParams::parse(&uri, &[])?;
    let name = path_name(&uri)?;
    let state = api.store.lock_state(&name).await?;
    let holder = state.holder.map(|holder| {
        let key = percent::encode(&holder.key);
        let lease = lease_text(holder.lease);
        json!({ "key": key, "lease": lease, "token": holder.create_revision, "holder": text(&holder) })
    });
    let name = percent::encode(&name);
    Ok(json(&json!({ "name": name, "holder": holder, "waiting": state.waiting, "revision": state.revision })))
}

pub(crate) async fn release(State(api): State<RestApi>, request: Request) -> RestResult {
    let token = token(request.uri()).map_err(Problem::for_write)?;
    let write = RestWrite::read(request, BODY_BYTES_MAX).await?;
    let released = async {
        let done = api.store.unlock(path_name(&write.uri)?, token, &write.idempotency).await?;
        Ok(json(&json!({ "revision": done.header.unwrap_or_default().revision, "released": done.succeeded })))
    };
    write.respond(released.await)
}

fn parse_request(write: &RestWrite) -> RestResult<LockRequest> {
    let name = path_name(&write.uri)?;
    let example = r#"{"ttl": 60, "wait": 10, "holder": "any text"}, or with "lease" instead of "ttl""#;
    let body: LockBody = if write.body.is_empty() { LockBody::default() } else { write.json(example)? };
    let lease = match (body.lease, body.ttl) {
        (Some(_), Some(_)) => return Err(Problem::invalid("give lease or ttl, not both: a lease has its own ttl")),
        (Some(lease), None) => LockLease::Existing(lease_id(&lease)?),
        (None, ttl) => LockLease::NewWithTtl(leases::checked_ttl(ttl.unwrap_or(LOCK_TTL_S))?),
    };
    if body.wait.is_some_and(|wait| !(0.0..=WAIT_S_MAX).contains(&wait)) {
        let detail = format!("wait must be a number of seconds from 0 to {WAIT_S_MAX}; without it there is no limit");
        return Err(Problem::invalid(detail));
    }
    let holder = body.holder.unwrap_or_default();
    probe!("limit: the holder of a lock is exactly at its limit", holder.len() == HOLDER_BYTES_MAX);
    if holder.len() > HOLDER_BYTES_MAX {
        probe!("limit: the holder of a lock is above its limit");
        return Err(Problem::too_large("holder", HOLDER_BYTES_MAX));
    }
    let wait = body.wait.map(|wait| Duration::from_secs_f64(wait.abs()));
    Ok(LockRequest { name, lease, wait, holder: holder.into() })
}

fn token(uri: &Uri) -> RestResult<i64> {
    let token = QueryParams::parse(uri, &["token"])?.revision("token")?;
    let detail = "token is missing: only the holder may release a lock. GET on this path shows its token";
    token.map(u64::cast_signed).ok_or_else(|| Problem::invalid_query(detail))
}

fn path_name(uri: &Uri) -> RestResult<Bytes> {
    let encoded = uri.path().strip_prefix("/locks/").unwrap_or_default();
    let name = item::decode(encoded)?;
    probe!("limit: the name of a REST lock is exactly at its limit", name.len() == LOCK_NAME_BYTES_MAX);
    probe!("limit: the name of a REST lock is above its limit", name.len() > LOCK_NAME_BYTES_MAX);
    item::checked_len("the name of the lock", name, LOCK_NAME_BYTES_MAX)
}

/// An etcd client may have written any bytes.
fn text(holder: &KeyValue) -> String {
    String::from_utf8_lossy(&holder.value).into_owned()
}
