//! Authenticates a peer connection before the transport's handshake: with mutual TLS, a token challenge, or not at all.
//!
//! One port accepts all three, so that a cluster can migrate between them. The first four bytes distinguish them:
//!
//! | bytes | the start of |
//! |---|---|
//! | `16 03 01` to `16 03 04` | a TLS record |
//! | `QTK1` | a [`challenge`] |
//! | others | the length of a frame, whose third byte is 0 in a handshake |
//!
//! Every rejection is sent as a `Refused` frame, which all releases understand, and which says what to change.

mod challenge;
#[cfg_attr(not(feature = "tls"), path = "without_tls.rs")]
mod mtls;
mod reject;

use std::io;

use tokio::io::AsyncReadExt;

use self::mtls::PeerTls;
use self::reject::reject;
use super::stream::{PeerRead, PeerSocket, PeerWrite};
use crate::platform::security::{PeerMode, PeerToken, TlsFiles};

/// A node's security requirements for peer connections. The default has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Protection {
    tls: Option<PeerTls>,
    token: Option<PeerToken>,
    mode: PeerMode,
}

impl Protection {
    /// Reads and checks the files.
    pub(crate) fn new(files: Option<&TlsFiles>, token: Option<PeerToken>, mode: PeerMode) -> Result<Self, String> {
        Ok(Self { tls: files.map(mtls::load).transpose()?, token, mode })
    }

    /// Checks that the certificate is valid for at least one of the advertised addresses.
    pub(crate) fn check_addresses(&self, addrs: &[String]) -> Result<(), String> {
        self.tls.as_ref().map_or(Ok(()), |tls| mtls::check_addresses(tls, addrs))
    }

    /// Whether there is a certificate or a token.
    pub(super) fn is_enabled(&self) -> bool {
        self.tls.is_some() || self.token.is_some()
    }

    /// Why a node without a credential can join, if it can. With a token, it cannot in any mode.
    pub(super) fn insecure_reason(&self) -> Option<String> {
        if !self.is_enabled() {
            return Some("without TLS and without a peer token: set one of them".to_owned());
        }
        let is_open = !self.requires_tls() && self.token.is_none();
        is_open.then(|| {
            format!("in the mode {}, which also accepts unprotected connections: switch to require", self.mode)
        })
    }

    fn requires_tls(&self) -> bool {
        self.tls.is_some() && self.mode == PeerMode::Require
    }

    /// Applies to connections without TLS. If TLS is configured, the mode governs TLS, and the token is always
    /// required.
    fn requires_token(&self) -> bool {
        self.token.is_some() && (self.tls.is_some() || self.mode == PeerMode::Require)
    }

    /// Secures a connection that was dialled to `to` (`host:port`).
    pub(super) async fn secure_outbound(&self, to: &str, mut socket: PeerSocket) -> io::Result<(PeerRead, PeerWrite)> {
        let is_on = self.mode != PeerMode::Accept;
        match (&self.tls, &self.token) {
            (Some(tls), _) if is_on => return mtls::dial(tls, to, socket).await,
            (tls, Some(token)) if is_on || tls.is_some() => challenge::dial(token, &mut socket).await?,
            _ => {}
        }
        Ok(socket.into_halves())
    }

    /// Secures an accepted connection.
    pub(super) async fn secure_inbound(&self, mut socket: PeerSocket) -> io::Result<(PeerRead, PeerWrite)> {
        let mut first = [0; 4];
        socket.read_exact(&mut first).await?;
        socket.put_back(&first);
        let is_tls = matches!(first, [0x16, 3, 1..=4, _]);
        let is_challenge = first == challenge::MAGIC;
        let why = match (&self.tls, &self.token) {
            (Some(tls), _) if is_tls => return mtls::accept(tls, socket).await,
            (None, _) if is_tls => {
                "the dialling node uses TLS, and the dialled one has no peer certificate: give it one, or put the \
                 dialling one into the mode accept"
            }
            _ if self.requires_tls() => {
                "the dialled node requires TLS of its peers, and the dialling one does not use it: give it a peer \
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
                "the dialled node requires the peer token, and the dialling one does not prove it: give it the same \
                 token and the mode prefer or require"
            }
            _ => return Ok(socket.into_halves()),
        };
        Err(reject(&mut socket, why).await)
    }
}
