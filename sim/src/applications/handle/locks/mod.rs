//! The activity `locks`: exclusion, fencing, and each way in which a holder or a waiter leaves.

pub(super) mod shared;

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Either, pending, select};
use model::api::ByteString;
use model::api::kv::{KeyValue, Operand};
use model::api::lock::{entry_key, queue_range};
use model::state::mvcc::Keys;
use openraft_rt::Instant;
use quorate::inside::Moment;
use quorate_store::{Error, Lock};

use self::shared::Method;
use super::actor::{Actor, Call, require};
use super::data::{Part, entry_text, quoted};
use super::leases::{self, ENDLESS_TTL};
use super::transactions::{self, Condition, equals, put_new_value};
use crate::applications::goals;
use crate::knobs;

const EXCLUSIVE: &str = "the handle grants a lock only to the first in its queue";
pub(super) const ACQUIRED: &str = "a waiter of the handle gets a lock that is released";
const TRY_LOCK: &str = "a try_lock of the handle takes a lock if and only if it is free";
const LOST_IF_DELETED: &str = "Lock::lost completes after the lock's key is deleted";
const NOT_LOST_EARLY: &str = "Lock::lost completes only after the lock's key is deleted or its lease is lost";
const FENCED: &str = "a lock fences no write after its key is deleted";
const NAMES: &str = "the handle rejects the name of a lock that is empty or too long";

/// One name is a prefix of the others, and the locks are independent.
const NAMES_IN_USE: [&str; 5] = ["lock", "lock", "lock", "lock-2", "lock/a"];
/// Keys without a lease below the first name. They are no entries, although some look like one.
const FOREIGN_KEYS: [&str; 5] = ["lock/", "lock/0", "lock/a/0", "lock/a/b/c", "lock/x"];
/// The longest name that the manual allows.
const NAME_BYTES_MAX: usize = 4_078;

/// A lock or a won election, with what the rules need to know of it.
pub(super) struct Held {
    pub(super) lock: Lock,
    pub(super) key: ByteString,
    name: ByteString,
    has_shared_lease: bool,
    /// When its lease was requested, or earlier.
    requested: Moment,
}

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    let name = actor.one_of(&NAMES_IN_USE).into();
    if actor.is_final {
        // Only here is it certain that no fault makes the holder lose its lease.
        return lock(actor, &name, Duration::from_secs(2)).await?.lose(actor, Loss::KeyDeleted).await;
    }
    if actor.chance(200) {
        actor.put(&actor.one_of(&FOREIGN_KEYS).into()).await?;
    }
    let ttl = draw_ttl(actor);
    let held = match actor.below(20) {
        0 => return use_invalid_name(actor).await,
        1..3 => return leave_queue(actor).await,
        3..7 => try_lock(actor, &name, ttl).await?,
        7..9 => actor.store.timeout(actor.duration(500), lock(actor, &name, ttl)).await.transpose()?,
        9 => Some(lock(actor, &"n".repeat(NAME_BYTES_MAX).into(), ttl).await?),
        10..13 => shared::acquire_held(actor, &name, actor.one_of(&[Method::Lock, Method::TryLock])).await?,
        _ => Some(lock(actor, &name, ttl).await?),
    };
    let Some(held) = held else { return Ok(()) };
    held.work(actor).await?;
    held.leave(actor).await
}

/// A renewal takes two round trips on a follower. A TTL covers three renewals: two are required, one is a margin.
const LATENCIES_PER_TTL: u32 = 3 * 4;

/// A TTL that is long enough for a waiter to get its lock.
pub(super) fn draw_ttl(actor: &Actor) -> Duration {
    let plan = &actor.records().plan;
    let latency = Duration::from_micros(plan.setup.latency_us);
    // If a node makes one write at a time, each renewal first waits for the waiter's other write.
    let writes_per_renewal = if knobs::has_serial_writes(plan) { 2 } else { 1 };
    Duration::from_secs(1 + (writes_per_renewal * LATENCIES_PER_TTL * latency).as_secs() + actor.below(2))
}

/// The holder: the entry that was created first. An entry has a lease, and its key ends in a hexadecimal number.
pub(super) fn holder<'a>(keys: &'a Keys, name: &ByteString) -> Option<&'a KeyValue> {
    let queue = queue_range(name);
    let is_entry = |it: &&KeyValue| it.lease != 0 && it.key[queue.key.len()..].iter().all(u8::is_ascii_hexdigit);
    let entries = keys.range::<ByteString, _>(queue.bounds()).map(|(_, entry)| entry).filter(is_entry);
    entries.min_by_key(|entry| entry.create_revision)
}

/// A call has returned this lock, whose key may be known. Since the queue is ordered by creation, the rule also shows
/// that tokens increase and waiters keep their order.
pub(super) fn require_first(actor: &Actor, call: &Call, name: &ByteString, lock: &Lock, key: Option<ByteString>) {
    actor.count("calls of Lock::token");
    let token = lock.token().cast_signed();
    actor.count("calls of Lock::lease");
    let id = lock.lease().id();
    let name = name.clone();
    actor.expect(call, EXCLUSIVE, move |state| {
        let first = holder(state.mvcc.keys(), &name);
        let own = first.filter(|it| it.create_revision == token && it.lease == id.0);
        require(own.is_some_and(|own| key.as_ref().is_none_or(|key| own.key == *key)), || {
            format!("it gets token {token} with lease {id}, but the holder is {}", entry_text(first))
        })
    });
}

/// A call that does not wait has returned no lock.
pub(super) fn require_taken(actor: &Actor, call: &Call, name: &ByteString) {
    let name = name.clone();
    actor.expect(call, TRY_LOCK, move |state| {
        require(holder(state.mvcc.keys(), &name).is_some(), || "it returns None, but the lock is free".to_owned())
    });
}

/// Awaits a call that waits for a lock through all faults.
pub(super) async fn acquire(
    actor: &Actor,
    mut call: Call,
    name: &ByteString,
    request: impl Future<Output = Result<Lock, Error>>,
) -> Result<Held, Error> {
    let requested = Moment::now();
    let what = call.to_string();
    let result = actor.must(ACQUIRED, what, actor.succeed(&mut call, request)).await;
    let lock = result.inspect_err(|error| {
        actor.ensure(ACQUIRED, !error.is_transient(), || format!("{call} gives up after a transient error: {error}"));
    })?;
    Ok(Held::new(actor, &call, name, lock, requested))
}

async fn lock(actor: &Actor, name: &ByteString, ttl: Duration) -> Result<Held, Error> {
    let call = actor.begin("calls of Store::lock", quoted(&**name));
    acquire(actor, call, name, actor.store.lock(&**name, ttl)).await
}

async fn try_lock(actor: &Actor, name: &ByteString, ttl: Duration) -> Result<Option<Held>, Error> {
    let requested = Moment::now();
    let mut call = actor.begin("calls of Store::try_lock", quoted(&**name));
    let result = actor.complete(&mut call, actor.store.try_lock(&**name, ttl)).await;
    let lock = result.inspect_err(|error| {
        // The attempt's own lease may be lost.
        if !matches!(error, Error::LeaseExpired) {
            actor.require_unavailable(&call, error);
        }
    })?;
    if lock.is_none() {
        require_taken(actor, &call, name);
    }
    Ok(lock.map(|lock| Held::new(actor, &call, name, lock, requested)))
}

/// A waiter that is dropped and a holder that is dropped must both leave the queue, since their leases never expire.
async fn leave_queue(actor: &Actor) -> Result<(), Error> {
    let name: ByteString = format!("private-{}", actor.records().serial()).into();
    let first = try_lock(actor, &name, ENDLESS_TTL).await?;
    actor.ensure(TRY_LOCK, first.is_some(), || format!("nobody has used {}, but it is held", quoted(&*name)));
    drop(actor.store.timeout(actor.duration(300), lock(actor, &name, ENDLESS_TTL)).await);
    drop(first);
    lock(actor, &name, ENDLESS_TTL).await?;
    actor.count(goals::LOCKS_AFTER_DROPS);
    Ok(())
}

async fn use_invalid_name(actor: &Actor) -> Result<(), Error> {
    let name = "n".repeat(actor.one_of(&[0, NAME_BYTES_MAX + 1]));
    let is_rejected = matches!(actor.store.lock(&name, ENDLESS_TTL).await, Err(Error::Rejected(_)));
    actor.ensure(NAMES, is_rejected, || format!("Store::lock does not reject a name of {} bytes", name.len()));
    Ok(())
}

/// How somebody else takes a lock away.
#[derive(Clone, Copy)]
enum Loss {
    KeyDeleted,
    /// The waiters lose their entries too.
    QueueDeleted,
    LeaseRevoked,
}

impl Held {
    fn new(actor: &Actor, call: &Call, name: &ByteString, lock: Lock, requested: Moment) -> Self {
        let key = entry_key(name, lock.lease().id().0);
        require_first(actor, call, name, &lock, Some(key.clone()));
        Self { lock, key, name: name.clone(), has_shared_lease: false, requested }
    }

    pub(super) fn with_shared_lease(lock: Lock, name: &ByteString, key: ByteString, requested: Moment) -> Self {
        Self { lock, key, name: name.clone(), has_shared_lease: true, requested }
    }

    pub(super) fn condition(&self, actor: &Actor) -> Condition {
        actor.count("calls of Lock::held");
        let token = self.lock.token();
        let model = equals(&self.key, Operand::CreateRevision(token.cast_signed()));
        Part { handle: self.lock.held(), model, text: format!("{} is held with token {token}", quoted(&*self.key)) }
    }

    /// Makes fenced writes while the lock is held.
    pub(super) async fn work(&self, actor: &Actor) -> Result<(), Error> {
        let work = async {
            actor.pause(1_200).await;
            if actor.chance(200) {
                leases::put_with_lease(actor, self.lock.lease(), &actor.key()).await?;
            }
            self.write_fenced(actor).await.map(drop)
        };
        actor.count("calls of Lock::while_held");
        self.lock.while_held(work).await.unwrap_or_else(|error| {
            let is_lost = matches!(error, Error::LockLost);
            actor.ensure(NOT_LOST_EARLY, is_lost, || format!("Lock::while_held fails with: {error}"));
            self.check_loss(actor);
            Ok(())
        })
    }

    /// Releases the lock, drops it, or lets somebody else take it away.
    pub(super) async fn leave(self, actor: &Actor) -> Result<(), Error> {
        match actor.below(10) {
            0..3 if self.has_shared_lease => shared::unlock(actor, &self.name, self.lock).await,
            0..3 => {
                let call = actor.begin("calls of Lock::unlock", quoted(&*self.key));
                let id = self.lock.lease().id();
                leases::require_revoked(actor, call, id, self.lock.unlock()).await
            }
            3..5 => Ok(()),
            5..8 => self.lose(actor, Loss::KeyDeleted).await,
            8 => self.lose(actor, Loss::QueueDeleted).await,
            _ => self.lose(actor, Loss::LeaseRevoked).await,
        }
    }

    /// Returns whether the lock was held.
    async fn write_fenced(&self, actor: &Actor) -> Result<bool, Error> {
        let write = put_new_value(actor, &actor.key());
        Ok(transactions::apply(actor, vec![self.condition(actor)], vec![write], Vec::new()).await?.succeeded)
    }

    async fn lose(self, actor: &Actor, loss: Loss) -> Result<(), Error> {
        actor.count("calls of Lock::lost");
        let mut lost = if actor.chance(800) {
            self.lock.lost().left_future()
        } else {
            self.lock.while_held(pending::<()>()).map(drop).right_future()
        }
        .boxed();
        // Mostly the holder is waiting already. Otherwise it first looks after the deletion.
        let is_waiting = actor.is_final || actor.chance(750);
        let waiting = if is_waiting { lost.as_mut().left_future() } else { pending().right_future() };
        let taking = async {
            actor.store.sleep(Duration::from_millis(100 + actor.below(200))).await;
            self.take_away(actor, loss).await
        };
        let was_pending = match select(pin!(waiting), pin!(taking)).await {
            Either::Left(_) => false,
            Either::Right((true, _)) => true,
            Either::Right((false, _)) => return Ok(()),
        };
        if was_pending {
            let what = format!("Lock::lost, after somebody else has deleted {}", quoted(&*self.key));
            actor.must(LOST_IF_DELETED, what, lost).await;
            let is_fenced = !self.write_fenced(actor).await?;
            actor.ensure(FENCED, is_fenced, || format!("a write passes the deleted lock {}", quoted(&*self.key)));
        } else {
            self.check_loss(actor);
        }
        if is_waiting && !matches!(loss, Loss::LeaseRevoked) && self.lock.lease().lost().now_or_never().is_none() {
            actor.records().counters.mark(goals::RUNS_WITH_DELETED_LOCK);
        }
        Ok(())
    }

    /// Returns whether it is certain that the key is gone.
    async fn take_away(&self, actor: &Actor, loss: Loss) -> bool {
        match loss {
            Loss::KeyDeleted => actor.delete(&self.key).await.is_ok(),
            Loss::QueueDeleted => actor.delete_prefix(&queue_range(&self.name).key).await.is_ok(),
            Loss::LeaseRevoked => leases::revoke_as_other(actor, self.lock.lease().id()).await,
        }
    }

    /// [`Lock::lost`] has completed.
    pub(super) fn check_loss(&self, actor: &Actor) {
        if self.lock.lease().lost().now_or_never().is_some() {
            return leases::check_loss(actor, self.lock.lease(), self.requested);
        }
        let mut call = actor.begin("calls of Lock::lost", quoted(&*self.key));
        call.end();
        let key = self.key.clone();
        actor.expect(&call, NOT_LOST_EARLY, move |state| {
            let entry = state.mvcc.keys().get(&key);
            require(entry.is_none(), || format!("it completes, but the store has {}", entry_text(entry)))
        });
    }
}
