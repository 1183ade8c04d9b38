//! A fourth node joins with an id that `MemberAdd` has reserved, and the leader crashes meanwhile. The seed selects the
//! stage, whether the node is a learner, and whether power is lost: 16 consecutive seeds cover every combination.

use std::sync::Arc;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::{Consistency, InitialState, NodeConfig};
use quorate_kv::{Kv, MemberRegistry};
use quorate_server::Budgets;
use quorate_sim::platform::{Machine, SimRuntime, World, WorldConfig, global_now, run, start};
use quorate_sim::{SplitMix, Trace};

use super::client;
use super::gateway::GatewayClient;
use super::op::{MemberListing, Op, Outcome};

/// The index of the joining node. The nodes before it bootstrap the cluster.
const NEW: usize = 3;
/// A run that takes longer is stuck.
const RUN_NS_MAX: u64 = 60_000_000_000;

/// The stages of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum JoinStage {
    Reserved,
    Named,
    Member,
    Joined,
}

/// The node joins, is promoted if it is a learner, and is removed.
///
/// # Panics
/// If that does not happen, or the node ever has another id.
pub fn join(seed: u64) {
    run(seed, move || async move {
        let (mut fixture, id) = JoinFixture::start(seed).await;
        fixture.restart(fixture.leader().await).await;
        let has_joined = |list: &MemberListing| {
            let member =
                list.member(id).filter(|it| it.is_learner == is_learner(seed) && list.members.len() == NEW + 1);
            member.unwrap_or_else(|| panic!("seed {seed}: {id} was reserved: {list:?}")).name == name(NEW)
        };
        fixture.until_all_list(has_joined).await;
        if is_learner(seed) {
            fixture.until(0, Op::Promote(id), |outcome| matches!(outcome, Outcome::Done(_))).await;
        }
        fixture.restart(NEW).await;
        fixture.until(NEW, Op::List, |outcome| matches!(outcome, Outcome::Listed(list) if list.own_id == id)).await;
        fixture.remove(id).await;
    });
}

/// A client removes the member while its node joins.
///
/// # Panics
/// If the node remains a member.
pub fn cancel(seed: u64) {
    run(seed, move || async move {
        let (mut fixture, id) = JoinFixture::start(seed).await;
        fixture.remove(id).await;
    });
}

struct JoinFixture {
    seed: u64,
    machines: Vec<Machine>,
    gateways: Vec<GatewayClient>,
}

impl JoinFixture {
    /// Reserves an id, starts the node, and returns at the stage that the seed selects.
    async fn start(seed: u64) -> (Self, u64) {
        let (disk, link) = Default::default();
        let world = World::new(WorldConfig { seed, disk, link, trace: Trace::default() });
        let machines: Vec<_> = (0..=NEW).map(|index| world.machine(&name(index))).collect();
        let mut gateways = Vec::new();
        for (index, machine) in machines.iter().enumerate().take(NEW) {
            gateways.push(boot(machine, index).await);
        }
        let mut fixture = Self { seed, machines, gateways };
        fixture.until_all_list(|list| list.members.len() == NEW).await;
        let add = Op::Add { url: format!("http://{}", addr(NEW)), is_learner: is_learner(seed) };
        let Outcome::Added(id) = fixture.send(0, add).await else { panic!("seed {seed}: no id was reserved") };
        fixture.gateways.push(boot(&fixture.machines[NEW], NEW).await);
        let stage = [JoinStage::Reserved, JoinStage::Named, JoinStage::Member, JoinStage::Joined][seed as usize % 4];
        while fixture.stage().await < Some(stage) {
            fixture.wait(1, &format!("the join does not get to {stage:?}")).await;
        }
        (fixture, id)
    }

    /// The stage according to the leader's applied state.
    async fn stage(&self) -> Option<JoinStage> {
        let leader = self.leader().await;
        let node = self.gateways[leader].node.clone();
        let query = async move {
            let view = node.read(Consistency::Stale).await.ok()?;
            Some(match view.query(|state| MemberRegistry::read(state)).ok()?.seats.first()? {
                slot if slot.is_taken => JoinStage::Joined,
                _ if view.membership().members.len() > NEW => JoinStage::Member,
                slot if slot.node != 0 => JoinStage::Named,
                _ => JoinStage::Reserved,
            })
        };
        self.machines[leader].spawn(query)?.await.ok()?
    }

    /// Removes the member, and crashes the leader as soon as the client has the response.
    async fn remove(&mut self, id: u64) {
        let is_gone = |outcome: &Outcome| match outcome {
            Outcome::Rejected(why) => why == "member not found",
            other => matches!(other, Outcome::Done(_)),
        };
        self.until(0, Op::Remove(id), is_gone).await;
        self.restart(self.leader().await).await;
        self.until_all_list(|list| list.members.len() == NEW && list.member(id).is_none()).await;
        // A member list omits the node of a canceled slot.
        while self.gateways[self.leader().await].node.cluster().nodes.len() > NEW {
            self.wait(50, "the node is still a member").await;
        }
    }

    async fn restart(&mut self, index: usize) {
        let mut rng = SplitMix::labelled(self.seed, "restart");
        SimRuntime::sleep(Duration::from_micros(rng.skewed(1, 10_000))).await;
        let machine = &self.machines[index];
        if self.seed & 8 == 0 {
            machine.kill()
        } else {
            machine.power_loss()
        }
        SimRuntime::sleep(Duration::from_millis(rng.skewed(10, 3_000))).await;
        self.gateways[index] = boot(machine, index).await;
    }

    async fn leader(&self) -> usize {
        loop {
            match self.gateways[..NEW].iter().position(|gateway| gateway.node.leadership().current().is_local) {
                Some(leader) => return leader,
                None => self.wait(10, "there is no leader").await,
            }
        }
    }

    async fn until_all_list(&self, predicate: impl Fn(&MemberListing) -> bool) {
        for index in 0..NEW {
            self.until(index, Op::List, |outcome| matches!(outcome, Outcome::Listed(list) if predicate(list))).await;
        }
    }

    async fn until(&self, index: usize, op: Op, predicate: impl Fn(&Outcome) -> bool) {
        loop {
            match self.send(index, op.clone()).await {
                outcome if predicate(&outcome) => return,
                outcome => self.wait(50, &format!("{} still responds to {op} with {outcome}", name(index))).await,
            }
        }
    }

    async fn send(&self, index: usize, op: Op) -> Outcome {
        let request = self.machines[index].spawn(client::execute(self.gateways[index].clone(), op));
        request.expect("it runs").await.expect("nobody kills it meanwhile").outcome
    }

    async fn wait(&self, ms: u64, why: &str) {
        assert!(global_now() < RUN_NS_MAX, "seed {}: {why}", self.seed);
        SimRuntime::sleep(Duration::from_millis(ms)).await;
    }
}

impl Drop for JoinFixture {
    fn drop(&mut self) {
        self.machines.iter().for_each(Machine::kill);
    }
}

/// Starts a node with the settings that `etcdctl member add` prints.
async fn boot(machine: &Machine, index: usize) -> GatewayClient {
    let mut config = NodeConfig::durable(name(index), "/data").listen(addr(index)).advertise(addr(index));
    config.initial_cluster.members = (0..NEW).chain([index]).map(|index| (name(index), vec![addr(index)])).collect();
    config.initial_state = if index == NEW { InitialState::Existing } else { InitialState::New };
    // Small, since a simulated disk is in memory.
    (config.reserve_bytes, config.log.options.segment_bytes) = (1 << 20, 64 << 10);
    (config.command_bytes_max, config.transport.append_bytes_max) = (64 << 10, 64 << 10);
    config.transport.stream_bytes_max = 256 << 10;
    let process = machine.boot(|platform| async move {
        let gateway = GatewayClient::new(
            start(platform, config, Arc::new(Kv)).await.expect("its disk is intact"),
            Budgets::default(),
        );
        gateway.start_leader_tasks();
        gateway
    });
    process.await.expect("nobody kills it meanwhile")
}

fn is_learner(seed: u64) -> bool {
    seed & 4 != 0
}

fn name(index: usize) -> String {
    format!("n{}", index + 1)
}

fn addr(index: usize) -> String {
    format!("{}:2380", name(index))
}
