//! Replaces `mtls.rs` in a build without the feature `tls`: a node that is configured for TLS does not start.

use std::io;

use crate::platform::security::TlsFiles;
use crate::tokio::stream::{PeerRead, PeerSocket, PeerWrite};

/// Has no values, so the functions that take one cannot be called.
#[derive(Clone, Debug)]
pub(super) enum PeerTls {}

pub(super) fn load(_: &TlsFiles) -> Result<PeerTls, String> {
    Err("NodeConfig::peer_tls needs the feature `tls` of the crate quorate; enable it in Cargo.toml".to_owned())
}

pub(super) fn check_addresses(tls: &PeerTls, _: &[String]) -> Result<(), String> {
    match *tls {}
}

pub(super) async fn dial(tls: &PeerTls, _: &str, _: PeerSocket) -> io::Result<(PeerRead, PeerWrite)> {
    match *tls {}
}

pub(super) async fn accept(tls: &PeerTls, _: PeerSocket) -> io::Result<(PeerRead, PeerWrite)> {
    match *tls {}
}
