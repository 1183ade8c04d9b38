//! Asks all members what only each of them knows. It needs no leader, and goes over the connections between the nodes.
//!
//! Questions and answers are JSON. Members may run different programs, so both only get more fields, each with a default.

use std::sync::Arc;
use std::time::Duration;

use quorate::inside::{NoAnswer, Platform};
use quorate::{Bytes, NodeId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Store;

/// How long a member may take. A member that hangs delays whoever asks by this much.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);

/// What one member has said.
pub(crate) struct Heard<A> {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    pub(crate) answer: Result<A, NoAnswer>,
}

impl<P: Platform> Store<P> {
    /// From now on `handler` answers the questions of this topic at this node, as long as this store is in use. It must not hold a clone of the
    /// store or of the node: they would never be dropped.
    pub(crate) fn answer<Q, A, F>(&self, topic: &str, handler: impl Fn(Self, Q) -> F + Send + Sync + 'static)
    where
        Q: DeserializeOwned,
        A: Serialize,
        F: Future<Output = A> + Send + 'static,
    {
        let store = Arc::downgrade(&self.shared);
        self.node.answer_questions(topic, move |question| {
            let answer = store.upgrade().ok_or_else(|| "it is stopping".to_owned());
            let answer =
                answer.and_then(|shared| Ok(handler(Self { shared, visitor: Default::default() }, decode(&question)?)));
            async move { encode(&answer?.await) }
        });
    }

    /// Asks every member, and this node also if it is none. The result is in the order of their names.
    pub(crate) async fn ask_all<A: DeserializeOwned>(&self, topic: &str, question: impl Serialize) -> Vec<Heard<A>> {
        let question = encode(&question).expect("a question has no map whose keys are not text");
        let answers = self.node.ask_members(topic, question, ANSWERS_WITHIN).await;
        let members = self.node.cluster().nodes;
        let heard = answers.into_iter().map(|(id, answer)| {
            let member = members.iter().find(|member| member.id == id);
            let name = match member {
                Some(member) => member.member.name.clone(),
                None if id == self.node.node_id() => self.node.name().to_owned(),
                None => id.to_string(),
            };
            Heard { id, name, answer: answer.and_then(|answer| decode(&answer).map_err(NoAnswer::Refused)) }
        });
        let mut heard: Vec<_> = heard.collect();
        heard.sort_by(|a, b| a.name.cmp(&b.name));
        heard
    }
}

fn encode(message: &impl Serialize) -> Result<Bytes, String> {
    serde_json::to_vec(message).map(Bytes::from).map_err(|error| error.to_string())
}

fn decode<T: DeserializeOwned>(bytes: &Bytes) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("the two programs do not understand each other: {error}"))
}
