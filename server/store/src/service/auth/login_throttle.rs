//! Rate limit for logins, against password guessing. There is no lockout: each failure delays one address briefly.
//!
//! One throttle applies per name and address, and one per address. Each admits one attempt at a time. An attempt counts
//! as failed unless it is marked successful, so disconnecting does not help.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Runtime};
use quorate_kv::auth::NAME_BYTES_MAX;

use crate::service::ServiceError;
use crate::service::origin::network_of;
use crate::sync::{Mutex, lock};
use crate::tuning::LOGIN;

/// The delay after the first failure that is not free. It doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
/// An attempt is rejected after waiting this long, or if this many are already waiting.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);
const WAITERS_MAX: usize = 1024;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ThrottleKey {
    address: Option<IpAddr>,
    name: Option<Vec<u8>>,
}

struct ThrottleEntry {
    failures: u32,
    open_at: Moment,
    is_held: bool,
    /// The attempts that hold this entry or wait for it.
    attempts: usize,
}

pub(super) struct LoginThrottle(Mutex<BTreeMap<ThrottleKey, ThrottleEntry>>);

impl LoginThrottle {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Whether an attempt could start without waiting.
    pub(super) fn is_free(&self, address: Option<IpAddr>, name: &str) -> bool {
        let all = lock(&self.0);
        all.is_empty() || all.get(&ThrottleKey::of(address, name)).is_none_or(ThrottleEntry::is_free)
    }

    /// Waits until this name may be tried from this address.
    pub(super) async fn start(&self, address: Option<IpAddr>, name: &str) -> Result<LoginAttempt<'_>, ServiceError> {
        Ok(LoginAttempt { by_name: self.acquire(ThrottleKey::of(address, name)).await?, by_address: None })
    }

    async fn acquire(&self, key: ThrottleKey) -> Result<LoginPermit<'_>, ServiceError> {
        let mut permit = self.enqueue(key)?;
        let started = Moment::now();
        while !permit.try_acquire() {
            if started.elapsed() > WAIT_TIMEOUT {
                return Err(ServiceError::TooManyLogins);
            }
            Runtime::sleep(POLL_INTERVAL).await;
        }
        Ok(permit)
    }

    fn enqueue(&self, key: ThrottleKey) -> Result<LoginPermit<'_>, ServiceError> {
        let now = Moment::now();
        let mut all = lock(&self.0);
        let failure_ttl = LOGIN.failure_ttl.get();
        if LOGIN.throttle_entries_max.is_reached_by(all.len()) {
            // Evict the entries of names first: one address can create many.
            all.retain(|key, entry| entry.attempts > 0 || (key.name.is_none() && now < entry.open_at + failure_ttl));
        }
        let entry =
            all.entry(key.clone()).or_insert(ThrottleEntry { failures: 0, open_at: now, is_held: false, attempts: 0 });
        if entry.attempts >= WAITERS_MAX {
            return Err(ServiceError::TooManyLogins);
        }
        entry.attempts += 1;
        if LOGIN.failure_ttl.record(now >= entry.open_at + failure_ttl) {
            entry.failures = 0;
        }
        Ok(LoginPermit { throttle: self, key, is_held: false, has_succeeded: false })
    }
}

impl ThrottleKey {
    fn of(address: Option<IpAddr>, name: &str) -> Self {
        Self { address: address.map(network_of), name: Some(name.bytes().take(NAME_BYTES_MAX).collect()) }
    }

    fn backoff(&self, failures: u32) -> Duration {
        let free = if self.name.is_some() { LOGIN.free_failures_per_name } else { LOGIN.free_failures_per_ip };
        if !free.is_exceeded_by(failures) {
            return Duration::ZERO;
        }
        let doublings = failures - free.get() - 1;
        LOGIN.backoff_max.limit(BACKOFF_MIN * (1 << doublings.min(8)))
    }
}

impl ThrottleEntry {
    fn is_free(&self) -> bool {
        !self.is_held && self.open_at <= Moment::now()
    }
}

/// One check of a password.
pub(super) struct LoginAttempt<'a> {
    by_name: LoginPermit<'a>,
    by_address: Option<LoginPermit<'a>>,
}

impl LoginAttempt<'_> {
    /// Must be called before the password is hashed.
    pub(super) async fn acquire_address(&mut self) -> Result<(), ServiceError> {
        let LoginPermit { throttle, key, .. } = &self.by_name;
        self.by_address = Some(throttle.acquire(ThrottleKey { address: key.address, name: None }).await?);
        Ok(())
    }

    /// Marks the attempt as not a wrong guess.
    pub(super) fn succeed(mut self) {
        for permit in self.by_address.iter_mut().chain([&mut self.by_name]) {
            permit.has_succeeded = true;
        }
    }

    /// Returns shortly after the backoff ends, so other clients at the address get ahead of one that keeps failing.
    pub(super) async fn fail(self) {
        let throttle = self.by_name.throttle;
        let permits = self.by_address.iter().chain([&self.by_name]);
        let keys: Vec<_> = permits.map(|permit| permit.key.clone()).collect();
        drop(self);
        let open_at = keys.iter().filter_map(|key| Some(lock(&throttle.0).get(key)?.open_at)).max();
        if let Some(open_at) = open_at.filter(|open_at| *open_at > Moment::now()) {
            Runtime::sleep_until(open_at + POLL_INTERVAL * 2).await;
        }
    }
}

/// An attempt's claim on one throttle entry.
struct LoginPermit<'a> {
    throttle: &'a LoginThrottle,
    key: ThrottleKey,
    is_held: bool,
    has_succeeded: bool,
}

impl LoginPermit<'_> {
    fn try_acquire(&mut self) -> bool {
        if let Some(entry) = lock(&self.throttle.0).get_mut(&self.key).filter(|entry| entry.is_free()) {
            entry.is_held = true;
            self.is_held = true;
        }
        self.is_held
    }
}

impl Drop for LoginPermit<'_> {
    fn drop(&mut self) {
        let mut all = lock(&self.throttle.0);
        let Some(entry) = all.get_mut(&self.key) else { return };
        entry.attempts -= 1;
        entry.is_held &= !self.is_held;
        if self.is_held && !self.has_succeeded {
            entry.failures = entry.failures.saturating_add(1);
            entry.open_at = Moment::now() + self.key.backoff(entry.failures);
        }
        if entry.attempts == 0 && entry.failures == 0 {
            all.remove(&self.key);
        }
    }
}

#[cfg(test)]
crate::sync::without_shuttle!(
    mod tests {

        use super::*;

        /// The delay before a password for `name` may be hashed from 10.0.0.`host`. The attempt then fails.
        async fn guess(throttle: &LoginThrottle, host: u8, name: &str) -> u128 {
            let started = tokio::time::Instant::now();
            let mut attempt = throttle.start(Some([10, 0, 0, host].into()), name).await.expect("nobody else waits");
            attempt.acquire_address().await.expect("nobody else waits");
            started.elapsed().as_millis()
        }

        #[tokio::test(start_paused = true)]
        async fn failed_logins_back_off_per_address_and_expire() {
            let throttle = LoginThrottle::new();
            let mut waits_ms = Vec::new();
            for _ in 0..8 {
                waits_ms.push(guess(&throttle, 1, "root").await);
            }
            assert_eq!(waits_ms, [0, 0, 0, 250, 500, 1000, 2000, 2000]);
            assert_eq!((guess(&throttle, 2, "root").await, guess(&throttle, 1, "ann").await), (0, 0));
            for name in 0..=LOGIN.free_failures_per_ip.get() {
                assert_eq!(guess(&throttle, 3, &name.to_string()).await, 0);
            }
            assert_eq!(guess(&throttle, 3, "one more").await, 250);
            tokio::time::sleep(LOGIN.failure_ttl.get() + LOGIN.backoff_max.get()).await;
            assert_eq!((guess(&throttle, 1, "root").await, guess(&throttle, 1, "root").await), (0, 0));
        }
    }
);
