//! Asks a peer for its copy of a corrupt value. These are the bodies of a [fanout query](super::FanoutQuery) and of its
//! reply.
//!
//! Replicas place their values differently, and the peer may have applied later entries. So a value is identified by
//! the key under which it was read, and by the checksums of its head and its tail.

use bytes::Bytes;
use prost::Message;

use crate::Value;

/// The topic of the query.
pub const TOPIC: &str = "quorate/value-copy";

/// Identifies the tail of a value by its content, and by the bytes before it.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Fingerprint {
    /// The length of the head, which is intact.
    #[prost(uint32, tag = "1")]
    pub head_len: u32,
    /// The CRC-32C of the head.
    #[prost(fixed32, tag = "2")]
    pub head_crc: u32,
    /// The length of the tail.
    #[prost(uint32, tag = "3")]
    pub tail_len: u32,
    /// The CRC-32C that the tail had when it was written.
    #[prost(fixed32, tag = "4")]
    pub tail_crc: u32,
}

impl Fingerprint {
    /// The wanted tail, if `value` ends with the head and that tail. A state machine may have added a prefix.
    pub fn tail_of(&self, value: &Bytes) -> Option<Bytes> {
        let tail_at = value.len().checked_sub(self.tail_len as usize)?;
        let is_match = self.is_end_of_head(&value[..tail_at]) && self.is_tail(&value[tail_at..]);
        is_match.then(|| value.slice(tail_at..))
    }

    /// Whether these bytes are the wanted tail.
    pub fn is_tail(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.tail_len as usize && crc32c::crc32c(bytes) == self.tail_crc
    }

    /// As [`tail_of`](Self::tail_of), without reading the disk. It misses a value that is split at another position.
    pub fn matches(&self, value: &Value) -> bool {
        match value.parts() {
            (head, None) => self.tail_of(head).is_some(),
            (head, Some(tail)) => {
                tail.size() == self.tail_len as usize && tail.crc() == self.tail_crc && self.is_end_of_head(head)
            }
        }
    }

    /// Whether the value may be searched under other keys. Among millions of values of one length, the 32 bits of the
    /// tail's checksum alone could match a wrong one.
    pub fn is_distinctive(&self) -> bool {
        self.head_len > 0
    }

    fn is_end_of_head(&self, bytes: &[u8]) -> bool {
        let head_at = bytes.len().checked_sub(self.head_len as usize);
        head_at.is_some_and(|at| crc32c::crc32c(&bytes[at..]) == self.head_crc)
    }
}

/// Asks for a part of a tail.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CopyQuery {
    /// The wanted tail.
    #[prost(message, required, tag = "1")]
    pub fingerprint: Fingerprint,
    /// The key that probably has the value.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// Continues a search below this key.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub below: Option<Bytes>,
    /// How many bytes of the tail were received before.
    #[prost(uint32, tag = "4")]
    pub offset: u32,
}

/// The reply to a [`CopyQuery`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CopyReply {
    /// The index of the last entry that the peer has applied.
    #[prost(uint64, tag = "1")]
    pub applied_index: u64,
    /// `None` if the peer has no intact copy.
    #[prost(oneof = "CopySearch", tags = "2, 3")]
    pub search: Option<CopySearch>,
    /// Whether the search has met a corrupt value, so that the peer could not send a snapshot either.
    #[prost(bool, tag = "4")]
    pub has_corrupt_copy: bool,
}

/// How far a peer has come with a search.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum CopySearch {
    /// It has the value.
    #[prost(message, tag = "2")]
    Found(CopyPart),
    /// It has searched down to this key, and needs another query.
    #[prost(bytes = "bytes", tag = "3")]
    Reached(Bytes),
}

/// A part of a tail.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CopyPart {
    /// The key that has the value, for the query of the next part.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The bytes from the query's offset on.
    #[prost(bytes = "bytes", tag = "2")]
    pub bytes: Bytes,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fingerprint(head: &[u8], tail: &[u8]) -> Fingerprint {
        Fingerprint {
            head_len: head.len() as u32,
            head_crc: crc32c::crc32c(head),
            tail_len: tail.len() as u32,
            tail_crc: crc32c::crc32c(tail),
        }
    }

    #[test]
    fn a_copy_ends_with_the_head_and_the_tail() {
        let wanted = fingerprint(b"v1:", b"text");
        let tail_of = |value: &'static str| wanted.tail_of(&value.into());
        assert_eq!([tail_of("v1:text"), tail_of("old v1:text")], [Some("text".into()), Some("text".into())]);
        for other in ["v2:text", "v1:test", "v1:text.", "text", ""] {
            assert_eq!(tail_of(other), None, "{other}");
        }
    }

    #[test]
    fn encodings_are_stable() {
        let fingerprint = Fingerprint { head_len: 1, head_crc: 2, tail_len: 3, tail_crc: 4 };
        let query = CopyQuery { fingerprint, key: "k".into(), below: Some("b".into()), offset: 5 };
        assert_eq!(
            query.encode_to_vec(),
            b"\x0a\x0e\x08\x01\x15\x02\0\0\0\x18\x03\x25\x04\0\0\0\x12\x01k\x1a\x01b\x20\x05"
        );
        let encoded = |search| CopyReply { applied_index: 7, search, has_corrupt_copy: false }.encode_to_vec();
        let found = CopySearch::Found(CopyPart { key: "k".into(), bytes: "v".into() });
        assert_eq!(encoded(Some(found)), b"\x08\x07\x12\x06\x0a\x01k\x12\x01v");
        assert_eq!(encoded(Some(CopySearch::Reached("k".into()))), b"\x08\x07\x1a\x01k");
        assert_eq!(encoded(None), b"\x08\x07");
    }

    proptest::proptest! {
        #[test]
        fn garbage_never_panics(bytes: Vec<u8>) {
            let bytes = Bytes::from(bytes);
            drop(CopyReply::decode(bytes.clone()));
            drop(CopyQuery::decode(bytes.clone()).map(|query| query.fingerprint.tail_of(&bytes)));
        }
    }
}
