//! The messages that prove and distribute the [cluster secret](crate::cluster_secret). All are additional fields of
//! other messages, which older versions skip.

use bytes::Bytes;
use prost::Message;

use super::handshake::without_magic;
use crate::cluster_secret::ClusterSecret;
use crate::proto::DecodeError;

/// An additional field of the handshake: the nonce of a [`Hello`](super::Hello), or the proof of a
/// [`Welcome`](super::Welcome). It is empty if the sender has nothing to prove.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ProofField {
    /// The nonce or the proof.
    #[prost(bytes = "bytes", tag = "12")]
    pub bytes: Bytes,
}

impl ProofField {
    /// The bytes to append to a hello or a welcome.
    pub fn to_suffix(bytes: Bytes) -> Bytes {
        Self { bytes }.encode_to_vec().into()
    }

    /// Reads the field from the payload of a hello or a welcome.
    ///
    /// # Errors
    /// The payload is neither.
    pub fn of_payload(payload: Bytes) -> Result<Bytes, DecodeError> {
        without_magic(payload).map(|field: Self| field.bytes)
    }
}

/// A request about the secret, in the payload of a ping.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SecretRequest {
    /// The node that the request is for.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The secret to store; `None` only asks whether the node enforces its own.
    #[prost(message, optional, tag = "2")]
    pub offer: Option<ClusterSecret>,
    /// The term of the leader that seeks the agreement of all members; `None` for a node that is about to be added.
    #[prost(uint64, optional, tag = "3")]
    pub term: Option<u64>,
}

/// The response to a successful [`SecretRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SecretResponse {
    /// Whether the node enforces its secret.
    #[prost(bool, tag = "1")]
    pub is_enforced: bool,
}

/// Lower tags are those of announcements and of fanout queries.
#[derive(Clone, PartialEq, Message)]
struct FieldsProto {
    #[prost(message, optional, tag = "70")]
    request: Option<SecretRequest>,
    #[prost(message, optional, tag = "71")]
    response: Option<SecretResponse>,
}

impl SecretRequest {
    /// The payload of a ping with this request.
    pub fn into_ping(self) -> Bytes {
        FieldsProto { request: Some(self), response: None }.encode_to_vec().into()
    }

    /// The request in the payload of a ping, if any.
    pub fn in_ping(payload: &Bytes) -> Option<Self> {
        FieldsProto::decode(payload.clone()).ok()?.request
    }
}

impl SecretResponse {
    /// The payload of the ping's response.
    pub fn into_response(self) -> Bytes {
        FieldsProto { request: None, response: Some(self) }.encode_to_vec().into()
    }

    /// The response in the payload of a ping's response; `None` from an older version.
    pub fn in_response(payload: &Bytes) -> Option<Self> {
        FieldsProto::decode(payload.clone()).ok()?.response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bootstrap::Announcement;
    use crate::wire::FanoutQuery;

    #[test]
    fn encodings_are_stable_and_older_versions_skip_them() {
        let offer = ClusterSecret { cluster: 7, key: b"key".to_vec(), is_enforced: true };
        let request = SecretRequest { node: 9, offer: Some(offer), term: Some(2) };
        let ping = request.clone().into_ping();
        assert_eq!(&ping[..], b"\xb2\x04\x0f\x08\x09\x12\x09\x08\x07\x12\x03key\x18\x01\x18\x02");
        assert_eq!(SecretRequest::in_ping(&ping), Some(request));
        assert_eq!(FanoutQuery::in_ping(&ping), None);
        assert_eq!(Announcement::decode(ping), Ok(Announcement::default()));

        let response = SecretResponse { is_enforced: false };
        assert_eq!(&response.into_response()[..], b"\xba\x04\x00");
        assert_eq!(SecretResponse::in_response(&response.into_response()), Some(response));
        let of_older = Announcement { node_id: 9, ..Announcement::default() }.encode_to_vec();
        assert_eq!(SecretResponse::in_response(&of_older.into()), None);

        assert_eq!(&ProofField::to_suffix(Bytes::from_static(b"nonce"))[..], b"\x62\x05nonce");
    }
}
