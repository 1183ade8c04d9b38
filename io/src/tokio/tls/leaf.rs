//! Lets webpki verify the leaf certificates that Go accepts and the Web PKI forbids.
//!
//! webpki rejects a leaf of X.509 version 1 or 2, or one with `CA:TRUE`, unique identifiers or critical certificate
//! policies. None of these restricts what a leaf may do. So webpki gets a *normalized* copy: version 3, without those
//! fields, and otherwise the same bytes. Nobody has signed that copy, so [`OriginalSignature`] verifies the issuer's
//! signature over the original bytes instead. No check is skipped.

use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};
use x509_parser::asn1_rs::{Any, FromDer};

const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xa0;
const ISSUER_UNIQUE_ID: u8 = 0x81;
const SUBJECT_UNIQUE_ID: u8 = 0x82;
const EXTENSIONS: u8 = 0xa3;
const VERSION_3: &[u8] = &[VERSION, 3, 2, 1, 2];
/// The encoded OIDs of basic constraints and certificate policies.
const OMITTED_EXTENSIONS: [&[u8]; 2] = [&[6, 3, 0x55, 29, 19], &[6, 3, 0x55, 29, 32]];

/// A leaf certificate in the form that webpki accepts.
#[derive(Debug)]
pub(super) struct NormalizedLeaf<'a> {
    pub(super) der: CertificateDer<'static>,
    /// The `TBSCertificate` in `der`.
    tbs: Vec<u8>,
    /// The `TBSCertificate` that the issuer has signed.
    original_tbs: &'a [u8],
}

impl<'a> NormalizedLeaf<'a> {
    /// `None` if the certificate is not DER.
    pub(super) fn new(original: &'a [u8]) -> Option<Self> {
        let [original_tbs, algorithm, signature] = *elements(only_sequence(original)?)? else { return None };
        let mut fields = VERSION_3.to_vec();
        for field in elements(only_sequence(original_tbs.encoded)?)? {
            match field.tag {
                VERSION | ISSUER_UNIQUE_ID | SUBJECT_UNIQUE_ID => {}
                EXTENSIONS => {
                    let mut kept = elements(only_sequence(field.content)?)?;
                    kept.retain(|extension| !OMITTED_EXTENSIONS.iter().any(|oid| extension.content.starts_with(oid)));
                    let kept: Vec<u8> = kept.iter().flat_map(|extension| extension.encoded).copied().collect();
                    fields.extend(encode(EXTENSIONS, &encode(SEQUENCE, &kept)));
                }
                _ => fields.extend(field.encoded),
            }
        }
        let tbs = encode(SEQUENCE, &fields);
        let der = encode(SEQUENCE, &[&tbs[..], algorithm.encoded, signature.encoded].concat()).into();
        Some(Self { der, tbs, original_tbs: original_tbs.encoded })
    }
}

/// A signature algorithm that verifies the original leaf where webpki asks for the normalized one.
///
/// Sending the normalized leaf as an intermediate CA gains nothing: it has no basic constraints, so it signs nothing.
#[derive(Debug)]
pub(super) struct OriginalSignature<'a> {
    pub(super) leaf: &'a NormalizedLeaf<'a>,
    pub(super) algorithm: &'a dyn SignatureVerificationAlgorithm,
}

impl SignatureVerificationAlgorithm for OriginalSignature<'_> {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let signed = if message == self.leaf.tbs { self.leaf.original_tbs } else { message };
        self.algorithm.verify_signature(public_key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

#[derive(Clone, Copy)]
struct DerElement<'a> {
    tag: u8,
    content: &'a [u8],
    /// The tag, the length and the content.
    encoded: &'a [u8],
}

/// Splits concatenated elements. `None` unless each has a one-byte tag and the shortest form of its length.
fn elements(mut bytes: &[u8]) -> Option<Vec<DerElement<'_>>> {
    let mut found = Vec::new();
    while let Some(&tag) = bytes.first() {
        let (rest, Any { data: content, .. }) = Any::from_der(bytes).ok()?;
        let encoded = &bytes[..bytes.len() - rest.len()];
        if encoded != encode(tag, content) {
            return None;
        }
        found.push(DerElement { tag, content, encoded });
        bytes = rest;
    }
    Some(found)
}

/// The content of the one sequence that `bytes` consists of.
fn only_sequence(bytes: &[u8]) -> Option<&[u8]> {
    let [DerElement { tag: SEQUENCE, content, .. }] = *elements(bytes)? else { return None };
    Some(content)
}

fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = &length[content.len().leading_zeros() as usize / 8..];
    match content.len() {
        short @ ..0x80 => [&[tag, short as u8][..], content].concat(),
        _ => [&[tag, 0x80 | length.len() as u8][..], length, content].concat(),
    }
}
