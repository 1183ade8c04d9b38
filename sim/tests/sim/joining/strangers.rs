//! A cluster with users and an unprotected peer port, and machines that nobody has added. Members crash while they
//! agree on the cluster's secret, and again while the strangers try to get in.

use std::time::Duration;

use quorate::inside::transport::{LocalIdentity, PeerClient, PeerTarget, SharedIdentity};
use quorate::inside::{DynPlatform, Platform};
use quorate::{ClusterId, LogId, NewMember, NodeId, TransportConfig};
use quorate_core::cluster_secret::ClusterSecret;
use quorate_core::process::Process;
use quorate_core::wire::secret::SecretRequest;
use quorate_core::wire::{Request, Response};
use quorate_sim::SplitMix;
use quorate_sim::platform::{Machine, SimPlatform, run};
use serde_json::json;

use super::{JoinFixture, NEW, addr, boot_with, config, is_ok, name};

#[test]
fn only_a_node_that_an_operator_adds_gets_into_a_cluster_with_users() {
    for seed in 0..24 {
        run(seed, move || keep_out(seed));
    }
}

async fn keep_out(seed: u64) {
    let mut rng = SplitMix::labelled(seed, "strangers");
    let mut fixture = JoinFixture::bootstrap(seed).await;
    // The leader makes its offer within a tenth of a second.
    fixture.leader().await;
    fixture.wait(rng.below(120), "").await;
    fixture.restart(rng.below(NEW as u64) as usize).await;
    fixture.enable_authentication().await;
    while !fixture.gateways.iter().all(|gateway| gateway.node.has_enforced_secret()) {
        fixture.wait(50, "the members do not agree on a secret").await;
    }

    let mut joining = config(NEW).join((0..NEW).map(addr));
    joining.initial_cluster.members.clear();
    fixture.gateways.push(boot_with(&fixture.machines[NEW], joining).await);
    let impostor = fixture.world.machine("impostor");
    for _ in 0..2 {
        fixture.restart(rng.below(NEW as u64) as usize).await;
        for index in 0..NEW {
            let member = &fixture.gateways[(index + 1) % NEW].node;
            let is_served = impersonate(&impostor, member.cluster_id(), member.node_id(), addr(index)).await;
            assert!(!is_served, "seed {seed}: {} serves a machine that only claims to be a member", name(index));
        }
    }
    let stranger = fixture.gateways[NEW].node.clone();
    while !stranger.health().ready.is_err_and(|why| why.contains("member add")) {
        assert_eq!(stranger.cluster_id(), ClusterId::NONE, "seed {seed}: a node without a credential has joined");
        fixture.wait(50, "the node is not told how to join").await;
    }

    let planted = plant_secret(&impostor, fixture.gateways[0].node.cluster_id(), stranger.node_id()).await;

    // The impostor has shut no member out, and the new member can prove itself to each of them.
    while stranger.cluster_id() == ClusterId::NONE {
        let node = fixture.gateways[0].node.clone();
        let new = NewMember { name: name(NEW), peer_addrs: vec![addr(NEW)], learner: false };
        let added = fixture.machines[0].spawn(async move { node.add_member(new).await }).expect("it runs").await;
        fixture.wait(50, &format!("the node is not added: {added:?}")).await;
    }
    let target = PeerTarget { node: None, addrs: vec![addr(NEW)] };
    let read = async move { planted.call(&target, &Request::ReadIndex, Duration::from_secs(5)).await };
    let response = impostor.spawn(read).expect("it runs").await.expect("nobody kills it meanwhile");
    assert!(response.is_err(), "seed {seed}: a connection from before the admission is served: {response:?}");
    impostor.kill();
    fixture.restart(NEW).await;
    while !fixture.gateways.iter().all(|it| it.node.health().ready.is_ok() && it.node.membership().members.len() == 4) {
        fixture.wait(50, "not all four members are ready").await;
    }
}

/// Whether the node at `addr` responds to a machine that claims to be a later start of a member.
async fn impersonate(machine: &Machine, cluster_id: ClusterId, node_id: NodeId, addr: String) -> bool {
    let attempt = machine.boot(move |platform| async move {
        let mut is_served = false;
        // A process outside consensus, as in a rebuild, and one that would replace the member's.
        let later = Process { boot_epoch: 1_000, run: 1, term: 1_000, ..Process::default() };
        for process in [Process::default(), later] {
            let peers = client(&platform, cluster_id, node_id, process);
            let target = PeerTarget { node: None, addrs: vec![addr.clone()] };
            is_served |= peers.call(&target, &Request::ReadIndex, Duration::from_secs(5)).await.is_ok();
        }
        is_served
    });
    let is_served = attempt.await.expect("nobody kills it meanwhile");
    machine.kill();
    is_served
}

/// Offers the waiting node a secret of the impostor's choice, and stays connected to it as a member.
async fn plant_secret(machine: &Machine, cluster_id: ClusterId, waiting: NodeId) -> PeerClient {
    let planted = machine.boot(move |platform| async move {
        let peers = client(&platform, cluster_id, NodeId(1), Process::default());
        let offer = ClusterSecret { cluster: cluster_id.0, key: vec![1; 32], is_enforced: true };
        let request = SecretRequest { node: waiting.0, offer: Some(offer), term: None };
        let target = PeerTarget { node: None, addrs: vec![addr(NEW)] };
        let response = peers.call(&target, &Request::Bootstrap(request.into_ping()), Duration::from_secs(5)).await;
        assert!(matches!(response, Ok(Response::Bootstrap(_))), "it cannot know its cluster yet: {response:?}");
        peers
    });
    planted.await.expect("nobody kills it meanwhile")
}

/// A client that has no keys.
fn client(platform: &SimPlatform, cluster_id: ClusterId, node_id: NodeId, process: Process) -> PeerClient {
    // With an older membership, it would only be told that it was removed.
    let membership = Some(LogId::new(1_000, 1_000_000));
    let identity = LocalIdentity { cluster_id, node_id, process, name: String::new(), membership };
    let platform = DynPlatform::new(platform.disk().clone(), platform.net().clone());
    PeerClient::new(platform, SharedIdentity::new(identity), TransportConfig::default())
}

impl JoinFixture {
    async fn enable_authentication(&self) {
        let root = json!({ "name": "root", "options": { "no_password": true } });
        let exists = |response: &_| is_ok(response) || response["error"] == "etcdserver: user name already exists";
        self.until(0, "auth/user/add", root, exists).await;
        self.until(0, "auth/user/grant", json!({ "user": "root", "role": "root" }), is_ok).await;
        let is_enabled = |response: &_| is_ok(response) || response["error"] == "etcdserver: user name is empty";
        self.until(0, "auth/enable", json!({}), is_enabled).await;
    }
}
