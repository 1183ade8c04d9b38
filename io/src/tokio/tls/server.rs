//! The server side of TLS.

use std::io;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;

use super::anchors::TlsRole;
use super::error::TlsError;
use super::material::{CertUsage, TlsMaterial, TlsStatus};
use super::policy::TlsPolicy;
use super::reload::{TlsPaths, TlsReloader};
use super::trust::TrustChanges;
use super::verifier::Verifier;
use crate::platform::security::TlsFiles;

/// Whether a listener requests client certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCerts {
    /// Certificates are not requested.
    None,
    /// Certificates are optional, but an invalid one is rejected.
    Optional,
    /// A valid certificate is required.
    Required,
}

/// A server TLS configuration that reloads when its files change. Clones share it.
#[derive(Clone, Debug)]
pub struct ServerTls(TlsReloader<Arc<ServerConfig>>);

impl ServerTls {
    /// Reads and validates the files. `alpn` lists the offered protocols in order of preference.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn load(files: &TlsFiles, clients: ClientCerts, alpn: &[&[u8]]) -> Result<Self, TlsError> {
        Self::load_with(files, clients, alpn, TlsPolicy::default())
    }

    /// Like [`load`](Self::load), with restricted versions or cipher suites.
    ///
    /// # Errors
    /// A file is unreadable or invalid, or the policy leaves no cipher suite.
    pub fn load_with(
        files: &TlsFiles,
        clients: ClientCerts,
        alpn: &[&[u8]],
        policy: TlsPolicy,
    ) -> Result<Self, TlsError> {
        let paths = TlsPaths::of(files, CertUsage::Server);
        let alpn: Vec<_> = alpn.iter().map(|name| name.to_vec()).collect();
        TlsReloader::load(paths, move |material| config(material, clients, &alpn, &policy)).map(Self)
    }

    /// The current configuration, for one connection. Reads no file.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.0.get()
    }

    /// The changes that can end the trust in a client. Call it before [`config`](Self::config).
    pub fn trust_changes(&self) -> TrustChanges {
        self.0.trust_changes(TlsRole::Client)
    }

    /// The TLS material in use.
    pub fn loaded(&self) -> TlsStatus {
        self.0.loaded()
    }

    /// Reads the files now, and returns whether they have changed. Blocks.
    ///
    /// # Errors
    /// A file is unreadable or invalid; its last valid content stays in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        self.0.reload()
    }

    /// Describes a connection error; "it" in the text is the client.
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
    let is_restricted = material.revocations.is_some() || !material.allowed.allows_all();
    let verifier = match (clients, Verifier::new(material)) {
        (ClientCerts::None, _) if !is_restricted => WebPkiClientVerifier::no_client_auth(),
        (ClientCerts::Required, Some(verifier)) => Arc::new(verifier),
        (_, Some(verifier)) => Arc::new(verifier.optional()),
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
