//! Caches verified tokens and passwords by hash, so requests skip argon2 and a token stays valid while it is used.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Runtime, lock};
use quorate_core::probe;
use quorate_kv::auth::Caller;
use rand::Rng;
use sha2::{Digest, Sha256};

use crate::tuning::LOGIN;

type SessionKey = [u8; 32];

pub(super) struct SessionCache {
    /// A session expires after this long without use.
    idle_max: Duration,
    salt: OnceLock<u64>,
    all: Mutex<BTreeMap<SessionKey, AuthSession>>,
}

struct AuthSession {
    caller: Arc<Caller>,
    last_used: Moment,
    /// When it expires even if it is in use.
    deadline: Option<Moment>,
}

impl AuthSession {
    fn is_valid(&self, now: Moment, idle_max: Duration) -> bool {
        now < self.last_used + idle_max && self.deadline.is_none_or(|deadline| now < deadline)
    }
}

impl SessionCache {
    pub(super) fn new(idle_max: Duration) -> Self {
        Self { idle_max, salt: OnceLock::new(), all: Mutex::default() }
    }

    /// The cache key for a token, or for a name and a password.
    pub(super) fn key(&self, parts: &[&str]) -> SessionKey {
        let mut hash =
            Sha256::new_with_prefix(self.salt.get_or_init(|| Runtime::thread_rng().next_u64()).to_le_bytes());
        for part in parts {
            hash.update((part.len() as u64).to_le_bytes());
            hash.update(part);
        }
        hash.finalize().into()
    }

    /// Refreshes the session.
    pub(super) fn find(&self, key: &SessionKey) -> Option<Arc<Caller>> {
        let now = Moment::now();
        let mut all = lock(&self.all);
        let session = all.get_mut(key).filter(|session| session.is_valid(now, self.idle_max))?;
        session.last_used = now;
        Some(session.caller.clone())
    }

    /// Adds a session that lasts while it is used, and for at most `lifetime`.
    ///
    /// When the cache is full, the user with the most sessions loses the older half, so no user can evict others.
    pub(super) fn add(&self, key: SessionKey, caller: Arc<Caller>, lifetime: Option<Duration>) {
        let now = Moment::now();
        let mut all = lock(&self.all);
        if LOGIN.sessions_max.is_reached_by(all.len()) {
            all.retain(|_, session| session.is_valid(now, self.idle_max));
        }
        if LOGIN.sessions_max.is_reached_by(all.len()) {
            probe!("auth: a full cache evicts sessions that have not expired");
            let mut by_user: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for (key, session) in all.iter() {
                by_user.entry(session.caller.name()).or_default().push((session.last_used, *key));
            }
            let mut most = by_user.into_values().max_by_key(Vec::len).unwrap_or_default();
            most.sort_unstable();
            for (_, key) in most.iter().take(most.len().div_ceil(2)) {
                all.remove(key);
            }
        }
        all.insert(key, AuthSession { caller, last_used: now, deadline: lifetime.map(|lifetime| now + lifetime) });
    }
}
