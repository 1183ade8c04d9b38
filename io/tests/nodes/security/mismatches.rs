//! Two nodes with different security settings: they interoperate, or both explain why not.

use quorate::inside::tls::{Certificate, date};
use quorate::{Node, NodeConfig, PeerMode};
use tempfile::TempDir;

use super::files::short_lived;
use super::pki::{Ca, bundle};
use super::{cluster, fails_with, start, stop, token};
use crate::common::{Pairs, run, until};
use crate::logged;

fn two() -> (NodeConfig, NodeConfig) {
    let mut configs = NodeConfig::local_cluster(2).unwrap();
    (configs.remove(0), configs.remove(0))
}

async fn wait_for_unready_reason(node: &Node, text: &str) {
    let why = || node.health().ready.unwrap_err();
    for _ in 0..600 {
        if why().contains(text) {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    panic!("{}\nnever had {text:?}", why());
}

#[test]
fn both_peers_explain_a_security_mismatch() {
    logged::capture();
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ours");
    let other = Ca::new(dir.path(), "theirs");
    let plain = |config: NodeConfig| config;
    let tls = |config: NodeConfig| config.peer_tls(ca.node("any"));
    let foreign = |config: NodeConfig| config.peer_tls(other.node("any"));
    let secret = |config: NodeConfig| config.peer_token(token(0));
    let wrong = |config: NodeConfig| config.peer_token(token(1));
    let migrating = |config: NodeConfig| tls(secret(config)).peer_mode(PeerMode::Accept);
    type Settings<'a> = &'a dyn Fn(NodeConfig) -> NodeConfig;
    // Each case has the error on either node, and the log line of the rejecting node.
    let cases: [(Settings<'_>, Settings<'_>, [&str; 3]); 6] = [
        (&tls, &plain, ["does not speak TLS", "requires TLS", "has no peer certificate"]),
        (&tls, &foreign, ["another CA than those in", "theirs.pem", "does not trust its CA"]),
        (&secret, &plain, ["the dialled one has none", "requires the peer token", "the dialled one has none"]),
        (&secret, &wrong, ["different peer tokens"; 3]),
        (&secret, &tls, ["requires TLS", "does not speak TLS", "requires TLS"]),
        (&migrating, &plain, ["the dialled one has none", "requires the peer token", "requires the peer token"]),
    ];
    run(async {
        for (first, second, [first_says, second_says, line]) in cases {
            let before = logged::in_this_test(line).len();
            let configs = two();
            let nodes = vec![start(first(configs.0)).await, start(second(configs.1)).await];
            wait_for_unready_reason(&nodes[0], first_says).await;
            wait_for_unready_reason(&nodes[1], second_says).await;
            until(line, async || logged::in_this_test(line).len() > before).await;
            stop(nodes).await;
        }
    });
}

#[test]
fn adjacent_token_to_tls_migration_steps_interoperate() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let at = |config: NodeConfig, step: Option<PeerMode>| match step {
        None => config.peer_token(token(0)),
        Some(PeerMode::Require) => config.peer_tls(ca.node("any")),
        Some(mode) => config.peer_token(token(0)).peer_tls(ca.node("any")).peer_mode(mode),
    };
    run(async {
        for steps in [None, Some(PeerMode::Accept), Some(PeerMode::Prefer), Some(PeerMode::Require)].windows(2) {
            let configs = two();
            stop(cluster([at(configs.0, steps[0]), at(configs.1, steps[1])]).await).await;
        }
    });
}

#[test]
fn peer_of_an_expired_ca_is_rejected_in_both_directions() {
    logged::capture();
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let old = Ca::new(dir.path(), "old");
    // The same CA with a date in the past. Only the second node has this version.
    let expired = old.reissued(&dir.path().join("expired.pem"), |it| it.not_after = rcgen::date_time_ymd(2002, 3, 4));
    let first = old.node("n1").trust(bundle(&dir.path().join("first.pem"), &[&ca.path, &old.path]));
    let second = ca.node("n2").trust(bundle(&dir.path().join("second.pem"), &[&ca.path, &expired]));
    let why =
        format!("is signed by CN=old in {}, which expired on 2002-03-04", dir.path().join("second.pem").display());
    run(async {
        let rejected = Node::start(two().0.peer_tls(old.node("n1").trust(&expired)), Pairs).await;
        fails_with(rejected.map(drop), &["the certificate is signed by CN=old", "which expired on"]);

        let configs = two();
        let nodes = vec![start(configs.0.peer_tls(first)).await, start(configs.1.peer_tls(second)).await];
        wait_for_unready_reason(&nodes[1], &format!("its certificate {why}")).await;
        until("the rejection", async || {
            !logged::in_this_test(&format!("peer address: its certificate {why}")).is_empty()
        })
        .await;
        stop(nodes).await;
    });
}

#[test]
fn expired_certificate_is_rejected_with_its_date() {
    logged::capture();
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    run(async {
        let configs = two();
        let files = short_lived(&ca, "n1", 4);
        let certificate = Certificate::read(&files.cert).unwrap().remove(0);
        let expired = start(configs.0.peer_tls(files.clone())).await;
        until("it has expired", async || certificate.check_time().is_err()).await;
        let nodes = vec![expired, start(configs.1.peer_tls(ca.node("n2"))).await];
        let when = format!("expired on {}", date(certificate.not_after));
        wait_for_unready_reason(
            &nodes[0],
            &format!("it rejected the certificate in {}: it {when}", files.cert.display()),
        )
        .await;
        wait_for_unready_reason(&nodes[1], &format!("its certificate {when}")).await;
        until("the rejection", async || {
            !logged::in_this_test(&format!("peer address: its certificate {when}")).is_empty()
        })
        .await;
        until("its own error", async || logged::count_all(&format!("{} {when}", files.cert.display())) == 1).await;

        // After renewal the node is accepted without a restart.
        let renewed = ca.node("n1");
        std::fs::copy(&renewed.cert, &files.cert).unwrap();
        std::fs::copy(&renewed.key, &files.key).unwrap();
        nodes[0].ready().await.unwrap();
        stop(nodes).await;
    });
}
