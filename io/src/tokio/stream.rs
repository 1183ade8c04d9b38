//! The read and write halves of a peer connection, with or without TLS.

use std::io::{self, IoSlice};
use std::net::{IpAddr, Shutdown};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Bytes, BytesMut};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_rustls::TlsStream;

use super::tls::{Certificate, PeerTls, host_of};
use crate::platform::net::{PeerCredential, ReadHalf, WriteHalf};
use crate::sync::lock;

/// Pieces are coalesced up to this size, so that a burst of small frames is one system call. Also the size of a read
/// buffer.
const COALESCE_BYTES: usize = 64 << 10;
/// A buffer with less spare capacity is replaced. Retained entries are slices of their buffer, so one buffer per small
/// read would take many times their size.
const READ_BYTES_MIN: usize = 4 << 10;
/// The read limit before authentication. A certificate chain has a few KiB.
const PRE_AUTH_BYTES_MAX: usize = 64 << 10;

/// The receiving half of a connection.
#[derive(Debug)]
pub struct PeerRead(PeerReadKind);

/// The sending half of a connection.
#[derive(Debug)]
pub struct PeerWrite(PeerWriteKind);

#[derive(Debug)]
enum PeerReadKind {
    Plain { put_back: Vec<u8>, half: OwnedReadHalf },
    Tls { stream: SharedTlsStream, certificate: Arc<Certificate>, tls: PeerTls },
}

#[derive(Debug)]
enum PeerWriteKind {
    Plain(OwnedWriteHalf),
    Tls(TlsWriteHalf),
}

#[derive(Debug)]
struct TlsWriteHalf(SharedTlsStream);

pub(super) fn plain_halves(stream: TcpStream) -> io::Result<(PeerRead, PeerWrite)> {
    stream.set_nodelay(true)?;
    let (read, write) = stream.into_split();
    Ok(PeerSocket::of(read, write).into_halves())
}

/// `cert` is the certificate of the remote end.
pub(super) fn tls_halves(mut stream: TlsStream<PeerSocket>, cert: Certificate, tls: &PeerTls) -> (PeerRead, PeerWrite) {
    stream.get_mut().0.bytes_left = None;
    let stream = SharedTlsStream(Arc::new(Mutex::new(stream)));
    let read = PeerReadKind::Tls { stream: stream.clone(), certificate: Arc::new(cert), tls: tls.clone() };
    (PeerRead(read), PeerWrite(PeerWriteKind::Tls(TlsWriteHalf(stream))))
}

impl ReadHalf for PeerRead {
    async fn read(&mut self, buf: &mut BytesMut) -> io::Result<usize> {
        if buf.capacity() - buf.len() < READ_BYTES_MIN {
            buf.reserve(COALESCE_BYTES);
        }
        match &mut self.0 {
            PeerReadKind::Plain { put_back, half } if put_back.is_empty() => half.read_buf(buf).await,
            PeerReadKind::Plain { put_back, .. } => {
                buf.extend_from_slice(put_back);
                Ok(std::mem::take(put_back).len())
            }
            PeerReadKind::Tls { stream, tls, .. } => match stream.read_buf(buf).await {
                // A killed process sends no `close_notify`. Frames are length-prefixed, so truncation is still
                // detected.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
                read => read.map_err(|error| tls.explained(error)),
            },
        }
    }

    fn credential(&self) -> Option<Arc<dyn PeerCredential>> {
        match &self.0 {
            PeerReadKind::Plain { .. } => None,
            PeerReadKind::Tls { certificate, .. } => Some(certificate.clone()),
        }
    }
}

impl WriteHalf for PeerWrite {
    async fn write(&mut self, data: Vec<Bytes>) -> io::Result<()> {
        match &mut self.0 {
            PeerWriteKind::Plain(half) => write_coalesced(half, data).await,
            PeerWriteKind::Tls(TlsWriteHalf(stream)) => {
                write_coalesced(stream, data).await?;
                stream.flush().await
            }
        }
    }
}

async fn write_coalesced(to: &mut (impl AsyncWrite + Unpin), data: Vec<Bytes>) -> io::Result<()> {
    if let [single] = data.as_slice() {
        return to.write_all(single).await;
    }
    let mut coalesced = BytesMut::new();
    for piece in data {
        if coalesced.len() + piece.len() > COALESCE_BYTES && !coalesced.is_empty() {
            to.write_all(&coalesced).await?;
            coalesced.clear();
        }
        if piece.len() > COALESCE_BYTES {
            to.write_all(&piece).await?;
        } else {
            coalesced.extend_from_slice(&piece);
        }
    }
    to.write_all(&coalesced).await
}

impl Drop for TlsWriteHalf {
    /// Shuts down the write direction, like a plain half, although the read half keeps the socket.
    fn drop(&mut self) {
        let mut stream = lock(&self.0.0);
        if Pin::new(&mut *stream).poll_shutdown(&mut Context::from_waker(Waker::noop())).is_pending() {
            // The socket may already be closed.
            let _ = SockRef::from(stream.get_ref().0.write.as_ref()).shutdown(Shutdown::Write);
        }
    }
}

impl PeerCredential for Certificate {
    fn common_name(&self) -> Option<&str> {
        self.common_name.as_deref()
    }

    fn covers(&self, addr: &str) -> bool {
        self.is_valid_for(host_of(addr))
    }

    fn is_shared_host(&self, addr: &str) -> bool {
        let host = host_of(addr);
        host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    fn describe(&self) -> String {
        format!("{:?}, valid for {}", self.subject, self.listed_names())
    }
}

/// A raw connection: before authentication, and below TLS.
#[derive(Debug)]
pub(super) struct PeerSocket {
    /// Bytes that were peeked, and are returned by the next read.
    put_back: Vec<u8>,
    read: OwnedReadHalf,
    write: OwnedWriteHalf,
    /// The remaining read limit, until the remote end has authenticated.
    bytes_left: Option<usize>,
}

impl PeerSocket {
    fn of(read: OwnedReadHalf, write: OwnedWriteHalf) -> Self {
        Self { put_back: Vec::new(), read, write, bytes_left: Some(PRE_AUTH_BYTES_MAX) }
    }

    /// Reunites the halves of a new connection.
    pub(super) fn join(read: PeerRead, write: PeerWrite) -> io::Result<Self> {
        match (read.0, write.0) {
            (PeerReadKind::Plain { put_back, half }, PeerWriteKind::Plain(write)) => {
                Ok(Self { put_back, ..Self::of(half, write) })
            }
            _ => Err(io::Error::other("this connection is protected already")),
        }
    }

    pub(super) fn put_back(&mut self, bytes: &[u8]) {
        self.put_back = [bytes, &self.put_back].concat();
    }

    pub(super) fn into_halves(self) -> (PeerRead, PeerWrite) {
        let Self { put_back, read, write, .. } = self;
        (PeerRead(PeerReadKind::Plain { put_back, half: read }), PeerWrite(PeerWriteKind::Plain(write)))
    }
}

impl AsyncRead for PeerSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.put_back.is_empty() {
            let count = self.put_back.len().min(buf.remaining());
            buf.put_slice(self.put_back.drain(..count).as_slice());
            return Poll::Ready(Ok(()));
        }
        if self.bytes_left == Some(0) {
            let error = io::Error::new(io::ErrorKind::PermissionDenied, "its handshake is longer than 64 KiB");
            return Poll::Ready(Err(error));
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.read).poll_read(cx, buf))?;
        self.bytes_left = self.bytes_left.map(|left| left.saturating_sub(buf.filled().len() - before));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PeerSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.write).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.write).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.write.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.write).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.write).poll_shutdown(cx)
    }
}

/// A TLS stream shared by its two halves. Each locks it for one poll.
#[derive(Clone, Debug)]
struct SharedTlsStream(Arc<Mutex<TlsStream<PeerSocket>>>);

impl AsyncRead for SharedTlsStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_read(cx, buf)
    }
}

impl AsyncWrite for SharedTlsStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *lock(&self.0)).poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_shutdown(cx)
    }
}
