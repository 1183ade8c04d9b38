//! The protobuf encoding of commands and responses.
//!
//! A command is decoded strictly: an unknown field, or a form that is not canonical, makes all of it malformed. To
//! ignore a field such as a precondition would apply a different command. So a command must not be proposed before all
//! members have [its version](KvCommand::version): an older replica would reject it while the others apply it.

use bytes::Bytes;
use prost::Message as _;
use quorate_core::Work;

use super::proto::{self, decode_condition};
use super::{KvCommand, KvOutcome, KvResponse, Malformed, PutCommand, legacy};
use crate::{KvError, Retention, Settings, V5_ONE_PUT_ENCODING};

/// The texts of [`Malformed`] become responses, so they must be the same in every binary.
const UNKNOWN_PARTS: Malformed = Malformed("an action with parts that this version does not know");

impl KvCommand {
    /// The bytes to propose to a cluster that runs this machine version.
    pub fn encode_for(&self, version: u32) -> Bytes {
        (version < V5_ONE_PUT_ENCODING).then(|| legacy::encode(self)).flatten().unwrap_or_else(|| self.encode())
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
            Self::ChangeRetention(change) => proto::Kind::ChangeRetention(change),
            Self::ChangeLimits(change) => proto::Kind::ChangeLimits(change),
            Self::RecordFlags(flags) => proto::Kind::RecordFlags(flags),
            Self::SetMembers(registry) => proto::Kind::SetMembers(registry),
            Self::RecordBackup(backup) => proto::Kind::RecordBackup(backup),
            Self::AddUsage { bytes } => proto::Kind::AddUsage(bytes),
            Self::SetVolumeSize { bytes } => proto::Kind::SetVolumeSize(bytes),
            Self::CompleteCutover => proto::Kind::CompleteCutover(()),
        };
        proto::CommandMessage { kind: Some(kind) }.encode_to_vec().into()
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
        let decode = if version < V5_ONE_PUT_ENCODING { legacy::decode_v1 } else { proto::CommandMessage::decode };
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
            proto::Kind::ChangeRetention(change) => Self::ChangeRetention(change),
            proto::Kind::ChangeLimits(change) => Self::ChangeLimits(change),
            proto::Kind::RecordFlags(flags) => Self::RecordFlags(flags),
            proto::Kind::SetMembers(registry) => Self::SetMembers(registry),
            proto::Kind::RecordBackup(backup) => Self::RecordBackup(backup),
            proto::Kind::AddUsage(bytes) => Self::AddUsage { bytes },
            proto::Kind::SetVolumeSize(bytes) => Self::SetVolumeSize { bytes },
            proto::Kind::CompleteCutover(()) => Self::CompleteCutover,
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
