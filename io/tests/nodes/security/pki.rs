//! CAs and certificates for tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use base64::prelude::{BASE64_STANDARD, Engine};
use quorate::TlsFiles;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationList, CertificateRevocationListParams, CertifiedIssuer,
    DnType, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, SigningKey, date_time_ymd,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::certificate::X509Certificate;

pub struct Ca {
    issuer: CertifiedIssuer<'static, KeyPair>,
    pub path: PathBuf,
    issued: AtomicU32,
}

fn params(name: &str, hosts: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Ca {
    pub fn new(dir: &Path, name: &str) -> Self {
        Self::with(dir, name, None, |_| {})
    }

    /// Self-signed, unless it has a `parent`.
    pub fn with(dir: &Path, name: &str, parent: Option<&Ca>, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = params(name, &[]);
        let key = KeyPair::generate().unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        let path = dir.join(format!("{name}.pem"));
        fs::write(path.with_extension("key"), key.serialize_pem()).unwrap();
        let issuer = match parent {
            Some(parent) => CertifiedIssuer::signed_by(params, key, &parent.issuer).unwrap(),
            None => CertifiedIssuer::self_signed(params, key).unwrap(),
        };
        fs::write(&path, issuer.pem()).unwrap();
        Self { issuer, path, issued: AtomicU32::new(0) }
    }

    /// Writes another self-signed certificate with the same name and key to `to`.
    pub fn reissued(&self, to: &Path, change: impl FnOnce(&mut CertificateParams)) -> PathBuf {
        let mut params = params(self.path.file_stem().unwrap().to_str().unwrap(), &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        fs::write(to, params.self_signed(self.issuer.key()).unwrap().pem()).unwrap();
        to.to_owned()
    }

    /// The CA's own certificate and key.
    pub fn itself(&self) -> TlsFiles {
        TlsFiles::new(&self.path, self.path.with_extension("key"))
    }

    /// A node certificate for the loopback interface.
    pub fn node(&self, name: &str) -> TlsFiles {
        self.issue(name, &["127.0.0.1"], |_| {})
    }

    pub fn client(&self, name: &str) -> TlsFiles {
        self.issue(name, &[], |params| params.extended_key_usages = vec![ClientAuth])
    }

    pub fn issue(&self, name: &str, hosts: &[&str], change: impl FnOnce(&mut CertificateParams)) -> TlsFiles {
        let mut params = params(name, hosts);
        let key = KeyPair::generate().unwrap();
        params.extended_key_usages = vec![ServerAuth, ClientAuth];
        change(&mut params);
        let number = self.issued.fetch_add(1, Ordering::Relaxed);
        let path = |end: &str| self.path.with_extension(format!("{number}.{end}"));
        fs::write(path("crt"), params.signed_by(&key, &self.issuer).unwrap().pem()).unwrap();
        fs::write(path("key"), key.serialize_pem()).unwrap();
        TlsFiles::new(path("crt"), path("key")).trust(&self.path)
    }

    /// A revocation list for the first certificate of each of these files. It expired long ago.
    pub fn revocation_list(&self, certificates: &[&Path]) -> CertificateRevocationList {
        let entry = |path: &&Path| {
            let der = CertificateDer::from_pem_file(path).unwrap();
            let (_, certificate) = X509Certificate::from_der(&der).unwrap();
            RevokedCertParams {
                serial_number: certificate.raw_serial().to_vec().into(),
                revocation_time: date_time_ymd(2001, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }
        };
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2001, 1, 1),
            next_update: date_time_ymd(2002, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: certificates.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer).unwrap()
    }

    /// Changes the encoded fields of a certificate in ways that rcgen cannot, and signs it with this CA's key.
    pub fn sign_again(&self, files: TlsFiles, change: impl FnOnce(&mut Vec<Vec<u8>>)) -> TlsFiles {
        let mut parts = children(&CertificateDer::from_pem_file(&files.cert).unwrap());
        let mut fields = children(&parts[0]);
        change(&mut fields);
        parts[0] = encode(SEQUENCE, &fields.concat());
        parts[2] = encode(BIT_STRING, &[vec![0], self.issuer.key().sign(&parts[0]).unwrap()].concat());
        write_certificate(&files.cert, &encode(SEQUENCE, &parts.concat()));
        files
    }
}

/// For [`Ca::sign_again`]: removes the version and the extensions.
pub fn to_version_1(fields: &mut Vec<Vec<u8>>) {
    fields.retain(|field| !matches!(field[0], 0xa0 | 0xa3));
}

/// A revocation list of version 1, which has neither a version nor extensions. Its signature is no longer valid.
pub fn list_of_version_1(der: &[u8]) -> Vec<u8> {
    let mut parts = children(der);
    let mut fields = children(&parts[0]);
    fields.retain(|field| !matches!(field[0], 0x02 | 0xa0));
    parts[0] = encode(SEQUENCE, &fields.concat());
    encode(SEQUENCE, &parts.concat())
}

/// Replaces an existing file.
pub fn write_certificate(to: &Path, der: &[u8]) {
    let text = BASE64_STANDARD.encode(der);
    // ext4 flushes a file that is overwritten, which is slow.
    fs::remove_file(to).unwrap();
    fs::write(to, format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")).unwrap();
}

const BIT_STRING: u8 = 0x03;
const SEQUENCE: u8 = 0x30;

/// The encoded elements of a DER sequence.
fn children(sequence: &[u8]) -> Vec<Vec<u8>> {
    let mut bytes = Any::from_der(sequence).unwrap().1.data;
    let mut found = Vec::new();
    while let Ok((rest, _)) = Any::from_der(bytes) {
        found.push(bytes[..bytes.len() - rest.len()].to_vec());
        bytes = rest;
    }
    found
}

fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let header = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&header, content].concat()
}

/// Concatenates PEM files into `to`, which may be one of them.
pub fn bundle(to: &Path, parts: &[&Path]) -> PathBuf {
    fs::write(to, parts.iter().map(|part| fs::read_to_string(part).unwrap()).collect::<String>()).unwrap();
    to.to_owned()
}

/// Files behind a symlink that is swapped, as Kubernetes mounts a secret.
pub struct Mount {
    dir: PathBuf,
    version: u32,
}

impl Mount {
    pub fn new(dir: PathBuf, pair: &TlsFiles, cas: &[&Ca]) -> Self {
        let mut mount = Self { dir, version: 0 };
        mount.set(pair, cas);
        mount
    }

    pub fn set(&mut self, pair: &TlsFiles, cas: &[&Ca]) {
        self.version += 1;
        let to = self.dir.join(self.version.to_string());
        fs::create_dir_all(&to).unwrap();
        fs::copy(&pair.cert, to.join("tls.crt")).unwrap();
        fs::copy(&pair.key, to.join("tls.key")).unwrap();
        fs::write(to.join("ca.crt"), cas.iter().map(|ca| ca.issuer.pem()).collect::<String>()).unwrap();
        std::os::unix::fs::symlink(to, self.dir.join("next")).unwrap();
        fs::rename(self.dir.join("next"), self.dir.join("data")).unwrap();
    }

    pub fn files(&self) -> TlsFiles {
        let data = self.dir.join("data");
        TlsFiles::new(data.join("tls.crt"), data.join("tls.key")).trust(data.join("ca.crt"))
    }
}
