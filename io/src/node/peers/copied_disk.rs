//! Another process with the identity of a member: on a copy of its disk, or on an older state of it. Which process is refused,
//! and why, is in [`quorate_core::process`].

use std::time::Duration;

use quorate_core::process::Process;
use quorate_core::wire::{HandshakeError, RejectCode, Request, Response};
use quorate_core::{LogId, NodeId, Vote};

use super::PeerProber;
use crate::jobs::lock;
use crate::node::StopError;
use crate::platform::{AsyncRuntime, Platform};
use crate::transport::PeerTarget;

/// How long a process that runs may take to answer.
const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason to stop this node, if a peer refuses it because of its disk.
fn disk_stop_error(error: HandshakeError) -> StopError {
    match error.code {
        RejectCode::RolledBack | RejectCode::StaleEpoch => StopError::RolledBack(error.text),
        _ => StopError::Copied(error.text),
    }
}

impl<P: Platform> PeerProber<P> {
    /// Stops this node once a peer says that it runs on a copy of its disk, or on an older state of it.
    pub(crate) async fn watch_identity(&self) {
        let error = self.ctx.identity.disk_rejection().await;
        self.life.fail_with_last_ping(disk_stop_error(error), self.report_promises()).await;
    }

    /// Pings the peers that this process has met. It may be the original, refused by a peer that met the copy first. A follower
    /// learns what is durable on its leader only from pings, and would accept a copy that lacks what was committed since the last one.
    async fn report_promises(&self) {
        // It neither leads nor votes from here on, so its promises are final. A hung disk can keep consensus from ending.
        let _ = P::Runtime::timeout(RPC_TIMEOUT, self.ctx.consensus.shutdown()).await;
        self.ping_members(|id| self.ctx.identity.known().is_known(id)).await;
    }

    /// Stops this node if its leader has other entries than those that this node has committed. Consensus relies on a correct leader, and
    /// would take them for the same ones.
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

    /// Called when a process connects with the identity of a peer while an earlier process with that identity is still connected. If
    /// the earlier one answers, there are two. If not, for example because its machine has lost power, it is disconnected, and the
    /// new one may take its place.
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
            return;
        }
        if let Some(server) = &*lock(&self.ctx.server) {
            server.disconnect(id);
        }
        self.ctx.transport.disconnect(id);
    }
}
