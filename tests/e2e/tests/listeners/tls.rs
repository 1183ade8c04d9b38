//! TLS, tested with curl and rustls.

use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Instant;

use e2e::http::{self, Response};
use e2e::{DEADLINE, Process, Signal, TestDir, eventually, free_port, output, quorate};

use super::authority::{TestCa, TlsNode, wait_ready};
use super::client::{Stream, config, connect, document, handshake, send, tcp};

/// Runs curl, and returns stdout, or stderr as the error. Paths are relative to `dir`.
fn curl(dir: &Path, port: u16, path: &str, flags: &str) -> Result<String, String> {
    let mut command = Command::new("curl");
    command.current_dir(dir).args(["-sS", "--noproxy", "*", "--cacert", "ca.pem"]).args(flags.split_whitespace());
    command.arg(format!("https://127.0.0.1:{port}{path}"));
    let ended = output(command);
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if ended.status.success() { Ok(text(&ended.stdout)) } else { Err(text(&ended.stderr)) }
}

#[test]
fn every_version_of_tls_and_http_carries_large_values() {
    let TlsNode { dir, port, cluster: _cluster, .. } = TlsNode::start("tls-versions", &[]);
    fs::write(dir.join("value"), document(1 << 20)).expect("the directory is writable");
    for tls in ["--tlsv1.3", "--tls-max 1.2"] {
        for (http, version) in [("--http1.1", "1.1"), ("--http2", "2"), ("--no-alpn", "1.1")] {
            let flags = format!("{tls} {http} -o response -w %{{http_version}}:%{{http_code}}");
            let expected = Ok(format!("{version}:200"));
            assert_eq!(curl(&dir, port, "/kv/a", &format!("{flags} -T value")), expected, "{flags}");
            assert_eq!(curl(&dir, port, "/kv/a", &flags), expected, "{flags}");
            assert!(fs::metadata(dir.join("response")).expect("it was written").len() >= 1 << 20, "{flags}");
        }
    }
    fs::write(dir.join("empty"), [0; 5]).expect("the directory is writable");
    let grpc = "--http2 -i -H content-type:application/grpc --data-binary @empty";
    let members = curl(&dir, port, "/etcdserverpb.Cluster/MemberList", grpc).expect("a response");
    assert!(members.contains("grpc-status: 0") && members.matches("https://127.0.0.1:").count() == 2, "{members}");
}

#[test]
fn loopback_accepts_a_foreign_host_only_by_san_grpc_or_client_cert() {
    let TlsNode { dir, port, authority, cluster: _cluster, .. } = TlsNode::start("tls-hosts", &[]);
    authority.issue("alice", 2999).write(&dir, "alice");
    fs::write(dir.join("empty"), [0; 5]).expect("the directory is writable");
    let status = |path: &str, flags: &str| {
        curl(&dir, port, path, &format!("-H Host:db.example -o response -w %{{http_code}} {flags}"))
    };
    for version in ["--http1.1", "--http2"] {
        assert_eq!(status("/kv", version).as_deref(), Ok("403"), "{version}");
    }
    assert_eq!(status("/kv", "--cert alice.pem --key alice-key.pem").as_deref(), Ok("200"));
    let members = "/etcdserverpb.Cluster/MemberList";
    let grpc = "-H content-type:application/grpc --data-binary @empty";
    assert_eq!(status(members, &format!("--http2 {grpc}")).as_deref(), Ok("200"));
    assert_eq!(status(members, &format!("--http1.1 {grpc}")).as_deref(), Ok("403"));
    authority.issue("db.example", 2999).write(&dir, "n1");
    eventually("the name in the new certificate is accepted", DEADLINE, || match status("/kv", "")? {
        code if code == "200" => Ok(()),
        code => Err(code),
    });
}

#[test]
fn node_reports_https_urls_and_certificate_expiry() {
    let mut node = TlsNode::start("tls-reported", &[]);
    let port = node.port;
    let url = format!("https://127.0.0.1:{}", node.port);
    for _ in 0..3 {
        let response = http::get(port, "/livez").expect("a response");
        assert_eq!((response.status, response.text()), (400, "this port speaks TLS: use https://\n"));
    }
    let mut client = connect(1, port, Some(&config(&node.authority.pem(), None))).expect("a handshake");
    let mut get = |path| send(&mut client, "GET", path, None).expect("a response").json();
    assert_eq!(get("/cluster/nodes")["nodes"][0]["api_addrs"][0], url);
    let health = get("/cluster/health");
    assert_eq!(health["members"][0]["api_url"], url);
    assert_eq!(health["certificates"].as_array().map(Vec::len), Some(4), "{health}");
    assert_eq!(health["certificates"][0]["expires"], "2999-01-01T00:00:00Z");
    let page = http::get(node.metrics_port, "/metrics").expect("a page");
    assert!(page.text().contains("quorate_certificate_expiry_timestamp_seconds{kind=\"peer\"} 32472144000\n"));
    assert_eq!(http::get(node.metrics_port, "/kv").expect("a response").status, 404);
    let log = eventually("the line", DEADLINE, || {
        Some(node.log()).filter(|log| log.contains("does not speak TLS")).ok_or_else(String::new)
    });
    assert!(log.matches("does not speak TLS").count() == 1 && log.contains(&format!("{url}/ui")), "{log}");
}

#[test]
fn invalid_client_certificates_are_rejected_and_logged() {
    let mut node = TlsNode::start("tls-required", &["--client-cert-auth"]);
    node.authority.issue("good", 2999).write(&node.dir, "good");
    node.authority.issue("old", 2001).write(&node.dir, "old");
    TestCa::new("other").issue("strange", 2999).write(&node.dir, "strange");
    for tls in ["--tlsv1.3", "--tls-max 1.2"] {
        let with =
            |name| curl(&node.dir, node.port, "/livez", &format!("{tls} --cert {name}.pem --key {name}-key.pem"));
        assert_eq!(with("good"), Ok("ok".to_owned()));
        assert!(with("old").is_err() && with("strange").is_err() && curl(&node.dir, node.port, "/livez", tls).is_err());
    }
    for why in ["expired on 2001-01-01", "another CA", "no certificate"] {
        eventually(why, DEADLINE, || if node.log().contains(why) { Ok(()) } else { Err(node.log()) });
    }
}

#[test]
fn client_certificate_is_revoked_without_a_restart() {
    let lists = TestDir::new("tls-crl-file");
    let crl = lists.path().join("crl.pem");
    // Only serial numbers count, so any CA can sign the first list.
    fs::write(&crl, TestCa::new("other").revocation_list(&[])).expect("the directory is writable");
    let flag = format!("--client-crl-file={}", crl.display());
    let mut node = TlsNode::start("tls-crl", &["--client-cert-auth", &flag]);
    node.authority.issue("alice", 2999).write(&node.dir, "alice");
    node.authority.issue("bob", 2999).write(&node.dir, "bob");
    let with = |name| curl(&node.dir, node.port, "/livez", &format!("--cert {name}.pem --key {name}-key.pem"));
    assert_eq!(with("bob"), Ok("ok".to_owned()));
    fs::write(&crl, node.authority.revocation_list(&["bob"])).expect("the directory is writable");
    eventually("bob is rejected", DEADLINE, || with("bob").err().ok_or_else(String::new));
    assert_eq!(with("alice"), Ok("ok".to_owned()));
    eventually("the reason", DEADLINE, || if node.log().contains("is revoked") { Ok(()) } else { Err(node.log()) });
}

/// Starts a watch of all keys, and reads its first message.
fn start_watch(mut stream: Box<dyn Stream>) -> BufReader<Box<dyn Stream>> {
    stream.write_all(&http::request("GET", "/watch", None)).expect("it is connected");
    let mut watch = BufReader::new(stream);
    assert!(receives(&mut watch, "watching"));
    watch
}

/// Whether a line with this text arrives before the connection ends.
fn receives(watch: &mut impl BufRead, text: &str) -> bool {
    let started = Instant::now();
    for line in watch.lines() {
        // A watch that stays open keeps sending its progress.
        assert!(started.elapsed() < DEADLINE, "the connection is still open");
        match line {
            Ok(line) if line.contains(text) => return true,
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => panic!("the connection is open, and silent"),
            Err(_) => break,
        }
    }
    false
}

#[test]
fn connections_end_when_their_certificate_is_revoked_or_their_ca_removed() {
    let lists = TestDir::new("tls-close-file");
    let crl = lists.path().join("crl.pem");
    fs::write(&crl, TestCa::new("other").revocation_list(&[])).expect("the directory is writable");
    let mut node =
        TlsNode::start("tls-close", &["--client-cert-auth", &format!("--client-crl-file={}", crl.display())]);
    let leaked = TestCa::new("leaked");
    let ca_file = node.dir.join("ca.pem");
    fs::write(&ca_file, node.authority.pem() + &leaked.pem()).expect("the directory is writable");
    let port = node.port;
    let open = |issuer: &TestCa, name: &str| {
        let config = config(&node.authority.pem(), Some(&issuer.issue(name, 2999)));
        eventually(name, DEADLINE, || {
            let mut stream = connect(1, port, Some(&config)).map_err(|error| error.to_string())?;
            send(&mut stream, "GET", "/livez", None).map_err(|error| error.to_string())?;
            Ok(stream)
        })
    };
    let mut of_leaked_ca = start_watch(open(&leaked, "eve"));
    let mut revoked_watch = start_watch(open(&node.authority, "bob"));
    let mut revoked_idle = BufReader::new(open(&node.authority, "bob"));
    let mut good_watch = start_watch(open(&node.authority, "alice"));
    let mut good = open(&node.authority, "alice");

    fs::write(&crl, node.authority.revocation_list(&["bob"])).expect("the directory is writable");
    assert!(!receives(&mut revoked_watch, "secret") && !receives(&mut revoked_idle, "HTTP"));
    fs::write(&ca_file, node.authority.pem()).expect("the directory is writable");
    assert!(!receives(&mut of_leaked_ca, "secret"));
    // A list that is merely invalid revokes nobody.
    fs::write(&crl, "").expect("the directory is writable");
    for words in ["is revoked", "another CA", "until the revocation list is valid again"] {
        eventually(words, DEADLINE, || if node.log().contains(words) { Ok(()) } else { Err(node.log()) });
    }
    let response = send(&mut good, "PUT", "/kv/secret", Some(b"1")).expect("a response");
    assert_eq!((response.status, response.header("connection")), (200, None));
    assert!(receives(&mut good_watch, "secret"));
}

#[test]
fn invalid_certificate_file_fails_startup() {
    let directory = TestDir::new("tls-bad");
    let authority = TestCa::new("first");
    let [cert, _] = authority.issue("a", 2999).write(directory.path(), "a");
    let [old, old_key] = authority.issue("b", 2001).write(directory.path(), "b");
    for (cert, why) in [(cert.as_str(), "does not match"), (&old, "expired on 2001"), ("missing", "cannot be read")] {
        let mut command = quorate();
        command.current_dir(directory.path()).args(["--cert-file", cert, "--key-file", &old_key]);
        command.args(["--api-addr", "127.0.0.1:0", "--peer-url", &format!("127.0.0.1:{}", free_port())]);
        let ended = output(command);
        assert!(ended.status.code() == Some(1) && String::from_utf8_lossy(&ended.stderr).contains(why), "{ended:?}");
    }
}

#[test]
fn half_close_pipelining_and_shutdown_work_over_tls() {
    let mut node = TlsNode::start("tls-manners", &[]);
    let trust = config(&node.authority.pem(), None);
    let open = || handshake(tcp(1, node.port).expect("it listens"), &trust).expect("a handshake");
    for sends_close in [true, false] {
        let mut client = open();
        client.write_all(&http::request("PUT", "/kv/a", Some(&document(1 << 20)))).expect("it is connected");
        if sends_close {
            client.conn.send_close_notify();
        }
        client.flush().and_then(|()| client.sock.shutdown(Shutdown::Write)).expect("it is connected");
        assert_eq!(Response::read(&mut BufReader::new(client)).expect("a response after the half-close").status, 200);
    }
    let response = send(&mut open(), "GET", "/a b", None).expect("a response");
    assert_eq!((response.status, response.problem().as_deref()), (400, Some("invalid-request")));
    assert_eq!(send(&mut open(), "PUT", "/kv/a", Some(&document(20 << 20))).expect("a response").status, 413);

    // HTTP/2 without ALPN: the server's first frame is SETTINGS.
    let mut client = open();
    let mut frame = [0; 9];
    for piece in [&b"PR"[..], b"I * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
        client.write_all(piece).expect("it is connected");
    }
    client.read_exact(&mut frame).expect("a frame");
    assert_eq!(frame[3], 4);

    // More than the socket buffers hold, so that the end of a response waits in the TLS layer.
    let mut client = BufReader::new(open());
    client.get_mut().write_all(&http::request("GET", "/kv/a", None).repeat(24)).expect("it is connected");
    for _ in 0..24 {
        assert!(Response::read(&mut client).expect("a response").body.len() >= 1 << 20);
    }

    let mut silent = tcp(1, node.port).expect("it listens");
    let mut uploading = open();
    let request = http::request("PUT", "/kv/b", Some(b"12"));
    uploading.write_all(&request[..request.len() - 1]).expect("it is connected");
    assert_eq!(send(&mut open(), "GET", "/livez", None).expect("a response").status, 200);
    node.cluster.nodes[0].process().signal(Signal::TERM);
    assert_eq!(silent.read(&mut [0]).expect("a clean close"), 0);
    uploading.write_all(b"2").expect("it is connected");
    let response = Response::read(&mut BufReader::new(uploading)).expect("a response");
    assert_eq!((response.status, response.header("connection")), (200, Some("close")));
    assert_eq!(node.cluster.nodes[0].wait_exit().code(), Some(0));
}

#[test]
fn ca_and_certificate_rotation_under_load_fails_no_request() {
    let node = TlsNode::start("tls-change", &["--client-cert-auth"]);
    let dir = &node.dir;
    let port = node.port;
    let old = &node.authority;
    let new = TestCa::new("second");
    let both = old.pem() + &new.pem();
    let old_client = config(&both, Some(&old.issue("a", 2999)));
    let new_client = config(&both, Some(&new.issue("b", 2999)));
    let only_new = config(&new.pem(), Some(&new.issue("c", 2999)));
    let accepted =
        |config| connect(1, port, Some(config)).and_then(|mut client| send(&mut client, "GET", "/livez", None));
    let has_moved = AtomicBool::new(false);
    let is_done = AtomicBool::new(false);
    let responded = AtomicU64::new(0);
    let started = Instant::now();
    let mut lasting = connect(1, port, Some(&old_client)).expect("a handshake");
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) && started.elapsed() < 2 * DEADLINE {
                let config = if has_moved.load(Relaxed) { &new_client } else { &old_client };
                let open = || connect(1, port, Some(config)).expect("a handshake");
                for client in [&mut lasting, &mut open()] {
                    let response = send(client, "PUT", "/kv/a", Some(b"1")).expect("a response");
                    assert_eq!(response.status, 200);
                    // The node announces the end of the connection that was made under the old CA.
                    if response.header("connection") == Some("close") {
                        *client = open();
                    }
                    responded.fetch_add(1, Relaxed);
                }
            }
        });
        let wait = |what, config, is_accepted| {
            eventually(what, DEADLINE, || {
                if accepted(config).is_ok() == is_accepted { Ok(()) } else { Err(String::new()) }
            });
            let before = responded.load(Relaxed);
            eventually("the load continues", DEADLINE, || {
                (responded.load(Relaxed) > before + 4).then_some(()).ok_or_else(String::new)
            });
        };
        assert!(accepted(&new_client).is_err() && accepted(&only_new).is_err());
        fs::write(dir.join("ca.pem"), &both).expect("the directory is writable");
        wait("both CAs are trusted", &new_client, true);
        has_moved.store(true, Relaxed);
        new.issue("n1", 2999).write(dir, "n1");
        wait("the node has the new certificate", &only_new, true);
        fs::write(dir.join("ca.pem"), new.pem()).expect("the directory is writable");
        wait("the old CA is not trusted", &old_client, false);
        is_done.store(true, Relaxed);
    });
    println!("{} requests, none failed", responded.into_inner());
}

#[test]
fn etcds_flags_restrict_as_in_etcd() {
    let directory = TestDir::new("tls-etcd");
    let authority = TestCa::new("first");
    let dir = directory.path();
    fs::write(dir.join("ca.pem"), authority.pem()).expect("the directory is writable");
    for name in ["n1", "good", "other"] {
        authority.issue(name, 2999).write(dir, name);
    }
    let start = |name: &str, flags: &str| {
        let mut command = quorate();
        let plain = free_port();
        let port = free_port();
        command.current_dir(dir).args(["--dialect=etcd", "--name", name, "--listen-peer-urls=http://127.0.0.1:0"]);
        command.arg(format!("--listen-client-urls=http://127.0.0.1:{plain},https://127.0.0.1:{port}"));
        command.args(["--heartbeat-interval=20", "--election-timeout=200"]).args(flags.split_whitespace());
        let process = Process::start(command, &dir.join(format!("{name}.log")));
        wait_ready(plain);
        (process, port)
    };
    let (_node, port) = start(
        "a",
        "--cert-file=n1.pem --key-file=n1-key.pem --trusted-ca-file=ca.pem --client-cert-allowed-hostname=good \
         --cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_RSA_WITH_AES_128_CBC_SHA",
    );
    for (flags, accepted) in [
        ("--cert good.pem --key good-key.pem", true),
        ("--cert good.pem --key good-key.pem --tls-max 1.2 --ciphers ECDHE-ECDSA-CHACHA20-POLY1305", true),
        ("--cert good.pem --key good-key.pem --tls-max 1.2 --ciphers ECDHE-ECDSA-AES128-GCM-SHA256", false),
        ("--cert other.pem --key other-key.pem", false),
        ("", false),
    ] {
        assert_eq!(curl(dir, port, "/livez", flags).is_ok(), accepted, "{flags}");
    }
    let (_node, port) = start("b", "--auto-tls --tls-min-version=TLS1.3");
    assert_eq!(curl(dir, port, "/livez", "--cacert b.etcd/fixtures/client/cert.pem"), Ok("ok".to_owned()));
    assert!(curl(dir, port, "/livez", "--insecure --tls-max 1.2").is_err());

    // The certificate that etcd has generated is recognized by its subject, and left alone.
    let fixtures = dir.join("c.etcd/fixtures/client");
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(rcgen::DnType::OrganizationName, "etcd");
    let etcds = params.self_signed(&rcgen::KeyPair::generate().expect("a key")).expect("a certificate").pem();
    fs::create_dir_all(&fixtures).expect("the directory is writable");
    fs::write(fixtures.join("cert.pem"), &etcds).expect("the directory is writable");
    let (_node, port) = start("c", "--auto-tls");
    assert_eq!(curl(dir, port, "/livez", "--cacert c.etcd/fixtures/client/quorate-cert.pem"), Ok("ok".to_owned()));
    assert_eq!(fs::read_to_string(fixtures.join("cert.pem")).expect("the file is kept"), etcds);
}
