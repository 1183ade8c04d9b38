//! Refusing a connection so that the other end learns why.

use std::io;
use std::time::Duration;

use quorate_core::wire::{FrameKind, HandshakeError, RejectCode, encode_frame};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// How long, and for how many bytes, a refused connection stays open for the other end to close it.
const LINGER: Duration = Duration::from_millis(250);
const LINGER_BYTES_MAX: u64 = 16 << 10;

/// The error for an end that has not proved who it is, or that does not believe this one.
pub(super) fn denied(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why.into())
}

/// Tells the other end why, and returns the same as an error.
pub(super) async fn reject(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), why: &str) -> io::Error {
    let payload = HandshakeError::new(RejectCode::Other, why).encode();
    let frame = encode_frame(FrameKind::Refused, 0, 0, payload).expect("the text of a refusal is cut");
    // An error only says that the other end is gone.
    let _ = stream.write_all(&frame.concat()).await;
    linger(stream).await;
    denied(why)
}

/// Closing a socket with unread bytes resets the connection, and the other end may then lose what it was last sent.
pub(super) async fn linger(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let drain = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(LINGER_BYTES_MAX), &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(LINGER, drain).await;
}
