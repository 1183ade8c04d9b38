//! A question that the program around a node asks the program around another one, and the reply. Both are opaque here.
//!
//! They travel as more fields of a ping ([`Request::Bootstrap`](super::Request::Bootstrap)) and of its response. So they need no feature level:
//! an older program skips the field, logs nothing, and answers the ping.

use bytes::Bytes;
use prost::Message;

/// The longest question, without its topic.
pub const QUERY_BYTES_MAX: usize = 64 << 10;
/// The longest answer. It shares a connection with heartbeats.
pub const REPLY_BYTES_MAX: usize = 1 << 20;

/// What a member is asked.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FanoutQuery {
    /// Says which handler answers it.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// What the handler gets.
    #[prost(bytes = "bytes", tag = "2")]
    pub body: Bytes,
}

/// What it says.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum FanoutReply {
    /// What its handler returned.
    #[prost(bytes = "bytes", tag = "32")]
    Answer(Bytes),
    /// Why there is no answer.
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
    /// The payload of a ping that asks this.
    pub fn into_ping(self) -> Bytes {
        FieldsProto { query: Some(self), reply: None }.encode_to_vec().into()
    }

    /// The question in the payload of a ping, if it has one.
    pub fn in_ping(payload: &Bytes) -> Option<Self> {
        FieldsProto::decode(payload.clone()).ok()?.query
    }
}

impl FanoutReply {
    /// The payload of the response.
    pub fn into_response(self) -> Bytes {
        FieldsProto { query: None, reply: Some(self) }.encode_to_vec().into()
    }

    /// The reply in the payload of a response. That of an older program has none.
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
