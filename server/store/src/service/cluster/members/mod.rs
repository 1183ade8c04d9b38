//! Membership changes by etcd's member ids. A reserved slot does not vote, so adding a member never costs the quorum.

mod moves;
mod table;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Consistency, MemberError, NewMember, View};
use quorate_kv::{KvCommand, KvError, MemberRegistry, MemberSlot};
use rand::Rng;

pub(super) use self::moves::OwnAddrs;
pub(crate) use self::table::{MemberInfo, MemberTable};
use crate::service::{Error, Idempotency, Result, Service, ServiceError};
use crate::tuning::REJECTION;

impl MemberTable {
    pub(crate) fn of(view: &View) -> Result<Self> {
        let (registry, revision) = view.query(|state| (MemberRegistry::read(state), quorate_kv::revision(state)))?;
        Ok(Self { membership: view.membership().clone(), registry, revision })
    }
}

impl Service {
    pub(crate) async fn member_table(&self, consistency: Consistency) -> Result<MemberTable> {
        self.member_table_in(&self.view(consistency).await?)
    }

    /// The newest member table, if the caller may change it.
    async fn member_table_as_root(&self) -> Result<MemberTable> {
        let view = self.view(Consistency::Linearizable).await?;
        self.permissions(&view)?.root()?;
        self.member_table_in(&view)
    }

    fn member_table_in(&self, view: &View) -> Result<MemberTable> {
        // A node that joined by itself may have taken its reserved slot since.
        self.load_identity(view)?;
        let mut table = MemberTable::of(view)?;
        // Members exchange their client addresses directly. The membership may lack them.
        for known in self.node.cluster().nodes {
            table.membership.members.entry(known.id).and_modify(|member| member.api_addrs = known.member.api_addrs);
        }
        Ok(table)
    }

    /// Sets the scheme of a member's peer URLs to the one that this node uses: the membership stores none.
    pub(crate) fn with_schemes(&self, mut info: MemberInfo) -> MemberInfo {
        if info.node.is_some() && self.host().is_some_and(|host| host.has_peer_tls()) {
            for url in &mut info.peer_urls {
                *url = url.replacen("http://", "https://", 1);
            }
        }
        info
    }

    /// Updates the member registry by compare-and-swap. Returns the result of `change` once this node has applied it.
    pub(super) async fn set_members<T>(
        &self,
        change: impl Fn(&mut MemberTable) -> Result<T, ServiceError>,
    ) -> Result<T> {
        for _ in 0..REJECTION.registry_attempts_max.get() {
            let mut table = self.member_table_as_root().await?;
            let before = table.registry.clone();
            table.reconcile();
            let result = change(&mut table)?;
            if table.registry == before {
                return Ok(result);
            }
            let command = KvCommand::SetMembers(MemberRegistry { edition: before.edition + 1, ..table.registry });
            match self.execute(&command, Idempotency::NONE).await {
                Err(Error::Kv(KvError::Outdated)) => {}
                Err(error) => return Err(error),
                Ok(_) => {
                    REJECTION.registry_attempts_max.record(false);
                    self.catch_up().await;
                    return Ok(result);
                }
            }
        }
        REJECTION.registry_attempts_max.record(true);
        Err(KvError::Outdated.into())
    }

    /// Clients check a change at once, with a stale read. The change is committed even if this read fails.
    async fn catch_up(&self) {
        drop(self.node.read(Consistency::Linearizable).await);
    }

    /// Reserves an id for the node that will listen at `urls`. Returns the id and all members.
    pub(crate) async fn add_member(&self, urls: &[String], is_learner: bool) -> Result<(u64, Vec<MemberInfo>)> {
        let id = Runtime::thread_rng().next_u64().max(1);
        let learners_max = self.options.learners_max;
        self.set_members(|table| table.reserve(id, urls, is_learner, learners_max).map(|()| (id, table.list()))).await
    }

    pub(crate) async fn update_member(&self, id: u64, urls: &[String]) -> Result<Vec<MemberInfo>> {
        let all = self.set_members(|table| table.update(id, urls).map(|()| table.list())).await?;
        // The operator may restart this node at once, and it may have no peer that would look for it.
        if let Some(own) = all.iter().find(|info| info.id == id && info.node == Some(self.node.node_id())) {
            // The change is committed. After a failure, the maintenance retries the write and logs the error.
            drop(self.store_peer_addrs(own).await);
        }
        Ok(all)
    }

    pub(crate) async fn remove_member(&self, id: u64) -> Result<Vec<MemberInfo>> {
        let cancel = |table: &mut MemberTable| {
            let node = table.find(id)?.node;
            if node.is_none() {
                table.cancel(id);
            }
            Ok((node, table.list()))
        };
        let (node, mut others) = self.set_members(cancel).await?;
        others.retain(|other| other.id != id);
        let Some(node) = node else { return Ok(others) };
        self.boxed_cutover().await?;
        let has_voters = others.iter().any(|other| other.node.is_some() && !other.is_learner);
        match self.node.remove_member(&node.to_string(), !self.options.strict_reconfig).await {
            Ok(_) if node == self.node.node_id() => {}
            Ok(_) => self.catch_up().await,
            Err(MemberError::WouldLoseQuorum(_)) if has_voters => return Err(ServiceError::Unhealthy.into()),
            Err(error) => return Err(error.into()),
        }
        Ok(others)
    }

    pub(crate) async fn promote_member(&self, id: u64) -> Result<Vec<MemberInfo>> {
        let table = self.member_table_as_root().await?;
        let learner = Some(table.find(id)?).filter(|info| info.is_learner).ok_or(ServiceError::NotLearner)?;
        match self.node.promote_member(&learner.node.ok_or(ServiceError::LearnerNotReady)?.to_string()).await {
            Ok(_) => self.catch_up().await,
            Err(MemberError::Conflict(_) | MemberError::Unreachable(_)) => {
                return Err(ServiceError::LearnerNotReady.into());
            }
            Err(error) => return Err(error.into()),
        }
        let promoted = |info: MemberInfo| MemberInfo { is_learner: info.is_learner && info.id != id, ..info };
        Ok(table.list().into_iter().map(promoted).collect())
    }

    /// As in etcd, only the leader accepts this request: scripts use it to find the leader.
    pub(crate) async fn move_leader(&self, id: u64) -> Result<()> {
        let table = self.member_table_as_root().await?;
        if !self.node.leadership().current().is_local {
            return Err(ServiceError::NotLeader.into());
        }
        let voter = table.find(id).ok().and_then(|info| info.node).filter(|node| table.membership.is_voter(*node));
        let voter = voter.ok_or(ServiceError::BadTransferee)?;
        if self.node.transfer_leadership(Some(&voter.to_string())).await? == voter {
            Ok(())
        } else {
            Err(Error::NotApplied(quorate::Reason::LeaderChanged))
        }
    }

    /// Adds the node that waits at a reserved slot's URLs, if any. It is assigned to the slot first, so it has its
    /// member id from the entry that makes it a member.
    pub(super) async fn admit_node(&self, slot: &MemberSlot) -> Result<()> {
        let peer_addrs = table::addrs(&slot.peer_urls)?;
        let (node, name) = match self.node.newcomer_at(&peer_addrs).await {
            Err(MemberError::Unreachable(_)) => return Ok(()),
            found => found?,
        };
        if self.set_members(|table| Ok(table.assign(slot, node))).await? {
            self.node.add_member(NewMember { name, peer_addrs, learner: slot.is_learner }).await?;
        }
        Ok(())
    }
}
