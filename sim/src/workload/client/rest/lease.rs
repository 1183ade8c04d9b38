//! `/leases`.

use model::api::lease::{LeaseRequest, LeaseResponse, LeaseStatus};
use model::api::{ByteString, Rejection};
use model::call::Outcome;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::transport::{Url, call};
use crate::workload::client::exchange::Exchange;

pub(super) fn supports(request: &LeaseRequest) -> bool {
    match *request {
        LeaseRequest::Grant { id, ttl_s } => id == 0 && (1..=model::state::leases::TTL_S_MAX).contains(&ttl_s),
        LeaseRequest::Renew { id } | LeaseRequest::Revoke { id } | LeaseRequest::TimeToLive { id, keys: true } => {
            id != 0
        }
        LeaseRequest::Page { .. } => true,
        LeaseRequest::KeepAlive { .. } | LeaseRequest::TimeToLive { .. } | LeaseRequest::List => false,
    }
}

pub(super) async fn send(exchange: &Exchange, request: &LeaseRequest) -> Result<LeaseResponse, Outcome> {
    let ttl =
        |json: Value| LeaseResponse::Ttl { revision: None, id: lease_id(&json["id"]), ttl_s: number(&json["ttl"]) };
    // etcd's API, and so the model, reports a missing lease in the response.
    let find = async |method, path| match call(exchange, Url(path).request(method), None).await {
        Err(Outcome::Rejected(Rejection::LeaseNotFound)) => Ok(None),
        found => found.map(Some),
    };
    Ok(match *request {
        LeaseRequest::Grant { ttl_s, .. } => {
            ttl(call(exchange, Url("/leases".to_owned()).request("POST"), Some(json!({ "ttl": ttl_s }))).await?)
        }
        LeaseRequest::Renew { id } => {
            let missing = LeaseResponse::Ttl { revision: None, id, ttl_s: 0 };
            find("POST", format!("/leases/{id:016x}/renew")).await?.map_or(missing, ttl)
        }
        LeaseRequest::Revoke { id } => {
            let json = call(exchange, Url(format!("/leases/{id:X}")).request("DELETE"), None).await?;
            LeaseResponse::Revoked { revision: number(&json["revision"]) }
        }
        LeaseRequest::TimeToLive { id, .. } => {
            let json = find("GET", format!("/leases/{id:x}")).await?;
            let keys = json.iter().flat_map(|json| items(&json["keys"])).map(decoded).collect();
            LeaseResponse::TimeToLive { revision: None, lease: json.as_ref().map(status), keys }
        }
        LeaseRequest::Page { after, limit } => {
            let after = (after != 0).then(|| format!("{after:016x}"));
            let url = Url("/leases".to_owned()).with("after", after).with("limit", limit);
            let json = call(exchange, url.request("GET"), None).await?;
            let next = (!json["next"].is_null()).then(|| lease_id(&json["next"]));
            LeaseResponse::Page { leases: items(&json["leases"]).iter().map(status).collect(), next }
        }
        LeaseRequest::KeepAlive { .. } | LeaseRequest::List => unreachable!("only etcd's API"),
    })
}

fn status(json: &Value) -> LeaseStatus {
    LeaseStatus { id: lease_id(&json["id"]), ttl_s: number(&json["ttl"]), remaining_s: number(&json["remaining"]) }
}

fn items(json: &Value) -> &[Value] {
    json.as_array().expect("an array")
}

pub(super) fn lease_id(json: &Value) -> i64 {
    let digits = json.as_str().filter(|digits| digits.len() == 16);
    digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()).expect("16 hexadecimal digits").cast_signed()
}

pub(super) fn number(json: &Value) -> i64 {
    json.as_i64().expect("an integer")
}

pub(super) fn decoded(json: &Value) -> ByteString {
    Vec::from_iter(percent_decode_str(json.as_str().expect("a key"))).into()
}
