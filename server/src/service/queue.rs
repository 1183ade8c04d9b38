//! Locks and elections. Both are a queue of keys `name/lease`, in the order of their creation, whose first one holds. Clients of etcd that do
//! this by themselves use the same keys.

use std::collections::VecDeque;

use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;
use quorate::{Bytes, Reason};
use quorate_kv::api::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, Event, KeyValue, Operand, PutRequest, RangeRequest,
    Request, Response, ResponseHeader, SortOrder, SortTarget, TxnRequest, TxnResponse,
};
use quorate_kv::{Refusal, Span};

use super::scans::Reader;
use super::{Call, Denial, Error, Filter, Store, Watch, Watched, Watcher};

/// The time to live of the lease that a client gets who brings none.
pub(crate) const LOCK_TTL_S: i64 = 60;

/// A place in a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ticket {
    pub(crate) name: Bytes,
    pub(crate) key: Bytes,
    /// The revision that created the key. Each holder has a greater one than the one before.
    pub(crate) revision: i64,
    pub(crate) lease: i64,
}

impl<P: Platform> Store<P> {
    /// Waits until the key of this lease is the first of its queue; `None` if it was deleted before. A key that is there keeps its place.
    pub(crate) async fn queue_up(
        &self,
        name: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Option<(ResponseHeader, Ticket)>, Error> {
        let lease = if lease == 0 { self.grant(0, LOCK_TTL_S).await?.1 } else { lease };
        let mut ticket = Ticket::new(name, lease);
        let (get, first) = (ticket.get(), Request::Range(first_of(&ticket.name)));
        let create = vec![ticket.put(value.clone()), get.clone(), first.clone()];
        let (header, [own, first]) = found(self.txn(txn(ticket.is_there(), create, vec![get, first])).await?);
        let own = own.ok_or_else(Error::other_answer)?;
        ticket.revision = own.create_revision;
        if own.value != value {
            self.proclaim(&ticket, value).await?;
        }
        if first.is_some_and(|first| first.key == ticket.key) {
            return Ok(Some((header, ticket)));
        }
        let mut waiting = Waiting(Some((self.clone(), ticket.clone())));
        let turn = self.wait_for_turn(&ticket).await?;
        waiting.0 = None;
        Ok(turn.map(|header| (header, ticket)))
    }

    async fn wait_for_turn(&self, ticket: &Ticket) -> Result<Option<ResponseHeader>, Error> {
        let before = RangeRequest {
            sort_order: SortOrder::Descend.into(),
            max_create_revision: ticket.revision - 1,
            ..first_of(&ticket.name)
        };
        loop {
            let look = self.txn(txn(ticket.is_there(), vec![Request::Range(before.clone())], vec![])).await?;
            if !look.succeeded {
                return Ok(None);
            }
            let (header, [before]) = found(look);
            let Some(before) = before else { return Ok(Some(header)) };
            self.wait_for_deletion(header, [&before.key, &ticket.key]).await?;
        }
    }

    /// Waits until one of these keys may have been deleted after the revision in the header.
    pub(super) async fn wait_for_deletion(&self, header: ResponseHeader, keys: [&Bytes; 2]) -> Result<(), Error> {
        let mut watch = Watch::new(self.clone());
        for key in keys {
            let filter = Filter { puts: false, ..Filter::ALL_EVENTS };
            watch.add(None, Watcher { filter, ..after(header, Span::Key(key.clone())) }).await?;
        }
        next_events(&mut watch).await.map(drop)
    }

    /// Gives the key of a ticket another value.
    pub(crate) async fn proclaim(&self, ticket: &Ticket, value: Bytes) -> Result<ResponseHeader, Error> {
        let done = self.txn(txn(ticket.is_there(), vec![ticket.put(value)], vec![])).await?;
        Ok(done.header.filter(|_| done.succeeded).ok_or(Denial::NotElected)?)
    }

    pub(crate) async fn resign(&self, ticket: &Ticket) -> Result<ResponseHeader, Error> {
        Ok(self.txn(txn(ticket.is_there(), vec![ticket.delete()], vec![])).await?.header.unwrap_or_default())
    }

    /// The first of a queue now.
    pub(crate) async fn holder(&self, name: &[u8]) -> Result<(ResponseHeader, Option<KeyValue>), Error> {
        let mut first = self.range_for(Reader::Stream, first_of(name)).await?.value;
        Ok((first.header.unwrap_or_default(), first.kvs.pop()))
    }
}

impl Ticket {
    /// The place of a lease, before it is taken.
    pub(super) fn new(name: Bytes, lease: i64) -> Self {
        let suffix = format!("/{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
        let key = Bytes::from([&name, suffix.as_bytes()].concat());
        Self { name, key, revision: 0, lease }
    }

    pub(super) fn is_there(&self) -> Compare {
        let (target, operand) = (CompareTarget::Create.into(), Some(Operand::CreateRevision(self.revision)));
        Compare { key: self.key.clone(), target, operand, ..Compare::default() }
    }

    fn is_first(&self) -> Compare {
        let RangeRequest { key, range_end, .. } = first_of(&self.name);
        let operand = Some(Operand::CreateRevision(self.revision - 1));
        Compare { key, range_end, result: CompareResult::Greater.into(), operand, ..self.is_there() }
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

/// Takes a key out of its queue when its client stops waiting. Not if it is the first by then: the client may have asked again at another node,
/// and hold the lock.
struct Waiting<P: Platform>(Option<(Store<P>, Ticket)>);

impl<P: Platform> Drop for Waiting<P> {
    fn drop(&mut self) {
        let Some((store, ticket)) = self.0.take() else { return };
        let unless_first = Request::Txn(txn(ticket.is_first(), vec![], vec![ticket.delete()]));
        let leave = txn(ticket.is_there(), vec![unless_first], vec![]);
        // If this fails, the key goes with its lease.
        drop(P::Runtime::spawn(async move { drop(store.txn(leave).await) }));
    }
}

/// Follows the first of a queue: every holder, and every value of it.
pub(crate) struct Observer<P: Platform> {
    store: Store<P>,
    name: Bytes,
    /// `None` at the beginning, and after a compaction has overtaken it.
    watch: Option<Watch<P>>,
    events: VecDeque<Event>,
    holder: Option<KeyValue>,
}

impl<P: Platform> Observer<P> {
    pub(crate) fn new(store: Store<P>, name: Bytes) -> Self {
        Self { store, name, watch: None, events: VecDeque::new(), holder: None }
    }

    pub(crate) async fn next(&mut self) -> Result<(ResponseHeader, KeyValue), Error> {
        loop {
            match self.look().await {
                Ok((_, holder)) if holder == self.holder => {}
                Ok((header, Some(holder))) => return Ok((header, self.holder.insert(holder).clone())),
                Ok((_, None)) => self.holder = None,
                Err(Error::Refused(Refusal::Compacted)) => (self.watch, self.events) = (None, VecDeque::new()),
                Err(error) => return Err(error),
            }
        }
    }

    /// The holder at the next revision at which it may have changed.
    async fn look(&mut self) -> Result<(ResponseHeader, Option<KeyValue>), Error> {
        let Some(watch) = &mut self.watch else {
            let (header, holder) = self.store.holder(&self.name).await?;
            self.watch
                .insert(Watch::new(self.store.clone()))
                .add(None, after(header, first_of(&self.name).span()))
                .await?;
            return Ok((header, holder));
        };
        loop {
            let Some(event) = self.events.pop_front() else {
                self.events.shrink_to_fit();
                self.events = next_events(watch).await?.ok_or(Refusal::Compacted)?.into();
                continue;
            };
            let KeyValue { key, mod_revision: revision, .. } = event.kv.unwrap_or_default();
            if self.holder.as_ref().is_none_or(|holder| holder.key == key) {
                let then = RangeRequest { revision, serializable: true, ..first_of(&self.name) };
                let holder = self.store.range_for(Reader::Stream, then).await?.value.kvs.pop();
                return Ok((self.store.header(revision.unsigned_abs()), holder));
            }
        }
    }
}

/// Waits for events; `None` if some were compacted. A node without a leader would not hear of them, so its client has to ask another one.
async fn next_events<P: Platform>(watch: &mut Watch<P>) -> Result<Option<Vec<Event>>, Error> {
    loop {
        match watch.called(true).await {
            Call::Events => {}
            Call::NoLeader => return Err(Error::NotApplied(Reason::NoLeader)),
            Call::Ended => return Err(Error::NotApplied(Reason::Stopping)),
        }
        match watch.next().await? {
            Some(Watched::Events { events, .. }) if !events.value.is_empty() => return Ok(Some(events.value)),
            Some(Watched::Compacted { .. }) => return Ok(None),
            Some(Watched::Ended { why, .. }) => return Err(why),
            Some(Watched::Events { .. }) | None => {}
        }
    }
}

fn after(header: ResponseHeader, span: Span) -> Watcher {
    Watcher { span, next: header.revision.unsigned_abs() + 1, filter: Filter::ALL_EVENTS, takes_fragments: true }
}

pub(super) fn first_of(name: &[u8]) -> RangeRequest {
    // '0' is the byte after '/'.
    let (key, range_end) = ([name, b"/"].concat().into(), [name, b"0"].concat().into());
    RangeRequest { key, range_end, limit: 1, sort_target: SortTarget::Create.into(), ..RangeRequest::default() }
}

pub(super) fn txn(compare: Compare, success: Vec<Request>, failure: Vec<Request>) -> TxnRequest {
    let ops = |requests: Vec<Request>| requests.into_iter().map(Into::into).collect();
    TxnRequest { compare: vec![compare], success: ops(success), failure: ops(failure) }
}

/// What each range of a transaction found.
pub(super) fn found<const N: usize>(done: TxnResponse) -> (ResponseHeader, [Option<KeyValue>; N]) {
    let mut ranges = done.responses.into_iter().filter_map(|op| match op.response {
        Some(Response::Range(mut range)) => Some(range.kvs.pop()),
        _ => None,
    });
    (done.header.unwrap_or_default(), std::array::from_fn(|_| ranges.next().flatten()))
}
