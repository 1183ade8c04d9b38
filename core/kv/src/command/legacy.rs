//! Commands and responses of the key-value machine, and their encoding.
//!
//! Both are protobuf messages with explicit tags; a payload is sliced out of the message, not copied. New kinds of
//! command get new tags. A command is decoded strictly. If it has a field that this version does not know, or is not
//! in canonical form, the whole command is malformed. To ignore a field, such as a condition, would be to do something
//! else than was asked. So a new kind must not be proposed before every member knows it: a member that does not know it
//! would answer it as invalid and change nothing, while the others would apply it. (Conditions came with a new version of the
//! protocol between nodes, so no cluster has members that do not know them.)

use bytes::Bytes;
use prost::Message as _;

use crate::{Condition, Document};

/// A write to the key-value machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Sets a key.
    Put {
        /// 1 to [`crate::KEY_BYTES_MAX`] bytes, any bytes.
        key: Bytes,
        /// Its new value.
        document: Document,
        /// What must hold of the key; `None`: nothing.
        condition: Option<Condition>,
    },
    /// Removes a key.
    Delete {
        /// 1 to [`crate::KEY_BYTES_MAX`] bytes, any bytes.
        key: Bytes,
        /// What must hold of the key; `None`: nothing.
        condition: Option<Condition>,
    },
}

/// The machine's answer to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The store's revision after the command.
    pub revision: u64,
    /// What the command did.
    pub outcome: Outcome,
}

/// What a command did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The key has its new value.
    Put {
        /// The revision at which the key was created: this one, if it was not there before.
        create_revision: u64,
        /// Writes to the key since it was created, this one included: 1 if it was not there before.
        version: u64,
    },
    /// The key is not there.
    Delete {
        /// Whether it was there before.
        deleted: bool,
    },
    /// The command's condition did not hold, and nothing was changed.
    Missed {
        /// The revision that last changed the key; `None` if it is not there.
        mod_revision: Option<u64>,
    },
    /// The command was invalid, and nothing was changed.
    Invalid {
        /// Why, for people.
        reason: String,
    },
}

/// The bytes are not a command, or not a response, that this version knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub(crate) &'static str);

impl Command {
    /// The key that the command is about.
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Put { key, .. } | Self::Delete { key, .. } => key,
        }
    }

    /// What must hold of the key for the command to take effect.
    pub fn condition(&self) -> Option<&Condition> {
        match self {
            Self::Put { condition, .. } | Self::Delete { condition, .. } => condition.as_ref(),
        }
    }

    /// The command as bytes.
    pub fn encode(&self) -> Bytes {
        let kind = match self {
            Self::Put { key, document, .. } => {
                proto::Kind::Put(proto::Put { key: key.clone(), value: document.bytes() })
            }
            Self::Delete { key, .. } => proto::Kind::Delete(proto::Delete { key: key.clone() }),
        };
        proto::Command { kind: Some(kind), condition: Condition::encoded(self.condition()) }.encode_to_vec().into()
    }

    /// The command in `bytes`. The document is a slice of `bytes` and is not checked again: it was a [`Document`] when
    /// it was encoded, and the result of a check could differ between replicas with different versions of the JSON parser.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let message = proto::Command::decode(bytes.clone()).map_err(|_| Malformed("not a command"))?;
        if message.encoded_len() != bytes.len() {
            return Err(Malformed("a command with parts that this version does not know"));
        }
        let condition = Condition::decoded(message.condition)?;
        match message.kind {
            Some(proto::Kind::Put(put)) => {
                Ok(Self::Put { key: put.key, document: Document::trusted(put.value), condition })
            }
            Some(proto::Kind::Delete(delete)) => Ok(Self::Delete { key: delete.key, condition }),
            None => Err(Malformed("an empty command")),
        }
    }
}

impl Condition {
    pub(crate) fn encoded(condition: Option<&Self>) -> Option<proto::Condition> {
        condition.map(|condition| proto::Condition { kind: Some(condition.into()) })
    }

    pub(crate) fn decoded(condition: Option<proto::Condition>) -> Result<Option<Self>, Malformed> {
        condition.map(|condition| condition.kind.map(Self::from).ok_or(Malformed("an empty condition"))).transpose()
    }
}

impl From<&Condition> for proto::ConditionKind {
    fn from(condition: &Condition) -> Self {
        let revisions = |revisions: &[u64]| proto::Revisions { revisions: revisions.to_vec() };
        match condition {
            Condition::Present => Self::Present(proto::Empty {}),
            Condition::Absent => Self::Absent(proto::Empty {}),
            Condition::ChangedAt(at) => Self::ChangedAt(revisions(at)),
            Condition::NotChangedAt(at) => Self::NotChangedAt(revisions(at)),
        }
    }
}

impl From<proto::ConditionKind> for Condition {
    fn from(condition: proto::ConditionKind) -> Self {
        match condition {
            proto::ConditionKind::Present(_) => Self::Present,
            proto::ConditionKind::Absent(_) => Self::Absent,
            proto::ConditionKind::ChangedAt(at) => Self::ChangedAt(at.revisions),
            proto::ConditionKind::NotChangedAt(at) => Self::NotChangedAt(at.revisions),
        }
    }
}

impl Response {
    pub(crate) fn invalid(revision: u64, reason: &str) -> Self {
        Self { revision, outcome: Outcome::Invalid { reason: reason.to_owned() } }
    }

    /// The response as bytes.
    pub fn encode(&self) -> Bytes {
        let outcome = match &self.outcome {
            Outcome::Put { create_revision, version } => {
                proto::Outcome::Put(proto::PutDone { create_revision: *create_revision, version: *version })
            }
            Outcome::Delete { deleted } => proto::Outcome::Delete(proto::DeleteDone { deleted: *deleted }),
            Outcome::Missed { mod_revision } => proto::Outcome::Missed(proto::Missed { mod_revision: *mod_revision }),
            Outcome::Invalid { reason } => proto::Outcome::Invalid(proto::Invalid { reason: reason.clone() }),
        };
        proto::Response { revision: self.revision, outcome: Some(outcome) }.encode_to_vec().into()
    }

    /// The response in `bytes`.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let message = proto::Response::decode(bytes.clone()).map_err(|_| Malformed("not a response"))?;
        let outcome = match message.outcome {
            Some(proto::Outcome::Put(put)) => {
                Outcome::Put { create_revision: put.create_revision, version: put.version }
            }
            Some(proto::Outcome::Delete(delete)) => Outcome::Delete { deleted: delete.deleted },
            Some(proto::Outcome::Missed(missed)) => Outcome::Missed { mod_revision: missed.mod_revision },
            Some(proto::Outcome::Invalid(invalid)) => Outcome::Invalid { reason: invalid.reason },
            None => return Err(Malformed("a response of a kind that this version does not know")),
        };
        Ok(Self { revision: message.revision, outcome })
    }
}

/// The messages. A tag that was ever released must never be used for anything else.
pub(crate) mod proto {
    use bytes::Bytes;

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Command {
        #[prost(oneof = "Kind", tags = "1, 2")]
        pub(crate) kind: Option<Kind>,
        #[prost(message, optional, tag = "3")]
        pub(crate) condition: Option<Condition>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(crate) enum Kind {
        #[prost(message, tag = "1")]
        Put(Put),
        #[prost(message, tag = "2")]
        Delete(Delete),
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Condition {
        #[prost(oneof = "ConditionKind", tags = "1, 2, 3, 4")]
        pub(crate) kind: Option<ConditionKind>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(crate) enum ConditionKind {
        #[prost(message, tag = "1")]
        Present(Empty),
        #[prost(message, tag = "2")]
        Absent(Empty),
        #[prost(message, tag = "3")]
        ChangedAt(Revisions),
        #[prost(message, tag = "4")]
        NotChangedAt(Revisions),
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Empty {}

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Revisions {
        #[prost(uint64, repeated, tag = "1")]
        pub(crate) revisions: Vec<u64>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Put {
        #[prost(bytes = "bytes", tag = "1")]
        pub(crate) key: Bytes,
        #[prost(bytes = "bytes", tag = "2")]
        pub(crate) value: Bytes,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Delete {
        #[prost(bytes = "bytes", tag = "1")]
        pub(crate) key: Bytes,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Response {
        #[prost(uint64, tag = "1")]
        pub(crate) revision: u64,
        #[prost(oneof = "Outcome", tags = "2, 3, 4, 5")]
        pub(crate) outcome: Option<Outcome>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(crate) enum Outcome {
        #[prost(message, tag = "2")]
        Put(PutDone),
        #[prost(message, tag = "3")]
        Delete(DeleteDone),
        #[prost(message, tag = "4")]
        Invalid(Invalid),
        #[prost(message, tag = "5")]
        Missed(Missed),
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct PutDone {
        #[prost(uint64, tag = "1")]
        pub(crate) create_revision: u64,
        #[prost(uint64, tag = "2")]
        pub(crate) version: u64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct DeleteDone {
        #[prost(bool, tag = "1")]
        pub(crate) deleted: bool,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Missed {
        #[prost(uint64, optional, tag = "1")]
        pub(crate) mod_revision: Option<u64>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Invalid {
        #[prost(string, tag = "1")]
        pub(crate) reason: String,
    }
}
