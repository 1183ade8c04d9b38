//! Honest clients that ask for more than a node has memory for.

use std::time::Duration;

use quorate_store::{Error, Store};
use tokio::task::JoinSet;

use super::proxy::Proxy;
use super::quorate::{builder, single};
use crate::LONG;

/// More calls than a node with the lowest memory limit accepts at once.
const CALLS: usize = 9_000;

#[tokio::test]
#[ignore = "sends thousands of requests"]
async fn burst_waits_on_its_connection() -> Result<(), Error> {
    let node = single(builder().memory_limit_mib(256)).await;
    let proxy = Proxy::start(&node.api_urls()[0]).await;
    // The node, the proxy and the client share one thread.
    let client = Store::connect([&proxy.url]).failover_timeout(LONG).await?;
    let connected_at = proxy.last_accepted();
    let mut puts = JoinSet::new();
    for _ in 0..CALLS {
        let client = client.clone();
        puts.spawn(async move { client.put("a", "").await });
    }
    for put in puts.join_all().await {
        put?;
    }
    assert_eq!(node.get("a").await?.expect("it exists").version, CALLS as u64);
    assert_eq!(proxy.last_accepted(), connected_at, "the client has reconnected");
    Ok(())
}

#[tokio::test]
#[ignore = "opens thousands of watches"]
async fn node_that_is_full_of_watches_renews_leases_and_lets_a_watch_wait() -> Result<(), Error> {
    let node = single(builder().memory_limit_mib(256)).await;
    let client = Store::connect(node.api_urls()).await?;
    let lease = client.grant_lease(LONG).await?;
    let before = client.put("a", "").await? - 1;
    let mut watches = Vec::new();
    let mut waiting = loop {
        assert!(watches.len() < CALLS, "the node is never full");
        let mut watch = client.watch_after("a", before);
        let Some(event) = client.timeout(Duration::from_secs(1), watch.next_event()).await else { break watch };
        event?;
        watches.push(watch);
    };
    client.renew_lease(lease.id).await?;
    watches.clear();
    waiting.next_event().await.map(drop)
}
