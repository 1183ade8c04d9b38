//! Rejects a connection so that the remote end learns the reason.

use std::io;
use std::time::Duration;

use quorate_core::wire::{FrameKind, HandshakeError, RejectCode, encode_frame};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// How long, and for how many bytes, a rejected connection is drained.
const LINGER: Duration = Duration::from_millis(250);
const LINGER_BYTES_MAX: u64 = 16 << 10;

/// The error for failed authentication, in either direction.
pub(super) fn denied(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why.into())
}

/// Sends the reason to the remote end, and returns it as an error.
pub(super) async fn reject(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), why: &str) -> io::Error {
    let payload = HandshakeError::new(RejectCode::Other, why).encode();
    let frame = encode_frame(FrameKind::Refused, 0, 0, payload).expect("a rejection's text is truncated to fit");
    // The remote end may be gone.
    let _ = stream.write_all(&frame.concat()).await;
    linger(stream).await;
    denied(why)
}

/// Closing a socket with unread bytes resets the connection, and the remote end may then lose the last message.
pub(super) async fn linger(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let drain = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(LINGER_BYTES_MAX), &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(LINGER, drain).await;
}
