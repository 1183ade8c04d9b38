//! Explains TLS handshake failures, each with the flag or command that fixes it.

use std::error::Error;
use std::io;

use quorate::inside::tls::{TlsError, date};
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription as Alert, CertificateError as Bad, Error as Tls};

use super::auth::ClientCredentials;

pub(super) const TLS_REQUIRED: &str =
    "this port speaks TLS; write https:// before the address, and add --cacert or --tls-dir";
pub(super) const TLS_UNSUPPORTED: &str =
    "this port speaks no TLS; write http:// before the address, or give the node a certificate";

/// The TLS error in the source chain of `error`, if any.
pub(super) fn cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Tls> {
    let mut causes = std::iter::successors(Some(error), |error: &&'a (dyn Error + 'static)| (*error).source());
    causes.find_map(|error| error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
}

/// Whether the node rejects our certificate or requires one. In TLS 1.3 the alert replaces the first response.
pub(super) fn is_cert_rejected(error: &Tls) -> bool {
    use Alert::*;
    let Tls::AlertReceived(alert) = error else { return false };
    matches!(alert, CertificateRequired | BadCertificate | UnsupportedCertificate | UnknownCA)
        || matches!(alert, CertificateExpired | CertificateRevoked | CertificateUnknown)
        || matches!(alert, DecryptError | HandshakeFailure | AccessDenied)
}

pub(super) fn explain(error: &Tls, credentials: &ClientCredentials) -> String {
    let own = credentials.certificate.as_ref().map(|pair| pair.cert.display());
    match (error, own) {
        (Tls::InvalidCertificate(bad), _) => explain_server_cert(bad, credentials),
        (Tls::InvalidMessage(_), _) => TLS_UNSUPPORTED.to_owned(),
        (Tls::AlertReceived(Alert::CertificateRequired | Alert::BadCertificate), None) => {
            format!("it requires a client certificate; add --cert and --key{}", or_tls_dir(credentials, ","))
        }
        (Tls::AlertReceived(Alert::CertificateExpired), Some(own)) => {
            format!("it says that the certificate {own} has expired; run `quorate tls renew`, or check the clocks")
        }
        (Tls::AlertReceived(Alert::UnknownCA | Alert::DecryptError), Some(own)) => {
            format!(
                "it does not trust the CA that has signed {own}; use a certificate of the CA in its --trusted-ca-file"
            )
        }
        (Tls::AlertReceived(Alert::CertificateUnknown), Some(own)) => {
            format!("it rejects the certificate {own}, or its CA; the log of the node has the cause")
        }
        // A server without a usable signature scheme sends this instead of its certificate.
        (Tls::AlertReceived(Alert::HandshakeFailure), _) => {
            "it has ended the handshake (HandshakeFailure); its log has the cause, which may be a missing client \
             certificate, no common cipher suite, or an unsupported key (P-521) in its own certificate"
                .to_owned()
        }
        (Tls::AlertReceived(alert), Some(own)) if is_cert_rejected(error) => {
            format!("it rejects the certificate {own} ({alert:?}); check it with `quorate tls show {own}`")
        }
        _ => format!("TLS has failed: {error}; see the node's log"),
    }
}

fn or_tls_dir(credentials: &ClientCredentials, comma: &str) -> String {
    if credentials.is_for_etcd { String::new() } else { format!("{comma} or --tls-dir") }
}

fn explain_server_cert(bad: &Bad, credentials: &ClientCredentials) -> String {
    let when = |time: &UnixTime| date(time.as_secs().try_into().unwrap_or(i64::MAX));
    match (bad, &credentials.cacert) {
        (Bad::UnknownIssuer | Bad::BadSignature, Some(cacert)) => format!(
            "its certificate is signed by a CA that is not in {}; set --cacert to the CA of this cluster",
            cacert.display()
        ),
        (Bad::UnknownIssuer | Bad::BadSignature, None) => {
            let or = or_tls_dir(credentials, "");
            format!("its certificate is signed by a CA that this system does not know; add --cacert{or}")
        }
        (Bad::NotValidForNameContext { expected, presented }, _) => {
            // The names are untrusted.
            let names = presented.join(", ").escape_debug().to_string();
            format!(
                "its certificate is not for {}, but for {}; use such a name in the address, or give the node a \
                 certificate with this one",
                expected.to_str(),
                if names.is_empty() { "no host" } else { &names }
            )
        }
        (Bad::ExpiredContext { not_after, .. }, _) => {
            format!("its certificate expired on {}; run `quorate tls renew`, or check this clock", when(not_after))
        }
        (Bad::NotValidYetContext { not_before, .. }, _) => {
            format!("its certificate is not valid before {}; check this clock", when(not_before))
        }
        (Bad::Other(other), _) if other.0.is::<TlsError>() => format!("its certificate {other}"),
        _ => format!("its certificate is invalid: {bad}; check it with `quorate tls show` on that node"),
    }
}
