//! Cluster time: a replicated logical clock for TTLs and deadlines, independent of any wall clock.
//!
//! It measures how long the cluster has had a leader. Every command carries its leader's time in office
//! ([`LeaderClock`]). A replica adds that to the time at which the term began ([`ClusterTime`]).
//!
//! ```text
//! leader of term 3  ├─────────┤ 4 s
//! leader of term 5                      ├──────►
//! time              0 ─────── 4 s        4 s ──►
//! ```
//!
//! - It is monotonic and never runs faster than a leader's clock. So a TTL of ten seconds lasts at least ten seconds,
//!   given clock drift of at most [`CLOCK_DRIFT_PER_MILLE`](crate::config::CLOCK_DRIFT_PER_MILLE).
//! - It stops while there is no leader or no quorum confirms the leader. So an outage shortens a TTL by at most an
//!   election timeout, even if all machines were suspended.
//!
//! No interval is counted twice: a command counts only in its leader's term, and everything in a new leader's log was
//! proposed before its election.

use std::time::Duration;

use bytes::{Buf, Bytes};

use crate::probe;
use crate::tuning::CLUSTER_TIME;

/// Time that no command has recorded is lost with the leader. A young term has ticks more often than the tick interval,
/// or leaders that are all replaced within that interval would record none: after this part of its recorded length.
const UNRECORDED_DIVISOR: u32 = 8;
const UNRECORDED_MIN: Duration = Duration::from_secs(1);

/// The cluster time at some entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterTime {
    /// The term of the last command.
    term: u64,
    /// The time before that term, in nanoseconds.
    before_ns: u64,
    now_ns: u64,
}

impl ClusterTime {
    /// The current cluster time.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.now_ns)
    }

    /// The time after a command of `term`, proposed `led_ns` nanoseconds into its leader's term.
    #[must_use]
    pub fn after(self, term: u64, led_ns: u64) -> Self {
        let before_ns = if term == self.term { self.before_ns } else { self.now_ns };
        Self { term, before_ns, now_ns: self.now_ns.max(before_ns.saturating_add(led_ns)) }
    }

    /// Estimates the time from a report that the leader of `term` has led for `led_ns` nanoseconds. All entries of
    /// earlier terms must have been applied.
    pub fn estimate(self, term: u64, led_ns: u64) -> Duration {
        if term < self.term { self.now() } else { self.after(term, led_ns).now() }
    }

    /// Whether the leader of `term` must propose a tick after `led_ns` nanoseconds: `deadline` has passed, or the log
    /// has not recorded the time for too long.
    pub fn is_due(self, deadline: Duration, term: u64, led_ns: u64) -> bool {
        let now = self.after(term, led_ns);
        let recorded = Duration::from_nanos(self.now_ns - now.before_ns);
        let unrecorded_max = CLUSTER_TIME.tick_interval.limit(UNRECORDED_MIN.max(recorded / UNRECORDED_DIVISOR));
        now.now() >= deadline || now.now() - self.now() >= unrecorded_max
    }

    /// The same time in a log whose last applied entry has the term `last`. A restored cluster restarts its terms.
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

    /// Decodes the output of [`ClusterTime::encode`]; `None` if the bytes are malformed.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        if bytes.len() != 24 {
            return None;
        }
        let time = Self { term: bytes.get_u64_le(), before_ns: bytes.get_u64_le(), now_ns: bytes.get_u64_le() };
        (time.before_ns <= time.now_ns).then_some(time)
    }
}

/// A leader's time in office, by its own clock. Only a limited period after each quorum confirmation counts.
///
/// All arguments are times by the same monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderClock {
    term: u64,
    led: Duration,
    /// Time up to here is accounted for: a late confirmation does not change it.
    last_read: Duration,
    /// The last known quorum confirmation.
    confirmed: Duration,
}

impl LeaderClock {
    /// How long the leader of `term` has led, in nanoseconds. A confirmation counts for `validity`. The clock starts at
    /// its first read in a term.
    pub fn read(&mut self, term: u64, now: Duration, validity: Duration) -> u64 {
        if term > self.term {
            *self = Self { term, led: Duration::ZERO, last_read: now, confirmed: now };
        }
        let up_to = now.min(self.confirmed.saturating_add(validity));
        probe!("cluster time: the clock of an unconfirmed leader stops", up_to < now);
        self.led += up_to.saturating_sub(self.last_read);
        self.last_read = self.last_read.max(now);
        u64::try_from(self.led.as_nanos()).unwrap_or(u64::MAX)
    }

    /// Records that a quorum confirmed the leader of `term` at the time `at`.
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

    /// Otherwise a long lease would never expire in a cluster whose leader restarts periodically.
    #[test]
    fn a_tick_is_due_at_a_deadline_and_periodically_before_it() {
        let time = ClusterTime::default().after(3, 100 * SECOND);
        let deadline = ms(600_000);
        assert!(!time.is_due(deadline, 3, 109 * SECOND) && time.is_due(deadline, 3, 110 * SECOND));
        assert!(time.is_due(ms(100_500), 3, 101 * SECOND) && time.is_due(ms(0), 4, 0));
    }

    #[test]
    fn short_terms_lose_at_most_a_second_or_an_eighth() {
        for length_ms in [1_500, 7_500, 30_000, 70_000] {
            let mut time = ClusterTime::default().after(1, 500 * SECOND);
            for led_ns in (0..=length_ms).map(|led_ms| led_ms * 1_000_000) {
                if time.is_due(Duration::MAX, 2, led_ns) {
                    time = time.after(2, led_ns);
                }
            }
            let lost = ms(500_000 + length_ms) - time.now();
            assert!(lost <= ms(1_000.max(length_ms / 8)), "{lost:?} of {length_ms} ms");
        }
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
        /// Holds between any two reads, however late confirmations arrive.
        #[test]
        fn leader_clock_never_runs_faster_than_real_time(steps in vec((0..900u64, 0..900u64), 1..40)) {
            let mut clock = LeaderClock::default();
            let mut now = Duration::ZERO;
            let mut before = 0;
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
