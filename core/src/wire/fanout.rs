//! Fanout queries: opaque requests and replies between the applications on two nodes.
//!
//! They are additional fields of a ping ([`Request::Bootstrap`](super::Request::Bootstrap)) and of its response. So
//! they need no feature level: an older version silently skips the field and responds to the ping.

use bytes::Bytes;
use prost::Message;

/// The maximum length of a query's body.
pub const QUERY_BYTES_MAX: usize = 64 << 10;
/// The maximum length of a reply, which shares a connection with heartbeats.
pub const REPLY_BYTES_MAX: usize = 1 << 20;

/// A query to one member.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FanoutQuery {
    /// Selects the handler.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// The handler's input.
    #[prost(bytes = "bytes", tag = "2")]
    pub body: Bytes,
}

/// A member's reply to a [`FanoutQuery`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum FanoutReply {
    /// The handler's output.
    #[prost(bytes = "bytes", tag = "32")]
    Answer(Bytes),
    /// Why the query was rejected.
    #[prost(string, tag = "33")]
    Refusal(String),
}

/// Lower tags are those of announcements.
#[derive(Clone, PartialEq, Message)]
struct FieldsProto {
    #[prost(message, optional, tag = "31")]
    query: Option<FanoutQuery>,
    #[prost(oneof = "FanoutReply", tags = "32, 33")]
    reply: Option<FanoutReply>,
}

impl FanoutQuery {
    /// The payload of a ping with this query.
    pub fn into_ping(self) -> Bytes {
        FieldsProto { query: Some(self), reply: None }.encode_to_vec().into()
    }

    /// The query in the payload of a ping, if any.
    pub fn in_ping(payload: &Bytes) -> Option<Self> {
        FieldsProto::decode(payload.clone()).ok()?.query
    }
}

impl FanoutReply {
    /// The payload of the response.
    pub fn into_response(self) -> Bytes {
        FieldsProto { query: None, reply: Some(self) }.encode_to_vec().into()
    }

    /// The reply in the payload of a response; `None` from an older version.
    pub fn in_response(payload: &Bytes) -> Option<Self> {
        FieldsProto::decode(payload.clone()).ok()?.reply
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bootstrap::{Announcement, LeaderAnnouncement};

    #[test]
    fn query_and_reply_encodings_are_stable() {
        let query = FanoutQuery { topic: "t".to_owned(), body: "?".into() };
        let ping = Bytes::from_static(b"\xfa\x01\x06\x0a\x01t\x12\x01?");
        assert_eq!((query.clone().into_ping(), FanoutQuery::in_ping(&ping)), (ping, Some(query)));
        for (reply, bytes) in [
            (FanoutReply::Answer(Bytes::new()), &b"\x82\x02\x00"[..]),
            (FanoutReply::Answer("!".into()), b"\x82\x02\x01!"),
            (FanoutReply::Refusal("no".to_owned()), b"\x8a\x02\x02no"),
        ] {
            assert_eq!(reply.clone().into_response(), bytes);
            assert_eq!(FanoutReply::in_response(&bytes.into()), Some(reply));
        }
    }

    #[test]
    fn an_older_version_sees_an_empty_ping_and_sends_no_reply() {
        let ping = FanoutQuery { topic: "t".to_owned(), body: "?".into() }.into_ping();
        assert_eq!(Announcement::decode(ping), Ok(Announcement::default()));
        let announcement = Announcement { name: "n1".to_owned(), node_id: 7, ..Announcement::default() };
        let slow = LeaderAnnouncement { too_slow: vec![8] };
        let plain = Bytes::from([announcement.encode_to_vec(), slow.encode_to_vec()].concat());
        assert_eq!((FanoutQuery::in_ping(&plain), FanoutReply::in_response(&plain)), (None, None));
    }

    proptest::proptest! {
        #[test]
        fn garbage_never_panics(bytes: Vec<u8>) {
            let bytes = Bytes::from(bytes);
            drop((FanoutQuery::in_ping(&bytes), FanoutReply::in_response(&bytes)));
        }
    }
}
