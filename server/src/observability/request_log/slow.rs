//! The latest slow requests, and their lines in the log.

use std::cell::Cell;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use super::text::timestamp;
use crate::service::{PhaseTime, RequestPhase, SlowRequest};

const REQUESTS_MAX: usize = 200;
/// The log has at most one line in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The time of a request, by parts.
#[derive(Default)]
pub(super) struct PhaseTimes {
    us: [Cell<u32>; RequestPhase::ALL.len()],
    /// Of the last write that has a part [`RequestPhase::Forwarded`].
    pub(super) log_index: Cell<Option<u64>>,
}

impl PhaseTimes {
    pub(super) fn add(&self, phase: RequestPhase, time: Duration) {
        let us = &self.us[phase as usize];
        us.set(us.get().saturating_add(u32::try_from(time.as_micros()).unwrap_or(u32::MAX)));
    }

    /// What no part has of this `total` counts for this one.
    pub(super) fn add_rest(&self, phase: RequestPhase, total: Duration) {
        self.add(
            phase,
            total.saturating_sub(Duration::from_micros(self.us.iter().map(|us| u64::from(us.get())).sum())),
        );
    }

    fn of(&self, phase: RequestPhase) -> Duration {
        Duration::from_micros(self.us[phase as usize].get().into())
    }
}

/// A slow request that has just ended.
pub(super) struct FinishedRequest<'a> {
    pub(super) request: String,
    pub(super) key: Option<String>,
    pub(super) client: SocketAddr,
    pub(super) agent: String,
    pub(super) has_response: bool,
    pub(super) total: Duration,
    pub(super) times: &'a PhaseTimes,
}

/// See the [module](self).
pub(super) struct SlowLog {
    node: String,
    threshold: Duration,
    state: Mutex<SlowLogState>,
}

#[derive(Default)]
struct SlowLogState {
    /// The newest first.
    requests: VecDeque<SlowRequest>,
    last_line: Option<Instant>,
    /// Slow requests since then.
    not_logged: u64,
}

impl SlowLog {
    pub(super) fn new(node: &str, threshold: Duration) -> Self {
        Self { node: node.to_owned(), threshold, state: Mutex::default() }
    }

    pub(super) fn threshold(&self) -> Duration {
        self.threshold
    }

    pub(super) fn add(&self, ended: FinishedRequest<'_>) {
        let slow = self.explain(ended);
        let mut state = self.state();
        if let Some(not_logged) = state.try_log_at(Instant::now()) {
            let SlowRequest { request, key, client, agent, total_ms, why, .. } = &slow;
            let parts = PhaseTime::text(&slow.parts);
            tracing::warn!(request, key, client, agent, total_ms, parts_ms = parts, not_logged, "slow request: {why}");
        }
        state.requests.truncate(REQUESTS_MAX - 1);
        state.requests.push_front(slow);
    }

    pub(super) fn requests(&self) -> Vec<SlowRequest> {
        self.state().requests.iter().cloned().collect()
    }

    fn explain(&self, ended: FinishedRequest<'_>) -> SlowRequest {
        let (parts, total_ms) = (
            PhaseTime::list(RequestPhase::ALL.map(|phase| (phase, ended.times.of(phase)))),
            PhaseTime::ms(ended.total),
        );
        let waited =
            |longest: &PhaseTime| format!("it waited {:.0} of {total_ms:.0} ms {}", longest.ms, longest.description());
        let end = if ended.has_response { "" } else { "; then its client gave up" };
        SlowRequest {
            time: timestamp(SystemTime::now()),
            node: self.node.clone(),
            request: ended.request,
            key: ended.key,
            client: ended.client.to_string(),
            agent: ended.agent,
            abandoned: !ended.has_response,
            total_ms,
            why: parts.first().map(waited).unwrap_or_default() + end,
            parts,
            log_index: ended.times.log_index.get(),
            at_leader: None,
        }
    }

    fn state(&self) -> MutexGuard<'_, SlowLogState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SlowLogState {
    /// If a slow request gets a line now: how many before it got none.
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
    fn slow_log_blames_the_longest_phase_and_keeps_the_latest_requests() {
        let (log, times, total) =
            (SlowLog::new("n1", LOG_INTERVAL), PhaseTimes::default(), Duration::from_millis(1000));
        times.add(RequestPhase::Quorum, Duration::from_millis(100));
        times.add(RequestPhase::LogSync, Duration::from_millis(850));
        times.add_rest(RequestPhase::Other, total);
        for number in 0..=REQUESTS_MAX {
            let (request, client) = (format!("PUT /kv/{number}"), ([10, 0, 0, 7], 4000).into());
            log.add(FinishedRequest {
                request,
                key: None,
                client,
                agent: String::new(),
                has_response: true,
                total,
                times: &times,
            });
        }
        let all = log.requests();
        assert_eq!((all.len(), &*all[0].request), (REQUESTS_MAX, "PUT /kv/200"));
        assert_eq!(all[0].why, "it waited 850 of 1000 ms for the disk to sync the log");
        let parts = Vec::from_iter(all[0].parts.iter().map(|phase| (&*phase.name, phase.ms)));
        assert_eq!(parts, [("log_sync", 850.0), ("quorum", 100.0), ("other", 50.0)]);
    }

    #[test]
    fn log_line_counts_suppressed_requests() {
        let (mut state, started) = (SlowLogState::default(), Instant::now());
        let lines = [0, 1, 999, 1000, 5000].map(|ms| state.try_log_at(started + Duration::from_millis(ms)));
        assert_eq!(lines, [Some(0), None, None, Some(2), Some(0)]);
    }
}
