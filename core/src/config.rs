//! Validated Raft timing: heartbeat interval, election timeouts and the leader lease.

use std::time::Duration;

/// Raft's three timings: heartbeat interval, shortest and longest election timeout. [`Timing::new`] checks them.
///
/// The timeouts apply between close nodes. A node extends them by the round trips that it measures, and while it syncs
/// a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    heartbeat_ms: u64,
    election_timeout_min_ms: u64,
    election_timeout_max_ms: u64,
}

/// How much the clocks of two nodes may differ in rate, in parts per thousand (ρ). Working quartz clocks differ far
/// less.
pub const CLOCK_DRIFT_PER_MILLE: u64 = 50;

/// Why a [`Timing`] is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimingError {
    /// Heartbeats must be at least a millisecond apart.
    #[error("the heartbeat interval must be at least 1 ms")]
    NoHeartbeat,
    /// A follower must be able to miss heartbeats without campaigning.
    #[error("the shortest election timeout ({min} ms) must be at least 3 heartbeats ({heartbeat} ms each)")]
    ElectionTooShort {
        /// Milliseconds.
        min: u64,
        /// Milliseconds.
        heartbeat: u64,
    },
    /// Randomized timeouts end split votes (Raft §5.2).
    #[error("the longest election timeout ({max} ms) must be at least 1.5 times the shortest ({min} ms)")]
    NoSpread {
        /// Milliseconds.
        min: u64,
        /// Milliseconds.
        max: u64,
    },
    /// More than a day: most likely a wrong unit.
    #[error("the longest election timeout must be at most a day")]
    TooLong,
}

impl Default for Timing {
    /// Heartbeat 40 ms, election timeout 200 to 400 ms.
    ///
    /// 200 ms suffice on a busy machine: with timeouts of 200 to 300 ms, two fully loaded clusters that shared two
    /// cores with a compiler, one with 100 ms disk stalls every second, had no election in half an hour. The maximum of
    /// 400 ms tolerates longer stalls of an idle leader and makes split votes rare.
    fn default() -> Self {
        Self { heartbeat_ms: 40, election_timeout_min_ms: 200, election_timeout_max_ms: 400 }
    }
}

impl Timing {
    /// Validates the three durations, in milliseconds.
    ///
    /// # Errors
    /// See [`TimingError`].
    pub fn new(heartbeat_ms: u64, min_ms: u64, max_ms: u64) -> Result<Self, TimingError> {
        if heartbeat_ms == 0 {
            return Err(TimingError::NoHeartbeat);
        }
        if max_ms > 24 * 60 * 60 * 1000 {
            return Err(TimingError::TooLong);
        }
        if min_ms / 3 < heartbeat_ms {
            return Err(TimingError::ElectionTooShort { min: min_ms, heartbeat: heartbeat_ms });
        }
        if max_ms * 2 < min_ms * 3 {
            return Err(TimingError::NoSpread { min: min_ms, max: max_ms });
        }
        Ok(Self { heartbeat_ms, election_timeout_min_ms: min_ms, election_timeout_max_ms: max_ms })
    }

    /// Milliseconds between a leader's heartbeats.
    pub fn heartbeat_ms(&self) -> u64 {
        self.heartbeat_ms
    }

    /// How long a response from a close node may take, in milliseconds. Two such round trips and a heartbeat interval
    /// fit into the longest election timeout.
    pub fn rpc_timeout_ms(&self) -> u64 {
        let lease = self.election_timeout_max_ms;
        (self.election_timeout_min_ms * 5 / 8).min((lease - self.heartbeat_ms) / 2)
    }

    /// The shortest election timeout, in milliseconds.
    pub fn election_timeout_min_ms(&self) -> u64 {
        self.election_timeout_min_ms
    }

    /// The longest election timeout, in milliseconds. For at least this long after contact with a leader, a voter
    /// grants no vote to another node.
    pub fn election_timeout_max_ms(&self) -> u64 {
        self.election_timeout_max_ms
    }

    /// How long a restarted node neither campaigns nor votes. A lease that it granted before the restart must first
    /// expire by every clock.
    pub fn quiet_after_restart(&self) -> Duration {
        Duration::from_millis(self.election_timeout_max_ms * (1000 + CLOCK_DRIFT_PER_MILLE) / 1000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_timings_are_rejected() {
        assert_eq!(Timing::new(40, 200, 400), Ok(Timing::default()));
        assert_eq!(Timing::new(0, 250, 500), Err(TimingError::NoHeartbeat));
        assert_eq!(Timing::new(100, 299, 600), Err(TimingError::ElectionTooShort { min: 299, heartbeat: 100 }));
        assert_eq!(Timing::new(50, 200, 299), Err(TimingError::NoSpread { min: 200, max: 299 }));
        assert_eq!(Timing::new(50, 200, u64::MAX), Err(TimingError::TooLong));
        assert!(Timing::default().quiet_after_restart() > Duration::from_millis(400));
    }
}
