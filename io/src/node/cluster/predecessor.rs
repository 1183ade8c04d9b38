//! A node that was started without a list of initial members may have lost its data. Members say whom they look for when they dial, and
//! this node carries out what [`quorate_core::predecessor`] decides about that.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use prost::Message;
use quorate_core::bootstrap::{
    Announcement, Bootstrap, BootstrapError, BootstrapRecord, Claim, Doubt, FILE_NAME, PROMISE_FILE_NAME,
};
use quorate_core::predecessor::{Heard, Listening, Standing, Verdict, is_gone, judge};
use quorate_core::wire::{Contact, Hello, RefusalCode, Request, Response, Wanted};
use quorate_core::{ClusterId, Member, NodeId};

use super::OwnCluster;
use super::admission::ASK_EVERY;
use crate::jobs::lock;
use crate::net::Net;
use crate::node::StopError;
use crate::node::base::Base;
use crate::node::tracker::{PING_EVERY, Peer};
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};
use crate::transport::Target;

/// Between two looks at what a blank node has heard.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// DNS counts as slow if a look-up takes longer. Also the pause before a failed look-up is retried.
const LOOK_UP_WITHIN: Duration = Duration::from_millis(500);
/// How long a blank node waits for DNS: a single node must be able to start without it.
const DNS_WITHIN: Duration = Duration::from_secs(30);
/// See [`Doubt::after_an_hour`].
const HOUR: Duration = Duration::from_secs(60 * 60);
/// A member that has found the lost one elsewhere is believed for so long, though others miss that one.
const BELIEVED_FOR: Duration = Duration::from_secs(5 * 60);
/// At most so many foreign clusters are logged, and so many removed members remembered.
const REMEMBERED_MAX: usize = 16;

/// What a node knows of its predecessor, and of members that were removed.
#[derive(Default)]
pub(crate) struct Predecessor {
    /// While this node has not bootstrapped a cluster yet.
    listening: Option<Listening>,
    /// The cluster that this node asks for its place.
    asks: Option<Claim>,
    /// As in the record of the cluster that this node has bootstrapped.
    doubt: Option<Doubt>,
    /// The member that has last found the lost one elsewhere, as long as it is believed.
    found: Option<Claim>,
    /// Clusters whose members were logged.
    told: BTreeSet<ClusterId>,
    /// The names of removed members, by their addresses: such a machine may start again without data.
    removed: BTreeMap<String, String>,
}

impl Predecessor {
    /// Where the node stands; `None` if it is about to enter a cluster.
    fn standing(&self, cluster: ClusterId, has_others: bool) -> Option<Standing> {
        match &self.doubt {
            _ if cluster == ClusterId::NONE => {
                (self.listening.is_some() || self.asks.is_some()).then_some(Standing::Blank)
            }
            Some(Doubt { claim: Some(_), .. }) => Some(Standing::Refusing),
            Some(_) if !has_others => Some(Standing::InDoubt),
            _ => Some(Standing::Settled),
        }
    }

    /// The cluster that looks for this node, which therefore serves nothing.
    fn claim(&self) -> Option<&Claim> {
        self.doubt.as_ref()?.claim.as_ref()
    }

    /// Takes a verdict over. Returns whether there is something to log or to keep.
    fn take(&mut self, verdict: Verdict, claim: &Claim) -> bool {
        match verdict {
            Verdict::Ignore => false,
            // Only the cluster that looked for this node can have found the other one.
            Verdict::Serve if self.claim().is_none_or(|before| before.cluster != claim.cluster) => false,
            Verdict::Tell => self.told.len() < REMEMBERED_MAX && self.told.insert(claim.cluster_id()),
            // Members that disagree must not turn this node off and on all the time.
            Verdict::Refuse
                if self.found.as_ref().is_some_and(|by| by.cluster == claim.cluster && by.member != claim.member) =>
            {
                false
            }
            Verdict::Refuse | Verdict::Serve => {
                let claim = Some(claim.clone());
                let (refused, found) = if verdict == Verdict::Refuse { (claim, None) } else { (None, claim) };
                self.found = found;
                if let Some(doubt) = &mut self.doubt {
                    doubt.claim = refused;
                }
                true
            }
            Verdict::Stop | Verdict::Listen | Verdict::Join => {
                if let Some(listening) = &mut self.listening {
                    listening.hear(verdict, claim.clone());
                } else if let Some(asked) = self.asks.as_mut().filter(|asked| asked.cluster == claim.cluster) {
                    asked.learn(&claim.peer_addrs);
                }
                false
            }
        }
    }
}

/// Why this node does not serve the cluster that it has bootstrapped.
fn why_refused(claim: &Claim, name: &str) -> String {
    format!(
        "{:?}, a member of cluster {}, looks for {name:?} at the address of this node. So this node has lost the data of that \
         cluster, and is alone in an empty one. Stop it, move its data directory away, and start it with the address of a member to \
         join. If it is to be a cluster of its own, start it with an initial cluster that names only this node",
        claim.member,
        claim.cluster_id(),
    )
}

pub(crate) fn in_place_of_another(claim: &Claim) -> BootstrapError {
    BootstrapError::InPlaceOfAnother { member: claim.member.clone(), cluster: claim.cluster_id() }
}

impl<P: Platform> OwnCluster<P> {
    /// A member of another cluster has dialled this node, and looks for another one.
    pub(crate) fn is_looked_for(self: &Arc<Self>, hello: &Hello, wanted: Option<&Wanted>) {
        let Base { config, identity, .. } = &*self.base;
        if !config.begins_alone {
            return;
        }
        let has_others = self.base.consensus.members().all().count() > 1;
        let peer_addrs = wanted.map(|wanted| wanted.peer_addrs.clone()).unwrap_or_default();
        let claim = Claim { cluster: hello.cluster_id.0, member: hello.name.clone(), peer_addrs };
        let verdict = {
            let mut state = lock(&self.predecessor);
            let Some(standing) = state.standing(identity.cluster(), has_others) else { return };
            let verdict = judge(standing, &config.name, &config.initial_cluster.token, wanted);
            if !state.take(verdict, &claim) {
                return;
            }
            verdict
        };
        let (member, cluster) = (&claim.member, claim.cluster_id());
        match verdict {
            Verdict::Refuse => {
                tracing::error!("this node takes no more requests: {}", why_refused(&claim, &config.name))
            }
            Verdict::Serve => tracing::warn!(
                "this node takes requests again: cluster {cluster} has found the member that it looked for elsewhere"
            ),
            _ => {
                return tracing::warn!(
                    "{member:?}, a member of cluster {cluster}, looks for another node at the address of this one. If this node has lost \
                     the data of that cluster, stop it, move its data directory away, and start it with the address of a \
                     member to join; otherwise remove the lost member there"
                );
            }
        }
        let this = self.clone();
        self.life.spawn(async move {
            this.keep_doubt().await;
            if verdict == Verdict::Refuse {
                return this.watch_claim().await;
            }
            P::Runtime::sleep(BELIEVED_FOR).await;
            lock(&this.predecessor).found.take_if(|by| *by == claim);
        });
    }

    /// Why this node serves nothing, if it has bootstrapped a cluster beside the one that it belongs to.
    pub(crate) fn claimed(&self) -> Option<String> {
        if !self.base.config.begins_alone {
            return None;
        }
        let state = lock(&self.predecessor);
        state.claim().map(|claim| why_refused(claim, &self.base.config.name))
    }

    /// Whether this node has not bootstrapped a cluster yet because it listens.
    pub(crate) fn listens(&self) -> bool {
        lock(&self.predecessor).listening.is_some()
    }

    /// Why this node waits to be admitted, and what to do if that takes long.
    pub(crate) fn why_it_waits(&self) -> String {
        match &lock(&self.predecessor).asks {
            Some(claim) => format!(
                "this node had no data, and {:?}, a member of cluster {}, looked for it: it waits until that cluster admits it. If that \
                 cluster no longer exists, start this node once with an initial cluster that names only this node",
                claim.member,
                claim.cluster_id()
            ),
            None => {
                "this node waits to be admitted to a cluster: start it with addresses to join, or add it from a member"
                    .to_owned()
            }
        }
    }

    /// For a node that is to bootstrap a cluster alone: finds out first whether it belongs to one, and then asks that one for its place.
    /// Returns whether it has got that, or stops.
    pub(crate) async fn finds_its_cluster(self: &Arc<Self>, bootstrap: &mut Bootstrap) -> bool {
        if !self.base.config.begins_alone || bootstrap.promise().record().is_some() {
            return false;
        }
        self.listens_and_asks(bootstrap).await.unwrap_or_else(|error| {
            self.life.fail(error);
            true
        })
    }

    /// The record of a cluster that this node bootstraps, in doubt if it does so alone and without a list.
    pub(crate) fn in_doubt(&self, mut record: BootstrapRecord) -> BootstrapRecord {
        record.doubt = self.base.config.begins_alone.then(Doubt::default);
        record
    }

    /// This node belongs to the cluster of `record`. If that was in doubt, ends this after hours of service, or at once if the node has a
    /// list by now.
    pub(crate) fn settle_doubt(self: &Arc<Self>, record: &BootstrapRecord) {
        let Some(doubt) = record.doubt.clone() else { return };
        let this = self.clone();
        if !self.base.config.begins_alone {
            return self.life.spawn(async move { this.keep_doubt().await });
        }
        if doubt.claim.is_some() {
            let this = self.clone();
            self.life.spawn(async move { this.watch_claim().await });
        }
        lock(&self.predecessor).doubt = Some(doubt);
        self.life.spawn(async move {
            while lock(&this.predecessor).doubt.is_some() {
                P::Runtime::sleep(HOUR).await;
                {
                    let mut state = lock(&this.predecessor);
                    state.doubt = state.doubt.take().and_then(Doubt::after_an_hour);
                }
                this.keep_doubt().await;
            }
        });
    }

    /// From now on, handshakes say which members this node looks for.
    pub(crate) fn look_for_members(&self) {
        let membership = self.base.consensus.members().membership();
        let own = self.base.node_id();
        let token = lock(&self.announcement).token.clone();
        let wanted = |name: &str, contact, without: Option<NodeId>| {
            let others = membership.members.iter().filter(|(id, _)| **id != own && Some(**id) != without);
            let others = others.flat_map(|(_, member)| &member.peer_addrs);
            let peer_addrs = self.base.config.peer_addrs.iter().chain(others).cloned().collect();
            Wanted { name: name.to_owned(), token: token.clone(), peer_addrs, contact }
        };
        let peers = self.tracker.members();
        let contact = |id: &NodeId| peers.get(id).map_or(Contact::NotYet, Peer::contact);
        let others = membership.members.iter().filter(|(id, _)| **id != own);
        let members = others.map(|(id, member)| (*id, wanted(&member.name, contact(id), Some(*id)))).collect();
        let state = lock(&self.predecessor);
        let removed = state.removed.iter().filter(|(_, name)| membership.members.values().all(|m| m.name != **name));
        // It may have been removed to be used for something else: so it is not told where to ask.
        let removed = removed
            .map(|(addr, name)| (addr.clone(), Wanted { peer_addrs: Vec::new(), ..wanted(name, Contact::Lost, None) }));
        let removed = removed.collect();
        self.base.identity.looks_for(members, removed);
    }

    /// Whether this node was told of an address at which a removed member was.
    pub(crate) fn looks_for_removed(&self) -> bool {
        // Before the lock: this asks consensus, and others take the two locks in this order.
        let configured = self.tracker.configured_non_members();
        let removed = &lock(&self.predecessor).removed;
        configured.iter().flatten().any(|addr| removed.contains_key(addr))
    }

    /// A member was removed. If its machine starts again without data, it is to hear of this cluster.
    pub(crate) fn remember_removed(&self, member: &Member) {
        let mut state = lock(&self.predecessor);
        while state.removed.len() >= REMEMBERED_MAX {
            state.removed.pop_first();
        }
        state.removed.extend(member.peer_addrs.iter().map(|addr| (addr.clone(), member.name.clone())));
    }

    /// While this node refuses requests: finds out whether the cluster that looks for it still exists.
    async fn watch_claim(&self) {
        let mut gone_since = None;
        loop {
            P::Runtime::sleep(PING_EVERY).await;
            let claim = lock(&self.predecessor).claim().cloned();
            let Some(claim) = claim.filter(|claim| !claim.peer_addrs.is_empty()) else { return };
            if self.is_gone(&claim, &mut gone_since).await {
                if let Some(doubt) = &mut lock(&self.predecessor).doubt {
                    doubt.claim.take_if(|now| *now == claim);
                }
                tracing::warn!("this node takes requests again: cluster {} no longer exists", claim.cluster_id());
                return self.keep_doubt().await;
            }
        }
    }

    /// Whether the cluster of a claim has been gone for a while; `since` is when that began.
    async fn is_gone(&self, claim: &Claim, since: &mut Option<Moment<P>>) -> bool {
        let request = &Request::Bootstrap(self.own_announcement());
        let answers = claim.peer_addrs.iter().map(|addr| async move {
            let target = Target { node: None, addrs: vec![addr.clone()] };
            match self.base.transport.call(&target, request, PING_EVERY).await {
                Ok(Response::Bootstrap(bytes)) => {
                    Announcement::decode(bytes).ok().map(|shown| ClusterId(shown.cluster))
                }
                Err(error) if error.refusal().is_some_and(|refusal| refusal.code == RefusalCode::OtherCluster) => {
                    Some(claim.cluster_id())
                }
                _ => None,
            }
        });
        let now = Moment::<P>::now();
        *since = is_gone(&join_all(answers).await).then(|| since.unwrap_or(now));
        since.is_some_and(|since| now.saturating_duration_since(since) >= self.base.config.bootstrap_grace)
    }

    async fn listens_and_asks(self: &Arc<Self>, bootstrap: &mut Bootstrap) -> Result<bool, StopError> {
        loop {
            if bootstrap.promise().claim.is_none() {
                let (Heard::Join(claim) | Heard::Stop(claim)) = self.listen_first().await else { return Ok(false) };
                // So that it asks after a restart, too: once the lost member is removed, nobody says any more where to ask.
                self.keep_claim(bootstrap, Some(&claim)).await?;
                if claim.peer_addrs.is_empty() {
                    return Err(in_place_of_another(&claim).into());
                }
            }
            if !self.asks_in_vain(bootstrap).await? {
                return Ok(true);
            }
            self.keep_claim(bootstrap, None).await?;
        }
    }

    async fn keep_claim(&self, bootstrap: &mut Bootstrap, claim: Option<&Claim>) -> Result<(), StopError> {
        let mut promise = bootstrap.promise().clone();
        if promise.claim.as_ref() != claim {
            promise.claim = claim.cloned();
            self.base.keep(PROMISE_FILE_NAME, promise.to_file()).await?;
            bootstrap.kept(promise);
        }
        Ok(())
    }

    /// Asks the cluster that looks for this node to be admitted. Returns whether that cluster is gone.
    async fn asks_in_vain(self: &Arc<Self>, bootstrap: &mut Bootstrap) -> Result<bool, StopError> {
        lock(&self.predecessor).asks.clone_from(&bootstrap.promise().claim);
        self.begin_to_wait();
        tracing::warn!("{}", self.why_it_waits());
        let (request, mut gone_since) = (self.join_request(), None);
        while self.waits() {
            let Some(claim) = lock(&self.predecessor).asks.clone() else { break };
            // Its members may have moved.
            self.keep_claim(bootstrap, Some(&claim)).await?;
            let nodes: Vec<_> = claim.peer_addrs.iter().map(|addr| vec![addr.clone()]).collect();
            if !self.ask_each(&nodes, &request, Some(&(claim.member.clone(), claim.cluster_id()))).await {
                break;
            }
            // Unless it is being admitted at this moment.
            if self.is_gone(&claim, &mut gone_since).await && self.waits.swap(false, Ordering::AcqRel) {
                tracing::warn!("cluster {} no longer exists: this node waits no longer for it", claim.cluster_id());
                lock(&self.predecessor).asks = None;
                lock(&self.announcement).waits = false;
                self.tracker.keep_missing(|_| false);
                return Ok(true);
            }
            P::Runtime::sleep(ASK_EVERY).await;
        }
        Ok(false)
    }

    /// Listens for as long as a member that is up needs to dial this node: it does so for every ping, unless it has failed just before.
    async fn listen_first(&self) -> Heard {
        let (config, predecessor) = (&self.base.config, &self.predecessor);
        let round_trip = Duration::from_millis(config.timing.answer_ms());
        let within = PING_EVERY + Duration::from_millis(config.transport.backoff_max_ms) + round_trip;
        lock(predecessor).listening = Some(Listening::new(within));
        let mut begun = Moment::<P>::now();
        if self.waits_for_dns().await {
            // Members need up to a round of pings, which slow look-ups stretch, to notice that DNS is back.
            begun = Moment::<P>::now() + PING_EVERY * 2;
        }
        loop {
            P::Runtime::sleep(LOOK_EVERY).await;
            let after = Moment::<P>::now().saturating_duration_since(begun);
            let mut state = lock(predecessor);
            let heard = state.listening.as_ref().map_or(Heard::Nobody, |listening| listening.decide(after));
            if heard != Heard::NotYet {
                state.listening = None;
                return heard;
            }
        }
    }

    /// Silence proves nothing while members cannot look up this node's names. So if DNS is slow or down, waits until it responds, or
    /// until a member claims this node. Returns whether DNS was slow or down.
    async fn waits_for_dns(&self) -> bool {
        let addrs = &self.base.config.peer_addrs;
        let look_ups = join_all(addrs.iter().map(|addr| self.until_dns_responds(addr)));
        let mut look_ups = pin!(look_ups);
        if P::Runtime::timeout(LOOK_UP_WITHIN, look_ups.as_mut()).await.is_ok() {
            return false;
        }
        tracing::warn!(
            "DNS is slow or down, so an existing cluster may be unable to reach this node at {}: it waits up to {} s for DNS \
             before it bootstraps a cluster. If it is to be a cluster of its own, start it with an initial cluster that names \
             only this node",
            addrs.join(", "),
            DNS_WITHIN.as_secs()
        );
        let claimed = async {
            while !self.is_claimed_while_listening() {
                P::Runtime::sleep(LOOK_EVERY).await;
            }
        };
        // After the timeout the node goes on without DNS.
        let _ = P::Runtime::timeout(DNS_WITHIN, P::Runtime::select2(look_ups, claimed)).await;
        true
    }

    /// "No such host" is a response, too: a name may exist only once its node is ready.
    async fn until_dns_responds(&self, addr: &str) {
        while self.base.platform.net().look_up(addr).await.is_err_and(|error| error.kind() == ErrorKind::TimedOut) {
            P::Runtime::sleep(LOOK_UP_WITHIN).await;
        }
    }

    fn is_claimed_while_listening(&self) -> bool {
        let state = lock(&self.predecessor);
        state.listening.as_ref().is_some_and(|listening| matches!(listening.decide(Duration::ZERO), Heard::Join(_)))
    }

    /// Makes it durable whether this node is certain of its cluster.
    async fn keep_doubt(&self) {
        loop {
            let doubt = lock(&self.predecessor).doubt.clone();
            let Some(mut record) = lock(&self.announcement).record.clone() else { return };
            record.doubt.clone_from(&doubt);
            if let Err(error) = self.base.keep(FILE_NAME, record.to_file()).await {
                return self.life.fail(error);
            }
            // It may have changed meanwhile, and this write may have come last.
            if lock(&self.predecessor).doubt == doubt {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: ClusterId = ClusterId(1);

    fn claim(cluster: u64, member: &str) -> Claim {
        Claim { cluster, member: member.to_owned(), peer_addrs: vec![format!("{member}:1")] }
    }

    fn in_doubt() -> Predecessor {
        Predecessor { doubt: Some(Doubt { hours: 3, ..Doubt::default() }), ..Predecessor::default() }
    }

    #[test]
    fn a_node_that_others_have_joined_serves_and_logs_once_that_it_is_looked_for() {
        let mut state = in_doubt();
        assert_eq!(state.standing(OWN, false), Some(Standing::InDoubt));
        assert_eq!(state.standing(OWN, true), Some(Standing::Settled));
        assert!(state.take(Verdict::Tell, &claim(7, "n2")) && !state.take(Verdict::Tell, &claim(7, "n3")));
        assert!(state.take(Verdict::Refuse, &claim(7, "n2")));
        assert_eq!(state.standing(OWN, true), Some(Standing::Refusing));
    }

    #[test]
    fn members_that_disagree_do_not_turn_a_node_off_and_on() {
        let mut state = in_doubt();
        assert!(state.take(Verdict::Refuse, &claim(7, "n2")));
        assert!(!state.take(Verdict::Serve, &claim(8, "n3")), "it knows nothing about this one");
        assert!(state.take(Verdict::Serve, &claim(7, "n3")));
        assert_eq!(state.doubt, in_doubt().doubt, "the hours stay");
        assert!(!state.take(Verdict::Refuse, &claim(7, "n2")) && state.claim().is_none());
        // It has heard from the lost member only just before.
        assert!(state.take(Verdict::Refuse, &claim(7, "n3")) && state.claim().is_some());
    }

    #[test]
    fn a_node_that_waits_learns_where_the_members_of_its_cluster_are_now() {
        let mut state = Predecessor { asks: Some(claim(7, "old")), ..Predecessor::default() };
        assert_eq!(state.standing(ClusterId::NONE, false), Some(Standing::Blank));
        assert!(!state.take(Verdict::Join, &claim(8, "other")) && !state.take(Verdict::Join, &claim(7, "new")));
        assert_eq!(state.asks.map(|claim| claim.peer_addrs), Some(vec!["new:1".to_owned(), "old:1".to_owned()]));
    }
}
