//! The parsed and validated TLS material: a certificate with its key, and the trusted CAs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::CertificateError;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::sign::CertifiedKey;

use super::algorithms::{self, SUPPORTED_KEYS};
use super::allowed::AllowedNames;
use super::anchors::{Anchors, CertChain, TlsRole};
use super::certificate::Certificate;
use super::error::TlsError;
use super::revocation::{self, Revocations};
use super::{explain, pem, profile};
use crate::platform::security::TlsFiles;

/// The TLS material in use.
#[derive(Clone, Debug)]
pub struct TlsStatus {
    /// The local certificate.
    pub certificate: Option<Certificate>,
    /// The trusted CAs.
    pub trusted: Vec<Certificate>,
    /// Why changed files were not loaded.
    pub problem: Option<String>,
}

/// Validates TLS files once: their format, that the key matches the certificate, the validity period, and that a
/// trusted CA, if any is configured, signed the certificate. This includes the revocation lists and a peer's client
/// certificate.
///
/// # Errors
/// The first problem found.
pub fn check(files: &TlsFiles) -> Result<Certificate, TlsError> {
    let own = TlsIdentity::read(&files.cert, &files.key, CertUsage::Any)?;
    let peer_client = files.peer_client.as_ref().map(|(cert, key)| TlsIdentity::read(cert, key, CertUsage::Client));
    let peer_client = peer_client.transpose()?;
    if let Some(path) = &files.trusted_ca {
        let trust = Anchors::parse(path, &pem::read_file(path)?, provider())?;
        own.verify(&trust)?;
        if let Some(peer_client) = peer_client {
            peer_client.verify(&trust)?;
        }
    }
    if let Some(path) = &files.crl {
        Revocations::parse(path, &revocation::read_file(path)?)?;
    }
    Ok(own.certificate)
}

#[allow(deprecated, reason = "ring has no post-quantum key exchange; the provider that has one needs cmake")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The usage that the local certificate must allow.
#[derive(Clone, Copy, Debug)]
pub(super) enum CertUsage {
    Any,
    Server,
    Client,
    Peer,
}

/// The local certificate and its key.
#[derive(Clone)]
pub(super) struct TlsIdentity {
    pub(super) path: PathBuf,
    pub(super) certificate: Certificate,
    pub(super) key: Arc<CertifiedKey>,
}

impl TlsIdentity {
    fn read(cert: &Path, key: &Path, usage: CertUsage) -> Result<Self, TlsError> {
        Self::parse((cert, &pem::read_file(cert)?), (key, &pem::read_file(key)?), usage)
    }

    pub(super) fn parse(cert: (&Path, &[u8]), key: (&Path, &[u8]), usage: CertUsage) -> Result<Self, TlsError> {
        let (path, cert) = cert;
        let (key_path, key) = key;
        let chain = pem::certificates(path, cert)?;
        let certificate = Certificate::parse(&chain[0]).map_err(|error| TlsError::of(path, error))?;
        let parsed = profile::parse(&chain[0]).map_err(|why| invalid(path, why))?;
        algorithms::check_own_key(&parsed).map_err(|why| invalid(path, why))?;
        let key = provider().key_provider.load_private_key(pem::key(key_path, key)?).map_err(|_| {
            let needs = "an EC key must include its public key, and an RSA key needs an exponent of at least 65537";
            TlsError::of(key_path, format_args!("the key cannot be used ({needs}): make one of {SUPPORTED_KEYS}"))
        })?;
        // `CertifiedKey::keys_match` cannot parse X.509 version 1.
        if key.public_key().is_none_or(|public| public[..] != *parsed.public_key().raw) {
            let why = format!("the key does not match the first certificate in {}", path.display());
            return Err(TlsError::of(key_path, format_args!("{why}: use the key that it was made with")));
        }
        let key = CertifiedKey::new(chain, key);
        if let Err(why) = certificate.check_time() {
            return Err(invalid(path, format!("{why}: renew it, or correct this machine's clock")));
        }
        let (lacks, user) = match usage {
            CertUsage::Server if !certificate.for_servers => ("serverAuth", "a server"),
            CertUsage::Client if !certificate.for_clients => ("clientAuth", "a client"),
            CertUsage::Peer if !certificate.for_servers => ("serverAuth", "a peer"),
            CertUsage::Peer if !certificate.for_clients => ("clientAuth", "a peer"),
            _ => return Ok(Self { path: path.to_owned(), certificate, key: Arc::new(key) }),
        };
        Err(invalid(path, format!("lacks the usage {lacks}, which {user} needs: issue one that has it")))
    }

    /// Checks that an endpoint that trusts these CAs accepts the certificate.
    pub(super) fn verify(&self, trust: &Anchors) -> Result<(), TlsError> {
        let Err(error) = trust.verify(self.chain(), &|_| Ok(())) else { return Ok(()) };
        let why = explain::certificate_error(&error, Some(&trust.path));
        let is_untrusted = matches!(error, CertificateError::UnknownIssuer | CertificateError::BadSignature);
        Err(invalid(&self.path, if is_untrusted { format!("(issuer {}) {why}", self.certificate.issuer) } else { why }))
    }

    fn chain(&self) -> CertChain<'_> {
        let role = if self.certificate.for_servers { TlsRole::Server } else { TlsRole::Client };
        CertChain { leaf: &self.key.cert[0], intermediates: &self.key.cert[1..], role, now: UnixTime::now() }
    }
}

fn invalid(path: &Path, why: String) -> TlsError {
    TlsError::of(path, format_args!("the certificate {why}"))
}

/// All TLS material of one endpoint.
#[derive(Clone, Default)]
pub(super) struct TlsMaterial {
    pub(super) own: Option<TlsIdentity>,
    pub(super) trust: Option<Arc<Anchors>>,
    pub(super) revocations: Option<Arc<Revocations>>,
    pub(super) allowed: AllowedNames,
}

impl TlsMaterial {
    /// Checks that a peer with the same CAs and revocation lists accepts the local certificate. The allowed names do
    /// not count, because each node may list only the others.
    pub(super) fn verify_own(&self) -> Result<(), TlsError> {
        let (Some(own), Some(trust)) = (&self.own, &self.trust) else { return Ok(()) };
        own.verify(trust)?;
        let Some(revocations) = &self.revocations else { return Ok(()) };
        revocations.check(own.chain()).map_err(|why| invalid(&own.path, why))
    }
}
