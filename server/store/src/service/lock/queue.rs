//! The queue behind locks and elections: keys `name/lease` ordered by create revision, of which the first is the
//! holder. etcd's client-side recipes use the same keys.

use std::collections::VecDeque;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Bytes, Consistency, Reason};
use quorate_core::probe;
use quorate_kv::api::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, Event, KeyValue, Operand, PutRequest, RangeRequest,
    Request, Response, ResponseHeader, TxnRequest, TxnResponse,
};
use quorate_kv::{KeyRange, KvError};

use super::state::{LockState, OwnEntry, QueueKeys, QueueScan, queue_bounds, queue_range};
use crate::service::{
    Error, EventFilter, Idempotency, Result, Service, ServiceError, WatchSpec, WatchStream, WatchUpdate, WatchWakeup,
};
use crate::tuning::LOCK;

/// The TTL of the lease granted to a client that brings none.
pub(crate) const LOCK_TTL_S: i64 = 60;

/// An entry in a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LockKey {
    pub(crate) name: Bytes,
    pub(crate) key: Bytes,
    /// The key's create revision. It increases with each holder, so it serves as a fencing token.
    pub(crate) revision: i64,
    pub(crate) lease: i64,
}

/// The result of an attempt to remove an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dequeued {
    Removed,
    /// It stays, because any request with its lease may have been granted the lock.
    IsFirst,
    /// Another request has written or deleted it.
    IsShared,
}

impl Service {
    /// Waits until this lease's key is first in its queue; `None` if it is deleted. An existing key keeps its position.
    pub(crate) async fn campaign(
        &self,
        name: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Option<(ResponseHeader, LockKey)>> {
        let lease = if lease == 0 { self.grant(0, LOCK_TTL_S, Idempotency::NONE).await?.1 } else { lease };
        let mut lock_key = LockKey::new(name, lease);
        // Every replica applies this while other writes wait, so it must not scan the queue.
        let put = lock_key.put(value.clone());
        let join = txn(lock_key.exists(), vec![put.clone(), lock_key.get()], vec![lock_key.get()]);
        let mut entered = self.txn(txn(lock_key.is_queue_empty(), vec![put], vec![Request::Txn(join)])).await?;
        if entered.succeeded {
            let header = entered.header.unwrap_or_default();
            return Ok(Some((header, LockKey { revision: header.revision, ..lock_key })));
        }
        let Some(Response::Txn(joined)) = entered.responses.pop().and_then(|op| op.response) else {
            return Err(Error::unexpected_response());
        };
        let is_creator = joined.succeeded;
        let (_, [own]) = range_results(joined);
        let own = own.ok_or_else(Error::unexpected_response)?;
        lock_key.revision = own.create_revision;
        if own.value != value {
            probe!("election: a campaign finds its entry with another value");
            self.proclaim(&lock_key, value).await?;
        }
        let mut waiting = DequeueOnDrop { entry: Some((self.clone(), lock_key.clone())), is_creator };
        let acquired = self.wait_until_first(&lock_key).await?;
        waiting.entry = None;
        Ok(acquired.map(|header| (header, lock_key)))
    }

    async fn wait_until_first(&self, lock_key: &LockKey) -> Result<Option<ResponseHeader>> {
        loop {
            let queue = self.position(lock_key, QueueKeys::All).await?;
            if queue.own.is_none() {
                return Ok(None);
            }
            let header = self.header(queue.revision);
            let Some(KeyValue { key: before, .. }) = queue.predecessor else { return Ok(Some(header)) };
            self.wait_for_deletion(header, [&before, &lock_key.key]).await?;
        }
    }

    /// Removes the entry of a campaign whose client has stopped waiting.
    async fn withdraw(&self, lock_key: &LockKey, is_creator: bool) -> Result<()> {
        let is_unshared = lock_key.is_written_at(lock_key.revision);
        if is_creator && self.dequeue_unless_first(lock_key, is_unshared).await? != Dequeued::IsShared {
            return Ok(());
        }
        // A REST request may share the entry. It holds the lock even behind keys that only etcd's clients wait for.
        for _ in 0..LOCK.dequeue_attempts.get() {
            let queue = self.position(lock_key, QueueKeys::Leased).await?;
            let Some((_, before)) = queue.own.zip(queue.predecessor) else { break };
            let before = LockKey { key: before.key, revision: before.create_revision, ..lock_key.clone() };
            let leave = Request::Txn(txn(lock_key.exists(), vec![lock_key.delete()], vec![]));
            if self.txn(txn(before.exists(), vec![leave], vec![])).await?.succeeded {
                break;
            }
        }
        Ok(())
    }

    /// Removes an entry if `is_own` holds, unless the entry is first: another request with its lease may hold the lock.
    pub(super) async fn dequeue_unless_first(&self, lock_key: &LockKey, is_own: Compare) -> Result<Dequeued> {
        let unless_first = Request::Txn(txn(lock_key.is_first(), vec![], vec![lock_key.delete()]));
        let mut done = self.txn(txn(is_own, vec![unless_first], vec![])).await?;
        Ok(match done.responses.pop().and_then(|op| op.response) {
            Some(Response::Txn(inner)) if inner.succeeded => Dequeued::IsFirst,
            Some(_) => Dequeued::Removed,
            None => Dequeued::IsShared,
        })
    }

    /// The current queue, as seen from an entry.
    pub(super) async fn position(&self, lock_key: &LockKey, keys: QueueKeys) -> Result<LockState> {
        self.view(Consistency::Linearizable).await?;
        let own = OwnEntry { key: lock_key.key.clone(), create_revision: lock_key.revision };
        self.read_queue(QueueScan { name: lock_key.name.clone(), keys, revision: None }, Some(own)).await
    }

    /// Waits until one of `keys` may have been deleted after the header's revision.
    pub(super) async fn wait_for_deletion(&self, header: ResponseHeader, keys: [&Bytes; 2]) -> Result<()> {
        let mut watch = WatchStream::new(self.clone());
        for key in keys {
            let filter = EventFilter { puts: false, ..EventFilter::ALL_EVENTS };
            watch.add(None, WatchSpec { filter, ..watcher_after(header, KeyRange::Key(key.clone())) }).await?;
        }
        next_events(&mut watch).await.map(drop)
    }

    /// Changes the value of an entry.
    pub(crate) async fn proclaim(&self, lock_key: &LockKey, value: Bytes) -> Result<ResponseHeader> {
        let done = self.txn(txn(lock_key.exists(), vec![lock_key.put(value)], vec![])).await?;
        Ok(done.header.filter(|_| done.succeeded).ok_or(ServiceError::ElectionNotLeader)?)
    }

    pub(crate) async fn resign(&self, lock_key: &LockKey) -> Result<ResponseHeader> {
        Ok(self.txn(txn(lock_key.exists(), vec![lock_key.delete()], vec![])).await?.header.unwrap_or_default())
    }

    /// The current first entry of a queue.
    pub(crate) async fn holder(&self, name: &[u8]) -> Result<(ResponseHeader, Option<KeyValue>)> {
        self.view(Consistency::Linearizable).await?;
        let scan = QueueScan { name: Bytes::copy_from_slice(name), keys: QueueKeys::All, revision: None };
        let queue = self.read_queue(scan, None).await?;
        Ok((self.header(queue.revision), queue.holder))
    }
}

impl LockKey {
    /// The entry for a lease, before its key is created.
    pub(super) fn new(name: Bytes, lease: i64) -> Self {
        let suffix = format!("/{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
        let key = Bytes::from([&name, suffix.as_bytes()].concat());
        Self { name, key, revision: 0, lease }
    }

    pub(super) fn exists(&self) -> Compare {
        Compare {
            key: self.key.clone(),
            target: CompareTarget::Create.into(),
            operand: Some(Operand::CreateRevision(self.revision)),
            ..Compare::default()
        }
    }

    pub(super) fn is_written_at(&self, revision: i64) -> Compare {
        Compare { target: CompareTarget::Mod.into(), operand: Some(Operand::ModRevision(revision)), ..self.exists() }
    }

    fn is_first(&self) -> Compare {
        self.compare_queue(CompareResult::Greater, self.revision - 1)
    }

    fn is_queue_empty(&self) -> Compare {
        self.compare_queue(CompareResult::Equal, 0)
    }

    /// Compares the create revisions of all entries. It reads only up to the first one for which it is false.
    fn compare_queue(&self, result: CompareResult, revision: i64) -> Compare {
        let [key, range_end] = queue_bounds(&self.name);
        let operand = Some(Operand::CreateRevision(revision));
        Compare { key, range_end, result: result.into(), operand, ..self.exists() }
    }

    pub(super) fn get(&self) -> Request {
        Request::Range(RangeRequest { key: self.key.clone(), ..RangeRequest::default() })
    }

    pub(super) fn put(&self, value: Bytes) -> Request {
        Request::Put(PutRequest { key: self.key.clone(), value, lease: self.lease, ..PutRequest::default() })
    }

    pub(super) fn delete(&self) -> Request {
        Request::DeleteRange(DeleteRangeRequest { key: self.key.clone(), ..DeleteRangeRequest::default() })
    }
}

/// Removes an entry when its client stops waiting, unless it is first by then: the client may have retried at another
/// node, and hold the lock.
struct DequeueOnDrop {
    entry: Option<(Service, LockKey)>,
    /// Whether this campaign has created the key.
    is_creator: bool,
}

impl Drop for DequeueOnDrop {
    fn drop(&mut self) {
        let Some((store, lock_key)) = self.entry.take() else { return };
        let is_creator = self.is_creator;
        // If this fails, the key expires with its lease.
        drop(Runtime::spawn(async move { drop(store.withdraw(&lock_key, is_creator).await) }));
    }
}

/// Follows the head of a queue: every holder, and each of its values.
pub(crate) struct ElectionObserver {
    store: Service,
    name: Bytes,
    /// `None` at first, and after a compaction has overtaken the watch.
    watch: Option<WatchStream>,
    events: VecDeque<Event>,
    holder: Option<KeyValue>,
}

impl ElectionObserver {
    pub(crate) fn new(store: Service, name: Bytes) -> Self {
        Self { store, name, watch: None, events: VecDeque::new(), holder: None }
    }

    pub(crate) async fn next(&mut self) -> Result<(ResponseHeader, KeyValue)> {
        loop {
            match self.next_holder().await {
                Ok((_, holder)) if holder == self.holder => {}
                Ok((header, Some(holder))) => return Ok((header, self.holder.insert(holder).clone())),
                Ok((_, None)) => self.holder = None,
                Err(Error::Kv(KvError::Compacted)) => {
                    probe!("election: a compaction overtakes an observer");
                    self.watch = None;
                    self.events = VecDeque::new();
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// The holder at the next revision at which it may have changed.
    async fn next_holder(&mut self) -> Result<(ResponseHeader, Option<KeyValue>)> {
        let Some(watch) = &mut self.watch else {
            let (header, holder) = self.store.holder(&self.name).await?;
            let watcher = watcher_after(header, queue_range(&self.name));
            self.watch.insert(WatchStream::new(self.store.clone())).add(None, watcher).await?;
            return Ok((header, holder));
        };
        loop {
            let Some(event) = self.events.pop_front() else {
                self.events.shrink_to_fit();
                self.events = next_events(watch).await?.ok_or(KvError::Compacted)?.into();
                continue;
            };
            let KeyValue { key, mod_revision: revision, .. } = event.kv.unwrap_or_default();
            if self.holder.as_ref().is_none_or(|holder| holder.key == key) {
                let revision = revision.unsigned_abs();
                let then = QueueScan { name: self.name.clone(), keys: QueueKeys::All, revision: Some(revision) };
                return Ok((self.store.header(revision), self.store.read_queue(then, None).await?.holder));
            }
        }
    }
}

/// Waits for events; `None` if some were compacted. Fails without a leader, so that the client tries another node.
async fn next_events(watch: &mut WatchStream) -> Result<Option<Vec<Event>>> {
    loop {
        match watch.wait(true).await {
            WatchWakeup::Events => {}
            WatchWakeup::NoLeader => return Err(Error::NotApplied(Reason::NoLeader)),
            WatchWakeup::Stopped => return Err(Error::NotApplied(Reason::Stopping)),
        }
        match watch.next().await? {
            Some(WatchUpdate::Events { events, .. }) if !events.value.is_empty() => return Ok(Some(events.value)),
            Some(WatchUpdate::Compacted { .. }) => return Ok(None),
            Some(WatchUpdate::Canceled { why, .. }) => return Err(why),
            Some(WatchUpdate::Events { .. }) | None => {}
        }
    }
}

fn watcher_after(header: ResponseHeader, range: KeyRange) -> WatchSpec {
    let next = header.revision.unsigned_abs() + 1;
    WatchSpec { range, next, filter: EventFilter::ALL_EVENTS, takes_fragments: true }
}

pub(super) fn txn(compare: Compare, success: Vec<Request>, failure: Vec<Request>) -> TxnRequest {
    let ops = |requests: Vec<Request>| requests.into_iter().map(Into::into).collect();
    TxnRequest { compare: vec![compare], success: ops(success), failure: ops(failure) }
}

/// The result of each range in a transaction.
pub(super) fn range_results<const N: usize>(done: TxnResponse) -> (ResponseHeader, [Option<KeyValue>; N]) {
    let mut ranges = done.responses.into_iter().filter_map(|op| match op.response {
        Some(Response::Range(mut range)) => Some(range.kvs.pop()),
        _ => None,
    });
    (done.header.unwrap_or_default(), std::array::from_fn(|_| ranges.next().flatten()))
}
