//! Writes and reads small frames, such as those of the handshake.

use std::io;

use bytes::{Bytes, BytesMut};
use quorate_core::wire::{Frame, FrameError, FrameKind, HANDSHAKE_BYTES_MAX, decode_frame, encode_frame};

use crate::platform::net::ReadHalf;

/// A frame whose payload is known to be small.
pub(super) fn small_frame(kind: FrameKind, what: u8, id: u64, payload: Vec<Bytes>) -> Vec<Bytes> {
    encode_frame(kind, what, id, payload).expect("the payload is far below the limit of a frame")
}

/// Reads one handshake frame. Buffers at most [`HANDSHAKE_BYTES_MAX`] plus one read from an unauthenticated peer.
pub(super) async fn read_handshake(read: &mut impl ReadHalf, buf: &mut BytesMut) -> io::Result<Frame> {
    loop {
        let invalid = |e: FrameError| io::Error::new(io::ErrorKind::InvalidData, e);
        if let Some(frame) = decode_frame(buf, HANDSHAKE_BYTES_MAX).map_err(invalid)? {
            return Ok(frame);
        }
        if read.read(buf).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}
