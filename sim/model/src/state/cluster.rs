//! The member registry: the alarms, and the member ids and URLs that etcd's clients have set.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::Rejection;
use crate::api::cluster::{Alarm, AlarmKind, ClusterRequest, ClusterResponse, Member, Node, member_id};

/// The Raft configuration, by node id.
pub type Nodes = BTreeMap<u64, Node>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// The alarms that clients have raised.
    pub alarms: BTreeSet<Alarm>,
    /// By member id.
    pub slots: BTreeMap<u64, Slot>,
}

/// An id that is reserved for a node that never starts, or the URLs that are listed for a running member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slot {
    pub urls: Vec<String>,
    pub is_learner: bool,
    /// The addresses that the member had when the URLs were set; `None` for a reserved id.
    pub node_addrs: Option<Vec<String>>,
}

/// What a change of the registry depends on, besides the registry.
#[derive(Clone, Copy, Debug)]
pub struct Surroundings<'a> {
    pub nodes: &'a Nodes,
    pub learners_max: usize,
    /// The id that `MemberAdd` reserves.
    pub new_id: u64,
}

impl Cluster {
    /// Whether a client has raised an alarm of this kind.
    pub fn has_alarm(&self, kind: AlarmKind) -> bool {
        self.alarms.iter().any(|alarm| alarm.kind == kind)
    }

    /// The registry without the slots of nodes that have left, and without their alarms.
    pub fn pruned(&self, nodes: &Nodes) -> Self {
        let mut next = self.clone();
        let has_left = |id: &u64, slot: &mut Slot| slot.node_addrs.is_some() && node_of(nodes, *id).is_none();
        for (id, _) in next.slots.extract_if(.., has_left) {
            next.alarms.retain(|alarm| alarm.member != id);
        }
        next
    }

    /// Executes a request of etcd's `Cluster` service, or a change of an alarm. Returns the next registry too.
    ///
    /// # Errors
    /// The request is rejected.
    pub fn execute(
        &self,
        at: Surroundings<'_>,
        request: &ClusterRequest,
    ) -> Result<(ClusterResponse, Self), Rejection> {
        let mut next = self.pruned(at.nodes);
        let members = self.members(at.nodes);
        let find = |id: u64| members.iter().find(|member| member.id == id).ok_or(Rejection::MemberNotFound);
        let mut added = None;
        let mut removed = None;
        match request {
            ClusterRequest::MemberList { .. } => next = self.clone(),
            ClusterRequest::MemberAdd { urls, is_learner } => {
                let urls = unused(checked(urls)?, members.iter())?;
                if *is_learner && members.iter().filter(|member| member.is_learner).count() >= at.learners_max {
                    return Err(Rejection::TooManyLearners);
                }
                next.slots.insert(at.new_id, Slot { urls, is_learner: *is_learner, node_addrs: None });
                added = Some(at.new_id);
            }
            ClusterRequest::MemberUpdate { id, urls } => {
                let urls = checked(urls)?;
                let is_learner = find(*id)?.is_learner;
                let urls = unused(urls, members.iter().filter(|member| member.id != *id))?;
                let node_addrs = node_of(at.nodes, *id).map(|node| node.addrs.clone());
                next.slots.insert(*id, Slot { urls, is_learner, node_addrs });
            }
            // Only reserved ids are learners, and their nodes never catch up.
            ClusterRequest::MemberPromote { id } if find(*id)?.is_learner => return Err(Rejection::LearnerNotReady),
            ClusterRequest::MemberPromote { .. } => return Err(Rejection::NotLearner),
            ClusterRequest::MemberRemove { id } => {
                removed = Some(find(*id)?.id);
                next.slots.retain(|other, slot| other != id || slot.node_addrs.is_some());
            }
            ClusterRequest::AlarmRaise(alarm) => {
                next.alarms.insert(*alarm);
                return Ok((ClusterResponse::Alarms([*alarm].into()), next));
            }
            ClusterRequest::AlarmDisarm(alarm) => {
                return Ok((ClusterResponse::Alarms(next.alarms.take(alarm).into_iter().collect()), next));
            }
            _ => unreachable!("{request} does not use the registry"),
        }
        let members = next.members(at.nodes).into_iter().filter(|member| Some(member.id) != removed).collect();
        Ok((ClusterResponse::Members { added, members }, next))
    }

    /// The nodes and the reserved ids, sorted by member id.
    fn members(&self, nodes: &Nodes) -> Vec<Member> {
        let started = nodes.iter().map(|(node_id, Node { name, addrs, .. })| {
            let id = member_id(*node_id);
            let updated = self.slots.get(&id).filter(|slot| slot.node_addrs.as_ref() == Some(addrs));
            let advertised = || addrs.iter().map(|addr| format!("http://{addr}")).collect();
            let urls = updated.map_or_else(advertised, |slot| slot.urls.clone());
            Member { id, name: name.clone(), urls, is_learner: false }
        });
        let reserved = self.slots.iter().filter(|(_, slot)| slot.node_addrs.is_none()).map(|(id, slot)| Member {
            id: *id,
            name: String::new(),
            urls: slot.urls.clone(),
            is_learner: slot.is_learner,
        });
        let mut members: Vec<_> = started.chain(reserved).collect();
        members.sort_by_key(|member| member.id);
        members
    }
}

/// The node that has a member id.
pub fn node_of(nodes: &Nodes, id: u64) -> Option<&Node> {
    nodes.iter().find(|(node_id, _)| member_id(**node_id) == id).map(|(_, node)| node)
}

/// The `host:port` of a valid peer URL.
fn addr(url: &str) -> Option<&str> {
    let addr = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?;
    addr.split_once(':')?.1.parse::<u16>().is_ok().then_some(addr)
}

/// Valid URLs, sorted.
fn checked(urls: &[String]) -> Result<Vec<String>, Rejection> {
    let mut urls = urls.to_vec();
    urls.sort();
    if urls.is_empty() || urls.iter().any(|url| addr(url).is_none()) { Err(Rejection::BadUrls) } else { Ok(urls) }
}

fn unused<'a>(urls: Vec<String>, others: impl Iterator<Item = &'a Member>) -> Result<Vec<String>, Rejection> {
    let is_taken = others.flat_map(|other| &other.urls).any(|used| urls.iter().any(|url| addr(url) == addr(used)));
    if is_taken { Err(Rejection::PeerUrlExists) } else { Ok(urls) }
}
