//! An extension of [`Hello`](super::Hello) that describes the dialled member, so that a node without data can compare
//! it with its own configuration. Older versions neither read nor send it.

use bytes::Bytes;
use prost::Message;

use super::handshake::{NAME_BYTES_MAX, truncated, without_magic};
use super::{FRAME_HEADER_BYTES, HANDSHAKE_BYTES_MAX};
use crate::proto::DecodeError;

/// The most bytes of a token that are compared.
const TOKEN_BYTES_MAX: usize = 256;
/// The maximum total length of the addresses.
const ADDRS_BYTES_MAX: usize = 1024;
/// An upper bound for the other fields of a [`Hello`](super::Hello) and for the length prefixes here.
const REST_BYTES_MAX: usize = 512;
const _: () = assert!(
    FRAME_HEADER_BYTES + 2 * NAME_BYTES_MAX + TOKEN_BYTES_MAX + ADDRS_BYTES_MAX + REST_BYTES_MAX <= HANDSHAKE_BYTES_MAX
);

/// Whether the dialling member has contact with its target. The numbers are on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u32)]
pub enum Contact {
    /// No contact yet, but the member has not run long enough to consider the target lost.
    #[default]
    NotYet = 0,
    /// Recent contact, at any address.
    Lately = 1,
    /// No contact for several seconds.
    Lost = 2,
}

/// The member that the dialling node wants to reach.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DialTarget {
    /// The target's name in the membership.
    pub name: String,
    /// The token of the cluster, as far as the dialling node knows it.
    pub token: String,
    /// The peer addresses of the cluster's members, the dialling node's first.
    pub peer_addrs: Vec<String>,
    /// Whether the dialling node has contact with the target.
    pub contact: Contact,
}

#[derive(Clone, PartialEq, Message)]
struct TargetProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    token: String,
    #[prost(string, repeated, tag = "3")]
    peer_addrs: Vec<String>,
    #[prost(uint32, tag = "4")]
    contact: u32,
}

/// An additional field of the hello message.
#[derive(Clone, PartialEq, Message)]
struct FieldProto {
    #[prost(message, optional, tag = "11")]
    target: Option<TargetProto>,
}

impl DialTarget {
    /// Whether the target has this name.
    pub fn is_named(&self, name: &str) -> bool {
        self.name == truncated(name, NAME_BYTES_MAX)
    }

    /// Whether the target's cluster has this token.
    pub fn has_token(&self, token: &str) -> bool {
        self.token == truncated(token, TOKEN_BYTES_MAX)
    }

    /// The bytes to append to a [`Hello`](super::Hello). Truncates long fields and omits addresses that do not fit.
    pub fn encode(&self) -> Bytes {
        let mut free_bytes = ADDRS_BYTES_MAX;
        let fits = |addr: &&String| {
            // Each address also has a protobuf key and length.
            let bytes = addr.len() + 4;
            let fits = bytes <= free_bytes;
            free_bytes -= if fits { bytes } else { 0 };
            fits
        };
        let target = TargetProto {
            name: truncated(&self.name, NAME_BYTES_MAX),
            token: truncated(&self.token, TOKEN_BYTES_MAX),
            peer_addrs: self.peer_addrs.iter().filter(fits).cloned().collect(),
            contact: self.contact as u32,
        };
        FieldProto { target: Some(target) }.encode_to_vec().into()
    }

    /// Reads the target from a hello's payload; `None` if the sender is an older version or dials no member.
    ///
    /// # Errors
    /// The payload is not a hello.
    pub fn decode(payload: Bytes) -> Result<Option<Self>, DecodeError> {
        let FieldProto { target } = without_magic(payload)?;
        Ok(target.map(|proto| {
            let contact = [Contact::Lately, Contact::Lost].into_iter().find(|contact| *contact as u32 == proto.contact);
            let TargetProto { name, token, peer_addrs, .. } = proto;
            Self { name, token, peer_addrs, contact: contact.unwrap_or_default() }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::Process;
    use crate::types::{ClusterId, NodeId};
    use crate::wire::{Hello, PROTOCOL_VERSION, Purpose};

    fn hello(name: &str) -> Hello {
        Hello {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            cluster_id: ClusterId(u64::MAX),
            node_id: NodeId(u64::MAX),
            process: Process { boot_epoch: u64::MAX, run: u64::MAX, term: u64::MAX, last: None },
            name: name.to_owned(),
            expect: Some(NodeId(u64::MAX)),
            purpose: Purpose::Bulk,
            membership: None,
        }
    }

    fn payload(hello: &Hello, target: Option<&DialTarget>) -> Bytes {
        hello.encode().into_iter().chain(target.map(DialTarget::encode)).collect::<Vec<_>>().concat().into()
    }

    #[test]
    fn older_versions_still_decode_a_hello_with_a_dial_target() {
        let hello = hello("n2");
        let addrs = vec!["n2:1".to_owned(), "n3:1".to_owned()];
        for contact in [Contact::NotYet, Contact::Lately, Contact::Lost] {
            let target = DialTarget { name: "n1".into(), token: "t".into(), peer_addrs: addrs.clone(), contact };
            let payload = payload(&hello, Some(&target));
            assert_eq!(Hello::decode(payload.clone()), Ok(hello.clone()));
            assert_eq!(DialTarget::decode(payload), Ok(Some(target)));
        }
        assert_eq!(DialTarget::decode(payload(&hello, None)), Ok(None));
        assert!(DialTarget::decode(Bytes::from_static(b"garbage")).is_err());
    }

    #[test]
    fn long_fields_are_truncated_to_fit_the_frame() {
        let long = "ä".repeat(5000);
        let addrs = (0..500).map(|n| format!("host-{n}.example.com:2380")).chain([long.clone()]);
        let target =
            DialTarget { name: long.clone(), token: long.clone(), peer_addrs: addrs.collect(), contact: Contact::Lost };
        let payload = payload(&hello(&long), Some(&target));
        assert!(payload.len() <= HANDSHAKE_BYTES_MAX - FRAME_HEADER_BYTES, "{}", payload.len());
        let read = DialTarget::decode(payload).expect("it is a hello").expect("it is there");
        assert!(read.is_named(&long) && read.has_token(&long) && !read.is_named("ä") && !read.has_token("ä"));
        assert_eq!(read.peer_addrs[..], target.peer_addrs[..read.peer_addrs.len()]);
        assert!(read.peer_addrs.len() > 20);
    }
}
