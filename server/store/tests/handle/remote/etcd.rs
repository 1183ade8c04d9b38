//! The remote handle against etcd. `tests/compat/handle/run` installs etcd, and runs these tests.

use std::process::Command;

use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use quorate_store::{Error, Range, Store, Watch};

use super::etcd_cluster::{EtcdCluster, STREAMS_MAX, Shape};
use super::failover::Failover;
use super::faults::Network;
use super::{auth, tls};
use crate::conformance::Server;
use crate::examples::Process;
use crate::tasks::stop_releases_the_locks_of_tasks;
use crate::{LONG, assert_conforms, eventually, within};

#[tokio::test]
#[ignore = "needs etcd"]
async fn remote_handle_conforms() -> Result<(), Error> {
    let Some(etcd) = EtcdCluster::start(80, Shape::Three).await else { return Ok(()) };
    assert_conforms(&Store::connect(&etcd.urls).await?, Server::Etcd).await;
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn lost_messages_repeat_no_write_and_skip_no_event() -> Result<(), Error> {
    let Some(etcd) = EtcdCluster::start(81, Shape::Single).await else { return Ok(()) };
    Network::run(Server::Etcd, &etcd.urls[0]).await
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn client_leaves_a_black_hole_and_a_killed_member() -> Result<(), Error> {
    let Some(mut etcd) = EtcdCluster::start(82, Shape::Three).await else { return Ok(()) };
    let failover = Failover::new(&etcd.urls).await?;
    failover.make_black_hole();
    failover.assert_continues(Server::Etcd).await?;

    let failover = Failover::new(&etcd.urls).await?;
    etcd.kill(failover.current());
    failover.assert_continues(Server::Etcd).await
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn stop_of_a_client_releases_the_locks_of_its_tasks() -> Result<(), Error> {
    let Some(etcd) = EtcdCluster::start(83, Shape::Single).await else { return Ok(()) };
    stop_releases_the_locks_of_tasks(&Store::connect(&etcd.urls).await?, &Store::connect(&etcd.urls).await?).await
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn client_authenticates_and_renews_its_token() -> Result<(), Error> {
    let Some(etcd) = EtcdCluster::start(84, Shape::Single).await else { return Ok(()) };
    auth::run(&etcd.urls[0]).await
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn client_and_server_verify_their_certificates() -> Result<(), Error> {
    let Some(etcd) = EtcdCluster::start(85, Shape::SingleWithTls).await else { return Ok(()) };
    tls::run(&etcd.urls[0], etcd.certificates.as_ref().expect("it has TLS")).await
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn etcdctl_takes_part_in_an_election() -> Result<(), Error> {
    let Some(etcd) = EtcdCluster::start(86, Shape::Single).await else { return Ok(()) };
    let store = Store::connect(&etcd.urls).await?;
    let first = store.campaign("e", "handle", LONG).await?;
    let mut winners = store.observe("e");
    let mut next_winner = async || within(winners.try_next()).await.map(|it| it.expect("it has no end").value);
    assert_eq!(next_winner().await?, "handle");

    let etcdctl = etcd.etcdctl(&["elect", "e", "etcdctl"]);
    wait_for_count(&store, "e/", 2).await;
    assert_eq!(etcd.output(), "");
    first.unlock().await?;
    eventually(async || etcd.output().ends_with("\netcdctl\n")).await;
    assert_eq!(next_winner().await?, "etcdctl");

    let resign = async {
        wait_for_count(&store, "e/", 2).await;
        interrupt(&etcdctl);
    };
    let (last, ()) = within(async { tokio::join!(store.campaign("e", "again", LONG), resign) }).await;
    assert_eq!(next_winner().await?, "again");
    last?.unlock().await
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn etcdctl_and_the_handle_exclude_each_other() -> Result<(), Error> {
    let Some(etcd) = EtcdCluster::start(87, Shape::Single).await else { return Ok(()) };
    let store = Store::connect(&etcd.urls).await?;
    let lease = store.lease(LONG).await?;
    let first = lease.lock("l").await?;
    let etcdctl = etcd.etcdctl(&["lock", "l"]);
    wait_for_count(&store, "l/", 2).await;
    assert_eq!(etcd.output(), "");
    first.unlock().await?;
    eventually(async || etcd.output().starts_with("l/")).await;
    assert!(store.try_lock("l", LONG).await?.is_none());
    interrupt(&etcdctl);
    within(store.lock("l", LONG)).await?.unlock().await
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn watches_beyond_the_limit_of_a_connection_block_nothing() -> Result<(), Error> {
    let Some(etcd) = EtcdCluster::start(88, Shape::Single).await else { return Ok(()) };
    let store = Store::connect(&etcd.urls).await?;
    let before = store.revision().await?;
    let mut watches = Vec::from_iter((0..3 * STREAMS_MAX).map(|_| store.watch_after("a", before)));
    for _ in 0..2 {
        let revision = store.put("a", "").await?;
        let events = within(try_join_all(watches.iter_mut().map(Watch::next_event))).await?;
        assert!(events.iter().all(|event| event.revision() == revision));
    }
    Ok(())
}

async fn wait_for_count(store: &Store, prefix: &str, count: u64) {
    eventually(async || store.count(Range::prefix(prefix)).await.expect("it is read") == count).await;
}

/// etcdctl then releases its lock.
fn interrupt(etcdctl: &Process) {
    let status = Command::new("kill").args(["-INT", &etcdctl.0.id().to_string()]).status();
    assert!(status.expect("kill is installed").success());
}
