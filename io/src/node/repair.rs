//! Repairs corrupt values with copies from peers, while the node runs.
//!
//! All other members are asked at once, and the first copy with the right checksum wins. If there is none:
//!
//! | situation | consequence |
//! |---|---|
//! | `apply` waits for the value, and a peer has applied that entry and dropped it | rebuild from a peer's snapshot |
//! | a peer does not respond, or is behind this node | retry |
//! | the log has every entry, intact | rebuild from the log |
//! | otherwise | the value is lost: only its readers fail, and attempts continue |

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use prost::Message;
use quorate_core::probe;
use quorate_core::wire::value_copy::{CopyQuery, CopyReply, CopySearch, TOPIC};
use quorate_core::wire::{FanoutQuery, FanoutReply};

use super::Node;
use super::fanout::{Fanout, FanoutError, UNKNOWN_TOPIC};
use super::inner::NodeInner;
use crate::platform::{AsyncRuntime, Platform, Runtime, WatchReceiver};
use crate::raft::state_machine::{BackgroundKind, StateMachineStore};
use crate::store::RepairTask;
use crate::transport::PeerTarget;
use crate::tuning::storage::REPAIR;

/// How often the memory for good copies is checked while it is used up.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A value whose row is gone is forgotten once no read has failed on it for this long.
const FORGET_AFTER: Duration = Duration::from_secs(5);
/// How long `apply` waits for a value before a peer's snapshot is preferred, which takes a restart.
const REBUILD_AFTER: Duration = Duration::from_secs(2);

/// A value that is corrupt on a node, and for which no peer has supplied a copy yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnrepairedValue {
    /// See [`Layout::describe`](crate::Layout::describe).
    pub name: String,
    /// Whether all other members have responded, and none has a copy.
    pub is_lost: bool,
    /// Whether the node applies nothing until it has the value.
    pub blocks_apply: bool,
}

/// Why a peer has supplied no copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NoCopy {
    /// It has none, after applying the entries up to this index.
    Missing { applied_index: u64 },
    /// Its own copy is corrupt, too.
    Corrupt,
    /// Its version can only send a snapshot.
    OlderVersion,
    /// It may have one.
    Unknown,
}

impl<P: Platform> Node<P> {
    /// Starts a pass of the [scrubber](crate::NodeConfig::scrub_bytes_per_second), even if it is disabled. The pass is
    /// as fast as the budget for background work allows, and its repairs may outlast it. Does nothing in memory mode.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) {
    /// node.start_scrub();
    /// while node.metrics().scrub.is_requested {
    ///     tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    /// }
    /// println!("{} values are corrupt", node.metrics().corrupt_values);
    /// # }
    /// ```
    pub fn start_scrub(&self) {
        if self.inner.ctx.config.storage.dir().is_some() {
            self.inner.scrubber.request_pass();
        }
    }

    /// The values for which a repair has failed so far, the most serious first.
    #[doc(hidden)]
    pub fn unrepaired_values(&self) -> Vec<UnrepairedValue> {
        let store = &self.inner.ctx.store;
        let awaited = store.awaited_value().map(|(value, _)| value.extent);
        let mut values = Vec::new();
        for (value, is_lost) in store.corrupt_values().unrepaired() {
            values.push(UnrepairedValue { blocks_apply: awaited == Some(value.extent), is_lost, name: value.name });
        }
        values.sort_by_key(|value| (!value.blocks_apply, !value.is_lost));
        values
    }
}

/// Responds to the queries of peers.
pub(crate) fn serve_copies(fanout: &Fanout, store: &StateMachineStore) {
    let store = store.clone();
    fanout.register(TOPIC, move |body| {
        let view = store.view();
        let mut job = store.background_job(BackgroundKind::Transfer);
        async move {
            let query = CopyQuery::decode(body).map_err(|error| error.to_string())?;
            let reply = job.run(move || view.find_copy(&query)).await;
            // A search of the index takes many queries, which the peer sends one at a time.
            job.pause_after(Duration::ZERO).await;
            let reply = reply.map_err(|error| error.to_string())?.map_err(|error| error.cause())?;
            Ok(reply.encode_to_vec().into())
        }
    });
}

impl NodeInner {
    /// Repairs values as reads report them.
    pub(crate) async fn repair_values(&self) {
        let store = &self.ctx.store;
        let mut changes = store.corrupt_values().changes();
        let mut attempts = FuturesUnordered::new();
        loop {
            let mut next_in = None;
            while !store.corrupt_values().is_empty() && !REPAIR.in_flight_max.is_reached_by(attempts.len()) {
                // The rewrite may need the space that only further commands can free.
                if REPAIR.patch_bytes_max.is_reached_by(store.patch_bytes()) && store.awaited_value().is_none() {
                    next_in = Some(MEMORY_POLL_INTERVAL);
                    break;
                }
                match store.corrupt_values().begin_attempt() {
                    Ok(task) => attempts.push(self.attempt_repair(task)),
                    Err(due_in) => {
                        next_in = due_in;
                        break;
                    }
                }
            }
            let attempt_ends = async {
                if attempts.next().await.is_none() {
                    std::future::pending::<()>().await;
                }
            };
            let next_is_due = async {
                match next_in {
                    Some(time) => Runtime::sleep(time).await,
                    None => std::future::pending().await,
                }
            };
            let _ = Runtime::select3(attempt_ends, changes.changed(), next_is_due).await;
        }
    }

    async fn attempt_repair(&self, task: RepairTask) {
        let store = &self.ctx.store;
        let values = store.corrupt_values();
        let name = &task.value.name;
        let view = store.view();
        let applied_index = view.applied().map_or(0, |last| last.index);
        let local = task.clone();
        let checked = Runtime::spawn_blocking(move || (local.reread(), view.still_has(&local))).await;
        let (reread, is_in_use) = checked.unwrap_or((None, true));
        if let Some(tail) = reread {
            return values.repair(&task, &tail);
        }
        if !is_in_use && values.forget_if_unread_for(&task, FORGET_AFTER) {
            return;
        }
        let state = self.ctx.consensus.soft_state();
        let peers = state.others().map(|(id, member)| PeerTarget { node: Some(id), addrs: member.peer_addrs.clone() });
        let mut fetches: FuturesUnordered<_> = peers.map(|peer| self.fetch_copy(peer, &task)).collect();
        let mut failures = Vec::new();
        while let Some(fetched) = fetches.next().await {
            match fetched {
                Ok(tail) => {
                    tracing::info!("{name} is repaired with the copy of a peer");
                    return values.repair(&task, &tail);
                }
                Err(failure) => failures.push(failure),
            }
        }
        if !is_in_use {
            // The value may be only in the durable state, where it fails snapshots. An error means that the node stops.
            let _ = self.ctx.consensus.trigger_snapshot().await;
        }
        self.handle_no_copy(&task, applied_index, is_in_use, &failures).await;
    }

    /// Applies the table of the [module](self). `failures` has the result of each other member.
    async fn handle_no_copy(&self, task: &RepairTask, own_index: u64, is_in_use: bool, failures: &[NoCopy]) {
        let store = &self.ctx.store;
        let name = &task.value.name;
        let is_missing_from = |failure: &NoCopy, index: u64| match failure {
            NoCopy::Missing { applied_index } => *applied_index >= index,
            NoCopy::Corrupt | NoCopy::OlderVersion | NoCopy::Unknown => false,
        };
        let is_lost = failures.iter().all(|failure| *failure == NoCopy::Corrupt || is_missing_from(failure, own_index));
        let awaited = store.awaited_value().filter(|(value, _)| value.extent == task.value.extent);
        let is_awaited = awaited.is_some();
        let blocks_apply = awaited.is_some_and(|(_, waited)| waited >= REBUILD_AFTER);
        let has_snapshot =
            |failure: &NoCopy| *failure == NoCopy::OlderVersion || is_missing_from(failure, own_index + 1);
        let needs_snapshot = blocks_apply && failures.iter().any(has_snapshot);
        let needs_log = is_lost && (is_in_use || blocks_apply) && self.ctx.consensus.progress().purged().is_none();
        // A node that stops for a rebuild from a corrupt log cannot start again.
        if needs_snapshot || (needs_log && self.ctx.log.is_whole().await) {
            tracing::warn!("no peer supplies a copy of {name}: the store must be rebuilt");
            store.demand_rebuild(task.cause.clone());
        }
        // `apply` may have moved the value in the batch that it had to discard.
        let is_obsolete = !is_in_use && !is_awaited;
        if store.corrupt_values().fail_attempt(task, is_lost, is_obsolete) && store.fault().is_none() {
            tracing::error!("no member has a good copy of {name}: requests that need it fail, and all others succeed");
        }
    }

    /// Fetches a tail in parts, and verifies it.
    async fn fetch_copy(&self, peer: PeerTarget, task: &RepairTask) -> Result<Bytes, NoCopy> {
        let fingerprint = task.fingerprint;
        let mut query = CopyQuery { fingerprint, key: task.key.clone(), below: None, offset: 0 };
        let mut tail = Vec::new();
        let mut is_corrupt = false;
        let mut first_index = None;
        while tail.len() < fingerprint.tail_len as usize {
            let CopyReply { applied_index, search, has_corrupt_copy } = self.query_copy(&peer, &query).await?;
            is_corrupt |= has_corrupt_copy;
            // The search does not return to keys that the peer writes meanwhile.
            let applied_index = *first_index.get_or_insert(applied_index);
            match search {
                None if is_corrupt => return Err(NoCopy::Corrupt),
                None => return Err(NoCopy::Missing { applied_index }),
                Some(CopySearch::Found(part)) if !part.bytes.is_empty() => {
                    tail.extend_from_slice(&part.bytes);
                    query = CopyQuery { fingerprint, key: part.key, below: None, offset: tail.len() as u32 };
                }
                Some(CopySearch::Reached(key)) if query.below.as_ref().is_none_or(|below| key < *below) => {
                    query.below = Some(key);
                }
                // A reply without progress could repeat forever.
                Some(_) => return Err(NoCopy::Unknown),
            }
        }
        probe!("repair: a peer sends its copy of a value");
        if fingerprint.is_tail(&tail) { Ok(tail.into()) } else { Err(NoCopy::Unknown) }
    }

    async fn query_copy(&self, peer: &PeerTarget, query: &CopyQuery) -> Result<CopyReply, NoCopy> {
        let query = FanoutQuery { topic: TOPIC.to_owned(), body: query.encode_to_vec().into() };
        match self.fanout.query_peer(peer, query, self.ctx.config.request_timeout).await {
            Ok(FanoutReply::Answer(reply)) => CopyReply::decode(reply).map_err(|_| NoCopy::Unknown),
            // This version registers the topic before it listens.
            Ok(FanoutReply::Refusal(why)) if why == UNKNOWN_TOPIC => Err(NoCopy::OlderVersion),
            Err(FanoutError::OlderVersion) => Err(NoCopy::OlderVersion),
            Ok(FanoutReply::Refusal(_)) | Err(_) => Err(NoCopy::Unknown),
        }
    }
}
