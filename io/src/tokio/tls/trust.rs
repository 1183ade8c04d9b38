//! Verifies the certificate of an established connection again when the CAs or the revocation lists change.

use std::fmt;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, CommonState};
use tokio::sync::watch;

use super::anchors::{CertChain, TlsRole};
use super::error::TlsError;
use super::explain;
use super::material::TlsMaterial;
use super::revocation::Revocations;
use super::verifier::Verifier;

/// The changes of an endpoint's CAs and revocation lists from now on. Take it before a handshake gets its
/// configuration, so that no change is missed.
#[derive(Clone)]
pub struct TrustChanges {
    pub(super) material: watch::Receiver<Arc<TlsMaterial>>,
    /// The role of the remote end.
    pub(super) role: TlsRole,
}

/// Tracks whether the remote end of a connection is still trusted.
#[derive(Clone, Debug)]
pub struct RemoteTrust {
    changes: TrustChanges,
    /// The leaf comes first.
    chain: Arc<[CertificateDer<'static>]>,
    established: UnixTime,
}

impl TrustChanges {
    /// Follows a connection whose handshake has ended. `None` if the remote end presented no certificate.
    pub fn follow(self, session: &CommonState) -> Option<RemoteTrust> {
        let chain = session.peer_certificates().filter(|chain| !chain.is_empty())?;
        Some(RemoteTrust { changes: self, chain: chain.into(), established: UnixTime::now() })
    }
}

impl RemoteTrust {
    /// Waits for a change that [`check`](Self::check) has not seen.
    pub async fn changed(&mut self) {
        if self.changes.material.changed().await.is_err() {
            // The endpoint is gone, so nothing changes any more.
            std::future::pending::<()>().await;
        }
        self.changes.material.mark_changed();
    }

    /// Costs one atomic load, unless the CAs or the revocation lists have changed.
    ///
    /// # Errors
    /// The certificate is revoked, or no trusted CA has signed it. The connection must then be closed.
    pub fn check(&mut self) -> Result<(), TlsError> {
        if !self.changes.material.has_changed().unwrap_or(false) {
            return Ok(());
        }
        let material = self.changes.material.borrow_and_update().clone();
        let Err(error) = self.verify(&material) else { return Ok(()) };
        // The next call must fail, too.
        self.changes.material.mark_changed();
        let trusted = material.trust.as_ref().map(|trust| trust.path.as_path());
        Err(TlsError(format!("its certificate {}", explain::certificate_error(&error, trusted))))
    }

    fn verify(&self, material: &TlsMaterial) -> Result<(), CertificateError> {
        let mut material = material.clone();
        // One invalid file would otherwise disconnect all members and clients.
        material.revocations.take_if(|lists| matches!(**lists, Revocations::Unknown(_)));
        let verifier = Verifier::new(&material).ok_or(CertificateError::UnknownIssuer)?;
        let verify_at = |now| {
            let chain =
                CertChain { leaf: &self.chain[0], intermediates: &self.chain[1..], role: self.changes.role, now };
            verifier.verify(chain).map(drop)
        };
        // A connection outlives the expiry of its certificate, and a CA that was issued again may be newer than it.
        verify_at(self.established).or_else(|error| verify_at(UnixTime::now()).map_err(|_| error))
    }
}

impl fmt::Debug for TrustChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TrustChanges").field("role", &self.role).finish_non_exhaustive()
    }
}
