//! Shutdown on a signal: of a node with active clients, and of a blocked CLI command.

use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use e2e::http::{self, Response};
use e2e::{Cluster, DEADLINE, Process, Signal, eventually, pause, quorate};

const CLIENTS: usize = 24;

/// Writes on one connection until a response has `Connection: close`. Returns the status codes. A lost connection is an
/// error.
fn write_until_it_closes(port: u16, key: &str, responses: &AtomicUsize) -> io::Result<Vec<u16>> {
    let mut connection = BufReader::new(http::connect(http::localhost(port), DEADLINE)?);
    let request = http::request("PUT", &format!("/kv/{key}"), Some(b"1"));
    let mut statuses = Vec::new();
    loop {
        connection.get_mut().write_all(&request)?;
        let response = Response::read(&mut connection)?;
        statuses.push(response.status);
        responses.fetch_add(1, Ordering::Relaxed);
        if response.header("connection") == Some("close") {
            return Ok(statuses);
        }
    }
}

#[test]
fn every_write_gets_a_response_during_shutdown() {
    let mut cluster = Cluster::started("stop-responses", 3);
    let leader = cluster.wait_leader();
    for stopped in [(leader + 1) % 3, leader] {
        let port = cluster.nodes[stopped].api_port;
        let responses = Arc::new(AtomicUsize::new(0));
        let client = |number: usize| {
            let responses = responses.clone();
            thread::spawn(move || write_until_it_closes(port, &format!("{stopped}-{number}"), &responses))
        };
        let clients: Vec<_> = (0..CLIENTS).map(client).collect();
        eventually("all clients write", DEADLINE, || match responses.load(Ordering::Relaxed) {
            few if few < 10 * CLIENTS => Err(format!("{few} responses")),
            _ => Ok(()),
        });
        assert_eq!(cluster.nodes[stopped].stop(Signal::TERM).code(), Some(0));
        for client in clients {
            let statuses = client.join().expect("it does not panic").expect("every request gets a response");
            assert!(statuses.iter().all(|status| *status == 200), "{statuses:?}");
        }
        cluster.start(stopped);
        cluster.nodes[stopped].wait_ready();
    }
}

#[test]
fn second_signal_aborts_a_backup_blocked_on_a_pipe() {
    let cluster = Cluster::started("stop-backup", 1);
    // More than a pipe holds.
    cluster.put(0, "large", &format!("\"{}\"", "x".repeat(500_000)));
    let pipe = cluster.directory().path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("mkfifo is there").success());
    let _unread = File::options().read(true).write(true).open(&pipe).expect("it is there");
    let mut command = Command::new("sh");
    command.args(["-c", "exec \"$0\" backup - --api \"$1\" > \"$2\""]).arg(quorate().get_program());
    command.arg(format!("127.0.0.1:{}", cluster.nodes[0].api_port)).arg(&pipe);
    let mut backup = Process::start(command, &cluster.directory().path().join("backup.log"));
    eventually("it waits for the pipe", DEADLINE, || {
        let waits = fs::read_to_string(format!("/proc/{}/wchan", backup.id())).map_err(|error| error.to_string())?;
        if waits.contains("pipe_write") { Ok(()) } else { Err(waits) }
    });
    backup.signal(Signal::TERM);
    // Signals in quick succession count as one.
    pause(Duration::from_millis(400));
    let started = Instant::now();
    backup.signal(Signal::TERM);
    assert_eq!(backup.wait().code(), Some(1));
    assert!(started.elapsed() < Duration::from_secs(3), "{:?}", started.elapsed());
}

#[test]
fn systemd_is_notified_of_start_stop_and_catch_up() {
    let mut cluster = Cluster::new("notify", 2);
    let name = format!("quorate-notify-{}", std::process::id());
    let systemd = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).expect("short")).expect("it is free");
    systemd.set_read_timeout(Some(DEADLINE)).expect("it is not zero");
    let receive = |word: &str| loop {
        let mut message = [0; 4096];
        let len = systemd.recv(&mut message).expect(word);
        let message = String::from_utf8_lossy(&message[..len]).into_owned();
        if message.contains(word) {
            break message;
        }
    };
    let start = |cluster: &mut Cluster| {
        let mut command = cluster.command(0);
        command.env("NOTIFY_SOCKET", format!("@{name}"));
        cluster.nodes[0].start(command);
    };
    start(&mut cluster);
    let first = receive("READY=1");
    assert!(first.contains("STATUS=not ready: ") && first.contains("n2"), "{first}");
    cluster.start(1);
    receive("STATUS=ready");
    assert_eq!(cluster.put(0, "a", "1").revision, 1);

    cluster.nodes[1].kill();
    cluster.nodes[0].stop(Signal::TERM);
    receive("STOPPING=1");
    start(&mut cluster);
    // Longer than the readiness timeout of a first start.
    pause(Duration::from_secs(4));
    cluster.start(1);
    assert_eq!(receive("READY=1"), "READY=1\nSTATUS=ready");
}
