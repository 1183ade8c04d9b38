//! A member updates its own record after a change of address, name or version. [`quorate_core::membership::correction`]
//! decides what it reports.

use quorate_core::bootstrap::BootstrapError;
use quorate_core::membership::correction::{Correction, correction};
use quorate_core::wire::{LeaderHint, MemberAction, Request, Response};
use quorate_core::{ClusterId, LogId, Member, NodeId, probe};

use super::{MemberChanges, MemberError};
use crate::node::StopError;
use crate::transport::PeerTarget;

impl MemberChanges {
    /// Sends this node's addresses, name and versions to the leader, if the membership has different ones.
    pub(super) async fn update_own_member(&self) {
        let config = &self.ctx.config;
        let own = self.ctx.node_id();
        let Some(record) = self.ctx.member(own) else { return self.announce_self().await };
        let actual = self.local_member();
        let listens = self.unadvertised_addr();
        let Some(Correction { peer_addrs, is_unreached, is_renamed, is_upgraded }) =
            correction(&record, &actual, listens.as_ref(), self.leaders.is_unreachable())
        else {
            return;
        };
        let Member { machine_version, feature_level, .. } = actual;
        let action = moved(own, Member { peer_addrs, ..actual });
        if self.ctx.leader().is_none() {
            return self.discover_leader(&action).await;
        }
        match self.submit_change(action.clone()).await.map_err(MemberError::from) {
            Ok(done) if is_renamed && self.is_name_taken(done.at) => {
                self.life.fail(StopError::Bootstrap(BootstrapError::NameTaken {
                    name: config.name.clone(),
                    known: record.name,
                }));
            }
            Ok(_) if is_unreached => tracing::warn!(
                "no leader reached this node at {}, so it has reported to the cluster that it also listens at {}. If \
                 it has moved, correct its own entry in the initial cluster, or the address that it advertises to \
                 peers",
                config.peer_addrs.join(", "),
                listens.unwrap_or_default()
            ),
            Ok(_) if is_renamed => {
                tracing::info!("the cluster now knows this node as {}, no longer as {}", config.name, record.name);
            }
            Ok(_) if is_upgraded => tracing::info!(
                "the cluster now knows that this node has version {machine_version} of the state machine, and feature \
                 level {feature_level}"
            ),
            Ok(_) => tracing::info!("the cluster now knows that this node is at {}", config.peer_addrs.join(", ")),
            Err(error) => {
                tracing::debug!(%error, "the cluster does not know the new addresses of this node yet");
                // The last known leader may no longer lead.
                self.discover_leader(&action).await;
            }
        }
    }

    /// This node's member record according to its configuration.
    fn local_member(&self) -> Member {
        let config = &self.ctx.config;
        Member {
            name: config.name.clone(),
            peer_addrs: config.peer_addrs.clone(),
            api_addrs: config.api_addrs.clone(),
            machine_version: self.ctx.store.machine_version(),
            feature_level: config.feature_level,
            ..Member::default()
        }
    }

    /// The listen address, if it is a specific address that this node does not advertise.
    fn unadvertised_addr(&self) -> Option<String> {
        let addr = self.ctx.peer_addr();
        let host = addr.rsplit_once(':').map_or("", |(host, _)| host);
        // The wildcards 0.0.0.0 and [::] cannot be dialled.
        let is_one = host.chars().any(|c| !"0.:[]".contains(c));
        (is_one && !self.ctx.config.peer_addrs.contains(&addr)).then_some(addr)
    }

    /// Whether another member has this node's configured name, in a membership at least as new as `at`.
    fn is_name_taken(&self, at: LogId) -> bool {
        let state = self.ctx.consensus.soft_state();
        state.members.log_id() >= Some(at) && state.others().any(|(_, other)| other.name == self.ctx.config.name)
    }

    /// A leader cannot reach a node whose address it lacks. So this node asks its peers for the leader, which may have
    /// joined while this node was down, and sends `action` there. It also tries its configured addresses, because all
    /// members in its log may have been removed since.
    async fn discover_leader(&self, action: &MemberAction) {
        let state = self.ctx.consensus.soft_state();
        let others = state.others().map(|(id, member)| PeerTarget { node: Some(id), addrs: member.peer_addrs.clone() });
        self.send_to_leader(self.ctx.member_request(action.clone()), others.chain(self.configured_peers())).await;
    }

    /// For an admitted node whose log does not list it yet: contacts its configured addresses and the members in its
    /// log. The node may have been removed since, or the leader may lack its address.
    async fn announce_self(&self) {
        if self.ctx.identity.cluster() == ClusterId::NONE {
            return;
        }
        let request = if self.ctx.config.peer_addrs.is_empty() {
            // There is no address to report.
            Request::Bootstrap(self.cluster.own_announcement())
        } else {
            self.ctx.member_request(moved(self.ctx.node_id(), self.local_member()))
        };
        let members = self.ctx.consensus.members();
        let members = members.all().map(|(id, member)| PeerTarget { node: Some(id), addrs: member.peer_addrs.clone() });
        self.send_to_leader(request, self.configured_peers().chain(members)).await;
    }

    /// The configured peers: `join`, then the initial cluster.
    fn configured_peers(&self) -> impl Iterator<Item = PeerTarget> {
        let config = &self.ctx.config;
        config.join_peers().chain(config.listed_peers()).map(|addrs| PeerTarget { node: None, addrs })
    }

    /// Tries each of `others`, and the leader that it names, until one handles `request`. Stops this node if it was
    /// removed.
    async fn send_to_leader(&self, request: Request, others: impl Iterator<Item = PeerTarget>) {
        let timeout = self.ctx.config.request_timeout;
        for target in others {
            let mut response = self.ctx.transport.call(&target, &request, timeout).await;
            if let Ok(Response::NotLeader(Some(LeaderHint { id, member }))) = &response
                && *id != self.ctx.node_id()
            {
                probe!("members: a node that reports its own record follows a hint to the leader");
                self.ctx.transport.add_hint(Some(*id), &member.peer_addrs);
                let leader = PeerTarget { node: Some(*id), addrs: member.peer_addrs.clone() };
                response = self.ctx.transport.call(&leader, &request, timeout).await;
            }
            match response {
                Ok(Response::Member(_)) => return,
                Err(error) if error.is_removal() => return self.life.leave().await,
                _ => {}
            }
        }
    }
}

fn moved(id: NodeId, record: Member) -> MemberAction {
    let Member { name, peer_addrs, api_addrs, machine_version, feature_level, .. } = record;
    MemberAction::Moved { id, name, peer_addrs, api_addrs, machine_version, feature_level }
}
