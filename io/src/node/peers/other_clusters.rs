//! Split-brain detection: checks that the configured peers belong to this node's cluster. A list copied from another
//! cluster, a backup restored on every node, or `--join` on a node with its own data each leaves several working
//! clusters where the operator intends one. So foreign nodes are logged, and a node is not ready and rejects writes
//! while they outnumber the members of its own cluster: its data is then not what clients want.
//!
//! Machines cloned from an image of a single-node cluster are each a cluster of one, with the same id. No node can know
//! which one clients want, so every node whose configuration names another is not ready.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_core::ClusterId;
use quorate_core::wire::{RejectCode, Request};
use tracing::Level;

use super::PeerProber;
use crate::node::tracker::ForeignPeer;
use crate::node::tracker::missing::call_reason;
use crate::platform::{AsyncRuntime, Runtime};
use crate::transport::{CallError, PeerTarget};
use crate::tuning::node::PEERS;

/// The initial and the maximum interval between probe rounds. There is no backoff while a node is in another cluster,
/// or a removed member may return without data.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Advice for copies of a single-node cluster.
const COPY_ADVICE: &str = "one of the two runs on a copy of the other's data directory, as when both machines were \
                           made from one image. Each is a cluster of its own. Find out which has the data that is \
                           needed, stop the other one, move its data directory away, and start it again";

impl PeerProber {
    /// Finds and logs the addresses in the initial cluster or `join` that belong to another cluster.
    pub(crate) async fn watch_cluster_ids(&self) {
        let mut pause = PROBE_INTERVAL;
        loop {
            // Probe as soon as there is a cluster, so that readiness reflects the result.
            if self.ctx.identity.cluster() != ClusterId::NONE {
                self.probe_listed_peers().await;
                self.cluster.is_in_wrong_cluster.store(self.check_majority_cluster().is_err(), Ordering::Relaxed);
                let is_settled = self.tracker.foreign_peers().is_empty();
                pause = if is_settled { PROBE_INTERVAL_MAX.min(pause * 2) } else { PROBE_INTERVAL };
            }
            let mut waited = Duration::ZERO;
            while waited < pause {
                Runtime::sleep(PROBE_INTERVAL).await;
                waited = if self.cluster.lists_removed_peer() { pause } else { waited + PROBE_INTERVAL };
            }
        }
    }

    /// Checks that this node is in the same cluster as most of its configured peers.
    pub(crate) fn check_majority_cluster(&self) -> Result<(), String> {
        let foreign = self.tracker.foreign_peers();
        if let Some((addrs, _)) = foreign.iter().find(|(_, found)| found.is_copy) {
            return Err(format!("{} has the identity of this node: {COPY_ADVICE}", addrs.join(" ")));
        }
        let members = self.ctx.consensus.members().all().count();
        if foreign.len() <= members {
            return Ok(());
        }
        let addrs: Vec<_> = foreign.keys().map(|addrs| addrs.join(" ")).collect();
        Err(format!(
            "this node is in cluster {}, which has fewer members ({members}) than there are nodes of its list \
             elsewhere: {}. If the data of this node is not needed, stop it, move its data directory away, and start \
             it again; if it is needed, do that with the other nodes",
            self.ctx.identity.cluster(),
            addrs.join(", ")
        ))
    }

    async fn probe_listed_peers(&self) {
        let listed = self.tracker.configured_non_members();
        let names: Vec<_> = listed.iter().map(|addrs| self.ctx.config.name_at(addrs)).collect();
        let is_named = |name: &str| names.iter().any(|known| known == name);
        self.tracker.retain_missing(is_named);
        let responses = join_all(listed.iter().map(|addrs| async {
            let target = PeerTarget { node: None, addrs: addrs.clone() };
            let ping = Request::Bootstrap(self.cluster.own_announcement());
            let response = self.ctx.transport.call(&target, &ping, PEERS.listed_rpc_timeout.get()).await;
            PEERS.listed_rpc_timeout.record(response.as_ref().is_err_and(CallError::is_timeout));
            response
        }));
        for ((addrs, name), response) in listed.iter().zip(&names).zip(responses.await) {
            match response {
                // The peer is uninitialized, or has joined this cluster.
                Ok(_) => {
                    self.tracker.mark_found(name);
                    self.tracker.set_foreign(name, None);
                }
                Err(error) => self.record_probe_error(addrs, name, &error),
            }
        }
        self.tracker.expire_foreign(is_named);
    }

    /// Records that a configured peer is missing, or in another cluster.
    fn record_probe_error(&self, addrs: &[String], name: &str, error: &CallError) {
        let code = error.handshake_error().map(|error| error.code);
        let is_copy = code == Some(RejectCode::NotThisNode);
        let is_foreign = is_copy || code == Some(RejectCode::OtherCluster);
        self.tracker.mark_missing(addrs, call_reason(error), (!is_foreign).then_some(Level::INFO));
        let Some(error) = error.handshake_error() else { return self.tracker.record_no_response(name) };
        let found = is_foreign.then(|| ForeignPeer { is_copy, message: error.text.clone(), silent_rounds: 0 });
        let before = self.tracker.set_foreign(name, found);
        if is_foreign && before.is_none_or(|before| before.message != error.text) {
            if is_copy {
                tracing::error!(
                    ?addrs,
                    "a node that this node's configuration names has the same identity: {COPY_ADVICE}"
                )
            } else {
                self.log_foreign_peer(addrs, &error.text)
            }
        }
    }

    fn log_foreign_peer(&self, addrs: &[String], response: &str) {
        tracing::error!(
            ?addrs,
            cluster = %self.ctx.identity.cluster(),
            answer = response,
            "the initial cluster, or the list of addresses to join, names a node of another cluster: the two clusters \
             share no data. If they are to be one cluster, first find out which has the data that is needed (perhaps \
             the smaller one). Stop the node whose data is not needed, move its data directory away, and start it \
             again; otherwise correct the list"
        );
    }
}
