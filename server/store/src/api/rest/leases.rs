//! `/leases`: grant, renew, revoke and inspect leases. A lease's keys are deleted when it expires.

use axum::extract::{Request, State};
use axum::http::Uri;
use quorate::Bytes;
use quorate_kv::{KvError, TTL_S_MAX, TTL_S_MIN};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::json;

use super::api::{RestApi, RestResult};
use super::item::{lease_id, lease_text};
use super::query::QueryParams;
use super::response::{json, rendered, write_json};
use super::write::RestWrite;
use crate::api::problem::Problem;
use crate::service::{Error, Idempotency, LeaseDetails, LeaseSummary};
use crate::util::percent;

/// The body limit of lease and lock requests.
pub(super) const BODY_BYTES_MAX: usize = 16 << 10;

/// Body of `POST /leases`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LeaseGrantBody {
    ttl: i64,
}

/// The response of `GET /leases/{id}`.
#[derive(Serialize)]
struct LeaseJson<'a> {
    id: String,
    #[serde(serialize_with = "encoded")]
    keys: &'a [Bytes],
    remaining: u64,
    ttl: i64,
}

fn encoded<S: Serializer>(keys: &[Bytes], json: S) -> Result<S::Ok, S::Error> {
    json.collect_seq(keys.iter().map(|key| percent::encode(key)))
}

pub(crate) async fn grant(State(api): State<RestApi>, request: Request) -> RestResult {
    let write = read_write(request).await?;
    let granted = async {
        let LeaseGrantBody { ttl } = write.json(r#"{"ttl": 60}, in seconds"#)?;
        let (_, id, ttl) = api.store.grant(0, checked_ttl(ttl)?, &write.idempotency).await?;
        Ok(json(&json!({ "id": lease_text(id), "ttl": ttl })))
    };
    write.respond(granted.await)
}

pub(crate) async fn list(State(api): State<RestApi>, uri: Uri) -> RestResult {
    let query = QueryParams::parse(&uri, &["limit", "after"])?;
    let limit = query.limit(&api.limits)?;
    let invalid = |_| Problem::invalid_query("after must be the next of a page: the id of a lease");
    let after = query.get("after").map(|after| lease_id(&String::from_utf8_lossy(after)).map_err(invalid));
    let (leases, more) = api.store.leases_after(after.transpose()?.unwrap_or(0), limit).await?;
    let next = leases.last().filter(|_| more).map(|last| lease_text(last.id));
    let to_json = |LeaseSummary { id, ttl_s, remaining }| {
        let id = lease_text(id);
        let remaining = remaining.as_secs();
        json!({ "id": id, "ttl": ttl_s, "remaining": remaining })
    };
    Ok(json(&json!({ "leases": Vec::from_iter(leases.into_iter().map(to_json)), "next": next })))
}

pub(crate) async fn get(State(api): State<RestApi>, uri: Uri) -> RestResult {
    QueryParams::parse(&uri, &[])?;
    let id = path_id(&uri)?;
    let found = api.store.time_to_live(id, true).await?;
    let (lease, remaining) = found.value.lease.ok_or_else(|| Problem::lease_not_found(id))?;
    let render = move |found: &LeaseDetails, out: &mut Vec<u8>| {
        let id = lease_text(id);
        write_json(out, &LeaseJson { id, keys: &found.keys, remaining: remaining.as_secs(), ttl: lease.ttl_s });
    };
    Ok(rendered(&api.store, found, |found| found.keys.iter().map(|key| key.len() + 3).sum(), render).await?)
}

pub(crate) async fn renew(State(api): State<RestApi>, request: Request) -> RestResult {
    let write = read_write(request).await?;
    let renewed = async {
        let id = path_id(&write.uri)?;
        if !matches!(write.body.trim_ascii(), b"" | b"{}") {
            return Err(Problem::invalid("a renewal has no body: a lease keeps the ttl that it was granted with"));
        }
        // A cached response would promise a TTL that the lease does not have. Renewing twice is harmless.
        match api.store.renew(vec![id], Idempotency::NONE).await?.1[..] {
            [ttl] if ttl > 0 => Ok(json(&json!({ "id": lease_text(id), "ttl": ttl }))),
            _ => Err(Problem::lease_not_found(id)),
        }
    };
    write.respond(renewed.await)
}

pub(crate) async fn revoke(State(api): State<RestApi>, request: Request) -> RestResult {
    let write = read_write(request).await?;
    let revoked = async {
        let id = path_id(&write.uri)?;
        let revision = api.store.revoke(id, &write.idempotency).await.map_err(|error| lease_problem(id, error))?;
        Ok(json(&json!({ "revision": revision })))
    };
    write.respond(revoked.await)
}

/// Reads a write that has no query and a short body.
pub(super) async fn read_write(request: Request) -> RestResult<RestWrite> {
    QueryParams::parse(request.uri(), &[]).map_err(Problem::for_write)?;
    RestWrite::read(request, BODY_BYTES_MAX).await
}

pub(super) fn checked_ttl(ttl: i64) -> RestResult<i64> {
    if (TTL_S_MIN..=TTL_S_MAX).contains(&ttl) {
        return Ok(ttl);
    }
    Err(Problem::invalid(format!("ttl must be a number of seconds from {TTL_S_MIN} to {TTL_S_MAX}")))
}

/// Like `error.into()`, but names the lease if it was not found.
pub(super) fn lease_problem(id: i64, error: Error) -> Problem {
    if error == Error::Kv(KvError::LeaseNotFound) { Problem::lease_not_found(id) } else { error.into() }
}

fn path_id(uri: &Uri) -> RestResult<i64> {
    lease_id(uri.path().split('/').nth(2).unwrap_or_default())
}
