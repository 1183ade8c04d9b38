//! The manifest: which log entries a snapshot covers.
//!
//! ```text
//! 0        4         6      8          12       16
//! +--------+---------+------+----------+--------+-----------------+
//! | "QSNM" | version | 0    | body len | crc32c | body (protobuf) |
//! +--------+---------+------+----------+--------+-----------------+
//! crc32c   over bytes 0..12 and the body
//! ```

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

use super::{FORMAT_VERSION, SnapshotError, check_magic, corrupt, u32_at};
use crate::digest::Digest;
use crate::proto::{LogIdProto, decode_stored_membership, encode_stored_membership};
use crate::types::{LogId, StoredMembership};

const MAGIC: [u8; 4] = *b"QSNM";
pub(super) const HEADER_BYTES: usize = 16;
const WHAT: &str = "snapshot manifest";

/// The last entry that a state includes, and the membership at that entry. It is stored with the pairs of a state
/// machine store, and sent before a snapshot's chunks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The last applied entry; `None` if there was none.
    pub applied: Option<LogId>,
    /// The last membership up to that entry.
    pub membership: StoredMembership,
    /// The state digest at that entry.
    pub digest: Digest,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct ManifestProto {
    #[prost(message, optional, tag = "1")]
    applied: Option<LogIdProto>,
    #[prost(bytes = "bytes", tag = "2")]
    membership: Bytes,
    #[prost(uint64, tag = "3")]
    digest: u64,
}

/// The length of the encoded manifest that begins with this header.
pub(super) fn encoded_len(header: &[u8]) -> Result<usize, SnapshotError> {
    check_magic(WHAT, header, MAGIC)?;
    Ok(HEADER_BYTES + u32_at(header, 8) as usize)
}

impl Manifest {
    /// Encodes the manifest.
    pub fn encode(&self) -> Bytes {
        let message = ManifestProto {
            applied: self.applied.map(LogIdProto::from),
            membership: encode_stored_membership(&self.membership).into(),
            digest: self.digest.to_number(),
        };
        let body = message.encode_to_vec();
        let mut out = BytesMut::with_capacity(HEADER_BYTES + body.len());
        out.put_slice(&MAGIC);
        out.put_u16_le(FORMAT_VERSION);
        out.put_u16_le(0);
        out.put_u32_le(u32::try_from(body.len()).expect("a membership is far below 4 GiB"));
        let crc = crc32c::crc32c_append(crc32c::crc32c(&out), &body);
        out.put_u32_le(crc);
        out.put_slice(&body);
        out.freeze()
    }

    /// Reads what [`Manifest::encode`] wrote.
    ///
    /// # Errors
    /// The bytes are corrupt or have an unknown version.
    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        check_magic(WHAT, bytes, MAGIC)?;
        if bytes.len() < HEADER_BYTES || encoded_len(bytes)? != bytes.len() {
            return Err(corrupt(WHAT, "wrong length"));
        }
        let body = &bytes[HEADER_BYTES..];
        if crc32c::crc32c_append(crc32c::crc32c(&bytes[..12]), body) != u32_at(bytes, 12) {
            return Err(corrupt(WHAT, "checksum"));
        }
        let message = ManifestProto::decode(body).map_err(|_| corrupt(WHAT, "its fields do not decode"))?;
        let membership = decode_stored_membership(message.membership)
            .map_err(|_| corrupt(WHAT, "its membership does not decode"))?;
        let digest = Digest::from_number(message.digest);
        Ok(Self { applied: message.applied.map(LogId::from), membership, digest })
    }
}

#[cfg(test)]
mod tests {
    use proptest::option;
    use proptest::prelude::*;

    use super::*;
    use crate::proto::tests::{log_id, membership};

    fn manifest() -> impl Strategy<Value = Manifest> {
        let stored = option::of((log_id(), membership())).prop_map(|stored| match stored {
            Some((log_id, membership)) => StoredMembership { log_id: Some(log_id), membership },
            None => StoredMembership::default(),
        });
        let manifest =
            |(applied, membership, digest)| Manifest { applied, membership, digest: Digest::from_number(digest) };
        (option::of(log_id()), stored, any::<u64>()).prop_map(manifest)
    }

    proptest! {
        #[test]
        fn manifest_round_trips_and_detects_corruption(
            manifest in manifest(),
            at in any::<prop::sample::Index>(),
            flip in 1..=255_u8,
        ) {
            let mut bytes = manifest.encode().to_vec();
            prop_assert_eq!(Manifest::decode(&bytes).unwrap(), manifest);
            let offset = at.index(bytes.len());
            bytes[offset] ^= flip;
            prop_assert!(Manifest::decode(&bytes).is_err());
        }
    }
}
