//! Parses REST responses according to `docs/src/reference/rest.md`. An error means that the reference forbids the
//! response.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use base64::prelude::{BASE64_STANDARD, Engine};
use e2e::http::Response;
use serde_json::Value;
use serde_json::value::RawValue;

use super::history::{Document, Key, ObservedState, SeenKey, ViewScope, WriteOutcome};
use super::random::decoded;

/// A page of a listing, and where the next page starts.
#[derive(Debug)]
pub struct ListPage {
    pub view: ObservedState,
    /// `next` as it was sent, and the last key of this page.
    pub next: Option<(String, Key)>,
}

/// A value as the history stores it: a long value becomes a prefix and a hash.
pub fn abbreviate(value: &str) -> String {
    if value.len() <= 100 {
        return value.to_owned();
    }
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    let prefix: String = value.chars().take(40).collect();
    format!("{prefix}… ({} bytes, {:016x})", value.len(), hasher.finish())
}

/// Parses the response to a `PUT` of `value`, or to a `DELETE`.
pub fn parse_write(
    response: &Response,
    key: &Key,
    value: Option<&String>,
) -> Result<(WriteOutcome, Option<ObservedState>), String> {
    let body: Value = serde_json::from_slice(&response.body).map_err(|error| format!("{error} in {response:?}"))?;
    let number = |name: &str| body[name].as_u64().ok_or_else(|| format!("no {name} in {body}"));
    let view = |revision, seen: Option<SeenKey>| {
        let found = seen.map(|seen| (key.clone(), seen)).into_iter().collect();
        Some(ObservedState { revision, stale: false, scope: ViewScope::Key(key.clone()), found })
    };
    match (response.status, body["outcome"].as_str()) {
        (200, None) => {
            let revision = number("revision")?;
            let Some(value) = value else {
                let deleted = body["deleted"].as_bool().ok_or_else(|| format!("no deleted in {body}"))?;
                let outcome = if deleted { WriteOutcome::Applied(revision) } else { WriteOutcome::NothingToDelete };
                return Ok((outcome, view(revision, None)));
            };
            let (created, version) = (number("create_revision")?, number("version")?);
            let document = Document { value: abbreviate(value), created, modified: revision, version };
            Ok((WriteOutcome::Applied(revision), view(revision, Some(SeenKey::Document(document)))))
        }
        (412, Some("not-applied")) => {
            let tag = response.header("etag").map(parse_etag).transpose()?;
            Ok((WriteOutcome::ConditionFailed, view(number("revision")?, tag.map(SeenKey::Tag))))
        }
        (500 | 503 | 504 | 507, Some(outcome)) => {
            check_failure(response)?;
            match outcome {
                "not-applied" if response.status != 504 => Ok((WriteOutcome::NotApplied, None)),
                "unknown" => Ok((WriteOutcome::Unknown, None)),
                _ => Err(format!("outcome {outcome} with status {}", response.status)),
            }
        }
        _ => Err(format!("unexpected response {} {body}", response.status)),
    }
}

/// Parses the response to a `GET` of a key. Returns `None` if the node was unavailable.
pub fn parse_get(response: &Response, key: &Key, stale: bool) -> Result<Option<ObservedState>, String> {
    let seen = match response.status {
        200 => {
            let value = std::str::from_utf8(&response.body).map_err(|error| error.to_string())?;
            let modified = number(response, "quorate-mod-revision")?;
            if parse_etag(response.header("etag").unwrap_or_default())? != modified {
                return Err(format!("the ETag is not that of revision {modified}"));
            }
            let (created, version) =
                (number(response, "quorate-create-revision")?, number(response, "quorate-version")?);
            Some(SeenKey::Document(Document { value: abbreviate(value), created, modified, version }))
        }
        304 | 412 => response.header("etag").map(parse_etag).transpose()?.map(SeenKey::Tag),
        404 if response.problem().as_deref() == Some("key-not-found") => None,
        _ => return check_failure(response).map(|()| None),
    };
    let found = seen.map(|seen| (key.clone(), seen)).into_iter().collect();
    Ok(Some(ObservedState { revision: revision(response, stale)?, stale, scope: ViewScope::Key(key.clone()), found }))
}

/// Parses the response to a `GET` of a page with at most `limit` keys.
pub fn parse_page(
    response: &Response,
    prefix: &Key,
    after: Option<Key>,
    limit: usize,
    stale: bool,
) -> Result<Option<ListPage>, String> {
    if response.status != 200 {
        return check_failure(response).map(|()| None);
    }
    let parse = |text: &RawValue| serde_json::from_str::<Value>(text.get()).map_err(|error| error.to_string());
    let body: BTreeMap<String, &RawValue> =
        serde_json::from_slice(&response.body).map_err(|error| error.to_string())?;
    let field = |name: &str| body.get(name).copied().ok_or_else(|| format!("a page without {name}"));
    let items: Vec<BTreeMap<String, &RawValue>> =
        serde_json::from_str(field("items")?.get()).map_err(|error| error.to_string())?;
    let mut found = BTreeMap::new();
    for item in &items {
        let field = |name: &str| item.get(name).copied().ok_or_else(|| format!("an item without {name}"));
        let number = |name: &str| parse(field(name)?)?.as_u64().ok_or_else(|| format!("{name} is not a number"));
        let key = parse(field("key")?)?.as_str().and_then(decoded).ok_or("a key that is not percent-encoded")?;
        if found.last_key_value().is_some_and(|(last, _)| *last >= key) {
            return Err(format!("'{}' is out of order", key.escape_ascii()));
        }
        let (created, modified) = (number("create_revision")?, number("mod_revision")?);
        let value = match field("value_base64") {
            Err(_) => abbreviate(field("value")?.get()),
            Ok(encoded) => {
                let bytes = parse(encoded)?.as_str().and_then(|encoded| BASE64_STANDARD.decode(encoded).ok());
                abbreviate(&String::from_utf8_lossy(&bytes.ok_or("a value_base64 that is not base64")?))
            }
        };
        found.insert(key, SeenKey::Document(Document { value, created, modified, version: number("version")? }));
    }
    let revision = revision(response, stale)?;
    if parse(field("revision")?)?.as_u64() != Some(revision) {
        return Err(format!("the page is not of revision {revision}, as its header says"));
    }
    let next = match parse(field("next")?)? {
        Value::Null => None,
        Value::String(next) => {
            let is_long = response.body.len() > 4 << 20;
            if found.len() != limit && !is_long {
                return Err(format!("a page of {} ends before the limit {limit}, and is not the last", found.len()));
            }
            Some((next, found.last_key_value().ok_or("an empty page that is not the last")?.0.clone()))
        }
        next => return Err(format!("next is {next}")),
    };
    if found.len() > limit {
        return Err(format!("{} keys, but the limit is {limit}", found.len()));
    }
    let to = next.as_ref().map(|(_, last)| last.clone());
    let view = ObservedState { revision, stale, scope: ViewScope::Page { prefix: prefix.clone(), after, to }, found };
    Ok(Some(ListPage { view, next }))
}

/// The store revision of a read, which must have the requested consistency.
fn revision(response: &Response, stale: bool) -> Result<u64, String> {
    let requested = if stale { "stale" } else { "linearizable" };
    match response.header("quorate-consistency") {
        Some(consistency) if consistency == requested => number(response, "quorate-revision"),
        other => Err(format!("the consistency is {other:?} and not {requested}")),
    }
}

fn number(response: &Response, header: &str) -> Result<u64, String> {
    let number = response.header(header).and_then(|value| value.parse().ok());
    number.ok_or_else(|| format!("no {header} with status {}: {:?}", response.status, response.headers))
}

/// The revision in an `ETag`, such as `"42-f81d5c9a"`.
fn parse_etag(tag: &str) -> Result<u64, String> {
    let inner = tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"'));
    let revision = inner.and_then(|inner| inner.split_once('-')).and_then(|(revision, _)| revision.parse().ok());
    revision.ok_or_else(|| format!("{tag:?} is not an ETag"))
}

/// Accepts only errors that an injected fault can explain.
fn check_failure(response: &Response) -> Result<(), String> {
    let problem = response.problem().unwrap_or_default();
    let known = match response.status {
        // `internal` would be a bug in the server.
        500 => problem == "storage",
        503 => {
            let known = [
                ["no-leader", "leader-changed", "unreachable", "timeout", "overloaded"],
                ["stopping", "removed", "not-admitted", "not-live", "not-ready"],
            ];
            known.as_flattened().contains(&problem.as_str()) && response.header("retry-after").is_some()
        }
        504 => problem == "outcome-unknown",
        507 => problem == "disk-full" && response.header("retry-after").is_some(),
        _ => false,
    };
    let text = String::from_utf8_lossy(&response.body);
    if known { Ok(()) } else { Err(format!("unexpected response {} {text} {:?}", response.status, response.headers)) }
}
