//! Read-modify-write of one key, applied exactly once.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::probe;
use quorate_core::wire::Reason;

use super::Store;
use super::backend::WriteKey;
use super::entry::{Entry, IntoValue, LeaseId, bytes_of};
use super::error::{Error, Result};
use super::time::{retry, timeout};
use super::txn::{Compare, Op, Txn, TxnResult};
use super::watch::Event;
use crate::runtime;

/// The longest pause after a conflict. Each further conflict adds a millisecond to the bound.
const CONFLICT_PAUSE_MS_MAX: u64 = 100;

/// What [`Store::update`] does with its key.
#[derive(Debug)]
pub struct Update(Action);

#[derive(Debug)]
enum Action {
    Put(Result<Bytes, serde_json::Error>),
    Delete,
    Keep,
}

/// The result of [`Store::update`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Updated {
    /// The entry that the last call of the function has seen.
    pub previous: Option<Entry>,
    /// The new value, if the function has put one.
    pub value: Option<Bytes>,
    /// The revision of the change; that of the read if nothing was changed.
    pub revision: u64,
}

/// A change of a key, on the condition that it is still as it was read.
struct GuardedWrite<'a> {
    key: &'a Bytes,
    previous: Option<&'a Entry>,
    /// The revision of the read.
    read_at: u64,
    /// `None` deletes the key.
    value: Option<&'a Bytes>,
}

impl Update {
    /// Writes this value. The key keeps its lease.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let updated = store.update("mode", |_| Ok(Update::put("on"))).await?;
    /// assert_eq!(updated.previous, None);
    /// # Ok(()) }
    /// ```
    pub fn put(value: impl IntoValue) -> Self {
        Self(Action::Put(value.into_value()))
    }

    /// Deletes the key.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("mode", "on").await?;
    /// let taken = store.update("mode", |_| Ok(Update::delete())).await?;
    /// assert_eq!(taken.previous.ok_or("no mode")?.value, "on");
    /// # Ok(()) }
    /// ```
    pub fn delete() -> Self {
        Self(Action::Delete)
    }

    /// Changes nothing.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("mode", "on").await?;
    /// let set_default = |entry: Option<&Entry>| Ok(if entry.is_some() { Update::keep() } else { Update::put("off") });
    /// assert_eq!(store.update("mode", set_default).await?.value, None);
    /// # Ok(()) }
    /// ```
    pub fn keep() -> Self {
        Self(Action::Keep)
    }
}

impl Store {
    /// Reads a key, and changes it as `change` says, unless somebody else has changed it meanwhile. In that case it
    /// calls `change` again with the new entry, so `change` should have no other effect.
    ///
    /// If the response to the write is lost, this finds out for up to 30 seconds whether it was applied. etcd does not
    /// record who wrote a key, so there the outcome stays unknown if the key did not exist, or has got the new value.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let increment = |entry: Option<&Entry>| {
    ///     let visits: u64 = entry.map_or(Ok(0), |entry| entry.json())?;
    ///     Ok(Update::put(Json(visits + 1)))
    /// };
    /// store.update("visits", increment).await?;
    /// assert_eq!(store.update("visits", increment).await?.value.ok_or("no value")?, "2");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// That of `change`, and see [`Error`]. After [`Error::Unknown`] the change was applied at most once.
    pub async fn update(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<&Entry>) -> Result<Update>,
    ) -> Result<Updated> {
        let key = bytes_of(key);
        let mut read = self.txn(Txn::new().then(Op::get(&key))).await?;
        let mut conflicts = 0;
        loop {
            let previous = read.entries.pop().flatten();
            let value = match change(previous.as_ref())?.0 {
                Action::Put(value) => Some(value.map_err(|error| Error::json(&key, error))?),
                Action::Delete if previous.is_some() => None,
                Action::Delete | Action::Keep => return Ok(Updated { previous, value: None, revision: read.revision }),
            };
            let write =
                GuardedWrite { key: &key, previous: previous.as_ref(), read_at: read.revision, value: value.as_ref() };
            read = Box::pin(self.write_guarded(write)).await?;
            if read.succeeded {
                return Ok(Updated { previous, value, revision: read.revision });
            }
            conflicts += 1;
            if conflicts > 1 {
                // Otherwise the nearest client would always win, and each round would cost a write of every client.
                let bound_us = 1_000 * CONFLICT_PAUSE_MS_MAX.min(conflicts);
                runtime::sleep(Duration::from_micros(runtime::random() % bound_us)).await;
                read = self.txn(Txn::new().then(Op::get(&key))).await?;
            }
        }
    }

    /// If the result has not succeeded, the write was not applied, and the result has the current entry.
    async fn write_guarded(&self, write: GuardedWrite<'_>) -> Result<TxnResult> {
        let key = WriteKey::new();
        let started = runtime::now();
        let reason = match self.txn_with_key(write.txn(), Some(&key)).await {
            Err(Error::Unknown(reason)) => reason,
            // Only the response to a conflict has a value.
            Err(Error::ResponseTooLarge { .. }) => {
                return Ok(TxnResult { succeeded: false, ..self.txn(Txn::new().then(Op::get(write.key))).await? });
            }
            result => return result,
        };
        let left = WriteKey::LIFETIME.saturating_sub(runtime::between(started, runtime::now()));
        if left.is_zero() {
            return Err(Error::Unknown(reason));
        }
        let resolved = timeout(left, self.resolve(&write, &key)).await;
        probe!("handle: an update resolves an unknown outcome", matches!(resolved, Some(Ok(_))));
        resolved.and_then(Result::ok).ok_or(Error::Unknown(reason))
    }

    async fn resolve(&self, write: &GuardedWrite<'_>, key: &WriteKey) -> Result<TxnResult> {
        if key.protects() {
            return retry(|| self.txn_with_key(write.txn(), Some(key))).await;
        }
        // An absent key can become absent again, and then a second copy of the write would be applied too.
        if write.previous.is_none() {
            return Err(Error::Unknown(Reason::Timeout));
        }
        // After this, the guard of every earlier copy fails.
        let result = retry(|| self.txn(write.txn())).await?;
        if result.succeeded {
            return Ok(result);
        }
        let may_be_own = match self.watch_after(write.key, write.read_at).next_event().await? {
            Event::Put(entry) => Some(&entry.value) == write.value,
            Event::Delete { .. } => write.value.is_none(),
        };
        if may_be_own { Err(Error::Unknown(Reason::Timeout)) } else { Ok(result) }
    }
}

impl GuardedWrite<'_> {
    fn txn(&self) -> Txn {
        let guard = Compare::mod_revision(self.key, self.previous.map_or(0, |entry| entry.mod_revision));
        let lease = self.previous.and_then(|entry| entry.lease).unwrap_or(LeaseId(0));
        let op = match self.value {
            Some(value) => Op::put_with_lease(self.key, value.clone(), lease),
            None => Op::delete(self.key),
        };
        Txn::new().when(guard).then(op).otherwise(Op::get(self.key))
    }
}
