//! Rate limit for password guessing. There is no lockout: each failure delays one address briefly.
//!
//! A password check waits in two FIFO queues: that of its name at its address, and before it is hashed, that of its
//! address. Only failures pause a queue. A wrong password that is tried again is not a new guess, so it delays nothing
//! but its own rejection.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Runtime};
use quorate_kv::auth::NAME_BYTES_MAX;

use crate::service::ServiceError;
use crate::service::origin::network_of;
use crate::sync::{Mutex, lock};
use crate::tuning::LOGIN;

/// The delay after the first failure that is not free. It doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
/// An attempt that has waited this long is rejected if failures have paused its queue.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The length of each queue.
const WAITERS_MAX: usize = 10_000;

/// A salted hash of a name, a password, and the stored hash that the password is checked against.
pub(super) type GuessKey = [u8; 32];

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct LoginThrottle {
    /// How many passwords of one address may be hashed at a time.
    hashes_max: u32,
    state: Arc<Mutex<ThrottleState>>,
}

#[derive(Default)]
struct ThrottleState {
    entries: BTreeMap<ThrottleKey, ThrottleEntry>,
    /// How many entries the last eviction has left. They do not count towards the next one: otherwise a full queue
    /// would let each new name erase the failures of all others.
    retained: usize,
    last_ticket: u64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum ThrottleKey {
    Address(Option<IpAddr>),
    Name(Option<IpAddr>, Vec<u8>),
    /// A password that is known to be wrong. Nothing queues here.
    WrongPassword(Option<IpAddr>, GuessKey),
}

struct ThrottleEntry {
    failures: u32,
    /// The end of the backoff.
    open_at: Moment,
    /// The permits that are held.
    running: u32,
    /// The waiters by ticket. Each has a sender that wakes it, unless it is awake.
    waiting: BTreeMap<u64, Option<oneshot::Sender<()>>>,
}

/// Another attempt with a password that is known to be wrong.
pub(super) struct RepeatedFailure {
    pub(super) reject_at: Moment,
    /// Whether it has started a backoff. Attempts during that backoff count as the same failure.
    pub(super) is_counted: bool,
}

impl LoginThrottle {
    pub(super) fn new(hashes_max: u32) -> Self {
        Self { hashes_max, state: Arc::default() }
    }

    /// Whether an attempt could start without waiting.
    pub(super) fn is_free(&self, address: Option<IpAddr>, name: &str) -> bool {
        let entries = &lock(&self.state).entries;
        let is_free = |entry: &ThrottleEntry| entry.is_idle() && entry.open_at <= Moment::now();
        entries.is_empty() || entries.get(&ThrottleKey::name(address, name)).is_none_or(is_free)
    }

    /// Waits until this name may be tried from this address.
    pub(super) async fn start(&self, address: Option<IpAddr>, name: &str) -> Result<LoginAttempt, ServiceError> {
        let mut by_name = self.acquire(ThrottleKey::name(address, name)).await?;
        // A cached password is accepted at once, so any wait tells the client that its guess is wrong.
        by_name.counts_as_failure = true;
        Ok(LoginAttempt { address: address.map(network_of), by_name, by_address: None })
    }

    async fn acquire(&self, key: ThrottleKey) -> Result<LoginPermit, ServiceError> {
        let mut permit = self.enqueue(key)?;
        let mut deadline = Moment::now() + WAIT_TIMEOUT;
        while let Some(Blocked { woken, retry_at, is_paused }) = permit.try_acquire() {
            if Moment::now() >= deadline {
                if is_paused {
                    return Err(ServiceError::TooManyLogins);
                }
                deadline = Moment::now() + WAIT_TIMEOUT;
            }
            let _ = Runtime::timeout_at(retry_at.unwrap_or(deadline), woken).await;
        }
        Ok(permit)
    }

    fn enqueue(&self, key: ThrottleKey) -> Result<LoginPermit, ServiceError> {
        let mut state = lock(&self.state);
        state.last_ticket += 1;
        let ticket = state.last_ticket;
        let entry = state.entry(key.clone());
        if entry.waiting.len() >= WAITERS_MAX {
            return Err(ServiceError::TooManyLogins);
        }
        entry.waiting.insert(ticket, None);
        Ok(LoginPermit { throttle: self.clone(), key, ticket, is_held: false, counts_as_failure: false })
    }

    /// Checks run concurrently only while the failure of one could not have delayed another.
    fn running_max(&self, key: &ThrottleKey, failures: u32) -> u32 {
        match key {
            ThrottleKey::Address(_) => {
                self.hashes_max.min(LOGIN.free_failures_per_ip.get().saturating_sub(failures) + 1)
            }
            // The next attempt probably has the same password, and then needs no hash.
            ThrottleKey::Name(..) | ThrottleKey::WrongPassword(..) => 1,
        }
    }
}

impl ThrottleState {
    /// Finds or creates an entry.
    fn entry(&mut self, key: ThrottleKey) -> &mut ThrottleEntry {
        let now = Moment::now();
        self.retained = self.retained.min(self.entries.len());
        let added = self.entries.len() - self.retained;
        if !self.entries.contains_key(&key) && LOGIN.throttle_entries_max.is_reached_by(added) {
            // The entries of addresses stay: one address can create many others.
            let is_remembered = |entry: &ThrottleEntry| now < entry.open_at + LOGIN.failure_ttl.get();
            self.entries.retain(|key, entry| {
                !entry.is_idle() || (matches!(key, ThrottleKey::Address(_)) && is_remembered(entry))
            });
            self.retained = self.entries.len();
        }
        let new = ThrottleEntry { failures: 0, open_at: now, running: 0, waiting: BTreeMap::new() };
        let entry = self.entries.entry(key).or_insert(new);
        if LOGIN.failure_ttl.record(now >= entry.open_at + LOGIN.failure_ttl.get()) {
            entry.failures = 0;
        }
        entry
    }
}

impl ThrottleKey {
    fn name(address: Option<IpAddr>, name: &str) -> Self {
        Self::Name(address.map(network_of), name.bytes().take(NAME_BYTES_MAX).collect())
    }

    fn backoff(&self, failures: u32) -> Duration {
        let free = match self {
            Self::Address(_) => LOGIN.free_failures_per_ip,
            Self::Name(..) | Self::WrongPassword(..) => LOGIN.free_failures_per_name,
        };
        if !free.is_exceeded_by(failures) {
            return Duration::ZERO;
        }
        let doublings = failures - free.get() - 1;
        LOGIN.backoff_max.limit(BACKOFF_MIN * (1 << doublings.min(8)))
    }
}

impl ThrottleEntry {
    fn is_idle(&self) -> bool {
        self.running == 0 && self.waiting.is_empty()
    }

    fn count_failure(&mut self, key: &ThrottleKey) {
        self.failures = self.failures.saturating_add(1);
        self.open_at = Moment::now() + key.backoff(self.failures);
    }

    /// Dropping the sender wakes the first waiter.
    fn take_first_sender(&mut self) -> Option<oneshot::Sender<()>> {
        self.waiting.first_entry()?.get_mut().take()
    }
}

/// One check of a password. If it is dropped, it counts as a failure of its name, so disconnecting does not help.
pub(super) struct LoginAttempt {
    address: Option<IpAddr>,
    by_name: LoginPermit,
    by_address: Option<LoginPermit>,
}

impl LoginAttempt {
    /// `Some` if this guess has failed before.
    pub(super) fn repeats(&self, guess: GuessKey) -> Option<RepeatedFailure> {
        let key = ThrottleKey::WrongPassword(self.address, guess);
        let mut state = lock(&self.by_name.throttle.state);
        if !state.entries.contains_key(&key) {
            return None;
        }
        let entry = state.entry(key.clone());
        let is_counted = entry.open_at <= Moment::now();
        if is_counted {
            entry.count_failure(&key);
        }
        Some(RepeatedFailure { reject_at: entry.open_at, is_counted })
    }

    /// Must be called before the password is hashed.
    pub(super) async fn acquire_address(&mut self) -> Result<(), ServiceError> {
        self.by_address = Some(self.by_name.throttle.acquire(ThrottleKey::Address(self.address)).await?);
        Ok(())
    }

    /// Ends an attempt that was not a new wrong guess.
    pub(super) fn release(mut self) {
        self.by_name.counts_as_failure = false;
    }

    /// Ends an attempt whose hash did not match.
    pub(super) fn fail(mut self, guess: GuessKey) {
        let key = ThrottleKey::WrongPassword(self.address, guess);
        lock(&self.by_name.throttle.state).entry(key.clone()).count_failure(&key);
        if let Some(by_address) = &mut self.by_address {
            by_address.counts_as_failure = true;
        }
    }
}

/// A position in the queue of one entry, and then the permit.
struct LoginPermit {
    throttle: LoginThrottle,
    key: ThrottleKey,
    ticket: u64,
    is_held: bool,
    counts_as_failure: bool,
}

/// What a permit waits for.
struct Blocked {
    woken: oneshot::Receiver<()>,
    /// The end of the backoff, for the first in the queue.
    retry_at: Option<Moment>,
    /// Whether a backoff delays the waiters before this one.
    is_paused: bool,
}

impl LoginPermit {
    /// `None` if the permit is now held.
    fn try_acquire(&mut self) -> Option<Blocked> {
        let mut state = lock(&self.throttle.state);
        let entry = state.entries.get_mut(&self.key).expect("an entry with waiters is not evicted");
        let is_first = entry.waiting.keys().next() == Some(&self.ticket);
        let is_open = entry.open_at <= Moment::now();
        if is_first && is_open && entry.running < self.throttle.running_max(&self.key, entry.failures) {
            entry.waiting.remove(&self.ticket);
            entry.running += 1;
            self.is_held = true;
            let next = entry.take_first_sender();
            drop(state);
            drop(next);
            return None;
        }
        let (sender, woken) = oneshot::channel();
        entry.waiting.insert(self.ticket, Some(sender));
        let retry_at = (is_first && !is_open).then_some(entry.open_at);
        Some(Blocked { woken, retry_at, is_paused: !is_first && !is_open })
    }
}

impl Drop for LoginPermit {
    fn drop(&mut self) {
        let mut state = lock(&self.throttle.state);
        let Some(entry) = state.entries.get_mut(&self.key) else { return };
        entry.waiting.remove(&self.ticket);
        entry.running -= u32::from(self.is_held);
        if self.counts_as_failure {
            entry.count_failure(&self.key);
        }
        let next = entry.take_first_sender();
        if entry.is_idle() && entry.failures == 0 {
            state.entries.remove(&self.key);
        }
        drop(state);
        drop(next);
    }
}

#[cfg(test)]
crate::sync::without_shuttle!(
    mod tests {
        use futures_util::FutureExt;
        use futures_util::future::join_all;
        use tokio::time::sleep;

        use super::*;

        const ADDRESS: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1)));

        /// The delay before a password for `name` may be hashed from 10.0.0.`host`. The attempt then fails.
        async fn guess(throttle: &LoginThrottle, host: u8, name: &str) -> u128 {
            let started = Moment::now();
            let mut attempt = throttle.start(Some([10, 0, 0, host].into()), name).await.expect("nobody else waits");
            attempt.acquire_address().await.expect("nobody else waits");
            attempt.fail([0; 32]);
            started.elapsed().as_millis()
        }

        /// Concurrent attempts for different names. Returns when each hash of 100 ms began; `None` if rejected.
        async fn burst(count: usize, is_correct: bool) -> Vec<Option<u128>> {
            let throttle = LoginThrottle::new(2);
            let started = Moment::now();
            let check = async |name: usize| {
                let mut attempt = throttle.start(ADDRESS, &name.to_string()).await.ok()?;
                attempt.acquire_address().await.ok()?;
                let began_ms = started.elapsed().as_millis();
                sleep(Duration::from_millis(100)).await;
                if is_correct {
                    attempt.release();
                } else {
                    attempt.fail([0; 32]);
                }
                Some(began_ms)
            };
            join_all((0..count).map(check)).await
        }

        #[tokio::test(start_paused = true)]
        async fn failed_logins_back_off_per_address_and_expire() {
            let throttle = LoginThrottle::new(2);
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
            sleep(LOGIN.failure_ttl.get() + LOGIN.backoff_max.get()).await;
            assert_eq!((guess(&throttle, 1, "root").await, guess(&throttle, 1, "root").await), (0, 0));
        }

        #[tokio::test(start_paused = true)]
        async fn correct_passwords_are_hashed_in_order_however_long_they_wait() {
            let in_pairs = (0..2_000).map(|number| Some(number / 2 * 100));
            assert_eq!(burst(2_000, true).await, Vec::from_iter(in_pairs));
        }

        #[tokio::test(start_paused = true)]
        async fn concurrent_guesses_get_no_more_free_failures_and_time_out() {
            let began_ms = burst(100, false).await;
            assert_eq!(began_ms[20..25], [1_000, 1_350, 1_950, 3_050, 5_150].map(Some));
            assert_eq!(began_ms.iter().flatten().count(), 52);
        }

        #[tokio::test(start_paused = true)]
        async fn a_repeated_wrong_password_delays_only_its_own_rejection() {
            let throttle = LoginThrottle::new(2);
            guess(&throttle, 1, "ann").await;
            let repeat = |guess| {
                let attempt = throttle.start(ADDRESS, "ann").now_or_never().expect("no wait").expect("no queue");
                let repeated = attempt.repeats(guess);
                attempt.release();
                repeated.map(|it| (it.reject_at.saturating_duration_since(Moment::now()).as_millis(), it.is_counted))
            };
            assert_eq!([[0; 32]; 3].map(repeat), [(0, true), (250, true), (250, false)].map(Some));
            assert_eq!(repeat([1; 32]), None);
            assert!(throttle.is_free(ADDRESS, "ann"));
        }

        #[tokio::test(start_paused = true)]
        async fn a_disconnect_leaves_the_queue_and_counts_only_against_the_name() {
            let throttle = LoginThrottle::new(1);
            let mut first = throttle.start(ADDRESS, "ann").await.expect("no queue");
            first.acquire_address().await.expect("no queue");
            assert!((0..=WAITERS_MAX).all(|_| throttle.start(ADDRESS, "ann").now_or_never().is_none()));
            for _ in 0..3 {
                let mut attempt = throttle.start(ADDRESS, "bob").await.expect("no queue");
                assert!(attempt.acquire_address().now_or_never().is_none());
            }
            first.release();
            assert!(!throttle.is_free(ADDRESS, "bob"));
            assert_eq!(lock(&throttle.state).entries.len(), 1);
        }

        #[tokio::test(start_paused = true)]
        async fn waiting_names_do_not_let_a_new_name_erase_a_backoff() {
            let throttle = LoginThrottle::new(1);
            let enqueue = |number: usize| throttle.enqueue(ThrottleKey::name(ADDRESS, &number.to_string()));
            let _waiters = Vec::from_iter((0..=LOGIN.throttle_entries_max.get()).map(enqueue));
            for _ in 0..3 {
                guess(&throttle, 1, "ann").await;
                drop(enqueue(usize::MAX));
            }
            assert!(!throttle.is_free(ADDRESS, "ann"));
        }

        #[tokio::test(start_paused = true)]
        async fn a_full_queue_rejects() {
            let throttle = LoginThrottle::new(1);
            let key = ThrottleKey::name(ADDRESS, "ann");
            let _waiters = Vec::from_iter((0..WAITERS_MAX).map(|_| throttle.enqueue(key.clone())));
            assert!(matches!(throttle.start(ADDRESS, "ann").await, Err(ServiceError::TooManyLogins)));
        }
    }
);
