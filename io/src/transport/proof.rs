//! The part of the handshake in which two nodes prove that they have the same key, without sending it. A member's key
//! is the [cluster secret](quorate_core::cluster_secret). That of a node without a cluster is the peer token.
//!
//! ```text
//!  dialling ── Hello, with a nonce ─────────────────────────────────────► accepting
//!           ◄─ Ping:    nonce A ──────────────────────────────────────────
//!           ── Pong:    HMAC-SHA256(key, "hello"   A, the whole Hello) ─►
//!           ◄─ Welcome: HMAC-SHA256(key, "welcome" A, the whole Hello) ───
//! ```
//!
//! The nonces prevent replay, and the labels reflection. The dialling side proves first, so a stranger that connects
//! gets nothing to brute-force. If either side has no key, the Welcome follows the Hello, and nothing is proven.

use std::io;
use std::sync::Mutex;

use bytes::{Bytes, BytesMut};
use hmac::{Hmac, KeyInit, Mac};
use openraft_rt::AsyncRuntime;
use quorate_core::ClusterId;
use quorate_core::cluster_secret::{ClusterSecret, SecretRecord};
use quorate_core::wire::FrameKind;
use rand::Rng;
use sha2::Sha256;

use super::frames::{read_handshake, small_frame};
use crate::platform::net::WriteHalf;
use crate::platform::security::PeerToken;
use crate::platform::{DynRead, DynWrite, Runtime};
use crate::sync::lock;

/// The length of a nonce and of a secret: that of the hash.
const RANDOM_BYTES: usize = 32;

const DIALLING: &[u8] = b"hello";
const ACCEPTING: &[u8] = b"welcome";

/// A nonce or a secret.
pub(crate) fn random_bytes() -> Vec<u8> {
    let mut bytes = vec![0; RANDOM_BYTES];
    Runtime::thread_rng().fill_bytes(&mut bytes);
    bytes
}

/// The keys that a node can prove.
#[derive(Default)]
pub(crate) struct PeerKeys {
    token: Option<PeerToken>,
    /// As it is on the disk. It may be that of a former cluster, or of the one that is about to add this node.
    record: Mutex<Option<SecretRecord>>,
}

impl PeerKeys {
    pub(crate) fn new(token: Option<PeerToken>, record: Option<SecretRecord>) -> Self {
        Self { token, record: Mutex::new(record) }
    }

    /// The record of `cluster`, if this node has it.
    pub(crate) fn record(&self, cluster: ClusterId) -> Option<SecretRecord> {
        lock(&self.record).clone().filter(|record| record.secret.is_of(cluster))
    }

    /// The secret of `cluster`, if this node has it.
    pub(crate) fn secret(&self, cluster: ClusterId) -> Option<ClusterSecret> {
        self.record(cluster).map(|record| record.secret)
    }

    /// Whether a node that claims to be in `cluster` must prove it.
    pub(crate) fn is_enforced(&self, cluster: ClusterId) -> bool {
        self.secret(cluster).is_some_and(|secret| secret.is_enforced)
    }

    /// Uses a record that is durable.
    pub(crate) fn set_record(&self, record: SecretRecord) {
        *lock(&self.record) = Some(record);
    }

    /// The keys with which a dialling node in `cluster` can prove itself. This node dials with the first.
    pub(super) fn of_dialler(&self, cluster: ClusterId) -> Vec<Vec<u8>> {
        if cluster == ClusterId::NONE {
            return self.token.iter().flat_map(PeerToken::accepted).map(<[u8]>::to_vec).collect();
        }
        Vec::from_iter(self.secret(cluster).map(|secret| secret.key))
    }
}

/// What both proofs of a handshake cover.
pub(super) struct Transcript {
    /// The payload of the hello, which has the dialling side's nonce.
    pub(super) hello: Bytes,
    /// The accepting side's nonce.
    pub(super) nonce: Bytes,
}

impl Transcript {
    /// The dialling side: sends its proof.
    pub(super) async fn prove(&self, key: &[u8], write: &mut DynWrite) -> io::Result<()> {
        write.write(small_frame(FrameKind::Pong, 0, 0, vec![self.proof(key, DIALLING)])).await
    }

    /// The dialling side: whether the welcome's proof is valid.
    pub(super) fn is_accepted_with(&self, key: &[u8], proof: &[u8]) -> bool {
        self.mac(key, ACCEPTING).verify_slice(proof).is_ok()
    }

    /// The accepting side: demands a proof, and returns it.
    pub(super) async fn challenge(
        &self,
        (read, write): (&mut DynRead, &mut DynWrite),
        buf: &mut BytesMut,
    ) -> io::Result<Bytes> {
        write.write(small_frame(FrameKind::Ping, 0, 0, vec![self.nonce.clone()])).await?;
        Ok(read_handshake(read, buf).await?.payload)
    }

    /// The accepting side: the one of `keys` that the dialling side has proven, if any.
    pub(super) fn proven_key(&self, keys: Vec<Vec<u8>>, proof: &[u8]) -> Option<Vec<u8>> {
        keys.into_iter().find(|key| self.mac(key, DIALLING).verify_slice(proof).is_ok())
    }

    /// The accepting side: its proof for the welcome.
    pub(super) fn welcome_proof(&self, key: &[u8]) -> Bytes {
        self.proof(key, ACCEPTING)
    }

    fn proof(&self, key: &[u8], side: &[u8]) -> Bytes {
        Bytes::copy_from_slice(&self.mac(key, side).finalize().into_bytes())
    }

    /// The other side chooses the nonce, so its length is included: it must not be able to shift bytes into the hello.
    fn mac(&self, key: &[u8], side: &[u8]) -> Hmac<Sha256> {
        let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
        let nonce_bytes = (self.nonce.len() as u64).to_le_bytes();
        mac.chain_update(side).chain_update(nonce_bytes).chain_update(&self.nonce).chain_update(&self.hello)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Peers of other releases verify it. The expected value is from Python's `hmac`.
    #[test]
    fn proof_is_the_documented_hmac() {
        let transcript = Transcript { hello: Bytes::from_static(b"payload"), nonce: vec![2; 32].into() };
        let hex: String = transcript.proof(b"key", DIALLING).iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "82b998eebf4e26c2e2f379e659fc212dc171a55b796c446f28d297a6feb19b6d");
        assert!(!transcript.is_accepted_with(b"key", &transcript.proof(b"key", DIALLING)), "a reflected proof");
        assert!(!transcript.is_accepted_with(b"key", b""), "no proof");
    }
}
