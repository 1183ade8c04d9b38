//! The HTTP server. It limits the number of clients, the memory that they use, and the time that they keep the node waiting.
//!
//! ```text
//! accept ─► a place, perhaps that of the slowest client ─► hyper over a Stream ─► answer ─► Router
//!                                                          (connection.rs)        (answer.rs)
//! ```
//!
//! Every connection keeps its state in a few atomic numbers ([`Connection`]). Once a second all connections are checked: one
//! whose client neither sends nor reads when it should is closed. No request has a timer of its own.
//!
//! A node that can open no more files cannot write its log, and stops. So some files are kept from clients. Memory is limited,
//! too: requests that are not complete yet, and answers that are not read yet, use one common budget. [HTTP/2](http2), and the
//! streams and answers of the JSON gateway, have [accounts](account) instead.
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
mod hosts;
mod http2;
mod malformed;
mod metered;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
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
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use self::account::{Account, Held};
pub(crate) use self::call::Call;
use self::connection::{Connection, Instruction, Stream};
pub(crate) use self::hosts::Hosts;
use self::malformed::BUFFER_BYTES_MAX;
use crate::origin::Origin;
use crate::recorder::Recorder;

/// Most clients at a time, even if the process may open more files.
const CONNECTIONS_MAX: u64 = 10_000;
/// Open files that are not for clients: segments of the log, stores, peers.
const FILES_KEPT: u64 = 512;
/// Most bytes that all bodies and answers under way may use together.
const BYTES_MAX: usize = 64 << 20;
/// How long to wait for a connection that was asked to close, before another one is asked, too.
const LEAVES_WITHIN: Duration = Duration::from_millis(100);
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
    places: Arc<Semaphore>,
    /// What is left of [`BYTES_MAX`].
    bytes: Arc<AtomicUsize>,
    /// The sum of all accounts.
    held: Arc<Held>,
    /// The keys are the number of the listener and the number of the connection, which grows.
    connections: Mutex<BTreeMap<(u64, u64), Arc<Connection>>>,
    numbers: AtomicU64,
    hosts: Hosts,
    recorder: Arc<Recorder>,
}

impl Clients {
    /// Asks for as many open files as [`CONNECTIONS_MAX`] clients need, and makes room for as many clients as it gets.
    pub(crate) fn new(hosts: Hosts, recorder: Arc<Recorder>) -> Arc<Self> {
        let wanted = CONNECTIONS_MAX + FILES_KEPT;
        let limit = getrlimit(Resource::Nofile);
        let attainable = limit.maximum.unwrap_or(wanted).min(wanted);
        if limit.current.is_some_and(|current| current < attainable) {
            // If this fails, there are fewer places.
            let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(attainable), maximum: limit.maximum });
        }
        let files = getrlimit(Resource::Nofile).current.unwrap_or(wanted);
        Self::with_places(places_of(files) as usize, hosts, recorder)
    }

    fn with_places(places: usize, hosts: Hosts, recorder: Arc<Recorder>) -> Arc<Self> {
        Arc::new(Self {
            places: Arc::new(Semaphore::new(places)),
            bytes: Arc::new(AtomicUsize::new(BYTES_MAX)),
            held: Arc::default(),
            connections: Mutex::default(),
            numbers: AtomicU64::default(),
            hosts,
            recorder,
        })
    }

    /// Checks all connections, again and again. Time in which the process itself does not run is not counted.
    pub(crate) async fn watch(self: Arc<Self>) {
        loop {
            sleep(LOOKS_EVERY).await;
            self.connections().values().for_each(|connection| connection.look());
            self.recorder.look();
        }
    }

    /// Accepts clients until `stopping` ends, and returns when the connected clients have their answers, after [`DRAIN`] at the
    /// latest. Each request goes to the router that `routes` returns then.
    pub(crate) async fn serve(
        self: Arc<Self>,
        listener: TcpListener,
        routes: impl Fn() -> Router + Clone + Send + Sync + 'static,
        stopping: impl Future<Output = ()>,
    ) {
        let (number, mut tasks, mut stopping) = (self.number(), JoinSet::new(), pin!(stopping));
        loop {
            let stream = tokio::select! {
                biased;
                () = &mut stopping => break,
                stream = accept(&listener) => stream,
            };
            // An accepted connection is always served.
            let seat = self.seat(number).await;
            tasks.spawn(serve_one(stream, seat, routes.clone()));
            while tasks.try_join_next().is_some() {}
        }
        let (begun, mut listener) = (Instant::now(), listener.into_std().ok());
        while begun.elapsed() < ACCEPTS_LAST
            && let Some(stream) = next_or_close(&mut listener)
        {
            let seat = self.seat(number).await;
            tasks.spawn(serve_one(stream, seat, routes.clone()));
        }
        drop(listener);
        while !tasks.is_empty() && begun.elapsed() < DRAIN {
            let is_late = begun.elapsed() >= ARRIVE_WITHIN;
            self.connections().range((number, 0)..=(number, u64::MAX)).for_each(|(_, one)| one.look_last(is_late));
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

    /// A place for a connection. If none is free, the connection whose client has kept the node waiting longest is closed, or else
    /// any other one after its answer. So a probe always gets a place.
    async fn seat(self: &Arc<Self>, listener: u64) -> ConnectionSlot {
        let place = loop {
            if let Ok(place) = self.places.clone().try_acquire_owned() {
                break place;
            }
            let stays = |connection: &&Arc<Connection>| connection.instruction() < Instruction::Finish;
            if let Some(one) = self.connections().values().filter(stays).min_by_key(|one| Reverse(one.idleness())) {
                one.leave();
            }
            if let Ok(place) = timeout(LEAVES_WITHIN, self.places.clone().acquire_owned()).await {
                break place.expect("the semaphore is never closed");
            }
        };
        let connection = Arc::new(Connection::new(self.bytes.clone(), Account::new(self.held.clone())));
        let key = (listener, self.number());
        self.connections().insert(key, connection.clone());
        ConnectionSlot { clients: self.clone(), key, connection, _place: place }
    }

    fn number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    fn connections(&self) -> MutexGuard<'_, BTreeMap<(u64, u64), Arc<Connection>>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How many clients there may be if the process may open `files` files.
fn places_of(files: u64) -> u64 {
    files.saturating_sub(FILES_KEPT).max(files / 4).clamp(1, CONNECTIONS_MAX)
}

/// The place of a connection, as long as the connection lasts.
#[derive(Debug)]
struct ConnectionSlot {
    clients: Arc<Clients>,
    key: (u64, u64),
    connection: Arc<Connection>,
    _place: OwnedSemaphorePermit,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.clients.connections().remove(&self.key);
        self.connection.release();
    }
}

async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        let error = match listener.accept().await {
            Ok((stream, _)) => {
                // An error only costs latency. If the connection is already gone, its first read fails, too.
                let _ = stream.set_nodelay(true);
                return stream;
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
fn next_or_close(listener: &mut Option<std::net::TcpListener>) -> Option<TcpStream> {
    loop {
        let served = |(stream, _): (std::net::TcpStream, _)| {
            stream.set_nonblocking(true)?;
            stream.set_nodelay(true)?;
            TcpStream::from_std(stream)
        };
        match listener.as_ref()?.accept().and_then(served) {
            Ok(stream) => return Some(stream),
            Err(error) if is_of_client(&error) => {}
            // There are no more of them, or no more files.
            Err(_) => *listener = None,
        }
    }
}

async fn serve_one(stream: TcpStream, seat: ConnectionSlot, routes: impl Fn() -> Router) {
    let connection = &seat.connection;
    // A client that has gone has no address, and its requests may still be there.
    let address = stream.peer_addr().ok();
    let visit = seat.clients.recorder.visit(address.unwrap_or(([0, 0, 0, 0], 0).into()));
    let origin = Origin { address: address.map(|address| address.ip().to_canonical()), certificate_name: None };
    match http2::is_spoken(&stream, connection).await {
        None => return,
        Some(true) => return Box::pin(http2::serve(stream, &seat, &visit, &origin, routes)).await,
        Some(false) => {}
    }
    let service = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(origin.clone());
        let call = Call::of(&request);
        let trace = visit.request(&request, !request.body().is_end_stream(), call.lasts);
        trace.follow(answer::answer(connection, &seat.clients.hosts, routes(), call, request))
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
