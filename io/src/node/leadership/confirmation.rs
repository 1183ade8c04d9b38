//! When a quorum last confirmed this node as its leader, for CheckQuorum and the cluster time.

use super::LeaderState;
use crate::platform::{Instant, Moment};
use crate::sync::lock;

/// A quorum's latest acknowledgement in a term.
#[derive(Clone, Copy)]
pub(super) struct Confirmation {
    pub(super) term: u64,
    /// When the acknowledged request was sent; `None` until a quorum has responded in this term.
    pub(super) acked: Option<Moment>,
    /// When this node learned of it. The age of the request says less about whether the quorum works: a response from a
    /// distant or starved voter is already old when it arrives.
    pub(super) noticed_at: Moment,
}

impl Confirmation {
    pub(super) fn none() -> Self {
        Self { term: 0, acked: None, noticed_at: Moment::now() }
    }
}

impl LeaderState {
    /// Looks for a new confirmation, and returns the latest.
    pub(super) fn poll_confirmation(&self) -> Confirmation {
        // Locked first, or a concurrent call could record an older acknowledgement as new.
        let mut last = lock(&self.confirmation);
        let progress = self.ctx.consensus.progress();
        let term = progress.term();
        let acked = progress.quorum_acked().map(|(_, at)| at);
        if (term, acked) != (last.term, last.acked) {
            *last = Confirmation { term, acked, noticed_at: Moment::now() };
        }
        *last
    }
}
