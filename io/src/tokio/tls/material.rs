//! A certificate with its key, and trusted CAs: parsed and checked.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, InconsistentKeys};

use super::anchors::{Anchors, CertChain, ClientVerifier, TlsRole};
use super::certificate::Certificate;
use super::error::TlsError;
use super::explain;
use super::pem;
use crate::security::TlsFiles;

/// What is in use.
#[derive(Clone, Debug)]
pub struct TlsStatus {
    /// The own certificate.
    pub certificate: Option<Certificate>,
    /// The CAs.
    pub trusted: Vec<Certificate>,
    /// Why newer files are not in use.
    pub problem: Option<String>,
}

/// Checks files once: their format, that the key is the certificate's, the time, and that a trusted CA, if there are any, has
/// signed the certificate.
///
/// # Errors
/// The first thing that is wrong.
pub fn check(files: &TlsFiles) -> Result<Certificate, TlsError> {
    let (cert, key) = (pem::read_file(&files.cert)?, pem::read_file(&files.key)?);
    let own = TlsIdentity::parse((&files.cert, &cert), (&files.key, &key), CertUsage::Any)?;
    if let Some(path) = &files.trusted_ca {
        TrustBundle::parse(path, &pem::read_file(path)?)?.verify(&own)?;
    }
    Ok(own.certificate)
}

#[allow(deprecated, reason = "ring has no post-quantum key exchange; the provider that has one needs cmake")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// What an own certificate is needed for.
#[derive(Clone, Copy, Debug)]
pub(super) enum CertUsage {
    Any,
    Server,
    Client,
    Peer,
}

/// The own certificate and its key.
#[derive(Clone)]
pub(super) struct TlsIdentity {
    pub(super) path: PathBuf,
    pub(super) certificate: Certificate,
    pub(super) key: Arc<CertifiedKey>,
}

impl TlsIdentity {
    pub(super) fn parse(cert: (&Path, &[u8]), key: (&Path, &[u8]), usage: CertUsage) -> Result<Self, TlsError> {
        let ((path, cert), (key_path, key)) = (cert, key);
        let chain = pem::certificates(path, cert)?;
        let certificate = Certificate::parse(&chain[0]).map_err(|error| TlsError::of(path, error))?;
        let key =
            CertifiedKey::from_der(chain, pem::key(key_path, key)?, &provider()).map_err(|error| match error {
                rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
                    let cert = path.display();
                    let why = format!(
                        "the key does not match the first certificate in {cert}: use the key that it was made with"
                    );
                    TlsError::of(key_path, why)
                }
                rustls::Error::InvalidCertificate(error) => {
                    TlsError::of(path, format_args!("the certificate {}", explain::certificate_error(&error, None)))
                }
                _ => TlsError::of(
                    key_path,
                    "the key cannot be used: make one of ECDSA P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits",
                ),
            })?;
        if let Err(why) = certificate.check_time() {
            return Err(TlsError::of(
                path,
                format_args!("the certificate {why}: renew it, or correct this machine's clock"),
            ));
        }
        let (lacks, user) = match usage {
            CertUsage::Server if !certificate.for_servers => ("serverAuth", "a server"),
            CertUsage::Client if !certificate.for_clients => ("clientAuth", "a client"),
            CertUsage::Peer if !certificate.for_servers => ("serverAuth", "a peer"),
            CertUsage::Peer if !certificate.for_clients => ("clientAuth", "a peer"),
            _ => return Ok(Self { path: path.to_owned(), certificate, key: Arc::new(key) }),
        };
        Err(TlsError::of(
            path,
            format_args!("the certificate lacks the usage {lacks}, which {user} needs: issue one that has it"),
        ))
    }
}

/// The CAs of a bundle.
#[derive(Clone)]
pub(super) struct TrustBundle {
    pub(super) path: PathBuf,
    pub(super) certificates: Vec<Certificate>,
    pub(super) anchors: Arc<Anchors>,
}

impl TrustBundle {
    pub(super) fn parse(path: &Path, bytes: &[u8]) -> Result<Self, TlsError> {
        let anchors = Anchors::new(path, pem::certificates(path, bytes)?, provider());
        let certificates = anchors.certificates();
        if certificates.is_empty() {
            return Err(TlsError::of(path, "has no valid X.509 certificate: copy the CA's certificate again"));
        }
        Ok(Self { path: path.to_owned(), certificates, anchors: Arc::new(anchors) })
    }

    /// Checks the certificates of clients.
    pub(super) fn verifier(&self, is_required: bool) -> Arc<dyn ClientCertVerifier> {
        Arc::new(ClientVerifier { anchors: self.anchors.clone(), is_required })
    }

    /// Whether an end that trusts these CAs accepts the certificate.
    pub(super) fn verify(&self, own: &TlsIdentity) -> Result<(), TlsError> {
        let role = if own.certificate.for_servers { TlsRole::Server } else { TlsRole::Client };
        let chain = CertChain { leaf: &own.key.cert[0], intermediates: &own.key.cert[1..], role, now: UnixTime::now() };
        self.anchors.verify(chain).map_err(|error| {
            let why = match &error {
                rustls::Error::InvalidCertificate(
                    error @ (CertificateError::UnknownIssuer | CertificateError::BadSignature),
                ) => {
                    format!(
                        "(issuer {}) {}",
                        own.certificate.issuer,
                        explain::certificate_error(error, Some(&self.path))
                    )
                }
                rustls::Error::InvalidCertificate(error) => explain::certificate_error(error, Some(&self.path)),
                other => format!("cannot be verified: {other}"),
            };
            TlsError::of(&own.path, format_args!("the certificate {why}"))
        })
    }
}

/// All that one end has.
#[derive(Clone, Default)]
pub(super) struct TlsMaterial {
    pub(super) own: Option<TlsIdentity>,
    pub(super) trust: Option<TrustBundle>,
}
