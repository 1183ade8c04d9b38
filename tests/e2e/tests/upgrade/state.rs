//! History, leases, watches and users, while the nodes are upgraded under load.

use std::sync::atomic::AtomicBool;
use std::thread;

use e2e::{Cluster, DEADLINE, Node, Random, eventually, start_node};
use serde_json::{Value, json};

use super::application::{FailoverClient, History, LEASE_TTL, number, watch};
use super::{BinaryVersion, StopOnDrop, WRITERS, cluster_of_release, current, release, replace};

const PASSWORD: &str = "set by the release";
const COUNTERS: &str = "app/counter/";
/// Written after the load, to end the watches.
const LAST_KEY: &str = "app/counter/last";
/// Of a lease that outlasts the test without renewals.
const IDLE_TTL_S: u64 = 3600;
const SAMPLED_REVISIONS: usize = 200;

pub fn survives_upgrade(commit: &str, old: BinaryVersion) {
    let mut cluster = cluster_of_release("upgrade-state", commit);
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.api_port).collect();
    enable_authentication(&ports);
    let token = log_in(&ports, "ann");
    let mut client = FailoverClient::with_token(&ports, &token);
    let idle = leased_key(&mut client, "app/idle", IDLE_TTL_S);
    let renewed = leased_key(&mut client, "app/renewed", LEASE_TTL.as_secs());

    let is_done = AtomicBool::new(false);
    let (written, watched) = thread::scope(|scope| {
        let connect = || FailoverClient::with_token(&ports, &token);
        let is_done = &is_done;
        let stop_guard = StopOnDrop(is_done);
        let watcher = scope.spawn(|| watch(&ports, &token, COUNTERS, LAST_KEY));
        scope.spawn(move || connect().renew_until(&renewed, is_done));
        let write = move |writer| connect().overwrite_until(&format!("{COUNTERS}{writer}"), is_done);
        let writers: Vec<_> = (0..WRITERS).map(|writer| scope.spawn(move || write(writer))).collect();

        upgrade(&mut cluster, commit, old, &mut client, &idle);
        // This takes so long that only renewals under the new version can keep the other lease.
        await_expiry(&mut client, LEASE_TTL.as_secs() + 1);
        client.ok("GET /kv/app/renewed", &Value::Null);

        drop(stop_guard);
        let mut written: History = writers.into_iter().flat_map(|writer| writer.join().expect("no panic")).collect();
        written.extend([client.put_version(LAST_KEY, 1)]);
        (written, watcher.join().expect("no panic"))
    });

    assert!(watched == written, "the watcher saw {} of {} writes, or other values", watched.len(), written.len());
    for port in ports {
        let replayed = watch(&[port], &token, COUNTERS, LAST_KEY);
        assert!(replayed == written, "the history at {port} has {} of {} writes", replayed.len(), written.len());
        let mut client = FailoverClient::with_token(&[port], &token);
        check_past_revisions(&mut client, &written);
        await_deletion(&mut client, "app/renewed");
        assert_eq!(client.ok(&format!("GET /leases/{idle}"), &Value::Null)["keys"], json!(["app/idle"]));
        check_permissions(port);
    }
    check_peer_port(&mut cluster);
}

/// The cluster has no peer credentials. After the upgrade, it is protected all the same.
fn check_peer_port(cluster: &mut Cluster) {
    let mut guest = Node::new("guest", cluster.directory());
    start_node(&mut guest, &["--join", &format!("127.0.0.1:{}", cluster.nodes[0].peer_port)]);
    let await_line = |node: &mut Node, line: &str| {
        eventually(line, DEADLINE, || {
            let log = node.process().log();
            if log.contains(line) { Ok(()) } else { Err(log) }
        });
    };
    await_line(&mut guest, "the cluster requires authentication");
    for node in &mut cluster.nodes {
        await_line(node, "peers must now prove that they are members");
    }
}

/// Upgrades two nodes, downgrades them, and then upgrades all three, which raises the machine version.
fn upgrade(cluster: &mut Cluster, commit: &str, old: BinaryVersion, client: &mut FailoverClient, idle_lease: &str) {
    let mut remaining_before = IDLE_TTL_S;
    for (index, is_new) in [(0, true), (1, true), (1, false), (0, false), (2, true), (0, true), (1, true)] {
        let (binary, known) = if is_new { (e2e::quorate(), current()) } else { (release(commit), old) };
        replace(cluster, index, binary, (old != current()).then_some(known));

        // With each combination of versions, leases expire and every writer makes progress.
        let counters_before = counters(client);
        await_expiry(client, 1);
        eventually("every writer makes progress", DEADLINE, || {
            let counters = counters(client);
            let has_advanced = counters.iter().zip(&counters_before).all(|(now, before)| now > before);
            if has_advanced { Ok(()) } else { Err(format!("{counters:?} after {counters_before:?}")) }
        });
        let remaining = number(&client.ok(&format!("GET /leases/{idle_lease}"), &Value::Null)["remaining"]);
        assert!(remaining <= remaining_before, "a lease went from {remaining_before} s to {remaining} s");
        remaining_before = remaining;
    }
    assert!(remaining_before < IDLE_TTL_S, "the lease has not aged");
}

fn counters(client: &mut FailoverClient) -> Vec<u64> {
    (0..WRITERS).map(|writer| number(&client.ok(&format!("GET /kv/{COUNTERS}{writer}"), &Value::Null))).collect()
}

/// Creates root, and the user `ann` with access to `app/`.
fn enable_authentication(ports: &[u16]) {
    let mut admin = FailoverClient::anonymous(ports);
    for (user, role) in [("root", "root"), ("ann", "app")] {
        admin.ok("POST /auth/roles", &json!({ "name": role }));
        admin.ok("POST /auth/users", &json!({ "name": user, "password": PASSWORD }));
        admin.ok(&format!("PUT /auth/users/{user}/roles/{role}"), &Value::Null);
    }
    admin.ok("PUT /auth/roles/app/permissions?prefix=app/", &json!({ "access": "readwrite" }));
    admin.ok("PUT /auth", &json!({ "enabled": true }));
}

/// Returns a token.
fn log_in(ports: &[u16], user: &str) -> String {
    let credentials = json!({ "name": user, "password": PASSWORD });
    let response = FailoverClient::anonymous(ports).ok("POST /auth/login", &credentials);
    response["token"].as_str().expect("a token").to_owned()
}

/// Writes a key with a new lease, and returns the lease's id.
fn leased_key(client: &mut FailoverClient, key: &str, ttl_s: u64) -> String {
    let lease = client.ok("POST /leases", &json!({ "ttl": ttl_s }))["id"].as_str().expect("an id").to_owned();
    client.ok(&format!("PUT /kv/{key}?lease={lease}"), &json!(true));
    lease
}

/// Creates a lease, and waits until it has expired.
fn await_expiry(client: &mut FailoverClient, ttl_s: u64) {
    client.ok(&format!("PUT /kv/app/expiring?ttl={ttl_s}"), &json!(true));
    await_deletion(client, "app/expiring");
}

fn await_deletion(client: &mut FailoverClient, key: &str) {
    eventually(&format!("{key} expires"), DEADLINE, || {
        let response = client.send(&format!("GET /kv/{key}"), &Value::Null);
        if response.status == 404 { Ok(()) } else { Err(format!("{response:?}")) }
    });
}

fn check_past_revisions(client: &mut FailoverClient, written: &History) {
    let puts: Vec<_> = written.iter().collect();
    let mut random = Random::new(0);
    for _ in 0..SAMPLED_REVISIONS {
        let (revision, put) = random.pick(&puts);
        let value = client.ok(&format!("GET /kv/{}?revision={revision}", put.key), &Value::Null);
        assert_eq!(value, put.value, "at revision {revision}");
    }
}

fn check_permissions(port: u16) {
    assert_eq!(FailoverClient::anonymous(&[port]).send("GET /kv/app/idle", &Value::Null).status, 401);
    for (user, status_elsewhere) in [("ann", 403), ("root", 200)] {
        let mut client = FailoverClient::with_token(&[port], &log_in(&[port], user));
        client.ok("GET /kv/app/idle", &Value::Null);
        assert_eq!(client.send("PUT /kv/other", &json!(1)).status, status_elsewhere, "{user}");
    }
}
