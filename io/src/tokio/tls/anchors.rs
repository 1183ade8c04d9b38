//! Verifies the remote certificate against the trust anchors of a CA bundle.
//!
//! rustls uses only the name, the key and the name constraints of a trust anchor. This module adds the checks of Go's
//! `crypto/x509`: an anchor signs for others only if it is a CA, is valid at the time of the handshake, and allows the
//! usage and the length of the chain. Any other certificate in the file is *pinned*: it authenticates only itself.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, ExtendedKeyPurpose, OtherError, RootCertStore,
    SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;
use x509_parser::x509::X509Version;

use super::certificate::Certificate;
use super::error::TlsError;
use super::pem;

type Signature = DigitallySignedStruct;
type SignatureResult = Result<HandshakeSignatureValid, Error>;

/// The trust anchors of a CA bundle. Also the verifier of server certificates.
#[derive(Debug)]
pub(super) struct Anchors {
    pub(super) path: PathBuf,
    anchors: Vec<Anchor>,
    subjects: Vec<DistinguishedName>,
    provider: Arc<CryptoProvider>,
}

/// The verifier of client certificates.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) anchors: Arc<Anchors>,
    pub(super) is_required: bool,
}

/// The end of a connection that presents a certificate.
#[derive(Clone, Copy, Debug)]
pub(super) enum TlsRole {
    Server,
    Client,
}

/// A presented certificate chain, and the time at which to verify it.
#[derive(Clone, Copy)]
pub(super) struct CertChain<'a> {
    pub(super) leaf: &'a CertificateDer<'a>,
    pub(super) intermediates: &'a [CertificateDer<'a>],
    pub(super) role: TlsRole,
    pub(super) now: UnixTime,
}

impl Anchors {
    /// Parses a PEM bundle. Skips certificates that cannot be parsed, because system bundles contain some.
    pub(super) fn parse(path: &Path, bytes: &[u8], provider: Arc<CryptoProvider>) -> Result<Self, TlsError> {
        let anchors: Vec<Anchor> = pem::certificates(path, bytes)?.into_iter().filter_map(Anchor::parse).collect();
        if anchors.is_empty() {
            return Err(TlsError::of(path, "has no valid X.509 certificate: copy the CA's certificate again"));
        }
        let subjects = store_of(&anchors).subjects();
        Ok(Self { path: path.to_owned(), anchors, subjects, provider })
    }

    pub(super) fn certificates(&self) -> Vec<Certificate> {
        self.anchors.iter().map(|anchor| anchor.certificate.clone()).collect()
    }

    /// Checks everything but the host name. If the anchor is at fault, the error is [`CertificateError::Other`] with a
    /// [`TlsError`], whose text continues "the certificate".
    pub(super) fn verify(&self, chain: CertChain<'_>) -> Result<(), Error> {
        let is_pinned = |anchor: &&Anchor| !anchor.certificate.is_ca && anchor.der[..] == chain.leaf[..];
        if let Some(pinned) = self.anchors.iter().find(is_pinned) {
            return verify_pinned(&pinned.certificate, chain);
        }
        let (signers, others): (Vec<&Anchor>, Vec<&Anchor>) = self.anchors.iter().partition(|anchor| {
            anchor.check_may_sign(chain).is_ok() && chain.intermediates.len() <= anchor.intermediates_max
        });
        let Err(mut error) = self.verify_path(store_of(signers), chain) else { return Ok(()) };
        if others.is_empty() {
            return Err(error);
        }
        // Only a correctly signed chain reaches the loop, which costs one verification per anchor.
        self.verify_path(store_of(&self.anchors), chain)?;
        for anchor in others.into_iter().filter(|anchor| self.verify_path(store_of([*anchor]), chain).is_ok()) {
            let Err(why) = anchor.check_may_sign(chain).and_then(|()| self.check_length(anchor, chain)) else {
                return Ok(());
            };
            let text = format!("is signed by {} in {}, which {why}", anchor.certificate.subject, self.path.display());
            error = CertificateError::Other(OtherError(Arc::new(TlsError(text)))).into();
        }
        Err(error)
    }

    /// rustls does not return the path that it found, so this passes it only as many intermediates as the anchor
    /// allows.
    fn check_length(&self, anchor: &Anchor, chain: CertChain<'_>) -> Result<(), String> {
        let max = anchor.intermediates_max;
        let allowed: Vec<_> =
            chain.intermediates.iter().filter(|der| der[..] != anchor.der[..]).take(max).cloned().collect();
        let shortened = CertChain { leaf: chain.leaf, intermediates: &allowed, role: chain.role, now: chain.now };
        self.verify_path(store_of([anchor]), shortened)
            .map_err(|_| format!("allows at most {max} intermediate CAs (pathlen): use a shorter chain"))
    }

    fn verify_path(&self, roots: RootCertStore, chain: CertChain<'_>) -> Result<(), Error> {
        let CertChain { leaf, intermediates, role, now } = chain;
        match role {
            TlsRole::Server => {
                let algorithms = self.provider.signature_verification_algorithms.all;
                let leaf = ParsedCertificate::try_from(leaf)?;
                verify_server_cert_signed_by_trust_anchor(&leaf, &roots, intermediates, now, algorithms)
            }
            TlsRole::Client => {
                // Building fails only if there are no roots.
                let built = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), self.provider.clone()).build();
                let verifier = built.map_err(|_| CertificateError::UnknownIssuer)?;
                verifier.verify_client_cert(leaf, intermediates, now).map(drop)
            }
        }
    }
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
        self.verify(CertChain { leaf, intermediates, role: TlsRole::Server, now })?;
        verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &Signature) -> SignatureResult {
        verify_tls12_signature(message, leaf, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &Signature) -> SignatureResult {
        verify_tls13_signature(message, leaf, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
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

#[derive(Debug)]
struct Anchor {
    der: CertificateDer<'static>,
    certificate: Certificate,
    root: TrustAnchor<'static>,
    /// Whether the anchor has `CA:TRUE`, or is self-issued and predates X.509 version 3, which introduced that flag.
    is_authority: bool,
    /// Whether the anchor has the key usage `keyCertSign`, or no key usages.
    signs_certificates: bool,
    /// Whether the anchor has `anyExtendedKeyUsage`.
    has_any_usage: bool,
    intermediates_max: usize,
}

impl Anchor {
    fn parse(der: CertificateDer<'static>) -> Option<Self> {
        let certificate = Certificate::parse(&der).ok()?;
        let (_, parsed) = X509Certificate::from_der(&der).ok()?;
        let path_length = parsed.basic_constraints().ok()?.and_then(|found| found.value.path_len_constraint);
        let key_usage = parsed.key_usage().ok()?.map(|found| *found.value);
        let mut store = RootCertStore::empty();
        store.add(der.clone()).ok()?;
        Some(Self {
            der: der.clone(),
            root: store.roots.pop()?,
            is_authority: certificate.is_ca
                || (parsed.version() != X509Version::V3 && parsed.subject() == parsed.issuer()),
            signs_certificates: key_usage.is_none_or(|usage| usage.flags == 0 || usage.key_cert_sign()),
            has_any_usage: parsed.extended_key_usage().ok()?.is_some_and(|found| found.value.any),
            intermediates_max: path_length.map_or(usize::MAX, |length| length as usize),
            certificate,
        })
    }

    /// The error continues a sentence about the anchor.
    fn check_may_sign(&self, chain: CertChain<'_>) -> Result<(), String> {
        if !self.is_authority {
            return Err("is not a CA (it lacks CA:TRUE): use a certificate that a CA has signed".to_owned());
        }
        if !self.signs_certificates {
            return Err("lacks the key usage keyCertSign: issue the CA again with it".to_owned());
        }
        if !self.has_any_usage && !chain.role.is_allowed_by(&self.certificate) {
            return Err(format!("does not allow the usage {}: issue the CA again with it", chain.role.usage()));
        }
        let in_time = self.certificate.check_time_at(unix_seconds(chain.now));
        in_time.map_err(|why| format!("{why}: replace the CA, or correct this machine's clock"))
    }
}

impl TlsRole {
    fn is_allowed_by(self, certificate: &Certificate) -> bool {
        match self {
            Self::Server => certificate.for_servers,
            Self::Client => certificate.for_clients,
        }
    }

    fn usage(self) -> &'static str {
        match self {
            Self::Server => "serverAuth",
            Self::Client => "clientAuth",
        }
    }
}

/// The issuer of a pinned certificate does not matter.
fn verify_pinned(certificate: &Certificate, chain: CertChain<'_>) -> Result<(), Error> {
    // Rejects version 1 and unknown critical extensions.
    ParsedCertificate::try_from(chain.leaf)?;
    let at = |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)));
    let (time, not_before, not_after) = (chain.now, at(certificate.not_before), at(certificate.not_after));
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before }.into());
    }
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after }.into());
    }
    if !chain.role.is_allowed_by(certificate) {
        let required = match chain.role {
            TlsRole::Server => ExtendedKeyPurpose::ServerAuth,
            TlsRole::Client => ExtendedKeyPurpose::ClientAuth,
        };
        return Err(CertificateError::InvalidPurposeContext { required, presented: Vec::new() }.into());
    }
    Ok(())
}

fn store_of<'a>(anchors: impl IntoIterator<Item = &'a Anchor>) -> RootCertStore {
    anchors.into_iter().map(|anchor| anchor.root.clone()).collect()
}

fn unix_seconds(time: UnixTime) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}
