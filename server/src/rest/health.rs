//! Probes. They answer `ok` as text, or a problem with the reason. Unknown query parameters are ignored, since some probes send them.

use std::sync::atomic::Ordering;

use axum::extract::State;
use quorate::Consistency;
use quorate::inside::Platform;

use super::api::Api;
use super::problem::{Kind, Problem};

/// `GET /healthz`, `GET /livez`: restarting the process would not help a live node.
pub(crate) async fn live<P: Platform>(State(api): State<Api<P>>) -> Result<&'static str, Problem> {
    api.node.health().live.map(|()| "ok").map_err(|why| Problem::new(Kind::NotLive, why))
}

/// `GET /readyz`: clients can send requests to a ready node. A node that starts is ready only when it has caught up: until
/// then its clients would wait, and it cannot replace another node that stops. A node whose disk is full is ready as
/// long as it has all that was written, since it serves reads. Writes are refused with `disk-full` if the disk of the leader,
/// or of too many voters, is full. `/cluster/nodes` shows which nodes these are.
pub(crate) async fn ready<P: Platform>(State(api): State<Api<P>>) -> Result<&'static str, Problem> {
    api.node.health().ready.map_err(|why| Problem::new(Kind::NotReady, why))?;
    api.store.check_has_root()?;
    if !api.caught_up.load(Ordering::Acquire) {
        let read = api.node.read(Consistency::Linearizable).await;
        read.map_err(|error| Problem::new(Kind::NotReady, format!("this node has not caught up yet: {error}")))?;
        api.caught_up.store(true, Ordering::Release);
    }
    Ok("ok")
}
