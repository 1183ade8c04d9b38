//! The protocol between peers: frames, the handshake, and messages.
//!
//! ```text
//! frame   0        4        8      9      10     12           20
//!         +--------+--------+------+------+------+------------+---------+
//!         | length | crc32c | kind | what | 0    | id         | payload |
//!         +--------+--------+------+------+------+------------+---------+
//! length  of everything after these four bytes; little-endian, as all integers here
//! crc32c  of everything after these eight bytes
//! kind    [`FrameKind`]: the frame's role on the connection
//! what    the message type of the payload ([`Request`], [`Response`], ...)
//! id      of the request or the stream that the frame belongs to
//! ```
//!
//! The dialling side sends a [`Hello`], and the accepting side responds with [`Welcome`] or [`HandshakeError`]. Frames
//! of all other kinds follow. Payloads are protobuf messages with explicit tags.

mod append;
mod dial_target;
mod envelope;
mod failure;
mod fanout;
mod frame;
mod handshake;
mod member;
mod message;
mod pull;
mod rope;
#[doc(hidden)]
pub mod secret;
pub mod value_copy;

pub use append::{AppendRequest, AppendResponse, ENTRIES_MAX};
pub use dial_target::{Contact, DialTarget};
pub use envelope::ResponseEnvelope;
pub use failure::{CorruptValue, Reason, WriteError};
pub use fanout::{FanoutQuery, FanoutReply, QUERY_BYTES_MAX, REPLY_BYTES_MAX};
pub use frame::{FRAME_BYTES_MAX, FRAME_HEADER_BYTES, Frame, FrameError, FrameKind, decode_frame, encode_frame};
pub use handshake::{
    HANDSHAKE_BYTES_MAX, HandshakeError, Hello, NAME_BYTES_MAX, PROTOCOL_VERSION, Purpose, RejectCode, Welcome,
};
pub use member::{MemberAction, MemberDone, MemberErrorKind, MemberRequest, MembershipError};
pub use message::{
    ForwardWrite, LeaderHint, Request, Response, SnapshotMeta, SnapshotPart, SnapshotReply, TransferError,
    TransferLeader, VoteRequest, VoteResponse,
};
pub use pull::{PullProgress, PullRequest, PulledPart};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::wire::*;
