//! What a member adds to its [`Response`] when it gives a read index: how long it has led. Older programs skip it, and do not send it.

use bytes::Bytes;
use prost::Message;

use super::Response;
use crate::proto::DecodeError;

/// A response, as it is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResponseEnvelope {
    /// The response.
    pub response: Response,
    /// With a [read index](Response::ReadIndex): how long the leader has led in the term of that entry, in nanoseconds.
    pub led_ns: Option<u64>,
}

/// A field of the message that a read index is.
#[derive(Clone, PartialEq, Message)]
struct FieldProto {
    #[prost(uint64, optional, tag = "11")]
    led_ns: Option<u64>,
}

impl From<Response> for ResponseEnvelope {
    fn from(response: Response) -> Self {
        Self { response, led_ns: None }
    }
}

impl ResponseEnvelope {
    /// The `what` and the payload of its frame.
    pub fn encode(&self) -> (u8, Vec<Bytes>) {
        let (what, mut payload) = self.response.encode();
        if self.led_ns.is_some() {
            payload.push(FieldProto { led_ns: self.led_ns }.encode_to_vec().into());
        }
        (what, payload)
    }

    /// Reads an answer.
    ///
    /// # Errors
    /// As [`Response::decode`].
    pub fn decode(what: u8, payload: Bytes) -> Result<Self, DecodeError> {
        let response = Response::decode(what, payload.clone())?;
        let led_ns = match response {
            Response::ReadIndex(_) => FieldProto::decode(payload)?.led_ns,
            _ => None,
        };
        Ok(Self { response, led_ns })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LogId;

    #[test]
    fn older_versions_still_decode_the_read_index() {
        let response = Response::ReadIndex(LogId::new(3, u64::MAX));
        for led_ns in [None, Some(0), Some(u64::MAX)] {
            let envelope = ResponseEnvelope { response: response.clone(), led_ns };
            let (what, payload) = envelope.encode();
            let payload = Bytes::from(payload.concat());
            assert_eq!(Response::decode(what, payload.clone()), Ok(response.clone()));
            assert_eq!(ResponseEnvelope::decode(what, payload), Ok(envelope));
        }
    }

    #[test]
    fn nothing_is_added_to_other_responses() {
        let response = Response::Bootstrap(Bytes::from_static(b"\x58\x01"));
        let (what, payload) = ResponseEnvelope::from(response.clone()).encode();
        assert_eq!((what, payload.concat()), (response.encode().0, response.encode().1.concat()));
        assert_eq!(ResponseEnvelope::decode(what, payload.concat().into()), Ok(response.into()));
    }
}
