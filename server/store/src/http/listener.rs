//! The listening sockets: TCP, or a Unix socket.
//!
//! A connection of either kind is served as a [`TcpStream`], because tokio's Unix stream cannot peek. The server uses
//! only calls that work on every stream socket, and TCP options whose failure it ignores.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use socket2::{SockRef, Socket};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::time::sleep;

/// The delay after a failed accept. The usual cause is a lack of file descriptors or memory.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The clients of a Unix socket share the per-IP limits of loopback, which they could use as well.
const LOCAL_CLIENT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(TcpListener),
    Unix {
        /// Dropped first: once the listener is closed, another process may replace the file.
        _file: SocketFile,
        listener: UnixListener,
    },
}

/// Removes the file of a Unix socket on drop, unless it has been replaced.
#[derive(Debug)]
pub(crate) struct SocketFile {
    path: PathBuf,
    id: (u64, u64),
}

impl Listener {
    /// Listens at a Unix socket. Replaces a socket file that a killed process has left, but no other file.
    pub(crate) async fn bind_unix(path: &Path) -> io::Result<Self> {
        match path.symlink_metadata() {
            Ok(file) if !file.file_type().is_socket() => {
                return Err(io::Error::new(ErrorKind::AlreadyExists, "this file is not a socket"));
            }
            Ok(_) if UnixStream::connect(path).await.is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused) => {
                std::fs::remove_file(path)?;
            }
            // `bind` reports every other problem.
            _ => {}
        }
        let listener = UnixListener::bind(path)?;
        Ok(Self::Unix { _file: SocketFile { path: path.to_owned(), id: file_id(path)? }, listener })
    }

    /// Whether only processes on this host can connect.
    pub(super) fn is_local(&self) -> bool {
        match self {
            Self::Tcp(tcp) => tcp.local_addr().map_or(true, |address| address.ip().to_canonical().is_loopback()),
            Self::Unix { .. } => true,
        }
    }

    /// Waits for the next client.
    pub(super) async fn accept(&self) -> (TcpStream, SocketAddr) {
        loop {
            let accepted = match self {
                Self::Tcp(tcp) => tcp.accept().await.inspect(|(stream, _)| set_options(stream)),
                Self::Unix { listener, .. } => {
                    listener.accept().await.and_then(|(stream, _)| Ok((register(stream.into_std()?)?, LOCAL_CLIENT)))
                }
            };
            match accepted {
                Ok(accepted) => return accepted,
                Err(error) if is_client_error(&error) => {}
                Err(error) => {
                    tracing::error!(%error, "cannot accept a client's connection; trying again in a second");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    fn socket(&self) -> SockRef<'_> {
        match self {
            Self::Tcp(tcp) => SockRef::from(tcp),
            Self::Unix { listener, .. } => SockRef::from(listener),
        }
    }
}

/// The next connection in the backlog. If there is none, closes the listener immediately, so that almost no client that
/// considers itself connected is cut off.
pub(super) fn next_or_close(listener: &mut Option<Listener>) -> Option<(TcpStream, SocketAddr)> {
    loop {
        let served = |(socket, address): (Socket, socket2::SockAddr)| {
            socket.set_nonblocking(true)?;
            Ok((register(socket).inspect(set_options)?, address.as_socket().unwrap_or(LOCAL_CLIENT)))
        };
        let accepted = listener.as_ref()?.socket().accept();
        match accepted.and_then(served) {
            Ok(accepted) => return Some(accepted),
            Err(error) if is_client_error(&error) => {}
            // The backlog is empty, or the file descriptors are exhausted.
            Err(_) => *listener = None,
        }
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if file_id(&self.path).is_ok_and(|id| id == self.id) {
            // If this fails, the next start replaces the file.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

fn file_id(path: &Path) -> io::Result<(u64, u64)> {
    path.symlink_metadata().map(|file| (file.dev(), file.ino()))
}

/// Registers a non-blocking stream socket with the runtime.
fn register(socket: impl Into<OwnedFd>) -> io::Result<TcpStream> {
    TcpStream::from_std(std::net::TcpStream::from(socket.into()))
}

fn set_options(stream: &TcpStream) {
    // An error only costs latency. If the connection is already gone, its first read fails, too.
    let _ = stream.set_nodelay(true);
    // Otherwise the kernel buffers megabytes for a client that does not read, and reports a slow client's progress so
    // rarely that it seems to have stalled.
    #[cfg(target_os = "linux")]
    let _ = SockRef::from(stream).set_tcp_notsent_lowat(super::memory::TURN_BYTES as u32);
}

/// Whether an accept failed because the client had already closed the connection.
fn is_client_error(error: &io::Error) -> bool {
    use ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}
