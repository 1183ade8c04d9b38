//! The cluster secret: random bytes that only members have, and that they prove in every handshake.
//!
//! The secret is in a file of each member, and never in the log or the state. So a node can prove it while it rebuilds
//! its store, and no backup or archive has it.
//!
//! The members agree on it as in Paxos, with all members as the quorum:
//!
//! 1. A leader offers its secret to every member. If it has none, it generates one.
//! 2. A member stores the offer of the leader of its current term, in place of any earlier offer.
//! 3. Once all members have stored the offer of one term, every later leader has that secret. The leader then
//!    *enforces* it: it accepts no member without a proof. The other members follow when they learn of that.
//!
//! A leader gives its secret to a new node before it adds the node, so enforcing the secret locks no member out.

use std::fmt;

use prost::Message;

use crate::bootstrap::{RecordFileError, decode_file, encode_file};
use crate::types::ClusterId;

/// The file's name in the data directory.
pub const FILE_NAME: &str = "secret";
/// From this [feature level](crate::FEATURE_LEVEL) on, all members can store and prove a secret.
pub const SECRET_LEVEL: u32 = 5;
const VERSION: u32 = 1;

/// A cluster's secret, as one node has it.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct ClusterSecret {
    /// The id of the cluster. A forced or restored cluster has another id, and gets a new secret.
    #[prost(uint64, tag = "1")]
    pub cluster: u64,
    /// The key of the proofs.
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
    /// Whether all members are known to have it.
    #[prost(bool, tag = "3")]
    pub is_enforced: bool,
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("ClusterSecret");
        fields.field("cluster", &self.cluster).field("is_enforced", &self.is_enforced).finish_non_exhaustive()
    }
}

impl ClusterSecret {
    /// Whether this is the secret of `cluster`.
    pub fn is_of(&self, cluster: ClusterId) -> bool {
        cluster != ClusterId::NONE && self.cluster == cluster.0
    }
}

/// What a node does with an offer from a node that may make one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfferDecision {
    /// Store the offer, and then acknowledge it.
    Store,
    /// The node has this secret.
    Acknowledge,
    /// The node enforces another secret of this cluster, so the offer is from a deposed leader.
    Reject,
}

/// Decides on an offer. `held` is the secret that the node has stored. A node that is not a member of the offer's
/// cluster yet may have got that from anyone, so it always takes the latest offer.
pub fn decide_offer(held: Option<&ClusterSecret>, offer: &ClusterSecret, is_member: bool) -> OfferDecision {
    let Some(held) = held.filter(|held| held.cluster == offer.cluster) else { return OfferDecision::Store };
    if held.key != offer.key {
        return if held.is_enforced && is_member { OfferDecision::Reject } else { OfferDecision::Store };
    }
    if offer.is_enforced && !held.is_enforced { OfferDecision::Store } else { OfferDecision::Acknowledge }
}

/// What a member needs to tell other members from strangers. Its file is a CRC, then protobuf.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SecretRecord {
    #[prost(uint32, tag = "1")]
    version: u32,
    /// The secret.
    #[prost(message, required, tag = "2")]
    pub secret: ClusterSecret,
    /// The peer addresses of listed initial members that have never been members. They may join without a credential.
    #[prost(string, repeated, tag = "3")]
    pub invited: Vec<String>,
}

impl SecretRecord {
    /// Creates a record.
    pub fn new(secret: ClusterSecret, invited: Vec<String>) -> Self {
        Self { version: VERSION, secret, invited }
    }

    /// The file's content.
    pub fn to_file(&self) -> Vec<u8> {
        encode_file(self)
    }

    /// Reads the file's content.
    ///
    /// # Errors
    /// The file is corrupt, or was written by a newer version.
    pub fn from_file(bytes: &[u8]) -> Result<Self, RecordFileError> {
        decode_file(bytes, VERSION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(cluster: u64, key: u8, is_enforced: bool) -> ClusterSecret {
        ClusterSecret { cluster, key: vec![key; 32], is_enforced }
    }

    #[test]
    fn only_the_enforced_secret_of_a_member_is_never_replaced() {
        use OfferDecision::{Acknowledge, Reject, Store};
        // The offers: the same key, the same key enforced, another key, another key enforced.
        let offers = [secret(7, 1, false), secret(7, 1, true), secret(7, 2, false), secret(7, 2, true)];
        for (held, is_member, decisions) in [
            (None, true, [Store; 4]),
            (Some(secret(8, 1, true)), true, [Store; 4]),
            (Some(secret(7, 1, false)), true, [Acknowledge, Store, Store, Store]),
            (Some(secret(7, 1, true)), true, [Acknowledge, Acknowledge, Reject, Reject]),
            (Some(secret(7, 1, true)), false, [Acknowledge, Acknowledge, Store, Store]),
        ] {
            let decide = |offer| decide_offer(held.as_ref(), offer, is_member);
            assert_eq!(offers.each_ref().map(decide), decisions, "{held:?}");
        }
    }

    #[test]
    fn file_round_trips_and_detects_corruption_and_newer_versions() {
        let record = SecretRecord::new(secret(7, 1, true), vec!["n3:2380".to_owned()]);
        let bytes = record.to_file();
        assert_eq!(SecretRecord::from_file(&bytes), Ok(record.clone()));
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 4;
            assert!(SecretRecord::from_file(&bad).is_err(), "byte {at}");
            assert!(SecretRecord::from_file(&bytes[..at]).is_err(), "length {at}");
        }
        let newer = SecretRecord { version: 2, ..record }.to_file();
        assert!(SecretRecord::from_file(&newer).is_err_and(|error| error.is_newer()));
    }

    #[test]
    fn debug_output_has_no_key() {
        assert_eq!(format!("{:?}", secret(7, 1, true)), "ClusterSecret { cluster: 7, is_enforced: true, .. }");
    }
}
