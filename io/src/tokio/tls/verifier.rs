//! The certificate verifier that rustls calls during a handshake.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_parser::certificate::X509Certificate;

use super::allowed::AllowedNames;
use super::anchors::{Anchors, CertChain, TlsRole, rejected};
use super::certificate::Certificate;
use super::leaf::NormalizedLeaf;
use super::material::TlsMaterial;
use super::revocation::Revocations;

type Signature = DigitallySignedStruct;
type SignatureResult = Result<HandshakeSignatureValid, Error>;

/// Verifies the certificate of the other endpoint, in either role.
#[derive(Debug)]
pub(super) struct Verifier {
    anchors: Arc<Anchors>,
    revocations: Option<Arc<Revocations>>,
    allowed: AllowedNames,
    /// Whether a client may present no certificate.
    is_optional: bool,
}

impl Verifier {
    /// `None` without trusted CAs.
    pub(super) fn new(material: &TlsMaterial) -> Option<Self> {
        Some(Self {
            anchors: material.trust.clone()?,
            revocations: material.revocations.clone(),
            allowed: material.allowed.clone(),
            is_optional: false,
        })
    }

    /// Admits clients without a certificate, unless only certain names are allowed.
    pub(super) fn optional(self) -> Self {
        Self { is_optional: self.allowed.allows_all(), ..self }
    }

    /// Checks everything but the host name, and returns the leaf.
    pub(super) fn verify(&self, chain: CertChain<'_>) -> Result<Certificate, CertificateError> {
        let check_ca =
            |ca: &X509Certificate<'_>| self.revocations.as_ref().map_or(Ok(()), |it| it.check_trusted_ca(ca));
        let certificate = self.anchors.verify(chain, &check_ca)?;
        if let Some(revocations) = &self.revocations {
            revocations.check(chain).map_err(rejected)?;
        }
        self.allowed.check(&certificate).map_err(rejected)?;
        Ok(certificate)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = self.verify(CertChain { leaf, intermediates, role: TlsRole::Server, now })?;
        if !certificate.is_valid_for(&name.to_str()) {
            return Err(CertificateError::NotValidForNameContext {
                expected: name.to_owned(),
                presented: certificate.names,
            }
            .into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &Signature) -> SignatureResult {
        verify_tls12_signature(message, &normalized(leaf)?, signed, &self.anchors.algorithms)
    }

    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &Signature) -> SignatureResult {
        verify_tls13_signature(message, &normalized(leaf)?, signed, &self.anchors.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.anchors.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.anchors.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(CertChain { leaf, intermediates, role: TlsRole::Client, now })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &Signature) -> SignatureResult {
        ServerCertVerifier::verify_tls12_signature(self, message, leaf, signed)
    }

    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &Signature) -> SignatureResult {
        ServerCertVerifier::verify_tls13_signature(self, message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.anchors.algorithms.supported_schemes()
    }
}

/// A certificate with the same public key that rustls can parse.
fn normalized(leaf: &CertificateDer<'_>) -> Result<CertificateDer<'static>, CertificateError> {
    NormalizedLeaf::new(leaf).map(|leaf| leaf.der).ok_or(CertificateError::BadEncoding)
}
