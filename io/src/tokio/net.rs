//! The network seam over tokio's TCP: DNS, dialling and listening.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::{Duration, Instant};

use futures_channel::oneshot;
use futures_util::future::{select_ok, try_join_all};
use socket2::{Domain, Socket, Type};
use tokio::net::TcpStream;

use super::protect::Protection;
use super::stream::{self, PeerRead, PeerWrite, plain_halves};
use super::thread;
use crate::platform::net::{Listener, Net};
use crate::sync::lock;

/// The delay before the next address is tried concurrently (RFC 8305 §5).
const STAGGER: Duration = Duration::from_millis(250);
/// How long a just-killed process may still hold an address.
const BIND_RETRY_MAX: Duration = Duration::from_secs(2);
/// The listen backlog: Linux's default maximum. An overflow delays the client by a second.
const BACKLOG: i32 = 4096;

/// The TCP network, optionally with TLS or token authentication.
#[derive(Clone, Debug, Default)]
pub struct TcpNet {
    bound: Option<BoundListener>,
    protection: Protection,
}

impl TcpNet {
    pub(super) fn listening(bound: Option<BoundListener>, protection: Protection) -> Self {
        Self { bound, protection }
    }

    fn warn_if_insecure(&self, listener: &TcpListener) {
        let mut addrs = listener.0.iter().filter_map(|one| one.local_addr().ok());
        if let Some(addr) = addrs.find(|addr| !addr.ip().to_canonical().is_loopback())
            && let Some(gap) = self.protection.insecure_reason()
        {
            tracing::warn!(
                "ANYONE WHO REACHES {addr} CAN JOIN THE CLUSTER, unless it requires authentication, and so read and \
                 change all data: this node listens there for peers {gap}"
            );
        }
    }
}

/// A socket that is bound before its node starts.
#[derive(Clone, Debug)]
pub(crate) struct BoundListener {
    addr: String,
    /// Held until the node takes it.
    listener: Arc<Mutex<Option<std::net::TcpListener>>>,
}

impl BoundListener {
    /// Listens at `host:port`.
    ///
    /// # Errors
    /// An error of the operating system.
    pub(crate) fn bind(addr: &str) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(addr)?;
        listener.set_nonblocking(true)?;
        let addr = listener.local_addr()?.to_string();
        Ok(Self { addr, listener: Arc::new(Mutex::new(Some(listener))) })
    }

    /// The bound address, including the chosen port.
    pub(crate) fn addr(&self) -> &str {
        &self.addr
    }

    fn take(&self, addr: &str) -> Option<std::net::TcpListener> {
        lock(&self.listener).take_if(|_| self.addr == addr)
    }
}

/// Listening TCP sockets, one for each address of a comma-separated list.
#[derive(Debug)]
pub struct TcpListener(Vec<tokio::net::TcpListener>);

impl Listener for TcpListener {
    type Read = PeerRead;
    type Write = PeerWrite;

    async fn accept(&mut self) -> io::Result<(PeerRead, PeerWrite, String)> {
        let next =
            poll_fn(|cx| self.0.iter().map(|one| one.poll_accept(cx)).find(Poll::is_ready).unwrap_or(Poll::Pending));
        let (stream, peer) = next.await?;
        let (read, write) = plain_halves(stream)?;
        // A dual-stack socket reports IPv4 addresses as IPv4-mapped IPv6 addresses.
        Ok((read, write, SocketAddr::new(peer.ip().to_canonical(), peer.port()).to_string()))
    }

    fn local_addr(&self) -> io::Result<String> {
        Ok(self.0[0].local_addr()?.to_string())
    }
}

impl Net for TcpNet {
    type Read = PeerRead;
    type Write = PeerWrite;
    type Listener = TcpListener;

    async fn resolve(&self, addr: &str) -> io::Result<Vec<String>> {
        let found = resolve(addr).await.map_err(mark_temporary)?;
        Ok(interleave_families(found).iter().map(SocketAddr::to_string).collect())
    }

    async fn connect(&self, addr: &str) -> io::Result<(PeerRead, PeerWrite)> {
        plain_halves(TcpStream::connect(addr).await?)
    }

    fn is_secure(&self) -> bool {
        self.protection.is_enabled()
    }

    // Boxed: a TLS handshake takes kilobytes, which the task would keep for the life of its connection.
    async fn secure_outbound(&self, name: &str, read: PeerRead, write: PeerWrite) -> io::Result<(PeerRead, PeerWrite)> {
        Box::pin(self.protection.secure_outbound(name, stream::PeerSocket::join(read, write)?)).await
    }

    async fn secure_inbound(&self, read: PeerRead, write: PeerWrite) -> io::Result<(PeerRead, PeerWrite)> {
        Box::pin(self.protection.secure_inbound(stream::PeerSocket::join(read, write)?)).await
    }

    async fn listen(&self, addr: &str) -> io::Result<TcpListener> {
        let listener = TcpListener(match self.bound.as_ref().and_then(|bound| bound.take(addr)) {
            Some(bound) => vec![tokio::net::TcpListener::from_std(bound)?],
            None => try_join_all(addr.split(',').map(listen)).await?,
        });
        self.warn_if_insecure(&listener);
        Ok(listener)
    }
}

/// Resolves `host:port`. A lookup may take half a minute and cannot be cancelled, so it runs on its own thread: a
/// runtime's shutdown would wait for one of tokio's.
async fn resolve(addr: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(addr) = addr.parse() {
        return Ok(vec![addr]);
    }
    let (response, found) = oneshot::channel();
    let addr = addr.to_owned();
    // The caller may have stopped waiting.
    let lookup = move || drop(response.send(addr.to_socket_addrs().map(Iterator::collect)));
    thread::Builder::new().name("name look-up".to_owned()).spawn(lookup)?;
    found.await.unwrap_or_else(|_| Err(io::Error::other("the DNS lookup ended without a result")))
}

/// Maps `EAI_AGAIN` to the kind that [`Net::resolve`] promises. The standard library keeps only glibc's or musl's text.
fn mark_temporary(error: io::Error) -> io::Error {
    let text = error.to_string();
    if text.ends_with("Temporary failure in name resolution") || text.ends_with("Try again") {
        return io::Error::new(io::ErrorKind::TimedOut, text);
    }
    error
}

/// Connects to `host:port`, with staggered attempts at its addresses.
///
/// # Errors
/// The name is unknown, or none of its addresses can be reached.
pub async fn connect(addr: &str) -> io::Result<TcpStream> {
    let found = interleave_families(resolve(addr).await?);
    if found.is_empty() {
        return Err(io::Error::other("this name has no address"));
    }
    let attempt = |(attempt_no, addr): (u32, SocketAddr)| {
        Box::pin(async move {
            tokio::time::sleep(STAGGER * attempt_no).await;
            TcpStream::connect(addr).await
        })
    };
    select_ok((0..).zip(found).map(attempt)).await.map(|(stream, _)| stream)
}

/// Deduplicates the addresses and alternates their families, starting with the operating system's preferred one (RFC
/// 8305 §4).
fn interleave_families(mut found: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let mut ordered: Vec<SocketAddr> = Vec::with_capacity(found.len());
    while !found.is_empty() {
        let other = |addr: &SocketAddr| ordered.last().is_none_or(|last| last.is_ipv4() != addr.is_ipv4());
        let next = found.remove(found.iter().position(other).unwrap_or(0));
        if !ordered.contains(&next) {
            ordered.push(next);
        }
    }
    ordered
}

/// Listens at `host:port`. A wildcard host (`0.0.0.0` or `[::]`) listens on both families where available. An address
/// that is in use or unavailable is retried for two seconds: the previous process may just have been killed, and a
/// booting machine gets its addresses late.
///
/// # Errors
/// An error of the operating system.
pub async fn listen(addr: &str) -> io::Result<tokio::net::TcpListener> {
    let started = Instant::now();
    let is_transient = |kind| matches!(kind, io::ErrorKind::AddrInUse | io::ErrorKind::AddrNotAvailable);
    loop {
        match listen_once(addr).await {
            Err(error) if is_transient(error.kind()) && started.elapsed() < BIND_RETRY_MAX => {
                tokio::time::sleep(BIND_RETRY_MAX / 20).await;
            }
            Err(error) => return Err(error),
            // tokio's backlog is only 128; a second `listen` raises it.
            Ok(listener) => return socket2::SockRef::from(&listener).listen(BACKLOG).map(|()| listener),
        }
    }
}

async fn listen_once(addr: &str) -> io::Result<tokio::net::TcpListener> {
    let Some(port) = addr.parse().ok().filter(|addr: &SocketAddr| addr.ip().is_unspecified()).map(|addr| addr.port())
    else {
        return tokio::net::TcpListener::bind(resolve(addr).await?.as_slice()).await;
    };
    match listen_dual_stack(port) {
        // Without IPv6, the family or the address does not exist.
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
            tokio::net::TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await
        }
        listening => listening,
    }
}

fn listen_dual_stack(port: u16) -> io::Result<tokio::net::TcpListener> {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
    // Override the system's default.
    socket.set_only_v6(false)?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
    socket.listen(BACKLOG)?;
    tokio::net::TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dns_outage_is_distinguished_from_an_unknown_name() {
        for (why, is_temporary) in [
            ("Temporary failure in name resolution", true),
            ("Try again", true),
            ("Name or service not known", false),
            ("Name does not resolve", false),
        ] {
            let text = format!("failed to lookup address information: {why}");
            let error = mark_temporary(io::Error::other(text.clone()));
            assert_eq!((error.kind() == io::ErrorKind::TimedOut, error.to_string()), (is_temporary, text));
        }
    }

    #[test]
    fn address_families_are_interleaved() {
        let addrs = |text: &str| text.split(' ').map(|addr| addr.parse().expect(addr)).collect::<Vec<SocketAddr>>();
        for (found, ordered) in [
            ("[2001:db8::1]:1 [2001:db8::2]:1 10.0.0.1:1", "[2001:db8::1]:1 10.0.0.1:1 [2001:db8::2]:1"),
            ("10.0.0.1:1 10.0.0.1:1 10.0.0.2:1", "10.0.0.1:1 10.0.0.2:1"),
        ] {
            assert_eq!(interleave_families(addrs(found)), addrs(ordered));
        }
    }

    #[tokio::test]
    async fn wildcard_address_listens_on_both_families() {
        for every in ["0.0.0.0:0", "[::]:0"] {
            let listener = listen(every).await.expect("a port");
            let port = listener.local_addr().expect("it is bound").port();
            for host in ["127.0.0.1", "::1"] {
                // Only if the machine supports that family.
                if tokio::net::TcpListener::bind((host, 0)).await.is_ok() {
                    TcpStream::connect((host, port)).await.unwrap_or_else(|error| panic!("{every}, {host}: {error}"));
                }
            }
        }
    }

    #[tokio::test]
    async fn listen_retries_while_the_address_is_in_use() {
        let before = listen("127.0.0.1:0").await.expect("a port");
        let addr = before.local_addr().expect("it is bound").to_string();
        let (listening, ()) = tokio::join!(listen(&addr), async {
            tokio::time::sleep(BIND_RETRY_MAX / 10).await;
            drop(before);
        });
        listening.expect("it is free again");
    }
}
