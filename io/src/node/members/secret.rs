//! Distributes the cluster secret. [`quorate_core::cluster_secret`] explains why all members get the same one.

use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::future::join_all;
use quorate_core::cluster_secret::{ClusterSecret, FILE_NAME, OfferDecision, SECRET_LEVEL, SecretRecord, decide_offer};
use quorate_core::wire::MemberErrorKind::Unreachable;
use quorate_core::wire::secret::{SecretRequest, SecretResponse};
use quorate_core::wire::{Reason, Request, Response, WriteError};
use quorate_core::{ClusterId, Member, NodeId, probe};

use super::{ChangeResult, MemberChanges, rejected};
use crate::node::context::{UNEXPECTED_RESPONSE, invalid, not_ready};
use crate::node::leadership::ChangeOrigin;
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::raft::consensus::AttemptResult;
use crate::transport::{PeerIdentity, PeerTarget, random_bytes};

/// How often a node that does not enforce a secret yet tries to get further.
const AGREEMENT_INTERVAL: Duration = Duration::from_millis(100);

impl MemberChanges {
    /// Runs until this node enforces a secret, and then until no node is invited any more.
    pub(crate) async fn agree_on_secret(self: &Arc<Self>) {
        while !self.has_enforced_secret() {
            Runtime::sleep(AGREEMENT_INTERVAL).await;
            let is_agreed = match self.ctx.leader_term() {
                Some(term) => self.lead_agreement(term).await,
                None => self.is_enforced_by_leader().await,
            };
            if is_agreed {
                self.update_record(|record| record.secret.is_enforced = true).await;
                tracing::info!("all members have the cluster's secret: peers must now prove that they are members");
            }
        }
        self.withdraw_invitations().await;
    }

    /// Whether this node accepts no member without a proof.
    pub(crate) fn has_enforced_secret(&self) -> bool {
        self.ctx.identity.keys().is_enforced(self.ctx.identity.cluster())
    }

    /// Gives the secret to a node that is about to be added. The leader dials the node, so only a process at the
    /// node's address gets it.
    pub(super) async fn give_secret(&self, id: NodeId, member: &Member, timeout: Duration) -> ChangeResult<()> {
        // Without a secret, the agreement is still to come, and includes the node.
        let Some(secret) = self.own_secret() else { return Ok(()) };
        let target = PeerTarget { node: None, addrs: member.peer_addrs.clone() };
        let request = SecretRequest { node: id.0, offer: Some(secret), term: None };
        self.send_secret_request(&target, request, timeout).await.map(drop).map_err(|why| {
            rejected(Unreachable, format!("{:?} has not stored the cluster's secret: {why}", member.name))
        })
    }

    /// Handles a peer's request.
    pub(crate) async fn handle_secret(
        self: &Arc<Self>,
        from: &PeerIdentity,
        request: SecretRequest,
    ) -> Result<Response, WriteError> {
        if request.node != self.ctx.node_id().0 {
            return Err(invalid("the request is for another node"));
        }
        match request.offer {
            None => self.ctx.check_same_cluster(from.cluster_id)?,
            Some(offer) if !offer.is_of(from.cluster_id) => return Err(invalid("the secret is of another cluster")),
            Some(offer) => {
                // Spawned: if the caller were cancelled, the file could differ from the secret in memory.
                let (sender, stored) = oneshot::channel();
                let this = self.clone();
                self.life.spawn(async move { drop(sender.send(this.accept_offer(offer, request.term).await)) });
                stored.await.unwrap_or(Err(WriteError::NotApplied(Reason::Stopping)))?;
            }
        }
        Ok(Response::Bootstrap(SecretResponse { is_enforced: self.has_enforced_secret() }.into_response()))
    }

    /// Changes the record of this node's cluster, if it has one.
    pub(super) async fn update_record(&self, change: impl FnOnce(&mut SecretRecord)) {
        let _writing = self.secret_file.lock().await;
        let Some(mut record) = self.ctx.identity.keys().record(self.ctx.identity.cluster()) else { return };
        change(&mut record);
        // After a failure the node stops.
        let _ = self.store_record(record).await;
    }

    fn own_secret(&self) -> Option<ClusterSecret> {
        self.ctx.identity.keys().secret(self.ctx.identity.cluster())
    }

    /// One attempt of a leader. Returns whether all members have its secret.
    async fn lead_agreement(&self, term: u64) -> bool {
        let timeout = self.ctx.config.request_timeout;
        let own = self.ctx.node_id();
        let members = self.ctx.consensus.members();
        let is_up = |id: NodeId| id == own || self.peers.tracker.is_reachable(id);
        if members.membership().feature_level() < SECRET_LEVEL || !members.all().all(|(id, _)| is_up(id)) {
            return false;
        }
        // After a commit in this term, no membership of an earlier term that this log lacks can return.
        if !matches!(self.reads.read_index(timeout).await, AttemptResult::Done(_)) {
            return false;
        }
        let Some(secret) = self.secret_to_offer(term).await else { return false };
        let others = members.all().filter(|(id, _)| *id != own);
        let offers = others.map(|(id, member)| {
            let target = PeerTarget { node: Some(id), addrs: member.peer_addrs.clone() };
            let request = SecretRequest { node: id.0, offer: Some(secret.clone()), term: Some(term) };
            async move { self.send_secret_request(&target, request, timeout).await }
        });
        if !join_all(offers).await.iter().all(Result::is_ok) {
            probe!("secret: a member does not acknowledge an offer");
            return false;
        }
        // A change that began before this node had the secret may add a member without it.
        let permit = self.leaders.change_permit(ChangeOrigin::Node, Moment::now() + timeout).await;
        let progress = self.ctx.consensus.progress();
        let is_unchanged = progress.is_config_committed() && progress.members().log_id() == members.log_id();
        permit.is_some() && is_unchanged && self.ctx.leader_term() == Some(term)
    }

    /// The leader's durable secret, which it generates if necessary.
    async fn secret_to_offer(&self, term: u64) -> Option<ClusterSecret> {
        let _writing = self.secret_file.lock().await;
        if self.own_secret().is_none() && self.is_in_term(term) {
            let cluster = self.ctx.identity.cluster().0;
            self.store_secret(ClusterSecret { cluster, key: random_bytes(), is_enforced: false }).await.ok()?;
        }
        self.own_secret().filter(|_| self.is_in_term(term))
    }

    /// A leader enforces only the secret that all members have, so this node has the same one.
    async fn is_enforced_by_leader(&self) -> bool {
        let Some((leader, target)) = self.ctx.other_leader().filter(|_| self.own_secret().is_some()) else {
            return false;
        };
        let request = SecretRequest { node: leader.0, offer: None, term: None };
        let response = self.send_secret_request(&target, request, self.ctx.config.request_timeout).await;
        response.is_ok_and(|response| response.is_enforced)
    }

    async fn send_secret_request(
        &self,
        target: &PeerTarget,
        request: SecretRequest,
        timeout: Duration,
    ) -> Result<SecretResponse, String> {
        match self.ctx.transport.call(target, &Request::Bootstrap(request.into_ping()), timeout).await {
            Ok(Response::Bootstrap(payload)) => {
                SecretResponse::in_response(&payload).ok_or_else(|| "its binary is older than the cluster".to_owned())
            }
            Ok(Response::Failed(error)) => Err(error.to_string()),
            Ok(_) => Err(UNEXPECTED_RESPONSE.to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Returns once this node durably has the offered secret.
    async fn accept_offer(&self, offer: ClusterSecret, term: Option<u64>) -> Result<(), WriteError> {
        let _writing = self.secret_file.lock().await;
        let cluster = ClusterId(offer.cluster);
        let may_store = || match term {
            Some(term) => self.ctx.identity.cluster() == cluster && self.is_in_term(term),
            None => self.cluster.awaits_admission(),
        };
        let held = self.ctx.identity.keys().secret(cluster);
        match decide_offer(held.as_ref(), &offer, self.ctx.identity.cluster() == cluster) {
            OfferDecision::Reject => return Err(invalid("this node enforces another secret")),
            OfferDecision::Acknowledge => {}
            OfferDecision::Store if may_store() => self.store_secret(offer).await?,
            OfferDecision::Store => {
                return Err(not_ready("this node neither follows the sender nor waits to be added"));
            }
        }
        // A node that has entered a later term during the write may have led with its former secret.
        if term.is_some() && !may_store() {
            return Err(not_ready("this node is in another term"));
        }
        Ok(())
    }

    /// The term must be durable, or this node could accept the offer of an earlier one after a restart.
    fn is_in_term(&self, term: u64) -> bool {
        self.ctx.consensus.progress().term() == term && self.ctx.log.promises().term == term
    }

    async fn store_secret(&self, secret: ClusterSecret) -> Result<(), WriteError> {
        self.store_record(SecretRecord::new(secret, self.invited_addrs())).await
    }

    /// The caller holds the lock of the file.
    async fn store_record(&self, record: SecretRecord) -> Result<(), WriteError> {
        if let Err(error) = self.ctx.persist(FILE_NAME, record.to_file()).await {
            self.life.fail(error);
            return Err(WriteError::NotApplied(Reason::Stopping));
        }
        self.ctx.identity.keys().set_record(record);
        Ok(())
    }
}
