//! `/kv`, `/history` and `/txn`.

mod item;
mod txn;

use axum::body::Body;
use axum::http::request::Builder;
use model::api::kv::{
    Condition, Format, Get, History, KeyValue, KvRequest, KvResponse, List, Malformed, Page, Set, Tag,
};
use model::api::{ByteString, Rejection, Response};
use model::call::Outcome;
use quorate_core::ClusterId;
use serde_json::Value;
use serde_json::value::RawValue;

pub(super) use self::item::key_value;
use self::item::{decoded, lease_id, lease_text, list_of};
use super::transport::{Reply, Url, encoded, fetch};
use crate::workload::client::exchange::Exchange;

pub(super) fn supports(request: &KvRequest) -> bool {
    use KvRequest::*;
    match request {
        Get(_) | Set(_) | Remove { .. } | List(_) | History(_) | Malformed(self::Malformed::Rest { .. }) => true,
        Delete(delete) => !delete.prev_kv && delete.range.as_prefix().is_some(),
        Txn(txn) => txn::request(txn).is_some(),
        Range(_) | RangeStream { .. } | Put(_) | Compact { .. } | Malformed(_) => false,
    }
}

pub(super) async fn send(exchange: &Exchange, request: &KvRequest) -> Result<KvResponse, Outcome> {
    // A retry must have the same entity tags, also at a node that does not know its cluster yet.
    let cluster = if exchange.idempotency_key.is_some() { ClusterId::NONE } else { exchange.server.node.cluster_id() };
    let (head, body) = encode(request, cluster);
    let reply = fetch(exchange, head, body).await?;
    let json = || reply.json().ok();
    let is_problem = |kind: &str| json().is_some_and(|it| it["type"] == format!("urn:quorate:problem:{kind}"));
    // The node may have joined its cluster meanwhile.
    let etag = |revision| tag_text(Tag::Strong(revision), exchange.server.node.cluster_id());
    let response = match (request, reply.status.as_u16()) {
        (KvRequest::Malformed(Malformed::Rest { problem, .. }), 400..) if is_problem(problem) => {
            return Err(Outcome::Rejected(Rejection::Malformed));
        }
        (KvRequest::Get(get), 200 | 304) => found(get, &reply, etag),
        (KvRequest::Get(get), 404) if is_problem("key-not-found") => {
            read_revision(&reply, get.stale).map(|revision| KvResponse::Get { revision, kv: None })
        }
        (_, 412) if is_problem("precondition-failed") => json().and_then(|it| condition_failed(&reply, &it, etag)),
        (KvRequest::Set(_), 200) => json().and_then(|it| written(&reply, &it, etag)),
        (KvRequest::Remove { .. }, 200) => json().and_then(|it| deleted(&it, it["deleted"].as_bool()?.into())),
        (KvRequest::Delete(_), 200) => json().and_then(|it| deleted(&it, it["count"].as_i64()?)),
        (KvRequest::List(list), 200) => json().and_then(|it| page(list, &reply, &it)),
        (KvRequest::History(history), 200) => json().and_then(|it| changes(history, &reply, &it)),
        (KvRequest::Txn(_), 200) => json().and_then(|it| txn::response(&it)),
        _ => {
            // The rules check where the history begins.
            if let Some(revision) = json().and_then(|problem| problem["begins"].as_i64()) {
                exchange.receive(Response::Kv(KvResponse::Compact { revision }));
            }
            return Err(reply.problem(exchange));
        }
    };
    // A node that has received nothing from its cluster must not pass for an empty store.
    let is_blank = |response: &KvResponse| response.revision() == 0 && exchange.server.node.store().applied().is_none();
    response.filter(|response| exchange.request.is_write() || !is_blank(response)).ok_or_else(|| reply.unexpected())
}

fn encode(request: &KvRequest, cluster: ClusterId) -> (Builder, Body) {
    let url = |path: &str, key: &ByteString| Url(format!("{path}/{}", encoded(key)));
    let read = |url: Url, is_stale: bool| url.with("consistency", is_stale.then_some("stale")).request("GET");
    let bytes = |bytes: &ByteString| (!bytes.is_empty()).then(|| encoded(bytes));
    let with = |head: Builder, condition: &Condition| {
        let (name, tags) = match condition {
            Condition::IfMatch(tags) => ("if-match", tags),
            Condition::IfNoneMatch(tags) => ("if-none-match", tags),
        };
        let tags: Vec<_> = tags.iter().map(|tag| tag_text(*tag, cluster)).collect();
        head.header(name, if tags.is_empty() { "*".to_owned() } else { tags.join(", ") })
    };
    let head = match request {
        KvRequest::Get(Get { key, revision, stale, conditions }) => {
            conditions.iter().fold(read(url("/kv", key).with("revision", *revision), *stale), with)
        }
        KvRequest::Set(Set { key, value, format, condition, lease, ttl_s }) => {
            let url = url("/kv", key).with("lease", lease_text(*lease)).with("ttl", (*ttl_s != 0).then_some(ttl_s));
            let kind = if *format == Format::Json { "application/json" } else { "application/octet-stream" };
            return (
                condition.iter().fold(url.request("PUT").header("content-type", kind), with),
                value.to_vec().into(),
            );
        }
        KvRequest::Remove { key, condition } => condition.iter().fold(url("/kv", key).request("DELETE"), with),
        KvRequest::Delete(delete) => {
            let prefix = delete.range.as_prefix().as_ref().and_then(bytes);
            Url("/kv".to_owned()).with("all", prefix.is_none().then_some(true)).with("prefix", prefix).request("DELETE")
        }
        KvRequest::List(List { prefix, limit, after, revision, cursor, keys_only, delimiter, stale }) => {
            let url = Url("/kv".to_owned())
                .with("prefix", bytes(prefix))
                .with("limit", limit.map(|it| if it == usize::MAX { "all".to_owned() } else { it.to_string() }))
                .with("keys_only", keys_only.then_some(true))
                .with("delimiter", bytes(delimiter))
                .with("after", cursor.clone().or_else(|| after.as_ref().and_then(bytes)));
            let revision = revision.map(|it| if it == 0 { "now".to_owned() } else { it.to_string() });
            read(url.with("revision", revision.filter(|_| cursor.is_none())), *stale)
        }
        KvRequest::History(History { key, limit, before, stale }) => {
            read(url("/history", key).with("limit", *limit).with("before", *before), *stale)
        }
        KvRequest::Txn(txn) => {
            return (Url("/txn".to_owned()).request("POST"), txn::request(txn).unwrap_or_default().to_string().into());
        }
        KvRequest::Malformed(Malformed::Rest { line, headers, body, problem: _ }) => {
            let (method, target) = line.split_once(' ').expect("a method and a target");
            let head = Url(target.to_owned()).request(method);
            return (headers.iter().fold(head, |head, (name, value)| head.header(*name, *value)), (*body).into());
        }
        _ => unreachable!("REST does not have this request"),
    };
    (head, Body::empty())
}

fn tag_text(tag: Tag, cluster: ClusterId) -> String {
    match (tag, cluster.0 >> 32) {
        (Tag::Weak(revision), _) => format!("W/{}", tag_text(Tag::Strong(revision), cluster)),
        (Tag::Foreign(revision), prefix) => format!("\"{revision}-{:08x}\"", prefix ^ 1),
        (Tag::Strong(revision), prefix) if cluster != ClusterId::NONE => format!("\"{revision}-{prefix:08x}\""),
        (Tag::Strong(revision) | Tag::Bare(revision), _) => format!("\"{revision}\""),
    }
}

// The decoders return `None` if the response is not as documented.

fn read_revision(reply: &Reply, is_stale: bool) -> Option<i64> {
    let revision = reply.header("quorate-revision")?.parse().ok()?;
    (reply.header("quorate-consistency")? == if is_stale { "stale" } else { "linearizable" }).then_some(revision)
}

fn found(get: &Get, reply: &Reply, etag: impl Fn(i64) -> String) -> Option<KvResponse> {
    let revision = read_revision(reply, get.stale)?;
    let number = |name| reply.header(name)?.parse().ok();
    let kv = KeyValue {
        key: get.key.clone(),
        value: (&reply.body).into(),
        create_revision: number("quorate-create-revision")?,
        mod_revision: number("quorate-mod-revision")?,
        version: number("quorate-version")?,
        lease: lease_id(reply.header("quorate-lease"))?,
    };
    let is_json = serde_json::from_slice::<&RawValue>(&reply.body).is_ok();
    let kind = if is_json { "application/json" } else { "application/octet-stream" };
    match reply.status.as_u16() {
        _ if reply.header("etag")? != etag(kv.mod_revision) => None,
        304 => Some(KvResponse::NotModified { revision, kv }),
        _ => (reply.header("content-type")? == kind).then_some(KvResponse::Get { revision, kv: Some(kv) }),
    }
}

fn condition_failed(reply: &Reply, problem: &Value, etag: impl Fn(i64) -> String) -> Option<KvResponse> {
    let mod_revision = reply.header("etag").and_then(|tag| tag.strip_prefix('"')?.split_once('-')?.0.parse().ok());
    let failed = KvResponse::ConditionFailed { revision: problem["revision"].as_i64()?, mod_revision };
    (reply.header("etag") == mod_revision.map(etag).as_deref()).then_some(failed)
}

fn written(reply: &Reply, json: &Value, etag: impl Fn(i64) -> String) -> Option<KvResponse> {
    let revision = json["revision"].as_i64()?;
    let lease = lease_id(json["lease"].as_str())?;
    let create_revision = json["create_revision"].as_i64()?;
    let version = json["version"].as_i64()?;
    (reply.header("etag")? == etag(revision)).then_some(KvResponse::Set { revision, create_revision, version, lease })
}

fn deleted(json: &Value, deleted: i64) -> Option<KvResponse> {
    Some(KvResponse::Delete { revision: json["revision"].as_i64()?, deleted, prev_kvs: Vec::new() })
}

fn page(list: &List, reply: &Reply, json: &Value) -> Option<KvResponse> {
    Some(KvResponse::Page(Page {
        revision: read_revision(reply, list.stale).filter(|revision| json["revision"] == *revision)?,
        kvs: list_of(&json["items"], key_value)?,
        prefixes: if list.delimiter.is_empty() { Vec::new() } else { list_of(&json["prefixes"], decoded)? },
        next: json.get("next")?.as_str().map(str::to_owned),
    }))
}

fn changes(history: &History, reply: &Reply, json: &Value) -> Option<KvResponse> {
    let change = |it: &Value| key_value(it).filter(|kv| it["type"] == if kv.version == 0 { "delete" } else { "put" });
    Some(KvResponse::History {
        revision: read_revision(reply, history.stale).filter(|revision| json["revision"] == *revision)?,
        begins: json["begins"].as_i64()?,
        changes: list_of(&json["changes"], change)?,
        next: json.get("next")?.as_i64(),
    })
}
