//! The activity `members`: after the run, a second cluster grows and shrinks through the handle.
//!
//! In the run itself only the simulator may add or remove a node, because its fault model counts them. Here only the
//! script stops nodes, so every call has exactly one correct result.

use std::sync::Arc;

use openraft_rt::AsyncRuntime;
use quorate::{InitialState, Node, StopError};
use quorate_check::history::Violation;
use quorate_kv::Kv;
use quorate_sim::platform::{Machine, SimPlatform, SimRuntime, World};
use quorate_sim::subject::CheckResult;
use quorate_store::{MemberError, NewMember, Store};

use super::{MEMBERS, instance};
use crate::applications::Activities;
use crate::applications::counters::Counters;
use crate::applications::host::{
    ELECTION_TIMEOUT_MAX, Host, StepResult, address, config, eventually, failed, finish, is_voter, require, require_id,
};

const ATTACHES: &str = "a running node has a handle";
const READY: &str = "Store::ready returns when the node has caught up";
const ADDS: &str = "Store::add_member adds a learner, which becomes a voter unless it is to stay one";
const PROMOTES: &str = "Store::promote_member makes a learner a voter";
const KEEPS_QUORUM: &str = "Store::remove_member leaves a reachable quorum";
const TRANSFERS: &str = "without a target, the leadership goes to a reachable voter";
const REMOVES: &str = "Store::remove_member removes a member, which stops itself";
const HANDS_OVER: &str = "a removed leader transfers the leadership, so that no election timeout passes";
const WITHOUT_QUORUM: &str = "without a quorum the handle serves only stale reads";

/// The names of the nodes, and of their machines.
const FIRST: &str = "first";
const SECOND: &str = "second";
const THIRD: &str = "third";
const KEY: &str = "key";
/// Written while the third node is down.
const MISSED_KEY: &str = "missed";

/// A node with its handle.
#[derive(Clone)]
struct Member {
    host: Host,
    store: Store,
}

pub(super) async fn check(activities: &Activities, world: &World) -> CheckResult {
    if !activities.has(&MEMBERS) {
        return CheckResult::default();
    }
    let machines = [FIRST, SECOND, THIRD].map(|name| world.machine(name));
    let counters = Arc::new(Counters::default());
    let result = play(&machines, &counters).await;
    finish(&machines, &counters, result).await
}

async fn play(machines: &[Machine; 3], counters: &Arc<Counters>) -> Result<(), Violation> {
    let boot = async |machine, name, initial_state| {
        Member::attach(Host::boot(machine, config(name, initial_state), Arc::new(Kv), counters).await?).await
    };
    let first = boot(&machines[0], FIRST, InitialState::New).await?;
    let second = boot(&machines[1], SECOND, InitialState::Existing).await?;
    let third = boot(&machines[2], THIRD, InitialState::Existing).await?;
    first.step(READY, |it| write_key(it, KEY)).await?;
    add_and_promote(&first, &second).await?;
    add(&first, &third, false).await?;
    let third_id = third.host.node.node_id();
    let is_promoted = move |node: &Node<SimPlatform>| is_voter(node, third_id);
    first.step(ADDS, |it| async move { it.host.reach(is_promoted, "does not promote the new member").await }).await?;

    third.host.machine.kill();
    first.step(KEEPS_QUORUM, refuse_removal).await?;
    let second_id = second.host.node.node_id();
    let transfer = |it: Member| async move {
        write_key(it.clone(), MISSED_KEY).await?;
        require_id(it.store.transfer_leadership(None).await, second_id, "transfer_leadership")
    };
    first.step(TRANSFERS, transfer).await?;
    let third = Member::attach(third.host.reboot().await?).await?;
    third.step(READY, |it| await_key(it, MISSED_KEY)).await?;
    remove_leader(&first, &second).await?;

    third.host.machine.kill();
    first.step(WITHOUT_QUORUM, read_without_quorum).await
}

impl Member {
    async fn attach(host: Host) -> Result<Self, Violation> {
        let attach = |host: Host| async move {
            let (store, background) = instance::attach(&host.node, None);
            drop(SimRuntime::spawn(background));
            Ok(store)
        };
        let store = host.step(ATTACHES, attach).await?;
        Ok(Self { host, store })
    }

    /// See [`Host::step`].
    async fn step<F>(&self, property: &'static str, step: impl FnOnce(Self) -> F) -> Result<(), Violation>
    where
        F: Future<Output = StepResult> + Send + 'static,
    {
        self.host.step(property, |_| step(self.clone())).await
    }
}

async fn write_key(it: Member, key: &'static str) -> StepResult {
    it.store.ready().await.map_err(failed("ready"))?;
    it.store.put(key, "value").await.map(drop).map_err(failed("put"))
}

async fn await_key(it: Member, key: &'static str) -> StepResult {
    it.store.ready().await.map_err(failed("ready"))?;
    has_key(&it.store, key).await
}

async fn has_key(store: &Store, key: &str) -> StepResult {
    let entry = store.stale().get(key).await.map_err(failed("a stale get"))?;
    require(entry.is_some(), "lacks a key that was written before it was ready")
}

async fn add(first: &Member, new: &Member, learner: bool) -> Result<(), Violation> {
    let id = new.host.node.node_id();
    let name = new.store.name();
    let member = NewMember { name: name.to_owned(), peer_addrs: vec![address(name)], learner };
    let add = |it: Member| async move {
        it.host.count("calls of Store::add_member");
        require_id(it.store.add_member(member).await, id, "add_member")
    };
    first.step(ADDS, add).await?;
    new.step(READY, |it| await_key(it, KEY)).await
}

async fn add_and_promote(first: &Member, second: &Member) -> Result<(), Violation> {
    add(first, second, true).await?;
    let promote = |it: Member| async move {
        let id = it.host.node.node_id();
        SimRuntime::sleep(ELECTION_TIMEOUT_MAX).await;
        require(!is_voter(&it.host.node, id), "is a voter, although it was to stay a learner")?;
        it.host.count("calls of Store::promote_member");
        require_id(it.store.promote_member(SECOND).await, id, "promote_member")?;
        it.store.revision().await.map_err(failed("revision"))?;
        require(is_voter(&it.host.node, id), "is not a voter after its promotion")
    };
    second.step(PROMOTES, promote).await
}

/// The third node is down, so the cluster cannot spare the second.
async fn refuse_removal(it: Member) -> StepResult {
    it.host.reach(|node| node.cluster().unreachable.len() == 1, "does not notice that a member is down").await?;
    match it.store.remove_member(SECOND).await {
        Err(MemberError::WouldLoseQuorum(_)) => Ok(()),
        Err(error) => Err(format!("refuses the removal for another reason: {error}")),
        Ok(_) => Err("removes one of the two voters that are up".to_owned()),
    }
}

async fn remove_leader(first: &Member, leader: &Member) -> Result<(), Violation> {
    let id = leader.host.node.node_id();
    let remove = |it: Member| async move {
        // A restarted node does not vote during a leader lease.
        SimRuntime::sleep(ELECTION_TIMEOUT_MAX).await;
        it.host.count("calls of Store::remove_member");
        require_id(it.store.remove_member(SECOND).await, id, "remove_member")
    };
    first.step(REMOVES, remove).await?;
    let follow = |it: Member| async move {
        let has_successor = || it.store.status().leader.is_some_and(|leader| leader != id);
        require(eventually(ELECTION_TIMEOUT_MAX, has_successor).await, "knows no new leader after a leader lease")
    };
    first.step(HANDS_OVER, follow).await?;
    let stop = |it: Member| async move {
        require(matches!(it.store.stopped().await, Err(StopError::Removed(_))), "stops for another reason")
    };
    leader.step(REMOVES, stop).await
}

async fn read_without_quorum(it: Member) -> StepResult {
    require(it.store.get(KEY).await.is_err(), "serves a linearizable read")?;
    has_key(&it.store, KEY).await
}
