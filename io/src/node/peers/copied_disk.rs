//! Detects a process that uses a member's identity on a copied or rolled-back disk. [`quorate_core::process`] decides
//! which process is rejected.

use std::time::Duration;

use quorate_core::process::Process;
use quorate_core::wire::{HandshakeError, RejectCode, Request, Response};
use quorate_core::{LogId, NodeId, Vote, probe};

use super::PeerProber;
use crate::node::StopError;
use crate::platform::{AsyncRuntime, Runtime};
use crate::sync::lock;
use crate::transport::PeerTarget;

/// How long a live process may take to respond.
const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// The stop error for a peer's rejection of this node's disk.
fn disk_stop_error(error: HandshakeError) -> StopError {
    match error.code {
        RejectCode::RolledBack | RejectCode::StaleEpoch => StopError::RolledBack(error.text),
        _ => StopError::Copied(error.text),
    }
}

impl PeerProber {
    /// Stops this node when a peer reports its disk as a copy or a rollback.
    pub(crate) async fn watch_identity(&self) {
        let error = self.ctx.identity.disk_rejection().await;
        self.life.fail_with_last_ping(disk_stop_error(error), self.report_promises()).await;
    }

    /// Pings the peers that this process has met. It may be the original, rejected by a peer that met the copy first. A
    /// follower learns the leader's durable state only from pings, and would accept a copy that lacks later commits.
    async fn report_promises(&self) {
        // After the shutdown this node's promises are final. A stalled disk can block the shutdown.
        let _ = Runtime::timeout(RPC_TIMEOUT, self.ctx.consensus.shutdown()).await;
        self.ping_members(|id| self.ctx.identity.known().is_known(id)).await;
    }

    /// Stops this node if the leader's entries conflict with this node's committed entries. Consensus assumes a correct
    /// leader, and would treat them as equal.
    pub(crate) fn check_log_matches(
        &self,
        leader: &Vote,
        ids: impl IntoIterator<Item = LogId>,
    ) -> Result<(), StopError> {
        let Some(what) = self.ctx.log.find_conflict(leader, ids) else { return Ok(()) };
        let error = StopError::Contradicted { leader: self.ctx.display_name(leader.node), what };
        self.life.fail(error.clone());
        Err(error)
    }

    /// Called when a process connects with a peer's identity while an earlier process is still connected. If the
    /// earlier process responds, the new one is a duplicate. If not, for example after a power loss, the earlier
    /// process is disconnected and the new one may replace it.
    pub(crate) async fn probe_known_process(&self, id: NodeId, other: Process) {
        let known = self.ctx.identity.known();
        if !known.start_probe(id) {
            return;
        }
        let addrs = self.ctx.member(id).map(|member| member.peer_addrs).unwrap_or_default();
        let ping = Request::Bootstrap(self.cluster.own_announcement());
        let response = self.ctx.transport.call(&PeerTarget { node: Some(id), addrs }, &ping, RPC_TIMEOUT).await;
        let runs = matches!(response, Ok(Response::Bootstrap(_)));
        known.finish_probe(id, &other, runs);
        if runs {
            probe!("peers: two processes run with the identity of one peer");
            return;
        }
        probe!("peers: a new process replaces one that is connected but silent");
        if let Some(server) = &*lock(&self.ctx.server) {
            server.disconnect(id);
        }
        self.ctx.transport.disconnect(id);
    }
}
