//! Why a node is missing: for `/readyz`, for `/cluster/nodes`, and for the log. Each reason is logged once, however often this node tries again.

use std::collections::BTreeSet;
use std::time::Duration;

use tracing::Level;

use crate::transport::{CallError, NotSentReason};

/// Nodes are started one after another: one that is missing for less than this is not logged.
const LOG_AFTER: Duration = Duration::from_secs(2);
/// At most this many reasons are logged for one node, until it is there.
const REASONS_MAX: usize = 8;

/// A node that another one's configuration names, and that it cannot reach or that refuses to talk to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingPeer {
    /// Its name on the list of the initial cluster, or the address where it was asked.
    pub name: String,
    /// The addresses at which it was asked.
    pub peer_addrs: Vec<String>,
    /// Why it is missing.
    pub why: String,
}

/// Whether a node is missing, and why. Times are values of [`PeerTracker::uptime`](super::PeerTracker::uptime).
#[derive(Default)]
pub(crate) struct Absence(Option<AbsenceRecord>);

struct AbsenceRecord {
    peer: MissingPeer,
    since: Duration,
    /// The reasons that were logged, without digits: another port or term is no new reason.
    logged: BTreeSet<String>,
}

impl Absence {
    /// The peer did not answer, or refused. `told` is the level at which this is logged, `None` if it is logged elsewhere: a
    /// warning is about a peer that is there and refuses.
    pub(crate) fn record_failure(&mut self, now: Duration, peer: MissingPeer, level: Option<Level>) -> AbsenceEvent {
        let fresh = || AbsenceRecord { peer: peer.clone(), since: now, logged: BTreeSet::new() };
        let record = self.0.get_or_insert_with(fresh);
        record.peer = peer;
        let reason: String = record.peer.why.chars().filter(|c| !c.is_ascii_digit()).collect();
        let is_due = now.saturating_sub(record.since) >= LOG_AFTER && record.logged.len() < REASONS_MAX;
        match level {
            Some(level) if is_due && record.logged.insert(reason) => AbsenceEvent::Missing(record.peer.clone(), level),
            _ => AbsenceEvent::None,
        }
    }

    /// It is there, or is not expected any more.
    pub(crate) fn clear(&mut self) -> AbsenceEvent {
        let logged = self.0.take().filter(|record| !record.logged.is_empty());
        logged.map_or(AbsenceEvent::None, |record| AbsenceEvent::Back(record.peer.name))
    }

    /// Why it is missing, if that has lasted for `at_least`.
    pub(crate) fn reason_after(&self, now: Duration, at_least: Duration) -> Option<String> {
        let record = self.0.as_ref().filter(|record| now.saturating_sub(record.since) >= at_least);
        record.map(|record| record.peer.why.clone())
    }

    pub(crate) fn peer(&self) -> Option<&MissingPeer> {
        self.0.as_ref().map(|record| &record.peer)
    }
}

/// What there is to log about a node, once no lock is held.
#[must_use]
pub(crate) enum AbsenceEvent {
    None,
    Missing(MissingPeer, Level),
    Back(String),
}

impl AbsenceEvent {
    pub(crate) fn log(self) {
        match self {
            Self::None => {}
            Self::Missing(MissingPeer { name, peer_addrs, why }, level) => {
                let addrs = peer_addrs.join(",");
                match level {
                    Level::WARN => tracing::warn!(addrs, "{name} does not talk to this node: {why}"),
                    _ => tracing::info!(addrs, "{name} is missing: {why}"),
                }
            }
            Self::Back(name) => tracing::info!("{name} is no longer missing"),
        }
    }
}

/// The error without the outcome of the request, which does not matter for a mere question.
pub(crate) fn call_reason(error: &CallError) -> String {
    match error {
        CallError::NotSent(NotSentReason::Unreachable(why)) => why.clone(),
        CallError::NotSent(NotSentReason::Rejected(error)) => error.text.clone(),
        CallError::NotSent(error) => error.to_string(),
        CallError::Unknown(error) => format!("no answer: {error}"),
    }
}
