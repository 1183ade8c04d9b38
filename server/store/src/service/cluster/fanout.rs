//! Fanout queries: asks all members for their local information, over the peer connections and without a leader.
//!
//! Queries and responses are JSON. Members may run different versions, so both only gain fields, each with a default.
//! While authentication is enabled, a query is signed like a command.

use std::sync::Arc;
use std::time::Duration;

use openraft_rt::Instant;
use quorate::inside::{FanoutError, Moment};
use quorate::{Bytes, Consistency, NodeId};
use quorate_kv::auth::{Caller, Permissions};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::service::Service;
use crate::tuning::FANOUT;

/// The round trips of a linearizable read at a loaded follower.
const READ_ROUND_TRIPS: u32 = 6;

/// A kind of fanout query.
#[derive(Clone, Copy)]
pub(crate) struct FanoutTopic {
    pub(crate) name: &'static str,
    /// Whether only root gets a response. Each member authorizes the caller against its own state, because the
    /// querying node may not know yet that authentication is enabled.
    pub(crate) needs_root: bool,
}

/// The combined responses of all members.
pub(crate) struct FanoutResult<T> {
    pub(crate) items: Vec<T>,
    /// The names of the members that did not respond.
    pub(crate) missing: Vec<String>,
}

pub(crate) struct MemberResponse<A> {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    pub(crate) result: Result<A, FanoutError>,
}

impl Service {
    /// Registers this node's handler for a topic, for as long as the store lives. The handler must not hold a clone of
    /// the store or the node: they would never be dropped.
    pub(crate) fn register_query<Q, F>(
        &self,
        topic: FanoutTopic,
        handler: impl Fn(Self, Q) -> F + Send + Sync + 'static,
    ) where
        Q: DeserializeOwned,
        F: Future<Output: Serialize> + Send + 'static,
    {
        let store = Arc::downgrade(&self.shared);
        self.node.register_fanout(topic.name, move |query| {
            let store = store.upgrade().map(|shared| Self { shared, context: Default::default() });
            let started = store.ok_or_else(|| "it is stopping".to_owned()).and_then(|store| {
                let (caller, query) = Caller::of(&query).map_err(|error| error.to_string())?;
                Ok((handler(store.clone(), decode(&query)?), store, caller))
            });
            async move {
                let (response, store, caller) = started?;
                let response = encode(&response.await);
                if topic.needs_root {
                    let view = store.node.read(Consistency::Stale).await.map_err(|error| error.to_string())?;
                    let authorized = view.query(|state| Permissions::of(state, &caller)?.root());
                    authorized.map_err(|error| error.to_string())?.map_err(|why| why.to_string())?;
                }
                response
            }
        });
    }

    /// How much longer a linearizable read may take here than between close nodes.
    pub(crate) fn read_allowance(&self) -> Duration {
        self.node.longest_round_trip() * READ_ROUND_TRIPS
    }

    /// Queries every member, and this node even if it is not a member. The responses are sorted by name.
    pub(crate) async fn fan_out<A: DeserializeOwned>(
        &self,
        topic: FanoutTopic,
        query: impl Serialize,
    ) -> Vec<MemberResponse<A>> {
        let query = encode(&query).expect("a query has only string keys");
        // The member may need as long for a read, after the query has reached it.
        let timeout = FANOUT.member_timeout.get() + self.node.longest_known_round_trip() * (READ_ROUND_TRIPS + 1);
        let started = Moment::now();
        let responses = self.node.fanout_query(topic.name, self.signed(query), timeout).await;
        FANOUT.member_timeout.record(started.elapsed() >= timeout);
        let members = self.node.cluster().nodes;
        let pings = self.node.metrics().peers;
        let runs =
            |id| pings.get(&id).is_some_and(|it| it.last_round_trip.is_some() && it.silent_for < started.elapsed());
        let results = responses.into_iter().map(|(id, response)| {
            let name = match members.iter().find(|member| member.id == id) {
                Some(member) => member.member.name.clone(),
                None if id == self.node.node_id() => self.node.name().to_owned(),
                None => id.to_string(),
            };
            let result = match response {
                Ok(response) => decode(&response).map_err(FanoutError::Rejected),
                Err(FanoutError::Unreachable(_)) if runs(id) => Err(FanoutError::Rejected(
                    "it responds to pings, but did not respond to a query in time".to_owned(),
                )),
                Err(error) => Err(error),
            };
            MemberResponse { id, name, result }
        });
        let mut results: Vec<_> = results.collect();
        results.sort_by(|a, b| a.name.cmp(&b.name));
        results
    }
}

impl<A> FanoutResult<(String, A)> {
    /// Pairs each response with its member's name, and lists the other members as missing.
    pub(crate) fn of(responses: Vec<MemberResponse<A>>) -> Self {
        let mut all = Self { items: Vec::new(), missing: Vec::new() };
        for MemberResponse { name, result, .. } in responses {
            match result {
                Ok(response) => all.items.push((name, response)),
                Err(_) => all.missing.push(name),
            }
        }
        all
    }
}

fn encode(message: &impl Serialize) -> Result<Bytes, String> {
    serde_json::to_vec(message).map(Bytes::from).map_err(|error| error.to_string())
}

fn decode<T: DeserializeOwned>(bytes: &Bytes) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("the two versions are incompatible: {error}"))
}
