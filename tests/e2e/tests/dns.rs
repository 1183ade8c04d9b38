//! Host names as in real networks: a name resolves to all nodes or to an unresponsive address, and the first or only
//! name server is dead. Each node gets its own `/etc/hosts` or `/etc/resolv.conf`, which needs root.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use e2e::{Cluster, DEADLINE, Node, Process, Signal, TestDir, eventually, quorate, wait_voters};

/// Wraps the command in a mount namespace in which `files` replace system files. `None` if that is not permitted.
fn with_files(command: &Command, files: &[(&Path, &str)]) -> Option<Command> {
    isolated(command, "-m", "true", files)
}

/// Wraps the command in the namespaces that the `unshare` flag selects, and runs `setup` first.
fn isolated(command: &Command, flag: &str, setup: &str, files: &[(&Path, &str)]) -> Option<Command> {
    let binds = files.iter().map(|(file, over)| format!("mount --bind '{}' {over} && ", file.display()));
    let script = format!("{setup} && {}exec \"$@\"", binds.collect::<String>());
    let namespace = [flag, "--propagation", "private", "sh", "-c"];
    let allowed = Command::new("unshare").args(namespace).arg(setup).status().is_ok_and(|status| status.success());
    if !allowed {
        e2e::skip("cannot create a namespace, which needs root, `unshare` and `ip`");
        return None;
    }
    let mut wrapped = Command::new("unshare");
    wrapped.args(namespace).args([&script, "sh"]).arg(command.get_program()).args(command.get_args());
    Some(wrapped)
}

/// The command for a node that joins through a host name.
fn join_command(node: &Node, name: &str, port: u16) -> Command {
    let mut command = quorate();
    command.args(["--name", &node.name, "--api-addr", &format!("127.0.0.1:{}", node.api_port), "--data-dir"]);
    command.arg(&node.data_dir).args(["--peer-url", &format!("http://127.0.0.9:{port}")]);
    command.args(["--join", &format!("{name}:{port}")]);
    command
}

/// The wildcard address of the image, in a namespace that has only loopback.
#[test]
fn every_listener_rejects_a_foreign_host_without_authentication() {
    let directory = TestDir::new("wildcard-hosts");
    let script = r#"
        "$0" --dialect raftstarter --kv-store memory --node-id n1.example --raft-advertise-addr 127.0.0.1 \
            --api-addr :8080 --metrics-addr :2381 2>log & trap "kill $!" EXIT
        until curl -sf -o /dev/null 127.0.0.1:8080/readyz; do kill -0 $! || exit; sleep 0.1; done
        for host in rebound.example n1.example quorate.prod.svc quorate-0.quorate-peers 10.0.0.1; do
            for url in 8080/kv 2381/metrics 11000/key/a; do
                curl -s -o /dev/null -w '%{http_code} ' -H "Host: $host" 127.0.0.1:$url
            done
            echo
        done"#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).arg(quorate().get_program());
    let Some(mut command) = isolated(&shell, "-n", "ip link set lo up", &[]) else { return };
    command.current_dir(directory.path()).env("no_proxy", "*");
    let output = e2e::output(command);
    let statuses = String::from_utf8_lossy(&output.stdout);
    let known = "200 200 200 ";
    assert_eq!(Vec::from_iter(statuses.lines()), ["403 403 403 ", known, known, known, known], "{output:?}");
}

#[test]
fn node_joins_by_a_name_that_also_resolves_to_itself_and_dead_hosts() {
    let cluster = Cluster::started("names-of-all", 1);
    let port = cluster.nodes[0].peer_port;
    // Accepts connections but never responds.
    let _silent = TcpListener::bind(("127.0.0.8", port)).expect("an address of this machine");
    let hosts = cluster.directory().path().join("hosts");
    let addresses = ["127.0.0.9", "127.0.0.8", "127.0.0.1"].map(|address| format!("{address} all.example\n"));
    fs::write(&hosts, addresses.concat()).expect("it can be written");
    let mut joiner = Node::new("n2", cluster.directory());
    let Some(command) = with_files(&join_command(&joiner, "all.example", port), &[(&hosts, "/etc/hosts")]) else {
        return;
    };
    joiner.start(command);
    wait_voters(&cluster.nodes[0], &["n1", "n2"]);
    joiner.wait_ready();
    cluster.put(0, "a", "1");
}

/// A name server that resolves every IPv4 query to 127.0.0.1, until the socket is closed.
fn serve_dns(socket: &UdpSocket) {
    let mut buf = [0; 512];
    while let Ok((len, from)) = socket.recv_from(&mut buf) {
        let name_end = 12 + buf[12..len].iter().position(|byte| *byte == 0).expect("a name ends");
        let end = name_end + 5;
        let is_v4 = buf[name_end + 1..name_end + 3] == [0, 1];
        let mut response = [&buf[..2], &[0x81, 0x80, 0, 1, 0, u8::from(is_v4), 0, 0, 0, 0], &buf[12..end]].concat();
        if is_v4 {
            response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 5, 0, 4, 127, 0, 0, 1]);
        }
        // The client may be gone.
        let _ = socket.send_to(&response, from);
    }
}

#[test]
fn dead_first_name_server_only_delays_startup() {
    let (Ok(dead), Ok(alive)) = (UdpSocket::bind("127.0.0.7:53"), UdpSocket::bind("127.0.0.6:53")) else {
        return e2e::skip("cannot listen at port 53, which needs root");
    };
    std::thread::spawn(move || serve_dns(&alive));
    let mut cluster = Cluster::new("names-dead-server", 3);
    let file = |name: &str, text: &str| {
        let path = cluster.directory().path().join(name);
        fs::write(&path, text).expect("it can be written");
        path
    };
    let resolv = file("resolv.conf", "nameserver 127.0.0.7\nnameserver 127.0.0.6\n");
    let order = file("nsswitch.conf", "hosts: files dns\n");
    let files = [(resolv.as_path(), "/etc/resolv.conf"), (order.as_path(), "/etc/nsswitch.conf")];
    let list: Vec<_> = cluster.nodes.iter().map(|n| format!("{0}={0}.example:{1}", n.name, n.peer_port)).collect();
    let started = Instant::now();
    for node in &mut cluster.nodes[..3] {
        let mut command = quorate();
        command.args(["--name", &node.name, "--api-addr", &format!("127.0.0.1:{}", node.api_port)]);
        command.args(["--peer-url", &format!("127.0.0.1:{}", node.peer_port), "--initial-cluster", &list.join(",")]);
        command.arg("--data-dir").arg(&node.data_dir);
        let Some(command) = with_files(&command, &files) else { return };
        node.start(command);
    }
    for node in &mut cluster.nodes {
        node.wait_ready();
    }
    assert!(started.elapsed() > Duration::from_secs(4), "the dead server was asked first");
    cluster.put(0, "a", "1");
    drop(dead);
}

#[test]
fn hung_dns_lookup_does_not_block_exit() {
    let directory = TestDir::new("names-silent-server");
    let file = |name: &str, text: &str| {
        let path = directory.path().join(name);
        fs::write(&path, text).expect("it can be written");
        path
    };
    let resolv = file("resolv.conf", "nameserver 192.0.2.53\n");
    let order = file("nsswitch.conf", "hosts: files dns\n");
    let files = [(resolv.as_path(), "/etc/resolv.conf"), (order.as_path(), "/etc/nsswitch.conf")];
    // A private network namespace, in which packets to the name server are dropped.
    let setup = "ip link set lo up && ip route add 192.0.2.53 dev lo";
    let data = directory.path().join("data").display().to_string();
    let backup = directory.path().join("backup").display().to_string();
    let node = ["--name", "a", "--data-dir", &data, "--initial-cluster", "a=127.0.0.1:2380,b=b.example:2380"];
    let tasks = [&["backup", &backup, "--api", "b.example:8080"][..], &["member", "list", "--api", "b.example:8080"]];
    for (args, code) in [(&node[..], 0)].into_iter().chain(tasks.map(|task| (task, 1))) {
        let mut command = quorate();
        command.args(args);
        let Some(command) = isolated(&command, "-mn", setup, &files) else { return };
        let mut process = Process::start(command, &directory.path().join("log"));
        eventually("it asks the name server", DEADLINE, || {
            let sockets = fs::read_to_string(format!("/proc/{}/net/udp", process.id())).map_err(|e| e.to_string())?;
            // A socket that is connected to port 53 of 192.0.2.53.
            if sockets.contains("350200C0:0035") { Ok(()) } else { Err(sockets) }
        });
        let started = Instant::now();
        process.signal(Signal::TERM);
        assert_eq!(process.wait().code(), Some(code), "{args:?}");
        // The system resolver times out after 10 s.
        assert!(started.elapsed() < Duration::from_secs(4), "{args:?}: {:?}", started.elapsed());
    }
}
