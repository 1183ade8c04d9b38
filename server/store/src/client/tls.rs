//! TLS to an endpoint.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use super::dial::ClientStream;

/// Where Debian, Red Hat, SUSE, and Alpine or macOS keep their CAs.
const SYSTEM_CA_FILES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

#[derive(Clone, Default, PartialEq)]
pub(super) struct TlsPaths {
    pub(super) ca: Option<PathBuf>,
    /// The certificate and the key.
    pub(super) own: Option<(PathBuf, PathBuf)>,
}

pub(super) struct Tls(TlsPaths);

impl Tls {
    /// Checks the files.
    pub(super) fn new(paths: TlsPaths) -> Result<Self, String> {
        paths.load()?;
        Ok(Self(paths))
    }

    pub(super) async fn connect(&self, host: &str, stream: Box<dyn ClientStream>) -> io::Result<Box<dyn ClientStream>> {
        let paths = self.0.clone();
        let config = tokio::task::spawn_blocking(move || paths.load()).await?.map_err(io::Error::other)?;
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(io::Error::other)?;
        match TlsConnector::from(Arc::new(config)).connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(io::Error::other(format!("TLS failed: {error}; check the scheme and Connect::ca_file"))),
        }
    }
}

impl TlsPaths {
    fn load(&self) -> Result<ClientConfig, String> {
        let from_environment = || std::env::var_os("SSL_CERT_FILE").filter(|file| !file.is_empty()).map(PathBuf::from);
        let of_system = || SYSTEM_CA_FILES.iter().map(PathBuf::from).find(|path| path.exists());
        let ca = self.ca.clone().or_else(from_environment).or_else(of_system);
        let ca = ca.ok_or("this system has no CA certificates; call Connect::ca_file")?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&ca, "Connect::ca_file")?);

        #[allow(deprecated, reason = "the other provider needs cmake")]
        let provider = rustls::crypto::ring::default_provider();
        let builder = ClientConfig::builder_with_provider(Arc::new(provider));
        let builder = builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
        let builder = builder.with_root_certificates(roots);
        let mut config = match &self.own {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                const METHOD: &str = "Connect::certificate_files";
                let chain = certificates(certificate, METHOD)?;
                let invalid = |why: &dyn std::fmt::Display| format!("{}: {why}; give {METHOD} its key", key.display());
                let key = PrivateKeyDer::from_pem_file(key).map_err(|error| invalid(&error))?;
                builder.with_client_auth_cert(chain, key).map_err(|error| invalid(&error))?
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }
}

fn certificates(path: &Path, method: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match read {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        Ok(_) => Err(format!("{} has no certificate; give {method} a PEM file", path.display())),
        Err(error) => Err(format!("{}: {error}; give {method} a PEM file", path.display())),
    }
}
