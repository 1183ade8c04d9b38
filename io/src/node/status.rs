//! What a node says about itself and its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::{ClusterId, MemberStatus, Membership, NodeId, Observation, classify};

use super::{MissingPeer, Node, StopError};
use crate::platform::{AsyncRuntime, Platform};
use crate::raft::consensus::SoftStateWatch;

/// Between two checks whether a node is ready.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A node is not ready while one command takes longer than a request may, and not live once it takes so many times as long.
const STUCK_FACTOR: u32 = 12;

/// The cluster as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The cluster; [`ClusterId::NONE`] before it is bootstrapped.
    pub cluster_id: ClusterId,
    /// The node that says so.
    pub node_id: NodeId,
    /// The newest term it has seen.
    pub term: u64,
    /// The leader, as far as it knows.
    pub leader: Option<NodeId>,
    /// Every member, by id.
    pub nodes: Vec<MemberStatus>,
    /// The members whose disks are full, as far as it knows.
    pub disk_full: BTreeSet<NodeId>,
    /// The members that cannot keep up with what is written, as the leader says: their network or their disk is too slow. They get snapshots of
    /// the state, and are behind.
    pub too_slow: BTreeSet<NodeId>,
    /// The members whose state differed from this node's at the last entry at which they were compared.
    pub differ: BTreeSet<NodeId>,
    /// Why members are unreachable.
    pub unreachable: BTreeMap<NodeId, String>,
    /// Nodes that the node's configuration names (its initial cluster, or `join`) and that are no members: they do not answer,
    /// or belong to another cluster.
    pub missing: Vec<MissingPeer>,
}

/// Whether a process should be restarted, and whether it should be sent requests.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// `Err` says why the process should be restarted.
    pub live: Result<(), String>,
    /// `Err` says why the node cannot serve at the moment.
    pub ready: Result<(), String>,
}

impl Health {
    #[doc(hidden)]
    pub fn new(live: Result<(), String>, ready: Result<(), String>) -> Self {
        Self { live, ready }
    }
}

/// The leader, as one node knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leadership {
    /// The newest term that the node has seen.
    pub term: u64,
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    /// Whether that is this node.
    pub is_local: bool,
}

/// Follows [`Leadership`].
pub struct LeadershipWatch<P: Platform> {
    roles: SoftStateWatch<P>,
    seen: Leadership,
}

impl<P: Platform> LeadershipWatch<P> {
    /// As it is now.
    pub fn current(&self) -> Leadership {
        let roles = self.roles.current();
        Leadership { term: roles.vote.term, leader: roles.leader, is_local: roles.leads() }
    }

    /// Waits until it differs from what was returned last; `None` once the node has stopped.
    pub async fn changed(&mut self) -> Option<Leadership> {
        loop {
            let now = self.current();
            if now != self.seen {
                self.seen = now;
                return Some(now);
            }
            self.roles.changed().await.ok()?;
        }
    }
}

impl<P: Platform> Node<P> {
    /// Every member and what it is doing, as this node sees it.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// for (id, why) in node.cluster().unreachable {
    ///     println!("{id} does not answer: {why}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn cluster(&self) -> ClusterStatus {
        let inner = &self.inner;
        let progress = inner.ctx.consensus.progress();
        let mut membership = progress.members().membership();
        let mut observed = BTreeMap::new();
        let (mut unreachable, mut differ) = (BTreeMap::new(), BTreeSet::new());
        for (id, peer) in inner.tracker.members().iter() {
            if let Some(why) = peer.missing.reason_after(Duration::ZERO).filter(|_| !peer.reachable) {
                unreachable.insert(*id, why);
            }
            if peer.diverged_at.is_some() {
                differ.insert(*id);
            }
            observed.insert(*id, Observation { reachable: peer.reachable, candidate: false });
            if let Some(member) = membership.members.get_mut(id).filter(|_| peer.has_responded) {
                member.api_addrs.clone_from(&peer.api_addrs);
            }
        }
        observed.insert(self.node_id(), Observation { reachable: true, candidate: progress.is_candidate() });
        if let Some(own) = membership.members.get_mut(&self.node_id()) {
            own.api_addrs.clone_from(&inner.ctx.config.api_addrs);
        }
        let is_member = |peer: &MissingPeer| {
            membership.members.values().any(|m| m.peer_addrs.iter().any(|addr| peer.peer_addrs.contains(addr)))
        };
        ClusterStatus {
            differ,
            too_slow: self
                .too_slow(progress.leader())
                .into_iter()
                .filter(|id| membership.members.contains_key(id))
                .collect(),
            unreachable,
            missing: inner.tracker.missing().into_iter().filter(|peer| !is_member(peer)).collect(),
            cluster_id: inner.ctx.identity.get().cluster_id,
            node_id: inner.ctx.identity.get().node_id,
            term: progress.term(),
            leader: progress.leader(),
            nodes: classify(&membership, progress.leader(), &observed),
            disk_full: self
                .inner
                .space
                .full_members()
                .into_iter()
                .filter(|id| membership.members.contains_key(id))
                .collect(),
        }
    }

    /// The newest membership in this node's log. That of a [view](crate::View::membership) may be older.
    #[doc(hidden)]
    pub fn membership(&self) -> Membership {
        self.inner.ctx.consensus.members().membership()
    }

    /// Follows who leads. The first [`LeadershipWatch::changed`] returns at once if a leader is known.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut leadership = node.leadership();
    /// while let Some(now) = leadership.changed().await {
    ///     println!("term {}: {:?} leads", now.term, now.leader);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn leadership(&self) -> LeadershipWatch<P> {
        LeadershipWatch { roles: self.inner.ctx.consensus.watch(), seen: Leadership::default() }
    }

    /// Whether the node works, and whether it can serve. A node whose disk is full is ready as long as it has all that was written: it serves
    /// reads, and the leader decides about each write whether there is space for it.
    ///
    /// While one command takes longer than the [request timeout](crate::NodeConfig::request_timeout), the node is not ready. After twelve times as
    /// long, it is not live.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// if let Err(why) = node.health().ready {
    ///     println!("not ready: {why}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn health(&self) -> Health {
        let failed = self.inner.life.failure().map_or(Ok(()), |e| Err(e.to_string()));
        let live = failed.and_then(|()| match self.inner.life.has_ended() {
            false if self.inner.ctx.platform.has_ended() => {
                Err("the runtime that this node was started in has ended, and all of its tasks with it".to_owned())
            }
            false => self.check_apply_time(self.inner.ctx.config.request_timeout * STUCK_FACTOR),
            true => Err("the node has stopped".to_owned()),
        });
        let ready = live.clone().and_then(|()| {
            if self.inner.life.is_stopping() {
                return Err("the node is stopping".to_owned());
            }
            if self.inner.life.is_leaving() {
                return Err("this node was removed from its cluster".to_owned());
            }
            if self.inner.ctx.identity.get().cluster_id == ClusterId::NONE {
                let waits = self.inner.cluster.awaits_admission().then(|| self.inner.cluster.waiting_reason());
                let why: &str = match &waits {
                    Some(why) => why,
                    None if self.inner.cluster.is_listening() => "this node waits for a moment whether a cluster looks for it, before it bootstraps one alone",
                    None => "the cluster is not bootstrapped yet: waiting for the others of the initial cluster",
                };
                let missing = self.inner.tracker.missing();
                let missing = missing.iter().map(|peer| format!("; {} is missing: {}", peer.name, peer.why));
                return Err(why.to_owned() + &missing.collect::<String>());
            }
            self.inner.members.check_joined()?;
            self.check_apply_time(self.inner.ctx.config.request_timeout)?;
            if self.inner.space.has_dropped_commands() {
                return Err("the disk of this node is full, and others have written more since: free space there".to_owned());
            }
            if self.inner.tracker.has_diverged() {
                return Err(
                    "the state of this node differs from that of most others: stop it, remove it from the cluster, and start \
                     it with an empty data directory and the same program as theirs"
                        .to_owned(),
                );
            }
            self.inner.cluster.fenced_reason().map_or(Ok(()), Err)?;
            self.inner.peers.check_majority_cluster()?;
            self.inner.leaders.check_leader()?;
            // None during an election, which requests wait for.
            match self.leadership().current().leader {
                Some(leader) if leader != self.node_id() => self.check_reachable(leader),
                _ => Ok(()),
            }
        });
        Health { live, ready }
    }

    /// Waits until this node is ready to serve: it belongs to a cluster that has a leader. That takes a quorum, so start all nodes
    /// before you wait for one. Until then [`health`](Self::health) says why it is not ready.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// tokio::time::timeout(std::time::Duration::from_secs(30), node.ready()).await??;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Why it has stopped.
    pub async fn ready(&self) -> Result<(), StopError> {
        while self.health().ready.is_err() {
            if let Ok(ended) = P::Runtime::timeout(READY_POLL_INTERVAL, self.stopped()).await {
                ended?;
                return Err(StopError::Stopped);
            }
        }
        Ok(())
    }

    fn check_apply_time(&self, limit: Duration) -> Result<(), String> {
        match self.inner.ctx.store.apply_elapsed() {
            taken if taken > limit => {
                Err(format!("the state machine has been applying one command for {} s", taken.as_secs()))
            }
            _ => Ok(()),
        }
    }

    fn too_slow(&self, leader: Option<NodeId>) -> BTreeSet<NodeId> {
        match leader {
            Some(leader) if leader != self.node_id() => {
                self.inner.tracker.members().get(&leader).map(|peer| peer.too_slow.clone()).unwrap_or_default()
            }
            _ => self.inner.compaction.slow_followers.all(),
        }
    }

    /// Whether this node can forward requests to the leader, and knows where clients reach it.
    fn check_reachable(&self, leader: NodeId) -> Result<(), String> {
        let (has_answered, missing) = {
            let peers = self.inner.tracker.members();
            let peer = peers.get(&leader);
            (
                peer.is_some_and(|it| it.has_responded),
                peer.and_then(|it| it.missing.reason_after(self.inner.leaders.contact_timeout())),
            )
        };
        match missing {
            Some(why) => Err(format!("the leader, {}, does not answer: {why}", self.inner.ctx.display_name(leader))),
            None if has_answered => Ok(()),
            None => Err(format!("the leader, {}, has not answered yet", self.inner.ctx.display_name(leader))),
        }
    }
}
