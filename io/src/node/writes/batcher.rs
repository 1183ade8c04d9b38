//! Group commit: a leader submits its proposals to consensus in batches.
//!
//! Under load, a batch first waits until enough of the entries in flight are applied, and then for its
//! [siblings](crate::node::siblings).

use std::sync::{Arc, Mutex};

use crate::node::context::NodeContext;
use crate::node::siblings::wait_for_siblings;
use crate::platform::{AsyncRuntime, Runtime};
use crate::raft::consensus::PreparedProposal;
use crate::sync::lock;
use crate::tuning::node::ROUNDS;

/// Collects proposals into the next batch.
pub(super) struct Batcher {
    ctx: Arc<NodeContext>,
    next: Mutex<ProposalBatch>,
}

struct ProposalBatch {
    proposals: Vec<PreparedProposal>,
    previous_len: usize,
}

impl Batcher {
    pub(super) fn new(ctx: Arc<NodeContext>) -> Arc<Self> {
        Arc::new(Self { ctx, next: Mutex::new(ProposalBatch { proposals: Vec::new(), previous_len: 0 }) })
    }

    /// Adds a proposal to the next batch.
    pub(super) fn add(self: &Arc<Self>, proposal: PreparedProposal) {
        let mut next = lock(&self.next);
        next.proposals.push(proposal);
        if next.proposals.len() == 1 {
            drop(next);
            self.ctx.platform.spawn(PendingBatch(Some(self.clone())).submit());
        }
    }

    async fn wait(self: &Arc<Self>) {
        let NodeContext { log, store, platform, .. } = &*self.ctx;
        let in_flight = |applied| log.usage(applied).unapplied.entries;
        let concurrent = in_flight(store.applied()) + lock(&self.next).previous_len;
        if !ROUNDS.siblings_min.is_reached_by(concurrent) {
            return;
        }
        let mut applied = store.applied_watch();
        let is_due = applied.wait_until(|applied| {
            let entries = in_flight(*applied);
            !ROUNDS.in_flight_min.is_reached_by(entries) || entries < self.len()
        });
        // The batch is submitted whatever the result.
        let has_expired = Runtime::timeout(ROUNDS.in_flight_delay_max.get(), is_due).await.is_err();
        ROUNDS.in_flight_delay_max.record(has_expired);
        let this = self.clone();
        wait_for_siblings(platform, move || this.len()).await;
    }

    fn len(&self) -> usize {
        lock(&self.next).proposals.len()
    }

    fn take(&self) -> Vec<PreparedProposal> {
        let mut next = lock(&self.next);
        next.previous_len = next.proposals.len();
        let empty = Vec::with_capacity(next.previous_len.min(ROUNDS.full_len.get()));
        std::mem::replace(&mut next.proposals, empty)
    }
}

/// A batch that is not submitted yet. If the node's runtime ends first, dropping it notifies the proposers.
struct PendingBatch(Option<Arc<Batcher>>);

impl PendingBatch {
    async fn submit(mut self) {
        if let Some(batcher) = &self.0 {
            batcher.wait().await;
        }
        if let Some(batcher) = self.0.take() {
            batcher.ctx.consensus.submit(batcher.take()).await;
        }
    }
}

impl Drop for PendingBatch {
    fn drop(&mut self) {
        drop(self.0.as_deref().map(Batcher::take));
    }
}
