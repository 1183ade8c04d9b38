//! What an answer of the REST API says, as `docs/src/reference/rest.md` explains it. An error is something that the page rules out.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use base64::prelude::{BASE64_STANDARD, Engine};
use e2e::http::Response;
use serde_json::Value;
use serde_json::value::RawValue;

use super::choice::decoded;
use super::history::{Document, Key, Outcome, Part, Sight, View};

/// A page of a listing, and where the next one begins.
#[derive(Debug)]
pub struct Page {
    pub view: View,
    /// `next` as it was sent, and the last key of this page.
    pub next: Option<(String, Key)>,
}

/// A value as the history keeps it: long ones as their beginning and a hash.
pub fn brief(value: &str) -> String {
    if value.len() <= 100 {
        return value.to_owned();
    }
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    let begin: String = value.chars().take(40).collect();
    format!("{begin}… ({} bytes, {:016x})", value.len(), hasher.finish())
}

/// The answer to a `PUT` of `value`, or to a `DELETE`.
pub fn write(answer: &Response, key: &Key, value: Option<&String>) -> Result<(Outcome, Option<View>), String> {
    let body: Value = serde_json::from_slice(&answer.body).map_err(|error| format!("{error} in {answer:?}"))?;
    let number = |name: &str| body[name].as_u64().ok_or_else(|| format!("no {name} in {body}"));
    let view = |revision, sight: Option<Sight>| {
        let found = sight.map(|sight| (key.clone(), sight)).into_iter().collect();
        Some(View { revision, stale: false, part: Part::Key(key.clone()), found })
    };
    match (answer.status, body["outcome"].as_str()) {
        (200, None) => {
            let revision = number("revision")?;
            let Some(value) = value else {
                let deleted = body["deleted"].as_bool().ok_or_else(|| format!("no deleted in {body}"))?;
                let outcome = if deleted { Outcome::Applied(revision) } else { Outcome::NothingToDelete };
                return Ok((outcome, view(revision, None)));
            };
            let (created, version) = (number("create_revision")?, number("version")?);
            let document = Document { value: brief(value), created, modified: revision, version };
            Ok((Outcome::Applied(revision), view(revision, Some(Sight::Document(document)))))
        }
        (412, Some("not-applied")) => {
            let tag = answer.header("etag").map(tag).transpose()?;
            Ok((Outcome::ConditionFailed, view(number("revision")?, tag.map(Sight::Tag))))
        }
        (500 | 503 | 504 | 507, Some(outcome)) => {
            is_failure(answer)?;
            match outcome {
                "not-applied" if answer.status != 504 => Ok((Outcome::NotApplied, None)),
                "unknown" => Ok((Outcome::Unknown, None)),
                _ => Err(format!("outcome {outcome} with status {}", answer.status)),
            }
        }
        _ => Err(format!("unexpected answer {} {body}", answer.status)),
    }
}

/// The answer to a `GET` of a key. `None` if the node could not say anything.
pub fn read(answer: &Response, key: &Key, stale: bool) -> Result<Option<View>, String> {
    let sight = match answer.status {
        200 => {
            let value = std::str::from_utf8(&answer.body).map_err(|error| error.to_string())?;
            let modified = number(answer, "quorate-mod-revision")?;
            if tag(answer.header("etag").unwrap_or_default())? != modified {
                return Err(format!("the ETag is not that of revision {modified}"));
            }
            let (created, version) = (number(answer, "quorate-create-revision")?, number(answer, "quorate-version")?);
            Some(Sight::Document(Document { value: brief(value), created, modified, version }))
        }
        304 | 412 => answer.header("etag").map(tag).transpose()?.map(Sight::Tag),
        404 if answer.problem().as_deref() == Some("key-not-found") => None,
        _ => return is_failure(answer).map(|()| None),
    };
    let found = sight.map(|sight| (key.clone(), sight)).into_iter().collect();
    Ok(Some(View { revision: revision(answer, stale)?, stale, part: Part::Key(key.clone()), found }))
}

/// The answer to a `GET` of a page with at most `limit` keys.
pub fn page(
    answer: &Response,
    prefix: &Key,
    after: Option<Key>,
    limit: usize,
    stale: bool,
) -> Result<Option<Page>, String> {
    if answer.status != 200 {
        return is_failure(answer).map(|()| None);
    }
    let parse = |text: &RawValue| serde_json::from_str::<Value>(text.get()).map_err(|error| error.to_string());
    let body: BTreeMap<String, &RawValue> = serde_json::from_slice(&answer.body).map_err(|error| error.to_string())?;
    let field = |name: &str| body.get(name).copied().ok_or_else(|| format!("a page without {name}"));
    let items: Vec<BTreeMap<String, &RawValue>> =
        serde_json::from_str(field("items")?.get()).map_err(|error| error.to_string())?;
    let mut found = BTreeMap::new();
    for item in &items {
        let field = |name: &str| item.get(name).copied().ok_or_else(|| format!("an item without {name}"));
        let number = |name: &str| parse(field(name)?)?.as_u64().ok_or_else(|| format!("{name} is no number"));
        let key = parse(field("key")?)?.as_str().and_then(decoded).ok_or("a key that is not percent-encoded")?;
        if found.last_key_value().is_some_and(|(last, _)| *last >= key) {
            return Err(format!("'{}' is out of order", key.escape_ascii()));
        }
        let (created, modified) = (number("create_revision")?, number("mod_revision")?);
        let value = match field("value_base64") {
            Err(_) => brief(field("value")?.get()),
            Ok(encoded) => {
                let bytes = parse(encoded)?.as_str().and_then(|encoded| BASE64_STANDARD.decode(encoded).ok());
                brief(&String::from_utf8_lossy(&bytes.ok_or("a value_base64 that is not base64")?))
            }
        };
        found.insert(key, Sight::Document(Document { value, created, modified, version: number("version")? }));
    }
    let revision = revision(answer, stale)?;
    if parse(field("revision")?)?.as_u64() != Some(revision) {
        return Err(format!("the page is not of revision {revision}, as its header says"));
    }
    let next = match parse(field("next")?)? {
        Value::Null => None,
        Value::String(next) => {
            let is_long = answer.body.len() > 4 << 20;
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
    let view = View { revision, stale, part: Part::Page { prefix: prefix.clone(), after, to }, found };
    Ok(Some(Page { view, next }))
}

/// The revision of the store that was read. It must have been read as the client asked.
fn revision(answer: &Response, stale: bool) -> Result<u64, String> {
    let asked = if stale { "stale" } else { "linearizable" };
    match answer.header("quorate-consistency") {
        Some(consistency) if consistency == asked => number(answer, "quorate-revision"),
        other => Err(format!("the consistency is {other:?} and not {asked}")),
    }
}

fn number(answer: &Response, header: &str) -> Result<u64, String> {
    let number = answer.header(header).and_then(|value| value.parse().ok());
    number.ok_or_else(|| format!("no {header} with status {}: {:?}", answer.status, answer.headers))
}

/// The revision in an `ETag`, such as `"42-f81d5c9a"`.
fn tag(tag: &str) -> Result<u64, String> {
    let inner = tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"'));
    let revision = inner.and_then(|inner| inner.split_once('-')).and_then(|(revision, _)| revision.parse().ok());
    revision.ok_or_else(|| format!("{tag:?} is not an ETag"))
}

/// Only a fault of the cluster explains an answer without a result here.
fn is_failure(answer: &Response) -> Result<(), String> {
    let problem = answer.problem().unwrap_or_default();
    let known = match answer.status {
        // `internal` is a fault of the server.
        500 => problem == "storage",
        503 => {
            let known = [
                ["no-leader", "leader-changed", "unreachable", "timeout", "overloaded"],
                ["stopping", "removed", "not-admitted", "not-live", "not-ready"],
            ];
            known.as_flattened().contains(&problem.as_str()) && answer.header("retry-after").is_some()
        }
        504 => problem == "outcome-unknown",
        507 => problem == "disk-full" && answer.header("retry-after").is_some(),
        _ => false,
    };
    let text = String::from_utf8_lossy(&answer.body);
    if known { Ok(()) } else { Err(format!("unexpected answer {} {text} {:?}", answer.status, answer.headers)) }
}
