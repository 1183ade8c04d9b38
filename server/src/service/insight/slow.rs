//! The slow requests of all members. A follower knows only how long it waited for the leader, so the leader adds what it waited for.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::inside::Platform;
use serde::{Deserialize, Serialize};

use super::part::{Part, Spent};
use super::witness::{AtLeader, Gathered, SlowRequest, Witness};
use crate::service::Store;

const SLOW: &str = "slow";

/// What one member knows.
#[derive(Deserialize, Serialize)]
struct Slow {
    requests: Vec<SlowRequest>,
    /// The parts of writes that were forwarded to it, by their index in the log.
    forwarded: Vec<(u64, Vec<Spent>)>,
}

impl<P: Platform> Store<P> {
    pub(super) fn answer_slow(&self) {
        self.answer_root(SLOW, |store: Self, (): ()| async move {
            let forwarded = store.node.slow_forwarded().writes().into_iter();
            Slow {
                requests: store.witness().map(Witness::slow_requests).unwrap_or_default(),
                forwarded: forwarded.map(|(index, times)| (index, Spent::list(Part::of_write(times)))).collect(),
            }
        });
    }

    /// From this time on a request to this node is slow; zero if none is.
    pub(crate) fn slow_after(&self) -> Duration {
        self.witness().map_or(Duration::ZERO, Witness::slow_after)
    }

    /// The newest first.
    pub(crate) async fn slow_requests(&self) -> Gathered<SlowRequest> {
        let (mut all, mut forwarded) = (Gathered { items: Vec::new(), missing: Vec::new() }, BTreeMap::new());
        for heard in self.ask_all::<Slow>(SLOW, ()).await {
            let Ok(slow) = heard.answer else {
                all.missing.push(heard.name);
                continue;
            };
            all.items.extend(slow.requests);
            let at_leader = |(index, parts)| (index, AtLeader { node: heard.name.clone(), parts });
            forwarded.extend(slow.forwarded.into_iter().map(at_leader));
        }
        for slow in &mut all.items {
            slow.at_leader = slow.log_index.and_then(|index| forwarded.remove(&index));
            if let Some(more) = slow.at_leader.as_ref().and_then(|leader| leader.explain(slow.total_ms)) {
                slow.why = format!("{}; {more}", slow.why);
            }
        }
        all.items.sort_by(|a, b| b.time.cmp(&a.time));
        all
    }
}

impl AtLeader {
    fn explain(&self, total_ms: f64) -> Option<String> {
        let (node, longest) = (&self.node, self.parts.first()?);
        Some(match self.parts.iter().map(|part| part.ms).sum::<f64>() {
            ms if ms < total_ms / 2.0 => format!("it was at the leader {node} for only {ms:.0} ms"),
            _ => format!("at the leader {node} it waited {:.0} ms {}", longest.ms, longest.meaning()),
        })
    }
}
