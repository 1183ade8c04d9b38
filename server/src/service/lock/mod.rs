//! Locks for clients that keep no session: they may wait for a limited time, bring no lease, and repeat a request at another node. The keys are
//! those of the [queue](super::queue), so these clients and etcd's exclude each other.
//!
//! Several requests can be about one place: a repeat may arrive before the first node notices that its client has left. So each request writes the
//! key, and removes it only if it was the last one to write it and no other can have been told that it holds the lock.

mod line;

use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::{AsyncRuntime, Instant, Select2, Select3};
use quorate::inside::{Moment, Platform};
use quorate::{Bytes, Consistency, Reason};
use quorate_core::StateRef;
use quorate_kv::Refusal;
use quorate_kv::api::{Compare, CompareTarget, KeyValue, Operand, PutRequest, Request, TxnResponse};

pub(crate) use self::line::Line;

use super::finishing::finishing;
use super::queue::{Ticket, first_of, found, txn};
use super::{Error, Once, Store};

/// So long a place is kept for a client that has left, if it can come back with a repeat.
const KEPT_FOR: Duration = Duration::from_secs(3);
/// A lease is renewed so often in its time to live.
const RENEWALS: u32 = 3;
/// So often, and with this pause, a node tries to give up a place. A lease that its client goes on renewing would keep it for ever.
const LEAVE_TRIES: u32 = 30;
const LEAVE_PAUSE: Duration = Duration::from_secs(1);

/// A request for a lock.
pub(crate) struct Bid {
    pub(crate) name: Bytes,
    pub(crate) tenure: Tenure,
    /// `None`: without a limit.
    pub(crate) wait: Option<Duration>,
    /// The value of the key.
    pub(crate) holder: Bytes,
}

/// How long a lock is held if nobody releases it.
#[derive(Clone, Copy)]
pub(crate) enum Tenure {
    /// As long as this lease of the client lives.
    Lease(i64),
    /// A lease with this time to live is made, and renewed until the client is answered.
    Seconds(i64),
}

/// The end of a wait.
pub(crate) enum Waited {
    Held {
        ticket: Ticket,
        ttl_s: i64,
        /// Whether an earlier request had taken the place.
        is_repeat: bool,
    },
    /// The time is over, and this one holds the lock.
    Locked(KeyValue),
    /// The place has left the queue: its lease has ended, or somebody has deleted it.
    Lost,
}

impl<P: Platform> Store<P> {
    /// Waits for a lock. If the caller stops waiting, the place is given up.
    pub(crate) async fn lock(&self, bid: Bid, once: &Once) -> Result<Waited, Error> {
        let identity = once.identity(self.caller());
        if identity.is_some() {
            // It changes nothing, and is refused if the key is that of another request. The queue says what a repeat gets: the first answer would
            // promise a lock that may be lost by now.
            self.renew_once(Vec::new(), once).await.map_err(Error::of_preparation)?;
        }
        if bid.wait == Some(Duration::ZERO)
            && let Some(holder) = self.line(&bid.name, 0).await?.holder
            && bid.key(identity).is_none_or(|own| own != holder.key)
        {
            return Ok(Waited::Locked(holder));
        }
        let (client, mut answer) = oneshot::channel();
        // When the caller has gone, it has to learn what became of a write, and undo it.
        let work = finishing::<P, _>(serve(self.clone(), bid, identity, client));
        let answer = match P::Runtime::select2(&mut answer, work).await {
            Select2::First(answer) => answer,
            Select2::Second(()) => answer.await,
        };
        answer.unwrap_or_else(|_| Err(Error::other_answer()))
    }

    /// The queue of a lock now, as the place with this token sees it.
    pub(crate) async fn line(&self, name: &Bytes, token: i64) -> Result<Line, Error> {
        let (view, name) = (self.view(Consistency::Linearizable).await?, name.clone());
        self.rights(&view)?.read(&first_of(&name).span())?;
        Ok(self.query(&view, move |state: &dyn StateRef| Line::read(state, &name, token)).await?)
    }

    /// Releases a lock. The transaction succeeds if the holder has this token.
    pub(crate) async fn unlock(&self, name: Bytes, token: i64, once: &Once) -> Result<TxnResponse, Error> {
        let holder = self.line(&name, 0).await?.holder.filter(|holder| holder.create_revision == token);
        // No key has a negative revision.
        let (key, revision) =
            holder.map_or_else(|| (Ticket::new(name.clone(), 0).key, -1), |holder| (holder.key, token));
        let ticket = Ticket { name, key, revision, lease: 0 };
        self.txn_once(txn(ticket.is_there(), vec![ticket.delete()], vec![]), once).await
    }
}

impl Bid {
    /// The key of its place; `None` if that is named after a lease that is still to be made.
    fn key(&self, identity: Option<u64>) -> Option<Bytes> {
        let number = match self.tenure {
            Tenure::Lease(lease) => lease,
            Tenure::Seconds(_) => (identity? >> 1).cast_signed(),
        };
        Some(Ticket::new(self.name.clone(), number).key)
    }
}

/// `identity` is the same for all repeats of a request, if it can have any.
async fn serve<P: Platform>(
    store: Store<P>,
    bid: Bid,
    identity: Option<u64>,
    mut client: oneshot::Sender<Result<Waited, Error>>,
) {
    let mut place = match Place::take(&store, &bid, identity).await {
        Ok(place) => place,
        Err(error) => return drop(client.send(Err(error))),
    };
    let renewing = keep_alive(&store, place.ticket.lease, place.ttl_s, place.owns_lease, place.is_repeat());
    let waited = match P::Runtime::select3(client.cancellation(), place.wait(bid.wait), renewing).await {
        Select3::Second(waited) => Some(waited),
        Select3::First(()) | Select3::Third(()) => None,
    };
    match waited {
        Some(Ok(over @ (Waited::Locked(_) | Waited::Lost))) => {
            let left = place.leave(matches!(over, Waited::Lost)).await;
            match left {
                Ok(()) => return drop(client.send(Ok(over))),
                Err(error) => drop(client.send(Err(error.after_write()))),
            }
        }
        Some(Ok(held)) => match client.send(Ok(held)) {
            Ok(()) => return,
            Err(_unheard) => {}
        },
        Some(Err(error)) => drop(client.send(Err(error.after_write()))),
        None => {}
    }
    if identity.is_some() {
        P::Runtime::sleep(KEPT_FOR).await;
    }
    for _ in 0..LEAVE_TRIES {
        if matches!(place.leave(false).await, Ok(()) | Err(Error::NotApplied(Reason::Stopping) | Error::Barred(_))) {
            return;
        }
        P::Runtime::sleep(LEAVE_PAUSE).await;
    }
}

/// Never ends. A client cannot renew a lease that it has not been told of.
async fn keep_alive<P: Platform>(store: &Store<P>, lease: i64, ttl_s: i64, is_needed: bool, is_inherited: bool) {
    if !is_needed {
        return std::future::pending().await;
    }
    if is_inherited {
        // Nobody may have renewed it for most of its time.
        drop(store.renew(vec![lease]).await);
    }
    loop {
        P::Runtime::sleep(Duration::from_secs(ttl_s.unsigned_abs()) / RENEWALS).await;
        // If the lease ends, its key is deleted, and the wait sees that.
        drop(store.renew(vec![lease]).await);
    }
}

/// A key in a queue, as one request knows it.
struct Place<'a, P: Platform> {
    store: &'a Store<P>,
    ticket: Ticket,
    holder: Bytes,
    ttl_s: i64,
    /// Whether the lease was made for this place.
    owns_lease: bool,
    /// The revision at which this request wrote the key.
    written: i64,
    /// Whether no other request can have been told that it holds the lock, unless it has written the key since.
    may_leave: bool,
}

impl<'a, P: Platform> Place<'a, P> {
    /// Goes to the end of the queue, or takes over the place that is there, with its lease.
    async fn take(store: &'a Store<P>, bid: &Bid, identity: Option<u64>) -> Result<Self, Error> {
        let (lease, ttl_s, owns_lease) = match bid.tenure {
            Tenure::Lease(id) => {
                (id, store.remaining(id, false).await?.value.lease.ok_or(Refusal::LeaseNotFound)?.0.ttl_s, false)
            }
            Tenure::Seconds(ttl_s) => {
                let (_, id, ttl_s) = store.grant(0, ttl_s).await.map_err(Error::of_preparation)?;
                (id, ttl_s, true)
            }
        };
        let mut ticket = Ticket::new(bid.name.clone(), lease);
        ticket.key = bid.key(identity).unwrap_or(ticket.key);
        let holder = bid.holder.clone();
        let again = match owns_lease {
            true => Request::Put(PutRequest {
                key: ticket.key.clone(),
                value: holder.clone(),
                ignore_lease: true,
                ..PutRequest::default()
            }),
            false => ticket.put(holder.clone()),
        };
        let enter = txn(ticket.is_there(), vec![ticket.put(holder.clone()), ticket.get()], vec![again, ticket.get()]);
        let entered = store.txn(enter).await;
        let is_unused = match &entered {
            Ok(entered) => !entered.succeeded,
            // A repeat may have taken over the place.
            Err(Error::Unknown(_)) => identity.is_none(),
            Err(_) => true,
        };
        if owns_lease && is_unused {
            let store = store.clone();
            drop(P::Runtime::spawn(async move { drop(store.revoke(lease).await) }));
        }
        let entered = entered?;
        let may_leave = entered.succeeded;
        let (_, [own]) = found(entered);
        let own = own.ok_or_else(Error::other_answer)?;
        let ticket = Ticket { revision: own.create_revision, lease: own.lease, ..ticket };
        Ok(Self { store, ticket, holder, ttl_s, owns_lease, written: own.mod_revision, may_leave })
    }

    /// Whether an earlier request has made the key.
    fn is_repeat(&self) -> bool {
        self.written != self.ticket.revision
    }

    async fn wait(&mut self, limit: Option<Duration>) -> Result<Waited, Error> {
        let began = Moment::<P>::now();
        let (store, is_repeat) = (self.store, self.is_repeat());
        let mut is_fresh = !is_repeat;
        loop {
            let line = store.line(&self.ticket.name, self.ticket.revision).await?;
            let Some(own) = line.own else { return Ok(Waited::Lost) };
            let Some((before, holder)) = line.before.zip(line.holder) else {
                return Ok(match self.confirm(&own, is_fresh).await? {
                    true => Waited::Held { ticket: self.ticket.clone(), ttl_s: self.ttl_s, is_repeat },
                    false => Waited::Lost,
                });
            };
            (self.may_leave, is_fresh) = (true, false);
            let changed = store.wait_for_deletion(store.header(line.revision), [&before.key, &own.key]);
            match limit.map(|limit| limit.saturating_sub(began.elapsed())) {
                None => changed.await?,
                Some(Duration::ZERO) => return Ok(Waited::Locked(holder)),
                // The last look decides.
                Some(left) => P::Runtime::timeout(left, changed).await.unwrap_or(Ok(()))?,
            }
        }
    }

    /// Makes sure that no other request removes the place, and that the client has all of its time. Returns whether the place is still there.
    async fn confirm(&mut self, own: &KeyValue, is_fresh: bool) -> Result<bool, Error> {
        let (store, ticket) = (self.store, &self.ticket);
        if own.mod_revision != self.written {
            self.may_leave = false;
            if !store.txn(txn(ticket.is_there(), vec![ticket.put(self.holder.clone())], vec![])).await?.succeeded {
                return Ok(false);
            }
        }
        if self.owns_lease && !is_fresh {
            return Ok(store.renew(vec![ticket.lease]).await?.1 != [0]);
        }
        Ok(true)
    }

    /// If this fails, or the client has lost its permission, the key stays until its lease ends.
    async fn leave(&self, is_lost: bool) -> Result<(), Error> {
        let (target, operand) = (CompareTarget::Mod.into(), Some(Operand::ModRevision(self.written)));
        let leave = txn(Compare { target, operand, ..self.ticket.is_there() }, vec![self.ticket.delete()], vec![]);
        let store = self.store;
        let is_gone = is_lost || (self.may_leave && store.txn(leave).await?.succeeded);
        // A repeat that finds no place makes another lease.
        if is_gone && self.owns_lease {
            drop(store.revoke(self.ticket.lease).await);
        }
        Ok(())
    }
}
