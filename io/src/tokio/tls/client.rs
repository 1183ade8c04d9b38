//! The client side of TLS.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;

use super::allowed::AllowedNames;
use super::certificate::host_of;
use super::error::TlsError;
use super::material::{CertUsage, TlsMaterial, provider};
use super::reload::{TlsPaths, TlsReloader};
use super::verifier::Verifier;

/// Where Debian and Alpine, Red Hat, and SUSE keep the public CAs.
const SYSTEM_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"];

/// A client TLS configuration that reloads when its files change. Clones share it.
#[derive(Clone, Debug)]
pub struct ClientTls(TlsReloader<Arc<ClientConfig>>);

impl ClientTls {
    /// Reads and checks the files. Without `trusted_ca` the system's CAs are trusted. `own` is a certificate and its
    /// key.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn load(trusted_ca: Option<&Path>, own: Option<(&Path, &Path)>, alpn: &[&[u8]]) -> Result<Self, TlsError> {
        let of_system = || SYSTEM_BUNDLES.into_iter().map(PathBuf::from).find(|path| path.exists());
        let own = own.map(|(cert, key)| (cert.to_owned(), key.to_owned()));
        let trusted_ca = trusted_ca.map(Path::to_owned).or_else(of_system);
        let paths = TlsPaths { own, trusted_ca, crl: None, allowed: AllowedNames::default(), usage: CertUsage::Client };
        let alpn: Vec<_> = alpn.iter().map(|name| name.to_vec()).collect();
        TlsReloader::load(paths, move |material| config(material, &alpn)).map(Self)
    }

    /// The current configuration, for one connection. Reads no file.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.0.get()
    }

    /// Describes a connection error; "it" in the text is the server. In TLS 1.3 a server rejects a client certificate
    /// after the handshake, so that error comes from the first read.
    pub fn explain(&self, error: &io::Error) -> String {
        self.0.explain(error)
    }
}

/// The name that the certificate at `host:port`, or at a bare host, must be valid for.
///
/// # Errors
/// The host is neither a DNS name nor an IP address.
pub fn server_name(addr: &str) -> Result<ServerName<'static>, TlsError> {
    let host = host_of(addr);
    ServerName::try_from(host.to_owned())
        .map_err(|_| TlsError(format!("no certificate can be valid for {host:?}: use a DNS name or an IP address")))
}

pub(super) fn config(material: &TlsMaterial, alpn: &[Vec<u8>]) -> Result<Arc<ClientConfig>, TlsError> {
    let no_ca = || TlsError("this system has no bundle of CAs: name the file of the CA to trust".to_owned());
    let verifier = Verifier::new(material).ok_or_else(no_ca)?;
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| TlsError(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match &material.own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own.key.clone()))),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = alpn.to_vec();
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}
