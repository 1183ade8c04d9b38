//! `quorate tls`, and commands against nodes with TLS.

use e2e::{Cluster, Signal};

use super::shell::Shell;

/// Nodes with the certificates of `quorate tls init`, in the directory `tls`.
pub(super) fn with_tls(test: &str, size: usize, flags: &[&str]) -> (Cluster, Shell) {
    let mut cluster = Cluster::new(test, size);
    let sh = Shell::of(&cluster);
    sh.ok("quorate tls init --node n1 --node n2 --node n3 --client root");
    let dir = format!("--tls-dir={}", cluster.directory().path().join("tls").display());
    let timeouts = ["--heartbeat-ms=200", "--election-timeout-min-ms=1200", "--election-timeout-max-ms=1800"];
    cluster.flags = flags.iter().chain(&timeouts).map(|&flag| flag.to_owned()).chain([dir]).collect();
    for node in 0..size {
        cluster.start(node);
    }
    sh.wait_ok("quorate ready --tls-dir tls");
    (cluster, sh)
}

#[test]
fn certificates_are_added_and_never_overwritten() {
    let cluster = Cluster::new("cli-tls-init", 1);
    let sh = Shell::of(&cluster);
    let made = sh.ok("umask 0; quorate tls init --node n1 --client root");
    assert!(made.contains("quorate --name n1 --tls-dir tls\n"), "{made}");
    assert_eq!(sh.ok("stat -c %a tls tls/*-key.pem | xargs"), "700 600 600 600");
    sh.ok("sha256sum tls/* > sums");
    let added = sh.ok("quorate tls init --node n1 --node n2=db.example,10.0.0.2 --client monkey -o json");
    assert_eq!([r#""state":"kept""#, r#""state":"made""#].map(|state| added.matches(state).count()), [2, 2], "{added}");
    assert!(added.contains(r#""hosts":["db.example","10.0.0.2"]"#), "{added}");
    sh.fails("quorate tls init --node n3 --node n1=elsewhere", 21, "tls/n1.pem is there already");
    sh.fails("quorate tls init --client n1", 21, "for the node n1");
    sh.fails("quorate tls init --node a --client a", 2, "twice");
    sh.ok("sha256sum -c sums");
    assert_eq!(
        sh.ok("quorate tls show -o raw | xargs"),
        "tls/ca.pem tls/monkey.pem tls/n1.pem tls/n2.pem tls/root.pem"
    );

    sh.ok("chmod 640 tls/n1.pem; quorate tls renew n1 --valid-for 2d");
    assert_eq!(sh.ok("sha256sum -c sums 2> /dev/null | grep FAILED; stat -c %a tls/n1.pem"), "tls/n1.pem: FAILED\n640");
    let soon = sh.run("quorate tls show tls --valid-for 30d");
    assert!(soon.code == 28 && soon.out.matches("ends in").count() == 1, "{soon:?}");
    sh.wait_ok("quorate tls renew n2 --valid-for 1s");
    sh.wait_ok("quorate tls show tls/n2.pem > shown; [ $? = 28 ] && grep 'expired on' shown");
    sh.ok("quorate tls renew && quorate tls show --valid-for 30d");
    assert_eq!(sh.run("cp tls/n2-key.pem tls/n1-key.pem; quorate tls show tls/n1.pem").code, 28);

    sh.fails("quorate tls renew n9", 20, "there is no tls/n9.pem");
    sh.fails("quorate tls renew --dir nowhere", 1, "set --dir");
    sh.fails("quorate tls show sums", 1, "sums");
    sh.ok("quorate tls init --dir other && cp other/default* tls");
    sh.fails("quorate tls renew", 21, "tls/default.pem was not made");
    // A CA of the same name is another CA.
    let subject = sh.ok("openssl x509 -in tls/ca.pem -noout -subject -nameopt compat | cut -d= -f2-");
    sh.ok(&format!(
        "openssl req -x509 -new -key other/ca-key.pem -subj '{subject}' -out twin.crt && \
         openssl req -x509 -new -key tls/monkey-key.pem -subj /CN=monkey -CA twin.crt -CAkey other/ca-key.pem \
         -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:n1 -out tls/monkey.pem"
    ));
    sh.fails("quorate tls renew monkey", 21, "tls/monkey.pem was not made");
    sh.fails("cp other/ca-key.pem tls; quorate tls init --client bob", 1, "is not the key of any CA");
    sh.fails("rm tls/ca-key.pem; quorate tls init --client bob", 1, "tls/ca-key.pem is missing");
}

#[test]
fn every_command_supports_tls_and_explains_failures() {
    let (cluster, sh) = with_tls("cli-tls", 1, &["--client-cert-auth"]);
    let api = format!("127.0.0.1:{}", cluster.nodes[0].api_port);
    let commands = [
        "put a 1",
        "status",
        "member list",
        "backup - > saved",
        "usage",
        "log-level",
        "watch a --count 1 --from-revision 1",
    ];
    let bench = "bench --clients 2 --seconds 1 --warm-up 0";
    for command in commands.iter().chain(&[bench]) {
        sh.fails(&format!("quorate {command}"), 28, "write https://");
        sh.fails(&format!("quorate {command} --cacert tls/ca.pem"), 28, "requires a client certificate");
    }
    for command in commands[..6].iter().chain(&[bench]) {
        sh.ok(&format!("quorate {command} --tls-dir tls"));
    }
    let root = "--cert tls/root.pem --key tls/root-key.pem";
    assert_eq!(sh.ok(&format!("SSL_CERT_FILE=tls/ca.pem quorate get a --api https://{api} {root}")), "1");
    assert_eq!(sh.ok("quorate lock l --tls-dir tls -- sh -c 'cd /; quorate get a'"), "1");
    sh.ok(&format!("quorate import copy --from {api} --cacert tls/ca.pem {root} && quorate verify copy"));
    assert_eq!(sh.ok("quorate backup b --tls-dir tls > /dev/null; stat -c %a b copy | xargs"), "600 600");
    // With the node's environment variables.
    let own = format!("unset QUORATE_API; QUORATE_API_ADDR=:{} QUORATE_NAME=n1", cluster.nodes[0].api_port);
    sh.ok(&format!("mkdir own; cp tls/ca.pem tls/n1* own; {own} QUORATE_TLS_DIR=own quorate ready"));
    let files = "QUORATE_CERT_FILE=own/n1.pem QUORATE_KEY_FILE=own/n1-key.pem QUORATE_TRUSTED_CA_FILE=own/ca.pem";
    sh.ok(&format!("{own} {files} QUORATE_CLIENT_CERT_AUTH=true quorate ready"));

    sh.ok("quorate tls init --dir other");
    sh.fails("quorate get a --tls-dir other", 28, "a CA that is not in other/ca.pem");
    sh.fails(&format!("SSL_CERT_FILE=other/ca.pem quorate get a {root}"), 28, "this system does not know");
    sh.fails(
        "quorate put a 2 --tls-dir other --cacert tls/ca.pem",
        28,
        "does not trust the CA that has signed other/root.pem",
    );
    sh.fails("quorate get a --cacert nowhere.pem", 28, "nowhere.pem");
    sh.fails("quorate get a --tls-dir tls --cert tls/root.pem --key tls/n1-key.pem", 28, "tls/n1-key.pem");
    sh.fails("quorate ready", 1, "write https://");
    sh.ok("quorate tls init --client brief --valid-for 1s");
    sh.wait_ok("quorate get a --tls-dir tls --user brief 2>&1 | grep expired");
    sh.ok("rm tls/n1.pem; quorate tls init --node n1=db.example");
    sh.wait_ok("quorate get a --tls-dir tls 2>&1 | grep 'not for 127.0.0.1, but for db.example;'");
    sh.ok("rm tls/n1.pem; quorate tls init --node n1 --valid-for 3s");
    sh.wait_ok("quorate get a --tls-dir tls 2>&1 | grep 'its certificate expired on 20'");
}

#[test]
fn v1_root_is_trusted_but_a_non_ca_anchor_is_not() {
    let (_cluster, sh) = with_tls("cli-tls-anchors", 1, &[]);
    let subject = sh.ok("openssl x509 -in tls/ca.pem -noout -subject -nameopt compat | cut -d= -f2-");
    let again = format!("openssl req -x509 -new -config /dev/null -key tls/ca-key.pem -subj '{subject}'");
    // Since OpenSSL 3.2, version 1 needs a flag.
    sh.ok(&format!("{again} -x509v1 -out v1.pem || {again} -out v1.pem"));
    sh.ok("openssl x509 -in v1.pem -noout -text | grep 'Version: 1'");
    sh.ok("quorate put a 1 --cacert v1.pem");
    sh.ok(&format!("{again} -addext basicConstraints=CA:FALSE -out leaf.pem"));
    sh.fails("quorate get a --cacert leaf.pem", 28, "in leaf.pem, which is not a CA");
    sh.ok("cat leaf.pem tls/ca.pem > both.pem; quorate get a --cacert both.pem");
    sh.ok("quorate get a --cacert tls/n1.pem");
}

#[test]
fn plaintext_port_is_reported_as_such() {
    let cluster = Cluster::started("cli-no-tls", 1);
    let sh = Shell::of(&cluster);
    sh.ok("quorate tls init");
    sh.fails("quorate put a 1 --tls-dir tls", 28, "speaks no TLS");
    sh.ok("quorate put a 1 --tls-dir tls --api http://$QUORATE_API");
}

#[test]
fn ca_rotation_does_not_interrupt_a_lock() {
    let (mut cluster, sh) = with_tls("cli-tls-ca", 3, &["--client-cert-auth"]);
    sh.ok("cp -r tls old; quorate tls renew --new-ca");
    let mut holder = sh.start("holder", "quorate lock l --tls-dir tls");
    sh.wait_lines("holder", 1);
    sh.fails("quorate tls renew --drop-old-ca", 21, "is signed by an old CA");
    sh.ok("quorate tls init --client early; quorate put a 1 --tls-dir old");
    for node in 0..3 {
        sh.at(node).wait_ok("quorate get a --tls-dir tls --user early --api ${QUORATE_API%%,*}");
    }
    sh.ok("quorate tls renew --new-keys && ! cmp -s tls/n1-key.pem old/n1-key.pem");
    // Each command fails only if all nodes reject it.
    sh.wait_ok("quorate get a --tls-dir old; [ $? = 28 ]");
    sh.ok("quorate get a --tls-dir old --cacert tls/ca.pem && quorate tls renew --drop-old-ca");
    sh.wait_ok("quorate get a --tls-dir old --cacert tls/ca.pem; [ $? = 28 ]");
    // The peers also accept each other on new connections.
    cluster.nodes[0].stop(Signal::TERM);
    cluster.start(0);
    sh.wait_ok("quorate put a 2 --tls-dir tls --api ${QUORATE_API%%,*}");
    sh.ok("quorate lock l --show --tls-dir tls");
    holder.signal(Signal::TERM);
    assert_eq!(holder.wait().code(), Some(0), "{}", holder.log());
    assert!(!holder.log().contains("cannot release"), "{}", holder.log());
}

#[test]
fn client_certificate_authenticates_a_user() {
    let (_cluster, sh) = with_tls("cli-tls-user", 1, &[]);
    sh.fails("quorate auth enable --no-password --cacert tls/ca.pem", 21, "root");
    let sh = sh.with("export QUORATE_TLS_DIR=tls");
    sh.ok("quorate auth enable --no-password && quorate tls init --client app");
    sh.ok("quorate role add r && quorate role grant r read a && quorate user add app --no-password --role r");
    assert_eq!(
        sh.ok("quorate put a 1 > /dev/null; quorate auth whoami -o raw --user app; quorate get a --user app"),
        "app\n1"
    );
    sh.fails("quorate put a 2 --user app", 27, "whoami");
    // A token takes precedence over the root certificate on the same connection, even after the token is revoked.
    sh.ok("echo pw > pw; quorate user passwd app --new-password-file pw");
    sh.ok("quorate auth login app --password-file pw --token-file token");
    sh.fails("quorate put a 2 --token-file token", 27, "whoami");
    sh.fails("quorate user logout app && quorate put a 2 --token-file token", 26, "token");
}
