//! Fanout (scatter-gather) queries from the host application to all members: [`quorate_core::wire::FanoutQuery`].
//!
//! There is no traffic and no task unless a query is in flight.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt, join_all};
use quorate_core::NodeId;
use quorate_core::wire::{FanoutQuery, FanoutReply, QUERY_BYTES_MAX, REPLY_BYTES_MAX, Request, Response};

use super::context::NodeContext;
use super::tracker::missing::call_reason;
use crate::platform::{AsyncRuntime, Runtime};
use crate::sync::lock;
use crate::transport::PeerTarget;
use crate::tuning::node::FANOUT_HANDLERS;

/// Peers recognise this text.
pub(super) const UNKNOWN_TOPIC: &str = "it is starting, or its version does not know this query";
const TIMED_OUT: &str = "its handler timed out";

/// Why a member returned no result for a fanout query.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FanoutError {
    /// The member is unreachable, or timed out.
    #[error("{0}")]
    Unreachable(String),
    /// The member's version does not support fanout queries.
    #[error("older version")]
    OlderVersion,
    /// The member rejected the query, for this reason.
    #[error("{0}")]
    Rejected(String),
}

type QueryResult<T> = Result<T, FanoutError>;
type FanoutHandler = Arc<dyn Fn(Bytes) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

/// Sends fanout queries, and dispatches received ones to the handler of their topic.
pub(crate) struct Fanout {
    ctx: Arc<NodeContext>,
    handlers: Mutex<BTreeMap<String, FanoutHandler>>,
}

impl Fanout {
    pub(crate) fn new(ctx: &Arc<NodeContext>) -> Self {
        Self { ctx: ctx.clone(), handlers: Mutex::default() }
    }

    pub(crate) fn register<F>(&self, topic: &str, handler: impl Fn(Bytes) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<Bytes, String>> + Send + 'static,
    {
        lock(&self.handlers).insert(topic.to_owned(), Arc::new(move |body| handler(body).boxed()));
    }

    /// This node's reply to a query.
    pub(crate) async fn reply(&self, query: FanoutQuery) -> FanoutReply {
        self.run_handler(query).await.map_or_else(FanoutReply::Refusal, FanoutReply::Answer)
    }

    async fn run_handler(&self, FanoutQuery { topic, body }: FanoutQuery) -> Result<Bytes, String> {
        check_length("query", &body, QUERY_BYTES_MAX)?;
        let handler = lock(&self.handlers).get(&topic).cloned();
        let handler = handler.ok_or(UNKNOWN_TOPIC)?;
        // The map holds one reference, and so does each query in flight.
        if FANOUT_HANDLERS.in_flight_max.is_exceeded_by(Arc::strong_count(&handler) - 1) {
            return Err("it has too many queries in flight".to_owned());
        }
        let handled = self.ctx.platform.on_host(async move { handler(body).await });
        let response = Runtime::timeout(FANOUT_HANDLERS.timeout.get(), handled).await;
        FANOUT_HANDLERS.timeout.record(response.is_err());
        let response = response.map_err(|_| TIMED_OUT)?;
        let response = response.ok_or("its handler failed")??;
        check_length("response", &response, REPLY_BYTES_MAX).map(|()| response)
    }

    pub(crate) fn query_all(
        &self,
        query: FanoutQuery,
        timeout: Duration,
    ) -> BoxFuture<'_, BTreeMap<NodeId, QueryResult<Bytes>>> {
        Box::pin(async move {
            let state = self.ctx.consensus.soft_state();
            let query = &query;
            let others = state.others().map(|(id, member)| (id, Some(member.peer_addrs.clone())));
            let queries = others.chain([(self.ctx.node_id(), None)]).map(|(id, addrs)| async move {
                let reply = match addrs {
                    Some(addrs) => self.query_peer(&PeerTarget { node: Some(id), addrs }, query.clone(), timeout).await,
                    None => {
                        let reply = Runtime::timeout(timeout, self.reply(query.clone())).await;
                        Ok(reply.unwrap_or_else(|_| FanoutReply::Refusal(TIMED_OUT.to_owned())))
                    }
                };
                let response = reply.and_then(|reply| match reply {
                    FanoutReply::Answer(response) => Ok(response),
                    FanoutReply::Refusal(why) => Err(FanoutError::Rejected(why)),
                });
                (id, response)
            });
            join_all(queries.collect::<Vec<_>>()).await.into_iter().collect()
        })
    }

    pub(super) async fn query_peer(
        &self,
        to: &PeerTarget,
        query: FanoutQuery,
        timeout: Duration,
    ) -> QueryResult<FanoutReply> {
        check_length("query", &query.body, QUERY_BYTES_MAX).map_err(FanoutError::Rejected)?;
        match self.ctx.transport.call(to, &Request::Bootstrap(query.into_ping()), timeout).await {
            Ok(Response::Bootstrap(payload)) => FanoutReply::in_response(&payload).ok_or(FanoutError::OlderVersion),
            Ok(Response::Failed(failure)) => Err(FanoutError::Rejected(failure.reason().to_string())),
            Ok(_) => Err(FanoutError::Rejected("it sent a response of another kind".to_owned())),
            Err(error) => Err(FanoutError::Unreachable(call_reason(&error))),
        }
    }
}

fn check_length(what: &str, bytes: &Bytes, bytes_max: usize) -> Result<(), String> {
    match bytes.len() {
        length if length > bytes_max => Err(format!("the {what} has {length} bytes, and the limit is {bytes_max}")),
        _ => Ok(()),
    }
}
