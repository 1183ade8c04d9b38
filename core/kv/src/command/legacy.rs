//! The encodings of a put and a delete before machine version [`V5_ONE_PUT_ENCODING`]. Old logs contain them, and a
//! node proposes them until all members are upgraded.
//!
//! | since version | command | response |
//! |---|---|---|
//! | 0 | [`CommandV0`]: a JSON document without a lease, or a delete | [`ResponseV0`], whose errors are texts |
//! | 1 | a transaction with one put: etcd's `Put` | a transaction's response |
//! | 2 | [`PutV2`]: any value, with a precondition or a new lease | as in the newest encoding |
//!
//! Every version also responds to a malformed command with a [`ResponseV0`].

use bytes::Bytes;
use prost::Message as _;

use super::proto::{self, PutV2, decode_condition};
use super::{KvCommand, KvOutcome, KvResponse, Malformed, PutCommand};
use crate::api::{PutRequest, Request, Response, TxnRequest};
use crate::{Document, KvError, V0_DOCUMENTS, V1_HISTORY, V2_QUOTAS, V5_ONE_PUT_ENCODING};

/// The first version that has an encoding for this put.
pub(super) fn put_version(put: &PutCommand) -> u32 {
    if put.is_plain_document() {
        V0_DOCUMENTS
    } else if !put.with_version && put.condition.is_none() && put.ttl_s == 0 {
        V1_HISTORY
    } else if put.with_version && !put.uses_previous() {
        V2_QUOTAS
    } else {
        V5_ONE_PUT_ENCODING
    }
}

/// `None` if the command has no older encoding.
pub(super) fn encode(command: &KvCommand) -> Option<Bytes> {
    let v0 = |kind, condition| Some(CommandV0 { kind: Some(kind), condition }.encode_to_vec().into());
    let put = match command {
        KvCommand::Put(put) => put,
        KvCommand::Delete { key, condition } => {
            return v0(KindV0::Delete(key.clone()), condition.clone().map(Into::into));
        }
        _ => return None,
    };
    let request = put.request.clone();
    let condition = put.condition.clone().map(Into::into);
    let kind = match (put_version(put), request) {
        (V0_DOCUMENTS, PutRequest { key, value, .. }) => return v0(KindV0::Put(PutV0 { key, value }), condition),
        (V1_HISTORY, put) => {
            proto::Kind::Txn(TxnRequest { success: vec![Request::Put(put).into()], ..Default::default() })
        }
        (V2_QUOTAS, PutRequest { key, value, lease, .. }) => {
            proto::Kind::PutV2(PutV2 { key, value, condition, lease, ttl_s: put.ttl_s })
        }
        _ => return None,
    };
    Some(proto::CommandMessage { kind: Some(kind) }.encode_to_vec().into())
}

/// Whether a replica of this version decodes the bytes as a [`CommandV0`], whose field numbers are below 4.
pub(crate) fn is_v0(version: u32, bytes: &Bytes) -> bool {
    version < V1_HISTORY || bytes.first().is_none_or(|tag| tag >> 3 < 4)
}

pub(crate) fn decode_v0(bytes: &Bytes) -> Result<KvCommand, Malformed> {
    let message = CommandV0::decode(bytes.clone()).map_err(|_| Malformed("not a command"))?;
    if message.encoded_len() != bytes.len() {
        return Err(Malformed("a command with parts that this version does not know"));
    }
    let condition = decode_condition(message.condition)?;
    Ok(match message.kind.ok_or(Malformed("an empty command"))? {
        KindV0::Put(put) => KvCommand::Put(PutCommand::document(put.key, Document::trusted(put.value), condition)),
        KindV0::Delete(key) => KvCommand::Delete { key, condition },
    })
}

/// Skips the fields of later versions without parsing them: the error text must be the one that old binaries return.
pub(super) fn decode_v1(bytes: Bytes) -> Result<proto::CommandMessage, prost::DecodeError> {
    CommandV1::decode(bytes).map(|message| proto::CommandMessage { kind: message.kind })
}

impl TryFrom<PutV2> for PutCommand {
    type Error = Malformed;

    fn try_from(PutV2 { key, value, condition, lease, ttl_s }: PutV2) -> Result<Self, Malformed> {
        let request = PutRequest { key, value, lease, ..PutRequest::default() };
        Ok(Self { request, condition: decode_condition(condition)?, ttl_s, is_document: false, with_version: true })
    }
}

/// Unwraps the outcome of a put that was proposed as a transaction.
pub(super) fn outcome_of(command: &KvCommand, outcome: KvOutcome) -> KvOutcome {
    let KvCommand::Put(_) = command else { return outcome };
    let KvOutcome::Txn(mut txn) = outcome else { return outcome };
    match txn.responses.pop().and_then(|op| op.response) {
        Some(Response::Put(put)) => KvOutcome::Put { create_revision: 0, version: 0, prev_kv: put.prev_kv },
        _ => KvOutcome::Txn(txn),
    }
}

/// The response to a [`CommandV0`].
pub(crate) fn encode_response(KvResponse { revision, outcome }: KvResponse) -> Bytes {
    let outcome = match outcome {
        Ok(KvOutcome::Put { create_revision, version, prev_kv }) => {
            OutcomeV0::Put(proto::PutOutcome { create_revision, version, prev_kv })
        }
        Ok(KvOutcome::ConditionFailed { mod_revision }) => OutcomeV0::Failed(proto::Failed { mod_revision }),
        Ok(other) => OutcomeV0::Delete(other == KvOutcome::Delete { deleted: true }),
        Err(KvError::EmptyKey | KvError::KeyTooLong) => return invalid(revision, "the key is empty or too long"),
        Err(error) => return invalid(revision, &error.to_string()),
    };
    ResponseV0 { revision, outcome: Some(outcome) }.encode_to_vec().into()
}

/// The response to a command that cannot be applied. `reason` is part of the machine's version.
pub(crate) fn invalid(revision: u64, reason: &str) -> Bytes {
    ResponseV0 { revision, outcome: Some(OutcomeV0::Invalid(reason.to_owned())) }.encode_to_vec().into()
}

pub(super) fn decode_response(bytes: &Bytes) -> Result<KvResponse, Malformed> {
    let (revision, outcome) = decode_response_v0(bytes)?;
    let error = |reason: String| [KvError::NoSpace, KvError::Corrupt].into_iter().find(|it| it.to_string() == reason);
    Ok(KvResponse { revision, outcome: outcome.map_err(|reason| error(reason).unwrap_or(KvError::InvalidCommand)) })
}

pub(crate) fn decode_response_v0(bytes: &Bytes) -> Result<(u64, Result<KvOutcome, String>), Malformed> {
    let message = ResponseV0::decode(bytes.clone()).map_err(|_| Malformed("not a response"))?;
    let outcome = match message.outcome.ok_or(Malformed("a response of a kind that this version does not know"))? {
        OutcomeV0::Put(put) => Ok(put.into()),
        OutcomeV0::Delete(deleted) => Ok(KvOutcome::Delete { deleted }),
        OutcomeV0::Failed(proto::Failed { mod_revision }) => Ok(KvOutcome::ConditionFailed { mod_revision }),
        OutcomeV0::Invalid(reason) => Err(reason),
    };
    Ok((message.revision, outcome))
}

#[derive(Clone, PartialEq, prost::Message)]
struct CommandV0 {
    #[prost(oneof = "KindV0", tags = "1, 2")]
    kind: Option<KindV0>,
    #[prost(message, optional, tag = "3")]
    condition: Option<proto::Condition>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum KindV0 {
    #[prost(message, tag = "1")]
    Put(PutV0),
    #[prost(message, tag = "2")]
    Delete(Bytes),
}

#[derive(Clone, PartialEq, prost::Message)]
struct PutV0 {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CommandV1 {
    #[prost(oneof = "proto::Kind", tags = "4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 16, 17")]
    kind: Option<proto::Kind>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResponseV0 {
    #[prost(uint64, tag = "1")]
    revision: u64,
    #[prost(oneof = "OutcomeV0", tags = "2, 3, 4, 5")]
    outcome: Option<OutcomeV0>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum OutcomeV0 {
    #[prost(message, tag = "2")]
    Put(proto::PutOutcome),
    #[prost(message, tag = "3")]
    Delete(bool),
    #[prost(message, tag = "4")]
    Invalid(String),
    #[prost(message, tag = "5")]
    Failed(proto::Failed),
}
