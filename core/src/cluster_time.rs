//! The time of the cluster: the same on every replica at every entry, and taken from no wall clock.
//!
//! It says how long the cluster has been led. Every command brings how long its leader had led when it proposed the command
//! ([`LeaderClock`]). A replica adds that to the time at which the leader's term began ([`ClusterTime`]).
//!
//! ```text
//! leader of term 3  ├─────────┤ 4 s
//! leader of term 5                      ├──────►
//! time              0 ─────── 4 s        4 s ──►
//! ```
//!
//! - It never goes back, and never runs faster than the clock of a leader. So what is to last for ten seconds lasts for at least ten seconds,
//!   by clocks whose rates differ by [`CLOCK_DRIFT_PER_MILLE`](crate::config::CLOCK_DRIFT_PER_MILLE) at most.
//! - It stands still while there is no leader, and while no quorum confirms the leader. So an outage takes no time away from anybody, not even
//!   one in which all machines were suspended.
//!
//! No second is counted twice: a command counts only in the term of the leader that says so, and all that a new leader has in its log was
//! proposed before it was elected.

use std::time::Duration;

use bytes::{Buf, Bytes};

/// What a leader has led is forgotten with it, as far as no command says so. While a state waits for a deadline, not more than this is lost.
const TICK_INTERVAL_NS: u64 = 10_000_000_000;

/// How long the cluster had been led at some entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterTime {
    /// The term of the last command.
    term: u64,
    /// The time before that term, in nanoseconds.
    before_ns: u64,
    now_ns: u64,
}

impl ClusterTime {
    /// The time.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.now_ns)
    }

    /// A command of this term is applied, whose leader had led for `led_ns` nanoseconds.
    #[must_use]
    pub fn after(self, term: u64, led_ns: u64) -> Self {
        let before_ns = if term == self.term { self.before_ns } else { self.now_ns };
        Self { term, before_ns, now_ns: self.now_ns.max(before_ns.saturating_add(led_ns)) }
    }

    /// The time, as far as somebody knows it who has heard that the leader of `term` had led for `led_ns` nanoseconds. All that is older than
    /// that leader must have been applied.
    pub fn estimate(self, term: u64, led_ns: u64) -> Duration {
        if term < self.term { self.now() } else { self.after(term, led_ns).now() }
    }

    /// Whether the leader of this term has to tell the time, after it has led for so long: a `deadline` has come, or it waits for one and has not told
    /// the time for a while.
    pub fn is_due(self, deadline: Duration, term: u64, led_ns: u64) -> bool {
        let now = self.after(term, led_ns);
        now.now() >= deadline || now.now_ns - self.now_ns >= TICK_INTERVAL_NS
    }

    /// The same time in a log whose last applied entry has this term. A restored cluster counts its terms from the beginning.
    #[must_use]
    pub fn in_term(self, last: u64) -> Self {
        if self.term > last { Self { term: 0, before_ns: self.now_ns, ..self } } else { self }
    }

    /// ```text
    /// term u64 | time before that term u64 | time u64        little endian, nanoseconds
    /// ```
    pub fn encode(&self) -> Bytes {
        [self.term, self.before_ns, self.now_ns].into_iter().flat_map(u64::to_le_bytes).collect()
    }

    /// What [`ClusterTime::encode`] wrote; `None` if the bytes are something else.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        if bytes.len() != 24 {
            return None;
        }
        let time = Self { term: bytes.get_u64_le(), before_ns: bytes.get_u64_le(), now_ns: bytes.get_u64_le() };
        (time.before_ns <= time.now_ns).then_some(time)
    }
}

/// How long a leader has led, by its own clock. Only the time after a confirmation counts, up to a limit.
///
/// All arguments are times by the same monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderClock {
    term: u64,
    led: Duration,
    /// Up to here it is decided what counts: a confirmation that becomes known later does not change it.
    last_read: Duration,
    /// When a quorum last confirmed the leader, as far as it was known when the clock was read.
    confirmed: Duration,
}

impl LeaderClock {
    /// How long the leader of `term` has led, in nanoseconds. A confirmation counts for the time `lasts`. The clock begins when it is first read
    /// in a term.
    pub fn read(&mut self, term: u64, now: Duration, validity: Duration) -> u64 {
        if term > self.term {
            *self = Self { term, led: Duration::ZERO, last_read: now, confirmed: now };
        }
        let up_to = now.min(self.confirmed.saturating_add(validity));
        self.led += up_to.saturating_sub(self.last_read);
        self.last_read = self.last_read.max(now);
        u64::try_from(self.led.as_nanos()).unwrap_or(u64::MAX)
    }

    /// The leader of `term` learns that a quorum confirmed it `at` this time.
    pub fn confirm(&mut self, term: u64, at: Duration) {
        if term == self.term {
            self.confirmed = self.confirmed.max(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const SECOND: u64 = 1_000_000_000;
    const VALIDITY: Duration = Duration::from_millis(500);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn cluster_time_sums_terms_and_is_monotonic() {
        let time = ClusterTime::default().after(3, SECOND).after(3, 4 * SECOND);
        assert_eq!(time.after(3, 2 * SECOND).now(), ms(4_000), "proposed earlier, and appended later");
        let time = time.after(5, 0);
        assert_eq!((time.now(), time.after(5, SECOND).now()), (ms(4_000), ms(5_000)));
        assert_eq!(ClusterTime::decode(&time.encode()), Some(time));
        assert_eq!(ClusterTime::decode(&time.encode()[1..]), None);
    }

    /// Otherwise a long lease would never end in a cluster whose leader is restarted now and then.
    #[test]
    fn a_tick_is_due_at_a_deadline_and_periodically_before_it() {
        let (time, deadline) = (ClusterTime::default().after(3, SECOND), ms(60_000));
        assert!(!time.is_due(deadline, 3, 2 * SECOND) && !time.is_due(deadline, 4, 9 * SECOND));
        assert!(time.is_due(deadline, 3, 11 * SECOND) && time.is_due(deadline, 4, 10 * SECOND));
        assert!(time.is_due(ms(1_500), 3, 2 * SECOND) && time.is_due(ms(0), 4, 0));
    }

    #[test]
    fn estimate_ignores_leaders_of_older_terms() {
        let time = ClusterTime::default().after(3, SECOND).after(5, SECOND);
        assert_eq!(
            [time.estimate(5, 3 * SECOND), time.estimate(5, 0), time.estimate(6, SECOND)],
            [ms(4_000), ms(2_000), ms(3_000)]
        );
        assert_eq!(time.estimate(3, 9 * SECOND), ms(2_000));
    }

    #[test]
    fn a_restored_cluster_continues_from_the_time_of_the_backup() {
        let backup = ClusterTime::default().after(2, SECOND).after(3, 9 * SECOND);
        let restored = backup.in_term(0);
        assert_eq!((backup.in_term(3), restored.now()), (backup, ms(10_000)));
        assert_eq!(restored.after(3, SECOND).now(), ms(11_000), "another term 3");
    }

    #[test]
    fn leader_clock_excludes_suspended_time() {
        let mut clock = LeaderClock::default();
        assert_eq!(clock.read(1, ms(7_000), VALIDITY), 0);
        clock.confirm(1, ms(7_050));
        assert_eq!(clock.read(1, ms(7_100), VALIDITY), SECOND / 10);
        assert_eq!(clock.read(1, ms(3_607_100), VALIDITY), SECOND * 55 / 100, "an hour later");
        clock.confirm(1, ms(3_607_150));
        assert_eq!(clock.read(1, ms(3_607_200), VALIDITY), SECOND * 65 / 100);
        assert_eq!(clock.read(2, ms(3_607_300), VALIDITY), 0, "another term");
    }

    proptest! {
        /// Whatever becomes known, and however late: between two readings the clock runs at most as fast as time.
        #[test]
        fn leader_clock_never_runs_faster_than_real_time(steps in vec((0..900u64, 0..900u64), 1..40)) {
            let (mut clock, mut now, mut before) = (LeaderClock::default(), Duration::ZERO, 0);
            for (pause, late) in steps {
                now += ms(pause);
                let led = clock.read(1, now, VALIDITY);
                prop_assert!(led >= before && led - before <= pause * 1_000_000);
                before = led;
                clock.confirm(1, now.saturating_sub(ms(late)));
            }
        }

        #[test]
        fn garbage_never_panics(bytes in vec(any::<u8>(), 20..28)) {
            let _ = ClusterTime::decode(&bytes);
        }
    }
}
