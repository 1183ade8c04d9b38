//! The certificate verifiers that rustls calls during a handshake.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::anchors::{Anchors, CertChain, TlsRole};
use super::leaf::NormalizedLeaf;

type Signature = DigitallySignedStruct;
type SignatureResult = Result<HandshakeSignatureValid, Error>;

/// The verifier of client certificates. [`Anchors`] itself verifies those of servers.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) anchors: Arc<Anchors>,
    pub(super) is_required: bool,
}

impl ServerCertVerifier for Anchors {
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
        verify_tls12_signature(message, &normalized(leaf)?, signed, &self.algorithms)
    }

    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &Signature) -> SignatureResult {
        verify_tls13_signature(message, &normalized(leaf)?, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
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
        self.anchors.verify(CertChain { leaf, intermediates, role: TlsRole::Client, now })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &Signature) -> SignatureResult {
        self.anchors.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &Signature) -> SignatureResult {
        self.anchors.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.anchors.supported_verify_schemes()
    }
}

/// A certificate with the same public key that rustls can parse.
fn normalized(leaf: &CertificateDer<'_>) -> Result<CertificateDer<'static>, CertificateError> {
    NormalizedLeaf::new(leaf).map(|leaf| leaf.der).ok_or(CertificateError::BadEncoding)
}
