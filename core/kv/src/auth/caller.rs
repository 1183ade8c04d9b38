//! The identity of a caller, and its encoding in a command.

use bytes::Bytes;
use prost::Message as _;

use crate::Malformed;

/// The first bytes of a signed command: field 20, which no other command has.
const TAG: [u8; 2] = [0xa2, 0x01];

/// The originator of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Caller {
    /// An unauthenticated client.
    #[default]
    Anonymous,
    /// A cluster member doing its own work. It has all permissions.
    Node,
    /// An authenticated user.
    User {
        /// The user name.
        name: String,
        /// The credential that the node verified.
        proof: Proof,
    },
}

/// How a user authenticated. Only a change of the underlying credential invalidates a proof.
#[derive(Clone, Copy, PartialEq, Eq, prost::Oneof)]
#[non_exhaustive]
pub enum Proof {
    /// A client certificate with the user's name.
    #[prost(message, tag = "2")]
    Certificate(()),
    /// The password of this [revision](super::User::password_revision).
    #[prost(uint64, tag = "3")]
    Password(u64),
    /// A token signed with the secret of this [revision](super::User::secret_revision).
    #[prost(uint64, tag = "4")]
    Token(u64),
}

#[derive(Clone, PartialEq, prost::Message)]
struct SignedCommand {
    #[prost(string, tag = "1")]
    name: String,
    /// `None` for a node.
    #[prost(oneof = "Proof", tags = "2, 3, 4")]
    proof: Option<Proof>,
    #[prost(bytes = "bytes", tag = "5")]
    command: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct SignedMessage {
    #[prost(message, optional, tag = "20")]
    signed: Option<SignedCommand>,
}

impl Caller {
    /// The user name, if the caller is a user.
    pub fn name(&self) -> Option<&str> {
        if let Self::User { name, .. } = self { Some(name) } else { None }
    }

    /// Wraps a command with this caller's identity. Requires machine version [`V3_AUTH`](crate::V3_AUTH).
    pub fn sign(&self, command: Bytes) -> Bytes {
        let (name, proof) = match self {
            Self::Anonymous => return command,
            Self::Node => (String::new(), None),
            Self::User { name, proof } => (name.clone(), Some(*proof)),
        };
        SignedMessage { signed: Some(SignedCommand { name, proof, command }) }.encode_to_vec().into()
    }

    /// The inverse of [`sign`](Self::sign). An unknown field makes the command malformed.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn of(bytes: &Bytes) -> Result<(Self, Bytes), Malformed> {
        if !bytes.starts_with(&TAG) {
            return Ok((Self::Anonymous, bytes.clone()));
        }
        let message = SignedMessage::decode(bytes.clone()).ok().filter(|message| message.encoded_len() == bytes.len());
        match message.and_then(|message| message.signed) {
            Some(SignedCommand { name, proof: Some(proof), command }) => Ok((Self::User { name, proof }, command)),
            Some(SignedCommand { name, proof: None, command }) if name.is_empty() => Ok((Self::Node, command)),
            _ => Err(Malformed("not a signed command that this version knows")),
        }
    }
}
