//! Reads PEM files. No error includes a file's content, which may be a key.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::error::TlsError;

/// Many times the size of the public CA bundle.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Some editors begin a UTF-8 file with this.
pub(crate) const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
const HAS_BYTE_ORDER_MARK: &str = "begins with a byte order mark, which PEM does not allow: save it without one";

/// Reads a whole file, up to the size limit.
pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read {
        Err(error) => Err(TlsError::of(path, format_args!("cannot be read: {error}"))),
        Ok(count) if count as u64 > FILE_BYTES_MAX => {
            Err(TlsError::of(path, "is larger than 4 MiB: is it the right file?"))
        }
        Ok(_) => Ok(bytes),
    }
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
