//! The node's certificates, for the health report.

use quorate::TlsFiles;
use quorate::inside::tls::{self, Certificate, TlsStatus};

use super::host::CertSource;
use crate::service::CertValidity;

pub(super) fn of_peers(files: TlsFiles) -> CertSource {
    Box::new(move || {
        let read = |path| Certificate::read(path).unwrap_or_default();
        let peer_client = files.peer_client.as_ref().and_then(|(cert, _)| read(cert.as_path()).into_iter().next());
        // Of a node's two certificates, the one that expires first needs attention.
        let own = read(&files.cert).into_iter().take(1).chain(peer_client);
        let certificate = own.min_by_key(|certificate| certificate.not_after);
        let trusted = files.trusted_ca.as_deref().map(read).unwrap_or_default();
        let problem = tls::check(&files).err().map(|error| error.to_string());
        validities("peer", TlsStatus { certificate, trusted, problem })
    })
}

/// The validity of the node's certificate and of one CA: its issuer, or else the CA that expires last.
pub(super) fn validities(kind: &str, status: TlsStatus) -> Vec<CertValidity> {
    let TlsStatus { certificate, trusted, problem } = status;
    let issuer = certificate.as_ref().map(|own| &own.issuer);
    let ca = trusted.iter().max_by_key(|ca| (Some(&ca.subject) == issuer, ca.not_after));
    let validity = |kind: String, certificate: &Certificate, problem| CertValidity {
        kind,
        subject: certificate.subject.clone(),
        from_s: u64::try_from(certificate.not_before).unwrap_or(0),
        until_s: u64::try_from(certificate.not_after).unwrap_or(0),
        problem,
    };
    let own = certificate.as_ref().map(|own| validity(kind.to_owned(), own, problem));
    own.into_iter().chain(ca.map(|ca| validity(format!("{kind}-ca"), ca, None))).collect()
}
