//! Batches the lease renewals of all keep-alive streams of a node.
//!
//! A renewal is a write, and a round of replication costs as much as a hundred renewals. A batch waits until it has as
//! many leases as were pending at once since the previous batch, for at most `RENEWAL.delay_max`. So clients that
//! renew again right after each response are not delayed, and a steady flow causes few writes. A lease's time to live
//! starts when its batch is proposed, and no renewal gets a response before it is committed.

use std::sync::Mutex;

use futures_channel::oneshot;
use futures_util::future::join_all;
use openraft_rt::{AsyncRuntime, Select2};
use quorate::Reason;
use quorate::inside::{Runtime, lock};
use quorate_core::probe;

use super::auth::CallerContext;
use super::{Error, Idempotency, Result, Service};
use crate::tuning::RENEWAL;

/// Above the encoded size of an id, with its part of the command's overhead.
const ID_BYTES_MAX: usize = 16;

/// The revision, and the time to live of each lease.
type Renewed = Result<(u64, Vec<i64>)>;

/// Holds the requests of at most `RENEWAL.delay_max`. A stream sends one at a time.
#[derive(Default)]
pub(super) struct RenewalQueue(Mutex<QueueState>);

#[derive(Default)]
struct QueueState {
    waiting: Vec<Renewal>,
    /// The leases of `waiting`, those being written, and the maximum of their sum since the last batch.
    waiting_leases: usize,
    written_leases: usize,
    peak_leases: usize,
    /// Dropping it starts the batch.
    is_incomplete: Option<oneshot::Sender<()>>,
}

struct Renewal {
    context: CallerContext,
    ids: Vec<i64>,
    response: oneshot::Sender<Renewed>,
}

impl RenewalQueue {
    /// For the first renewal of a batch, returns a future that completes when the batch is large enough.
    fn push(&self, renewal: Renewal) -> Option<oneshot::Receiver<()>> {
        let mut state = lock(&self.0);
        let mut completed = None;
        if state.waiting.is_empty() {
            let (sender, receiver) = oneshot::channel();
            state.is_incomplete = Some(sender);
            completed = Some(receiver);
        }
        state.waiting_leases += renewal.ids.len();
        state.waiting.push(renewal);
        state.peak_leases = state.peak_leases.max(state.waiting_leases + state.written_leases);
        if state.waiting_leases >= RENEWAL.batch_max.limit(state.peak_leases) {
            state.is_incomplete = None;
        }
        completed
    }

    /// Takes the batch, whose leases count as being written until they are [finished](Self::finish).
    fn take(&self) -> Vec<Renewal> {
        let mut state = lock(&self.0);
        state.written_leases += std::mem::take(&mut state.waiting_leases);
        state.peak_leases = state.written_leases;
        std::mem::take(&mut state.waiting)
    }

    fn finish(&self, leases: usize) {
        lock(&self.0).written_leases -= leases;
    }
}

/// A batch that is not taken yet. If its runtime ends first, dropping it fails the renewals.
struct PendingBatch(Option<Service>);

impl PendingBatch {
    async fn run(mut self, is_complete: oneshot::Receiver<()>) {
        // The batch is written whatever the result.
        let waited = Runtime::timeout(RENEWAL.delay_max.get(), is_complete).await;
        RENEWAL.delay_max.record(waited.is_err());
        let Some(store) = self.0.take() else { return };
        let leases_max = RENEWAL.batch_max.get().min(store.options.request_bytes_max / ID_BYTES_MAX);
        join_all(into_writes(store.renewals.take(), leases_max).into_iter().map(|renewals| write(&store, renewals)))
            .await;
    }
}

impl Drop for PendingBatch {
    fn drop(&mut self) {
        if let Some(store) = &self.0 {
            for renewal in store.renewals.take() {
                store.renewals.finish(renewal.ids.len());
            }
        }
    }
}

/// Splits a batch into writes, each of which is authorized for one caller.
fn into_writes(mut batch: Vec<Renewal>, leases_max: usize) -> Vec<Vec<Renewal>> {
    batch.sort_by(|a, b| a.context.user().cmp(&b.context.user()));
    let mut writes = Vec::<Vec<Renewal>>::new();
    let mut leases = 0;
    for renewal in batch {
        leases += renewal.ids.len();
        match writes.last_mut() {
            Some(write) if leases <= leases_max && write[0].context.has_same_authorization(&renewal.context) => {
                write.push(renewal)
            }
            _ => {
                leases = renewal.ids.len();
                writes.push(vec![renewal]);
            }
        }
    }
    writes
}

/// Writes the renewals of one caller, and responds to them. Gives up when all of their streams have ended.
async fn write(store: &Service, mut renewals: Vec<Renewal>) {
    let ids = Vec::from_iter(renewals.iter().flat_map(|renewal| &renewal.ids).copied());
    let leases = ids.len();
    probe!("renewal: several streams share a write", renewals.len() > 1);
    let caller = store.with_context(renewals[0].context.clone());
    let abandoned = async {
        for renewal in &mut renewals {
            renewal.response.cancellation().await;
        }
    };
    let renewed = Runtime::select2(abandoned, caller.renew(ids, Idempotency::NONE)).await;
    // Before the responses, which make clients renew again.
    store.renewals.finish(leases);
    let (Select2::Second(renewed), mut first) = (renewed, 0) else { return };
    for Renewal { ids, response, .. } in renewals {
        let own = first..first + ids.len();
        first = own.end;
        let own = renewed.as_ref().map_err(Error::clone).and_then(|(revision, ttls)| {
            Ok((*revision, ttls.get(own).ok_or_else(Error::unexpected_response)?.to_vec()))
        });
        // The stream may have ended.
        drop(response.send(own));
    }
}

impl Service {
    /// As [`renew`](Self::renew), in one write with other renewals of the same caller. A permission error may concern
    /// one of those.
    pub(crate) async fn renew_batched(&self, ids: Vec<i64>) -> Renewed {
        let (response, renewed) = oneshot::channel();
        if let Some(is_complete) = self.renewals.push(Renewal { context: self.context.clone(), ids, response }) {
            drop(Runtime::spawn(PendingBatch(Some(self.anonymous())).run(is_complete)));
        }
        renewed.await.unwrap_or(Err(Error::Unknown(Reason::Stopping)))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use quorate::{Node, NodeConfig};
    use quorate_kv::Kv;

    use super::*;

    fn renewal(leases: usize) -> Renewal {
        Renewal { context: CallerContext::default(), ids: vec![1; leases], response: oneshot::channel().0 }
    }

    #[test]
    fn a_batch_waits_for_as_many_leases_as_were_pending() {
        let queue = RenewalQueue::default();
        assert!(queue.push(renewal(1)).expect("the first").now_or_never().is_some(), "a single client");
        assert_eq!(queue.take().len(), 1);
        let mut second = queue.push(renewal(2)).expect("the first of its batch");
        queue.finish(1);
        assert!((&mut second).now_or_never().is_none(), "three were pending");
        assert!(queue.push(renewal(1)).is_none() && second.now_or_never().is_some());
        assert_eq!(queue.take().len(), 2);
        assert!(
            queue.push(renewal(RENEWAL.batch_max.get())).expect("the first").now_or_never().is_some(),
            "it is full"
        );
    }

    #[tokio::test]
    async fn concurrent_renewals_of_one_caller_share_a_write_and_get_their_own_results() {
        let node = Node::start(NodeConfig::in_memory("n1"), Kv).await.expect("it starts");
        let store = Service::new(node.clone());
        for id in 1..=3 {
            store.grant(id, 100 * id, Idempotency::NONE).await.expect("it is granted");
        }
        let before = node.metrics().last_index;
        let other = store.as_node();
        let requests =
            [(&store, vec![3, 9]), (&store, vec![1]), (&store, vec![2; RENEWAL.batch_max.get()]), (&other, vec![2])];
        let renewed = join_all(requests.map(|(store, ids)| store.renew_batched(ids))).await;
        let ttls = Vec::from_iter(renewed.into_iter().map(|renewed| renewed.expect("it is renewed").1));
        assert_eq!(ttls, [vec![300, 0], vec![100], vec![200; RENEWAL.batch_max.get()], vec![200]]);
        assert_eq!(node.metrics().last_index - before, 3);

        assert!(other.renew_batched(vec![1]).now_or_never().is_none(), "its stream ends");
        store.renew_batched(vec![2]).await.expect("it is renewed");
        assert_eq!(node.metrics().last_index - before, 4);
    }
}
