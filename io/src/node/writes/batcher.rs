//! Group commit: a leader submits its proposals to consensus in batches.
//!
//! A replication round costs each node a sync, messages and several wake-ups, however few entries it has. Consensus
//! runs on its own thread, and would start a round with the first proposal. So under load a batch briefly waits for the
//! requests that are ready on the host's runtime (design: PostgreSQL's `commit_delay` and `commit_siblings`).

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::jobs::lock;
use crate::node::context::NodeContext;
use crate::platform::{AsyncRuntime, Platform};
use crate::raft::consensus::PreparedProposal;

/// A batch waits only if the previous batch and the entries in flight add up to this. A single client never waits.
const SIBLINGS_MIN: usize = 2;
/// A batch of this size stops waiting.
const FULL_LEN: usize = 256;
/// The maximum delay of a batch, even if the host's runtime is blocked.
const DELAY_MAX: Duration = Duration::from_millis(2);

/// Collects proposals into the next batch.
pub(super) struct Batcher<P: Platform> {
    ctx: Arc<NodeContext<P>>,
    next: Mutex<ProposalBatch<P>>,
}

struct ProposalBatch<P: Platform> {
    proposals: Vec<PreparedProposal<P>>,
    previous_len: usize,
}

impl<P: Platform> Batcher<P> {
    pub(super) fn new(ctx: Arc<NodeContext<P>>) -> Arc<Self> {
        Arc::new(Self { ctx, next: Mutex::new(ProposalBatch { proposals: Vec::new(), previous_len: 0 }) })
    }

    /// Adds a proposal to the next batch.
    pub(super) fn add(self: &Arc<Self>, proposal: PreparedProposal<P>) {
        let mut next = lock(&self.next);
        next.proposals.push(proposal);
        if next.proposals.len() == 1 {
            drop(next);
            self.ctx.platform.spawn(PendingBatch(Some(self.clone())).submit());
        }
    }

    async fn wait_for_siblings(self: &Arc<Self>) {
        let NodeContext { log, store, platform, .. } = &*self.ctx;
        let in_flight = log.usage(store.applied()).unapplied.entries;
        if in_flight + lock(&self.next).previous_len >= SIBLINGS_MIN {
            // The batch is submitted whatever the result.
            let _ = P::Runtime::timeout(DELAY_MAX, platform.on_host(self.clone().yield_while_growing())).await;
        }
    }

    /// Yields to the other tasks of the current runtime for as long as they add proposals.
    async fn yield_while_growing(self: Arc<Self>) {
        let mut before = 0;
        loop {
            let len = lock(&self.next).proposals.len();
            if len <= before || len >= FULL_LEN {
                return;
            }
            before = len;
            P::yield_now().await;
        }
    }

    fn take(&self) -> Vec<PreparedProposal<P>> {
        let mut next = lock(&self.next);
        next.previous_len = next.proposals.len();
        let empty = Vec::with_capacity(next.previous_len.min(FULL_LEN));
        std::mem::replace(&mut next.proposals, empty)
    }
}

/// A batch that is not submitted yet. If the node's runtime ends first, dropping it notifies the proposers.
struct PendingBatch<P: Platform>(Option<Arc<Batcher<P>>>);

impl<P: Platform> PendingBatch<P> {
    async fn submit(mut self) {
        if let Some(batcher) = &self.0 {
            batcher.wait_for_siblings().await;
        }
        if let Some(batcher) = self.0.take() {
            batcher.ctx.consensus.submit(batcher.take()).await;
        }
    }
}

impl<P: Platform> Drop for PendingBatch<P> {
    fn drop(&mut self) {
        drop(self.0.as_deref().map(Batcher::take));
    }
}
