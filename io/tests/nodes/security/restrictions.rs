//! Revocation lists, allowed names, and peers that dial with a second certificate.

use std::fs;

use quorate::inside::tls::{ClientCerts, ClientTls, ServerTls, check};
use quorate::{Node, NodeConfig, TlsFiles};
use rcgen::ExtendedKeyUsagePurpose::ServerAuth;
use tempfile::TempDir;

use super::files::handshake;
use super::pki::{Ca, bundle, list_of_version_1};
use super::{addr_of, cluster, fails_with, hello, hello_with_files, joiner_hello, start, stop};
use crate::common::{Pairs, run, until};
use crate::logged;

/// The listener's verdict on a client with these files.
async fn verdict(listener: &ServerTls, ca: &Ca, own: &TlsFiles) -> Result<(), String> {
    let client = ClientTls::load(Some(&ca.path), Some((&own.cert, &own.key)), &[]).unwrap();
    handshake(listener, &client, "127.0.0.1").await.0
}

#[test]
fn revocation_lists_are_read_in_every_format() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let good = ca.client("good");
    let bad = ca.client("bad");
    let list = ca.revocation_list(&[&bad.cert]);
    let empty = ca.revocation_list(&[]);
    let formats = [
        list.der().to_vec(),
        list_of_version_1(list.der()),
        [&empty.der()[..], &list.der()[..], b"\n"].concat(),
        format!("A comment\n{}{}", empty.pem().unwrap(), list.pem().unwrap()).into_bytes(),
        format!("\u{feff}{}{}", list.pem().unwrap(), empty.pem().unwrap()).into_bytes(),
        Ca::new(dir.path(), "other").revocation_list(&[&bad.cert]).der().to_vec(),
    ];
    run(async {
        for (number, bytes) in formats.into_iter().enumerate() {
            let path = dir.path().join(format!("{number}.crl"));
            fs::write(&path, bytes).unwrap();
            let listener = ServerTls::load(&ca.node("n1").revoke(path), ClientCerts::Required, &[]).unwrap();
            assert_eq!(verdict(&listener, &ca, &good).await, Ok(()), "{number}");
            fails_with(verdict(&listener, &ca, &bad).await, &["is revoked", &format!("{number}.crl")]);
        }
    });
}

#[test]
fn revocation_applies_to_intermediate_cas_and_pinned_certificates() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let intermediate = Ca::with(dir.path(), "intermediate", Some(&ca), |_| {});
    let below = intermediate.client("below");
    bundle(&below.cert, &[&below.cert, &intermediate.path]);
    let pinned = Ca::new(dir.path(), "other").client("pinned");
    let trusted = bundle(&dir.path().join("trusted"), &[&ca.path, &pinned.cert]);
    let crl = dir.path().join("crl");
    fs::write(&crl, ca.revocation_list(&[&intermediate.path, &pinned.cert]).der()).unwrap();
    let listener = ServerTls::load(&ca.node("n1").trust(trusted).revoke(crl), ClientCerts::Optional, &[]).unwrap();
    run(async {
        fails_with(verdict(&listener, &ca, &below).await, &["intermediate CA that is revoked"]);
        fails_with(verdict(&listener, &ca, &pinned).await, &["is revoked"]);
    });
}

#[test]
fn revocation_applies_to_a_trusted_intermediate_ca_but_not_to_a_namesake_of_its_serial() {
    let dir = TempDir::new().unwrap();
    let with_serial = |name, parent| Ca::with(dir.path(), name, parent, |it| it.serial_number = Some(1.into()));
    let root = with_serial("root", None);
    let other_root = with_serial("other-root", None);
    let revoked = with_serial("revoked", Some(&root));
    let good = with_serial("good", Some(&other_root));
    let below_revoked = Ca::with(dir.path(), "below-revoked", Some(&revoked), |_| {});
    let below_good = Ca::with(dir.path(), "below-good", Some(&good), |_| {});
    let cas = [&root.path, &revoked.path, &good.path, &below_revoked.path, &below_good.path];
    let trusted = bundle(&dir.path().join("trusted"), &cas.map(|path| path.as_path()));
    let crl = dir.path().join("crl");
    fs::write(&crl, root.revocation_list(&[&revoked.path]).der()).unwrap();
    let listener = ServerTls::load(&root.node("n1").trust(trusted).revoke(crl), ClientCerts::Required, &[]).unwrap();
    run(async {
        fails_with(verdict(&listener, &root, &revoked.client("a")).await, &["CN=revoked", "is revoked"]);
        assert_eq!(verdict(&listener, &root, &root.client("b")).await, Ok(()));
        assert_eq!(verdict(&listener, &root, &good.client("c")).await, Ok(()));
        fails_with(verdict(&listener, &root, &below_revoked.client("d")).await, &["CN=revoked", "is revoked"]);
        assert_eq!(verdict(&listener, &root, &below_good.client("e")).await, Ok(()));
    });
}

#[test]
fn invalid_revocation_list_rejects_everybody_until_it_is_repaired() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let client = ca.client("client");
    let crl = dir.path().join("crl");
    let files = ca.node("n1").revoke(&crl);
    let load = || ServerTls::load(&files, ClientCerts::Required, &[]);
    fails_with(load(), &["crl: cannot be read"]);
    let empty = ca.revocation_list(&[]);
    fs::write(&crl, empty.der()).unwrap();
    let listener = load().unwrap();
    let pem = empty.pem().unwrap();
    let invalid = [
        Vec::new(),
        empty.der()[..50].to_vec(),
        [&empty.der()[..], &empty.der()[..50]].concat(),
        format!("{pem}{}", &pem[..50]).into_bytes(),
        fs::read(&ca.path).unwrap(),
    ];
    run(async {
        for bytes in invalid {
            fs::write(&crl, bytes).unwrap();
            fails_with(load(), &["is not a certificate revocation list"]);
            fails_with(check(&files), &["is not a certificate revocation list"]);
            fails_with(listener.reload(), &["is not a certificate revocation list"]);
            fails_with(verdict(&listener, &ca, &client).await, &["cannot be checked for revocation"]);
            assert!(listener.loaded().problem.is_some());
        }
        fs::write(&crl, empty.der()).unwrap();
        listener.reload().unwrap();
        assert_eq!(verdict(&listener, &ca, &client).await, Ok(()));
        assert_eq!(listener.loaded().problem, None);
    });
    let mut without_ca = files.clone();
    without_ca.trusted_ca = None;
    fails_with(ServerTls::load(&without_ca, ClientCerts::None, &[]), &["without a file of trusted CAs"]);
}

#[test]
fn listener_admits_only_allowed_names() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let mut by_name = ca.node("n1");
    by_name.allowed_common_names = vec!["a".to_owned(), "b".to_owned()];
    let by_name = ServerTls::load(&by_name, ClientCerts::Optional, &[]).unwrap();
    let mut by_host = ca.node("n1");
    by_host.allowed_hosts = vec!["a.example".to_owned(), "10.0.0.1".to_owned()];
    let by_host = ServerTls::load(&by_host, ClientCerts::Required, &[]).unwrap();
    run(async {
        assert_eq!(verdict(&by_name, &ca, &ca.client("b")).await, Ok(()));
        fails_with(verdict(&by_name, &ca, &ca.issue("B", &["b"], |_| {})).await, &["is not allowed", "\"B\""]);
        let anonymous = ClientTls::load(Some(&ca.path), None, &[]).unwrap();
        fails_with(handshake(&by_name, &anonymous, "127.0.0.1").await.0, &["no certificate"]);
        for host in ["*.example", "10.0.0.1"] {
            assert_eq!(verdict(&by_host, &ca, &ca.issue("any", &[host], |_| {})).await, Ok(()));
        }
        fails_with(verdict(&by_host, &ca, &ca.client("a.example")).await, &["is not allowed", "no host"]);
    });
}

#[test]
fn peer_is_revoked_without_a_restart() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let crl = dir.path().join("crl");
    fs::write(&crl, ca.revocation_list(&[]).der()).unwrap();
    let newcomer = ca.node("newcomer");
    run(async {
        let config = NodeConfig::local_cluster(2).unwrap().remove(0);
        let addr = addr_of(&config);
        let node = start(config.peer_tls(ca.node("n1").revoke(&crl))).await;
        assert_eq!(hello_with_files(&newcomer, &addr, &joiner_hello()).await, Ok(()));
        fs::write(&crl, ca.revocation_list(&[&newcomer.cert]).der()).unwrap();
        until("it is revoked", async || hello_with_files(&newcomer, &addr, &joiner_hello()).await.is_err()).await;
        assert_eq!(hello_with_files(&ca.node("other"), &addr, &joiner_hello()).await, Ok(()));
        stop(vec![node]).await;

        let config = NodeConfig::local_cluster(2).unwrap().remove(0).peer_tls(newcomer.clone().revoke(&crl));
        fails_with(Node::start(config, Pairs).await.map(drop), &["the certificate is revoked"]);
    });
}

#[test]
fn a_connected_member_is_cut_off_when_it_is_revoked() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let crl = dir.path().join("crl");
    fs::write(&crl, ca.revocation_list(&[]).der()).unwrap();
    let outcast = ca.node("n3");
    // The revoked member does not read the list, so it ends no connection itself.
    let files = [ca.node("n1").revoke(&crl), ca.node("n2").revoke(&crl), outcast.clone()];
    run(async {
        let configs = NodeConfig::local_cluster(3).unwrap();
        let nodes = cluster(configs.into_iter().zip(files).map(|(config, files)| config.peer_tls(files))).await;
        nodes[2].write("key before".into()).await.unwrap();
        fs::write(&crl, ca.revocation_list(&[&outcast.cert]).der()).unwrap();
        let is_cut_off = || nodes[..2].iter().all(|node| node.cluster().unreachable.contains_key(&nodes[2].node_id()));
        until("both have lost it", async || is_cut_off()).await;
        for node in &nodes[..2] {
            node.write("key after".into()).await.unwrap();
        }
        let applied = |n: usize| nodes[n].metrics().applied_index;
        assert!(applied(2) < applied(0).max(applied(1)));
        stop(nodes).await;
    });
}

#[test]
fn node_neither_accepts_nor_dials_a_peer_that_is_revoked_or_not_allowed() {
    logged::capture();
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let outcast = ca.node("n2");
    let crl = dir.path().join("crl");
    fs::write(&crl, ca.revocation_list(&[&outcast.cert]).der()).unwrap();
    let mut by_name = ca.node("n1");
    by_name.allowed_common_names = vec!["n3".to_owned()];
    run(async {
        for (files, why) in [(ca.node("n1").revoke(crl), "is revoked"), (by_name, "is not allowed")] {
            let mut configs = NodeConfig::local_cluster(2).unwrap();
            let second = start(configs.remove(1).peer_tls(outcast.clone())).await;
            let first = start(configs.remove(0).peer_tls(files)).await;
            // The first node logs its own reason when it is dialled, and the second one the alert when it is.
            for part in [why, "it rejected the certificate"] {
                let is_logged = || logged::in_this_test(part).iter().any(|line| line.contains("rejected a connection"));
                until(part, async || is_logged()).await;
            }
            stop(vec![first, second]).await;
        }
    });
}

#[test]
fn peers_dial_with_a_client_certificate() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let shared = ca.client("peer");
    let protect = |config: NodeConfig| {
        let mut files = ca.issue("peer", &["127.0.0.1"], |it| it.extended_key_usages = vec![ServerAuth]);
        files.peer_client = Some((shared.cert.clone(), shared.key.clone()));
        files.allowed_common_names = vec!["peer".to_owned(), "n2".to_owned()];
        check(&files).unwrap();
        config.peer_tls(files)
    };
    run(async {
        let configs = NodeConfig::local_cluster(3).unwrap();
        let addr = addr_of(&configs[0]);
        let nodes = cluster(configs.into_iter().map(protect)).await;
        for node in &nodes {
            node.write("key value".into()).await.unwrap();
        }
        assert!(hello_with_files(&ca.client("root"), &addr, &joiner_hello()).await.is_err());
        let n3 = hello(nodes[0].cluster().cluster_id, nodes[2].node_id(), "n3");
        fails_with(hello_with_files(&ca.client("n2"), &addr, &n3).await, &["is not that of \"n3\""]);
        stop(nodes).await;
    });
}
