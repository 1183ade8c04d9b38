//! The handshakes of TLS, each in the task of its connection.
//!
//! ```text
//! first byte ─► room for a handshake ─► the client's hello ─► a turn to compute ─► the rest
//! ```
//!
//! Nothing is read before there is room, and rustls takes no message of more than 64 KiB. The addresses take turns to compute, and all
//! other tasks run in between. So a flood of handshakes delays requests, and the handshakes of others, by only a few of them.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorate::inside::tls::{Certificate, ServerTls};
use rustls::server::Acceptor;
use tokio::io::{AsyncWriteExt, copy, sink};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::socket::Socket;
use super::source::Source;

/// Most handshakes under way, beside those that each address is granted.
const HANDSHAKES_MAX: usize = 1024;
/// Most handshakes that are computed before other tasks run.
const TURNS_MAX: usize = 4;
/// From the accept on.
const ENDS_WITHIN: Duration = Duration::from_secs(10);
/// How long a client that is refused may go on sending. If the node closed the socket at once, the client might not learn the reason.
const LINGERS_FOR: Duration = Duration::from_secs(1);
/// Most encrypted bytes that wait for a client, beside those in its socket.
const UNSENT_BYTES_MAX: usize = 32 << 10;
/// The first byte of every client of TLS.
const HANDSHAKE_RECORD: u8 = 0x16;
const NOT_PLAIN: &str = "this port speaks TLS: use https://\n";
/// In this time each reason for a failure is logged once, and no more than [`REASONS_MAX`] of them.
const LOGS_EVERY: Duration = Duration::from_secs(60);
const REASONS_MAX: usize = 10;

/// The TLS of a listener.
#[derive(Clone, Debug)]
pub(crate) struct Tls {
    pub(crate) files: ServerTls,
    /// If there are any, a client's certificate must be valid for one of them.
    pub(crate) allowed_hosts: Arc<[String]>,
    /// Whether the common name of a client's certificate is its user.
    pub(crate) names_users: bool,
}

/// The handshakes of all listeners.
#[derive(Debug)]
pub(super) struct Handshakes {
    pub(super) room: Semaphore,
    turns: Semaphore,
    failures: Mutex<Failures>,
}

#[derive(Debug)]
struct Failures {
    since: Instant,
    reasons: BTreeSet<String>,
    unlogged: u64,
}

/// A client after its handshake.
pub(super) struct Greeted {
    pub(super) socket: Socket,
    pub(super) certificate_name: Option<Arc<str>>,
}

/// Why a handshake has failed, and the socket if the client may still read that.
struct Failure(String, Option<TcpStream>);

impl Handshakes {
    pub(super) fn new() -> Self {
        let failures = Mutex::new(Failures { since: Instant::now(), reasons: BTreeSet::new(), unlogged: 0 });
        Self { room: Semaphore::new(HANDSHAKES_MAX), turns: Semaphore::new(TURNS_MAX), failures }
    }

    /// `None` if the handshake fails.
    pub(super) async fn greet(&self, tls: &Tls, tcp: TcpStream, from: SocketAddr, source: &Source) -> Option<Greeted> {
        let (begun, mut first) = (Instant::now(), [0]);
        // Checks of load balancers only connect. That is no failure.
        timeout(ENDS_WITHIN, tcp.peek(&mut first)).await.ok()?.ok().filter(|len| *len > 0)?;
        let shaken = match first {
            // In a box, so that a client that waits, or has got through, needs no memory for it.
            [HANDSHAKE_RECORD] => {
                timeout(ENDS_WITHIN.saturating_sub(begun.elapsed()), Box::pin(self.shake(tls, tcp, source))).await
            }
            _ => Ok(Err(refuse_plain(tcp).await)),
        };
        let late = |_| Err(Failure(format!("the handshake has not ended within {} s", ENDS_WITHIN.as_secs()), None));
        let Failure(why, tcp) = match shaken.unwrap_or_else(late) {
            Ok(greeted) => return Some(greeted),
            Err(failure) => failure,
        };
        self.log(from, why);
        let mut tcp = tcp?;
        tcp.shutdown().await.ok()?;
        // Whatever happens, the connection ends.
        let _ = timeout(LINGERS_FOR, copy(&mut tcp, &mut sink())).await;
        None
    }

    async fn shake(&self, tls: &Tls, tcp: TcpStream, source: &Source) -> Result<Greeted, Failure> {
        // No semaphore is ever closed.
        let _room = tokio::select! {
            biased;
            granted = source.handshakes.acquire() => granted,
            common = self.room.acquire() => common,
        };
        let explain = |error: std::io::Error| match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                "the client has closed the connection; perhaps it does not trust this node's certificate".to_owned()
            }
            _ => tls.files.explain(&error),
        };
        let hello = LazyConfigAcceptor::new(Acceptor::default(), tcp).await;
        let hello = hello.map_err(|error| Failure(explain(error), None))?;
        let rest = {
            let _turn = (source.turns.acquire().await, self.turns.acquire().await);
            tokio::task::yield_now().await;
            // This exchanges the keys, and signs.
            hello.into_stream_with(tls.files.config(), |session| session.set_buffer_limit(Some(UNSENT_BYTES_MAX)))
        };
        let stream = rest.into_fallible().await.map_err(|(error, tcp)| Failure(explain(error), Some(tcp)))?;
        match tls.name_of(&stream) {
            Ok(certificate_name) => Ok(Greeted { socket: Socket::tls(stream), certificate_name }),
            Err(why) => Err(Failure(why, None)),
        }
    }

    fn log(&self, client: SocketAddr, why: String) {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        if failures.since.elapsed() >= LOGS_EVERY {
            (failures.since, failures.reasons) = (Instant::now(), BTreeSet::new());
        }
        if failures.reasons.len() >= REASONS_MAX || failures.reasons.contains(&why) {
            failures.unlogged += 1;
            return;
        }
        let unlogged_before = std::mem::take(&mut failures.unlogged);
        tracing::warn!(%client, why, unlogged_before, "the TLS handshake of a client has failed");
        failures.reasons.insert(why);
    }
}

impl Tls {
    /// The user that the client's certificate names. The error says why the client is not allowed.
    fn name_of(&self, stream: &TlsStream<TcpStream>) -> Result<Option<Arc<str>>, String> {
        let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let shown = shown.map(|der| Certificate::parse(der)).transpose().map_err(|error| error.to_string())?;
        let is_for = |host: &String| shown.as_ref().is_some_and(|certificate| certificate.is_valid_for(host));
        if !self.allowed_hosts.is_empty() && !self.allowed_hosts.iter().any(is_for) {
            return Err("its certificate is for no host of --client-cert-allowed-hostname".to_owned());
        }
        Ok(shown.and_then(|certificate| certificate.common_name).filter(|_| self.names_users).map(Arc::from))
    }
}

async fn refuse_plain(mut tcp: TcpStream) -> Failure {
    let length = NOT_PLAIN.len();
    let answer = format!(
        "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain\r\ncontent-length: {length}\r\n\r\n{NOT_PLAIN}"
    );
    // It fits into the empty socket.
    let sent = tcp.write_all(answer.as_bytes()).await;
    Failure("the client does not speak TLS; let it use https://".to_owned(), sent.ok().map(|()| tcp))
}
