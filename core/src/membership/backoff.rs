//! Slows down a node that keeps losing its disk: each of its replacements costs a snapshot transfer.

use std::collections::BTreeMap;
use std::time::Duration;

/// The wait after the second replacement of a name. It doubles with each further one.
const WAIT_MIN: Duration = Duration::from_secs(2);
const WAIT_MAX: Duration = Duration::from_secs(5 * 60);
/// A replacement that has lasted this long has succeeded.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60 * 60);

/// The recent replacements that one leader has admitted. Times are on its own clock.
#[derive(Debug, Default)]
pub struct ReplacementBackoff(BTreeMap<String, Replacements>);

#[derive(Debug)]
struct Replacements {
    last: Duration,
    wait: Duration,
}

impl ReplacementBackoff {
    /// How much longer the next replacement of this name must wait.
    pub fn remaining(&self, name: &str, now: Duration) -> Duration {
        self.0.get(name).map_or(Duration::ZERO, |known| (known.last + known.wait).saturating_sub(now))
    }

    /// Records that a replacement was admitted.
    pub fn record(&mut self, name: &str, now: Duration) {
        self.0.retain(|_, known| now < known.last + FORGOTTEN_AFTER);
        let wait = self.0.get(name).map_or(Duration::ZERO, |known| (2 * known.wait).clamp(WAIT_MIN, WAIT_MAX));
        self.0.insert(name.to_owned(), Replacements { last: now, wait });
    }
}

#[test]
fn the_wait_doubles_up_to_a_limit_and_ends_after_an_hour() {
    let mut backoff = ReplacementBackoff::default();
    let mut wait_after = |seconds| {
        backoff.record("n1", Duration::from_secs(seconds));
        assert_eq!(backoff.remaining("n2", Duration::ZERO), Duration::ZERO);
        backoff.remaining("n1", Duration::from_secs(seconds)).as_secs()
    };
    let waits: Vec<_> = (0..11).map(|round| wait_after(300 * round)).collect();
    assert_eq!(waits, [0, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
    assert_eq!(wait_after(3_000 + 3_600), 0);
}
