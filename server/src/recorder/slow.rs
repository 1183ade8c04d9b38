//! The latest slow requests, and their lines in the log.

use std::cell::Cell;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use super::text::time_of_day;
use crate::service::{Part, SlowRequest, Spent};

const KEPT: usize = 200;
/// The log has at most one line in this time.
const LINE_EVERY: Duration = Duration::from_secs(1);

/// The time of a request, by parts.
#[derive(Default)]
pub(super) struct Times {
    us: [Cell<u32>; Part::ALL.len()],
    /// Of the last write that has a part [`Part::Forwarded`].
    pub(super) log_index: Cell<Option<u64>>,
}

impl Times {
    pub(super) fn add(&self, part: Part, time: Duration) {
        let us = &self.us[part as usize];
        us.set(us.get().saturating_add(u32::try_from(time.as_micros()).unwrap_or(u32::MAX)));
    }

    /// What no part has of this `total` counts for this one.
    pub(super) fn add_rest(&self, part: Part, total: Duration) {
        self.add(part, total.saturating_sub(Duration::from_micros(self.us.iter().map(|us| u64::from(us.get())).sum())));
    }

    fn of(&self, part: Part) -> Duration {
        Duration::from_micros(self.us[part as usize].get().into())
    }
}

/// A slow request that has just ended.
pub(super) struct Ended<'a> {
    pub(super) request: String,
    pub(super) key: Option<String>,
    pub(super) client: SocketAddr,
    pub(super) agent: String,
    pub(super) is_answered: bool,
    pub(super) total: Duration,
    pub(super) times: &'a Times,
}

/// See the [module](self).
pub(super) struct SlowLog {
    node: String,
    after: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The newest first.
    requests: VecDeque<SlowRequest>,
    last_line: Option<Instant>,
    /// Slow requests since then.
    not_logged: u64,
}

impl SlowLog {
    pub(super) fn new(node: &str, after: Duration) -> Self {
        Self { node: node.to_owned(), after, state: Mutex::default() }
    }

    pub(super) fn after(&self) -> Duration {
        self.after
    }

    pub(super) fn add(&self, ended: Ended<'_>) {
        let slow = self.explain(ended);
        let mut state = self.state();
        if let Some(not_logged) = state.line_at(Instant::now()) {
            let SlowRequest { request, key, client, agent, total_ms, why, .. } = &slow;
            let parts = Spent::text(&slow.parts);
            tracing::warn!(request, key, client, agent, total_ms, parts_ms = parts, not_logged, "slow request: {why}");
        }
        state.requests.truncate(KEPT - 1);
        state.requests.push_front(slow);
    }

    pub(super) fn requests(&self) -> Vec<SlowRequest> {
        self.state().requests.iter().cloned().collect()
    }

    fn explain(&self, ended: Ended<'_>) -> SlowRequest {
        let (parts, total_ms) =
            (Spent::list(Part::ALL.map(|part| (part, ended.times.of(part)))), Spent::ms(ended.total));
        let waited = |longest: &Spent| format!("it waited {:.0} of {total_ms:.0} ms {}", longest.ms, longest.meaning());
        let end = if ended.is_answered { "" } else { "; then its client gave up" };
        SlowRequest {
            time: time_of_day(SystemTime::now()),
            node: self.node.clone(),
            request: ended.request,
            key: ended.key,
            client: ended.client.to_string(),
            agent: ended.agent,
            abandoned: !ended.is_answered,
            total_ms,
            why: parts.first().map(waited).unwrap_or_default() + end,
            parts,
            log_index: ended.times.log_index.get(),
            at_leader: None,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// If a slow request gets a line now: how many before it got none.
    fn line_at(&mut self, now: Instant) -> Option<u64> {
        if self.last_line.is_some_and(|last| now.duration_since(last) < LINE_EVERY) {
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
    fn the_longest_part_is_why_and_only_the_latest_are_kept() {
        let (log, times, total) = (SlowLog::new("n1", LINE_EVERY), Times::default(), Duration::from_millis(1000));
        times.add(Part::Quorum, Duration::from_millis(100));
        times.add(Part::LogSync, Duration::from_millis(850));
        times.add_rest(Part::Other, total);
        for number in 0..=KEPT {
            let (request, client) = (format!("PUT /kv/{number}"), ([10, 0, 0, 7], 4000).into());
            log.add(Ended {
                request,
                key: None,
                client,
                agent: String::new(),
                is_answered: true,
                total,
                times: &times,
            });
        }
        let all = log.requests();
        assert_eq!((all.len(), &*all[0].request), (KEPT, "PUT /kv/200"));
        assert_eq!(all[0].why, "it waited 850 of 1000 ms for the disk to sync the log");
        let parts = Vec::from_iter(all[0].parts.iter().map(|part| (&*part.name, part.ms)));
        assert_eq!(parts, [("log_sync", 850.0), ("quorum", 100.0), ("other", 50.0)]);
    }

    #[test]
    fn a_line_says_how_many_got_none() {
        let (mut state, begun) = (State::default(), Instant::now());
        let lines = [0, 1, 999, 1000, 5000].map(|ms| state.line_at(begun + Duration::from_millis(ms)));
        assert_eq!(lines, [Some(0), None, None, Some(2), Some(0)]);
    }
}
