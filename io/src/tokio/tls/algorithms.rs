//! Names the keys and signatures that ring does not support. ring itself reports only that a signature is invalid.
//!
//! Each error continues a sentence about a certificate.

use x509_parser::asn1_rs::{FromDer, Oid};
use x509_parser::certificate::X509Certificate;
use x509_parser::public_key::PublicKey;

use super::profile::OID_BYTES_MAX;

const RSA_BITS_MIN: usize = 2048;
const RSA_VERIFYING_BITS_MAX: usize = 8192;
const RSA_SIGNING_BITS_MAX: usize = 4096;

pub(super) const SUPPORTED_KEYS: &str = "ECDSA P-256 or P-384, Ed25519, or RSA with 2048, 3072 or 4096 bits";

/// Checks that signatures by the certificate's key can be verified.
pub(super) fn check_key(certificate: &X509Certificate<'_>) -> Result<(), String> {
    let algorithm = &certificate.public_key().algorithm;
    let curve = algorithm.parameters().and_then(|curve| curve.as_oid().ok()).map(|curve| dotted(&curve));
    let name = match (dotted(&algorithm.algorithm).as_str(), curve.as_deref()) {
        ("1.2.840.113549.1.1.1", _) => match rsa_bits(certificate) {
            // ring rounds the size up to whole bytes.
            bits if bits.next_multiple_of(8) < RSA_BITS_MIN => {
                return Err(format!("has a weak RSA key ({bits} bits): issue it again with {SUPPORTED_KEYS}"));
            }
            bits if bits > RSA_VERIFYING_BITS_MAX => format!("RSA with {bits} bits"),
            _ => return Ok(()),
        },
        // P-256, P-384 and Ed25519.
        ("1.2.840.10045.2.1", Some("1.2.840.10045.3.1.7" | "1.3.132.0.34")) | ("1.3.101.112", _) => return Ok(()),
        ("1.2.840.10045.2.1", Some("1.3.132.0.35")) => "P-521".to_owned(),
        ("1.2.840.10045.2.1", Some("1.3.132.0.33")) => "P-224".to_owned(),
        ("1.2.840.10045.2.1", _) => "another curve, or explicit curve parameters".to_owned(),
        ("1.2.840.113549.1.1.10", _) => "RSA-PSS".to_owned(),
        ("1.3.101.113", _) => "Ed448".to_owned(),
        _ => "unknown type".to_owned(),
    };
    Err(format!("has an unsupported key ({name}): issue it again with {SUPPORTED_KEYS}"))
}

/// Checks that this process can sign with the certificate's key.
pub(super) fn check_own_key(certificate: &X509Certificate<'_>) -> Result<(), String> {
    check_key(certificate)?;
    match rsa_bits(certificate) {
        bits if bits > RSA_SIGNING_BITS_MAX => {
            Err(format!("has an RSA key too large to sign with ({bits} bits): issue it again with {SUPPORTED_KEYS}"))
        }
        _ => Ok(()),
    }
}

/// Describes a signature that cannot be verified, given the content of its `AlgorithmIdentifier`.
pub(super) fn unsupported_signature(algorithm: &[u8]) -> String {
    let oid = Oid::from_der(algorithm).map(|(_, oid)| dotted(&oid)).unwrap_or_default();
    let name = match oid.as_str() {
        "1.2.840.113549.1.1.4" => "MD5",
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" => "SHA-1",
        "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => "SHA-224",
        "1.2.840.10045.4.3.4" => "ECDSA with SHA-512",
        "1.2.840.113549.1.1.10" => "RSA-PSS with other parameters than those of rsa_pss_saltlen:digest",
        _ => "unknown algorithm",
    };
    format!("has an unsupported signature ({name}) in its chain: sign it again with SHA-256 or SHA-384")
}

fn dotted(oid: &Oid<'_>) -> String {
    if oid.as_bytes().len() > OID_BYTES_MAX { String::new() } else { oid.to_id_string() }
}

/// 0 for other types of key.
fn rsa_bits(certificate: &X509Certificate<'_>) -> usize {
    let Ok(PublicKey::RSA(key)) = certificate.public_key().parsed() else { return 0 };
    let Some(first) = key.modulus.iter().position(|byte| *byte != 0) else { return 0 };
    (key.modulus.len() - first) * 8 - key.modulus[first].leading_zeros() as usize
}
