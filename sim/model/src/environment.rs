//! What the rules must know about the nodes of a run.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::api::Request;
use crate::api::kv::{History, KvRequest, List};
use crate::api::lease::LeaseRequest;
use crate::api::settings::{Limits, Retention};
use crate::state::thresholds::Thresholds;

#[derive(Clone, Debug, Default)]
pub struct Environment {
    /// The options of the nodes, by id.
    pub nodes: BTreeMap<u64, NodeOptions>,
    /// The settings that the nodes propose for a cluster that has no limits yet.
    pub initial: Option<(Limits, Retention)>,
    /// Whether the cluster starts on the machine version of an earlier release.
    pub starts_on_release: bool,
    /// The leader periodically compacts all but this many revisions.
    pub revision_retention: Option<i64>,
    /// Whether the clock of a node may jump ahead, which shortens its timers.
    pub has_clock_steps: bool,
    /// How far those jumps can advance the cluster time.
    pub clock_step_gain_max: Duration,
    /// Whether a run can fill a node's table of failed logins, or its cache of tokens, so that it evicts entries.
    pub evicts_failures: bool,
    pub evicts_tokens: bool,
    /// Whether a node has so little memory for good copies that it may repair only a few values per second.
    pub repairs_slowly: bool,
    pub raft: crate::raft::Raft,
    pub thresholds: Thresholds,
}

/// The options that may differ between nodes.
#[derive(Clone, Copy, Debug)]
pub struct NodeOptions {
    pub request_bytes_max: u64,
    /// The limit for the body of a REST request other than a transaction.
    pub value_bytes_max: u64,
    pub page_items_default: usize,
    /// A REST page ends with the item that takes it above this size.
    pub page_bytes_max: usize,
    pub memory_bytes: u64,
    pub progress_interval: Duration,
    pub token_ttl: Duration,
    pub learners_max: usize,
    pub strict_reconfig: bool,
}

impl Environment {
    /// The options of the node that received a call.
    pub fn node(&self, id: u64) -> NodeOptions {
        self.nodes.get(&id).copied().unwrap_or_default()
    }
}

impl NodeOptions {
    /// Gives a request for a page without a `limit` the one that this node applies.
    pub fn fill_in(&self, request: &mut Request) {
        if let Request::Kv(KvRequest::List(List { limit, .. }) | KvRequest::History(History { limit, .. }))
        | Request::Lease(LeaseRequest::Page { limit, .. }) = request
        {
            limit.get_or_insert(self.page_items_default);
        }
    }
}

impl Default for NodeOptions {
    fn default() -> Self {
        Self {
            request_bytes_max: 1536 << 10,
            value_bytes_max: 1 << 20,
            page_items_default: 100,
            page_bytes_max: 4 << 20,
            memory_bytes: 16 << 30,
            progress_interval: Duration::from_secs(600),
            token_ttl: Duration::from_secs(300),
            learners_max: 1,
            strict_reconfig: true,
        }
    }
}
