//! The accepting end.

use std::io;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;

use super::anchors::ClientVerifier;
use super::error::TlsError;
use super::material::{CertUsage, TlsMaterial, TlsStatus};
use super::policy::TlsPolicy;
use super::reload::{TlsPaths, TlsReloader};
use crate::security::TlsFiles;

/// Whether clients show certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCerts {
    /// They are not asked for one.
    None,
    /// They may; one that is not valid is refused.
    Optional,
    /// They must.
    Required,
}

/// TLS for a listener, which follows the changes of its files. Clones share it.
#[derive(Clone, Debug)]
pub struct ServerTls(TlsReloader<Arc<ServerConfig>>);

impl ServerTls {
    /// Reads and checks the files. `alpn` are the protocols that are offered, the preferred one first.
    ///
    /// # Errors
    /// What is wrong with a file.
    pub fn load(files: &TlsFiles, clients: ClientCerts, alpn: &[&[u8]]) -> Result<Self, TlsError> {
        Self::load_with(files, clients, alpn, TlsPolicy::default())
    }

    /// The same with fewer versions or ciphers.
    ///
    /// # Errors
    /// What is wrong with a file, or that no cipher is left.
    pub fn load_with(
        files: &TlsFiles,
        clients: ClientCerts,
        alpn: &[&[u8]],
        policy: TlsPolicy,
    ) -> Result<Self, TlsError> {
        let own = Some((files.cert.clone(), files.key.clone()));
        let paths = TlsPaths { own, trusted_ca: files.trusted_ca.clone(), usage: CertUsage::Server };
        let alpn: Vec<_> = alpn.iter().map(|name| name.to_vec()).collect();
        TlsReloader::load(paths, move |material| config(material, clients, &alpn, &policy)).map(Self)
    }

    /// For one connection. It reads no file.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.0.get()
    }

    /// What is in use.
    pub fn loaded(&self) -> TlsStatus {
        self.0.loaded()
    }

    /// Reads the files now, and returns whether they have changed. Blocks.
    ///
    /// # Errors
    /// What is wrong with a file, whose last good contents stay in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        self.0.reload()
    }

    /// An error of a connection in plain words. "It" is the client.
    pub fn explain(&self, error: &io::Error) -> String {
        self.0.explain(error)
    }
}

pub(super) fn config(
    material: &TlsMaterial,
    clients: ClientCerts,
    alpn: &[Vec<u8>],
    policy: &TlsPolicy,
) -> Result<Arc<ServerConfig>, TlsError> {
    let own = material.own.as_ref().ok_or_else(|| TlsError("a server needs a certificate".to_owned()))?;
    let is_required = clients == ClientCerts::Required;
    let verifier = match (clients, material.trust.clone()) {
        (ClientCerts::None, _) => WebPkiClientVerifier::no_client_auth(),
        (_, Some(anchors)) => Arc::new(ClientVerifier { anchors, is_required }),
        (_, None) => {
            let why = "certificates of clients cannot be checked without a file of trusted CAs: name one";
            return Err(TlsError(why.to_owned()));
        }
    };
    let mut config = policy
        .builder()?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own.key.clone())));
    config.alpn_protocols = alpn.to_vec();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}
