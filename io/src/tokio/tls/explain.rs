//! Readable messages for failed TLS handshakes.

use std::io;
use std::path::Path;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error};

use super::certificate::{Certificate, date};
use super::error::TlsError;
use super::profile::MALFORMED;

/// Describes why a connection failed, given the local certificate and CA bundle.
pub(super) fn failure(error: &io::Error, own: Option<(&Path, &Certificate)>, trusted: Option<&Path>) -> String {
    let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else { return error.to_string() };
    match error {
        Error::InvalidCertificate(error) => format!("its certificate {}", certificate_error(error, trusted)),
        Error::NoCertificatesPresented => {
            "it presented no certificate, and one is required; a client may withhold one of another CA, or one with an \
             unsupported key (P-521): issue it again with P-256 or P-384"
                .to_owned()
        }
        Error::AlertReceived(alert) => alert_text(*alert, own),
        Error::InvalidMessage(_) => "it does not speak TLS: use TLS at both ends, or at neither".to_owned(),
        Error::PeerIncompatible(why) => {
            format!("it has no version or cipher of TLS 1.3 or 1.2 in common with this end ({why:?})")
        }
        Error::NoApplicationProtocol => "it asks for another protocol (ALPN): is this the right port?".to_owned(),
        other => format!("TLS has failed: {other}"),
    }
}

/// The end of a sentence that begins with "the certificate".
pub(super) fn certificate_error(error: &CertificateError, trusted: Option<&Path>) -> String {
    let day = |time: &UnixTime| date(i64::try_from(time.as_secs()).unwrap_or(i64::MAX));
    match error {
        CertificateError::ExpiredContext { not_after, .. } => format!("expired on {}: renew it", day(not_after)),
        CertificateError::NotValidYetContext { not_before, time } => {
            format!("is not valid before {}, and here it is {}: compare the clocks", day(not_before), day(time))
        }
        // A bad signature means that another CA has the name of a trusted one.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            let file = trusted.map_or("the trusted bundle".to_owned(), |path| path.display().to_string());
            format!(
                "is signed by another CA than those in {file}: add its CA there, or use a certificate of one of them"
            )
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names = presented.join(", ").escape_debug().to_string();
            let names = if names.is_empty() { "no host (a CN does not count)" } else { &names };
            format!(
                "is not valid for {}, but for {names}: use a name that it has, or issue one with this name",
                expected.to_str()
            )
        }
        CertificateError::InvalidPurposeContext { required, .. } => {
            format!("lacks the usage for {required}: a server needs serverAuth, a client clientAuth, and a peer both")
        }
        CertificateError::Other(other) if other.0.is::<TlsError>() => other.to_string(),
        CertificateError::BadEncoding => MALFORMED.to_owned(),
        other => format!("is not valid: {other}"),
    }
}

/// Describes a received alert. An alert is only a code, so the details come from the local certificate.
fn alert_text(alert: AlertDescription, own: Option<(&Path, &Certificate)>) -> String {
    let Some((path, own)) = own else {
        return match alert {
            AlertDescription::CertificateRequired | AlertDescription::BadCertificate => {
                "it requires a client certificate: give one, with its key".to_owned()
            }
            other => format!("it rejected the TLS handshake ({other:?})"),
        };
    };
    let why = match alert {
        AlertDescription::CertificateExpired => match own.check_time() {
            Err(why) => format!("it {why}; renew it"),
            Ok(()) => format!(
                "it is valid from {} to {}; compare the clocks, and check the certificates of intermediate CAs",
                date(own.not_before),
                date(own.not_after)
            ),
        },
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            format!("the other end does not trust its CA ({}); add that to the bundle there", own.issuer)
        }
        AlertDescription::BadCertificate => {
            format!(
                "probably it lacks the name that was dialled, or its CA is not trusted; it is valid for {}",
                own.listed_names()
            )
        }
        AlertDescription::UnsupportedCertificate => "it lacks a usage (serverAuth or clientAuth)".to_owned(),
        AlertDescription::CertificateUnknown | AlertDescription::CertificateRequired => {
            "see the log of the other end".to_owned()
        }
        AlertDescription::NoApplicationProtocol => {
            return "it serves another protocol (ALPN): is this the right port?".to_owned();
        }
        other => return format!("it rejected the TLS handshake ({other:?})"),
    };
    format!("it rejected the certificate in {}: {why}", path.display())
}
