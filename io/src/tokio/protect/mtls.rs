//! The mutual TLS (mTLS) handshake between peers.

use std::io;

use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::reject::{denied, linger, reject};
use crate::platform::security::TlsFiles;
use crate::tokio::stream::tls::tls_halves;
use crate::tokio::stream::{PeerRead, PeerSocket, PeerWrite};
pub(super) use crate::tokio::tls::PeerTls;
use crate::tokio::tls::{Certificate, host_of, server_name};

pub(super) fn load(files: &TlsFiles) -> Result<PeerTls, String> {
    PeerTls::load(files).map_err(|error| error.to_string())
}

pub(super) fn check_addresses(tls: &PeerTls, addrs: &[String]) -> Result<(), String> {
    let Some(own) = tls.certificate() else { return Ok(()) };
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

/// The remote certificate must be valid for the host in `name`, whichever address that resolved to.
pub(super) async fn dial(tls: &PeerTls, name: &str, socket: PeerSocket) -> io::Result<(PeerRead, PeerWrite)> {
    let name = server_name(name).map_err(|error| denied(error.to_string()))?;
    let (config, changes) = tls.client_config();
    let connected = TlsConnector::from(config).connect(name, socket).await;
    let stream = connected.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            denied("it closed the connection in the TLS handshake: it is stopping, busy, or a release without TLS")
        }
        _ => tls.explained(error),
    })?;
    let stream = TlsStream::from(stream);
    let certificate = certificate_of(&stream)?;
    Ok(tls_halves(stream, certificate, changes, tls))
}

pub(super) async fn accept(tls: &PeerTls, socket: PeerSocket) -> io::Result<(PeerRead, PeerWrite)> {
    let (config, changes) = tls.server_config();
    let mut stream = match TlsAcceptor::from(config).accept(socket).into_fallible().await {
        Ok(stream) => TlsStream::from(stream),
        Err((error, mut socket)) => {
            linger(&mut socket).await;
            return Err(tls.explained_inbound(error));
        }
    };
    let certificate = certificate_of(&stream)?;
    if !tls.admits(&certificate) {
        let why = format!(
            "the certificate of the dialling end ({:?}) is a client's: that of a peer has the usages serverAuth and \
             clientAuth, and names its hosts",
            certificate.subject
        );
        return Err(reject(&mut stream, &why).await);
    }
    Ok(tls_halves(stream, certificate, changes, tls))
}

fn certificate_of(stream: &TlsStream<PeerSocket>) -> io::Result<Certificate> {
    let first = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let first = first.ok_or_else(|| denied("it presented no certificate"))?;
    Certificate::parse(first).map_err(|error| denied(format!("its certificate is {error}")))
}
