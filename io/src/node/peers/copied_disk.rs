//! Another process with the identity of a member: on a copy of its disk, or on an older state of it. Which process is refused,
//! and why, is in [`quorate_core::process`].

use std::time::Duration;

use quorate_core::process::Process;
use quorate_core::wire::{Refusal, RefusalCode, Request, Response};
use quorate_core::{LogId, NodeId, Vote};

use super::PeerWatch;
use crate::jobs::lock;
use crate::node::StopError;
use crate::platform::{AsyncRuntime, Platform};
use crate::transport::Target;

/// How long a process that runs may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// The reason to stop this node, if a peer refuses it because of its disk.
fn refused_for_disk(refusal: Refusal) -> StopError {
    match refusal.code {
        RefusalCode::RolledBack | RefusalCode::StaleEpoch => StopError::RolledBack(refusal.text),
        _ => StopError::Copied(refusal.text),
    }
}

impl<P: Platform> PeerWatch<P> {
    /// Stops this node once a peer says that it runs on a copy of its disk, or on an older state of it.
    pub(crate) async fn watch_identity(&self) {
        let refusal = self.base.identity.refused_for_disk().await;
        self.life.fail_with_last_ping(refused_for_disk(refusal), self.report_promises()).await;
    }

    /// Pings the peers that this process has met. It may be the original, refused by a peer that met the copy first. A follower
    /// learns what is durable on its leader only from pings, and would accept a copy that lacks what was committed since the last one.
    async fn report_promises(&self) {
        // It neither leads nor votes from here on, so its promises are final. A hung disk can keep consensus from ending.
        let _ = P::Runtime::timeout(ANSWER_WITHIN, self.base.consensus.shutdown()).await;
        self.ping_members(|id| self.base.identity.known().has_met(id)).await;
    }

    /// Stops this node if its leader has other entries than those that this node has committed. Consensus relies on a correct leader, and
    /// would take them for the same ones.
    pub(crate) fn agrees_with(&self, leader: &Vote, ids: impl IntoIterator<Item = LogId>) -> Result<(), StopError> {
        let Some(what) = self.base.log.contradicted_by(leader, ids) else { return Ok(()) };
        let error = StopError::Contradicted { leader: self.base.named(leader.node), what };
        self.life.fail(error.clone());
        Err(error)
    }

    /// Called when a process connects with the identity of a peer while an earlier process with that identity is still connected. If
    /// the earlier one answers, there are two. If not, for example because its machine has lost power, it is disconnected, and the
    /// new one may take its place.
    pub(crate) async fn ask_known_process(&self, id: NodeId, other: Process) {
        let known = self.base.identity.known();
        if !known.begin_to_ask(id) {
            return;
        }
        let addrs = self.base.record_of(id).map(|member| member.peer_addrs).unwrap_or_default();
        let ping = Request::Bootstrap(self.cluster.own_announcement());
        let answer = self.base.transport.call(&Target { node: Some(id), addrs }, &ping, ANSWER_WITHIN).await;
        let runs = matches!(answer, Ok(Response::Bootstrap(_)));
        known.was_asked(id, &other, runs);
        if runs {
            return;
        }
        if let Some(server) = &*lock(&self.base.server) {
            server.disconnect(id);
        }
        self.base.transport.disconnect(id);
    }
}
