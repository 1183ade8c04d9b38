//! Group commit: a leader gives its proposals to consensus in batches.
//!
//! A round of replication costs each node a sync, messages and several wake-ups, however few entries it has. Consensus has its own thread, and would
//! begin a round with the first proposal. So under load a batch waits, briefly, for the requests that are ready on the host's runtime (design:
//! PostgreSQL's `commit_delay` and `commit_siblings`).

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::jobs::lock;
use crate::node::base::Base;
use crate::platform::{AsyncRuntime, Platform};
use crate::raft::consensus::Proposed;

/// A batch waits only if the previous one and the entries in flight are so many together. The writes of a single client never wait.
const SIBLINGS_MIN: usize = 2;
/// A batch of so many proposals waits for no more.
const FULL_LEN: usize = 256;
/// Longest wait of a batch, also if the host's runtime is blocked.
const DELAY_MAX: Duration = Duration::from_millis(2);

/// See the [module](self).
pub(super) struct Batcher<P: Platform> {
    base: Arc<Base<P>>,
    next: Mutex<Batch<P>>,
}

struct Batch<P: Platform> {
    proposals: Vec<Proposed<P>>,
    previous_len: usize,
}

impl<P: Platform> Batcher<P> {
    pub(super) fn new(base: Arc<Base<P>>) -> Arc<Self> {
        Arc::new(Self { base, next: Mutex::new(Batch { proposals: Vec::new(), previous_len: 0 }) })
    }

    /// Adds a proposal to the next batch.
    pub(super) fn add(self: &Arc<Self>, proposal: Proposed<P>) {
        let mut next = lock(&self.next);
        next.proposals.push(proposal);
        if next.proposals.len() == 1 {
            drop(next);
            self.base.platform.spawn(Due(Some(self.clone())).submit());
        }
    }

    async fn wait_for_siblings(self: &Arc<Self>) {
        let Base { log, store, platform, .. } = &*self.base;
        let in_flight = log.load(store.applied()).unapplied.entries;
        if in_flight + lock(&self.next).previous_len >= SIBLINGS_MIN {
            // However it ends, the batch is submitted.
            let _ = P::Runtime::timeout(DELAY_MAX, platform.on_host(self.clone().stops_growing())).await;
        }
    }

    /// Lets the other tasks of the current runtime run for as long as they add proposals.
    async fn stops_growing(self: Arc<Self>) {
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

    fn take(&self) -> Vec<Proposed<P>> {
        let mut next = lock(&self.next);
        next.previous_len = next.proposals.len();
        let room = Vec::with_capacity(next.previous_len.min(FULL_LEN));
        std::mem::replace(&mut next.proposals, room)
    }
}

/// A batch that is not submitted yet. If the node's runtime ends first, its proposers learn that.
struct Due<P: Platform>(Option<Arc<Batcher<P>>>);

impl<P: Platform> Due<P> {
    async fn submit(mut self) {
        if let Some(batcher) = &self.0 {
            batcher.wait_for_siblings().await;
        }
        if let Some(batcher) = self.0.take() {
            batcher.base.consensus.submit(batcher.take()).await;
        }
    }
}

impl<P: Platform> Drop for Due<P> {
    fn drop(&mut self) {
        drop(self.0.as_deref().map(Batcher::take));
    }
}
