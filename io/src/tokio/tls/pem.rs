//! Reads PEM files. No error includes a file's content, which may be a key.

use std::path::Path;

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::error::TlsError;
use crate::tokio::secret_file::{self, BYTE_ORDER_MARK};

const HAS_BYTE_ORDER_MARK: &str = "begins with a byte order mark, which PEM does not allow: save it without one";

pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, TlsError> {
    secret_file::read(path).map_err(TlsError)
}

/// Parses all certificates; there is at least one.
pub(super) fn certificates(path: &Path, bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
    let found = found.map_err(|_| invalid_pem(path))?;
    if !found.is_empty() {
        return Ok(found);
    }
    let why = if bytes.starts_with(BYTE_ORDER_MARK) {
        HAS_BYTE_ORDER_MARK
    } else if has(bytes, "PRIVATE KEY-----") {
        "has a key, and no certificate: are the two files swapped?"
    } else {
        "has no certificate in PEM format (\"-----BEGIN CERTIFICATE-----\"); \
         convert DER with `openssl x509 -inform der`"
    };
    Err(TlsError::of(path, why))
}

/// Parses the first private key. As in Go, the content determines the format, not the label.
pub(super) fn key(path: &Path, bytes: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    if has(bytes, "BEGIN ENCRYPTED PRIVATE KEY") || has(bytes, "Proc-Type: 4,ENCRYPTED") {
        let why = "the key is encrypted: decrypt it with `openssl pkey`, into a file of mode 0600";
        return Err(TlsError::of(path, why));
    }
    let no_key = || {
        TlsError::of(path, "has no private key in PEM format (PKCS#8, PKCS#1 or SEC1); convert it with `openssl pkey`")
    };
    let lines: Vec<_> = bytes.split(|byte| *byte == b'\n').map(without_key_type).collect();
    let key = PrivateKeyDer::from_pem_slice(&lines.join(&b'\n')).map_err(|error| match error {
        pem::Error::NoItemsFound if bytes.starts_with(BYTE_ORDER_MARK) => TlsError::of(path, HAS_BYTE_ORDER_MARK),
        pem::Error::NoItemsFound if has(bytes, "BEGIN CERTIFICATE") => {
            TlsError::of(path, "has a certificate, and no key: are the two files swapped?")
        }
        pem::Error::NoItemsFound => no_key(),
        _ => invalid_pem(path),
    })?;
    PrivateKeyDer::try_from(key.secret_der().to_vec()).map_err(|_| no_key())
}

/// Turns `-----BEGIN ED25519 PRIVATE KEY-----` into `-----BEGIN PRIVATE KEY-----`.
fn without_key_type(line: &[u8]) -> &[u8] {
    match line.trim_ascii_end().strip_suffix(b" PRIVATE KEY-----") {
        Some(start) if start.starts_with(b"-----BEGIN") => b"-----BEGIN PRIVATE KEY-----",
        Some(start) if start.starts_with(b"-----END") => b"-----END PRIVATE KEY-----",
        _ => line,
    }
}

fn invalid_pem(path: &Path) -> TlsError {
    TlsError::of(path, "is not valid PEM: it is truncated or corrupt; copy it again")
}

fn has(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}
