//! Decides whether a node that asks to join may do so.
//!
//! A cluster admits any node, unless it has a peer token or its state machine demands a credential. It then admits a
//! node with a peer credential, and an initial member that was late for the bootstrap. An operator adds all others.

use quorate_core::cluster_secret::SECRET_LEVEL;
use quorate_core::wire::MemberErrorKind::Conflict;
use quorate_core::wire::WriteError;
use quorate_core::{Member, Membership, probe};

use super::{ChangeResult, MemberChanges, rejected};
use crate::platform::net::Net;
use crate::platform::security::PeerMode;
use crate::request::Consistency;
use crate::sync::lock;
use crate::transport::PeerIdentity;

impl MemberChanges {
    /// The member that gets the request checks it, before the leader dials an address that the sender has chosen.
    pub(super) async fn check_stranger(&self, from: &PeerIdentity, member: &Member) -> ChangeResult<()> {
        if from.has_credential || self.is_token_required() {
            return Ok(());
        }
        let invited = self.invited_addrs();
        if !member.peer_addrs.is_empty() && member.peer_addrs.iter().all(|addr| invited.contains(addr)) {
            return Ok(());
        }
        let cause = if self.ctx.config.peer_token.is_some() {
            "has a peer token"
        } else if self.ctx.config.requires_credential || self.state_requires_credential().await? {
            "requires authentication"
        } else {
            return Ok(());
        };
        probe!("members: a node without a credential may not join");
        let text = format!(
            "the cluster {cause}, so {name:?} joins only with the cluster's peer token or a peer certificate, or after \
             root has run `quorate member add {name} {}`",
            member.peer_addrs.join(","),
            name = member.name,
        );
        Err(rejected(Conflict, text))
    }

    /// The addresses of the listed initial members that have never been members. They are fixed when this node first
    /// stores the secret, so a later change of the list invites nobody.
    pub(super) fn invited_addrs(&self) -> Vec<String> {
        let mut invited = match self.ctx.identity.keys().record(self.ctx.identity.cluster()) {
            Some(record) => record.invited,
            None => self.absent_initial_members(),
        };
        let members = self.ctx.consensus.members();
        invited.retain(|addr| members.all().all(|(_, member)| !member.peer_addrs.contains(addr)));
        invited
    }

    /// An invitation is valid once: a node that has joined and was removed again is a stranger.
    pub(super) async fn withdraw_invitations(&self) {
        let mut watch = self.ctx.consensus.watch();
        let stored = || self.ctx.identity.keys().record(self.ctx.identity.cluster()).map(|record| record.invited);
        while let Some(invited) = stored().filter(|invited| !invited.is_empty()) {
            // An uncommitted membership may be undone, and the node must then be able to ask again.
            let committed = watch.newest().committed;
            let has_joined = |addr: &String| committed.all().any(|(_, member)| member.peer_addrs.contains(addr));
            if invited.iter().any(has_joined) {
                self.update_record(|record| record.invited.retain(|addr| !has_joined(addr))).await;
            }
            if watch.changed().await.is_err() {
                return;
            }
        }
    }

    /// Whether this node has formed its cluster alone, and has added nobody. No peer can then be a member, so a store
    /// that was restored or forced is protected even before it has a secret.
    pub(crate) fn is_alone(&self) -> bool {
        let is_own = |id| id == self.ctx.node_id();
        self.initial_members().is_some_and(|initial| initial.members.len() == 1)
            && self.ctx.consensus.members().all().all(|(id, _)| is_own(id))
    }

    /// Whether the network has already demanded the token of every peer, also of one with an older binary.
    fn is_token_required(&self) -> bool {
        let config = &self.ctx.config;
        config.peer_token.is_some() && config.peer_mode == PeerMode::Require && self.ctx.platform.net().is_secure()
    }

    /// The first membership of the cluster, if this node was in it.
    fn initial_members(&self) -> Option<Membership> {
        let record = lock(&self.cluster.announcement).record.clone()?;
        (record.cluster_id() == self.ctx.identity.cluster()).then(|| record.membership())
    }

    /// The addresses of the listed nodes without which this node has formed its cluster.
    fn absent_initial_members(&self) -> Vec<String> {
        // In a cluster that an older binary has formed, such a node may have joined and been removed long ago.
        let is_new = |initial: &Membership| initial.feature_level() >= SECRET_LEVEL;
        let Some(Membership { members: present, .. }) = self.initial_members().filter(is_new) else {
            return Vec::new();
        };
        let listed = self.ctx.config.initial_cluster.members.iter();
        let absent = listed.filter(|(name, _)| present.values().all(|member| member.name != **name));
        absent.flat_map(|(_, addrs)| addrs.clone()).collect()
    }

    /// The read is linearizable, because a member that lags may not know that authentication was enabled.
    async fn state_requires_credential(&self) -> Result<bool, WriteError> {
        let Some(authentication) = self.ctx.store.authentication() else { return Ok(false) };
        let view = self.reads.read(Consistency::Linearizable).await;
        let is_enabled = view.and_then(|view| view.query(|state| authentication.is_enabled(state)));
        is_enabled.map_err(|error| WriteError::NotApplied(error.0))
    }
}
