//! Names that are looked up slowly, have addresses at which no node answers, or stand for several nodes.

use super::memory::{DEAD, Name};
use super::*;
use crate::transport::names::Names;

const QUICK: Duration = Duration::ZERO;

async fn who(pair: &Pair, node: Option<NodeId>, name: &str) -> Result<(), CallError> {
    let target = Target { node, addrs: vec![name.to_owned()] };
    pair.peers.call(&target, &bootstrap("x"), SECONDS).await.map(drop)
}

#[test]
fn an_address_that_answers_is_found_beside_one_that_does_not() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        pair.net.name("both:1", Name(QUICK, vec![DEAD, "b:1"]));
        let begun = std::time::Instant::now();
        who(&pair, Some(SERVER), "both:1").await.expect("one of them works");
        assert!(begun.elapsed() < Duration::from_millis(900), "it did not wait for the dead one to time out");
    });
}

#[test]
fn a_name_that_stands_for_others_too_reaches_the_one_that_is_meant() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        let config = TransportConfig::default();
        let platform = TestPlatform(pair.net.clone());
        let other = Server::start(&platform, "c:1", identity(3, CLUSTER), config, TestService::new()).await.unwrap();
        pair.net.name("all:1", Name(QUICK, vec!["c:1", "b:1"]));
        who(&pair, Some(SERVER), "all:1").await.expect("it is there");
        assert!(pair.peers.peer_identity(SERVER).is_some());
        drop(other);
    });
}

#[test]
fn whoever_is_of_no_use_is_asked_last() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        let (config, blank) = (TransportConfig::default(), TestService::new());
        let platform = TestPlatform(pair.net.clone());
        let _other = Server::start(&platform, "c:1", identity(3, CLUSTER), config, blank.clone()).await.unwrap();
        pair.net.name("all:1", Name(QUICK, vec!["c:1", "b:1"]));
        let target = Target { node: None, addrs: vec!["all:1".to_owned()] };
        who(&pair, None, "all:1").await.expect("a node answers");
        assert_eq!((blank.hellos.lock().unwrap().len(), pair.service.hellos.lock().unwrap().len()), (1, 0));
        pair.peers.try_elsewhere(&target);
        who(&pair, None, "all:1").await.expect("the other one answers");
        assert_eq!((blank.hellos.lock().unwrap().len(), pair.service.hellos.lock().unwrap().len()), (1, 1));
    });
}

#[test]
fn a_slow_look_up_goes_on_and_the_last_good_answer_is_kept() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        // Longer than connecting may take.
        let (connect, takes) = (Duration::from_secs(1), Duration::from_millis(1_500));
        pair.net.name("slow:1", Name(takes, vec!["b:1"]));
        while who(&pair, Some(SERVER), "slow:1").await.is_err() {
            TokioRuntime::sleep(Duration::from_millis(10)).await;
        }
        for broken in [Name(takes, vec!["b:1"]), Name(QUICK, vec![])] {
            pair.net.name("slow:1", broken);
            pair.net.cut_all();
            let begun = std::time::Instant::now();
            while who(&pair, Some(SERVER), "slow:1").await.is_err() {}
            assert!(begun.elapsed() < connect, "the last good answer will do");
        }
    });
}

#[test]
fn a_stuck_look_up_does_not_delay_a_caller_once_dns_has_recovered() {
    run(async {
        let net = MemoryNet::new();
        let names = Names::new(TestPlatform(net.clone()));
        net.name("slow:1", Name(10 * SECONDS, vec!["b:1"]));
        let mut found = Box::pin(names.look_up("slow:1"));
        assert!(TokioRuntime::timeout(Duration::from_millis(500), &mut found).await.is_err());
        net.name("slow:1", Name(QUICK, vec!["b:1"]));
        let found = TokioRuntime::timeout(SECONDS, found).await.expect("another look-up has begun");
        assert_eq!(found, Ok(vec!["b:1".to_owned()]));
    });
}

#[test]
fn a_late_result_does_not_replace_that_of_a_later_look_up() {
    run(async {
        let (net, takes) = (MemoryNet::new(), Duration::from_secs(3));
        let names = Names::new(TestPlatform(net.clone()));
        net.name("moved:1", Name(takes, vec!["old:1"]));
        assert!(TokioRuntime::timeout(Duration::from_millis(50), names.look_up("moved:1")).await.is_err());
        net.name("moved:1", Name(QUICK, vec!["new:1"]));
        let new = vec!["new:1".to_owned()];
        assert_eq!(names.look_up("moved:1").await, Ok(new.clone()));
        TokioRuntime::sleep(takes).await;
        assert_eq!(names.last_good("moved:1"), Some(new));
    });
}

#[test]
fn an_unknown_name_is_named() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        pair.net.name("typo:1", Name(QUICK, vec![]));
        let error = who(&pair, None, "typo:1").await.expect_err("no node has it").to_string();
        assert!(error.contains("typo:1") && error.contains("no such host"), "{error}");
    });
}
