//! The slow log: the latest slow requests, and their rate-limited log lines.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use quorate::inside::lock;

use crate::service::{PhaseTime, RequestPhase, SlowRequest};

pub(super) const REQUESTS_MAX: usize = 200;
/// At most one line is logged per interval.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// A request's latency by phase.
#[derive(Default)]
pub(super) struct PhaseTimes {
    us: [Cell<u32>; RequestPhase::ALL.len()],
    /// The index of the last write with the phase [`RequestPhase::Forwarded`].
    pub(super) log_index: Cell<Option<u64>>,
}

impl PhaseTimes {
    pub(super) fn add(&self, phase: RequestPhase, time: Duration) {
        let us = &self.us[phase as usize];
        us.set(us.get().saturating_add(u32::try_from(time.as_micros()).unwrap_or(u32::MAX)));
    }

    /// Adds the part of `total` that no phase accounts for to `phase`.
    pub(super) fn add_rest(&self, phase: RequestPhase, total: Duration) {
        let counted = Duration::from_micros(self.us.iter().map(|us| u64::from(us.get())).sum());
        self.add(phase, total.saturating_sub(counted));
    }

    pub(super) fn list(&self) -> Vec<PhaseTime> {
        let time = |phase| Duration::from_micros(self.us[phase as usize].get().into());
        PhaseTime::list(RequestPhase::ALL.map(|phase| (phase, time(phase))))
    }
}

pub(super) struct SlowLog {
    pub(super) node: String,
    pub(super) threshold: Duration,
    state: Mutex<SlowLogState>,
}

#[derive(Default)]
struct SlowLogState {
    /// Newest first.
    requests: VecDeque<SlowRequest>,
    last_line: Option<Instant>,
    /// Slow requests since `last_line`.
    not_logged: u64,
}

impl SlowLog {
    pub(super) fn new(node: &str, threshold: Duration) -> Self {
        Self { node: node.to_owned(), threshold, state: Mutex::default() }
    }

    pub(super) fn add(&self, slow: SlowRequest) {
        let mut state = lock(&self.state);
        if let Some(not_logged) = state.try_log_at(Instant::now()) {
            let SlowRequest { request, key, client, agent, total_ms, why, .. } = &slow;
            let parts = PhaseTime::text(&slow.parts);
            tracing::warn!(request, key, client, agent, total_ms, parts_ms = parts, not_logged, "slow request: {why}");
        }
        state.requests.truncate(REQUESTS_MAX - 1);
        state.requests.push_front(slow);
    }

    pub(super) fn requests(&self) -> Vec<SlowRequest> {
        lock(&self.state).requests.iter().cloned().collect()
    }
}

impl SlowLogState {
    /// If a line may be logged now, returns how many requests were suppressed before it.
    fn try_log_at(&mut self, now: Instant) -> Option<u64> {
        if self.last_line.is_some_and(|last| now.duration_since(last) < LOG_INTERVAL) {
            self.not_logged += 1;
            return None;
        }
        self.last_line = Some(now);
        Some(std::mem::take(&mut self.not_logged))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_line_counts_suppressed_requests() {
        let mut state = SlowLogState::default();
        let started = Instant::now();
        let lines = [0, 1, 999, 1000, 5000].map(|ms| state.try_log_at(started + Duration::from_millis(ms)));
        assert_eq!(lines, [Some(0), None, None, Some(2), Some(0)]);
    }
}
