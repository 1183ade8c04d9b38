//! The read and write halves of a peer connection, with or without TLS.

#[cfg(feature = "tls")]
pub(super) mod tls;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use crate::platform::net::{PeerCredential, ReadHalf, WriteHalf};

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
    Plain {
        put_back: Vec<u8>,
        half: OwnedReadHalf,
    },
    #[cfg(feature = "tls")]
    Tls(tls::TlsReadHalf),
}

#[derive(Debug)]
enum PeerWriteKind {
    Plain(OwnedWriteHalf),
    #[cfg(feature = "tls")]
    Tls(tls::TlsWriteHalf),
}

pub(super) fn plain_halves(stream: TcpStream) -> io::Result<(PeerRead, PeerWrite)> {
    stream.set_nodelay(true)?;
    let (read, write) = stream.into_split();
    Ok(PeerSocket::of(read, write).into_halves())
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
            #[cfg(feature = "tls")]
            PeerReadKind::Tls(half) => half.read(buf).await,
        }
    }

    fn credential(&self) -> Option<Arc<dyn PeerCredential>> {
        match &self.0 {
            PeerReadKind::Plain { .. } => None,
            #[cfg(feature = "tls")]
            PeerReadKind::Tls(half) => Some(half.certificate.clone()),
        }
    }
}

impl WriteHalf for PeerWrite {
    async fn write(&mut self, data: Vec<Bytes>) -> io::Result<()> {
        match &mut self.0 {
            PeerWriteKind::Plain(half) => write_coalesced(half, data).await,
            #[cfg(feature = "tls")]
            PeerWriteKind::Tls(half) => half.write(data).await,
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
            #[cfg(feature = "tls")]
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
