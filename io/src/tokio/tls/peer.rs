//! Both ends in one, for a node among its peers.

use std::io;
use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};

use super::certificate::Certificate;
use super::error::TlsError;
use super::material::Usage;
use super::server::ClientCerts;
use super::watched::{Paths, Watched};
use super::{client, server};
use crate::protection::TlsFiles;

/// So that a peer's port and a client's are not taken for each other.
const ALPN: &[u8] = b"quorate-peer";

/// Mutual TLS, which follows the changes of its files. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct PeerTls(Watched<Ends>);

#[derive(Clone)]
struct Ends {
    accepting: Arc<ServerConfig>,
    dialling: Arc<ClientConfig>,
}

impl PeerTls {
    /// Reads the files, and checks that a peer with the same CAs accepts the certificate.
    pub(crate) fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        if files.trusted_ca.is_none() {
            return Err(TlsError(
                "peers check each other's certificates: name the file of the CAs to trust".to_owned(),
            ));
        }
        let own = Some((files.cert.clone(), files.key.clone()));
        let paths = Paths { own, trusted_ca: files.trusted_ca.clone(), usage: Usage::Peer };
        let watched = Watched::load(paths, |material| {
            let alpn = [ALPN.to_vec()];
            let accepting = server::config(material, ClientCerts::Required, &alpn)?;
            Ok(Ends { accepting, dialling: client::config(material, &alpn)? })
        })?;
        let material = watched.material();
        if let (Some(own), Some(trust)) = (&material.own, &material.trust) {
            trust.has_signed(own)?;
        }
        Ok(Self(watched))
    }

    pub(crate) fn accepting(&self) -> Arc<ServerConfig> {
        self.0.get().accepting
    }

    pub(crate) fn dialling(&self) -> Arc<ClientConfig> {
        self.0.get().dialling
    }

    pub(crate) fn certificate(&self) -> Option<Certificate> {
        self.0.loaded().certificate
    }

    /// An error of TLS in plain words, as a denial; others as they are.
    pub(crate) fn explained(&self, error: io::Error) -> io::Error {
        match error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) {
            true => io::Error::new(io::ErrorKind::PermissionDenied, self.0.explain(&error)),
            false => error,
        }
    }
}
