//! A client's byte stream, with or without TLS.

use std::fmt::Debug;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use quorate::inside::tls::RemoteTrust;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

pub(super) type IoPoll<T> = Poll<io::Result<T>>;

/// A connection that is not a socket of the operating system.
pub trait ByteStream: AsyncRead + AsyncWrite + Debug + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Unpin> ByteStream for T {}

/// Written data may stay buffered until it is flushed.
#[derive(Debug)]
pub(super) struct ClientSocket {
    layer: SocketLayer,
    /// Bytes that were peeked at, and are still to be read.
    peeked: Vec<u8>,
    /// Whether the client has closed its side.
    has_ended: bool,
    /// The user that the client's certificate names.
    pub(super) certificate_name: Option<Arc<str>>,
    /// Set if the client has presented a certificate.
    pub(super) trust: Option<RemoteTrust>,
}

#[derive(Debug)]
enum SocketLayer {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    Other(Box<dyn ByteStream>),
}

impl ClientSocket {
    pub(super) fn plain(stream: TcpStream) -> Self {
        Self::new(SocketLayer::Plain(stream))
    }

    pub(super) fn tls(
        stream: TlsStream<TcpStream>,
        certificate_name: Option<Arc<str>>,
        trust: Option<RemoteTrust>,
    ) -> Self {
        Self { certificate_name, trust, ..Self::new(SocketLayer::Tls(Box::new(stream))) }
    }

    pub(super) fn other(stream: Box<dyn ByteStream>) -> Self {
        Self::new(SocketLayer::Other(stream))
    }

    fn new(layer: SocketLayer) -> Self {
        Self { layer, peeked: Vec::new(), has_ended: false, certificate_name: None, trust: None }
    }

    /// The underlying TCP stream, if there is one.
    pub(super) fn tcp(&mut self) -> Option<&mut TcpStream> {
        match &mut self.layer {
            SocketLayer::Plain(stream) => Some(stream),
            SocketLayer::Tls(stream) => Some(stream.get_mut().0),
            SocketLayer::Other(_) => None,
        }
    }

    /// The stream below TLS.
    pub(super) fn transport(&mut self) -> Pin<&mut dyn ByteStream> {
        match &mut self.layer {
            SocketLayer::Plain(stream) => Pin::new(stream),
            SocketLayer::Tls(stream) => Pin::new(stream.get_mut().0),
            SocketLayer::Other(stream) => Pin::new(&mut **stream),
        }
    }

    /// Whether the stream starts with `bytes`. Waits only while that is undecided, and consumes nothing.
    pub(super) async fn starts_with<const N: usize>(&mut self, bytes: &[u8; N]) -> io::Result<bool> {
        let mut first = [0; N];
        let mut len = 0;
        while len < N && bytes.starts_with(&first[..len]) {
            match self.read(&mut first[len..]).await? {
                0 => break,
                more => len += more,
            }
        }
        self.peeked = first[..len].to_vec();
        Ok(self.peeked == bytes)
    }

    pub(super) fn peeked(&self) -> &[u8] {
        &self.peeked
    }

    /// Adds to the [peeked](Self::peeked) bytes, and returns how many; 0 at the end of the stream. Cancel-safe.
    pub(super) async fn peek_more(&mut self) -> io::Result<usize> {
        let mut more = [0; 256];
        let len = self.stream().read(&mut more).await?;
        self.peeked.extend(&more[..len]);
        Ok(len)
    }

    /// The stream above TLS.
    fn stream(&mut self) -> Pin<&mut dyn ByteStream> {
        match &mut self.layer {
            SocketLayer::Plain(stream) => Pin::new(stream),
            SocketLayer::Tls(stream) => Pin::new(&mut **stream),
            SocketLayer::Other(stream) => Pin::new(&mut **stream),
        }
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> IoPoll<()> {
        let ahead = self.peeked.len().min(buf.remaining());
        if ahead > 0 {
            buf.put_slice(self.peeked.drain(..ahead).as_slice());
            if buf.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
        }
        let free_bytes = buf.remaining();
        let polled = self.stream().poll_read(cx, buf);
        self.has_ended |= matches!(polled, Poll::Ready(Ok(()))) && free_bytes > 0 && buf.remaining() == free_bytes;
        match polled {
            Poll::Pending if ahead > 0 => Poll::Ready(Ok(())),
            // Many clients half-close without `close_notify`, and await the response. HTTP detects truncation itself.
            Poll::Ready(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            polled => polled,
        }
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> IoPoll<usize> {
        self.stream().poll_write(cx, buf)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bufs: &[IoSlice<'_>]) -> IoPoll<usize> {
        self.stream().poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        match &self.layer {
            SocketLayer::Tls(stream) if stream.get_ref().1.wants_write() => self.stream().poll_flush(cx),
            _ => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        if self.has_ended && matches!(self.layer, SocketLayer::Plain(_)) {
            // No input is left to drain, so the caller closes the socket in its turn, which sends the FIN.
            return Poll::Ready(Ok(()));
        }
        ready!(self.as_mut().poll_flush(cx))?;
        match self.stream().poll_shutdown(cx) {
            // Only `close_notify` is blocked. It is not worth waiting for a client that does not read.
            Poll::Pending => self.transport().poll_shutdown(cx),
            ended => ended,
        }
    }
}
