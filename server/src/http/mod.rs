//! The HTTP server. It limits the number of clients, the memory that they use, and the time that they keep the node waiting.
//!
//! ```text
//! accept ─► a place, perhaps that of another client ─► TLS ─► hyper over a Stream ─► answer ─► Router
//!           (places.rs)                      (handshake.rs)   (connection.rs)        (answer.rs)
//! ```
//!
//! Every connection keeps its state in a few atomic numbers ([`Connection`]). Once a second all connections are checked: one
//! whose client neither sends nor reads when it should is closed. No request has a timer of its own.
//!
//! A node that can open no more files cannot write its log, and stops. So some files are kept from clients. Memory is limited,
//! too: requests that are not complete yet, and answers that are not read yet, count in [accounts](account). Places, handshakes and
//! memory are shared so that one [address](source) may use what nobody else needs, and cannot take what others do.
//!
//! Watches and locks [last](Call) as long as their clients want. They end when the client goes, and at once when the server stops.
//!
//! A server that stops answers every client that believes to be connected. Each answer says that the connection closes then. A
//! connection without a request stays open for a moment: its client may be sending one.

mod account;
mod answer;
mod call;
mod connection;
mod framing;
mod handshake;
mod hosts;
mod http2;
mod malformed;
mod metered;
mod places;
mod socket;
mod source;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::Router;
use hyper::Request;
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use self::account::Totals;
pub(crate) use self::call::Call;
use self::connection::{Connection, Instruction, Stream};
pub(crate) use self::handshake::Tls;
use self::handshake::{Greeted, Handshakes};
pub(crate) use self::hosts::{Authentication, Hosts};
use self::malformed::BUFFER_BYTES_MAX;
use self::places::{Place, Places};
use self::socket::Socket;
use crate::memory::Shares;
use crate::origin::Origin;
use crate::recorder::{Recorder, Visit};

/// Most clients at a time, even if the process may open more files.
const CONNECTIONS_MAX: u64 = 10_000;
/// What the buffers of a connection count against the memory limit.
const CONNECTION_BYTES: usize = 48 << 10;
/// Open files that are not for clients: segments of the log, stores, peers.
const FILES_KEPT: u64 = 512;
/// Time between two checks of all connections. [`Connection`] counts these checks as seconds.
const LOOKS_EVERY: Duration = Duration::from_secs(1);
/// How long to wait after an accept that failed. The usual reason is a lack of files or memory.
const ACCEPTS_AGAIN: Duration = Duration::from_secs(1);
/// How long a server that stops accepts clients that come faster than it can serve them.
const ACCEPTS_LAST: Duration = Duration::from_secs(1);
/// How long requests under way may take when the server stops.
pub(crate) const DRAIN: Duration = Duration::from_secs(10);
/// After this part of [`DRAIN`], requests that are still arriving are refused, so that there is time for the answer.
const ARRIVE_WITHIN: Duration = Duration::from_secs(8);
/// Time between two checks of the connections of a server that stops.
const LAST_LOOKS_EVERY: Duration = Duration::from_millis(10);

/// All connected clients, at all addresses.
#[derive(Debug)]
pub(crate) struct Clients {
    places: Arc<Places>,
    handshakes: Handshakes,
    hosts: Hosts,
    recorder: Arc<Recorder>,
}

impl Clients {
    /// Asks for as many open files as [`CONNECTIONS_MAX`] clients need, and makes room for as many clients as it gets files
    /// and memory for.
    pub(crate) fn new(hosts: Hosts, recorder: Arc<Recorder>, memory: Shares) -> Arc<Self> {
        let wanted = CONNECTIONS_MAX + FILES_KEPT;
        let limit = getrlimit(Resource::Nofile);
        let attainable = limit.maximum.unwrap_or(wanted).min(wanted);
        if limit.current.is_some_and(|current| current < attainable) {
            // If this fails, there are fewer places.
            let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(attainable), maximum: limit.maximum });
        }
        let files = getrlimit(Resource::Nofile).current.unwrap_or(wanted);
        let places = (places_of(files) as usize).min(memory.connections / CONNECTION_BYTES);
        Self::with_places(Places::new(places, Totals::new(memory)), hosts, recorder)
    }

    fn with_places(places: Arc<Places>, hosts: Hosts, recorder: Arc<Recorder>) -> Arc<Self> {
        Arc::new(Self { places, handshakes: Handshakes::new(), hosts, recorder })
    }

    /// Checks all connections, again and again. Time in which the process itself does not run is not counted.
    pub(crate) async fn watch(self: Arc<Self>) {
        loop {
            sleep(LOOKS_EVERY).await;
            self.places.look();
            self.recorder.look();
        }
    }

    /// Accepts clients until `stopping` ends, and returns when the connected clients have their answers, after [`DRAIN`] at the
    /// latest. Each request goes to the router that `routes` returns then.
    pub(crate) async fn serve(
        self: Arc<Self>,
        listener: TcpListener,
        tls: Option<Tls>,
        is_monitoring: bool,
        routes: impl Fn() -> Router + Clone + Send + Sync + 'static,
        stopping: impl Future<Output = ()>,
    ) {
        let is_loopback = listener.local_addr().map_or(true, |address| address.ip().to_canonical().is_loopback());
        let files = tls.as_ref().map(|tls| tls.files.clone());
        let hosts = Arc::new(self.hosts.for_listener(is_loopback, files, is_monitoring));
        let (number, mut tasks, mut stopping) = (self.places.number(), JoinSet::new(), pin!(stopping));
        loop {
            let (stream, address) = tokio::select! {
                biased;
                () = &mut stopping => break,
                accepted = accept(&listener) => accepted,
            };
            // An accepted connection is always served.
            let place = self.places.take(number, address).await;
            tasks.spawn(self.clone().admit(stream, place, tls.clone(), hosts.clone(), routes.clone()));
            while tasks.try_join_next().is_some() {}
        }
        let (begun, mut listener) = (Instant::now(), listener.into_std().ok());
        while begun.elapsed() < ACCEPTS_LAST
            && let Some((stream, address)) = next_or_close(&mut listener)
        {
            let place = self.places.take(number, address).await;
            tasks.spawn(self.clone().admit(stream, place, tls.clone(), hosts.clone(), routes.clone()));
        }
        drop(listener);
        while !tasks.is_empty() && begun.elapsed() < DRAIN {
            let is_late = begun.elapsed() >= ARRIVE_WITHIN;
            self.places
                .connections()
                .range((number, 0)..=(number, u64::MAX))
                .for_each(|(_, one)| one.look_last(is_late));
            let _ = timeout(LAST_LOOKS_EVERY, async { while tasks.join_next().await.is_some() {} }).await;
        }
        if !tasks.is_empty() {
            let (connections, seconds) = (tasks.len(), DRAIN.as_secs());
            tracing::warn!(
                connections,
                seconds,
                "requests were still under way when this node had to stop: they are aborted"
            );
            tasks.shutdown().await;
        }
    }

    /// The task of a connection. The first bytes tell its protocol, also if ALPN has named one.
    async fn admit(
        self: Arc<Self>,
        tcp: TcpStream,
        place: Place,
        tls: Option<Tls>,
        hosts: Arc<Hosts>,
        routes: impl Fn() -> Router,
    ) {
        let connection = &place.connection;
        let begun = async {
            let mut greeted = match &tls {
                Some(tls) => self.handshakes.greet(tls, tcp, place.address, connection.source()).await?,
                None => Greeted { socket: Socket::plain(tcp), certificate_name: None },
            };
            let is_http2 = greeted.socket.begins_with(http2::BEGINS).await.ok()?;
            Some((greeted, is_http2))
        };
        let visit = self.recorder.visit(place.address);
        let Some((Greeted { socket, certificate_name }, is_http2)) = connection.unless_over(begun).await.flatten()
        else {
            return;
        };
        let origin = Origin { address: Some(place.address.ip().to_canonical()), certificate_name };
        // In boxes, so that a connection needs no memory for them while it says nothing.
        match is_http2 {
            true => Box::pin(http2::serve(socket, connection, &hosts, &visit, &origin, routes)).await,
            false => Box::pin(serve_http1(socket, connection, &hosts, &visit, &origin, routes)).await,
        }
    }
}

/// How many clients there may be if the process may open `files` files.
fn places_of(files: u64) -> u64 {
    files.saturating_sub(FILES_KEPT).max(files / 4).clamp(1, CONNECTIONS_MAX)
}

async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        let error = match listener.accept().await {
            Ok((stream, address)) => {
                // An error only costs latency. If the connection is already gone, its first read fails, too.
                let _ = stream.set_nodelay(true);
                return (stream, address);
            }
            Err(error) => error,
        };
        if !is_of_client(&error) {
            tracing::error!(%error, "cannot accept a client's connection; trying again in a second");
            sleep(ACCEPTS_AGAIN).await;
        }
    }
}

/// Whether an accept failed because the client had closed the connection before.
fn is_of_client(error: &io::Error) -> bool {
    use ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}

/// The next connection that the system has accepted. If there is none, closes the listener: nothing comes between the two, so that
/// hardly any client is cut off that believes to be connected.
fn next_or_close(listener: &mut Option<std::net::TcpListener>) -> Option<(TcpStream, SocketAddr)> {
    loop {
        let served = |(stream, address): (std::net::TcpStream, _)| {
            stream.set_nonblocking(true)?;
            stream.set_nodelay(true)?;
            Ok((TcpStream::from_std(stream)?, address))
        };
        match listener.as_ref()?.accept().and_then(served) {
            Ok(accepted) => return Some(accepted),
            Err(error) if is_of_client(&error) => {}
            // There are no more of them, or no more files.
            Err(_) => *listener = None,
        }
    }
}

async fn serve_http1(
    stream: Socket,
    connection: &Arc<Connection>,
    hosts: &Hosts,
    visit: &Visit,
    origin: &Origin,
    routes: impl Fn() -> Router,
) {
    let service = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(origin.clone());
        let call = Call::of(&request);
        let trace = visit.request(&request, !request.body().is_end_stream(), call.lasts);
        trace.follow(answer::answer(connection, hosts, routes(), call, request))
    });
    let io = TokioIo::new(Stream::new(stream, connection.clone(), visit.visitor()));
    let mut http = http1::Builder::new();
    // A client that has shut down its sending side may still wait for the answer, above all to a write.
    http.max_buf_size(BUFFER_BYTES_MAX).half_close(true);
    let mut serving = http.serve_connection(io, service);
    let mut finishing = false;
    let served = poll_fn(|cx| {
        // This comes first: a request that has arrived is answered.
        let served = Pin::new(&mut serving).poll(cx);
        if served.is_ready() || finishing || !connection.is_over() {
            return served;
        }
        finishing = true;
        Pin::new(&mut serving).graceful_shutdown();
        Pin::new(&mut serving).poll(cx)
    });
    // Errors of the connection are not logged: only its client needs to know them.
    if let Some(Err(error)) = unless_cut(connection, served).await {
        let http1::Parts { mut io, read_buf, .. } = serving.into_parts();
        unless_cut(connection, Box::pin(malformed::answer(io.inner_mut(), &error, &read_buf))).await;
    }
}

/// The result of `work`; `None` if the connection is cut before. Each new instruction polls it.
async fn unless_cut<T>(connection: &Connection, mut work: impl Future<Output = T> + Unpin) -> Option<T> {
    let polled = poll_fn(|cx| {
        connection.register(cx.waker());
        if connection.instruction() == Instruction::Cut {
            return Poll::Ready(None);
        }
        Pin::new(&mut work).poll(cx).map(Some)
    });
    polled.await
}
