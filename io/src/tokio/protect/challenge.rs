//! Challenge-response authentication: two peers prove that they know the token without sending it.
//!
//! ```text
//!  dialling ── QTK1, nonce D ───────────────────────────────► accepting
//!           ◄─ QTK1, nonce A ─────────────────────────────────
//!           ── QTK1, HMAC-SHA256(token, "dialling"  D A) ────►
//!           ◄─ QTK1, HMAC-SHA256(token, "accepting" D A) ─────
//! ```
//!
//! Nonces are 32 random bytes, which prevents replay. A proof names its side, which prevents reflection. The dialling
//! side proves first, so an unauthenticated caller gets nothing to brute-force. Either response may be a `Refused`
//! frame.

use std::io;

use bytes::BytesMut;
use hmac::{Hmac, KeyInit, Mac};
use quorate_core::wire::{FrameKind, HANDSHAKE_BYTES_MAX, HandshakeError, decode_frame};
use rand::TryRng;
use rand::rngs::SysRng;
use sha2::Sha256;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::reject::{denied, reject};
use crate::platform::security::PeerToken;
use crate::tokio::stream::PeerSocket;

/// Far too large as a frame length, so an older release closes the connection.
pub(super) const MAGIC: [u8; 4] = *b"QTK1";

const DIALLING: &[u8] = b"dialling";
const ACCEPTING: &[u8] = b"accepting";
const TOKEN_MISMATCH: &str = "the two nodes have different peer tokens: give all nodes the same token";

/// A nonce or a proof.
type ChallengeBytes = [u8; 32];

pub(super) async fn dial(token: &PeerToken, socket: &mut PeerSocket) -> io::Result<()> {
    let own = nonce()?;
    send(socket, &own).await?;
    let other = receive_response(socket).await?;
    send(socket, &mac(token.secret(), DIALLING, &own, &other).finalize().into_bytes()).await?;
    let proof = receive_response(socket).await?;
    mac(token.secret(), ACCEPTING, &own, &other).verify_slice(&proof).map_err(|_| denied(TOKEN_MISMATCH))
}

pub(super) async fn accept(token: &PeerToken, socket: &mut PeerSocket) -> io::Result<()> {
    let own = nonce()?;
    let other = receive(socket).await?;
    send(socket, &own).await?;
    let proof = receive(socket).await?;
    let is_proven = |key: &&[u8]| mac(key, DIALLING, &other, &own).verify_slice(&proof).is_ok();
    let Some(key) = token.accepted().find(is_proven) else {
        return Err(reject(socket, TOKEN_MISMATCH).await);
    };
    send(socket, &mac(key, ACCEPTING, &other, &own).finalize().into_bytes()).await
}

fn mac(key: &[u8], side: &[u8], dialling: &ChallengeBytes, accepting: &ChallengeBytes) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.chain_update(side).chain_update(dialling).chain_update(accepting)
}

fn nonce() -> io::Result<ChallengeBytes> {
    let mut nonce = ChallengeBytes::default();
    SysRng.try_fill_bytes(&mut nonce).map_err(|_| io::Error::other("cannot get random bytes from the system"))?;
    Ok(nonce)
}

async fn send(socket: &mut PeerSocket, bytes: &[u8]) -> io::Result<()> {
    socket.write_all(&[&MAGIC, bytes].concat()).await
}

async fn receive(socket: &mut PeerSocket) -> io::Result<ChallengeBytes> {
    let mut magic = [0; 4];
    let mut bytes = ChallengeBytes::default();
    socket.read_exact(&mut magic).await?;
    if magic != MAGIC {
        socket.put_back(&magic);
        let why = read_rejection(socket).await;
        return Err(denied(why.as_deref().unwrap_or("it does not prove the peer token: is it a peer?")));
    }
    socket.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Like [`receive`], for a message from the accepting side.
async fn receive_response(socket: &mut PeerSocket) -> io::Result<ChallengeBytes> {
    receive(socket).await.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => denied(
            "it closed the connection instead of proving the peer token: it is stopping, busy, or an older release",
        ),
        _ => error,
    })
}

/// The text of the next frame, if it is a rejection. The text is untrusted and is logged, so it is sanitized.
async fn read_rejection(socket: &mut PeerSocket) -> Option<String> {
    let mut buf = BytesMut::new();
    loop {
        if let Some(frame) = decode_frame(&mut buf, HANDSHAKE_BYTES_MAX).ok()? {
            let error = HandshakeError::decode(frame.payload).ok().filter(|_| frame.kind == FrameKind::Refused)?;
            return Some(error.text.replace(char::is_control, " "));
        }
        socket.read_buf(&mut buf).await.ok().filter(|count| *count > 0)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Peers of other releases verify it. The expected value is from Python's `hmac`.
    #[test]
    fn proof_is_the_documented_hmac() {
        let token = PeerToken::new("0123456789abcdef").expect("it is long enough");
        let proof = mac(token.secret(), DIALLING, &[1; 32], &[2; 32]).finalize().into_bytes();
        let hex: String = proof.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "abc2f3c6dc0b1636b01a2443355d68a3f3f8510f8cabfa095b8c87a252ddc7ea");
    }
}
