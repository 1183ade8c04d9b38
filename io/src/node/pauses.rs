//! Detects that the process gets no CPU time: its timers then fire late. To its peers that looks like a slow network.

use std::ops::Add;
use std::sync::Mutex;
use std::time::Duration;

use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::sync::lock;

const REMEMBERED_FOR: Duration = Duration::from_secs(10);
/// Pauses recur while two of at least this length have ended within [`RECURS_WITHIN`].
const LONG_PAUSE: Duration = Duration::from_millis(250);
const RECURS_WITHIN: Duration = Duration::from_secs(5);

/// The recent delays of a timer.
#[derive(Default)]
pub(crate) struct PauseMeter(Mutex<Pauses<Moment>>);

impl PauseMeter {
    /// Sleeps, and records how much longer that took.
    pub(crate) async fn sleep(&self, duration: Duration) {
        let due = Moment::now() + duration;
        Runtime::sleep(duration).await;
        let now = Moment::now();
        lock(&self.0).record(Pause { length: now.saturating_duration_since(due), ended_at: now });
    }

    pub(crate) fn longest(&self) -> Duration {
        lock(&self.0).longest(Moment::now())
    }

    /// The length of this process's pauses if they recur, otherwise zero. One pause says nothing about the next.
    pub(crate) fn recurring(&self) -> Duration {
        lock(&self.0).recurring(Moment::now())
    }
}

/// `I` is an instant.
#[derive(Clone, Copy)]
struct Pause<I> {
    length: Duration,
    ended_at: I,
}

struct Pauses<I> {
    longest: Option<Pause<I>>,
    /// The last two long pauses.
    last: Option<Pause<I>>,
    previous: Option<Pause<I>>,
}

impl<I> Default for Pauses<I> {
    fn default() -> Self {
        Self { longest: None, last: None, previous: None }
    }
}

impl<I: Copy + Ord + Add<Duration, Output = I>> Pauses<I> {
    fn record(&mut self, pause: Pause<I>) {
        if pause.length >= self.longest(pause.ended_at) {
            self.longest = Some(pause);
        }
        if pause.length >= LONG_PAUSE {
            self.previous = self.last.replace(pause);
        }
    }

    fn longest(&self, now: I) -> Duration {
        let recent = self.longest.filter(|pause| now <= pause.ended_at + REMEMBERED_FOR);
        recent.map_or(Duration::ZERO, |pause| pause.length)
    }

    fn recurring(&self, now: I) -> Duration {
        let previous = self.previous.filter(|pause| now <= pause.ended_at + RECURS_WITHIN);
        let Some((previous, last)) = previous.zip(self.last) else { return Duration::ZERO };
        previous.length.min(last.length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_pauses_in_quick_succession_recur() {
        let ms = Duration::from_millis;
        let mut pauses = Pauses::default();
        let mut recurring_after = |length, ended_at| {
            pauses.record(Pause { length: ms(length), ended_at: ms(ended_at) });
            pauses.recurring(ms(ended_at)).as_millis()
        };
        assert_eq!(recurring_after(900, 1_000), 0);
        assert_eq!(recurring_after(100, 1_500), 0);
        assert_eq!(recurring_after(600, 2_500), 600);
        assert_eq!(recurring_after(0, 6_500), 0);
        assert_eq!(recurring_after(3_000, 20_000), 0);
        assert_eq!(recurring_after(3_000, 23_100), 3_000);
        assert_eq!([30_000, 34_000].map(|now| pauses.longest(ms(now))), [ms(3_000), ms(0)]);
    }
}
