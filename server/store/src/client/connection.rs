//! An HTTP/2 connection to one endpoint, which closes itself when the endpoint falls silent.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderName, HeaderValue, Method, Request, Uri};
use prost::Message;
use quorate_core::wire::Reason;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::call::{Call, Peer, frame};
use super::dial::ClientStream;
use super::failure::Failure;
use crate::handle::Error;
use crate::handle::time::unless;
use crate::messages::{AuthenticateResponse, CLIENT_SERVICE, HealthRequest, HealthResponse, NameAndPassword};
use crate::runtime;
use crate::util::url::Url;

/// What the server may send on a stream that nobody reads, such as the watch of a slow consumer.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// HTTP/2's maximum. The connection would stall once this much is unread in all its streams together.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// The failover timeout has this many checks. The first that finds silence sends a probe.
const CHECKS_PER_TIMEOUT: u32 = 4;

const HEALTH_CHECK: Rpc = Rpc::without_leader("/grpc.health.v1.Health/Check");
const AUTHENTICATE: Rpc = Rpc::new("/etcdserverpb.Auth/Authenticate");

/// A gRPC method, and how it is called.
#[derive(Clone, Copy)]
pub(super) struct Rpc {
    path: &'static str,
    /// Whether a member without a leader refuses the call, so that the client turns to another.
    needs_leader: bool,
    /// Whether the method takes a stream of requests.
    is_duplex: bool,
}

pub(super) struct Connection {
    sender: SendRequest<Bytes>,
    scheme: Scheme,
    authority: Authority,
    peer: Arc<Peer>,
    token: OnceLock<HeaderValue>,
    is_quorate: AtomicBool,
    /// Each [`OpenCall`] has a reference, by which they are counted.
    open_calls: Arc<()>,
}

/// A stream that notes whether anything has arrived.
struct Monitored {
    stream: Box<dyn ClientStream>,
    has_received: Arc<AtomicBool>,
}

/// A call that keeps its connection open.
pub(super) struct OpenCall {
    pub(super) call: Call,
    pub(super) connection: Arc<Connection>,
    _counted: Arc<()>,
}

impl Rpc {
    pub(super) const fn new(path: &'static str) -> Self {
        Self { path, needs_leader: true, is_duplex: false }
    }

    pub(super) const fn without_leader(path: &'static str) -> Self {
        Self { needs_leader: false, ..Self::new(path) }
    }

    pub(super) const fn duplex(path: &'static str) -> Self {
        Self { is_duplex: true, ..Self::new(path) }
    }
}

impl Connection {
    /// Returns when the server has responded, so that no write is sent into a connection that cannot work.
    pub(super) async fn open(
        url: &Url,
        stream: Box<dyn ClientStream>,
        has_user: bool,
        failover_timeout: Duration,
    ) -> Result<Arc<Self>, Failure> {
        let address = url.address.to_string();
        let has_received = Arc::new(AtomicBool::new(false));
        let mut builder = h2::client::Builder::new();
        builder.enable_push(false);
        builder.initial_window_size(STREAM_WINDOW_BYTES);
        builder.initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let handshake = builder.handshake(Monitored { stream, has_received: has_received.clone() }).await;
        let (sender, driver) = handshake.map_err(|error| Failure::unsent(format!("{address}: {error}")))?;
        let connection = Arc::new(Self {
            sender,
            scheme: if url.is_https() { Scheme::HTTPS } else { Scheme::HTTP },
            authority: address.parse().map_err(|_| Error::Rejected(format!("{address:?} is not an endpoint")))?,
            peer: Arc::new(Peer { address, has_user }),
            token: OnceLock::new(),
            is_quorate: AtomicBool::new(false),
            open_calls: Arc::default(),
        });
        let monitor = monitor(Arc::downgrade(&connection), has_received, failover_timeout);
        runtime::spawn(Box::pin(async move { drop(unless(driver, monitor).await) }));

        let request = frame(&HealthRequest { service: CLIENT_SERVICE.to_owned() });
        match connection.unary::<HealthResponse>(HEALTH_CHECK, request).await {
            Ok(_) => connection.is_quorate.store(true, Ordering::Relaxed),
            // etcd does not know that service. Any other refusal must not hide that the server is Quorate.
            Err(failure) if failure.is_final => {}
            Err(Failure { error: Error::Unknown(Reason::Unreachable(why)), code: None, .. }) => {
                let advice = if url.is_https() {
                    "if it requires a client certificate, check Connect::certificate_files"
                } else {
                    "if it uses TLS, write https://"
                };
                return Err(Failure::unsent(format!("{why}; {advice}")));
            }
            Err(failure) => return Err(failure),
        }
        Ok(connection)
    }

    pub(super) async fn authenticate(&self, user: &NameAndPassword) -> Result<(), Failure> {
        // Quorate authenticates without a leader, so that stale reads continue.
        let rpc = Rpc { needs_leader: !self.is_quorate(), ..AUTHENTICATE };
        let token = match self.unary::<AuthenticateResponse>(rpc, frame(user)).await {
            Ok(response) => response.token,
            Err(failure) if failure.says("authentication is not enabled") => return Ok(()),
            Err(failure) => return Err(failure),
        };
        let mut token = HeaderValue::try_from(token).map_err(|_| Error::Internal("the token is not text".into()))?;
        token.set_sensitive(true);
        self.token.get_or_init(|| token);
        Ok(())
    }

    /// Whether the server has Quorate's own methods.
    pub(super) fn is_quorate(&self) -> bool {
        self.is_quorate.load(Ordering::Relaxed)
    }

    pub(super) async fn unary<A: Message + Default>(&self, rpc: Rpc, request: Bytes) -> Result<A, Failure> {
        let mut head = self.head(rpc);
        if rpc.is_duplex {
            // This tells Quorate that the call is short, so it does not compete with watches for memory.
            head.headers_mut().insert(http::header::CONTENT_LENGTH, request.len().into());
        }
        let mut call = self.start(head).await?;
        call.send(request, true);
        call.response().await
    }

    pub(super) async fn streaming(self: Arc<Self>, rpc: Rpc) -> Result<OpenCall, Failure> {
        let counted = self.open_calls.clone();
        let open_calls = Arc::strong_count(&counted) - 1;
        // Calls that never end get half of the server's limit. At the limit, all other requests would wait for ever.
        if open_calls > self.sender.current_max_send_streams().div_ceil(2) {
            return Err(Failure::connection_full());
        }
        Ok(OpenCall { call: self.start(self.head(rpc)).await?, connection: self, _counted: counted })
    }

    async fn start(&self, head: Request<()>) -> Result<Call, Failure> {
        // It counts as a call while it waits for the server's limit on streams.
        let peer = self.peer.clone();
        let unsent = |error: h2::Error| Failure::unsent(format!("{}: {error}", self.peer.address));
        let mut sender = self.sender.clone().ready().await.map_err(unsent)?;
        let (response, requests) = sender.send_request(head, false).map_err(unsent)?;
        Ok(Call::new(requests, response, peer))
    }

    fn head(&self, rpc: Rpc) -> Request<()> {
        let mut uri = http::uri::Parts::default();
        uri.scheme = Some(self.scheme.clone());
        uri.authority = Some(self.authority.clone());
        uri.path_and_query = Some(PathAndQuery::from_static(rpc.path));
        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = Uri::from_parts(uri).expect("it has all parts");
        let headers = request.headers_mut();
        headers.insert(http::header::CONTENT_TYPE, const { HeaderValue::from_static("application/grpc") });
        headers.insert(http::header::TE, const { HeaderValue::from_static("trailers") });
        if rpc.needs_leader {
            headers.insert(const { HeaderName::from_static("hasleader") }, const { HeaderValue::from_static("true") });
        }
        if let Some(token) = self.token.get() {
            headers.insert(const { HeaderName::from_static("token") }, token.clone());
        }
        request
    }

    fn calls(&self) -> usize {
        Arc::strong_count(&self.peer) - 1
    }
}

/// Returns when the connection is unused, or has had calls and received nothing for `timeout`.
///
/// It counts checks and not time, so that a pause of this process does not look like silence. The probe is a call,
/// because etcd closes a connection with frequent HTTP/2 pings.
async fn monitor(connection: Weak<Connection>, has_received: Arc<AtomicBool>, timeout: Duration) {
    let mut silent_checks = 0;
    while silent_checks < CHECKS_PER_TIMEOUT {
        runtime::sleep(timeout / CHECKS_PER_TIMEOUT).await;
        let Some(connection) = connection.upgrade() else { return };
        if has_received.swap(false, Ordering::Relaxed) || connection.calls() == 0 {
            silent_checks = 0;
            continue;
        }
        silent_checks += 1;
        if silent_checks == 1 {
            // It ends with the connection at the latest.
            runtime::spawn(Box::pin(async move {
                drop(connection.unary::<HealthResponse>(HEALTH_CHECK, frame(&HealthRequest::default())).await);
            }));
        }
    }
}

impl AsyncRead for Monitored {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if read.is_ready() {
            self.has_received.store(true, Ordering::Relaxed);
        }
        read
    }
}

impl AsyncWrite for Monitored {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
