//! Questions that the program around a node asks the programs around all members: [`quorate_core::wire::FanoutQuery`].
//!
//! Nothing is sent, and no task runs, unless somebody asks.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt, join_all};
use quorate_core::NodeId;
use quorate_core::wire::{FanoutQuery, FanoutReply, QUERY_BYTES_MAX, REPLY_BYTES_MAX, Request, Response};

use super::context::NodeContext;
use super::tracker::missing::call_reason;
use crate::jobs::lock;
use crate::platform::{AsyncRuntime, Platform};
use crate::transport::PeerTarget;

/// So many questions of one topic are answered at a time.
const IN_FLIGHT_MAX: usize = 64;
/// A handler that takes longer is dropped: whoever asked has given up.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(10);
const TIMED_OUT: &str = "its answer takes too long";

/// Why a member has not answered a question.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FanoutError {
    /// It cannot be reached, or was too late.
    #[error("{0}")]
    Unreachable(String),
    /// It is up, and its program knows no questions.
    #[error("older program")]
    OlderVersion,
    /// It is up, and says why it does not answer.
    #[error("{0}")]
    Rejected(String),
}

type QueryResult<T> = Result<T, FanoutError>;
type FanoutHandler = Arc<dyn Fn(Bytes) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

/// See the [module](self).
pub(crate) struct Fanout<P: Platform> {
    ctx: Arc<NodeContext<P>>,
    handlers: Mutex<BTreeMap<String, FanoutHandler>>,
}

impl<P: Platform> Fanout<P> {
    pub(crate) fn new(ctx: &Arc<NodeContext<P>>) -> Self {
        Self { ctx: ctx.clone(), handlers: Mutex::default() }
    }

    pub(crate) fn register<F>(&self, topic: &str, handler: impl Fn(Bytes) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<Bytes, String>> + Send + 'static,
    {
        lock(&self.handlers).insert(topic.to_owned(), Arc::new(move |body| handler(body).boxed()));
    }

    /// What this node says.
    pub(crate) async fn reply(&self, query: FanoutQuery) -> FanoutReply {
        self.run_handler(query).await.map_or_else(FanoutReply::Refusal, FanoutReply::Answer)
    }

    async fn run_handler(&self, FanoutQuery { topic, body }: FanoutQuery) -> Result<Bytes, String> {
        check_length("question", &body, QUERY_BYTES_MAX)?;
        let handler = lock(&self.handlers).get(&topic).cloned();
        let handler = handler.ok_or("it is starting, or its program does not know this question")?;
        // The map has one reference, and each question under way has one.
        if Arc::strong_count(&handler) > IN_FLIGHT_MAX + 1 {
            return Err("it is answering too many questions".to_owned());
        }
        let handled = self.ctx.platform.on_host(async move { handler(body).await });
        let response = P::Runtime::timeout(HANDLER_TIMEOUT, handled).await.map_err(|_| TIMED_OUT)?;
        let response = response.ok_or("its program has failed to answer")??;
        check_length("answer", &response, REPLY_BYTES_MAX).map(|()| response)
    }

    pub(crate) async fn query_all(
        &self,
        query: FanoutQuery,
        timeout: Duration,
    ) -> BTreeMap<NodeId, QueryResult<Bytes>> {
        let (state, query) = (self.ctx.consensus.soft_state(), &query);
        let others = state.others().map(|(id, member)| (id, Some(member.peer_addrs.clone())));
        let queries = others.chain([(self.ctx.node_id(), None)]).map(|(id, addrs)| async move {
            let reply = match addrs {
                Some(addrs) => self.query_peer(&PeerTarget { node: Some(id), addrs }, query.clone(), timeout).await,
                None => {
                    let reply = P::Runtime::timeout(timeout, self.reply(query.clone())).await;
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
    }

    async fn query_peer(&self, to: &PeerTarget, query: FanoutQuery, timeout: Duration) -> QueryResult<FanoutReply> {
        check_length("question", &query.body, QUERY_BYTES_MAX).map_err(FanoutError::Rejected)?;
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
