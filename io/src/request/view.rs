//! The result of a read: a snapshot of the state.

use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::wire::Reason;
use quorate_core::{LogId, Membership, StateRef};

use crate::request::ReadError;
use crate::store;

/// The state after some entry: immutable, cheap to clone, and readable for as long as it is held.
///
/// A disk failure or corruption makes a read return an error: the data never appears absent.
///
/// In the examples, the state machine of `node` takes commands of the form `key=value`.
#[derive(Clone, Debug)]
pub struct View {
    state: store::StoreView,
    /// The cluster time of the read, if the leader reported it.
    now: Duration,
}

impl View {
    pub(crate) fn new(view: store::StoreView) -> Self {
        Self { now: view.time().now(), state: view }
    }

    /// The same view, read at this time.
    pub(crate) fn read_at(self, now: Duration) -> Self {
        Self { now, ..self }
    }

    /// The last applied entry in this view; `None` if this node has received nothing from a cluster yet.
    ///
    /// ```
    #[doc = include_str!("../doctest/pairs.txt")]
    /// let written = node.write("a=1".into()).await?;
    /// let view = node.read(Consistency::Linearizable).await?;
    /// assert!(view.applied() >= Some(written.log_id));
    /// # Ok(()) }
    /// ```
    pub fn applied(&self) -> Option<LogId> {
        self.state.applied()
    }

    /// The [cluster time](quorate_core::Context::time) at the last applied entry.
    ///
    /// ```
    #[doc = include_str!("../doctest/pairs.txt")]
    /// let before = node.read(Consistency::Linearizable).await?;
    /// node.write("a=1".into()).await?;
    /// let after = node.read(Consistency::Linearizable).await?;
    /// assert!(after.time() >= before.time());
    /// # Ok(()) }
    /// ```
    pub fn time(&self) -> Duration {
        self.state.time().now()
    }

    /// The [cluster time](quorate_core::Context::time) of the read, as reported by a leader that a quorum confirmed. It
    /// shows the time remaining until a deadline in the state, even while the cluster is idle.
    ///
    /// Never before [`View::time`], and equal to it for a stale read or while a member does not support cluster time.
    /// It may go back under the next leader: time that no command has recorded is lost with the old leader, which
    /// postpones deadlines by that amount.
    ///
    /// ```
    #[doc = include_str!("../doctest/pairs.txt")]
    /// let view = node.read(Consistency::Linearizable).await?;
    /// assert!(view.now() >= view.time());
    ///
    /// let stale = node.read(Consistency::Stale).await?;
    /// assert_eq!(stale.now(), stale.time());
    /// # Ok(()) }
    /// ```
    pub fn now(&self) -> Duration {
        self.now
    }

    /// The cluster's membership at the last applied entry.
    ///
    /// ```
    #[doc = include_str!("../doctest/pairs.txt")]
    /// let view = node.read(Consistency::Linearizable).await?;
    /// assert!(view.membership().is_voter(node.node_id()));
    /// # Ok(()) }
    /// ```
    pub fn membership(&self) -> &Membership {
        &self.state.membership().membership
    }

    /// The value at `key`.
    ///
    /// ```
    #[doc = include_str!("../doctest/pairs.txt")]
    /// node.write("a=1".into()).await?;
    /// let view = node.read(Consistency::Linearizable).await?;
    /// node.write("a=2".into()).await?;
    /// assert_eq!(view.get("a")?, Some("1".into()), "a view does not change");
    /// assert_eq!(view.get("b")?, None);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The value is unreadable.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, ReadError> {
        self.query(|state| state.get(key.as_ref()))
    }

    /// Calls `each` for the pairs from `from` to `to` in key order, until it returns `false`.
    ///
    /// ```
    #[doc = include_str!("../doctest/pairs.txt")]
    /// use std::ops::Bound::{Included, Unbounded};
    ///
    /// for command in ["c=3", "a=1", "b=2"] {
    ///     node.write(command.into()).await?;
    /// }
    /// let view = node.read(Consistency::Linearizable).await?;
    /// let mut keys = Vec::new();
    /// view.range(Included(b"b"), Unbounded, |key, _| {
    ///     keys.push(key.clone());
    ///     true
    /// })?;
    /// assert_eq!(keys, ["b", "c"]);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Some of the pairs are unreadable.
    pub fn range(
        &self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        mut each: impl FnMut(&Bytes, &Bytes) -> bool,
    ) -> Result<(), ReadError> {
        self.query(|state| state.range(from, to, &mut each))
    }

    /// Runs `query` on the state, and returns its result.
    ///
    /// ```
    #[doc = include_str!("../doctest/pairs.txt")]
    /// node.write("current=a".into()).await?;
    /// node.write("a=1".into()).await?;
    /// let view = node.read(Consistency::Linearizable).await?;
    /// let value = view.query(|state| state.get(&state.get(b"current")?))?;
    /// assert_eq!(value, Some("1".into()));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Data that `query` accessed is unreadable. Its result is then discarded.
    pub fn query<T>(&self, query: impl FnOnce(&dyn StateRef) -> T) -> Result<T, ReadError> {
        self.state.query(|state| query(state)).map_err(read_error)
    }

    /// Like [`View::query`]; `None` if the query skips more than `removed_max` tombstones, which
    /// [`MeteredState`](crate::MeteredState) does not see.
    #[doc(hidden)]
    pub fn query_bounded<T>(
        &self,
        removed_max: u64,
        query: impl FnOnce(&dyn StateRef) -> T,
    ) -> Result<Option<T>, ReadError> {
        self.state.query(|state| state.query_bounded(removed_max, query)).map_err(read_error)
    }

    /// Like [`View::query`], but if `query` meets a [corrupt value](Reason::Corrupt), it runs again after the repair.
    ///
    /// ```
    #[doc = include_str!("../doctest/pairs.txt")]
    /// node.write("a=1".into()).await?;
    /// let view = node.read(Consistency::Linearizable).await?;
    /// assert_eq!(view.query_with_repair(|state| state.get(b"a")).await?, Some("1".into()));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`View::wait_for_repair`].
    pub async fn query_with_repair<T>(&self, mut query: impl FnMut(&dyn StateRef) -> T) -> Result<T, ReadError> {
        loop {
            let error = match self.query(&mut query) {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            self.wait_for_repair(error).await?;
        }
    }

    /// Waits until the node has repaired the [corrupt value](Reason::Corrupt) on which a read of this view has failed.
    /// The read can then be retried.
    ///
    /// ```
    #[doc = include_str!("../doctest/pairs.txt")]
    /// let view = node.read(Consistency::Linearizable).await?;
    /// let value = loop {
    ///     match view.get("a") {
    ///         Ok(value) => break value,
    ///         Err(error) => view.wait_for_repair(error).await?,
    ///     }
    /// };
    /// assert_eq!(value, None);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `error` itself: it has another cause, no member has a good copy, or none has supplied one within the
    /// [request timeout](crate::NodeConfig::request_timeout).
    pub async fn wait_for_repair(&self, error: ReadError) -> Result<(), ReadError> {
        match &error.0 {
            Reason::Corrupt(value) if self.state.hooks().wait_for_repair(value).await => Ok(()),
            _ => Err(error),
        }
    }
}

fn read_error(error: store::StoreError) -> ReadError {
    ReadError(match error {
        store::StoreError::CorruptValue(value) => Reason::Corrupt(value),
        error => Reason::Storage(error.to_string()),
    })
}
