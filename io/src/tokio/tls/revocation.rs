//! Certificate revocation lists (CRLs), by the rules of etcd.
//!
//! The file is trusted like the CA bundle beside it, and for a presented certificate only the serial number counts. So
//! an expired list still revokes, and a CA needs no list of its own. webpki's revocation check does not fit: it rejects
//! version 1 lists and those without extensions, both of which `openssl ca` writes, and it skips pinned certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::asn1_rs::FromDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::num_bigint::BigUint;
use x509_parser::revocation_list::CertificateRevocationList;

use super::anchors::CertChain;
use super::error::TlsError;
use super::profile;
use crate::tokio::secret_file::{self, BYTE_ORDER_MARK};

/// About half a million entries.
const FILE_MIB_MAX: u64 = 32;

const NO_LIST: &str = "is not a certificate revocation list in PEM (\"-----BEGIN X509 CRL-----\") or DER, or it is \
                       truncated: check it with `openssl crl`";

/// Serial numbers, by the encoded name of their list's issuer.
type Serials = BTreeMap<Vec<u8>, BTreeSet<BigUint>>;

/// What a file of revocation lists rejects.
#[derive(Debug)]
pub(super) enum Revocations {
    Listed {
        path: PathBuf,
        serials: Serials,
    },
    /// The file has become invalid. It may have been changed to revoke any certificate, so all are rejected.
    Unknown(TlsError),
}

/// The bytes are shared, because the reloader copies them at every poll.
pub(super) fn read_file(path: &Path) -> Result<Arc<Vec<u8>>, TlsError> {
    secret_file::read_up_to(path, FILE_MIB_MAX).map(Arc::new).map_err(TlsError)
}

impl Revocations {
    /// Parses one or more lists.
    pub(super) fn parse(path: &Path, bytes: &[u8]) -> Result<Self, TlsError> {
        let invalid = || TlsError::of(path, NO_LIST);
        // Behind a byte order mark, the first of several lists would be skipped as text.
        let text = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes);
        let blocks: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(text).collect();
        let mut blocks = blocks.map_err(|_| invalid())?;
        if blocks.is_empty() {
            blocks.push(bytes.into());
        }
        let mut serials = Serials::new();
        for block in &blocks {
            add_serials(block, &mut serials).ok_or_else(invalid)?;
        }
        Ok(Self::Listed { path: path.to_owned(), serials })
    }

    /// Checks every presented certificate. The error continues a sentence about the leaf.
    pub(super) fn check(&self, chain: CertChain<'_>) -> Result<(), String> {
        let (path, serials) = match self {
            Self::Listed { path, serials } => (path.display(), serials),
            Self::Unknown(why) => return Err(format!("cannot be checked for revocation: {why}")),
        };
        let is_listed = |serial: &BigUint| serials.values().any(|listed| listed.contains(serial));
        let leaf = profile::parse(chain.leaf)?;
        if is_listed(&leaf.serial) {
            return Err(format!("is revoked (serial number {:X} in {path}): issue a new one", leaf.serial));
        }
        for intermediate in chain.intermediates {
            let ca = profile::parse(intermediate)?;
            if is_listed(&ca.serial) {
                return Err(format!(
                    "has an intermediate CA that is revoked (serial number {:X} in {path}): use another CA",
                    ca.serial
                ));
            }
        }
        Ok(())
    }

    /// Checks an intermediate CA that is in the bundle, which its clients need not present. Unlike etcd's check, this
    /// compares the issuer too: many CAs have the serial number 1. The error continues a sentence about the CA.
    pub(super) fn check_trusted_ca(&self, ca: &X509Certificate<'_>) -> Result<(), String> {
        let Self::Listed { path, serials } = self else { return Ok(()) };
        let is_listed = serials.get(ca.issuer().as_raw()).is_some_and(|listed| listed.contains(&ca.serial));
        // A root's own list is about the certificates that it has issued.
        if is_listed && ca.issuer() != ca.subject() {
            return Err(format!("is revoked (serial number {:X} in {}): use another CA", ca.serial, path.display()));
        }
        Ok(())
    }
}

/// `None` unless `der` consists of one or more lists, which whitespace may follow.
fn add_serials(mut der: &[u8], serials: &mut Serials) -> Option<()> {
    loop {
        let (rest, list) = CertificateRevocationList::from_der(der).ok()?;
        let listed = serials.entry(list.issuer().as_raw().to_vec()).or_default();
        listed.extend(list.iter_revoked_certificates().map(|entry| entry.serial().clone()));
        der = rest.trim_ascii_start();
        if der.is_empty() {
            return Some(());
        }
    }
}
