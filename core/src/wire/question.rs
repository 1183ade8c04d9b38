//! A question that the program around a node asks the program around another one, and the reply. Both are opaque here.
//!
//! They travel as more fields of a ping ([`Request::Bootstrap`](super::Request::Bootstrap)) and of its response. So they need no feature level:
//! an older program skips the field, logs nothing, and answers the ping.

use bytes::Bytes;
use prost::Message;

/// The longest question, without its topic.
pub const QUESTION_BYTES_MAX: usize = 64 << 10;
/// The longest answer. It shares a connection with heartbeats.
pub const ANSWER_BYTES_MAX: usize = 1 << 20;

/// What a member is asked.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Question {
    /// Says which handler answers it.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// What the handler gets.
    #[prost(bytes = "bytes", tag = "2")]
    pub body: Bytes,
}

/// What it says.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Reply {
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
    question: Option<Question>,
    #[prost(oneof = "Reply", tags = "32, 33")]
    reply: Option<Reply>,
}

impl Question {
    /// The payload of a ping that asks this.
    pub fn into_ping(self) -> Bytes {
        FieldsProto { question: Some(self), reply: None }.encode_to_vec().into()
    }

    /// The question in the payload of a ping, if it has one.
    pub fn in_ping(payload: &Bytes) -> Option<Self> {
        FieldsProto::decode(payload.clone()).ok()?.question
    }
}

impl Reply {
    /// The payload of the response.
    pub fn into_response(self) -> Bytes {
        FieldsProto { question: None, reply: Some(self) }.encode_to_vec().into()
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
    fn the_bytes_stay_as_they_are() {
        let question = Question { topic: "t".to_owned(), body: "?".into() };
        let ping = Bytes::from_static(b"\xfa\x01\x06\x0a\x01t\x12\x01?");
        assert_eq!((question.clone().into_ping(), Question::in_ping(&ping)), (ping, Some(question)));
        for (reply, bytes) in [
            (Reply::Answer(Bytes::new()), &b"\x82\x02\x00"[..]),
            (Reply::Answer("!".into()), b"\x82\x02\x01!"),
            (Reply::Refusal("no".to_owned()), b"\x8a\x02\x02no"),
        ] {
            assert_eq!(reply.clone().into_response(), bytes);
            assert_eq!(Reply::in_response(&bytes.into()), Some(reply));
        }
    }

    #[test]
    fn an_older_program_sees_an_empty_ping_and_gives_no_reply() {
        let ping = Question { topic: "t".to_owned(), body: "?".into() }.into_ping();
        assert_eq!(Announcement::decode(ping), Ok(Announcement::default()));
        let announcement = Announcement { name: "n1".to_owned(), node_id: 7, ..Announcement::default() };
        let slow = LeaderAnnouncement { too_slow: vec![8] };
        let plain = Bytes::from([announcement.encode_to_vec(), slow.encode_to_vec()].concat());
        assert_eq!((Question::in_ping(&plain), Reply::in_response(&plain)), (None, None));
    }

    proptest::proptest! {
        #[test]
        fn no_bytes_make_it_panic(bytes: Vec<u8>) {
            let bytes = Bytes::from(bytes);
            drop((Question::in_ping(&bytes), Reply::in_response(&bytes)));
        }
    }
}
