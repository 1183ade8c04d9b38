//! Why a node is missing: for `/readyz`, for `/cluster/nodes`, and for the log. Each reason is logged once, however often this node tries again.

use std::collections::BTreeSet;
use std::time::Duration;

use tracing::Level;

use crate::platform::Instant;
use crate::transport::{CallError, NotSent};

/// Nodes are started one after another: one that is missing for less than this is not logged.
const TELL_AFTER: Duration = Duration::from_secs(2);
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

/// Whether a node is missing, and why.
pub(crate) struct Missing<I>(Option<Missed<I>>);

struct Missed<I> {
    peer: MissingPeer,
    since: I,
    /// The reasons that were logged, without digits: another port or term is no new reason.
    told: BTreeSet<String>,
}

impl<I> Default for Missing<I> {
    fn default() -> Self {
        Self(None)
    }
}

impl<I: Instant> Missing<I> {
    /// The peer did not answer, or refused. `told` is the level at which this is logged, `None` if it is logged elsewhere: a
    /// warning is about a peer that is there and refuses.
    pub(crate) fn miss(&mut self, peer: MissingPeer, told: Option<Level>) -> News {
        let now = I::now();
        let missed = self.0.get_or_insert_with(|| Missed { peer: peer.clone(), since: now, told: BTreeSet::new() });
        missed.peer = peer;
        let reason: String = missed.peer.why.chars().filter(|c| !c.is_ascii_digit()).collect();
        let is_late = now.saturating_duration_since(missed.since) >= TELL_AFTER;
        let Some(level) = told.filter(|_| is_late && missed.told.len() < REASONS_MAX) else { return News::None };
        if missed.told.insert(reason) { News::Missing(missed.peer.clone(), level) } else { News::None }
    }

    /// It is there, or is not expected any more.
    pub(crate) fn found(&mut self) -> News {
        self.0.take().filter(|missed| !missed.told.is_empty()).map_or(News::None, |missed| News::Back(missed.peer.name))
    }

    /// Why it is missing, if that has lasted for `at_least`.
    pub(crate) fn why_for(&self, at_least: Duration) -> Option<String> {
        let missed = self.0.as_ref().filter(|missed| I::now().saturating_duration_since(missed.since) >= at_least);
        missed.map(|missed| missed.peer.why.clone())
    }

    pub(crate) fn peer(&self) -> Option<&MissingPeer> {
        self.0.as_ref().map(|missed| &missed.peer)
    }
}

/// What there is to log about a node, once no lock is held.
#[must_use]
pub(crate) enum News {
    None,
    Missing(MissingPeer, Level),
    Back(String),
}

impl News {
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
pub(crate) fn why(error: &CallError) -> String {
    match error {
        CallError::NotSent(NotSent::Unreachable(why)) => why.clone(),
        CallError::NotSent(NotSent::Refused(refusal)) => refusal.text.clone(),
        CallError::NotSent(error) => error.to_string(),
        CallError::Unknown(error) => format!("no answer: {error}"),
    }
}
