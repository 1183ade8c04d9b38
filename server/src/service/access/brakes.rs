//! Slows down those who guess passwords. Nobody is locked out: a brake holds one address, and only for a moment after each failure.
//!
//! There is one for each name at an address, and one for the address. Each lets one attempt through at a time. An attempt counts as failed unless
//! it is excused, so it does not help to hang up.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Platform};
use quorate_kv::access::NAME_BYTES_MAX;

use crate::origin::network_of;
use crate::service::Denial;

/// So many failures cost no time: for one name, and for all names at an address.
const FREE_FOR_NAME: u32 = 2;
const FREE_FOR_ADDRESS: u32 = 20;
/// The pause after the next failure. It doubles with each further one.
const PAUSE_FIRST: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Failures are forgotten after so long without one.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// An attempt is refused if it has waited so long, or if so many wait already.
const WAITS_MAX: Duration = Duration::from_secs(5);
const WAITING_MAX: usize = 1024;
const LOOKS_EVERY: Duration = Duration::from_millis(10);
const BRAKES_MAX: usize = 10_000;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    address: Option<IpAddr>,
    name: Option<Vec<u8>>,
}

struct Brake<P: Platform> {
    failures: u32,
    opens: Moment<P>,
    is_taken: bool,
    /// The attempts that have it, or wait for it.
    attempts: usize,
}

/// See the [module](self).
pub(super) struct Brakes<P: Platform>(Mutex<BTreeMap<Key, Brake<P>>>);

impl<P: Platform> Default for Brakes<P> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<P: Platform> Brakes<P> {
    /// Whether an attempt would not have to wait.
    pub(super) fn is_free(&self, address: Option<IpAddr>, name: &str) -> bool {
        let all = self.lock();
        all.is_empty() || all.get(&Key::of(address, name)).is_none_or(Brake::is_free)
    }

    /// Waits until this name may be tried from this address.
    pub(super) async fn begin(&self, address: Option<IpAddr>, name: &str) -> Result<Attempt<'_, P>, Denial> {
        Ok(Attempt { of_name: self.take(Key::of(address, name)).await?, of_address: None })
    }

    async fn take(&self, key: Key) -> Result<Place<'_, P>, Denial> {
        let (mut place, begun) = (self.join(key)?, Moment::<P>::now());
        while !place.try_take() {
            if begun.elapsed() > WAITS_MAX {
                return Err(Denial::TooManyLogins);
            }
            P::Runtime::sleep(LOOKS_EVERY).await;
        }
        Ok(place)
    }

    fn join(&self, key: Key) -> Result<Place<'_, P>, Denial> {
        let (now, mut all) = (Moment::<P>::now(), self.lock());
        if all.len() >= BRAKES_MAX {
            // Those of names go first: one address can make many.
            all.retain(|key, brake| brake.attempts > 0 || (key.name.is_none() && now < brake.opens + FORGOTTEN_AFTER));
        }
        let brake = all.entry(key.clone()).or_insert(Brake { failures: 0, opens: now, is_taken: false, attempts: 0 });
        if brake.attempts >= WAITING_MAX {
            return Err(Denial::TooManyLogins);
        }
        brake.attempts += 1;
        if now >= brake.opens + FORGOTTEN_AFTER {
            brake.failures = 0;
        }
        Ok(Place { brakes: self, key, has_it: false, is_excused: false })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, Brake<P>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Key {
    fn of(address: Option<IpAddr>, name: &str) -> Self {
        Self { address: address.map(network_of), name: Some(name.bytes().take(NAME_BYTES_MAX).collect()) }
    }

    fn pause(&self, failures: u32) -> Duration {
        let free = if self.name.is_some() { FREE_FOR_NAME } else { FREE_FOR_ADDRESS };
        failures.checked_sub(free + 1).map_or(Duration::ZERO, |more| (PAUSE_FIRST * (1 << more.min(8))).min(PAUSE_MAX))
    }
}

impl<P: Platform> Brake<P> {
    fn is_free(&self) -> bool {
        !self.is_taken && self.opens <= Moment::<P>::now()
    }
}

/// One check of a password.
pub(super) struct Attempt<'a, P: Platform> {
    of_name: Place<'a, P>,
    of_address: Option<Place<'a, P>>,
}

impl<P: Platform> Attempt<'_, P> {
    /// Before the password is hashed.
    pub(super) async fn take_turn_of_address(&mut self) -> Result<(), Denial> {
        let Place { brakes, key, .. } = &self.of_name;
        self.of_address = Some(brakes.take(Key { address: key.address, name: None }).await?);
        Ok(())
    }

    /// It was no wrong guess.
    pub(super) fn excuse(mut self) {
        self.of_address.iter_mut().chain([&mut self.of_name]).for_each(|place| place.is_excused = true);
    }

    /// Returns a little after the brakes have opened again. So a client that repeats a wrong password lets the others at its address go first.
    pub(super) async fn fail(self) {
        let (brakes, places) = (self.of_name.brakes, self.of_address.iter().chain([&self.of_name]));
        let keys: Vec<_> = places.map(|place| place.key.clone()).collect();
        drop(self);
        let opens = keys.iter().filter_map(|key| Some(brakes.lock().get(key)?.opens)).max();
        if let Some(opens) = opens.filter(|opens| *opens > Moment::<P>::now()) {
            P::Runtime::sleep_until(opens + LOOKS_EVERY * 2).await;
        }
    }
}

/// An attempt at one brake.
struct Place<'a, P: Platform> {
    brakes: &'a Brakes<P>,
    key: Key,
    has_it: bool,
    is_excused: bool,
}

impl<P: Platform> Place<'_, P> {
    fn try_take(&mut self) -> bool {
        if let Some(brake) = self.brakes.lock().get_mut(&self.key).filter(|brake| brake.is_free()) {
            (brake.is_taken, self.has_it) = (true, true);
        }
        self.has_it
    }
}

impl<P: Platform> Drop for Place<'_, P> {
    fn drop(&mut self) {
        let mut all = self.brakes.lock();
        let Some(brake) = all.get_mut(&self.key) else { return };
        brake.attempts -= 1;
        brake.is_taken &= !self.has_it;
        if self.has_it && !self.is_excused {
            brake.failures = brake.failures.saturating_add(1);
            brake.opens = Moment::<P>::now() + self.key.pause(brake.failures);
        }
        if brake.attempts == 0 && brake.failures == 0 {
            all.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate::inside::tokio::TokioPlatform;

    use super::*;

    /// How long it takes until a name may be hashed at 10.0.0.`host`. The attempt fails: its client hangs up.
    async fn guess(brakes: &Brakes<TokioPlatform>, host: u8, name: &str) -> u128 {
        let begun = tokio::time::Instant::now();
        let mut attempt = brakes.begin(Some([10, 0, 0, host].into()), name).await.expect("nobody else waits");
        attempt.take_turn_of_address().await.expect("nobody else waits");
        begun.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn guesses_get_slower_only_at_their_address_and_only_for_a_time() {
        let (brakes, mut waits_ms) = (Brakes::default(), Vec::new());
        for _ in 0..8 {
            waits_ms.push(guess(&brakes, 1, "root").await);
        }
        assert_eq!(waits_ms, [0, 0, 0, 250, 500, 1000, 2000, 2000]);
        assert_eq!((guess(&brakes, 2, "root").await, guess(&brakes, 1, "ann").await), (0, 0));
        for name in 0..=FREE_FOR_ADDRESS {
            assert_eq!(guess(&brakes, 3, &name.to_string()).await, 0);
        }
        assert_eq!(guess(&brakes, 3, "one more").await, 250);
        tokio::time::sleep(FORGOTTEN_AFTER + PAUSE_MAX).await;
        assert_eq!((guess(&brakes, 1, "root").await, guess(&brakes, 1, "root").await), (0, 0));
    }
}
