//! The client and server TLS configurations of a peer.

use std::io;
use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};

use super::certificate::Certificate;
use super::error::TlsError;
use super::material::CertUsage;
use super::policy::TlsPolicy;
use super::reload::{TlsPaths, TlsReloader};
use super::server::ClientCerts;
use super::{client, server};
use crate::platform::security::TlsFiles;

/// Keeps peer ports and client ports from being confused.
const ALPN: &[u8] = b"quorate-peer";

/// A mutual TLS configuration that reloads when its files change. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct PeerTls(TlsReloader<PeerTlsConfigs>);

#[derive(Clone)]
struct PeerTlsConfigs {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl PeerTls {
    /// Reads the files, and checks that a peer with the same CAs accepts the certificate.
    pub(crate) fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        if files.trusted_ca.is_none() {
            let why = "peers check each other's certificates: name the file of the CAs to trust";
            return Err(TlsError(why.to_owned()));
        }
        let own = Some((files.cert.clone(), files.key.clone()));
        let paths = TlsPaths { own, trusted_ca: files.trusted_ca.clone(), usage: CertUsage::Peer };
        let reloader = TlsReloader::load(paths, |material| {
            let alpn = [ALPN.to_vec()];
            let accepting = server::config(material, ClientCerts::Required, &alpn, &TlsPolicy::default())?;
            Ok(PeerTlsConfigs { server: accepting, client: client::config(material, &alpn)? })
        })?;
        let material = reloader.material();
        if let (Some(own), Some(trust)) = (&material.own, &material.trust) {
            own.verify(trust)?;
        }
        Ok(Self(reloader))
    }

    pub(crate) fn server_config(&self) -> Arc<ServerConfig> {
        self.0.get().server
    }

    pub(crate) fn client_config(&self) -> Arc<ClientConfig> {
        self.0.get().client
    }

    pub(crate) fn certificate(&self) -> Option<Certificate> {
        self.0.loaded().certificate
    }

    /// Converts a TLS error into a readable `PermissionDenied` error, and returns others unchanged.
    pub(crate) fn explained(&self, error: io::Error) -> io::Error {
        if error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) {
            io::Error::new(io::ErrorKind::PermissionDenied, self.0.explain(&error))
        } else {
            error
        }
    }
}
