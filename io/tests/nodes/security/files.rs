//! Loading and reloading TLS and token files.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use quorate::inside::tls::{Certificate, ClientCerts, ClientTls, ServerTls, check, server_name};
use quorate::{Node, NodeConfig, PeerToken, TlsFiles};
use rcgen::ExtendedKeyUsagePurpose::{Any, CodeSigning, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyUsagePurpose, SanType, date_time_ymd};
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use rustls::version::{TLS12, TLS13};
use tempfile::TempDir;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::pki::{Ca, bundle};
use super::{cluster, fails_with, stop};
use crate::common::{Pairs, run, until};
use crate::logged;

#[test]
fn start_explains_invalid_tls_and_token_files() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ours");
    let other = Ca::new(dir.path(), "theirs");
    let good = ca.node("n1");
    let file = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name)
    };
    let with_cert = |cert| TlsFiles::new(cert, &good.key).trust(&ca.path);
    let with_key = |key| TlsFiles::new(&good.cert, key).trust(&ca.path);
    let dated = |from, to| {
        ca.issue("n1", &["127.0.0.1"], |it| {
            it.not_before = date_time_ymd(from, 1, 2);
            it.not_after = date_time_ymd(to, 3, 4);
        })
    };
    let cases: [(TlsFiles, &[&str]); 15] = [
        (dated(2001, 2002), &[".crt: the certificate expired on 2002-03-04 00:00:00 UTC", "renew"]),
        (dated(3001, 3002), &["is not valid before 3001-01-02"]),
        (with_key(ca.node("n1").key), &[".key: the key does not match", "ours.0.crt"]),
        (with_key(file("locked", "-----BEGIN ENCRYPTED PRIVATE KEY-----\n")), &["locked: the key is encrypted"]),
        (with_key(good.cert.clone()), &["swapped"]),
        (with_key(file("cut-key", &fs::read_to_string(&good.key).unwrap()[..90])), &["cut-key: is not valid PEM"]),
        (with_cert(file("text", "hello")), &["text: has no certificate in PEM format"]),
        (
            with_cert(file("junk", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")),
            &["junk: not a valid"],
        ),
        (with_cert(file("marked", &format!("\u{feff}{}", fs::read_to_string(&good.cert).unwrap()))), &["byte order"]),
        (with_cert(dir.path().join("absent")), &["absent: cannot be read"]),
        (other.node("n1").trust(&ca.path), &["CN=theirs", "another CA", "ours.pem"]),
        (ca.client("n1"), &["lacks the usage serverAuth"]),
        (ca.issue("n1", &["127.0.0.1"], |it| it.extended_key_usages.truncate(1)), &["lacks the usage clientAuth"]),
        (ca.issue("n1", &["a.example", "::2"], |_| {}), &["valid for a.example, ::2", "dial this node at 127.0.0.1:"]),
        (TlsFiles::new(&good.cert, &good.key), &["CAs to trust"]),
    ];
    run(async {
        for (files, parts) in cases {
            let config = NodeConfig::local_cluster(2).unwrap().remove(0).peer_tls(files);
            fails_with(Node::start(config, Pairs).await.map(drop), parts);
        }
    });
    assert_eq!(check(&ca.client("root")).unwrap().common_name.as_deref(), Some("root"));
    fails_with(check(&other.client("root").trust(&ca.path)), &["another CA"]);
    fails_with(PeerToken::from_file(file("short", "secret\n")), &["short: ", "at least 16 bytes"]);
    let token = PeerToken::from_file(file("token", "0123456789abcdef\n")).unwrap();
    assert!(format!("{:?}", NodeConfig::in_memory("n").peer_token(token)).contains("Some(PeerToken(..))"));
}

#[test]
fn a_certificate_is_valid_for_its_hosts_only() {
    let dir = TempDir::new().unwrap();
    let files = Ca::new(dir.path(), "ca").issue("cn", &["*.q.svc", "Node.example", "10.0.0.1", "::1"], |_| {});
    let certificate = Certificate::read(&files.cert).unwrap().remove(0);
    for host in ["a.q.svc", "node.EXAMPLE", "node.example.", "10.0.0.1", "[0::1]"] {
        assert!(certificate.is_valid_for(host), "{host}");
    }
    for host in ["cn", "q.svc", ".q.svc", "a.b.q.svc", "10.0.0.2", ""] {
        assert!(!certificate.is_valid_for(host), "{host}");
    }
    for (addr, host) in [("a.example:1", "a.example"), ("[::1]:1", "::1"), ("::1", "::1"), ("[fe80::1%2]:1", "fe80::1")]
    {
        assert_eq!(server_name(addr).unwrap().to_str(), host);
    }
}

/// Reports the test as not run if there is no OpenSSL 3.
pub fn has_openssl() -> bool {
    let found = Command::new("openssl").arg("version").output().is_ok_and(|it| it.stdout.starts_with(b"OpenSSL 3"));
    if !found {
        assert!(!std::env::var("CI").is_ok_and(|ci| ci == "true"), "with CI=true this test needs OpenSSL 3");
        // The test harness would capture and hide the output of `eprintln!`.
        std::io::Write::write_all(&mut std::io::stderr(), b"\nNOT RUN: there is no OpenSSL 3\n").unwrap();
    }
    found
}

pub fn openssl(dir: &Path, args: &str) {
    let output = Command::new("openssl").args(args.split(' ')).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "openssl {args}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn keys_in_the_older_formats_of_openssl_are_read() {
    let dir = TempDir::new().unwrap();
    if !has_openssl() {
        return;
    }
    for (make, label) in
        [("genrsa -traditional -out key 2048", "RSA"), ("ecparam -name prime256v1 -genkey -out key", "EC")]
    {
        openssl(dir.path(), make);
        assert!(fs::read_to_string(dir.path().join("key")).unwrap().contains(&format!("BEGIN {label} PRIVATE KEY")));
        openssl(dir.path(), "req -x509 -key key -subj /CN=old -addext subjectAltName=DNS:a -out cert");
        let files = TlsFiles::new(dir.path().join("cert"), dir.path().join("key")).trust(dir.path().join("cert"));
        assert_eq!(check(&files).unwrap().names, ["a"]);
    }
}

#[test]
fn a_byte_order_mark_is_not_part_of_a_peer_token() {
    let dir = TempDir::new().unwrap();
    let from_file = |text: &str| {
        fs::write(dir.path().join("token"), text).unwrap();
        PeerToken::from_file(dir.path().join("token")).unwrap()
    };
    let tokens = [from_file("\u{feff}0123456789abcdef\r\n"), from_file("0123456789abcdef")];
    let configs = NodeConfig::local_cluster(2).unwrap().into_iter().zip(tokens);
    run(async { stop(cluster(configs.map(|(config, token)| config.peer_token(token))).await).await });
}

/// The server's and the client's result of one handshake.
pub async fn handshake(server: &ServerTls, client: &ClientTls, host: &str) -> (Result<(), String>, Result<(), String>) {
    let (near, far) = tokio::io::duplex(1 << 16);
    let accepted = TlsAcceptor::from(server.config()).accept(far);
    let (accepted, dialled) =
        tokio::join!(accepted, TlsConnector::from(client.config()).connect(server_name(host).unwrap(), near));
    (
        accepted.map(drop).map_err(|error| server.explain(&error)),
        dialled.map(drop).map_err(|error| client.explain(&error)),
    )
}

#[test]
fn listener_follows_its_client_certificate_mode() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ours");
    let other = Ca::new(dir.path(), "theirs");
    let server = |clients| ServerTls::load(&ca.issue("n1", &["n1", "10.0.0.1"], |_| {}), clients, &[b"h2"]).unwrap();
    let client = |own: &TlsFiles| ClientTls::load(Some(&ca.path), Some((&own.cert, &own.key)), &[b"h2"]).unwrap();
    let known = client(&ca.client("root"));
    let foreign = client(&other.client("root"));
    let anonymous = ClientTls::load(Some(&ca.path), None, &[]).unwrap();
    let none = server(ClientCerts::None);
    let optional = server(ClientCerts::Optional);
    let required = server(ClientCerts::Required);
    run(async {
        for (server, client) in [(&none, &foreign), (&optional, &anonymous), (&optional, &known), (&required, &known)] {
            assert_eq!(handshake(server, client, "n1").await, (Ok(()), Ok(())));
        }
        fails_with(handshake(&optional, &foreign, "n1").await.0, &["another CA", "ours.pem"]);
        fails_with(handshake(&required, &anonymous, "n1").await.0, &["no certificate"]);
        let (accepted, dialled) = handshake(&none, &anonymous, "n2").await;
        fails_with(dialled, &["not valid for n2, but for n1, 10.0.0.1:"]);
        fails_with(accepted, &["it rejected the certificate", "valid for n1, 10.0.0.1"]);

        for version in [&TLS12, &TLS13] {
            let mut roots = rustls::RootCertStore::empty();
            roots.add(rustls::pki_types::pem::PemObject::from_pem_file(&ca.path).unwrap()).unwrap();
            let config = rustls::ClientConfig::builder_with_provider(none.config().crypto_provider().clone());
            let config = config.with_protocol_versions(&[version]).unwrap().with_root_certificates(roots);
            let resuming = TlsConnector::from(Arc::new(config.with_no_client_auth()));
            for _ in 0..2 {
                let (near, far) = tokio::io::duplex(1 << 16);
                let accepted = TlsAcceptor::from(none.config()).accept(far);
                let (accepted, dialled) = tokio::join!(accepted, resuming.connect(server_name("n1").unwrap(), near));
                drop(accepted.unwrap());
                let mut dialled = dialled.unwrap();
                // Session tickets would arrive now.
                let _ = tokio::io::AsyncReadExt::read_u8(&mut dialled).await;
                assert_eq!(dialled.get_ref().1.protocol_version(), Some(version.version));
                assert_eq!(dialled.get_ref().1.handshake_kind(), Some(rustls::HandshakeKind::Full));
            }
        }
    });
}

/// How a listener and a client that both trust `trusted` verify `own`. Their own certificates are from `ca`.
pub async fn verify_both_ways(ca: &Ca, trusted: &Path, own: &TlsFiles) -> [Result<(), String>; 2] {
    let listener = ServerTls::load(&ca.node("listener").trust(trusted), ClientCerts::Required, &[]).unwrap();
    let as_client = ClientTls::load(Some(&ca.path), Some((&own.cert, &own.key)), &[]).unwrap();
    let as_server = ServerTls::load(own, ClientCerts::None, &[]).unwrap();
    let client = ClientTls::load(Some(trusted), None, &[]).unwrap();
    [handshake(&listener, &as_client, "127.0.0.1").await.0, handshake(&as_server, &client, "127.0.0.1").await.1]
}

#[test]
fn only_a_valid_ca_signs_for_others() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ours");
    type Change = fn(&mut CertificateParams);
    let cases: [(Change, Option<&str>); 8] = [
        (|it| it.key_usages = vec![KeyUsagePurpose::KeyCertSign], None),
        (|it| it.extended_key_usages = vec![Any], None),
        (|it| it.not_after = date_time_ymd(2002, 3, 4), Some("which expired on 2002-03-04")),
        (|it| it.not_before = date_time_ymd(3001, 1, 2), Some("which is not valid before 3001-01-02")),
        (|it| it.is_ca = IsCa::ExplicitNoCa, Some("which is not a CA")),
        (|it| it.is_ca = IsCa::NoCa, Some("which is not a CA")),
        (|it| it.key_usages = vec![KeyUsagePurpose::DigitalSignature], Some("which lacks the key usage keyCertSign")),
        (|it| it.extended_key_usages = vec![CodeSigning], Some("which does not allow the usage")),
    ];
    run(async {
        for (change, fault) in cases {
            let anchor = Ca::with(dir.path(), "anchor", None, change);
            let own = anchor.node("n1");
            let trusted = bundle(&dir.path().join("trusted.pem"), &[&anchor.path, &ca.path]);
            assert_eq!(verify_both_ways(&ca, &trusted, &ca.node("n2")).await, [Ok(()), Ok(())], "{fault:?}");
            let among_others = verify_both_ways(&ca, &trusted, &own).await;
            let alone = verify_both_ways(&ca, &anchor.path, &own).await;
            let checked = check(&own).map(drop).map_err(|error| error.to_string());
            for result in among_others.into_iter().chain(alone).chain([checked]) {
                match fault {
                    Some(fault) => fails_with(result, &["is signed by CN=anchor in ", fault]),
                    None => result.unwrap(),
                }
            }
        }
        let for_servers = Ca::with(dir.path(), "servers", None, |it| it.extended_key_usages = vec![ServerAuth]);
        let [as_client, as_server] = verify_both_ways(&ca, &for_servers.path, &for_servers.node("n1")).await;
        fails_with(as_client, &["does not allow the usage clientAuth"]);
        as_server.unwrap();
    });
}

#[test]
fn a_pinned_certificate_authenticates_only_itself() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ours");
    let unknown = Ca::new(dir.path(), "theirs");
    let self_signed = Ca::with(dir.path(), "app", None, |it| {
        it.is_ca = IsCa::ExplicitNoCa;
        it.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into())];
    });
    let issued = unknown.node("n1");
    let elsewhere = unknown.issue("n2", &["a.example"], |_| {});
    let trusted = bundle(&dir.path().join("trusted.pem"), &[&self_signed.path, &issued.cert, &elsewhere.cert]);
    run(async {
        for pinned in [self_signed.itself(), issued] {
            assert_eq!(verify_both_ways(&ca, &trusted, &pinned).await, [Ok(()), Ok(())]);
        }
        for (other, why) in [
            (self_signed.node("root"), "is not a CA"),
            (self_signed.node("app"), "is not a CA"),
            (unknown.node("n1"), "another CA"),
        ] {
            for result in verify_both_ways(&ca, &trusted, &other).await {
                fails_with(result, &[why]);
            }
        }
        let [_, as_server] = verify_both_ways(&ca, &trusted, &elsewhere).await;
        fails_with(as_server, &["not valid for 127.0.0.1"]);

        // An endpoint does not load an expired certificate, so the clocks are set forward.
        let brief = unknown.issue("n4", &[], |it| it.not_after = date_time_ymd(3000, 1, 1));
        let listener = ServerTls::load(&ca.node("n5").trust(&brief.cert), ClientCerts::Required, &[]).unwrap();
        let client = ClientTls::load(Some(&ca.path), Some((&brief.cert, &brief.key)), &[]).unwrap();
        fails_with(handshake_in(3001, &listener, &client).await.0, &["its certificate expired on 3000-01-01"]);
    });
}

#[test]
fn the_path_length_of_an_anchor_is_enforced() {
    let dir = TempDir::new().unwrap();
    let root = Ca::with(dir.path(), "root", None, |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(1)));
    let first = Ca::with(dir.path(), "first", Some(&root), |_| {});
    let second = Ca::with(dir.path(), "second", Some(&first), |_| {});
    let near = first.node("n1");
    let far = second.node("n2");
    // The root itself does not count, wherever it is sent.
    bundle(&near.cert, &[&near.cert, &root.path, &first.path]);
    bundle(&far.cert, &[&far.cert, &second.path, &first.path]);
    run(async {
        assert_eq!(verify_both_ways(&root, &root.path, &near).await, [Ok(()), Ok(())]);
        for result in verify_both_ways(&root, &root.path, &far).await {
            fails_with(result, &["CN=root", "at most 1 intermediate"]);
        }
    });
}

#[derive(Debug)]
struct Year(i32);

impl TimeProvider for Year {
    fn current_time(&self) -> Option<UnixTime> {
        let seconds = u64::try_from(date_time_ymd(self.0, 6, 1).unix_timestamp()).ok()?;
        Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
    }
}

/// Like [`handshake`], with the clocks of both ends set to this year.
async fn handshake_in(year: i32, server: &ServerTls, client: &ClientTls) -> (Result<(), String>, Result<(), String>) {
    let mut accepting = rustls::ServerConfig::clone(&server.config());
    let mut dialling = rustls::ClientConfig::clone(&client.config());
    accepting.time_provider = Arc::new(Year(year));
    dialling.time_provider = Arc::new(Year(year));
    let (near, far) = tokio::io::duplex(1 << 16);
    let accepted = TlsAcceptor::from(Arc::new(accepting)).accept(far);
    let dialled = TlsConnector::from(Arc::new(dialling)).connect(server_name("127.0.0.1").unwrap(), near);
    let (accepted, dialled) = tokio::join!(accepted, dialled);
    (
        accepted.map(drop).map_err(|error| server.explain(&error)),
        dialled.map(drop).map_err(|error| client.explain(&error)),
    )
}

#[test]
fn an_anchor_is_checked_at_the_time_of_the_handshake() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ours");
    let dated = Ca::with(dir.path(), "dated", None, |it| {
        it.not_before = date_time_ymd(3000, 1, 1);
        it.not_after = date_time_ymd(3001, 1, 1);
    });
    let own = dated.node("n1");
    let listener = ServerTls::load(&ca.node("n2").trust(&dated.path), ClientCerts::Required, &[]).unwrap();
    let as_client = ClientTls::load(Some(&ca.path), Some((&own.cert, &own.key)), &[]).unwrap();
    let as_server = ServerTls::load(&own, ClientCerts::None, &[]).unwrap();
    let client = ClientTls::load(Some(&dated.path), None, &[]).unwrap();
    run(async {
        for (year, fault) in [(2999, Some("is not valid before 3000")), (3000, None), (3001, Some("expired on 3001"))] {
            for result in
                [handshake_in(year, &listener, &as_client).await.0, handshake_in(year, &as_server, &client).await.1]
            {
                match fault {
                    Some(fault) => fails_with(result, &["CN=dated", fault]),
                    None => result.unwrap(),
                }
            }
        }
    });
}

#[test]
fn invalid_key_pair_keeps_the_last_good_pair_and_cas_still_reload() {
    logged::capture();
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let next_ca = Ca::new(dir.path(), "next");
    let files = ca.node("old");
    let next = next_ca.node("new");
    let tls = ServerTls::load(&files, ClientCerts::Required, &[]).unwrap();
    let name = || tls.loaded().certificate.unwrap().common_name.unwrap();
    assert_eq!(tls.reload(), Ok(false));
    run(async {
        fs::copy(&next.cert, &files.cert).unwrap();
        fs::copy(&next_ca.path, &ca.path).unwrap();
        until("the new CA", async || tls.loaded().trusted[0].common_name.as_deref() == Some("next")).await;
        fails_with(tls.reload(), &["does not match"]);
        fails_with(tls.reload(), &["does not match"]);
        assert_eq!(name(), "old");
        assert!(tls.loaded().problem.is_some());
        assert_eq!(logged::count_all(&format!("{}: the key does not match", files.key.display())), 1);
        fs::copy(&next.key, &files.key).unwrap();
        until("the new pair", async || name() == "new" && tls.loaded().problem.is_none()).await;
    });
    fs::write(&ca.path, &fs::read(&next_ca.path).unwrap()[..100]).unwrap();
    fails_with(tls.reload(), &["truncated"]);
    assert_eq!(tls.loaded().trusted.len(), 1);
}

/// A certificate that expires in `seconds`.
pub fn short_lived(ca: &Ca, name: &str, seconds: u64) -> TlsFiles {
    let end = std::time::UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(seconds);
    ca.issue(name, &["127.0.0.1"], |it| it.not_after = date_time_ymd(1970, 1, 1) + Duration::from_secs(end.as_secs()))
}
