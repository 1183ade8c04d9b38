//! `GET /history/{key}`: the changes of one key, the newest first.

use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use quorate::inside::Platform;
use quorate_core::StateRef;
use quorate_kv::{self as kv, Span, Versions};
use serde::Serialize;

use super::api::Api;
use super::item::{self, Item};
use super::problem::Problem;
use super::query::Query;
use super::read::seen;
use super::response::json;
use crate::percent;

#[derive(Serialize)]
struct Shown<'a> {
    revision: u64,
    /// The oldest revision that can be read.
    begins: u64,
    changes: Vec<Change<'a>>,
    /// The `before` of the next page.
    next: Option<i64>,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Change<'a> {
    Put(Item<'a>),
    Delete { key: String, mod_revision: i64 },
}

pub(crate) async fn get<P: Platform>(State(api): State<Api<P>>, uri: Uri) -> Result<Response, Problem> {
    let key = item::key(uri.path().strip_prefix("/history/").unwrap_or_default())?;
    let query = Query::parse(&uri, &["limit", "before", "consistency"])?;
    let (consistency, before) = (query.consistency()?, query.revision("before")?);
    let items_max = query.number("limit", 1..=api.limits.page_items_max)?.unwrap_or(api.limits.page_items_default);
    let limits = (items_max, api.limits.page_bytes_max);
    let span = Span::Key(key.clone());
    let read = move |state: &dyn StateRef| {
        let upto = before.map(|before| (before - 1).min(kv::revision(state)));
        Ok((kv::compacted(state), kv::versions(state, &key, upto, limits)?))
    };
    let (revision, (begins, Versions { changes, more })) = api.store.read_history(consistency, &span, read).await?;
    let next = changes.last().filter(|_| more).map(|last| last.mod_revision);
    let changes = changes.iter().map(|kv| match kv.version {
        0 => Change::Delete { key: percent::encode(&kv.key), mod_revision: kv.mod_revision },
        _ => Change::Put(Item::of(kv)),
    });
    Ok(seen(json(&Shown { revision, begins, changes: changes.collect(), next }), consistency, revision))
}
