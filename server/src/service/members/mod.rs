//! Members by their public ids. A seat that is only reserved is no voter, so adding a member never costs the quorum.

mod roster;

use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;
use quorate::{Consistency, MemberError, NewMember, View};
use quorate_kv::{Action, Refusal, Roll, Seat};
use rand::Rng;

pub(crate) use self::roster::{Listed, Roster};
use super::{Denial, Error, Store};

/// So often a change of the roll is tried while others change it, too.
const TRIES_MAX: usize = 16;

impl Roster {
    pub(crate) fn of(view: &View) -> Result<Self, Error> {
        Ok(Self { membership: view.membership().clone(), roll: view.query(|state| Roll::read(state))? })
    }
}

impl<P: Platform> Store<P> {
    pub(crate) async fn roster(&self, consistency: Consistency) -> Result<Roster, Error> {
        self.roster_in(&self.view(consistency).await?)
    }

    /// The newest roster, if the caller may change it.
    async fn roster_to_change(&self) -> Result<Roster, Error> {
        let view = self.view(Consistency::Linearizable).await?;
        self.rights(&view)?.root()?;
        self.roster_in(&view)
    }

    fn roster_in(&self, view: &View) -> Result<Roster, Error> {
        // A node that joined by itself while its seat was reserved may have got that since.
        self.learn(view)?;
        let mut roster = Roster::of(view)?;
        // Members tell each other where their clients reach them. The membership may lack that.
        for known in self.node.cluster().nodes {
            roster.membership.members.entry(known.id).and_modify(|member| member.api_addrs = known.member.api_addrs);
        }
        Ok(roster)
    }

    /// A member as clients see it. The membership has no schemes: this node tells how it reaches the others.
    pub(crate) fn with_schemes(&self, mut listed: Listed) -> Listed {
        if listed.node.is_some() && self.host().is_some_and(|host| host.has_peer_tls()) {
            listed.peer_urls.iter_mut().for_each(|url| *url = url.replacen("http://", "https://", 1));
        }
        listed
    }

    /// Changes the newest roll. Returns what `change` says, once this node has applied it.
    pub(super) async fn enrol<T>(&self, change: impl Fn(&mut Roster) -> Result<T, Denial>) -> Result<T, Error> {
        for _ in 0..TRIES_MAX {
            let mut roster = self.roster_to_change().await?;
            let before = roster.roll.clone();
            roster.tidy();
            let said = change(&mut roster)?;
            if roster.roll == before {
                return Ok(said);
            }
            match self.act(&Action::Enrol(Roll { edition: before.edition + 1, ..roster.roll })).await {
                Err(Error::Refused(Refusal::Outdated)) => {}
                Err(error) => return Err(error),
                Ok(_) => {
                    self.catch_up().await;
                    return Ok(said);
                }
            }
        }
        Err(Refusal::Outdated.into())
    }

    /// Clients look at a change at once, and with a stale read. It is made, whether this works or not.
    async fn catch_up(&self) {
        drop(self.node.read(Consistency::Linearizable).await);
    }

    /// Reserves an id for the node that will be at these URLs. Returns it, and all members.
    pub(crate) async fn add_member(&self, urls: &[String], is_learner: bool) -> Result<(u64, Vec<Listed>), Error> {
        let id = P::Runtime::thread_rng().next_u64().max(1);
        let learners_max = self.options.learners_max;
        self.enrol(|roster| roster.reserve(id, urls, is_learner, learners_max).map(|()| (id, roster.list()))).await
    }

    pub(crate) async fn update_member(&self, id: u64, urls: &[String]) -> Result<Vec<Listed>, Error> {
        self.enrol(|roster| roster.update(id, urls).map(|()| roster.list())).await
    }

    pub(crate) async fn remove_member(&self, id: u64) -> Result<Vec<Listed>, Error> {
        let cancel = |roster: &mut Roster| {
            let node = roster.find(id)?.node;
            if node.is_none() {
                roster.cancel(id);
            }
            Ok((node, roster.list()))
        };
        let (node, mut others) = self.enrol(cancel).await?;
        others.retain(|other| other.id != id);
        let Some(node) = node else { return Ok(others) };
        let has_voters = others.iter().any(|other| other.node.is_some() && !other.is_learner);
        match self.node.remove_member(&node.to_string(), !self.options.guards_quorum).await {
            Ok(_) if node == self.node.node_id() => {}
            Ok(_) => self.catch_up().await,
            Err(MemberError::WouldLoseQuorum(_)) if has_voters => return Err(Denial::Unhealthy.into()),
            Err(error) => return Err(error.into()),
        }
        Ok(others)
    }

    pub(crate) async fn promote_member(&self, id: u64) -> Result<Vec<Listed>, Error> {
        let roster = self.roster_to_change().await?;
        let learner = Some(roster.find(id)?).filter(|listed| listed.is_learner).ok_or(Denial::NotLearner)?;
        match self.node.promote_member(&learner.node.ok_or(Denial::LearnerNotReady)?.to_string()).await {
            Ok(_) => self.catch_up().await,
            Err(MemberError::Conflict(_) | MemberError::Unreachable(_)) => return Err(Denial::LearnerNotReady.into()),
            Err(error) => return Err(error.into()),
        }
        let promoted = |listed: Listed| Listed { is_learner: listed.is_learner && listed.id != id, ..listed };
        Ok(roster.list().into_iter().map(promoted).collect())
    }

    /// Only the leader does it, as with etcd: scripts find the leader that way.
    pub(crate) async fn move_leader(&self, id: u64) -> Result<(), Error> {
        let roster = self.roster_to_change().await?;
        if !self.node.leadership().current().is_local {
            return Err(Denial::NotLeader.into());
        }
        let voter =
            roster.find(id).ok().and_then(|listed| listed.node).filter(|node| roster.membership.is_voter(*node));
        let voter = voter.ok_or(Denial::BadTransferee)?;
        match self.node.transfer_leadership(Some(&voter.to_string())).await? == voter {
            true => Ok(()),
            false => Err(Error::NotApplied(quorate::Reason::LeaderChanged)),
        }
    }

    /// Adds the node that waits at the URLs of a reserved seat, if there is one. The seat names it first: so it has its id from the entry on
    /// that makes it a member.
    pub(super) async fn admit_node(&self, seat: &Seat) -> Result<(), Error> {
        let peer_addrs = roster::addrs(&seat.peer_urls)?;
        let (node, name) = match self.node.newcomer_at(&peer_addrs).await {
            Err(MemberError::Unreachable(_)) => return Ok(()),
            found => found?,
        };
        if self.enrol(|roster| Ok(roster.name(seat, node))).await? {
            self.node.add_member(NewMember { name, peer_addrs, learner: seat.is_learner }).await?;
        }
        Ok(())
    }
}
