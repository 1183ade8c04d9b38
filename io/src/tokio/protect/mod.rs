//! Protects a connection between peers, before the transport's handshake: by mutual TLS, by the proof of a token, or not at all.
//!
//! One port takes all three, so that a cluster can move from one to another. The first four bytes tell them apart:
//!
//! | bytes | they begin |
//! |---|---|
//! | `16 03 01` to `16 03 04` | a TLS record |
//! | `QTK1` | a [`challenge`] |
//! | others | the length of a frame, whose third byte is 0 in a handshake |
//!
//! Whatever is refused is answered with a `Refused` frame, which every release understands, and which says what to change.

mod challenge;
mod mtls;
mod reject;

use std::io;

use tokio::io::AsyncReadExt;

use self::reject::reject;
use super::stream::{PeerRead, PeerSocket, PeerWrite};
use super::tls::{PeerTls, TlsError, host_of};
use crate::security::{PeerMode, PeerToken, TlsFiles};

/// What a node demands of its connections with peers. The default is nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Protection {
    tls: Option<PeerTls>,
    token: Option<PeerToken>,
    mode: PeerMode,
}

impl Protection {
    /// Reads and checks the files.
    pub(crate) fn new(files: Option<&TlsFiles>, token: Option<PeerToken>, mode: PeerMode) -> Result<Self, TlsError> {
        Ok(Self { tls: files.map(PeerTls::load).transpose()?, token, mode })
    }

    /// Whether peers that dial one of these addresses accept the certificate.
    pub(crate) fn check_addresses(&self, addrs: &[String]) -> Result<(), String> {
        let Some(own) = self.tls.as_ref().and_then(PeerTls::certificate) else { return Ok(()) };
        if addrs.iter().any(|addr| own.is_valid_for(host_of(addr))) {
            return Ok(());
        }
        Err(format!(
            "the certificate is valid for {}, but peers dial this node at {}: issue one with that host, or advertise a \
             host that it has",
            own.listed_names(),
            addrs.join(", ")
        ))
    }

    /// Whether there is a certificate or a token.
    pub(super) fn is_enabled(&self) -> bool {
        self.tls.is_some() || self.token.is_some()
    }

    /// Why strangers get in, if they do.
    pub(super) fn insecure_reason(&self) -> Option<String> {
        if !self.is_enabled() {
            return Some("without TLS and without a peer token: set one of them".to_owned());
        }
        let is_open = !self.requires_tls() && !self.requires_token();
        is_open
            .then(|| format!("in the mode {}, which also takes unprotected connections: go on to require", self.mode))
    }

    fn requires_tls(&self) -> bool {
        self.tls.is_some() && self.mode == PeerMode::Require
    }

    /// Of a connection without TLS. Beside TLS, the mode is not about the token.
    fn requires_token(&self) -> bool {
        self.token.is_some() && (self.tls.is_some() || self.mode == PeerMode::Require)
    }

    /// For a connection that was made to `name` (`host:port`).
    pub(super) async fn secure_outbound(&self, to: &str, mut socket: PeerSocket) -> io::Result<(PeerRead, PeerWrite)> {
        let is_on = self.mode != PeerMode::Accept;
        match (&self.tls, &self.token) {
            (Some(tls), _) if is_on => return mtls::dial(tls, to, socket).await,
            (tls, Some(token)) if is_on || tls.is_some() => challenge::dial(token, &mut socket).await?,
            _ => {}
        }
        Ok(socket.into_halves())
    }

    /// For a connection that was accepted.
    pub(super) async fn secure_inbound(&self, mut socket: PeerSocket) -> io::Result<(PeerRead, PeerWrite)> {
        let mut first = [0; 4];
        socket.read_exact(&mut first).await?;
        socket.put_back(&first);
        let (is_tls, is_challenge) = (matches!(first, [0x16, 3, 1..=4, _]), first == challenge::MAGIC);
        let why = match (&self.tls, &self.token) {
            (Some(tls), _) if is_tls => return mtls::accept(tls, socket).await,
            (None, _) if is_tls => {
                "the dialling node speaks TLS, and the dialled one has no peer certificate: give it one, or put the \
                 dialling one into the mode accept"
            }
            _ if self.requires_tls() => {
                "the dialled node requires TLS of its peers, and the dialling one does not use it: give that a peer \
                 certificate and the mode prefer or require"
            }
            (_, Some(token)) if is_challenge => {
                challenge::accept(token, &mut socket).await?;
                return Ok(socket.into_halves());
            }
            (_, None) if is_challenge => {
                "the dialling node has a peer token, and the dialled one has none: give it the same, or put the \
                 dialling one into the mode accept"
            }
            _ if self.requires_token() => {
                "the dialled node requires the peer token, and the dialling one does not prove it: give that the same \
                 token and the mode prefer or require"
            }
            _ => return Ok(socket.into_halves()),
        };
        Err(reject(&mut socket, why).await)
    }
}
