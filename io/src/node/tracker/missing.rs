//! Why a peer is missing, for `/readyz`, `/cluster/nodes` and the log. Each reason is logged once, despite retries.

use std::collections::BTreeSet;
use std::time::Duration;

use tracing::Level;

use crate::transport::{CallError, NotSentReason};

/// Nodes start one after another, so a shorter absence is not logged.
const LOG_AFTER: Duration = Duration::from_secs(2);
/// The limit on logged reasons per absence.
const REASONS_MAX: usize = 8;

/// A configured peer that is unreachable, or rejects this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingPeer {
    /// The peer's name in the initial cluster, or else its address.
    pub name: String,
    /// The addresses that were dialled.
    pub peer_addrs: Vec<String>,
    /// Why the peer is missing.
    pub why: String,
}

/// Whether a node is missing, and why. Times are values of [`PeerTracker::uptime`](super::PeerTracker::uptime).
#[derive(Default)]
pub(crate) struct Absence(Option<AbsenceRecord>);

struct AbsenceRecord {
    peer: MissingPeer,
    since: Duration,
    /// The logged reasons, without digits: another port or term is not a new reason.
    logged: BTreeSet<String>,
}

impl Absence {
    /// Records that the peer did not respond, or rejected this node. `level` is the log level (a warning for a
    /// rejection), or `None` if the caller logs.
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

    /// The peer is back, or is no longer expected.
    pub(crate) fn clear(&mut self) -> AbsenceEvent {
        let logged = self.0.take().filter(|record| !record.logged.is_empty());
        logged.map_or(AbsenceEvent::None, |record| AbsenceEvent::Back(record.peer.name))
    }

    /// Why the peer is missing, if it has been missing for `at_least`.
    pub(crate) fn reason_after(&self, now: Duration, at_least: Duration) -> Option<String> {
        let record = self.0.as_ref().filter(|record| now.saturating_sub(record.since) >= at_least);
        record.map(|record| record.peer.why.clone())
    }

    pub(crate) fn peer(&self) -> Option<&MissingPeer> {
        self.0.as_ref().map(|record| &record.peer)
    }
}

/// What to log about a peer after the lock is released.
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
                    Level::WARN => tracing::warn!(addrs, "{name} rejects this node: {why}"),
                    _ => tracing::info!(addrs, "{name} is missing: {why}"),
                }
            }
            Self::Back(name) => tracing::info!("{name} is no longer missing"),
        }
    }
}

/// The error text without the request's outcome, which is irrelevant for a read-only request.
pub(crate) fn call_reason(error: &CallError) -> String {
    match error {
        CallError::NotSent(NotSentReason::Unreachable(why)) => why.clone(),
        CallError::NotSent(NotSentReason::Rejected(error)) => error.text.clone(),
        CallError::NotSent(error) => error.to_string(),
        CallError::Unknown(error) => format!("no response: {error}"),
    }
}
