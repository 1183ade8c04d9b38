//! A node whose commands, responses and state are your own types.
//!
//! [`StateMachine`], [`Table`] and [`Cell`] are explained in [`quorate_core::typed`].

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::time::Duration;

use quorate_core::typed;
pub use quorate_core::typed::{Cell, EncodeKey, Iter, Key, State, StateMachine, Table, Typed, decode, encode};

use quorate_core::wire::{Reason, WriteError};

use crate::node::{self, NodeConfig, StartError};
use crate::platform::Platform;
use crate::request::{Consistency, ReadError};
use crate::tokio::TokioPlatform;

/// A [`quorate::Node`](crate::Node) that replicates an `M`. Cheap to clone; all clones are the same node.
///
/// All methods unrelated to commands and state come from that node: `leadership()`, `add_member(…)`, `stop()`, etc.
///
/// The examples use the `Counter` of the [crate documentation](crate): it adds each command to the cell `SUM`, and
/// returns the sum.
pub struct Node<M, P: Platform = TokioPlatform> {
    node: node::Node<P>,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> Node<M> {
    /// As [`quorate::Node::start`](crate::Node::start).
    ///
    /// ```
    #[doc = include_str!("doctest/counter.txt")]
    /// let node = Node::start(NodeConfig::in_memory("n1"), Counter).await?;
    /// node.ready().await?;
    /// assert_eq!(node.read(|state| SUM.get(state)).await?, None);
    /// node.stop().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running.
    pub async fn start(config: NodeConfig, machine: M) -> Result<Self, StartError> {
        Ok(Self::new(node::Node::start(config, Typed(machine)).await?))
    }
}

impl<M: StateMachine, P: Platform> Node<M, P> {
    /// A node that was started with [`Typed`]`(machine)`.
    ///
    /// ```
    #[doc = include_str!("doctest/counter.txt")]
    /// let untyped = quorate::Node::start(NodeConfig::in_memory("n1"), Typed(Counter)).await?;
    /// let node = Node::<Counter>::new(untyped);
    /// assert_eq!(node.write(&2).await?, 2);
    /// # Ok(()) }
    /// ```
    pub fn new(node: node::Node<P>) -> Self {
        Self { node, machine: PhantomData }
    }

    /// Commits a command and returns the state machine's response. Works on any node.
    ///
    /// ```
    #[doc = include_str!("doctest/counter.txt")]
    /// let node = Node::start(NodeConfig::in_memory("n1"), Counter).await?;
    /// assert_eq!(node.write(&2).await?, 2);
    /// assert_eq!(node.write(&3).await?, 5);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// After [`WriteError::NotApplied`] a retry is safe; after [`WriteError::Unknown`] a retry may apply the command
    /// twice.
    pub async fn write(&self, command: &M::Command) -> Result<M::Response, WriteError> {
        let command = encode(command).map_err(|why| WriteError::NotApplied(Reason::Invalid(why)))?;
        let written = self.node.write(command).await?;
        decode(&written.response).map_err(|why| {
            WriteError::Unknown(Reason::Failed(format!(
                "the leader runs another version, whose response cannot be decoded: {why}"
            )))
        })
    }

    /// A linearizable read: runs `query` on a state with every previously acknowledged write, and returns its result.
    ///
    /// ```
    #[doc = include_str!("doctest/counter.txt")]
    /// let node = Node::start(NodeConfig::in_memory("n1"), Counter).await?;
    /// node.write(&2).await?;
    /// assert_eq!(node.read(|state| SUM.get(state)).await?, Some(2));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// No quorum responded in time, or the data is unreadable. A retry is always safe.
    pub async fn read<T>(&self, query: impl FnOnce(&State<'_>) -> T) -> Result<T, ReadError> {
        self.read_at(|state, _| query(state)).await
    }

    /// Like [`Node::read`], with the [cluster time](crate::View::now). So a reader can tell what has expired but is not
    /// yet removed, and how long the rest will last.
    ///
    /// ```
    #[doc = include_str!("doctest/counter.txt")]
    /// let node = Node::start(NodeConfig::in_memory("n1"), Counter).await?;
    /// node.write(&2).await?;
    /// let earlier = node.read_at(|_, now| now).await?;
    /// let (sum, now) = node.read_at(|state, now| (SUM.get(state), now)).await?;
    /// assert_eq!(sum, Some(2));
    /// assert!(now >= earlier, "under one leader the time does not go back");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Node::read`].
    pub async fn read_at<T>(&self, query: impl FnOnce(&State<'_>, Duration) -> T) -> Result<T, ReadError> {
        self.read_as(Consistency::Linearizable, query).await
    }

    /// A stale read: runs `query` on this node's local state, which may be outdated. Contacts no other node.
    ///
    /// ```
    #[doc = include_str!("doctest/counter.txt")]
    /// let node = Node::start(NodeConfig::in_memory("n1"), Counter).await?;
    /// node.write(&2).await?;
    /// // A follower may not have applied the write yet.
    /// let sum = node.read_stale(|state| SUM.get(state)).await?;
    /// assert!(matches!(sum, None | Some(2)));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The node has stopped, or the data is unreadable.
    pub async fn read_stale<T>(&self, query: impl FnOnce(&State<'_>) -> T) -> Result<T, ReadError> {
        self.read_as(Consistency::Stale, |state, _| query(state)).await
    }

    /// Like [`Node::read_at`] or [`Node::read_stale`]. Those run `query` only once, so they fail if it meets a
    /// [corrupt value](Reason::Corrupt). This method runs it again after the repair.
    ///
    /// ```
    #[doc = include_str!("doctest/counter.txt")]
    /// let node = Node::start(NodeConfig::in_memory("n1"), Counter).await?;
    /// node.write(&2).await?;
    /// let sum = node.read_with_repair(quorate::Consistency::Linearizable, |state, _| SUM.get(state)).await?;
    /// assert_eq!(sum, Some(2));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Node::read`].
    pub async fn read_with_repair<T>(
        &self,
        consistency: Consistency,
        mut query: impl FnMut(&State<'_>, Duration) -> T,
    ) -> Result<T, ReadError> {
        let view = self.node.read(consistency).await?;
        let result = view.query_with_repair(|pairs| typed::query(pairs, |state| query(state, view.now()))).await?;
        result.map_err(|why| ReadError(Reason::Failed(why)))
    }

    async fn read_as<T>(
        &self,
        consistency: Consistency,
        query: impl FnOnce(&State<'_>, Duration) -> T,
    ) -> Result<T, ReadError> {
        let view = self.node.read(consistency).await?;
        view.query(|pairs| typed::query(pairs, |state| query(state, view.now())))?
            .map_err(|why| ReadError(Reason::Failed(why)))
    }
}

impl<M, P: Platform> Deref for Node<M, P> {
    type Target = node::Node<P>;

    fn deref(&self) -> &node::Node<P> {
        &self.node
    }
}

impl<M, P: Platform> Clone for Node<M, P> {
    fn clone(&self) -> Self {
        Self { node: self.node.clone(), machine: PhantomData }
    }
}

impl<M, P: Platform> fmt::Debug for Node<M, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.node.fmt(f)
    }
}
