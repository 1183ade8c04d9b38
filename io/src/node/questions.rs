//! Questions that the program around a node asks the programs around all members: [`quorate_core::wire::Question`].
//!
//! Nothing is sent, and no task runs, unless somebody asks.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt, join_all};
use quorate_core::NodeId;
use quorate_core::wire::{ANSWER_BYTES_MAX, QUESTION_BYTES_MAX, Question, Reply, Request, Response};

use super::base::Base;
use super::tracker::missing::why;
use crate::jobs::lock;
use crate::platform::{AsyncRuntime, Platform};
use crate::transport::Target;

/// So many questions of one topic are answered at a time.
const UNDER_WAY_MAX: usize = 64;
/// A handler that takes longer is dropped: whoever asked has given up.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// Why a member has not answered a question.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoAnswer {
    /// It cannot be reached, or was too late.
    #[error("{0}")]
    Unreachable(String),
    /// It is up, and its program knows no questions.
    #[error("older program")]
    OlderProgram,
    /// It is up, and says why it does not answer.
    #[error("{0}")]
    Refused(String),
}

type Handler = Arc<dyn Fn(Bytes) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

/// See the [module](self).
pub(crate) struct Questions<P: Platform> {
    base: Arc<Base<P>>,
    handlers: Mutex<BTreeMap<String, Handler>>,
}

impl<P: Platform> Questions<P> {
    pub(crate) fn new(base: &Arc<Base<P>>) -> Self {
        Self { base: base.clone(), handlers: Mutex::default() }
    }

    pub(crate) fn register<F>(&self, topic: &str, handler: impl Fn(Bytes) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<Bytes, String>> + Send + 'static,
    {
        lock(&self.handlers).insert(topic.to_owned(), Arc::new(move |body| handler(body).boxed()));
    }

    /// What this node says.
    pub(crate) async fn reply(&self, question: Question) -> Reply {
        self.answer(question).await.map_or_else(Reply::Refusal, Reply::Answer)
    }

    async fn answer(&self, Question { topic, body }: Question) -> Result<Bytes, String> {
        check_length("question", &body, QUESTION_BYTES_MAX)?;
        let handler = lock(&self.handlers).get(&topic).cloned();
        let handler = handler.ok_or("it is starting, or its program does not know this question")?;
        // The map has one reference, and each question under way has one.
        if Arc::strong_count(&handler) > UNDER_WAY_MAX + 1 {
            return Err("it is answering too many questions".to_owned());
        }
        let handled = self.base.platform.on_host(async move { handler(body).await });
        let answer = P::Runtime::timeout(ANSWERED_WITHIN, handled).await;
        let answer = answer.map_err(|_| "its answer takes too long")?.ok_or("its program has failed to answer")??;
        check_length("answer", &answer, ANSWER_BYTES_MAX).map(|()| answer)
    }

    pub(crate) async fn ask_all(
        &self,
        question: Question,
        within: Duration,
    ) -> BTreeMap<NodeId, Result<Bytes, NoAnswer>> {
        let (roles, question) = (self.base.consensus.roles(), &question);
        let others = roles.others().map(|(id, member)| (id, Some(member.peer_addrs.clone())));
        let asked = others.chain([(self.base.node_id(), None)]).map(|(id, addrs)| async move {
            let reply = match addrs {
                Some(addrs) => self.ask(&Target { node: Some(id), addrs }, question.clone(), within).await,
                None => P::Runtime::timeout(within, self.reply(question.clone()))
                    .await
                    .map_err(|_| NoAnswer::Refused("its answer takes too long".to_owned())),
            };
            let answer = reply.and_then(|reply| match reply {
                Reply::Answer(answer) => Ok(answer),
                Reply::Refusal(why) => Err(NoAnswer::Refused(why)),
            });
            (id, answer)
        });
        join_all(asked.collect::<Vec<_>>()).await.into_iter().collect()
    }

    async fn ask(&self, target: &Target, question: Question, within: Duration) -> Result<Reply, NoAnswer> {
        check_length("question", &question.body, QUESTION_BYTES_MAX).map_err(NoAnswer::Refused)?;
        match self.base.transport.call(target, &Request::Bootstrap(question.into_ping()), within).await {
            Ok(Response::Bootstrap(payload)) => Reply::in_response(&payload).ok_or(NoAnswer::OlderProgram),
            Ok(Response::Failed(failure)) => Err(NoAnswer::Refused(failure.reason().to_string())),
            Ok(_) => Err(NoAnswer::Refused("it sent a response of another kind".to_owned())),
            Err(error) => Err(NoAnswer::Unreachable(why(&error))),
        }
    }
}

fn check_length(what: &str, bytes: &Bytes, bytes_max: usize) -> Result<(), String> {
    match bytes.len() {
        length if length > bytes_max => Err(format!("the {what} has {length} bytes, and the limit is {bytes_max}")),
        _ => Ok(()),
    }
}
