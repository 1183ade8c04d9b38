//! Cluster status, leadership, and the liveness and readiness checks.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::time::Duration;

use quorate_core::{ClusterId, MemberStatus, Membership, NodeId, Observation, classify};

use super::inner::NodeInner;
use super::{MissingPeer, Node, StopError};
use crate::platform::{AsyncRuntime, Platform, Runtime};
use crate::raft::consensus::{CurrentTerm, SoftStateWatch, TermReader};

const READY_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A node is not ready while one command exceeds the request timeout, and not live after this many timeouts.
const STUCK_FACTOR: u32 = 12;

/// The cluster as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The cluster; [`ClusterId::NONE`] before it is bootstrapped.
    pub cluster_id: ClusterId,
    /// The reporting node.
    pub node_id: NodeId,
    /// The highest term that the node has seen.
    pub term: u64,
    /// The leader, as far as the node knows.
    pub leader: Option<NodeId>,
    /// Every member, by id.
    pub nodes: Vec<MemberStatus>,
    /// The members whose disks are known to be full.
    pub disk_full: BTreeSet<NodeId>,
    /// The members that respond, and whose disks are [stalled](crate::DiskLatency::is_stalled).
    pub disk_stalled: BTreeSet<NodeId>,
    /// The members that, according to the leader, cannot keep up with the write rate because of a slow network or disk.
    /// They lag, and receive snapshots.
    pub too_slow: BTreeSet<NodeId>,
    /// The members whose state diverged from this node's at the last comparison.
    pub differ: BTreeSet<NodeId>,
    /// Why members are unreachable.
    pub unreachable: BTreeMap<NodeId, String>,
    /// Configured peers (in the initial cluster or `join`) that are not members: they do not respond, or belong to
    /// another cluster.
    pub missing: Vec<MissingPeer>,
}

impl ClusterStatus {
    /// What a process knows that is not a member.
    #[doc(hidden)]
    pub fn unknown() -> Self {
        Self {
            cluster_id: ClusterId::NONE,
            node_id: NodeId::default(),
            term: 0,
            leader: None,
            nodes: Vec::new(),
            disk_full: BTreeSet::new(),
            disk_stalled: BTreeSet::new(),
            too_slow: BTreeSet::new(),
            differ: BTreeSet::new(),
            unreachable: BTreeMap::new(),
            missing: Vec::new(),
        }
    }
}

/// Liveness and readiness: whether a process should be restarted, and whether it should receive requests.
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
    /// The highest term that the node has seen.
    pub term: u64,
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    /// Whether this node is the leader.
    pub is_local: bool,
}

/// A watch on [`Leadership`].
pub struct LeadershipWatch<P: Platform> {
    /// Only signals changes. Its term is the durable one, which on a slow disk is older than its leader.
    soft_state: SoftStateWatch,
    terms: TermReader,
    seen: Leadership,
    platform: PhantomData<fn() -> P>,
}

impl<P: Platform> LeadershipWatch<P> {
    /// The current value.
    pub fn current(&self) -> Leadership {
        let CurrentTerm { term, leader, is_local } = self.terms.current();
        Leadership { term, leader, is_local }
    }

    /// Waits until the value differs from the previous result; `None` once the node has stopped.
    pub async fn changed(&mut self) -> Option<Leadership> {
        loop {
            let now = self.current();
            if now != self.seen {
                self.seen = now;
                return Some(now);
            }
            self.soft_state.changed().await.ok()?;
        }
    }
}

impl<P: Platform> Node<P> {
    /// Every member and its status, as this node sees it.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// for (id, why) in node.cluster().unreachable {
    ///     println!("{id} does not respond: {why}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn cluster(&self) -> ClusterStatus {
        let inner = &self.inner;
        let progress = inner.ctx.consensus.progress();
        let mut membership = progress.members().membership();
        let mut observed = BTreeMap::new();
        let mut unreachable = BTreeMap::new();
        let mut differ = BTreeSet::new();
        for (id, peer) in inner.tracker.members().iter() {
            if let Some(missing) = peer.missing.peer().filter(|_| !peer.reachable) {
                unreachable.insert(*id, missing.why.clone());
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
        let members_only = |ids: BTreeSet<NodeId>| ids.into_iter().filter(|id| membership.members.contains_key(id));
        ClusterStatus {
            differ,
            too_slow: members_only(self.too_slow(progress.leader())).collect(),
            unreachable,
            missing: inner.tracker.missing().into_iter().filter(|peer| !is_member(peer)).collect(),
            cluster_id: self.cluster_id(),
            node_id: self.node_id(),
            term: progress.term(),
            leader: progress.leader(),
            nodes: classify(&membership, progress.leader(), &observed),
            disk_full: members_only(inner.space.full_members()).collect(),
            disk_stalled: members_only(inner.tracker.stalled_members().into_iter().collect()).collect(),
        }
    }

    /// Whether this node rejects writes because most nodes of its list are in another cluster.
    #[doc(hidden)]
    pub fn is_in_wrong_cluster(&self) -> bool {
        self.inner.cluster.is_in_wrong_cluster.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// The part of readiness that concerns disks: fails if this node's disk is stalled, or too many others are.
    #[doc(hidden)]
    pub fn check_disks(&self) -> Result<(), String> {
        let tracker = &self.inner.tracker;
        match tracker.own_disk().filter(|disk| disk.is_stalled) {
            Some(disk) => {
                Err(format!("the disk of this node is stalled: a sync takes {} s", disk.expected().as_secs()))
            }
            None => tracker.check_quorum_of_disks(),
        }
    }

    /// The longest round trip from this node to a member that responds.
    #[doc(hidden)]
    pub fn longest_round_trip(&self) -> Duration {
        self.inner.tracker.longest_round_trip()
    }

    /// The longest round trip that this node or one of those members has measured.
    #[doc(hidden)]
    pub fn longest_known_round_trip(&self) -> Duration {
        self.inner.tracker.longest_known_round_trip()
    }

    /// The latest membership in this node's log. A [view's](crate::View::membership) may be older.
    #[doc(hidden)]
    pub fn membership(&self) -> Membership {
        self.inner.ctx.consensus.members().membership()
    }

    /// Watches the leadership. The first [`LeadershipWatch::changed`] returns at once if a leader is known.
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
        LeadershipWatch {
            soft_state: self.inner.ctx.consensus.watch(),
            terms: self.inner.ctx.consensus.terms(),
            seen: Leadership::default(),
            platform: PhantomData,
        }
    }

    /// The newest durable term, without a subscription.
    #[doc(hidden)]
    pub fn term(&self) -> u64 {
        self.inner.ctx.consensus.watched(|state| state.vote.term)
    }

    /// Whether the node is live, and whether it is ready to serve. A node with a full disk is ready as long as it has
    /// missed no write: it serves reads, and the leader decides whether there is space for each write.
    ///
    /// A node with a slow disk is ready. It is not while its disk is [stalled](crate::DiskLatency::is_stalled), or so
    /// many others are that no write can commit.
    ///
    /// While one command takes longer than the [request timeout](crate::NodeConfig::request_timeout), the node is not
    /// ready. After twelve times that, it is not live.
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
        let live = self.check_live();
        Health { ready: live.clone().and_then(|()| self.check_ready()), live }
    }

    /// Waits until this node is ready: it belongs to a cluster that has a leader. That needs a quorum, so start all
    /// nodes before you wait for one. Meanwhile [`health`](Self::health) says why the node is not ready.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// tokio::time::timeout(std::time::Duration::from_secs(30), node.ready()).await??;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn ready(&self) -> Result<(), StopError> {
        while self.health().ready.is_err() {
            if let Ok(ended) = Runtime::timeout(READY_POLL_INTERVAL, self.stopped()).await {
                return ended.and(Err(StopError::Stopped));
            }
        }
        Ok(())
    }

    /// Whether this node has stopped or is about to, so that it will serve no request again.
    #[doc(hidden)]
    pub fn is_ending(&self) -> bool {
        let NodeInner { ctx, life, .. } = &*self.inner;
        life.is_stopping()
            || life.is_leaving()
            || life.has_ended()
            || life.failure().is_some()
            || ctx.platform.has_ended()
    }

    fn check_live(&self) -> Result<(), String> {
        let NodeInner { ctx, life, .. } = &*self.inner;
        life.failure().map_or(Ok(()), |error| Err(error.to_string()))?;
        fail_if(life.has_ended(), "the node has stopped")?;
        let why = "the runtime that this node was started in has ended, and all of its tasks with it";
        fail_if(ctx.platform.has_ended(), why)?;
        self.check_apply_time(ctx.config.request_timeout * STUCK_FACTOR)
    }

    fn check_ready(&self) -> Result<(), String> {
        let NodeInner { ctx, life, tracker, space, cluster, leaders, peers, members, .. } = &*self.inner;
        fail_if(life.is_stopping(), "the node is stopping")?;
        fail_if(life.is_leaving(), "this node was removed from its cluster")?;
        if self.cluster_id() == ClusterId::NONE {
            let why = if cluster.awaits_admission() {
                &cluster.waiting_reason()
            } else if cluster.is_listening() {
                "this node briefly listens for an existing cluster before it bootstraps one alone"
            } else {
                "the cluster is not bootstrapped yet: waiting for the others of the initial cluster"
            };
            let missing = tracker.missing().into_iter().map(|peer| format!("; {} is missing: {}", peer.name, peer.why));
            return Err(why.to_owned() + &missing.collect::<String>());
        }
        members.check_joined()?;
        self.check_apply_time(ctx.config.request_timeout)?;
        let awaits_value = ctx.store.awaited_value().is_some_and(|(_, waited)| waited > ctx.config.request_timeout);
        fail_if(awaits_value, "a command needs a corrupt value, and no other member has supplied a good copy")?;
        let why = "the disk of this node is full, and others have written more since: free space there";
        fail_if(space.has_dropped_commands(), why)?;
        let why = "the state of this node differs from that of most others: stop it, remove it from the cluster, and \
                   start it with an empty data directory and the same binary as theirs";
        fail_if(tracker.has_diverged(), why)?;
        cluster.fenced_reason().map_or(Ok(()), Err)?;
        peers.check_majority_cluster()?;
        // First, because stalled disks also prevent an election.
        self.check_disks()?;
        leaders.check_leader()?;
        // There is no leader during an election; requests wait for the result.
        match self.leadership().current().leader {
            Some(leader) if leader != self.node_id() => self.check_reachable(leader),
            _ => Ok(()),
        }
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

    /// Checks that this node can forward requests to the leader, and knows the leader's client addresses.
    fn check_reachable(&self, leader: NodeId) -> Result<(), String> {
        let NodeInner { ctx, tracker, leaders, .. } = &*self.inner;
        let now = tracker.uptime();
        let timeout = leaders.contact_timeout();
        let missing = tracker.members().get(&leader).and_then(|peer| peer.missing.reason_after(now, timeout));
        match missing {
            Some(why) => Err(format!("the leader, {}, does not respond: {why}", ctx.display_name(leader))),
            None if tracker.has_responded(leader) => Ok(()),
            None => Err(format!("the leader, {}, has not responded yet", ctx.display_name(leader))),
        }
    }
}

fn fail_if(condition: bool, why: &str) -> Result<(), String> {
    if condition { Err(why.to_owned()) } else { Ok(()) }
}
