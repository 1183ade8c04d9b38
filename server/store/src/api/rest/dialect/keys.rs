//! The `/key` routes of hraftd and raftstarter: `GET /key/{key}`, `DELETE /key/{key}`, and `POST /key` with an object
//! of keys and values. A key in the path of a `POST` is ignored.
//!
//! Values are stored byte for byte, as in the REST API. A `POST` makes one write per key, in key order. If a write
//! fails, the earlier ones remain applied.

use std::collections::BTreeMap;
use std::fmt;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::Uri;
use axum::routing::post;
use quorate_kv::{Document, KvCommand, PutCommand};
use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::{read, sniffed_response, write};
use crate::api::problem::{Outcome, Problem, ProblemType};
use crate::api::rest::api::{RestApi, RestResult};
use crate::api::rest::body::read_body;
use crate::api::rest::item;
use crate::service::Authz;

/// The body limit of a `POST`, as a multiple of the value limit.
const BODY_LIMIT_FACTOR: usize = 16;
/// The maximum number of keys in a `POST`. A short key takes many times its length in memory.
const KEYS_MAX: usize = 150_000;

/// The values that a dialect accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueType {
    /// Strings. A missing key reads as the empty string.
    Strings,
    /// Any JSON. A missing key reads as null.
    Any,
}

pub(super) fn routes(api: &RestApi, values: ValueType) -> Router {
    let set = post(api.auth(Authz::Permission, move |State(api), body| set(api, values, body)));
    let without_key =
        set.clone().get(api.auth(Authz::Permission, no_key)).delete(api.auth(Authz::Permission, delete_without_key));
    let value = api.auth(Authz::Permission, move |State(api), uri| value(api, values, uri));
    Router::new()
        .route("/key", without_key.clone())
        .route("/key/", without_key)
        .route("/key/{*key}", set.get(value).delete(api.auth(Authz::Permission, remove)))
}

async fn no_key(_: State<RestApi>) -> Problem {
    ProblemType::InvalidKey.problem("the key is missing; write /key/{key}")
}

async fn delete_without_key(api: State<RestApi>) -> Problem {
    no_key(api).await.for_write()
}

async fn value(api: RestApi, values: ValueType, uri: Uri) -> RestResult {
    let key = path_key(&uri)?;
    let found = read(&api.store, key.as_bytes()).await?;
    let absent = match values {
        ValueType::Strings => &b"\"\""[..],
        ValueType::Any => b"null",
    };
    // Built by hand, to keep the document byte for byte.
    let mut body = format!("{{{}:", serde_json::Value::from(key)).into_bytes();
    body.extend_from_slice(found.as_deref().unwrap_or(absent));
    body.push(b'}');
    Ok(sniffed_response(body.into()))
}

async fn set(api: RestApi, values: ValueType, body: Body) -> RestResult<()> {
    let commands = commands(body, &api, values).await.map_err(|problem| problem.with_outcome(Outcome::NotApplied))?;
    for (done, command) in commands.iter().enumerate() {
        write(&api.store, command).await.map_err(|problem| problem.after_partial_batch(done, commands.len()))?;
    }
    Ok(())
}

async fn remove(State(api): State<RestApi>, uri: Uri) -> RestResult<()> {
    let key = path_key(&uri).map_err(Problem::for_write)?;
    write(&api.store, &KvCommand::Delete { key: key.into(), condition: None }).await
}

fn path_key(uri: &Uri) -> RestResult<String> {
    let encoded = uri.path().strip_prefix("/key/").unwrap_or_default();
    let key = item::key(encoded)?.into();
    String::from_utf8(key).map_err(|_| ProblemType::InvalidKey.problem("the key is not text in UTF-8"))
}

async fn commands(body: Body, api: &RestApi, values: ValueType) -> RestResult<Vec<KvCommand>> {
    let value_bytes_max = api.limits.value_bytes_max;
    let body = read_body(body, value_bytes_max.saturating_mul(BODY_LIMIT_FACTOR)).await?;
    let bytes = 2 * body.len();
    api.store.decode(bytes, move || parse(&body, values, value_bytes_max)).await?.value
}

fn parse(body: &[u8], values: ValueType, value_bytes_max: usize) -> RestResult<Vec<KvCommand>> {
    let PostedPairs(entries) = serde_json::from_slice(body)
        .map_err(|error| Problem::invalid(format!("the body is not a JSON object of keys and values: {error}")))?;
    let command = |(key, value): (String, Box<RawValue>)| {
        if values == ValueType::Strings && !value.get().starts_with('"') {
            return Err(Problem::invalid(format!("the value of {key:?} is not a string; all values must be strings")));
        }
        if value.get().len() > value_bytes_max {
            return Err(Problem::too_large("a value", value_bytes_max));
        }
        let key = item::checked_key(key)?;
        let value = Box::<str>::from(value).into_boxed_bytes().into_vec().into();
        let document = Document::parse(&value).map_err(|error| Problem::not_json(&error, None))?;
        Ok(KvCommand::Put(PutCommand::document(key, document, None)))
    };
    entries.into_iter().map(command).collect()
}

/// The keys and values of a `POST`.
struct PostedPairs(BTreeMap<String, Box<RawValue>>);

impl<'de> Deserialize<'de> for PostedPairs {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(Self(BTreeMap::new()))
    }
}

impl<'de> Visitor<'de> for PostedPairs {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Self, A::Error> {
        while let Some((key, value)) = object.next_entry()? {
            self.0.insert(key, value);
            if self.0.len() > KEYS_MAX {
                return Err(A::Error::custom(format!("it may have {KEYS_MAX} keys at most; split it")));
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn post_with_too_many_keys_is_rejected() {
        for (keys, is_accepted) in [(KEYS_MAX, true), (KEYS_MAX + 1, false)] {
            let entries: Vec<_> = (0..keys).map(|key| format!("\"{key}\":0")).collect();
            assert_eq!(serde_json::from_str::<PostedPairs>(&format!("{{{}}}", entries.join(","))).is_ok(), is_accepted);
        }
    }
}
