//! The halves of a peer connection with TLS.

use std::io;
use std::net::{IpAddr, Shutdown};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio_rustls::TlsStream;

use super::{PeerRead, PeerReadKind, PeerSocket, PeerWrite, PeerWriteKind, write_coalesced};
use crate::platform::net::PeerCredential;
use crate::sync::lock;
use crate::tokio::tls::{Certificate, PeerTls, RemoteTrust, TrustChanges, host_of};

#[derive(Debug)]
pub(super) struct TlsReadHalf {
    stream: SharedTlsStream,
    pub(super) certificate: Arc<Certificate>,
    trust: RemoteTrust,
    tls: PeerTls,
}

#[derive(Debug)]
pub(super) struct TlsWriteHalf {
    stream: SharedTlsStream,
    trust: RemoteTrust,
}

/// `cert` is the certificate of the remote end.
pub(in crate::tokio) fn tls_halves(
    mut stream: TlsStream<PeerSocket>,
    cert: Certificate,
    changes: TrustChanges,
    tls: &PeerTls,
) -> (PeerRead, PeerWrite) {
    stream.get_mut().0.bytes_left = None;
    let trust = changes.follow(stream.get_ref().1).expect("the remote end has a certificate");
    let stream = SharedTlsStream(Arc::new(Mutex::new(stream)));
    let read =
        TlsReadHalf { stream: stream.clone(), certificate: Arc::new(cert), trust: trust.clone(), tls: tls.clone() };
    (PeerRead(PeerReadKind::Tls(read)), PeerWrite(PeerWriteKind::Tls(TlsWriteHalf { stream, trust })))
}

impl TlsReadHalf {
    pub(super) async fn read(&mut self, buf: &mut BytesMut) -> io::Result<usize> {
        let read = self.stream.read_buf(buf).await;
        check_trust(&mut self.trust)?;
        match read {
            // A killed process sends no `close_notify`. Frames are length-prefixed, so truncation is still detected.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
            read => read.map_err(|error| self.tls.explained(error)),
        }
    }
}

impl TlsWriteHalf {
    pub(super) async fn write(&mut self, data: Vec<Bytes>) -> io::Result<()> {
        check_trust(&mut self.trust)?;
        write_coalesced(&mut self.stream, data).await?;
        self.stream.flush().await
    }
}

/// Ends the connection of a peer that is no longer trusted. It is not a rejection: the peer may have a new certificate
/// by now, and the next handshake decides.
fn check_trust(trust: &mut RemoteTrust) -> io::Result<()> {
    trust.check().map_err(|why| io::Error::new(io::ErrorKind::ConnectionAborted, why.to_string()))
}

impl Drop for TlsWriteHalf {
    /// Shuts down the write direction, like a plain half, although the read half keeps the socket.
    fn drop(&mut self) {
        let mut stream = lock(&self.stream.0);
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

    fn has_hosts(&self) -> bool {
        !self.names.is_empty()
    }

    fn describe(&self) -> String {
        format!("{:?}, valid for {}", self.subject, self.listed_names())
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
