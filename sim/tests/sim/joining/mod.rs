//! A fourth node joins with an id that `MemberAdd` has reserved, and the leader crashes meanwhile. The seed selects the
//! stage, whether the node is a learner, and whether power is lost: 16 consecutive seeds cover every combination.

mod strangers;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use http_body_util::BodyExt;
use openraft_rt::AsyncRuntime;
use quorate::{Consistency, InitialState, Node, NodeConfig};
use quorate_kv::{Kv, MemberRegistry};
use quorate_sim::platform::{Machine, SimPlatform, SimRuntime, World, WorldConfig, global_now, run, start};
use quorate_sim::{SplitMix, Trace};
use serde_json::{Value, json};
use tower::ServiceExt;

/// The index of the joining node. The nodes before it bootstrap the cluster.
const NEW: usize = 3;
/// A run that takes longer is stuck.
const RUN_NS_MAX: u64 = 60_000_000_000;

const LIST: &str = "cluster/member/list";

/// The stages of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum JoinStage {
    Reserved,
    Named,
    Member,
    Joined,
}

#[test]
fn a_node_gets_its_reserved_id_whenever_the_leader_dies() {
    for seed in 0..16 {
        run(seed, move || join(seed));
    }
}

#[test]
fn member_removed_while_joining_stays_removed() {
    for seed in 0..16 {
        run(seed, move || cancel(seed));
    }
}

/// The node joins, is promoted if it is a learner, and is removed.
async fn join(seed: u64) {
    let (mut fixture, id) = JoinFixture::start(seed).await;
    fixture.restart(fixture.leader().await).await;
    let has_joined = |members: &[Value]| {
        let is_expected = |it: &&Value| it["ID"] == id && (it["isLearner"] == true) == is_learner(seed);
        let member = members.iter().find(is_expected).filter(|_| members.len() == NEW + 1);
        member.unwrap_or_else(|| panic!("seed {seed}: {id} was reserved: {members:?}"))["name"] == name(NEW)
    };
    fixture.until_all_list(has_joined).await;
    if is_learner(seed) {
        let is_rejected = |response: &Value| response["error"] == "etcdserver: rpc not supported for learner";
        fixture.until(NEW, LIST, json!({}), is_rejected).await;
        fixture.until(NEW, "maintenance/status", json!({}), |status| status["isLearner"] == true).await;
        fixture.until(0, "cluster/member/promote", json!({ "ID": id }), is_ok).await;
    }
    fixture.restart(NEW).await;
    fixture.until(NEW, LIST, json!({}), |list| list["header"]["member_id"] == id).await;
    fixture.remove(&id).await;
}

/// A client removes the member while its node joins.
async fn cancel(seed: u64) {
    let (mut fixture, id) = JoinFixture::start(seed).await;
    fixture.remove(&id).await;
}

/// A process, and its JSON gateway.
#[derive(Clone)]
struct Gateway {
    node: Node<SimPlatform>,
    router: axum::Router,
}

struct JoinFixture {
    seed: u64,
    world: World,
    machines: Vec<Machine>,
    gateways: Vec<Gateway>,
}

impl JoinFixture {
    /// Starts the initial members.
    async fn bootstrap(seed: u64) -> Self {
        let world = World::new(WorldConfig {
            seed,
            disk: Default::default(),
            link: Default::default(),
            trace: Trace::default(),
        });
        let machines: Vec<_> = (0..=NEW).map(|index| world.machine(&name(index))).collect();
        let mut gateways = Vec::new();
        for (index, machine) in machines.iter().enumerate().take(NEW) {
            gateways.push(boot(machine, index).await);
        }
        Self { seed, world, machines, gateways }
    }

    /// Reserves an id, starts the node, and returns at the stage that the seed selects.
    async fn start(seed: u64) -> (Self, Value) {
        let mut fixture = Self::bootstrap(seed).await;
        fixture.until_all_list(|members| members.len() == NEW).await;
        let add = json!({ "peerURLs": [format!("http://{}", addr(NEW))], "isLearner": is_learner(seed) });
        let id = fixture.send(0, "cluster/member/add", &add).await["member"]["ID"].take();
        assert!(id.is_string(), "seed {seed}: no id was reserved");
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
    async fn remove(&mut self, id: &Value) {
        let is_gone = |response: &Value| is_ok(response) || response["error"] == "etcdserver: member not found";
        self.until(0, "cluster/member/remove", json!({ "ID": id }), is_gone).await;
        self.restart(self.leader().await).await;
        self.until_all_list(|members| members.len() == NEW && members.iter().all(|member| member["ID"] != *id)).await;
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

    async fn until_all_list(&self, predicate: impl Fn(&[Value]) -> bool) {
        for index in 0..NEW {
            let holds = |list: &Value| list["members"].as_array().is_some_and(|members| predicate(members));
            self.until(index, LIST, json!({ "linearizable": true }), holds).await;
        }
    }

    async fn until(&self, index: usize, path: &str, request: Value, predicate: impl Fn(&Value) -> bool) {
        loop {
            match self.send(index, path, &request).await {
                response if predicate(&response) => return,
                response => self.wait(50, &format!("{} still responds to {path} with {response}", name(index))).await,
            }
        }
    }

    async fn send(&self, index: usize, path: &str, request: &Value) -> Value {
        let request = Request::post(format!("/v3/{path}")).body(Body::from(request.to_string())).expect("it is valid");
        let router = self.gateways[index].router.clone();
        let response = self.machines[index].spawn(async move {
            let body = router.oneshot(request).await.expect("the router does not fail").into_body();
            serde_json::from_slice(&body.collect().await.expect("it is complete").to_bytes()).expect("it is JSON")
        });
        response.expect("it runs").await.expect("nobody kills it meanwhile")
    }

    async fn wait(&self, ms: u64, why: &str) {
        assert!(global_now() < RUN_NS_MAX, "seed {}: {why}", self.seed);
        SimRuntime::sleep(Duration::from_millis(ms)).await;
    }
}

impl Drop for JoinFixture {
    fn drop(&mut self) {
        for machine in &self.machines {
            machine.kill();
        }
    }
}

async fn boot(machine: &Machine, index: usize) -> Gateway {
    boot_with(machine, config(index)).await
}

/// The settings that `etcdctl member add` prints.
fn config(index: usize) -> NodeConfig {
    let mut config = NodeConfig::durable(name(index), "/data").listen(addr(index)).advertise(addr(index));
    config.initial_cluster.members = (0..NEW).chain([index]).map(|index| (name(index), vec![addr(index)])).collect();
    config.initial_state = if index == NEW { InitialState::Existing } else { InitialState::New };
    // Small, since a simulated disk is in memory.
    config.reserve_bytes = 1 << 20;
    config.log.options.segment_bytes = 64 << 10;
    config.command_bytes_max = 64 << 10;
    config.transport.append_bytes_max = 64 << 10;
    config.transport.stream_bytes_max = 256 << 10;
    config
}

async fn boot_with(machine: &Machine, config: NodeConfig) -> Gateway {
    let process = machine.boot(|platform| async move {
        let node = start(platform, config, Arc::new(Kv)).await.expect("its disk is intact");
        drop(SimRuntime::spawn(quorate_store::api::admit_reserved(node.clone())));
        Gateway { router: quorate_store::api::etcd(node.clone()), node }
    });
    process.await.expect("nobody kills it meanwhile")
}

fn is_ok(response: &Value) -> bool {
    response["error"].is_null()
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
