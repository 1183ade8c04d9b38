//! `GET /history/{key}`: the changes of one key, the newest first.

use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use quorate::inside::Platform;
use quorate_core::StateRef;
use quorate_kv::{self as kv, KeyRange, Versions};
use serde::Serialize;

use super::api::RestApi;
use super::headers::with_read_headers;
use super::item::{self, KvJson};
use super::query::QueryParams;
use super::response::json;
use crate::api::problem::Problem;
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

pub(crate) async fn get<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> Result<Response, Problem> {
    let key = item::key(uri.path().strip_prefix("/history/").unwrap_or_default())?;
    let query = QueryParams::parse(&uri, &["limit", "before", "consistency"])?;
    let (consistency, before) = (query.consistency()?, query.revision("before")?);
    let items_max = query.number("limit", 1..=api.limits.page_items_max)?.unwrap_or(api.limits.page_items_default);
    let limits = (items_max, api.limits.page_bytes_max);
    let range = KeyRange::Key(key.clone());
    let read = move |state: &dyn StateRef| {
        let up_to = before.map(|before| (before - 1).min(kv::revision(state)));
        Ok((kv::compacted(state), kv::versions(state, &key, up_to, limits)?))
    };
    let (revision, (begins, Versions { changes, more })) = api.store.read_history(consistency, &range, read).await?;
    let next = changes.last().filter(|_| more).map(|last| last.mod_revision);
    let changes = changes.iter().map(|kv| match kv.version {
        0 => KeyChangeJson::Delete { key: percent::encode(&kv.key), mod_revision: kv.mod_revision },
        _ => KeyChangeJson::Put(KvJson::of(kv)),
    });
    Ok(with_read_headers(
        json(&KeyHistoryJson { revision, begins, changes: changes.collect(), next }),
        consistency,
        revision,
    ))
}
