//! An extension of read index [`Response`]s with the leader's time in office. Older versions neither read nor send it.

use bytes::Bytes;
use prost::Message;

use super::Response;
use crate::proto::DecodeError;

/// A response with its optional extension.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResponseEnvelope {
    /// The response.
    pub response: Response,
    /// With a [read index](Response::ReadIndex): the leader's time in office in that entry's term, in nanoseconds.
    pub led_ns: Option<u64>,
}

/// An additional field of the read index message.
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
    /// The message type (`what`) and the frame payload.
    pub fn encode(&self) -> (u8, Vec<Bytes>) {
        let (what, mut payload) = self.response.encode();
        if self.led_ns.is_some() {
            payload.push(FieldProto { led_ns: self.led_ns }.encode_to_vec().into());
        }
        (what, payload)
    }

    /// Reads a response.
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
