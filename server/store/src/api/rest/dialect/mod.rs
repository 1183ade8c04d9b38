//! The REST APIs of other systems (dialects) for the same node and the same store, so that their clients work
//! unchanged.
//!
//! A dialect is a set of flags (in `quorate-server`) and a router with its own address. The REST API is also served if
//! `--api-addr` is set. Responses have the status and body of the original system. An error that the original system
//! lacks is a [`Problem`]. `docs/src/reference/dialects.md` explains the differences.

mod hraftd;
mod keys;
mod names;
mod raftexample;

use axum::Router;
use axum::http::header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use quorate::inside::Platform;
use quorate::{Consistency, MemberError, NewMember, Node};
use quorate_kv::{self as kv, KeyRange, KvCommand, Limits};
use tower::util::MapResponseLayer;

use self::keys::ValueType;
pub use self::names::{Dialect, FlagNames};
use super::api::{RestApi, RestResult};
use super::response::uncached;
use super::{precondition, store};
use crate::api::problem::Problem;
#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::dialect::*;
use crate::service::{Idempotency, Service};
use crate::util::address::Address;

/// A dialect's routes over `node`, whose state machine is [`quorate_kv::Kv`].
pub fn app<P: Platform>(dialect: Dialect, node: Node<P>, limits: Limits) -> Router {
    router(dialect, Service::new(node.erase()), limits)
}

/// Like [`app`], over a store that other routers share.
pub(crate) fn router(dialect: Dialect, store: Service, limits: Limits) -> Router {
    let api = RestApi { store, limits };
    let router = match dialect {
        Dialect::Raftstarter => keys::routes(&api, ValueType::Any),
        Dialect::Raftexample => raftexample::router(&api),
        Dialect::Hraftd => hraftd::router(&api),
    };
    // These systems have no conditional writes: they would ignore the condition.
    router.layer(from_fn(precondition::reject_any)).layer(MapResponseLayer::new(uncached))
}

/// A response with the content type that Go sniffs from the first bytes. Only text and binary are distinguished,
/// because a browser must never render a value as a page.
fn sniffed_response(body: Bytes) -> Response {
    let is_binary = body.iter().take(512).any(|byte| matches!(byte, 0..=8 | 0x0b | 0x0e..=0x1a | 0x1c..=0x1f));
    let guessed = if is_binary { "application/octet-stream" } else { "text/plain; charset=utf-8" };
    ([(CONTENT_TYPE, guessed), (X_CONTENT_TYPE_OPTIONS, "nosniff")], body).into_response()
}

/// The document at `key`, from a linearizable read.
async fn read(from: &Service, key: &[u8]) -> RestResult<Option<Bytes>> {
    let key = Bytes::copy_from_slice(key);
    let view = from.read_keys(Consistency::Linearizable, &KeyRange::Key(key.clone())).await?;
    store::query(&view, |_| ())?;
    let (_, found) = from.get_stored(view, &key).await?.value;
    Ok(found.map(kv::StoredValue::into_json))
}

/// Returns when the command is committed and applied.
async fn write(to: &Service, command: &KvCommand) -> RestResult<()> {
    to.execute(command, Idempotency::NONE).await.map(drop).map_err(|error| Problem::from(error).for_write())
}

/// Adds a voter unless it is already a member at this address: in these systems a node asks to join at every start.
async fn add_voter(node: &Node, name: String, address: &Address) -> Result<(), MemberError> {
    let address = address.to_string();
    if node.cluster().nodes.iter().any(|n| n.member.name == name && n.member.peer_addrs.contains(&address)) {
        return Ok(());
    }
    node.add_member(NewMember { name, peer_addrs: vec![address], learner: false }).await.map(drop)
}
