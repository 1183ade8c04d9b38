//! Idempotency keys, which make retries of a write safe. See [`IdempotentCommand`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate::{Bytes, Consistency, Reason};
use quorate_kv::auth::Caller;
use quorate_kv::{CachedResponse, IdempotentCommand, IdempotentResponse, KvOutcome, KvResponse};
use sha2::{Digest, Sha256};

use super::Service;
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
    /// Whether a handle has drawn the key, so that no other user can know it.
    is_random: bool,
    is_replayed: AtomicBool,
    is_cache_full: AtomicBool,
}

impl Idempotency {
    /// For a request without an idempotency key.
    pub(crate) const NONE: &Self = &Self(None);

    /// Two requests with the same `key` are identical if all their `parts` are.
    pub(crate) fn new<'a>(key: &[u8], parts: impl IntoIterator<Item = &'a [u8]>) -> Self {
        Self(Some(Arc::new(IdempotencyKey::new(key, hash(parts)))))
    }

    /// For a key that a handle has drawn for one write, so the fingerprint need not cover the request.
    pub(crate) fn random(key: &[u8], method: &str) -> Self {
        Self(Some(Arc::new(IdempotencyKey { is_random: true, ..IdempotencyKey::new(key, hash([method.as_bytes()])) })))
    }

    /// An id that all retries of the request share, and no other request has, from [`Service::idempotency_record_key`].
    pub(super) fn request_id(&self, record_key: Option<Bytes>) -> Option<u64> {
        let inner = self.0.as_ref()?;
        hash([&record_key?[..], &inner.fingerprint]).first_chunk().copied().map(u64::from_be_bytes)
    }

    pub(crate) fn has_key(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the write got the cached response of an earlier attempt.
    pub(crate) fn is_replayed(&self) -> bool {
        self.0.as_ref().is_some_and(|inner| inner.is_replayed.load(Ordering::Relaxed))
    }

    /// Whether the write was rejected because the cache has no room for its key.
    pub(crate) fn is_cache_full(&self) -> bool {
        self.0.as_ref().is_some_and(|inner| inner.is_cache_full.load(Ordering::Relaxed))
    }

    /// Wraps an encoded command for proposal, with the result of [`Service::idempotency_record_key`].
    pub(super) fn wrap(&self, write: Bytes, choice: i64, record_key: Option<Bytes>, caller: &Caller) -> Bytes {
        let (Some(inner), Some(key)) = (&self.0, record_key) else { return write };
        IdempotentCommand { key, fingerprint: inner.fingerprint_of(caller), choice, write }.into_command()
    }

    /// Extracts the response and the choice of the first attempt from the state machine's response.
    pub(super) fn unwrap_reply(&self, response: Bytes, choice: i64) -> Result<(Bytes, i64)> {
        let Some(inner) = &self.0 else { return Ok((response, choice)) };
        match IdempotentResponse::from_response(&response)? {
            IdempotentResponse::First(response) => Ok((response, choice)),
            IdempotentResponse::Reused(()) => Err(IdempotencyError::KeyReused.into()),
            IdempotentResponse::Full(()) => {
                inner.is_cache_full.store(true, Ordering::Relaxed);
                Err(Error::NotApplied(Reason::Overloaded))
            }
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

impl Service {
    /// The key of the request's idempotency record. If authentication was enabled or disabled since the first attempt,
    /// that attempt has its record in another scope than the caller's.
    pub(super) async fn idempotency_record_key(&self, idempotency: &Idempotency) -> Result<Option<Bytes>> {
        let Some(inner) = &idempotency.0 else { return Ok(None) };
        let key = inner.key_of(self.caller());
        let former_user = self.context.unverified_user();
        if inner.is_random || former_user == self.caller().name() {
            return Ok(Some(key));
        }
        // This node has applied the switch, and so the attempts before it.
        let former_key = scoped(&inner.key, former_user);
        let view = Box::pin(self.node.read(Consistency::Stale)).await?;
        if view.query(|state| IdempotentCommand::has_attempt(state, &former_key, &inner.fingerprint))? {
            return Ok(Some(former_key));
        }
        Ok(Some(key))
    }
}

impl IdempotencyKey {
    fn new(key: &[u8], fingerprint: Bytes) -> Self {
        Self {
            key: hash([key]),
            fingerprint,
            is_random: false,
            is_replayed: AtomicBool::new(false),
            is_cache_full: AtomicBool::new(false),
        }
    }

    /// A key that a client has chosen is scoped to its user. A random key is not, so that a retry finds its record
    /// although authentication was enabled or disabled meanwhile.
    fn key_of(&self, caller: &Caller) -> Bytes {
        if self.is_random { self.key.clone() } else { scoped(&self.key, caller.name()) }
    }

    /// No user may get the cached response of another.
    fn fingerprint_of(&self, caller: &Caller) -> Bytes {
        if self.is_random { scoped(&self.fingerprint, caller.name()) } else { self.fingerprint.clone() }
    }
}

fn scoped(id: &Bytes, user: Option<&str>) -> Bytes {
    user.map_or_else(|| id.clone(), |user| hash([id, user.as_bytes()]))
}

fn hash<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Bytes {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    Bytes::copy_from_slice(&hash.finalize()[..HASH_BYTES])
}
