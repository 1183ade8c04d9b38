mod gateway;
mod handshakes;
mod limits;
mod malformed;
mod origins;
mod pressure;
mod rest;
mod streams;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::routing::{get, post, put};
use futures_util::{StreamExt, stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::account::Use;
use super::connection::Phase;
use super::source::Source;
use super::*;
use crate::rest::body::read_body;

const LARGE: usize = 32 << 20;

#[test]
fn clients_leave_files_for_the_node() {
    for (files, clients) in [(256, 64), (600, 150), (1_024, 512), (10_512, 10_000), (1 << 20, 10_000), (1, 1)] {
        assert_eq!(places_of(files), clients, "{files}");
    }
}

#[test]
fn all_connections_share_one_budget_and_small_things_are_free() {
    let (all, source) = (Arc::new(Totals::default()), Arc::new(Source::default()));
    let [a, b] = [(); 2].map(|()| Connection::new(all.clone(), source.clone()));
    assert!(a.hold(63 << 20));
    assert!(a.hold(63 << 20), "these bytes are reserved already");
    assert!(!b.hold(1 << 20) && b.hold(16 << 10));
    b.release();
    a.release();
    a.release();
    assert_eq!(all.held.bytes(Use::Exchange), 0);
    assert!(!a.hold(usize::MAX) && b.hold(63 << 20));
}

struct Server {
    at: SocketAddr,
    clients: Arc<Clients>,
    stop: oneshot::Sender<()>,
    serving: JoinHandle<()>,
    _watch: JoinSet<()>,
}

async fn serving(places: usize) -> Server {
    let late = async || {
        sleep(Duration::from_millis(50)).await;
        "late"
    };
    let large = async || vec![b'x'; LARGE];
    let whole = async |request: Request| read_body(request.into_body(), LARGE).await;
    let router = Router::new().route("/", get("here")).route("/large", get(large)).route("/slow", get(late));
    serving_with(places, router.route("/whole", put(whole))).await
}

async fn serving_with(places: usize, router: Router) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let at = listener.local_addr().expect("its address");
    let clients = Clients::with_places(
        Places::new(places, Totals::default()),
        Hosts::default(),
        crate::recorder::Recorder::new("n1", Duration::ZERO),
    );
    let (stop, stopping) = oneshot::channel();
    let serving = clients.clone().serve(listener, None, false, move || router.clone(), async { drop(stopping.await) });
    let mut watch = JoinSet::new();
    watch.spawn(clients.clone().watch());
    Server { at, clients, stop, serving: tokio::spawn(serving), _watch: watch }
}

impl Server {
    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.at).await.expect("it listens")
    }

    async fn ask(&self, client: &mut TcpStream) {
        client.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await.expect("it is connected");
        let mut answer = Vec::new();
        while !answer.ends_with(b"\r\n\r\nhere") {
            assert!(client.read_buf(&mut answer).await.expect("an answer") > 0, "the connection was closed");
        }
    }
}

/// Waits for a state, for so many seconds of the test's clock.
async fn within(seconds: u64, what: &str, holds: impl Fn() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed().as_secs() < seconds, "{what}: not within {seconds} s");
        sleep(Duration::from_millis(10)).await;
    }
}

/// Routes that behave like etcd's: they wait, follow, answer each message, or say much.
async fn serving_like_etcd() -> Server {
    let piece = |bytes| Ok::<_, io::Error>(vec![b'x'; bytes]);
    let waits = post(async |_: Bytes| std::future::pending::<()>().await);
    let follows = post(async |body: Body| Body::from_stream(body.into_data_stream().chain(stream::pending())));
    let floods = post(move || async move { Body::from_stream(stream::repeat(1 << 20).map(piece)) });
    let echoes = post(async |body: Body| Body::from_stream(body.into_data_stream()));
    let reads = post(async |body: Body| read_body(body, 3 << 20).await.map(|all| format!("{} bytes", all.len())));
    let routes = [
        ("/v3/lock/lock", "/v3lockpb.Lock/Lock", waits),
        ("/v3/watch", "/etcdserverpb.Watch/Watch", follows),
        ("/v3/election/observe", "/v3electionpb.Election/Observe", floods),
        ("/v3/lease/keepalive", "/etcdserverpb.Lease/LeaseKeepAlive", echoes),
        ("/v3/kv/put", "/etcdserverpb.KV/Put", reads),
        ("/v3/kv/range", "/etcdserverpb.KV/Range", post(async || vec![0; LARGE])),
    ];
    let mut router = Router::new().route("/", get("here"));
    for (json, grpc, route) in routes {
        router = router.route(json, route.clone()).route(grpc, route);
    }
    serving_with(20, router).await
}

/// Whether the other side has closed or reset the connection. Reads what still arrives.
async fn is_closed(client: &mut TcpStream) -> bool {
    matches!(client.read(&mut [0; 4096]).await, Ok(0) | Err(_))
}

#[tokio::test]
async fn who_has_nothing_to_ask_makes_room() {
    let server = serving(2).await;
    let (mut idle, mut busy) = (server.connect().await, server.connect().await);
    server.ask(&mut busy).await;
    for _ in 0..5 {
        server.ask(&mut server.connect().await).await;
    }
    assert!(is_closed(&mut idle).await);
}

#[tokio::test]
async fn all_who_are_connected_may_leave_and_come_again() {
    let server = serving(3).await;
    let mut clients = Vec::new();
    for _ in 0..20 {
        let mut client = server.connect().await;
        server.ask(&mut client).await;
        clients.push(client);
    }
    assert!(server.clients.places.connections().len() <= 3);
}

#[tokio::test]
async fn who_has_said_everything_is_answered_and_who_has_gone_is_forgotten() {
    let server = serving(2).await;
    let mut client = server.connect().await;
    client.write_all(b"GET /slow HTTP/1.1\r\nHost: a\r\n\r\n").await.expect("it is connected");
    client.shutdown().await.expect("it is connected");
    let mut answer = String::new();
    client.read_to_string(&mut answer).await.expect("an answer");
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("late"), "{answer:?}");
    let mut gone = server.connect().await;
    server.ask(&mut gone).await;
    drop(gone);
    let emptied = async {
        while !server.clients.places.connections().is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(10), emptied).await.expect("no client is connected");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_comes_by_the_byte_is_cut_off() {
    let server = serving(1).await;
    let mut client = server.connect().await;
    server.ask(&mut client).await;
    let begun = Instant::now();
    for byte in b"GET / HTTP/1.1\r\nHost: a long name\r\n\r\n" {
        if client.write_all(&[*byte]).await.is_err() {
            break;
        }
        sleep(Duration::from_secs(3)).await;
    }
    assert!(is_closed(&mut client).await);
    assert!(begun.elapsed() >= Duration::from_secs(30));
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_nobody_reads_is_cut_off_and_gives_its_bytes_back() {
    let server = serving(1).await;
    let held = || server.clients.places.totals.held.bytes(Use::Exchange);
    let mut client = server.connect().await;
    client.write_all(b"GET /large HTTP/1.1\r\nHost: a\r\n\r\n").await.expect("it is connected");
    while held() == 0 {
        sleep(Duration::from_millis(10)).await;
    }
    assert!(held() >= LARGE);
    let begun = Instant::now();
    while held() > 0 {
        assert!(begun.elapsed() < Duration::from_secs(90), "the connection is never closed");
        sleep(Duration::from_secs(1)).await;
    }
    assert!(begun.elapsed() >= Duration::from_secs(29), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_closed_after_two_minutes() {
    let server = serving(1).await;
    let mut client = server.connect().await;
    server.ask(&mut client).await;
    let begun = Instant::now();
    assert!(is_closed(&mut client).await);
    assert!((119..=125).contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
}

#[test]
fn who_is_waited_for_and_for_how_long() {
    for (phase, seconds) in [
        (Phase::Idle, Some(121)),
        (Phase::Receiving, Some(31)),
        (Phase::Working, None),
        // Nothing that is written waits for the client.
        (Phase::Answering, None),
        (Phase::Streaming, None),
        (Phase::Following, None),
        (Phase::Lingering, Some(31)),
    ] {
        let connection = Connection::new(Arc::default(), Arc::default());
        connection.enter(phase);
        let stays = (1..1_000).find(|_| {
            connection.look();
            connection.instruction() != Instruction::Stay
        });
        assert_eq!(stays, seconds, "{phase:?}");
        let instruction = if phase == Phase::Idle { Instruction::Finish } else { Instruction::Cut };
        assert!(seconds.is_none() || connection.instruction() == instruction, "{phase:?}");
    }
    // A connection that was asked to finish is closed earlier.
    let connection = Connection::new(Arc::default(), Arc::default());
    connection.enter(Phase::Receiving);
    connection.ask(Instruction::Finish);
    (0..5).for_each(|_| connection.look());
    assert_eq!(connection.instruction(), Instruction::Finish);
    connection.look();
    assert_eq!(connection.instruction(), Instruction::Cut);
}

const GET: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";

/// Reads until the server closes its side. A reset is an error.
async fn read_all(client: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    client.read_to_end(&mut answer).await.expect("the connection ends in an orderly way");
    String::from_utf8(answer).expect("text")
}

fn is_last(answer: &str) -> bool {
    answer.starts_with("HTTP/1.1 200") && answer.contains("connection: close\r\n") && answer.ends_with("here")
}

#[tokio::test(start_paused = true)]
async fn a_server_that_stops_answers_who_is_connected() {
    let server = serving(10).await;
    let (mut quiet, mut busy, mut pipelining) =
        (server.connect().await, server.connect().await, server.connect().await);
    server.ask(&mut quiet).await;
    sleep(Duration::from_secs(5)).await;
    server.ask(&mut busy).await;
    server.ask(&mut pipelining).await;
    // The server has not run since: only the system has accepted this one.
    let waiting = std::net::TcpStream::connect(server.at).expect("it listens");
    waiting.set_nonblocking(true).expect("it is a socket");
    let mut waiting = TcpStream::from_std(waiting).expect("it is a socket");
    server.stop.send(()).expect("it serves");

    sleep(Duration::from_millis(20)).await;
    TcpStream::connect(server.at).await.expect_err("it accepts nobody else");
    quiet.write_all(GET).await.expect("it is connected");
    pipelining.write_all(&GET.repeat(1000)).await.expect("it is connected");
    sleep(Duration::from_millis(300)).await;
    for client in [&mut busy, &mut waiting] {
        client.write_all(GET).await.expect("it is connected");
    }
    for client in [&mut quiet, &mut pipelining, &mut busy, &mut waiting] {
        let answer = read_all(client).await;
        assert!(is_last(&answer), "{answer:?}");
    }
    drop((quiet, pipelining, busy, waiting));
    server.serving.await.expect("it does not panic");
}

/// How many milliseconds a server takes to stop after a client has sent this and has then been quiet for some seconds. The client
/// then sends `more`, again and again. Returns the answer, too.
async fn stop_beside(sent: &[u8], quiet: u64, more: &[u8]) -> (u128, String) {
    let server = serving(1).await;
    let mut client = server.connect().await;
    client.write_all(sent).await.expect("it is connected");
    sleep(Duration::from_secs(quiet)).await;
    server.stop.send(()).expect("it serves");
    let begun = Instant::now();
    let mut serving = server.serving;
    while timeout(Duration::from_millis(100), &mut serving).await.is_err() {
        // The server may have closed the connection.
        let _ = client.write_all(more).await;
    }
    let took = begun.elapsed().as_millis();
    let mut answer = Vec::new();
    // The server may have cut it off.
    let _ = client.read_to_end(&mut answer).await;
    (took, String::from_utf8_lossy(&answer).into_owned())
}

#[tokio::test(start_paused = true)]
async fn no_client_keeps_a_server_from_stopping() {
    let upload = b"PUT /whole HTTP/1.1\r\nHost: a\r\nContent-Length: 9999\r\n\r\n1".as_slice();
    let long = b"PUT /whole HTTP/1.1\r\nHost: a\r\nContent-Length: 30000000\r\n\r\n1".as_slice();
    let old = b"GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n".as_slice();
    let nothing = b"".as_slice();
    for (client, sent, quiet, more, within, ends) in [
        ("says nothing", nothing, 0, nothing, 450..=600, ""),
        ("has said nothing for long", b"", 5, b"", 0..=100, ""),
        ("had an answer just now", GET, 0, b"", 450..=600, "here"),
        ("had an answer long ago", GET, 5, b"", 0..=100, "here"),
        ("asks on an old connection", old, 5, old, 0..=700, "here"),
        ("sends half a request", upload, 0, b"", 4_000..=7_000, "\"not-applied\""),
        ("sends for long", long, 0, [b'1'; 64 << 10].as_slice(), 8_000..=9_000, "\"not-applied\""),
        ("sends half a head", &upload[..20], 0, b"", 4_000..=8_000, ""),
        ("reads nothing", b"GET /large HTTP/1.1\r\nHost: a\r\n\r\n", 0, b"", 4_000..=7_000, ""),
    ] {
        let (took, answer) = stop_beside(sent, quiet, more).await;
        assert!(within.contains(&took), "a client that {client}: {took} ms");
        assert!(answer.contains(ends), "a client that {client}: {answer:?}");
    }
}
