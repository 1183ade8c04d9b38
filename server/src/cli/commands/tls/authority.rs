//! Creates a CA and signs certificates. All keys are ECDSA P-256, which every client and browser accepts.

use std::path::Path;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate::inside::tls::Certificate;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::parse_x509_certificate;

use super::directory::{path_error, read_key, write_certificates, write_key};
use super::subject::CertSubject;
use crate::cli::common::{AdminError, CmdResult, bail};
use crate::client::CertFiles;

const CA_VALIDITY: Duration = Duration::from_secs(3650 * 24 * 3600);
/// How far `not_before` is backdated, for hosts whose clocks are behind.
const BACKDATED: Duration = Duration::from_secs(3600);

pub(super) struct CertAuthority {
    issuer: Issuer<'static, KeyPair>,
    der: CertificateDer<'static>,
    pub(super) certificate: Certificate,
    /// The other CAs in the file, which are trusted but do not sign.
    pub(super) others: Vec<Certificate>,
}

impl CertAuthority {
    /// Creates a CA. The CAs that are already in the file remain.
    pub(super) fn create(files: &CertFiles) -> CmdResult<Self> {
        let key = new_key()?;
        let mut params = params(&format!("Quorate CA {:08x}", rand::random::<u32>()), CA_VALIDITY);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let new = params.self_signed(&key).map_err(failed)?.pem();
        let old = if files.cert.exists() { bundle(files)? } else { Vec::new() };
        // In this order, a crash leaves at worst a CA that has signed nothing.
        write_certificates(&files.cert, &std::iter::once(new).chain(old.iter().map(pem)).collect::<String>())?;
        write_key(&files.key, &key)?;
        Self::load(files)
    }

    /// Loads the CA that matches the private key.
    pub(super) fn load(files: &CertFiles) -> CmdResult<Self> {
        let cert = files.cert.display();
        let key_file = files.key.display();
        if let Some(missing) = [&files.cert, &files.key].into_iter().find(|file| !file.exists()) {
            bail!(
                "{} is missing, so nothing can be signed here; use the directory in which `quorate tls init` has made \
                 the CA. If its key is lost, `quorate tls renew --new-ca` makes another CA",
                missing.display()
            );
        }
        let key = read_key(&files.key)?;
        let mut all = bundle(files)?;
        let Some(at) = all.iter().position(|der| has_key(der, &key)) else {
            bail!("{key_file} is not the key of any CA in {cert}; restore the matching files");
        };
        let der = all.remove(at);
        let parse = |der: &CertificateDer<'_>| Certificate::parse(der).map_err(path_error(&files.cert));
        let certificate = parse(&der)?;
        let others = all.iter().map(parse).collect::<Result<_, _>>()?;
        if !certificate.is_ca {
            bail!("the certificate in {cert} is not a CA; choose another --dir");
        }
        if let Err(why) = certificate.check_time() {
            bail!("the CA in {cert} {why}; `quorate tls renew --new-ca` makes another");
        }
        Ok(Self { issuer: Issuer::from_ca_cert_der(&der, key).map_err(failed)?, der, certificate, others })
    }

    /// Returns a PEM certificate that expires no later than the CA.
    pub(super) fn sign(&self, subject: &CertSubject, key: &KeyPair, validity: Duration) -> CmdResult<String> {
        let mut params = params(&subject.name, validity);
        let ca_not_after = Duration::from_secs(self.certificate.not_after.try_into().unwrap_or(0));
        params.not_after = params.not_after.min(rcgen::date_time_ymd(1970, 1, 1) + ca_not_after);
        params.subject_alt_names = CertificateParams::new(subject.hosts.clone()).map_err(failed)?.subject_alt_names;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // A node is also a client of its peers.
        params.extended_key_usages.extend(subject.is_node().then_some(ExtendedKeyUsagePurpose::ServerAuth));
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        Ok(params.signed_by(key, &self.issuer).map_err(failed)?.pem())
    }

    /// Whether a CA in the file signed the first certificate at `path`, ignoring expiry.
    pub(super) fn has_signed(files: &CertFiles, path: &Path) -> CmdResult<bool> {
        let der = CertificateDer::from_pem_file(path).map_err(path_error(path))?;
        let Ok((_, signed)) = parse_x509_certificate(&der) else { return Ok(false) };
        let is_signer = |ca: &CertificateDer<'_>| {
            parse_x509_certificate(ca).is_ok_and(|(_, ca)| signed.verify_signature(Some(ca.public_key())).is_ok())
        };
        Ok(bundle(files)?.iter().any(is_signer))
    }

    /// Makes this CA the only trusted one.
    pub(super) fn drop_others(&self, files: &CertFiles) -> CmdResult<()> {
        write_certificates(&files.cert, &pem(&self.der))
    }
}

pub(super) fn new_key() -> CmdResult<KeyPair> {
    KeyPair::generate().map_err(failed)
}

fn params(name: &str, validity: Duration) -> CertificateParams {
    let since_1970 = Duration::from_secs(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_1970;
    let mut params = CertificateParams::default();
    params.not_before = now - BACKDATED;
    params.not_after = now + validity;
    // The default serial derives from the key, which a renewal keeps. Browsers reject a duplicate serial.
    params.serial_number = Some((rand::random::<u128>() >> 2 | 1 << 126).to_be_bytes().to_vec().into());
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

fn bundle(files: &CertFiles) -> CmdResult<Vec<CertificateDer<'static>>> {
    // Only for its error message if the file is invalid.
    Certificate::read(&files.cert).map_err(AdminError::new)?;
    CertificateDer::pem_file_iter(&files.cert).and_then(Iterator::collect).map_err(path_error(&files.cert))
}

fn has_key(certificate: &CertificateDer<'_>, key: &KeyPair) -> bool {
    let public = key.der_bytes();
    certificate.windows(public.len()).any(|bytes| bytes == public)
}

fn pem(certificate: &CertificateDer<'_>) -> String {
    // 48 bytes encode to one line of 64 characters.
    let lines: String = certificate.chunks(48).map(|bytes| STANDARD.encode(bytes) + "\n").collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}

fn failed(error: rcgen::Error) -> AdminError {
    AdminError::new(format!("cannot make a certificate: {error}"))
}
