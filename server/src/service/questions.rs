//! Asks all members what only each of them knows. It needs no leader, and goes over the connections between the nodes.
//!
//! Questions and answers are JSON. Members may run different programs, so both only get more fields, each with a default. While a login is
//! required, a question is signed as a command is.

use std::sync::Arc;
use std::time::Duration;

use quorate::inside::{NoAnswer, Platform};
use quorate::{Bytes, Consistency, NodeId};
use quorate_kv::access::{Caller, Rights};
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
        self.answer_if(topic, false, handler);
    }

    /// The same for what only root may know. Each member judges the caller by its own state: the one that asks may not have heard of the login.
    pub(crate) fn answer_root<Q, A, F>(&self, topic: &str, handler: impl Fn(Self, Q) -> F + Send + Sync + 'static)
    where
        Q: DeserializeOwned,
        A: Serialize,
        F: Future<Output = A> + Send + 'static,
    {
        self.answer_if(topic, true, handler);
    }

    fn answer_if<Q, A, F>(&self, topic: &str, needs_root: bool, handler: impl Fn(Self, Q) -> F + Send + Sync + 'static)
    where
        Q: DeserializeOwned,
        A: Serialize,
        F: Future<Output = A> + Send + 'static,
    {
        let store = Arc::downgrade(&self.shared);
        self.node.answer_questions(topic, move |question| {
            let store = store.upgrade().map(|shared| Self { shared, visitor: Default::default() });
            let begun = store.ok_or_else(|| "it is stopping".to_owned()).and_then(|store| {
                let (caller, question) = Caller::of(&question).map_err(|error| error.to_string())?;
                Ok((handler(store.clone(), decode(&question)?), store, caller))
            });
            async move {
                let (answer, store, caller) = begun?;
                let answer = encode(&answer.await);
                if needs_root {
                    let view = store.node.read(Consistency::Stale).await.map_err(|error| error.to_string())?;
                    let judged = view.query(|state| Rights::of(state, &caller)?.root());
                    judged.map_err(|error| error.to_string())?.map_err(|why| why.to_string())?;
                }
                answer
            }
        });
    }

    /// Asks every member, and this node also if it is none. The result is in the order of their names.
    pub(crate) async fn ask_all<A: DeserializeOwned>(&self, topic: &str, question: impl Serialize) -> Vec<Heard<A>> {
        let question = encode(&question).expect("a question has no map whose keys are not text");
        let answers = self.node.ask_members(topic, self.signed(question), ANSWERS_WITHIN).await;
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
