//! The rules of Go's `crypto/x509`, and thus of etcd, for a single certificate, where webpki has none or laxer ones.
//!
//! Each error continues a sentence about the certificate. None quotes it, because it may be from anybody.

use std::collections::BTreeSet;

use x509_parser::asn1_rs::{FromDer, Tag};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension, X509Extension};
use x509_parser::oid_registry::{
    OID_PKIX_AUTHORITY_INFO_ACCESS, OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER, OID_X509_EXT_SUBJECT_KEY_IDENTIFIER,
};
use x509_parser::x509::{AttributeTypeAndValue, X509Version};

pub(super) const MALFORMED: &str = "is malformed: issue it again";
/// 2.5.29.32.0
const ANY_POLICY: &[u8] = &[0x55, 29, 32, 0];
/// Formatting an OID takes quadratic time, and a certificate is formatted before it is authenticated.
pub(super) const OID_BYTES_MAX: usize = 128;

/// Parses a certificate, and rejects what Go's parser rejects.
pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, String> {
    let Ok(([], certificate)) = X509Certificate::from_der(der) else { return Err(MALFORMED.to_owned()) };
    let malformed = |what: &str| Err(format!("is malformed ({what}): issue it again"));
    let is_version_valid = match certificate.version() {
        X509Version::V1 | X509Version::V2 => certificate.extensions().is_empty(),
        version => version == X509Version::V3,
    };
    if !is_version_valid {
        return malformed("wrong X.509 version");
    }
    let is_text = |attribute: &AttributeTypeAndValue<'_>| {
        attribute.attr_type().as_bytes().len() <= OID_BYTES_MAX && text_of(attribute).is_some()
    };
    if !(certificate.subject().iter_attributes().all(is_text) && certificate.issuer().iter_attributes().all(is_text)) {
        return malformed("invalid subject or issuer");
    }
    let mut seen = BTreeSet::new();
    for extension in certificate.extensions() {
        if !seen.insert(extension.oid.as_bytes()) {
            return malformed("duplicate extension");
        }
        match extension.parsed_extension() {
            ParsedExtension::ParseError { .. } if is_known(extension) => return malformed("invalid extension"),
            ParsedExtension::SubjectAlternativeName(names) if !names.general_names.iter().all(is_name_valid) => {
                return malformed("invalid subject alternative name");
            }
            _ if extension.critical && is_informational(extension) => {
                return malformed("critical key identifier or authority information access");
            }
            _ => {}
        }
    }
    Ok(certificate)
}

/// Checks that no critical extension would be ignored. This applies to every certificate of a path.
pub(super) fn check_critical(certificate: &X509Certificate<'_>) -> Result<(), String> {
    let is_handled = |extension: &X509Extension<'_>| match extension.parsed_extension() {
        ParsedExtension::SubjectAlternativeName(names) => names.general_names.iter().any(is_name_known),
        ParsedExtension::NameConstraints(constraints) => {
            let mut subtrees = constraints.permitted_subtrees.iter().chain(&constraints.excluded_subtrees).flatten();
            subtrees.all(|subtree| is_name_known(&subtree.base))
        }
        _ => is_known(extension),
    };
    if certificate.extensions().iter().all(|extension| !extension.critical || is_handled(extension)) {
        Ok(())
    } else {
        Err("has an unsupported critical extension: issue it again without that".to_owned())
    }
}

/// Certificate policies are not evaluated, so this rejects the extensions by which they can invalidate a path. It
/// applies to every certificate of a path but the trust anchor.
pub(super) fn check_policies(certificate: &X509Certificate<'_>) -> Result<(), String> {
    let restricts = |extension: &X509Extension<'_>| match extension.parsed_extension() {
        ParsedExtension::PolicyConstraints(constraints) => constraints.require_explicit_policy.is_some(),
        ParsedExtension::PolicyMappings(policies) => policies.mappings.iter().any(|mapping| {
            [&mapping.issuer_domain_policy, &mapping.subject_domain_policy]
                .iter()
                .any(|policy| policy.as_bytes() == ANY_POLICY)
        }),
        _ => false,
    };
    if certificate.extensions().iter().any(restricts) {
        Err("has unsupported policy constraints or mappings: issue it again without them".to_owned())
    } else {
        Ok(())
    }
}

/// Decodes a part of a distinguished name, such as the CN. `None` if it is not a valid string.
pub(super) fn text_of(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let bytes = attribute.attr_value().data;
    let latin1_if = |is_valid: fn(&u8) -> bool| {
        bytes.iter().all(is_valid).then(|| bytes.iter().copied().map(char::from).collect::<String>())
    };
    match attribute.attr_value().tag() {
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).ok(),
        Tag::PrintableString => latin1_if(|byte| byte.is_ascii_alphanumeric() || b" '()+,-./:=?*&".contains(byte)),
        Tag::Ia5String => latin1_if(u8::is_ascii),
        Tag::NumericString => latin1_if(|byte| byte.is_ascii_digit() || *byte == b' '),
        Tag::T61String => latin1_if(|_| true),
        Tag::BmpString => {
            let (units, []) = bytes.strip_suffix(&[0, 0]).unwrap_or(bytes).as_chunks::<2>() else { return None };
            let is_character = |unit: &u16| !matches!(unit, 0xfdd0..=0xfdef | 0xfffe..);
            let decode = |unit: &[u8; 2]| char::from_u32(Some(u16::from_be_bytes(*unit)).filter(is_character)?.into());
            units.iter().map(decode).collect()
        }
        _ => None,
    }
}

/// Whether Go parses this extension.
fn is_known(extension: &X509Extension<'_>) -> bool {
    // 2.5.29.x: key usage, alternative names, basic and name constraints, CRL distribution points, policies, their
    // mappings and constraints, extended key usage, inhibit anyPolicy.
    matches!(extension.oid.as_bytes(), [0x55, 29, 15 | 17 | 19 | 30 | 31 | 32 | 33 | 36 | 37 | 54])
        || is_informational(extension)
}

/// Whether RFC 5280 forbids marking this extension as critical.
fn is_informational(extension: &X509Extension<'_>) -> bool {
    [OID_X509_EXT_SUBJECT_KEY_IDENTIFIER, OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER, OID_PKIX_AUTHORITY_INFO_ACCESS]
        .iter()
        .any(|oid| oid.as_bytes() == extension.oid.as_bytes())
}

fn is_name_known(name: &GeneralName<'_>) -> bool {
    matches!(
        name,
        GeneralName::DNSName(_) | GeneralName::IPAddress(_) | GeneralName::RFC822Name(_) | GeneralName::URI(_)
    )
}

fn is_name_valid(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) => text.is_ascii(),
        GeneralName::URI(uri) => {
            let host = uri.split_once("://").and_then(|(_, rest)| rest.split(['/', '?', '#']).next()).unwrap_or("");
            let is_label = |label: &str| !label.is_empty() && !label.contains(' ');
            uri.bytes().all(|byte| matches!(byte, b' '..=b'~')) && (host.is_empty() || host.split('.').all(is_label))
        }
        GeneralName::IPAddress(bytes) => matches!(bytes.len(), 4 | 16),
        GeneralName::Invalid(..) => false,
        _ => true,
    }
}
