//! Writes that a client may send again: the first copy is applied, and the others get its answer.
//!
//! The client names its write by a key. The store keeps a receipt under that key, in the same `apply` as the write: so no crash and no other node
//! can see one without the other. `receipts.rs` has the rows, and says how long they stay.

mod records;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{StateMut, StateRef};

pub(crate) use self::records::BOUNDS;
use self::records::{Bounds, Records};
use crate::api::TxnResponse;
use crate::{KvError, KvOutcome, KvResponse, Malformed};

/// The first byte of its encoding: field 15, which no command or action has.
const TAG: u8 = 15 << 3 | 2;
/// The first bytes of [`IdempotentResponse::First`]: field 16.
const FIRST_TAG: [u8; 2] = [0x82, 0x01];

/// A write with the name that its client gave it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct IdempotentCommand {
    /// The name. It is stored twice, so it should be short: a hash, for example.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The same for all copies of a request, and another one for another request.
    #[prost(bytes = "bytes", tag = "2")]
    pub fingerprint: Bytes,
    /// What the proposer chose at random and the answer does not tell, such as the id of a new lease. A repeat gets that of the first copy.
    #[prost(int64, tag = "3")]
    pub choice: i64,
    /// An encoded [`KvCommand`](crate::KvCommand).
    #[prost(bytes = "bytes", tag = "4")]
    pub write: Bytes,
}

/// The machine's answer to a [`IdempotentCommand`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum IdempotentResponse {
    /// The write was carried out now, and this is its answer.
    #[prost(bytes = "bytes", tag = "16")]
    First(Bytes),
    /// It was carried out before. Nothing was changed now.
    #[prost(message, tag = "17")]
    Repeated(CachedResponse),
    /// The key is that of another request. Nothing was changed.
    #[prost(message, tag = "18")]
    Reused(()),
    /// There is no room for a receipt, in all or in the share of its user, and none is old enough to go. Nothing was changed.
    #[prost(message, tag = "19")]
    Full(()),
}

/// What the store remembers of the first copy.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CachedResponse {
    /// Its [choice](IdempotentCommand::choice).
    #[prost(int64, tag = "1")]
    pub choice: i64,
    /// Its answer.
    #[prost(bytes = "bytes", tag = "2")]
    pub answer: Bytes,
    /// Whether the answer was too large. Then it has only the revision, and whether a transaction has succeeded.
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
    /// The first version of the machine that knows it.
    pub const VERSION: u32 = crate::QUOTAS;

    /// Whether these bytes are one, if they are anything.
    pub(crate) fn matches(bytes: &Bytes) -> bool {
        bytes.first() == Some(&TAG)
    }

    /// The bytes to propose.
    pub fn into_command(self) -> Bytes {
        CommandMessage { command: Some(self) }.encode_to_vec().into()
    }

    /// The reverse. As with a command, a part that this version does not know makes it malformed.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn from_command(bytes: &Bytes) -> Result<Self, Malformed> {
        let message = CommandMessage::decode(bytes.clone()).ok().filter(|message| message.encoded_len() == bytes.len());
        message.and_then(|message| message.command).ok_or(Malformed("not a named write that this version knows"))
    }

    /// Whether the store may have a receipt under this [key](Self::key).
    pub fn has_record(state: &(impl StateRef + ?Sized), key: &[u8]) -> bool {
        records::read_record(state, key).is_some()
    }

    /// Has `carry_out` apply the write, unless it has a receipt. A new receipt counts against the share of `user`.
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

    /// `None` for a refusal that an operator can end, by a limit, an alarm or an upgrade: the same request must be possible afterwards.
    fn to_cache(&self, response: &Bytes, bytes_max: usize) -> Option<CachedResponse> {
        let whole = CachedResponse { choice: self.choice, answer: response.clone(), is_cut: false };
        let KvResponse { revision, outcome } = KvResponse::decode(response).ok()?;
        let cut = |succeeded| KvOutcome::Txn(TxnResponse { succeeded, ..Default::default() });
        let short = match outcome {
            Err(KvError::NoSpace | KvError::Corrupt | KvError::TooMuchWork | KvError::InvalidCommand) => return None,
            // Earlier programs make the whole answer, and must keep the same.
            Ok(KvOutcome::ResponseTooLarge { succeeded }) => cut(succeeded),
            _ if response.len() <= bytes_max => return Some(whole),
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
    /// The reply as bytes.
    pub fn into_response(self) -> Bytes {
        ResponseMessage { response: Some(self) }.encode_to_vec().into()
    }

    /// The reverse.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn from_response(bytes: &Bytes) -> Result<Self, Malformed> {
        let response = ResponseMessage::decode(bytes.clone()).ok().and_then(|message| message.response);
        response.ok_or(Malformed("not a reply to a named write"))
    }
}
