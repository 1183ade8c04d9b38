//! The client and server TLS configurations of a peer.

use std::io;
use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};

use super::allowed::AllowedNames;
use super::anchors::TlsRole;
use super::certificate::Certificate;
use super::error::TlsError;
use super::material::CertUsage;
use super::policy::TlsPolicy;
use super::reload::{TlsPaths, TlsReloader};
use super::server::ClientCerts;
use super::trust::TrustChanges;
use super::{client, server};
use crate::platform::security::TlsFiles;

/// Keeps peer ports and client ports from being confused.
const ALPN: &[u8] = b"quorate-peer";

/// A mutual TLS configuration that reloads when its files change. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct PeerTls {
    own: TlsReloader<PeerTlsConfigs>,
    /// Set if the node dials with another certificate.
    peer_client: Option<TlsReloader<PeerTlsConfigs>>,
    /// Whether that was a client certificate at startup. A reloaded file must not open the peer port to clients.
    dials_as_client: bool,
}

#[derive(Clone)]
struct PeerTlsConfigs {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl PeerTls {
    /// Reads the files, and checks that a peer with the same CAs and revocation lists accepts the certificates.
    pub(crate) fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        if files.trusted_ca.is_none() {
            let why = "peers check each other's certificates: name the file of the CAs to trust";
            return Err(TlsError(why.to_owned()));
        }
        let Some(pair) = &files.peer_client else {
            let own = load(TlsPaths::of(files, CertUsage::Peer))?;
            return Ok(Self { own, peer_client: None, dials_as_client: false });
        };
        let own = load(TlsPaths::of(files, CertUsage::Server))?;
        let peer_client = load(TlsPaths { own: Some(pair.clone()), ..TlsPaths::of(files, CertUsage::Client) })?;
        let dials_as_client = peer_client.material().own.as_ref().is_some_and(|own| is_clients(&own.certificate));
        if dials_as_client && AllowedNames::of(files).allows_all() {
            tracing::warn!(
                "this node dials its peers with a client certificate, so it accepts every client certificate of their \
                 CAs as a peer's: use those CAs only for peers, or allow only the peers' common names"
            );
        }
        Ok(Self { own, peer_client: Some(peer_client), dials_as_client })
    }

    /// The configuration for accepting one connection, and the changes after it.
    pub(crate) fn server_config(&self) -> (Arc<ServerConfig>, TrustChanges) {
        let changes = self.own.trust_changes(TlsRole::Client);
        (self.own.get().server, changes)
    }

    /// The same for dialling.
    pub(crate) fn client_config(&self) -> (Arc<ClientConfig>, TrustChanges) {
        let changes = self.dialling().trust_changes(TlsRole::Server);
        (self.dialling().get().client, changes)
    }

    /// The certificate that a dialling peer sees.
    pub(crate) fn certificate(&self) -> Option<Certificate> {
        self.own.loaded().certificate
    }

    /// Whether a peer may dial with this verified certificate.
    ///
    /// One CA often signs for both nodes and clients, and only a node's certificate is valid for a server. That tells
    /// them apart, unless the nodes of this cluster dial with client certificates.
    pub(crate) fn admits(&self, certificate: &Certificate) -> bool {
        !is_clients(certificate) || self.dials_as_client
    }

    /// Converts a TLS error of a dialled connection into a readable `PermissionDenied` error, and returns others
    /// unchanged.
    pub(crate) fn explained(&self, error: io::Error) -> io::Error {
        explained(self.dialling(), error)
    }

    /// The same for the handshake of an accepted connection.
    pub(crate) fn explained_inbound(&self, error: io::Error) -> io::Error {
        explained(&self.own, error)
    }

    fn dialling(&self) -> &TlsReloader<PeerTlsConfigs> {
        self.peer_client.as_ref().unwrap_or(&self.own)
    }
}

fn load(paths: TlsPaths) -> Result<TlsReloader<PeerTlsConfigs>, TlsError> {
    let reloader = TlsReloader::load(paths, |material| {
        let alpn = [ALPN.to_vec()];
        let accepting = server::config(material, ClientCerts::Required, &alpn, &TlsPolicy::default())?;
        Ok(PeerTlsConfigs { server: accepting, client: client::config(material, &alpn)? })
    })?;
    reloader.material().verify_own()?;
    Ok(reloader)
}

fn is_clients(certificate: &Certificate) -> bool {
    !certificate.for_servers || certificate.names.is_empty()
}

fn explained(reloader: &TlsReloader<PeerTlsConfigs>, error: io::Error) -> io::Error {
    if error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) {
        io::Error::new(io::ErrorKind::PermissionDenied, reloader.explain(&error))
    } else {
        error
    }
}
