//! The activity `cluster`: status, readiness, cluster time, members and leadership.
//!
//! Here the application adds, promotes and removes only a node that does not exist: only the simulator's operator knows
//! which nodes the cluster can spare. The activity [`members`](super::members) makes changes that succeed.

use openraft_rt::AsyncRuntime;
use quorate_sim::platform::SimRuntime;
use quorate_store::{Error, MemberError, NewMember, NodeId, Reason};

use super::actor::{Actor, require};
use super::data::OTHER_KEY;
use crate::applications::goals;

const STATUS: &str = "the handle reports its own node, and a leader that was elected";
const READY: &str = "Store::ready returns when the node is a member and has caught up, or stops";
const STOPPED: &str = "Store::stopped completes only when the node stops";
const MEMBERS: &str = "the handle changes no membership for a node that does not exist";
const TRANSFERS: &str = "Store::transfer_leadership returns a node that was elected";
const TIME: &str = "Store::cluster_time lies between the times of the writes before and after it";

const ABSENT: &str = "absent";

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    await_ready(actor).await;
    check_status(actor);
    if actor.chance(300) {
        drop(read_time(actor).await);
    }
    // A run without faults requires that the leader is stable.
    if actor.is_final || !actor.has_faults_ahead() || actor.records().plan.maintenance().is_some() {
        return Ok(());
    }
    if actor.chance(500) {
        transfer_leadership(actor).await;
    } else {
        change_absent_member(actor).await;
    }
    Ok(())
}

pub(super) async fn await_stop(actor: Actor) {
    actor.count("calls of Store::stopped");
    // Not a task of the handle, which would be dropped first.
    drop(SimRuntime::spawn(async move {
        drop(actor.store.stopped().await);
        let is_ending = actor.process.node.is_ending();
        actor.ensure(STOPPED, is_ending, || format!("it completes on {}, which continues", actor.store.name()));
    }));
}

async fn await_ready(actor: &Actor) {
    let call = actor.begin("calls of Store::ready", "");
    match actor.must(READY, call.to_string(), actor.store.ready()).await {
        Ok(()) => {
            let has_joined = !actor.store.status().nodes.is_empty();
            actor.ensure(READY, has_joined, || format!("{call} returns before the node knows any member"));
            let applied_index = actor.applied_index();
            actor.defer(&call, READY, move |call, timeline, _| {
                let committed_index = call.steps(timeline)[0].index;
                require(applied_index >= committed_index, || {
                    format!("it returns at the index {applied_index}, but {committed_index} was committed before")
                })
            });
        }
        Err(error) => {
            let is_ending = actor.process.node.is_ending();
            actor.ensure(READY, is_ending, || format!("{call} fails, although the node continues: {error}"));
        }
    }
}

fn check_status(actor: &Actor) {
    let node = &actor.process.node;
    actor.count("calls of Store::name");
    let name = actor.store.name();
    actor.ensure(STATUS, name == node.name(), || format!("the handle of {} is named {name}", node.name()));
    actor.count("calls of Store::is_remote");
    actor.ensure(STATUS, !actor.store.is_remote(), || format!("the handle of {name} claims to be remote"));
    actor.count("calls of Store::health");
    let is_same = actor.store.health() == node.health();
    actor.ensure(STATUS, is_same, || format!("the handle of {name} reports another health than its node"));
    let call = actor.begin("calls of Store::status", "");
    let status = actor.store.status();
    actor.ensure(STATUS, status.node_id == node.node_id(), || format!("{call} is that of node {}", status.node_id));
    let Some(leader) = status.leader else { return };
    let term = status.term;
    actor.defer(&call, STATUS, move |_, _, log| {
        let was_elected = log.cluster.leaders.range(..=term).any(|(_, (id, _))| *id == leader.0);
        require(was_elected, || format!("it names node {leader}, which has led in no term up to {term}"))
    });
}

async fn read_time(actor: &Actor) -> Result<(), Error> {
    let mut call = actor.begin("calls of Store::cluster_time", "");
    let time = actor.succeed(&mut call, actor.store.cluster_time()).await?;
    let revision = actor.put(&OTHER_KEY.into()).await?.cast_signed();
    actor.defer(&call, TIME, move |call, timeline, _| {
        let before = &call.steps(timeline)[0];
        require(time >= before.context.time, || format!("it returns {time:?} after {:?}", before.context.time))?;
        // The time that no write has recorded is lost with its leader.
        let write = timeline.steps.iter().find(|step| step.state.mvcc.revision >= revision);
        let earlier = write.filter(|write| write.term == before.term && write.context.time < time);
        earlier.map_or(Ok(()), |write| Err(format!("it returns {time:?} before {:?}", write.context.time)))
    });
    Ok(())
}

async fn transfer_leadership(actor: &Actor) {
    let voters: Vec<_> = actor.store.status().nodes.into_iter().filter(|member| member.voter).collect();
    let wanted = (!voters.is_empty() && actor.chance(700)).then(|| actor.one_of(&voters).id);
    let to = wanted.map(|id| id.to_string());
    let call = actor.begin("calls of Store::transfer_leadership", to.as_deref().unwrap_or("any voter"));
    let term = actor.store.status().term;
    let Ok(leader) = actor.store.transfer_leadership(to.as_deref()).await else { return };
    actor.count(goals::TRANSFERS);
    // Another voter than the requested one may win the election.
    actor.defer(&call, TRANSFERS, move |_, _, log| {
        let was_elected = log.cluster.leaders.range(term..).any(|(_, (id, _))| *id == leader.0);
        require(was_elected, || format!("it returns node {leader}, which has led in no term from {term} on"))
    });
}

async fn change_absent_member(actor: &Actor) {
    let store = &actor.store;
    let member = |name: &str| NewMember {
        name: name.to_owned(),
        peer_addrs: vec![format!("{ABSENT}:2380")],
        learner: actor.chance(500),
    };
    let (call, result): (_, Result<NodeId, MemberError>) = match actor.below(4) {
        0 => (actor.begin("calls of Store::add_member", ABSENT), store.add_member(member(ABSENT)).await),
        1 => (actor.begin("calls of Store::remove_member", ABSENT), store.remove_member(ABSENT).await),
        2 => (actor.begin("calls of Store::promote_member", ABSENT), store.promote_member(ABSENT).await),
        _ => {
            let call = actor.begin("calls of Store::add_member", "an empty name");
            let result = store.add_member(member("")).await;
            let is_invalid = matches!(result, Err(MemberError::NotApplied(Reason::Invalid(_))));
            actor.ensure(MEMBERS, is_invalid, || format!("{call} is not rejected as invalid"));
            (call, result)
        }
    };
    actor.ensure(MEMBERS, result.is_err(), || format!("{call} succeeds"));
}
