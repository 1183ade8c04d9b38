//! Membership changes on real nodes in one process.

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream;
use openraft::async_runtime::watch::WatchReceiver;
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{
    Consistency, InitialState, MemberError, NewMember, Node, NodeConfig, StopError, WriteError, exit_code, restore,
};
use quorate_core::bootstrap::InitialCluster;
use quorate_core::{Context, NodeId, StateMachine, StateMut};
use tempfile::TempDir;

use crate::common::{TestNode, addrs, is_joint, run, until, voters, wait_for_voters, with};

/// Every command is an eight-byte key; its value counts how often it was applied.
struct Keys;

impl StateMachine for Keys {
    fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        let times = state.get(command).map_or(0, |value| value[0]) + 1;
        state.put(command.clone(), vec![times].into());
        Bytes::new()
    }
}

const TOKEN: &str = "members";

fn durable(dir: &TempDir, name: &str, addr: &str) -> NodeConfig {
    let mut config = NodeConfig::durable(name, dir.path().join(name)).listen(addr);
    config.reserve_bytes = 32 << 20;
    config.store.cache_bytes = 1 << 20;
    TOKEN.clone_into(&mut config.initial_cluster.token);
    config
}

fn joining(dir: &TempDir, name: &str, addr: &str, join: &[&String]) -> NodeConfig {
    with(durable(dir, name, addr), |config| config.join = join.iter().map(|addr| (*addr).clone()).collect())
}

fn list(names: &[&str], addrs: &[String]) -> InitialCluster {
    let members = names.iter().zip(addrs).map(|(name, addr)| ((*name).to_owned(), vec![addr.clone()])).collect();
    InitialCluster { token: TOKEN.to_owned(), members }
}

async fn start(config: NodeConfig) -> TestNode {
    Node::start(config, Keys).await.unwrap()
}

fn names(node: &TestNode) -> BTreeSet<String> {
    node.cluster().nodes.into_iter().map(|member| member.member.name).collect()
}

fn ids(nodes: &[&TestNode]) -> BTreeSet<NodeId> {
    nodes.iter().map(|node| node.node_id()).collect()
}

async fn assert_removed(node: &TestNode) {
    let error = Runtime::timeout(Duration::from_secs(20), node.stopped()).await.unwrap().unwrap_err();
    assert_matches!(error, StopError::Removed(_));
    assert_eq!(error.exit_code(), exit_code::NOT_A_MEMBER);
    assert!(error.to_string().contains("empty data directory"), "{error}");
    assert_eq!(node.stop().await, Err(error));
}

/// Writes continuously, and retries each key until it is acknowledged, even after an unknown outcome.
struct Writer {
    ends: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    task: tokio::task::JoinHandle<()>,
}

impl Writer {
    fn start(node: &TestNode) -> Self {
        let ends = Arc::new(AtomicBool::new(false));
        let written = Arc::new(AtomicU64::new(0));
        let node = node.clone();
        let stop = ends.clone();
        let count = written.clone();
        let task = tokio::spawn(async move {
            while !stop.load(Ordering::Relaxed) {
                let key = count.load(Ordering::Relaxed).to_be_bytes().to_vec();
                match node.write(key.into()).await {
                    Ok(_) => _ = count.fetch_add(1, Ordering::Relaxed),
                    Err(WriteError::NotApplied(_) | WriteError::Unknown(_)) => {}
                }
                Runtime::sleep(Duration::from_millis(1)).await;
            }
        });
        Self { ends, written, task }
    }

    /// Stops after a few more writes, and returns their total.
    async fn end(self) -> u64 {
        let before = self.written.load(Ordering::Relaxed);
        until("more writes", async || self.written.load(Ordering::Relaxed) > before + 20).await;
        self.ends.store(true, Ordering::Relaxed);
        self.task.await.unwrap();
        self.written.load(Ordering::Relaxed)
    }
}

/// Checks that every acknowledged key exists.
async fn has_all(node: &TestNode, written: u64) {
    let view = node.read(Consistency::Linearizable).await.unwrap();
    let missing: Vec<_> = (0..written).filter(|key| view.get(key.to_be_bytes()).unwrap().is_none()).collect();
    assert!(missing.is_empty(), "{missing:?} of {written}");
}

fn member(name: &str, addr: &str) -> NewMember {
    NewMember { name: name.to_owned(), peer_addrs: vec![addr.to_owned()], learner: false }
}

#[test]
fn cluster_grows_to_five_and_shrinks_to_three_under_writes() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(5);
        let one = start(durable(&dir, "n0", &addrs[0])).await;
        let writer = Writer::start(&one);
        // One node joins by itself, with only its second address valid; one is added.
        let join = [&addrs[4], &addrs[0]];
        let two = start(joining(&dir, "n1", &addrs[1], &join)).await;
        let existing = InitialState::Existing;
        let three = start(with(durable(&dir, "n2", &addrs[2]), |config| config.initial_state = existing)).await;
        assert!(three.health().ready.unwrap_err().contains("waits to be admitted"));
        // Any node accepts the request: this one may not even be a member yet.
        until("added", async || two.add_member(member("n2", &addrs[2])).await.is_ok()).await;
        wait_for_voters(&[&one, &two, &three]).await;
        // A second request conflicts with the existing member.
        assert_matches!(one.add_member(member("n2", &addrs[2])).await, Err(MemberError::Conflict(_)));

        let four = start(joining(&dir, "n3", &addrs[3], &[&addrs[1]])).await;
        let five = start(joining(&dir, "n4", &addrs[4], &[&addrs[2]])).await;
        wait_for_voters(&[&one, &two, &three, &four, &five]).await;

        // The leader removes itself first; then another member is removed by id.
        let all = [&one, &two, &three, &four, &five];
        let leader = one.leadership().current().leader.unwrap();
        let leader = *all.iter().find(|node| node.node_id() == leader).unwrap();
        let name = one.cluster().nodes.iter().find(|m| m.id == leader.node_id()).unwrap().member.name.clone();
        let removed_id = leader.remove_member(&name, false).await.unwrap();
        assert_eq!(removed_id, leader.node_id(), "the leader responds before it stops");
        assert_removed(leader).await;
        let mut left: Vec<_> = all.into_iter().filter(|node| node.node_id() != removed_id).collect();
        wait_for_voters(&left).await;
        // The writer uses the first node for as long as it is a member.
        let gone = left.pop().unwrap();
        let by = left.iter().copied().find(|node| node.node_id() != gone.node_id()).unwrap();
        until("removed", async || match by.remove_member(&gone.node_id().to_string(), false).await {
            Ok(_) | Err(MemberError::NotFound(_)) => true,
            Err(error) => panic!("{error}"),
        })
        .await;
        assert_removed(gone).await;
        wait_for_voters(&left).await;
        let written = if leader.node_id() == one.node_id() {
            writer.ends.store(true, Ordering::Relaxed);
            writer.task.await.unwrap();
            writer.written.load(Ordering::Relaxed)
        } else {
            writer.end().await
        };
        assert!(written > 0);
        for node in &left {
            has_all(node, written).await;
        }
        for node in left {
            node.stop().await.unwrap();
        }
    });
}

/// Nodes of an initial cluster, durable and voting.
async fn bootstrapped(dir: &TempDir, names: &[&str], addrs: &[String]) -> Vec<TestNode> {
    let mut nodes = Vec::new();
    for (name, addr) in names.iter().zip(addrs) {
        nodes.push(start(with(durable(dir, name, addr), |config| config.initial_cluster = list(names, addrs))).await);
    }
    wait_for_voters(&nodes.iter().collect::<Vec<_>>()).await;
    nodes
}

/// Moves the leader to the front.
async fn leader_first(mut nodes: Vec<TestNode>) -> Vec<TestNode> {
    until("a leader", async || nodes.iter().any(|node| node.leadership().current().is_local)).await;
    nodes.sort_by_key(|node| !node.leadership().current().is_local);
    nodes
}

fn name_of(node: &TestNode) -> String {
    let cluster = node.cluster();
    cluster.nodes.into_iter().find(|member| member.id == node.node_id()).unwrap().member.name
}

/// More is written during the snapshot transfer than the log retains for lagging followers. The receiver must be able
/// to continue from that snapshot, without another one.
#[test]
fn new_member_catches_up_from_one_snapshot_under_writes() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(2);
        let mut config =
            with(durable(&dir, "a", &addrs[0]), |config| config.initial_cluster = list(&["a"], &addrs[..1]));
        config.compaction.snapshot_every_entries = 20;
        config.compaction.keep_entries = 2;
        let one = start(config).await;
        wait_for_voters(&[&one]).await;
        for number in 0..60_u64 {
            let key = |part: u64| [(1 << 32 | number << 16 | part).to_be_bytes().as_slice(), &[0; 5_000]].concat();
            let writes = (0..100).map(|part| one.write(key(part).into()));
            assert!(join_all(writes).await.iter().all(Result::is_ok));
        }
        let writers: Vec<Writer> = (0..4).map(|_| Writer::start(&one)).collect();
        // Otherwise an early snapshot could be followed by so many bytes that the receiver takes its own.
        let applied = one.store().applied();
        until("a snapshot of all large values", async || one.store().durable() >= applied).await;
        let other = start(joining(&dir, "b", &addrs[1], &[&addrs[0]])).await;
        // The receiver takes no snapshot of its own.
        let snapshot = || other.raft().metrics().borrow_watched().snapshot.as_ref().map(|id| id.index);
        until("a snapshot", async || snapshot().is_some()).await;
        let first = snapshot();
        wait_for_voters(&[&one, &other]).await;
        for writer in writers {
            let written = writer.end().await;
            has_all(&other, written).await;
        }
        assert_eq!(snapshot(), first, "the receiver needed a second snapshot");
        one.stop().await.unwrap();
        other.stop().await.unwrap();
    });
}

#[test]
fn node_removed_while_down_reports_removal_at_every_start() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(3);
        let names = ["a", "b", "c"];
        let mut nodes = bootstrapped(&dir, &names, &addrs).await;
        nodes[0].write(7_u64.to_be_bytes().to_vec().into()).await.unwrap();
        let down = nodes.pop().unwrap();
        down.stop().await.unwrap();
        nodes[1].remove_member("c", false).await.unwrap();
        wait_for_voters(&[&nodes[0], &nodes[1]]).await;
        let term = nodes[0].cluster().term;
        for _ in 0..2 {
            assert_removed(
                &start(with(durable(&dir, "c", &addrs[2]), |config| config.initial_cluster = list(&names, &addrs)))
                    .await,
            )
            .await;
        }
        assert_eq!(nodes[0].cluster().term, term, "it has not disturbed the cluster");

        // With an empty directory it is a new node. Its name is listed but not a member's, so it joins.
        std::fs::remove_dir_all(dir.path().join("c")).unwrap();
        let again =
            start(with(durable(&dir, "c", &addrs[2]), |config| config.initial_cluster = list(&names, &addrs))).await;
        wait_for_voters(&[&nodes[0], &nodes[1], &again]).await;
        assert!(again.node_id() != down.node_id());
        has_all(&again, 0).await;
        // With its data, the node stays in its cluster, whatever `join` says.
        again.stop().await.unwrap();
        let again = start(joining(&dir, "c", &addrs[2], &[&addrs[0]])).await;
        wait_for_voters(&[&nodes[0], &nodes[1], &again]).await;

        // A member that loses its disk is not admitted under its name.
        again.stop().await.unwrap();
        std::fs::remove_dir_all(dir.path().join("c")).unwrap();
        let wiped = [
            with(durable(&dir, "c", &addrs[2]), |config| config.initial_cluster = list(&names, &addrs)),
            joining(&dir, "c", &addrs[2], &[&addrs[1]]),
        ];
        for config in wiped {
            let node = start(config).await;
            let error = Runtime::timeout(Duration::from_secs(20), node.stopped()).await.unwrap().unwrap_err();
            assert_matches!(error, StopError::Bootstrap(_));
            assert_eq!(error.exit_code(), exit_code::NOT_A_MEMBER);
            let _ = node.stop().await;
        }
        assert_eq!(voters(&nodes[0]).len(), 3);
        for node in nodes {
            node.stop().await.unwrap();
        }
    });
}

#[test]
fn joint_configuration_is_completed_after_a_leader_crash() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(4);
        let nodes = leader_first(bootstrapped(&dir, &["a", "b", "c", "d"], &addrs).await).await;
        let leader = &nodes[0];
        let other = &nodes[1];
        let gone = nodes[3].node_id();
        // From the joint configuration on, any node that can be elected has the change in its log.
        let mut metrics = other.raft().server_metrics();
        let joint = metrics.wait_until(|m| m.membership_config.membership().get_joint_config().len() > 1);
        let gone = gone.to_string();
        let change = leader.remove_member(&gone, true);
        tokio::select! {
            biased;
            joint = joint => drop(joint.unwrap()),
            done = change => panic!("both steps are done: {done:?}"),
        }
        // The old leader commits nothing more.
        let _ = leader.raft().shutdown().await;
        let expected = ids(&[leader, other, &nodes[2]]);
        let left = [other, &nodes[2]];
        until("the end of the joint configuration", async || {
            left.iter().all(|node| !is_joint(node) && voters(node) == expected)
        })
        .await;
        assert_removed(&nodes[3]).await;
        for node in &nodes {
            let _ = node.stop().await;
        }
    });
}

#[test]
fn all_addresses_change_at_once() {
    run(async {
        let dir = TempDir::new().unwrap();
        let names = ["a", "b", "c"];
        let old = addrs(4);
        let new = addrs(4);
        let mut nodes = bootstrapped(&dir, &names, &old).await;
        nodes.push(start(joining(&dir, "d", &old[3], &[&old[0]])).await);
        wait_for_voters(&nodes.iter().collect::<Vec<_>>()).await;
        let before = ids(&nodes.iter().collect::<Vec<_>>());
        for node in nodes.drain(..) {
            node.stop().await.unwrap();
        }
        for (name, addr) in names.iter().zip(&new) {
            nodes.push(
                start(with(durable(&dir, name, addr), |config| config.initial_cluster = list(&names, &new))).await,
            );
        }
        // This node is on no list: it contacts another member, and reports its address.
        nodes.push(start(joining(&dir, "d", &new[3], &[&new[1]])).await);
        let nodes: Vec<_> = nodes.iter().collect();
        assert_eq!(ids(&nodes), before);
        until("the new addresses", async || {
            let known_addrs = |node: &TestNode| {
                let addrs = node.cluster().nodes.into_iter().flat_map(|member| member.member.peer_addrs);
                addrs.collect::<BTreeSet<_>>()
            };
            nodes.iter().all(|node| known_addrs(node) == new.iter().cloned().collect())
        })
        .await;
        wait_for_voters(&nodes).await;
        nodes[3].write(1_u64.to_be_bytes().to_vec().into()).await.unwrap();
        for node in nodes {
            node.stop().await.unwrap();
        }
    });
}

fn in_memory(name: &str, addr: &str, list: &InitialCluster) -> NodeConfig {
    with(NodeConfig::in_memory(name).listen(addr), |config| config.initial_cluster = list.clone())
}

/// Three in-memory nodes, the leader first.
async fn three_in_memory(list: &InitialCluster) -> Vec<TestNode> {
    let mut nodes = Vec::new();
    for (name, addrs) in &list.members {
        nodes.push(start(in_memory(name, &addrs[0], list)).await);
    }
    wait_for_voters(&nodes.iter().collect::<Vec<_>>()).await;
    leader_first(nodes).await
}

#[test]
fn a_node_in_memory_that_restarts_is_replaced() {
    run(async {
        let list = list(&["a", "b", "c"], &addrs(3));
        let mut nodes = three_in_memory(&list).await;
        let writer = Writer::start(&nodes[1]);
        // A follower, then a leader.
        for index in [2, 0] {
            nodes = leader_first(nodes).await;
            // The writer's own node stays.
            let index = if nodes[index].node_id() == nodes[1].node_id() { 1 } else { index };
            let victim = nodes.remove(index);
            let name = name_of(&victim);
            let old = victim.node_id();
            let _ = victim.raft().shutdown().await;
            let _ = victim.stop().await;
            let again = start(in_memory(&name, &list.members[&name][0], &list)).await;
            assert!(again.health().ready.is_err(), "not before it has caught up");
            nodes.push(again);
            let all: Vec<_> = nodes.iter().collect();
            wait_for_voters(&all).await;
            assert!(!ids(&all).contains(&old) && names(&nodes[0]).len() == 3);
        }
        until("some are written", async || writer.written.load(Ordering::Relaxed) > 20).await;
        writer.ends.store(true, Ordering::Relaxed);
        writer.task.await.unwrap();
        let written = writer.written.load(Ordering::Relaxed);
        for node in &nodes {
            has_all(node, written).await;
        }
        for node in nodes {
            node.stop().await.unwrap();
        }
    });
}

#[test]
fn lost_in_memory_majority_is_not_replaced() {
    run(async {
        let list = list(&["a", "b", "c"], &addrs(3));
        let mut nodes = three_in_memory(&list).await;
        nodes[0].write(1_u64.to_be_bytes().to_vec().into()).await.unwrap();
        let survivor = nodes.remove(1);
        survivor.read(Consistency::Linearizable).await.unwrap();
        let mut restarted = Vec::new();
        for node in nodes {
            let name = name_of(&node);
            let _ = node.raft().shutdown().await;
            let _ = node.stop().await;
            restarted.push(start(in_memory(&name, &list.members[&name][0], &list)).await);
        }
        // Long enough for elections, and for a wrongful bootstrap.
        Runtime::sleep(Duration::from_secs(4)).await;
        let three = voters(&survivor);
        assert!(three.len() == 3 && three.contains(&survivor.node_id()));
        for node in &restarted {
            assert!(node.health().ready.is_err());
            assert!(node.store().applied().is_none() && voters(node).is_empty(), "there is no second cluster");
            assert!(!three.contains(&node.node_id()));
        }
        let key = 1_u64.to_be_bytes();
        assert!(
            survivor.read(Consistency::Stale).await.unwrap().get(key).unwrap().is_some(),
            "what is left is not lost"
        );
        // The survivor's data can seed a new cluster.
        let mut backup = survivor.backup(Consistency::Stale).await.unwrap();
        let parts: Vec<_> = std::iter::from_fn(|| backup.next_bytes().unwrap()).map(Ok).collect();
        let dir = TempDir::new().unwrap();
        let config = durable(&dir, "d", &addrs(1)[0]);
        restore(&config, stream::iter(parts)).await.unwrap();
        let restored = start(config).await;
        has_all(&restored, 0).await;
        assert!(restored.read(Consistency::Stale).await.unwrap().get(key).unwrap().is_some());
        restored.stop().await.unwrap();
        for node in restarted.into_iter().chain([survivor]) {
            let _ = node.stop().await;
        }
    });
}

#[test]
fn quorum_losing_and_concurrent_member_changes_are_rejected() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(5);
        let nodes = leader_first(bootstrapped(&dir, &["a", "b", "c"], &addrs).await).await;
        let names: Vec<_> = nodes.iter().map(name_of).collect();
        let [leader, follower, third] = &nodes[..] else { panic!("three") };
        third.stop().await.unwrap();
        until("noticed", async || {
            matches!(follower.remove_member(&names[1], false).await, Err(MemberError::WouldLoseQuorum(_)))
        })
        .await;
        let nobody = follower.remove_member("nobody", true).await;
        assert_matches!(&nobody, Err(MemberError::NotFound(text)) if text.contains("nobody"));
        let unreachable = leader.add_member(member("x", &addrs[3])).await;
        assert_matches!(unreachable, Err(MemberError::Unreachable(_)));
        // The lost member can be removed.
        leader.remove_member(&names[2], false).await.unwrap();
        wait_for_voters(&[leader, follower]).await;

        let waiting = |name: &str, addr: &str| {
            with(durable(&dir, name, addr), |config| config.initial_state = InitialState::Existing)
        };
        let x = start(waiting("x", &addrs[3])).await;
        let y = start(waiting("y", &addrs[4])).await;
        // The address was just unreachable, so the next dial waits for a backoff.
        until("a name conflict", async || {
            matches!(leader.add_member(member("z", &addrs[3])).await, Err(MemberError::Conflict(_)))
        })
        .await;
        // Without the follower nothing commits, so the first change is still in flight when the second arrives.
        follower.raft().shutdown().await.unwrap();
        let first = member("x", &addrs[3]);
        let second = member("y", &addrs[4]);
        let (first, second) = tokio::join!(leader.add_member(first), leader.add_member(second));
        assert!(first.is_err());
        assert_matches!(&second, Err(MemberError::Conflict(text)) if text.contains("in progress"));
        for node in [x, y].iter().chain(&nodes) {
            let _ = node.stop().await;
        }
    });
}

#[test]
fn learner_can_take_leadership_only_after_promotion() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(3);
        let one = start(durable(&dir, "a", &addrs[0])).await;
        let last = one.remove_member("a", true).await;
        assert_matches!(last, Err(MemberError::WouldLoseQuorum(_)));
        let waiting = with(durable(&dir, "b", &addrs[1]), |config| config.initial_state = InitialState::Existing);
        let two = start(waiting).await;
        one.add_member(NewMember { learner: true, ..member("b", &addrs[1]) }).await.unwrap();
        one.write(0_u64.to_be_bytes().to_vec().into()).await.unwrap();
        until("caught up", async || two.store().applied() == one.store().applied()).await;
        Runtime::sleep(Duration::from_secs(1)).await;
        assert_eq!(voters(&one), ids(&[&one]));
        assert!(two.health().ready.is_ok(), "a permanent learner is ready");
        assert_matches!(one.transfer_leadership(Some("b")).await, Err(MemberError::Conflict(_)));
        assert_matches!(one.transfer_leadership(None).await, Err(MemberError::Unreachable(_)));
        has_all(&two, 1).await;
        until("promoted", async || match two.promote_member("b").await {
            Ok(id) => id == two.node_id(),
            Err(MemberError::Conflict(_)) => false,
            Err(error) => panic!("{error}"),
        })
        .await;
        wait_for_voters(&[&one, &two]).await;
        let again = two.promote_member("b").await;
        assert_matches!(again, Err(MemberError::Conflict(_)));

        let writer = Writer::start(&one);
        assert_eq!(one.transfer_leadership(Some("b")).await, Ok(two.node_id()));
        assert_eq!(one.transfer_leadership(Some("b")).await, Ok(two.node_id()), "it leads already");
        assert_eq!(one.transfer_leadership(None).await, Ok(one.node_id()));
        let written = writer.end().await;
        has_all(&two, written).await;
        // After a restart the node is still a member, whatever `join` says.
        two.stop().await.unwrap();
        let two = start(joining(&dir, "b", &addrs[1], &[&addrs[2]])).await;
        wait_for_voters(&[&one, &two]).await;
        for node in [one, two] {
            node.stop().await.unwrap();
        }
    });
}

#[test]
fn leadership_is_not_transferred_to_a_member_being_removed() {
    run(async {
        let dir = TempDir::new().unwrap();
        let addrs = addrs(3);
        let nodes = leader_first(bootstrapped(&dir, &["a", "b", "c"], &addrs).await).await;
        let [leader, successor, third] = &nodes[..] else { panic!("three") };
        // By id: a name is resolved first, and then either request could start first.
        let term = leader.leadership().current().term;
        let id = successor.node_id().to_string();
        let (gone, led) = tokio::join!(leader.remove_member(&id, false), leader.transfer_leadership(Some(&id)));
        assert_eq!(gone, Ok(successor.node_id()));
        assert_matches!(led, Err(MemberError::NotFound(_)));
        let now = leader.leadership().current();
        assert!(now.is_local && now.term == term, "{now:?}");
        wait_for_voters(&[leader, third]).await;
        assert_removed(successor).await;
        for node in [leader, third] {
            node.stop().await.unwrap();
        }
    });
}
