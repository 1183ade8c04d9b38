//! Names that resolve slowly, to dead addresses, or to several nodes.

use super::memory::{DEAD, FakeDnsEntry};
use super::*;
use crate::platform::Runtime;
use crate::transport::resolver::Resolver;

const QUICK: Duration = Duration::ZERO;

async fn call_by_name(pair: &Pair, node: Option<NodeId>, name: &str) -> Result<(), CallError> {
    let target = PeerTarget { node, addrs: vec![name.to_owned()] };
    pair.peers.call(&target, &bootstrap("x"), SECONDS).await.map(drop)
}

#[test]
fn dead_address_does_not_delay_a_live_one() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        pair.net.name("both:1", FakeDnsEntry(QUICK, vec![DEAD, "b:1"]));
        let started = std::time::Instant::now();
        call_by_name(&pair, Some(SERVER), "both:1").await.expect("one of them works");
        assert!(started.elapsed() < Duration::from_millis(900), "it did not wait for the dead one to time out");
    });
}

#[test]
fn name_of_several_nodes_reaches_the_expected_node() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        let config = TransportConfig::default();
        let platform = pair.net.platform();
        let other =
            PeerServer::start(&platform, "c:1", identity(3, CLUSTER), config, TestService::new()).await.unwrap();
        pair.net.name("all:1", FakeDnsEntry(QUICK, vec!["c:1", "b:1"]));
        call_by_name(&pair, Some(SERVER), "all:1").await.expect("it is there");
        assert!(pair.peers.peer_identity(SERVER).is_some());
        drop(other);
    });
}

#[test]
fn avoided_address_is_dialled_last() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        let config = TransportConfig::default();
        let other = TestService::new();
        let platform = pair.net.platform();
        let _other = PeerServer::start(&platform, "c:1", identity(3, CLUSTER), config, other.clone()).await.unwrap();
        pair.net.name("all:1", FakeDnsEntry(QUICK, vec!["c:1", "b:1"]));
        let target = PeerTarget { node: None, addrs: vec!["all:1".to_owned()] };
        call_by_name(&pair, None, "all:1").await.expect("a node responds");
        assert_eq!((other.hellos.lock().unwrap().len(), pair.service.hellos.lock().unwrap().len()), (1, 0));
        pair.peers.avoid_last_addr(&target);
        call_by_name(&pair, None, "all:1").await.expect("the other node responds");
        assert_eq!((other.hellos.lock().unwrap().len(), pair.service.hellos.lock().unwrap().len()), (1, 1));
    });
}

#[test]
fn slow_lookup_continues_and_its_result_is_cached() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        // Longer than the connect timeout.
        let connect = Duration::from_secs(1);
        let takes = Duration::from_millis(1_500);
        pair.net.name("slow:1", FakeDnsEntry(takes, vec!["b:1"]));
        while call_by_name(&pair, Some(SERVER), "slow:1").await.is_err() {
            Runtime::sleep(Duration::from_millis(10)).await;
        }
        for broken in [FakeDnsEntry(takes, vec!["b:1"]), FakeDnsEntry(QUICK, vec![])] {
            pair.net.name("slow:1", broken);
            pair.net.cut_all();
            let started = std::time::Instant::now();
            while call_by_name(&pair, Some(SERVER), "slow:1").await.is_err() {}
            assert!(started.elapsed() < connect, "the cached addresses are used");
        }
    });
}

#[test]
fn stuck_lookup_does_not_delay_callers_after_dns_recovers() {
    run(async {
        let net = MemoryNet::new();
        let names = Resolver::new(net.platform());
        net.name("slow:1", FakeDnsEntry(10 * SECONDS, vec!["b:1"]));
        let mut found = Box::pin(names.resolve("slow:1"));
        assert!(Runtime::timeout(Duration::from_millis(500), &mut found).await.is_err());
        net.name("slow:1", FakeDnsEntry(QUICK, vec!["b:1"]));
        let found = Runtime::timeout(SECONDS, found).await.expect("another lookup has started");
        assert_eq!(found, Ok(vec!["b:1".to_owned()]));
    });
}

#[test]
fn late_result_does_not_replace_a_newer_lookup() {
    run(async {
        let net = MemoryNet::new();
        let takes = Duration::from_secs(3);
        let names = Resolver::new(net.platform());
        net.name("moved:1", FakeDnsEntry(takes, vec!["old:1"]));
        assert!(Runtime::timeout(Duration::from_millis(50), names.resolve("moved:1")).await.is_err());
        net.name("moved:1", FakeDnsEntry(QUICK, vec!["new:1"]));
        let new = vec!["new:1".to_owned()];
        assert_eq!(names.resolve("moved:1").await, Ok(new.clone()));
        Runtime::sleep(takes).await;
        assert_eq!(names.cached("moved:1"), Some(new));
    });
}

#[test]
fn lookup_error_contains_the_name() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        pair.net.name("typo:1", FakeDnsEntry(QUICK, vec![]));
        let error = call_by_name(&pair, None, "typo:1").await.expect_err("no node has it").to_string();
        assert!(error.contains("typo:1") && error.contains("no such host"), "{error}");
    });
}
