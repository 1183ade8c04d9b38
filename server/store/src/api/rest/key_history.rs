//! `GET /history/{key}`: the MVCC versions of one key, newest first.

use axum::extract::State;
use axum::http::Uri;
use quorate_core::StateRef;
use quorate_kv::{self as kv, KeyRange, Reserve, Versions};
use serde::Serialize;

use super::api::{RestApi, RestResult};
use super::item::{self, KvJson};
use super::query::QueryParams;
use super::response::{document, holding, with_read_headers, write_json};
use crate::service::memory::Reserved;
use crate::util::percent;

#[derive(Serialize)]
struct KeyHistoryJson<'a> {
    revision: u64,
    /// The oldest revision that can be read.
    begins: u64,
    changes: Vec<KeyChangeJson<'a>>,
    /// The `before` of the next page.
    next: Option<i64>,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum KeyChangeJson<'a> {
    Put(KvJson<'a>),
    Delete { key: String, mod_revision: i64 },
}

pub(crate) async fn get(State(api): State<RestApi>, uri: Uri) -> RestResult {
    let key = item::key(uri.path().strip_prefix("/history/").unwrap_or_default())?;
    let query = QueryParams::parse(&uri, &["limit", "before", "consistency"])?;
    let consistency = query.consistency()?;
    let before = query.revision("before")?;
    let limits = (query.limit(&api.limits)?, api.limits.page_bytes_max);
    let range = KeyRange::Key(key.clone());
    let read = move |state: &dyn StateRef, reserve: Reserve<'_>| {
        let up_to = before.map(|before| (before - 1).min(kv::revision(state)));
        Ok((kv::compacted(state), kv::versions_within(state, &key, up_to, limits, reserve)?))
    };
    let Reserved { value: (revision, (begins, Versions { changes, more })), memory } =
        api.store.read_history(consistency, &range, read).await?;
    let next = changes.last().filter(|_| more).map(|last| last.mod_revision);
    let changes = changes.iter().map(|kv| match kv.version {
        0 => KeyChangeJson::Delete { key: percent::encode(&kv.key), mod_revision: kv.mod_revision },
        _ => KeyChangeJson::Put(KvJson::of(kv)),
    });
    let mut body = Vec::new();
    write_json(&mut body, &KeyHistoryJson { revision, begins, changes: changes.collect(), next });
    Ok(with_read_headers(holding(memory, body.into(), document), consistency, revision))
}
