//! Spreads the closing of sockets over time.
//!
//! Closing a socket costs as much as serving a small request. When a proxy restarts, thousands of connections end at
//! once, and the requests of all other clients would wait behind them in the runtime's queue.

use std::sync::Mutex;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Runtime, lock};

/// The interval between two closes: about three times their cost.
const CLOSE_INTERVAL: Duration = Duration::from_micros(50);
/// A shorter delay is skipped: the runtime's timers are no finer.
const DELAY_MIN: Duration = Duration::from_millis(1);
/// At this delay the schedule starts over, so the pacing never limits the rate of connections.
const DELAY_MAX: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) struct ClosePacer {
    next_turn: Mutex<Moment>,
}

impl ClosePacer {
    pub(super) fn new() -> Self {
        Self { next_turn: Mutex::new(Moment::now()) }
    }

    /// Returns when the caller may close its socket: at once, unless many others are closing.
    pub(super) async fn wait_for_turn(&self) {
        let delay = self.schedule(Moment::now());
        if delay >= DELAY_MIN {
            Box::pin(Runtime::sleep(delay)).await;
        }
    }

    /// Takes the next turn, and returns how long it is from `now`.
    fn schedule(&self, now: Moment) -> Duration {
        let mut next_turn = lock(&self.next_turn);
        if *next_turn < now || *next_turn > now + DELAY_MAX {
            *next_turn = now;
        }
        let delay = *next_turn - now;
        *next_turn += CLOSE_INTERVAL;
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_burst_of_closes_is_delayed_and_never_for_long() {
        let pacer = ClosePacer::new();
        let start = Moment::now();
        for close in 0..100 {
            assert_eq!(pacer.schedule(start + close * CLOSE_INTERVAL), Duration::ZERO);
        }

        let now = start + Duration::from_secs(1);
        let delays = Vec::from_iter((0..20_000).map(|_| pacer.schedule(now)));
        assert_eq!(delays[1_000], 1_000 * CLOSE_INTERVAL);
        assert_eq!(delays.iter().max(), Some(&DELAY_MAX));
    }
}
