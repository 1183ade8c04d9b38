//! TLS handshakes and their concurrency limits. Each runs in its connection's task.
//!
//! ```text
//! first byte ─► handshake permit ─► ClientHello ─► CPU permit ─► the rest
//! ```
//!
//! Nothing is read without a permit, and rustls accepts no message above 64 KiB. Addresses take turns on the CPU, and
//! other tasks run in between. So a flood delays requests and other handshakes by only a few handshakes.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::inside::lock;
use quorate::inside::tls::{Certificate, RemoteTrust, ServerTls};
use rustls::server::Acceptor;
use tokio::io::{AsyncWriteExt, copy, sink};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::connection::{CloseMode, ConnState};
use super::per_ip::IpState;
use super::socket::ClientSocket;

/// The most handshakes in flight, beyond those guaranteed to each address.
const HANDSHAKES_MAX: usize = 1024;
/// The most handshakes that are computed before other tasks run.
const CPU_PERMITS: usize = 4;
/// Measured from the accept.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a rejected client may keep sending. After an immediate close, it might not learn the reason.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a connection stays open after its certificate has lost its trust. When a CA is replaced, honest clients get
/// their responses meanwhile, and connect again with their new certificates.
const DISTRUST_GRACE: Duration = Duration::from_secs(1);
/// The most encrypted bytes buffered for a client, in addition to those in its socket.
const UNSENT_BYTES_MAX: usize = 32 << 10;
/// The first byte from every TLS client.
const HANDSHAKE_RECORD: u8 = 0x16;
const TLS_REQUIRED: &str = "this port speaks TLS: use https://\n";
/// Per interval, each failure reason is logged once, up to [`REASONS_MAX`] reasons.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const REASONS_MAX: usize = 10;

/// The TLS configuration of a listener.
#[derive(Clone, Debug)]
pub(crate) struct AcceptorTls {
    pub(crate) files: ServerTls,
    /// Whether the common name of a client's certificate is its user.
    pub(crate) cn_is_user: bool,
}

/// Limits the handshakes of all listeners.
#[derive(Debug)]
pub(super) struct HandshakeLimiter {
    pub(super) permits: Semaphore,
    cpu_permits: Semaphore,
    failures: Mutex<FailureLog>,
}

#[derive(Debug)]
struct FailureLog {
    since: Instant,
    reasons: BTreeSet<String>,
    unlogged: u64,
}

/// Why a handshake failed, and the socket if the client may still read the reason.
struct TlsFailure(String, Option<TcpStream>);

impl HandshakeLimiter {
    pub(super) fn new() -> Self {
        let failures = Mutex::new(FailureLog { since: Instant::now(), reasons: BTreeSet::new(), unlogged: 0 });
        Self { permits: Semaphore::new(HANDSHAKES_MAX), cpu_permits: Semaphore::new(CPU_PERMITS), failures }
    }

    /// `None` if the handshake fails.
    pub(super) async fn accept(
        &self,
        tls: &AcceptorTls,
        tcp: TcpStream,
        from: SocketAddr,
        per_ip: &IpState,
    ) -> Option<ClientSocket> {
        let start = Instant::now();
        let mut first = [0];
        // Load balancers' health checks only connect, which is not a failure.
        timeout(HANDSHAKE_TIMEOUT, tcp.peek(&mut first)).await.ok()?.ok().filter(|len| *len > 0)?;
        let result = match first {
            // Boxed, so that a waiting or established connection needs no memory for this future.
            [HANDSHAKE_RECORD] => {
                let left = HANDSHAKE_TIMEOUT.saturating_sub(start.elapsed());
                timeout(left, Box::pin(self.handshake(tls, tcp, per_ip))).await
            }
            _ => Ok(Err(reject_plaintext(tcp).await)),
        };
        let TlsFailure(why, tcp) = match result {
            Ok(Ok(socket)) => return Some(socket),
            Ok(Err(failure)) => failure,
            Err(_) => TlsFailure(format!("the handshake has not ended within {} s", HANDSHAKE_TIMEOUT.as_secs()), None),
        };
        self.log(from, "the TLS handshake of a client has failed", why);
        let mut tcp = tcp?;
        tcp.shutdown().await.ok()?;
        // The connection closes regardless of the result.
        let _ = timeout(LINGER_TIMEOUT, copy(&mut tcp, &mut sink())).await;
        None
    }

    async fn handshake(&self, tls: &AcceptorTls, tcp: TcpStream, per_ip: &IpState) -> Result<ClientSocket, TlsFailure> {
        // No semaphore is ever closed.
        let _permit = tokio::select! {
            biased;
            granted = per_ip.handshakes.acquire() => granted,
            common = self.permits.acquire() => common,
        };
        let explain = |error: std::io::Error| match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                "the client has closed the connection; perhaps it does not trust this node's certificate".to_owned()
            }
            _ => tls.files.explain(&error),
        };
        let hello = LazyConfigAcceptor::new(Acceptor::default(), tcp).await;
        let hello = hello.map_err(|error| TlsFailure(explain(error), None))?;
        let changes = tls.files.trust_changes();
        let rest = {
            let _cpu_permits = (per_ip.cpu_permits.acquire().await, self.cpu_permits.acquire().await);
            tokio::task::yield_now().await;
            // This performs the key exchange and the signature.
            hello.into_stream_with(tls.files.config(), |session| session.set_buffer_limit(Some(UNSENT_BYTES_MAX)))
        };
        let stream = rest.into_fallible().await.map_err(|(error, tcp)| TlsFailure(explain(error), Some(tcp)))?;
        let certificate_name = tls.client_name(&stream).map_err(|why| TlsFailure(why, None))?;
        let trust = changes.follow(stream.get_ref().1);
        Ok(ClientSocket::tls(stream, certificate_name, trust))
    }

    /// Closes a connection when its client's certificate is revoked, or its CA is no longer trusted.
    pub(super) async fn close_when_distrusted(&self, mut trust: RemoteTrust, connection: &ConnState, from: SocketAddr) {
        let why = loop {
            trust.changed().await;
            // Every connection verifies its certificate now, which costs as much as in a handshake.
            let _cpu_permit = self.cpu_permits.acquire().await;
            tokio::task::yield_now().await;
            if let Err(why) = trust.check() {
                break why.to_string();
            }
        };
        self.log(from, "closing the connection of a client that is no longer trusted", why);
        connection.close(CloseMode::Drain);
        sleep(DISTRUST_GRACE).await;
        connection.close(CloseMode::Abort);
    }

    fn log(&self, client: SocketAddr, what: &str, why: String) {
        let mut failures = lock(&self.failures);
        if failures.since.elapsed() >= LOG_INTERVAL {
            failures.since = Instant::now();
            failures.reasons = BTreeSet::new();
        }
        if failures.reasons.len() >= REASONS_MAX || failures.reasons.contains(&why) {
            failures.unlogged += 1;
            return;
        }
        let unlogged_before = std::mem::take(&mut failures.unlogged);
        tracing::warn!(%client, why, unlogged_before, "{what}");
        failures.reasons.insert(why);
    }
}

impl AcceptorTls {
    /// The user that the client's certificate names.
    fn client_name(&self, stream: &TlsStream<TcpStream>) -> Result<Option<Arc<str>>, String> {
        let presented = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let presented = presented.map(|der| Certificate::parse(der)).transpose().map_err(|error| error.to_string())?;
        Ok(presented.and_then(|certificate| certificate.common_name).filter(|_| self.cn_is_user).map(Arc::from))
    }
}

async fn reject_plaintext(mut tcp: TcpStream) -> TlsFailure {
    let length = TLS_REQUIRED.len();
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain\r\n\
         content-length: {length}\r\n\r\n{TLS_REQUIRED}"
    );
    // The response fits into the empty socket buffer.
    let sent = tcp.write_all(response.as_bytes()).await;
    TlsFailure("the client does not speak TLS; let it use https://".to_owned(), sent.ok().map(|()| tcp))
}
