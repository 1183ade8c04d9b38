//! Merges the slow logs of all members. A follower sees only its wait for the leader, so the leader adds its phases.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::observer::{LeaderPhases, RequestObserver, SlowRequest};
use super::phase::{PhaseTime, RequestPhase};
use crate::service::Service;
use crate::service::cluster::{FanoutResult, FanoutTopic};

const SLOW_TOPIC: FanoutTopic = FanoutTopic { name: "slow", needs_root: true };

#[derive(Deserialize, Serialize)]
struct MemberSlowLog {
    requests: Vec<SlowRequest>,
    /// The phases of writes forwarded to the member, by log index.
    forwarded: Vec<(u64, Vec<PhaseTime>)>,
}

impl Service {
    pub(super) fn register_slow_log(&self) {
        self.register_query(SLOW_TOPIC, |store: Self, (): ()| async move {
            let writes = store.node.slow_forwarded().writes().into_iter();
            let forwarded = writes.map(|(index, times)| (index, PhaseTime::list(RequestPhase::of_write(times))));
            let requests = store.observer().map(RequestObserver::slow_requests).unwrap_or_default();
            MemberSlowLog { requests, forwarded: forwarded.collect() }
        });
    }

    /// The duration from which a request to this node is slow; zero disables the slow log.
    pub(crate) fn slow_threshold(&self) -> Duration {
        self.observer().map_or(Duration::ZERO, RequestObserver::slow_threshold)
    }

    /// Newest first.
    pub(crate) async fn slow_requests(&self) -> FanoutResult<SlowRequest> {
        let logs = FanoutResult::of(self.fan_out::<MemberSlowLog>(SLOW_TOPIC, ()).await);
        let mut items = Vec::new();
        let mut forwarded = BTreeMap::new();
        for (node, log) in logs.items {
            items.extend(log.requests);
            let at_leader = |(index, parts)| (index, LeaderPhases { node: node.clone(), parts });
            forwarded.extend(log.forwarded.into_iter().map(at_leader));
        }
        for slow in &mut items {
            slow.at_leader = slow.log_index.and_then(|index| forwarded.remove(&index));
            if let Some(more) = slow.at_leader.as_ref().and_then(|leader| leader.explain(slow.total_ms)) {
                slow.why = format!("{}; {more}", slow.why);
            }
        }
        items.sort_by(|a, b| b.time.cmp(&a.time));
        FanoutResult { items, missing: logs.missing }
    }
}

impl LeaderPhases {
    fn explain(&self, total_ms: f64) -> Option<String> {
        let node = &self.node;
        let longest = self.parts.first()?;
        Some(match self.parts.iter().map(|part| part.ms).sum::<f64>() {
            ms if ms < total_ms / 2.0 => format!("it was at the leader {node} for only {ms:.0} ms"),
            _ => format!("at the leader {node} it waited {:.0} ms {}", longest.ms, longest.description()),
        })
    }
}
