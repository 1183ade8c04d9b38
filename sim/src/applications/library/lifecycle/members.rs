//! The steps that change the members or the leader.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::{ClusterId, Consistency, MemberError, NewMember, Node, NodeId, StopError};
use quorate_check::history::Violation;
use quorate_sim::SplitMix;
use quorate_sim::platform::{SimPlatform, SimRuntime};

use super::{FIRST, SECOND};
use crate::applications::host::{
    ELECTION_TIMEOUT_MAX, Host, StepResult, address, failed, is_voter, require, require_id,
};

const WAITS: &str = "a node that waits to be added has its name and address, but no cluster";
const FINDS_NEWCOMER: &str = "Node::newcomer_at identifies a waiting node, and changes nothing";
const ADDS: &str = "Node::add_member adds a learner, which becomes a voter unless it is to stay one";
const PROMOTES: &str = "Node::promote_member makes a learner a voter";
const TRANSFERS: &str = "Node::transfer_leadership makes its target the leader";
const RESIGNS: &str = "after Node::resign, a leader continues as a follower";
const WITHOUT_QUORUM: &str = "without a quorum a node has no leader, and serves only stale data";
const REMOVES: &str = "Node::remove_member removes a member, which stops itself";

/// Several times what the leader needs to promote a learner that has caught up.
const PROMOTION_TIME: Duration = Duration::from_secs(1);

pub(super) async fn add(first: &Host, second: &Host, stays_learner: bool) -> Result<(), Violation> {
    let id = second.node.node_id();
    second.step(WAITS, check_waiting).await?;
    first.step(FINDS_NEWCOMER, |host| find_newcomer(host, id)).await?;
    first.step(ADDS, |host| add_second(host, id, stays_learner)).await?;
    second.step(ADDS, |host| async move { host.node.ready().await.map_err(failed("ready")) }).await?;
    if stays_learner {
        first.step(ADDS, |host| check_learner(host, id)).await?;
        second.step(PROMOTES, |host| promote(host, id)).await?;
    }
    first.step(ADDS, |host| check_voter(host, id)).await
}

async fn check_waiting(host: Host) -> StepResult {
    host.count("calls of Node::name");
    host.count("calls of Node::peer_addr");
    let node = &host.node;
    require(node.name() == SECOND, &format!("has the name \"{}\"", node.name()))?;
    require(node.peer_addr() == address(SECOND), &format!("listens on {}", node.peer_addr()))?;
    require(node.cluster_id() == ClusterId::NONE, &format!("belongs to the cluster {}", node.cluster_id()))?;
    require(node.health().ready.is_err() && !node.has_leader(), "is ready, or has a leader")
}

async fn find_newcomer(host: Host, id: NodeId) -> StepResult {
    host.count("calls of Node::newcomer_at");
    let node = &host.node;
    node.ready().await.map_err(failed("ready"))?;
    let (found, name) = node.newcomer_at(&[address(SECOND)]).await.map_err(failed("newcomer_at"))?;
    require(found == id && name == SECOND, &format!("finds \"{name}\" ({found}) instead of \"{SECOND}\" ({id})"))?;
    let absent = node.newcomer_at(&[address("absent")]).await;
    require(matches!(absent, Err(MemberError::Unreachable(_))), "does not report an unused address as unreachable")?;
    require(node.cluster().nodes.len() == 1, "has got another member")
}

async fn add_second(host: Host, id: NodeId, learner: bool) -> StepResult {
    host.count("calls of Node::add_member");
    let new = NewMember { name: SECOND.to_owned(), peer_addrs: vec![address(SECOND)], learner };
    require_id(host.node.add_member(new).await, id, "add_member")?;
    let view = host.node.read(Consistency::Linearizable).await.map_err(failed("read"))?;
    require(view.membership().members.contains_key(&id), "does not have the member that it has added")
}

async fn check_learner(host: Host, id: NodeId) -> StepResult {
    SimRuntime::sleep(PROMOTION_TIME).await;
    require(!is_voter(&host.node, id), "has promoted a member that is to stay a learner")?;
    require_conflict(host.node.transfer_leadership(Some(SECOND)).await, "a transfer to a learner")
}

async fn promote(host: Host, id: NodeId) -> StepResult {
    host.count("calls of Node::promote_member");
    require(host.node.metrics().is_learner, "is not a learner according to its metrics")?;
    require_id(host.node.promote_member(SECOND).await, id, "promote_member")?;
    let view = host.node.read(Consistency::Linearizable).await.map_err(failed("read"))?;
    require(view.membership().is_voter(id), "is not a voter after its promotion")
}

async fn check_voter(host: Host, id: NodeId) -> StepResult {
    host.reach(|node| is_voter(node, id), "does not promote the new member").await?;
    require_conflict(host.node.promote_member(SECOND).await, "the promotion of a voter")?;
    require_conflict(host.node.newcomer_at(&[address(SECOND)]).await, "a member as a newcomer")
}

/// Moves the leadership from the first node to the second, and back.
pub(super) async fn transfer_and_resign(first: &Host, second: &Host, rng: &mut SplitMix) -> Result<(), Violation> {
    let first_id = first.node.node_id();
    let second_id = second.node.node_id();
    let to = rng.chance(700).then(|| name_or_id(second, rng));
    let caller = if rng.chance(500) { first } else { second };
    let transfer = |host: Host| async move {
        require_id(host.node.transfer_leadership(to.as_deref()).await, second_id, "transfer_leadership")
    };
    caller.step(TRANSFERS, transfer).await?;
    let resign = |host: Host| async move {
        // The first node has the whole log once a read has confirmed the leader.
        host.node.read(Consistency::Linearizable).await.map_err(failed("read"))?;
        host.node.resign().await;
        let follows = |node: &Node<SimPlatform>| node.leadership().current().leader == Some(first_id);
        host.reach(follows, &format!("does not follow \"{FIRST}\"")).await?;
        host.node.ready().await.map_err(failed("ready"))
    };
    second.step(RESIGNS, resign).await
}

/// The other one of the two voters is down.
pub(super) async fn lose_quorum(first: &Host) -> Result<(), Violation> {
    let check = |host: Host| async move {
        let node = &host.node;
        // Contact counts for four election timeouts.
        SimRuntime::sleep(ELECTION_TIMEOUT_MAX * 5).await;
        require(!node.has_leader() && node.health().ready.is_err(), "has a leader, or is ready")?;
        require(node.health().live.is_ok(), "is not live")?;
        require(node.cluster().unreachable.len() == 1, "does not report the other member as unreachable")?;
        require(node.read(Consistency::Linearizable).await.is_err(), "serves a linearizable read")?;
        node.read(Consistency::Stale).await.map_err(failed("a stale read"))?;
        node.backup(Consistency::Stale).await.map(drop).map_err(failed("a stale backup"))
    };
    first.step(WITHOUT_QUORUM, check).await
}

/// Removes the second node, which may be the leader.
pub(super) async fn remove(first: &Host, second: &Host, rng: &mut SplitMix) -> Result<(), Violation> {
    let id = second.node.node_id();
    let who = name_or_id(second, rng);
    let force = rng.chance(500);
    second.step(REMOVES, |host| async move { host.node.ready().await.map_err(failed("ready")) }).await?;
    let remove = |host: Host| async move {
        host.count("calls of Node::remove_member");
        let node = &host.node;
        require_id(node.remove_member(&who, force).await, id, "remove_member")?;
        host.reach(|node| node.leadership().current().is_local, "does not lead as the last member").await?;
        let again = node.remove_member(&who, force).await;
        require(matches!(again, Err(MemberError::NotFound(_))), "still finds the member that it has removed")?;
        let last = node.remove_member(FIRST, force).await;
        require(matches!(last, Err(MemberError::WouldLoseQuorum(_))), "does not refuse to remove the last voter")
    };
    first.step(REMOVES, remove).await?;
    let stop = |host: Host| async move {
        host.count("calls of Node::stopped");
        require(matches!(host.node.stopped().await, Err(StopError::Removed(_))), "stops for another reason")?;
        require(matches!(host.node.stop().await, Err(StopError::Removed(_))), "does not return its failure from stop")
    };
    second.step(REMOVES, stop).await
}

fn name_or_id(host: &Host, rng: &mut SplitMix) -> String {
    if rng.chance(500) { host.node.name().to_owned() } else { host.node.node_id().to_string() }
}

fn require_conflict<T>(result: Result<T, MemberError>, request: &str) -> StepResult {
    match result {
        Err(MemberError::Conflict(_)) => Ok(()),
        Err(error) => Err(format!("rejects {request} with another error than a conflict: {error}")),
        Ok(_) => Err(format!("accepts {request}")),
    }
}
