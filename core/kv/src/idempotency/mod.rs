//! Idempotency keys: the first attempt of a write is applied, and retries get its cached response.
//!
//! The store writes an idempotency record under the client's key atomically with the write, so no crash and no replica
//! can expose one without the other. [`records`] has the rows and their limits.

mod records;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{StateMut, StateRef};

use self::records::{Bounds, Records};
pub(crate) use self::records::{ROWS, bounds, newest_time};
use crate::api::TxnResponse;
use crate::tuning::APPLY;
use crate::{KvError, KvOutcome, KvResponse, Malformed};

/// The first byte of an idempotent command: field 15, which no other command has.
const TAG: u8 = 15 << 3 | 2;
/// The first bytes of [`IdempotentResponse::First`]: field 16.
const FIRST_TAG: [u8; 2] = [0x82, 0x01];

/// A write with an idempotency key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct IdempotentCommand {
    /// The idempotency key. It is stored twice, so it should be short, such as a hash.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Equal for all attempts of a request, and different for another request.
    #[prost(bytes = "bytes", tag = "2")]
    pub fingerprint: Bytes,
    /// A random choice that the response omits, such as a new lease's id. A retry gets that of the first attempt.
    #[prost(int64, tag = "3")]
    pub choice: i64,
    /// An encoded [`KvCommand`](crate::KvCommand).
    #[prost(bytes = "bytes", tag = "4")]
    pub write: Bytes,
}

/// The response to an [`IdempotentCommand`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum IdempotentResponse {
    /// The write was applied now, with this response.
    #[prost(bytes = "bytes", tag = "16")]
    First(Bytes),
    /// The write was applied earlier. Nothing was changed now.
    #[prost(message, tag = "17")]
    Repeated(CachedResponse),
    /// The key belongs to another request. Nothing was changed.
    #[prost(message, tag = "18")]
    Reused(()),
    /// The records, or the user's share of them, are full, and none is old enough to evict. Nothing was changed.
    #[prost(message, tag = "19")]
    Full(()),
}

/// The cached result of the first attempt.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CachedResponse {
    /// The [choice](IdempotentCommand::choice) of the first attempt.
    #[prost(int64, tag = "1")]
    pub choice: i64,
    /// The encoded response.
    #[prost(bytes = "bytes", tag = "2")]
    pub answer: Bytes,
    /// Whether the response was too large and was truncated to the revision and a transaction's `succeeded`.
    #[prost(bool, tag = "3")]
    pub is_cut: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CommandMessage {
    #[prost(message, optional, tag = "15")]
    command: Option<IdempotentCommand>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResponseMessage {
    #[prost(oneof = "IdempotentResponse", tags = "16, 17, 18, 19")]
    response: Option<IdempotentResponse>,
}

impl IdempotentCommand {
    /// The machine version that added idempotency keys.
    pub const VERSION: u32 = crate::V2_QUOTAS;

    /// Whether the bytes start like an idempotent command.
    pub(crate) fn matches(bytes: &Bytes) -> bool {
        bytes.first() == Some(&TAG)
    }

    /// The bytes to propose.
    pub fn into_command(self) -> Bytes {
        CommandMessage { command: Some(self) }.encode_to_vec().into()
    }

    /// The inverse of [`into_command`](Self::into_command). An unknown field makes the command malformed.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn from_command(bytes: &Bytes) -> Result<Self, Malformed> {
        let message = CommandMessage::decode(bytes.clone()).ok().filter(|message| message.encoded_len() == bytes.len());
        message.and_then(|message| message.command).ok_or(Malformed("not a named write that this version knows"))
    }

    /// Whether the store may have a record under this [key](Self::key).
    pub fn has_record(state: &(impl StateRef + ?Sized), key: &[u8]) -> bool {
        records::read_record(state, key).is_some()
    }

    /// Whether the store may have a record of an attempt with this [key](Self::key) and
    /// [fingerprint](Self::fingerprint).
    pub fn has_attempt(state: &(impl StateRef + ?Sized), key: &[u8], fingerprint: &[u8]) -> bool {
        records::read_record(state, key).is_some_and(|record| record.fingerprint == fingerprint)
    }

    /// Calls `execute` with the write, unless its key has a record. A new record counts against the share of `user`.
    pub(crate) fn apply(
        self,
        bounds: &Bounds,
        now: Duration,
        user: Option<&str>,
        state: &mut dyn StateMut,
        execute: impl FnOnce(&Bytes, &mut dyn StateMut) -> Bytes,
    ) -> IdempotentResponse {
        match records::find(bounds, state, now, &self.key) {
            Some(first) if first.fingerprint == self.fingerprint => return IdempotentResponse::Repeated(first.cached),
            Some(_) => return IdempotentResponse::Reused(()),
            None => {}
        }
        let mut records = Records::swept(bounds, state, now);
        let Some(response_bytes_max) = records.capacity(bounds, state, user) else {
            return IdempotentResponse::Full(());
        };
        let response = execute(&self.write, state);
        if let Some(cached) = self.to_cache(&response, response_bytes_max) {
            records.add(state, now, user, &self.key, self.fingerprint, cached);
        }
        IdempotentResponse::First(response)
    }

    /// `None` for an error that an operator can resolve (a limit, an alarm, an upgrade): a retry must then be applied.
    fn to_cache(&self, response: &Bytes, bytes_max: usize) -> Option<CachedResponse> {
        let whole = CachedResponse { choice: self.choice, answer: response.clone(), is_cut: false };
        let KvResponse { revision, outcome } = KvResponse::decode(response).ok()?;
        let cut = |succeeded| KvOutcome::Txn(TxnResponse { succeeded, ..Default::default() });
        let fits = !APPLY.idempotency_short_response_bytes.is_exceeded_by(response.len())
            || !APPLY.idempotency_response_bytes_max.record(response.len() > bytes_max);
        let short = match outcome {
            Err(KvError::NoSpace | KvError::Corrupt | KvError::TooMuchWork | KvError::InvalidCommand) => return None,
            // Older binaries build the whole response, and must cache the same bytes.
            Ok(KvOutcome::ResponseTooLarge { succeeded }) => cut(succeeded),
            _ if fits => return Some(whole),
            Ok(KvOutcome::Txn(txn)) => cut(txn.succeeded),
            _ => KvOutcome::Empty,
        };
        Some(CachedResponse { answer: KvResponse { revision, outcome: Ok(short) }.encode(), is_cut: true, ..whole })
    }
}

impl KvResponse {
    /// Decodes what the machine returned for any entry. `None` unless it applied a [`KvCommand`](crate::KvCommand) for
    /// that entry: a cached response does not count.
    pub fn of_applied(bytes: &Bytes) -> Option<Self> {
        match bytes.starts_with(&FIRST_TAG).then(|| IdempotentResponse::from_response(bytes)) {
            Some(Ok(IdempotentResponse::First(inner))) => Self::decode(&inner).ok(),
            _ => Self::decode(bytes).ok(),
        }
    }
}

impl IdempotentResponse {
    /// Encodes the response.
    pub fn into_response(self) -> Bytes {
        ResponseMessage { response: Some(self) }.encode_to_vec().into()
    }

    /// The inverse of [`into_response`](Self::into_response).
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn from_response(bytes: &Bytes) -> Result<Self, Malformed> {
        let response = ResponseMessage::decode(bytes.clone()).ok().and_then(|message| message.response);
        response.ok_or(Malformed("not a response to an idempotent command"))
    }
}
