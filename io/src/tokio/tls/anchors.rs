//! Verifies a certificate chain against the trust anchors of a CA bundle, by the rules of Go's `crypto/x509`.
//!
//! webpki builds the path, and checks its signatures and name constraints. It uses only the name, the key and the name
//! constraints of a trust anchor, and ignores key usages. This module adds the rest: an issuer must be a CA, be valid
//! at the time of the handshake, and allow the usage and the length of the chain. A certificate that is itself in the
//! bundle is *pinned*, and needs no issuer.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, ExtendedKeyPurpose, OtherError};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, VerifiedPath};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use super::certificate::{Certificate, date};
use super::error::TlsError;
use super::leaf::{NormalizedLeaf, OriginalSignature};
use super::{algorithms, pem, profile};

/// The trust anchors of a CA bundle.
#[derive(Debug)]
pub(super) struct Anchors {
    pub(super) path: PathBuf,
    pub(super) subjects: Vec<DistinguishedName>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    anchors: Vec<Anchor>,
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

/// A further condition for the CA of the bundle in which a path ends. The error continues a sentence about that CA.
pub(super) type CaCheck<'a> = &'a dyn Fn(&X509Certificate<'_>) -> Result<(), String>;

impl Anchors {
    /// Parses a PEM bundle. Skips certificates that cannot be parsed, because system bundles contain some.
    pub(super) fn parse(path: &Path, bytes: &[u8], provider: Arc<CryptoProvider>) -> Result<Self, TlsError> {
        let anchors: Vec<Anchor> = pem::certificates(path, bytes)?.into_iter().filter_map(Anchor::parse).collect();
        if anchors.is_empty() {
            return Err(TlsError::of(path, "has no valid X.509 certificate: copy the CA's certificate again"));
        }
        let subjects = anchors.iter().map(|anchor| DistinguishedName::in_sequence(&anchor.root.subject)).collect();
        Ok(Self { path: path.to_owned(), subjects, algorithms: provider.signature_verification_algorithms, anchors })
    }

    pub(super) fn certificates(&self) -> Vec<Certificate> {
        self.anchors.iter().map(|anchor| anchor.certificate.clone()).collect()
    }

    /// Checks everything but the host name, and returns the leaf. An error for which rustls has no variant is
    /// [`CertificateError::Other`] with a [`TlsError`], whose text continues "the certificate".
    pub(super) fn verify(&self, chain: CertChain<'_>, check_ca: CaCheck<'_>) -> Result<Certificate, CertificateError> {
        let parsed = profile::parse(chain.leaf).map_err(rejected)?;
        let certificate = check_leaf(&parsed, chain)?;
        for intermediate in chain.intermediates {
            profile::parse(intermediate).map_err(|why| rejected(format!("has an intermediate CA that {why}")))?;
        }
        if !self.anchors.iter().any(|anchor| anchor.der[..] == chain.leaf[..]) {
            profile::check_policies(&parsed).map_err(rejected)?;
            self.verify_path(&parsed, chain, check_ca)?;
        }
        Ok(certificate)
    }

    fn verify_path(
        &self,
        parsed: &X509Certificate<'_>,
        chain: CertChain<'_>,
        check_ca: CaCheck<'_>,
    ) -> Result<(), CertificateError> {
        let leaf = NormalizedLeaf::new(chain.leaf).ok_or(CertificateError::BadEncoding)?;
        let end_entity = EndEntityCert::try_from(&leaf.der).map_err(path_error)?;
        let algorithms: Vec<_> =
            self.algorithms.all.iter().map(|&algorithm| OriginalSignature { leaf: &leaf, algorithm }).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> = algorithms.iter().map(|it| it as _).collect();
        let roots: Vec<_> = self.anchors.iter().map(|anchor| anchor.root.clone()).collect();

        // webpki calls this for each correctly signed path, until one passes.
        let first_fault = OnceCell::new();
        let check = |path: &VerifiedPath<'_>| {
            let found = roots.iter().zip(&self.anchors).find(|(root, _)| std::ptr::eq(*root, path.anchor()));
            let (_, anchor) = found.ok_or(webpki::Error::UnknownIssuer)?;
            self.check_issuers(parsed, path, anchor, chain, check_ca).map_err(|why| {
                first_fault.get_or_init(|| why);
                webpki::Error::UnknownIssuer
            })
        };
        let CertChain { intermediates, now, .. } = chain;
        let found = end_entity.verify_for_usage(&algorithms, &roots, intermediates, now, AnyUsage, None, Some(&check));
        let Err(error) = found else { return Ok(()) };
        let why = first_fault.get().cloned().or_else(|| self.unsupported_issuer(&error, chain));
        Err(why.map_or_else(|| path_error(error), rejected))
    }

    fn check_issuers(
        &self,
        leaf: &X509Certificate<'_>,
        path: &VerifiedPath<'_>,
        anchor: &Anchor,
        chain: CertChain<'_>,
        check_ca: CaCheck<'_>,
    ) -> Result<(), String> {
        for (below, intermediate) in path.intermediate_certificates().enumerate() {
            let der = intermediate.der();
            let issuer = profile::parse(&der)?;
            check_issuer(&issuer, below, chain)
                .and_then(|()| profile::check_policies(&issuer))
                .map_err(|why| format!("is signed by the intermediate CA {}, which {why}", issuer.subject()))?;
        }
        let check_anchor = || {
            let issuer = profile::parse(&anchor.der)?;
            if is_same_entity(leaf, &issuer) {
                return Err("is another issue of the same certificate: add this one to the file".to_owned());
            }
            check_ca(&issuer)?;
            self.check_parents(&issuer, check_ca)?;
            check_issuer(&issuer, path.intermediate_certificates().count(), chain)
        };
        check_anchor().map_err(|why| self.blame(anchor, &why))
    }

    /// Checks the CAs of the bundle above `ca`, by their names. The error continues a sentence about `ca`.
    fn check_parents(&self, ca: &X509Certificate<'_>, check_ca: CaCheck<'_>) -> Result<(), String> {
        let mut child = ca.clone();
        // Cross-signed CAs form a cycle.
        for _ in 0..self.anchors.len() {
            if child.issuer() == child.subject() {
                break;
            }
            let bundle = self.anchors.iter().filter_map(|anchor| profile::parse(&anchor.der).ok());
            let parents = bundle.filter(|parent| parent.subject() == child.issuer());
            // A reissued CA replaces its revoked certificate.
            let Some(parent) = parents.min_by_key(|parent| check_ca(parent).is_err()) else { break };
            check_ca(&parent).map_err(|why| format!("is below the CA {}, which {why}", parent.subject()))?;
            child = parent;
        }
        Ok(())
    }

    /// Explains a signature that has failed because of its issuer's key. Only names are compared here.
    fn unsupported_issuer(&self, error: &webpki::Error, chain: CertChain<'_>) -> Option<String> {
        use webpki::Error::{
            InvalidSignatureForPublicKey, UnsupportedSignatureAlgorithmContext,
            UnsupportedSignatureAlgorithmForPublicKeyContext,
        };
        if !matches!(
            error,
            InvalidSignatureForPublicKey
                | UnsupportedSignatureAlgorithmContext(_)
                | UnsupportedSignatureAlgorithmForPublicKeyContext(_)
        ) {
            return None;
        }
        let presented = std::iter::once(&chain.leaf[..]).chain(chain.intermediates.iter().map(|der| &der[..]));
        let issuers: Vec<_> =
            presented.filter_map(|der| Some(profile::parse(der).ok()?.issuer().as_raw().to_vec())).collect();
        let fault_of = |der: &[u8]| {
            let candidate = profile::parse(der).ok()?;
            let is_issuer = issuers.iter().any(|issuer| issuer == candidate.subject().as_raw());
            algorithms::check_key(&candidate).err().filter(|_| is_issuer)
        };
        let of_anchor = self.anchors.iter().find_map(|anchor| Some(self.blame(anchor, &fault_of(&anchor.der)?)));
        of_anchor.or_else(|| {
            chain.intermediates.iter().find_map(|der| Some(format!("has an intermediate CA that {}", fault_of(der)?)))
        })
    }

    fn blame(&self, anchor: &Anchor, why: &str) -> String {
        format!("is signed by {} in {}, which {why}", anchor.certificate.subject, self.path.display())
    }
}

#[derive(Debug)]
struct Anchor {
    der: CertificateDer<'static>,
    certificate: Certificate,
    root: TrustAnchor<'static>,
}

impl Anchor {
    fn parse(der: CertificateDer<'static>) -> Option<Self> {
        let root = webpki::anchor_from_trusted_cert(&der).ok()?.to_owned();
        Some(Self { certificate: Certificate::parse(&der).ok()?, root, der })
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

/// Leaves extended key usages to [`check_leaf`] and [`check_issuer`], which also know `anyExtendedKeyUsage`.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

/// The checks that do not depend on the issuer.
fn check_leaf(parsed: &X509Certificate<'_>, chain: CertChain<'_>) -> Result<Certificate, CertificateError> {
    profile::check_critical(parsed).and_then(|()| algorithms::check_key(parsed)).map_err(rejected)?;
    let certificate = Certificate::from_parsed(parsed).ok_or(CertificateError::BadEncoding)?;
    let at = |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)));
    let time = chain.now;
    let not_before = at(certificate.not_before);
    let not_after = at(certificate.not_after);
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before });
    }
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after });
    }
    if !chain.role.is_allowed_by(&certificate) {
        let required = match chain.role {
            TlsRole::Server => ExtendedKeyPurpose::ServerAuth,
            TlsRole::Client => ExtendedKeyPurpose::ClientAuth,
        };
        return Err(CertificateError::InvalidPurposeContext { required, presented: Vec::new() });
    }
    Ok(certificate)
}

/// Checks that a certificate may sign, with `below` intermediate CAs between it and the leaf. The error continues a
/// sentence about the issuer.
fn check_issuer(issuer: &X509Certificate<'_>, below: usize, chain: CertChain<'_>) -> Result<(), String> {
    let certificate = Certificate::from_parsed(issuer).ok_or(profile::MALFORMED)?;
    // Version 3 introduced `CA:TRUE`. Go lets any older certificate in the bundle sign, even a pinned client's.
    let is_old_root = issuer.version() != X509Version::V3 && issuer.subject() == issuer.issuer();
    if !certificate.is_ca && !is_old_root {
        return Err("is not a CA (it lacks CA:TRUE): use a certificate that a CA has signed".to_owned());
    }
    let key_usage = issuer.key_usage().map_err(|_| profile::MALFORMED)?;
    if key_usage.is_some_and(|usage| usage.value.flags != 0 && !usage.value.key_cert_sign()) {
        return Err("lacks the key usage keyCertSign: issue the CA again with it".to_owned());
    }
    if !chain.role.is_allowed_by(&certificate) {
        return Err(format!("does not allow the usage {}: issue the CA again with it", chain.role.usage()));
    }
    let in_time = certificate.check_time_at(unix_seconds(chain.now));
    in_time.map_err(|why| format!("{why}: replace the CA, or correct this machine's clock"))?;
    let constraints = issuer.basic_constraints().map_err(|_| profile::MALFORMED)?;
    if let Some(max) = constraints.and_then(|found| found.value.path_len_constraint).filter(|max| below > *max as usize)
    {
        return Err(format!("allows at most {max} intermediate CAs (pathlen): use a shorter chain"));
    }
    profile::check_critical(issuer)
}

/// Go treats a path with two such certificates as a loop.
fn is_same_entity(one: &X509Certificate<'_>, other: &X509Certificate<'_>) -> bool {
    let names = |it: &X509Certificate<'_>| Certificate::from_parsed(it).map(|certificate| certificate.names);
    one.subject().as_raw() == other.subject().as_raw()
        && one.public_key().raw == other.public_key().raw
        && names(one) == names(other)
}

/// The leaf has passed [`check_leaf`], so an error about dates or basic constraints is about an intermediate CA.
fn path_error(error: webpki::Error) -> CertificateError {
    use webpki::Error as Path;
    let intermediate = |why: &str| format!("has an intermediate CA that {why}");
    rejected(match error {
        Path::UnknownIssuer => return CertificateError::UnknownIssuer,
        Path::InvalidSignatureForPublicKey | Path::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            return CertificateError::BadSignature;
        }
        Path::UnsupportedSignatureAlgorithmContext(context) => {
            algorithms::unsupported_signature(&context.signature_algorithm_id)
        }
        Path::CertExpired { not_after, .. } => {
            intermediate(&format!("expired on {}: replace that CA", date(unix_seconds(not_after))))
        }
        Path::CertNotValidYet { not_before, .. } => {
            intermediate(&format!("is not valid before {}: compare the clocks", date(unix_seconds(not_before))))
        }
        Path::EndEntityUsedAsCa | Path::UnsupportedCertVersion => {
            intermediate("is not a CA (it lacks CA:TRUE): use a certificate that a CA has signed")
        }
        Path::PathLenConstraintViolated => intermediate("allows fewer CAs below it (pathlen): use a shorter chain"),
        Path::MaximumPathDepthExceeded => "has more than 6 intermediate CAs: use a shorter chain".to_owned(),
        Path::UnsupportedCriticalExtension => {
            "has an unsupported critical extension in its chain: issue that certificate again without it".to_owned()
        }
        Path::NameConstraintViolation => {
            "does not meet the name constraints of its CA: use permitted names, and constrain only DNS names and IP \
             addresses"
                .to_owned()
        }
        other => format!("has a malformed chain ({other:?}): issue it again"),
    })
}

pub(super) fn rejected(why: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(TlsError(why))))
}

fn unix_seconds(time: UnixTime) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}
