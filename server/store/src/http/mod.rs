//! The HTTP server. It limits the number of clients, their memory, and how long they keep the node waiting.
//!
//! ```text
//! accept ─► permit, perhaps by eviction ─► TLS ─────────► hyper over a TrackedSocket ─► respond ─► Router
//!           connection_limit.rs            handshake.rs   connection.rs                 respond.rs
//! ```
//!
//! A connection that starts with the HTTP/2 preface goes to [`http2`] instead, and its gRPC calls bypass the router:
//! see [`routes`].
//!
//! Each connection keeps its state in a few atomics ([`ConnState`]). All connections are checked once a second, and one
//! whose client neither sends nor reads when it should is closed. No request has its own timer.
//!
//! A node that runs out of file descriptors cannot write its WAL, and stops, so some are withheld from clients.
//! Connections, requests and responses reserve their [memory], and wait for it through flow control. One
//! [IP address](per_ip) may use all idle connections and handshakes, but cannot lock out others.
//!
//! Watches and locks are [long-lived](CallInfo). They end when the client disconnects, and at once on shutdown.
//!
//! On graceful shutdown, every connected client gets a response, which announces that the connection closes. An idle
//! connection stays open briefly, because its client may be sending a request.

mod call;
mod close_pacer;
mod connection;
mod connection_limit;
mod framing;
mod handshake;
mod host_names;
mod hosts;
mod http2;
mod listener;
mod malformed;
mod memory;
mod metered;
mod per_ip;
mod respond;
mod routes;
mod socket;
mod stream_server;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

pub(crate) use self::call::CallInfo;
use self::close_pacer::ClosePacer;
use self::connection::{CloseMode, ConnState, TrackedSocket};
use self::connection_limit::{ConnectionLimit, ConnectionPermit};
pub(crate) use self::handshake::AcceptorTls;
use self::handshake::HandshakeLimiter;
pub(crate) use self::hosts::{AuthRequired, HostPolicy};
pub(crate) use self::listener::Listener;
use self::listener::next_or_close;
use self::malformed::BUFFER_BYTES_MAX;
pub(crate) use self::routes::{RouterCell, Routes};
pub use self::socket::ByteStream;
use self::socket::ClientSocket;
pub use self::stream_server::StreamServer;
use crate::observability::request_log::{RequestLog, TrackedConnection};
use crate::service::memory::MemoryPool;
use crate::service::origin::ClientOrigin;

/// The most concurrent clients, even if the process may open more files.
const CONNECTIONS_MAX: u64 = 10_000;
/// File descriptors withheld from clients: for WAL segments, stores and peers.
const RESERVED_FDS: u64 = 512;
/// The interval between checks of all connections. [`ConnState`] counts these checks as seconds.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stopping server keeps accepting from a backlog that does not run empty.
const BACKLOG_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long requests in flight may take during shutdown.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// After this part of [`DRAIN_TIMEOUT`], requests still arriving are rejected, to leave time for the response.
const DRAIN_READ_TIMEOUT: Duration = Duration::from_secs(8);
/// The interval between checks of the connections during shutdown.
const DRAIN_TICK_INTERVAL: Duration = Duration::from_millis(10);

/// The connections of all listeners.
pub(crate) struct HttpServer {
    limit: Arc<ConnectionLimit>,
    handshakes: HandshakeLimiter,
    closes: ClosePacer,
    hosts: HostPolicy,
    request_log: Arc<RequestLog>,
}

impl HttpServer {
    /// Raises the file descriptor limit for [`CONNECTIONS_MAX`] clients, and admits as many as the descriptors and the
    /// memory allow.
    pub(crate) fn new(
        hosts: HostPolicy,
        request_log: Arc<RequestLog>,
        pool: MemoryPool,
        message_bytes_max: usize,
    ) -> Arc<Self> {
        let wanted = CONNECTIONS_MAX + RESERVED_FDS;
        let limit = getrlimit(Resource::Nofile);
        let attainable = limit.maximum.unwrap_or(wanted).min(wanted);
        if limit.current.is_some_and(|current| current < attainable) {
            // If this fails, the connection limit is lower.
            let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(attainable), maximum: limit.maximum });
        }
        let files = getrlimit(Resource::Nofile).current.unwrap_or(wanted);
        let capacity = connections_for_fds(files) as usize;
        Self::with_limit(ConnectionLimit::new(capacity, pool, message_bytes_max), hosts, request_log)
    }

    fn with_limit(limit: Arc<ConnectionLimit>, hosts: HostPolicy, request_log: Arc<RequestLog>) -> Arc<Self> {
        Arc::new(Self { limit, handshakes: HandshakeLimiter::new(), closes: ClosePacer::new(), hosts, request_log })
    }

    /// Checks all connections periodically. Time during which the process is paused does not count.
    pub(crate) async fn run_ticker(self: Arc<Self>) {
        loop {
            Runtime::sleep(TICK_INTERVAL).await;
            self.limit.tick();
            self.request_log.collect();
        }
    }

    /// Accepts clients until `stopping` completes, then drains them for at most [`DRAIN_TIMEOUT`]. Each request goes to
    /// the handlers that `routes` returns at that time.
    pub(crate) async fn serve(
        self: Arc<Self>,
        listener: Listener,
        tls: Option<AcceptorTls>,
        is_monitoring: bool,
        routes: impl Fn() -> Routes + Clone + Send + Sync + 'static,
        stopping: impl Future<Output = ()>,
    ) {
        let files = tls.as_ref().map(|tls| tls.files.clone());
        let hosts = Arc::new(self.hosts.for_listener(listener.is_local(), files, is_monitoring));
        let number = self.limit.next_id();
        let mut tasks = JoinSet::new();
        let mut stopping = pin!(stopping);
        loop {
            let (stream, address) = tokio::select! {
                biased;
                () = &mut stopping => break,
                accepted = listener.accept() => accepted,
            };
            // An accepted connection is always served.
            let permit = self.limit.acquire(number, address).await;
            tasks.spawn(self.clone().serve_connection(stream, permit, tls.clone(), hosts.clone(), routes.clone()));
            while tasks.try_join_next().is_some() {}
        }
        let start = Instant::now();
        let mut listener = Some(listener);
        while start.elapsed() < BACKLOG_DRAIN_TIMEOUT
            && let Some((stream, address)) = next_or_close(&mut listener)
        {
            let permit = self.limit.acquire(number, address).await;
            tasks.spawn(self.clone().serve_connection(stream, permit, tls.clone(), hosts.clone(), routes.clone()));
        }
        drop(listener);
        while !tasks.is_empty() && start.elapsed() < DRAIN_TIMEOUT {
            let is_late = start.elapsed() >= DRAIN_READ_TIMEOUT;
            let own = (number, 0)..=(number, u64::MAX);
            for (_, connection) in self.limit.connections().range(own) {
                connection.drain_tick(is_late);
            }
            let _ = timeout(DRAIN_TICK_INTERVAL, async { while tasks.join_next().await.is_some() {} }).await;
        }
        if !tasks.is_empty() {
            let connections = tasks.len();
            let seconds = DRAIN_TIMEOUT.as_secs();
            tracing::warn!(connections, seconds, "aborting requests that are still in flight at shutdown");
            tasks.shutdown().await;
        }
    }

    /// The task of a connection.
    async fn serve_connection(
        self: Arc<Self>,
        tcp: TcpStream,
        permit: ConnectionPermit,
        tls: Option<AcceptorTls>,
        hosts: Arc<HostPolicy>,
        routes: impl Fn() -> Routes,
    ) {
        // A task of its own, so that requests do not poll it. It ends with the connection.
        let mut trust_task = None;
        let socket = async {
            let Some(tls) = &tls else { return Some(ClientSocket::plain(tcp)) };
            let from = permit.address;
            let mut socket = self.handshakes.accept(tls, tcp, from, permit.connection.per_ip()).await?;
            if let Some(trust) = socket.trust.take() {
                let server = self.clone();
                let connection = permit.connection.clone();
                let follow = async move { server.handshakes.close_when_distrusted(trust, &connection, from).await };
                trust_task.insert(JoinSet::new()).spawn(follow);
            }
            Some(socket)
        };
        self.serve_socket(socket, &permit, &hosts, routes).await;
    }

    /// The first bytes determine the protocol, even if ALPN has named one.
    async fn serve_socket(
        &self,
        socket: impl Future<Output = Option<ClientSocket>>,
        permit: &ConnectionPermit,
        hosts: &HostPolicy,
        routes: impl Fn() -> Routes,
    ) {
        let connection = &permit.connection;
        let start = async {
            let mut socket = socket.await?;
            let is_http2 = socket.starts_with(http2::PREFACE_PREFIX).await.ok()?;
            Some((socket, is_http2))
        };
        let tracked = self.request_log.track_connection(permit.address);
        let Some((mut socket, is_http2)) = connection.unless(CloseMode::Graceful, pin!(start)).await.flatten() else {
            return;
        };
        if is_http2 && let Some(replacement) = routes().replacement {
            let delay = Box::pin(http2::delay_preface(&mut socket, &replacement));
            if connection.unless(CloseMode::Graceful, delay).await.is_none() {
                return;
            }
        }
        let certificate_name = socket.certificate_name.take();
        let memory = Some(connection.memory().account.clone());
        let origin = ClientOrigin { address: Some(permit.address.ip().to_canonical()), certificate_name, memory };
        // Boxed, so that a connection needs no memory for these futures before it sends anything.
        if is_http2 {
            Box::pin(http2::serve(socket, connection, &self.closes, hosts, &tracked, &origin, routes)).await
        } else {
            Box::pin(serve_http1(socket, connection, &self.closes, hosts, &tracked, &origin, routes)).await
        }
    }
}

/// The connection limit for a process that may open `files` files.
fn connections_for_fds(files: u64) -> u64 {
    files.saturating_sub(RESERVED_FDS).max(files / 4).clamp(1, CONNECTIONS_MAX)
}

async fn serve_http1(
    stream: ClientSocket,
    connection: &Arc<ConnState>,
    closes: &ClosePacer,
    hosts: &HostPolicy,
    tracked: &TrackedConnection,
    origin: &ClientOrigin,
    routes: impl Fn() -> Routes,
) {
    let service = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(origin.clone());
        let call = CallInfo::of(&request);
        let trace = tracked.start_request(&request, call.is_long_lived);
        trace.scope(respond::respond(connection, hosts, routes().router, call, request))
    });
    let io = TokioIo::new(TrackedSocket::new(stream, connection.clone(), tracked.counters()));
    let mut http = http1::Builder::new();
    // A client that has half-closed may still wait for the response, especially to a write.
    http.max_buf_size(BUFFER_BYTES_MAX).half_close(true);
    let mut serving = http.serve_connection(io, service);
    let mut finishing = false;
    let served = poll_fn(|cx| {
        // Poll first, so that a request that has arrived gets its response.
        let served = Pin::new(&mut serving).poll(cx);
        if served.is_ready() || finishing || !connection.should_close() {
            return served;
        }
        finishing = true;
        Pin::new(&mut serving).graceful_shutdown();
        Pin::new(&mut serving).poll(cx)
    });
    let ended = connection.unless(CloseMode::Abort, served).await;
    let mut socket = {
        // This drops the handler of an unfinished request.
        let http1::Parts { io, read_buf, .. } = serving.into_parts();
        let mut socket = io.into_inner();
        // Connection errors are not logged: they concern only the client.
        if let Some(Err(error)) = ended {
            connection.unless(CloseMode::Abort, Box::pin(malformed::respond(&mut socket, &error, &read_buf))).await;
        }
        socket
    };
    socket.finish();
    closes.wait_for_turn().await;
}
