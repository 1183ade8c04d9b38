//! Idempotency keys, which make retries of a write safe. See [`quorate_kv::IdempotentCommand`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate::{Bytes, Reason};
use quorate_kv::auth::Caller;
use quorate_kv::{CachedResponse, IdempotentResponse, KvOutcome, KvResponse};
use sha2::{Digest, Sha256};

use super::error::{Error, IdempotencyError, Result};

/// Hashes are truncated to this length.
const HASH_BYTES: usize = 16;

/// A request's idempotency key, if it has one. It covers one write to the store. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Idempotency(Option<Arc<IdempotencyKey>>);

#[derive(Debug)]
struct IdempotencyKey {
    key: Bytes,
    fingerprint: Bytes,
    is_replayed: AtomicBool,
}

impl Idempotency {
    /// For a request without an idempotency key.
    pub(crate) const NONE: &Self = &Self(None);

    /// Two requests with the same `key` are identical if all their `parts` are.
    pub(crate) fn new<'a>(key: &[u8], parts: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let key = hash([key]);
        let fingerprint = hash(parts);
        Self(Some(Arc::new(IdempotencyKey { key, fingerprint, is_replayed: AtomicBool::new(false) })))
    }

    /// An id that all retries of the request share, and no other request has.
    pub(super) fn request_id(&self, caller: &Caller) -> Option<u64> {
        let inner = self.0.as_ref()?;
        hash([&inner.key_of(caller)[..], &inner.fingerprint]).first_chunk().copied().map(u64::from_be_bytes)
    }

    /// The key of the request's idempotency record.
    pub(super) fn key(&self, caller: &Caller) -> Option<Bytes> {
        self.0.as_ref().map(|inner| inner.key_of(caller))
    }

    pub(crate) fn has_key(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the write got the cached response of an earlier attempt.
    pub(crate) fn is_replayed(&self) -> bool {
        self.0.as_ref().is_some_and(|inner| inner.is_replayed.load(Ordering::Relaxed))
    }

    /// Wraps an encoded command for proposal.
    pub(super) fn wrap(&self, write: Bytes, choice: i64, caller: &Caller) -> Bytes {
        let Some(inner) = &self.0 else { return write };
        let key = inner.key_of(caller);
        quorate_kv::IdempotentCommand { key, fingerprint: inner.fingerprint.clone(), choice, write }.into_command()
    }

    /// Extracts the response and the choice of the first attempt from the state machine's response.
    pub(super) fn unwrap_reply(&self, response: Bytes, choice: i64) -> Result<(Bytes, i64)> {
        let Some(inner) = &self.0 else { return Ok((response, choice)) };
        match IdempotentResponse::from_response(&response)? {
            IdempotentResponse::First(response) => Ok((response, choice)),
            IdempotentResponse::Reused(()) => Err(IdempotencyError::KeyReused.into()),
            IdempotentResponse::Full(()) => Err(Error::NotApplied(Reason::Overloaded)),
            IdempotentResponse::Repeated(CachedResponse { choice, answer: response, is_cut }) => {
                inner.is_replayed.store(true, Ordering::Relaxed);
                if !is_cut {
                    return Ok((response, choice));
                }
                let KvResponse { revision, outcome } = KvResponse::decode(&response)?;
                let succeeded = if let Ok(KvOutcome::Txn(txn)) = outcome { Some(txn.succeeded) } else { None };
                Err(IdempotencyError::ResponseDropped { revision, succeeded }.into())
            }
        }
    }
}

impl IdempotencyKey {
    /// Idempotency keys are scoped to the user.
    fn key_of(&self, caller: &Caller) -> Bytes {
        caller.name().map_or_else(|| self.key.clone(), |user| hash([&self.key, user.as_bytes()]))
    }
}

fn hash<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Bytes {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    Bytes::copy_from_slice(&hash.finalize()[..HASH_BYTES])
}
