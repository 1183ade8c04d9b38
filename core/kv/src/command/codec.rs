//! The protobuf encoding of commands and responses.
//!
//! A command is decoded strictly: an unknown field, or a form that is not canonical, makes all of it malformed. To
//! ignore a field such as a precondition would apply a different command. So a command must not be proposed before all
//! members have [its version](KvCommand::version): an older replica would reject it while the others apply it.

use bytes::Bytes;
use prost::Message as _;
use quorate_core::Work;

use super::{Condition, KvCommand, KvOutcome, KvResponse, Malformed, PutCommand, legacy};
use crate::{KvError, Retention, Settings, UNIFIED};

/// The texts of [`Malformed`] become responses, so they must be the same in every binary.
const UNKNOWN_PARTS: Malformed = Malformed("an action with parts that this version does not know");

impl KvCommand {
    /// The bytes to propose to a cluster that runs this machine version.
    pub fn encode_for(&self, version: u32) -> Bytes {
        (version < UNIFIED).then(|| legacy::encode(self)).flatten().unwrap_or_else(|| self.encode())
    }

    /// The command in the newest encoding. Only puts and deletes have older encodings.
    pub fn encode(&self) -> Bytes {
        let kind = match self.clone() {
            Self::Put(PutCommand { request, condition, ttl_s, is_document, with_version }) => {
                let condition = condition.map(proto::Condition::from);
                proto::Kind::Put(proto::Put { request, condition, ttl_s, is_document, with_version })
            }
            Self::Delete { key, condition } => {
                proto::Kind::Delete(proto::Delete { key, condition: condition.map(proto::Condition::from) })
            }
            Self::Txn(txn) => proto::Kind::Txn(txn),
            Self::Compact { revision } => proto::Kind::Compact(revision),
            Self::LeaseGrant { id, ttl_s } => proto::Kind::LeaseGrant(proto::Grant { id, ttl_s }),
            Self::LeaseRenew { ids } => proto::Kind::LeaseRenew(proto::Numbers { all: ids }),
            Self::LeaseRevoke { id } => proto::Kind::LeaseRevoke(id),
            Self::Init { cluster } => proto::Kind::Init(proto::Init { cluster }),
            Self::SetRetention(Retention { seconds, bytes }) => proto::Kind::SetRetention(proto::Pair(seconds, bytes)),
            Self::SetLimits(Settings { quota_bytes, txn_ops_max, work_max }) => {
                let work_max = (work_max != Settings::WORK_MAX).then_some(proto::Pair(work_max.rows, work_max.bytes));
                proto::Kind::SetLimits(proto::Limits { quota_bytes, txn_ops_max, work_max })
            }
            Self::SetMembers(registry) => proto::Kind::SetMembers(registry),
            Self::RecordBackup(backup) => proto::Kind::RecordBackup(backup),
            Self::AddUsage { bytes } => proto::Kind::AddUsage(bytes),
            Self::SetVolumeSize { bytes } => proto::Kind::SetVolumeSize(bytes),
        };
        proto::Command { kind: Some(kind) }.encode_to_vec().into()
    }

    /// Decodes a command of any machine version. Keys and values are slices of `bytes`.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        Self::decode_in(u32::MAX, bytes)
    }

    /// Decodes a command exactly as a replica of this machine version does.
    pub(crate) fn decode_in(version: u32, bytes: &Bytes) -> Result<Self, Malformed> {
        if legacy::is_v0(version, bytes) {
            return legacy::decode_v0(bytes);
        }
        let decode = if version < UNIFIED { legacy::decode_v1 } else { proto::Command::decode };
        let message = decode(bytes.clone()).map_err(|_| Malformed("not an action"))?;
        if message.encoded_len() != bytes.len() {
            return Err(UNKNOWN_PARTS);
        }
        let command = match message.kind.ok_or(Malformed("an empty action"))? {
            proto::Kind::Put(proto::Put { request, condition, ttl_s, is_document, with_version }) => {
                let condition = decode_condition(condition)?;
                Self::Put(PutCommand { request, condition, ttl_s, is_document, with_version })
            }
            proto::Kind::PutV2(put) => Self::Put(put.try_into()?),
            proto::Kind::Delete(proto::Delete { key, condition }) => {
                Self::Delete { key, condition: decode_condition(condition)? }
            }
            proto::Kind::Txn(txn) => Self::Txn(txn),
            proto::Kind::Compact(revision) => Self::Compact { revision },
            proto::Kind::LeaseGrant(proto::Grant { id, ttl_s }) => Self::LeaseGrant { id, ttl_s },
            proto::Kind::LeaseRenew(ids) => Self::LeaseRenew { ids: ids.all },
            proto::Kind::LeaseRevoke(id) => Self::LeaseRevoke { id },
            proto::Kind::Init(proto::Init { cluster }) => Self::Init { cluster },
            proto::Kind::SetRetention(proto::Pair(seconds, bytes)) => Self::SetRetention(Retention { seconds, bytes }),
            proto::Kind::SetLimits(proto::Limits { quota_bytes, txn_ops_max, work_max }) => {
                let work_max = work_max.map(|proto::Pair(rows, bytes)| Work { rows, bytes });
                // The default is never sent, and earlier versions reject the field.
                if work_max == Some(Settings::WORK_MAX) {
                    return Err(UNKNOWN_PARTS);
                }
                let settings = Settings::new(quota_bytes, txn_ops_max);
                Self::SetLimits(settings.with_work_max(work_max.unwrap_or(Settings::WORK_MAX)))
            }
            proto::Kind::SetMembers(registry) => Self::SetMembers(registry),
            proto::Kind::RecordBackup(backup) => Self::RecordBackup(backup),
            proto::Kind::AddUsage(bytes) => Self::AddUsage { bytes },
            proto::Kind::SetVolumeSize(bytes) => Self::SetVolumeSize { bytes },
        };
        if command.version() > version { Err(UNKNOWN_PARTS) } else { Ok(command) }
    }
}

impl KvResponse {
    /// The response in the newest encoding.
    pub fn encode(self) -> Bytes {
        let outcome = match self.outcome {
            Ok(KvOutcome::Empty) => proto::Outcome::Empty(()),
            Ok(KvOutcome::Put { create_revision, version, prev_kv }) => {
                proto::Outcome::Put(proto::PutOutcome { create_revision, version, prev_kv })
            }
            Ok(KvOutcome::Delete { deleted }) => proto::Outcome::Delete(deleted),
            Ok(KvOutcome::ConditionFailed { mod_revision }) => proto::Outcome::Failed(proto::Failed { mod_revision }),
            Ok(KvOutcome::Txn(txn)) => proto::Outcome::Txn(txn),
            Ok(KvOutcome::ResponseTooLarge { succeeded }) => proto::Outcome::ResponseTooLarge(succeeded),
            Ok(KvOutcome::Ttls(all)) => proto::Outcome::Ttls(proto::Numbers { all }),
            Err(error) => proto::Outcome::Error(error.code()),
        };
        proto::Response { revision: self.revision, outcome: Some(outcome) }.encode_to_vec().into()
    }

    /// Decodes a response of any machine version.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let message = proto::Response::decode(bytes.clone()).map_err(|_| Malformed("not a response"))?;
        let outcome = match message.outcome {
            None => return legacy::decode_response(bytes),
            Some(proto::Outcome::Empty(())) => Ok(KvOutcome::Empty),
            Some(proto::Outcome::Put(put)) => Ok(put.into()),
            Some(proto::Outcome::Delete(deleted)) => Ok(KvOutcome::Delete { deleted }),
            Some(proto::Outcome::Failed(failed)) => {
                Ok(KvOutcome::ConditionFailed { mod_revision: failed.mod_revision })
            }
            Some(proto::Outcome::Txn(txn)) => Ok(KvOutcome::Txn(txn)),
            Some(proto::Outcome::ResponseTooLarge(succeeded)) => Ok(KvOutcome::ResponseTooLarge { succeeded }),
            Some(proto::Outcome::Ttls(ttls)) => Ok(KvOutcome::Ttls(ttls.all)),
            Some(proto::Outcome::Error(code)) => Err(KvError::from_code(code).ok_or(Malformed("an unknown error"))?),
        };
        Ok(Self { revision: message.revision, outcome })
    }

    /// Decodes the response to `command`, with the same outcome for every encoding of a valid command.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode_for(command: &KvCommand, bytes: &Bytes) -> Result<Self, Malformed> {
        let Self { revision, outcome } = Self::decode(bytes)?;
        Ok(Self { revision, outcome: outcome.map(|outcome| legacy::outcome_of(command, outcome)) })
    }
}

impl From<proto::PutOutcome> for KvOutcome {
    fn from(proto::PutOutcome { create_revision, version, prev_kv }: proto::PutOutcome) -> Self {
        Self::Put { create_revision, version, prev_kv }
    }
}

impl From<Condition> for proto::Condition {
    fn from(condition: Condition) -> Self {
        let kind = match condition {
            Condition::Present => proto::Test::Present(()),
            Condition::Absent => proto::Test::Absent(()),
            Condition::ChangedAt(all) => proto::Test::ChangedAt(proto::Revisions { all }),
            Condition::NotChangedAt(all) => proto::Test::NotChangedAt(proto::Revisions { all }),
        };
        Self { test: Some(kind) }
    }
}

pub(super) fn decode_condition(condition: Option<proto::Condition>) -> Result<Option<Condition>, Malformed> {
    let Some(condition) = condition else { return Ok(None) };
    Ok(Some(match condition.test.ok_or(Malformed("an empty condition"))? {
        proto::Test::Present(()) => Condition::Present,
        proto::Test::Absent(()) => Condition::Absent,
        proto::Test::ChangedAt(at) => Condition::ChangedAt(at.all),
        proto::Test::NotChangedAt(at) => Condition::NotChangedAt(at.all),
    }))
}

/// The messages. A released tag is never reused.
///
/// Other modules have these tags: [`legacy`] 1 to 3 of a command and 2 to 5 of a response;
/// [`idempotency`](crate::idempotency) 15 of a command and 16 to 19 of a response; [`auth`](crate::auth) 20 and 21 of
/// both. prost encodes a scalar with the type `message` as a message that has it in field 1.
pub(super) mod proto {
    use bytes::Bytes;

    use crate::api::{KeyValue, PutRequest, TxnRequest, TxnResponse};

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Command {
        #[prost(oneof = "Kind", tags = "4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 16, 17, 18, 19")]
        pub(crate) kind: Option<Kind>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(crate) enum Kind {
        #[prost(message, tag = "4")]
        Init(Init),
        #[prost(message, tag = "5")]
        Txn(TxnRequest),
        #[prost(message, tag = "6")]
        Compact(i64),
        #[prost(message, tag = "7")]
        LeaseGrant(Grant),
        #[prost(message, tag = "8")]
        LeaseRenew(Numbers),
        #[prost(message, tag = "9")]
        LeaseRevoke(i64),
        /// Seconds and bytes.
        #[prost(message, tag = "10")]
        SetRetention(Pair),
        #[prost(message, tag = "11")]
        SetLimits(Limits),
        #[prost(message, tag = "12")]
        SetMembers(crate::MemberRegistry),
        #[prost(message, tag = "13")]
        RecordBackup(crate::LastBackup),
        #[prost(message, tag = "14")]
        PutV2(super::legacy::PutV2),
        #[prost(uint64, tag = "16")]
        AddUsage(u64),
        #[prost(uint64, tag = "17")]
        SetVolumeSize(u64),
        #[prost(message, tag = "18")]
        Put(Put),
        #[prost(message, tag = "19")]
        Delete(Delete),
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Put {
        #[prost(message, required, tag = "1")]
        pub(crate) request: PutRequest,
        #[prost(message, optional, tag = "2")]
        pub(crate) condition: Option<Condition>,
        #[prost(int64, tag = "3")]
        pub(crate) ttl_s: i64,
        #[prost(bool, tag = "4")]
        pub(crate) is_document: bool,
        #[prost(bool, tag = "5")]
        pub(crate) with_version: bool,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Delete {
        #[prost(bytes = "bytes", tag = "1")]
        pub(crate) key: Bytes,
        #[prost(message, optional, tag = "2")]
        pub(crate) condition: Option<Condition>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Condition {
        #[prost(oneof = "Test", tags = "1, 2, 3, 4")]
        pub(crate) test: Option<Test>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(crate) enum Test {
        #[prost(message, tag = "1")]
        Present(()),
        #[prost(message, tag = "2")]
        Absent(()),
        #[prost(message, tag = "3")]
        ChangedAt(Revisions),
        #[prost(message, tag = "4")]
        NotChangedAt(Revisions),
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Revisions {
        #[prost(uint64, repeated, tag = "1")]
        pub(crate) all: Vec<u64>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Numbers {
        #[prost(int64, repeated, tag = "1")]
        pub(crate) all: Vec<i64>,
    }

    #[derive(Clone, Copy, PartialEq, prost::Message)]
    pub(crate) struct Pair(#[prost(uint64, tag = "1")] pub(crate) u64, #[prost(uint64, tag = "2")] pub(crate) u64);

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Init {
        #[prost(fixed64, tag = "1")]
        pub(crate) cluster: u64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Grant {
        #[prost(int64, tag = "1")]
        pub(crate) id: i64,
        #[prost(int64, tag = "2")]
        pub(crate) ttl_s: i64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Limits {
        #[prost(uint64, tag = "1")]
        pub(crate) quota_bytes: u64,
        #[prost(uint32, tag = "2")]
        pub(crate) txn_ops_max: u32,
        /// Rows and bytes.
        #[prost(message, optional, tag = "3")]
        pub(crate) work_max: Option<Pair>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Response {
        #[prost(uint64, tag = "1")]
        pub(crate) revision: u64,
        #[prost(oneof = "Outcome", tags = "6, 7, 8, 9, 14, 15, 22, 23")]
        pub(crate) outcome: Option<Outcome>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(crate) enum Outcome {
        #[prost(message, tag = "6")]
        Empty(()),
        #[prost(message, tag = "7")]
        Txn(TxnResponse),
        #[prost(message, tag = "8")]
        Ttls(Numbers),
        #[prost(uint32, tag = "9")]
        Error(u32),
        #[prost(message, tag = "14")]
        Put(PutOutcome),
        #[prost(message, tag = "15")]
        Failed(Failed),
        #[prost(bool, tag = "22")]
        ResponseTooLarge(bool),
        #[prost(bool, tag = "23")]
        Delete(bool),
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct PutOutcome {
        #[prost(uint64, tag = "1")]
        pub(crate) create_revision: u64,
        #[prost(uint64, tag = "2")]
        pub(crate) version: u64,
        #[prost(message, optional, tag = "3")]
        pub(crate) prev_kv: Option<KeyValue>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Failed {
        #[prost(uint64, optional, tag = "1")]
        pub(crate) mod_revision: Option<u64>,
    }
}
