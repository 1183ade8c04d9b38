//! What only a member can do: status, members, limits, backups and metrics.

use std::any::Any;
use std::io;
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream, StreamExt};
use quorate::{
    Bytes, ClusterStatus, Fence, Health, MemberError, NewMember, Node, NodeConfig, NodeId, Reason, RestoreError,
    Restored, StateMachine, StopError,
};
use quorate_kv::{Kv, LimitsChange, Retention};

use super::backend::Pending;
use super::embedded::{Embedded, Instance, consistency, pending};
use super::error::{Error, Result};
use super::{Store, locked};
use crate::service::{self, Service};
use crate::util::name::validate_member;

/// Creates the task of one leadership.
type LeaderTask<'a> = Box<dyn FnMut(Fence) -> BoxFuture<'a, ()> + Send + 'a>;

/// A change of the members, or of the leader.
enum ClusterChange<'a> {
    Add(NewMember),
    Remove(&'a str),
    Promote(&'a str),
    Transfer(Option<&'a str>),
}

/// These methods need an embedded handle. On a [remote](Self::is_remote) one, those that can fail do.
impl Store {
    pub(crate) fn new(service: &Service, instance: Arc<dyn Instance>) -> Self {
        Self::with_backend(Arc::new(Embedded { service: service.as_application(), instance }))
    }

    /// The URLs at which this node [serves clients](crate::Builder::serve), with the assigned ports.
    ///
    /// ```
    #[doc = include_str!("../doctest/served.txt")]
    /// assert!(node.api_urls()[0].starts_with("http://127.0.0.1:"));
    /// # Ok(()) }
    /// ```
    pub fn api_urls(&self) -> &[String] {
        self.member("api_urls").map_or(&[], |member| member.instance.api_urls())
    }

    /// The members and the leader, as this node knows them. Needs no quorum. A remote handle knows no members.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.ready().await?;
    /// let status = store.status();
    /// assert_eq!(status.leader, Some(status.node_id));
    /// # Ok(()) }
    /// ```
    pub fn status(&self) -> ClusterStatus {
        self.member("status").map_or_else(|_| ClusterStatus::unknown(), |member| member.service.node().cluster())
    }

    /// Whether this node is live and ready, or why not: for the application's own probes. A remote handle is not a
    /// node, so it is live and never ready; probe it with a read.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let http_status = if store.health().live.is_ok() { 200 } else { 503 };
    /// assert_eq!(http_status, 200);
    /// # Ok(()) }
    /// ```
    pub fn health(&self) -> Health {
        match self.member("health") {
            Ok(member) => member.service.node().health(),
            Err(why) => Health::new(Ok(()), Err(why)),
        }
    }

    /// This node's metrics in Prometheus's text format, as `/metrics` serves them. Empty in the simulator.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// assert!(store.metrics().await?.contains("quorate_"));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The node's state cannot be read.
    pub async fn metrics(&self) -> io::Result<String> {
        let member = self.member("metrics").map_err(|why| io::Error::new(io::ErrorKind::Unsupported, why))?;
        member.instance.metrics().await
    }

    /// Runs `task` while this node is the Raft leader, drops it when the leadership ends, and calls it again when the
    /// node leads again. Returns the first result of the task.
    ///
    /// This costs no writes, and the work moves as fast as the leadership. But a paused process may continue briefly
    /// after another has taken over, and the store cannot check a [`Fence`]. Use a [lock](Self::lock) if the task's
    /// writes to the store must be fenced.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let revision = store.while_leader(|_fence| store.put("cleaned-up", "yes")).await??;
    /// assert_eq!(store.revision().await?, revision);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn while_leader<T: Send, F>(&self, mut task: impl FnMut(Fence) -> F + Send) -> Result<T, StopError>
    where
        F: Future<Output = T> + Send,
    {
        let result = Mutex::new(None);
        let slot = &result;
        let erased = move |fence| task(fence).map(move |done| *locked(slot) = Some(done)).boxed();
        self.lead(Box::new(erased)).await?;
        Ok(locked(&result).take().expect("the task has returned"))
    }

    /// Adds a running node as a learner, which becomes a voter once it has caught up, unless it is to stay a learner.
    /// A node that is configured to [join](NodeConfig::join) needs no such call.
    ///
    /// ```no_run
    #[doc = include_str!("../doctest/store.txt")]
    /// let member = NewMember { name: "n2".into(), peer_addrs: vec!["10.0.0.2:2380".into()], learner: false };
    /// store.add_member(member).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn add_member(&self, member: NewMember) -> Result<NodeId, MemberError> {
        let member = validate_member(member).map_err(|why| MemberError::NotApplied(Reason::Invalid(why)))?;
        self.change("add_member", ClusterChange::Add(member)).await
    }

    /// Removes the member with this name or id, unless the remaining voters would have no reachable quorum.
    ///
    /// ```no_run
    #[doc = include_str!("../doctest/store.txt")]
    /// store.remove_member("n2").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn remove_member(&self, member: &str) -> Result<NodeId, MemberError> {
        self.change("remove_member", ClusterChange::Remove(member)).await
    }

    /// Makes the learner with this name or id a voter.
    ///
    /// ```no_run
    #[doc = include_str!("../doctest/store.txt")]
    /// store.promote_member("n2").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn promote_member(&self, member: &str) -> Result<NodeId, MemberError> {
        self.change("promote_member", ClusterChange::Promote(member)).await
    }

    /// Transfers the Raft leadership to the voter with this name or id, or to any other. Returns the new leader, which
    /// is another voter if the requested one does not win the election.
    ///
    /// ```no_run
    #[doc = include_str!("../doctest/store.txt")]
    /// let leader = store.transfer_leadership(Some("n2")).await?;
    /// println!("{leader} leads now");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn transfer_leadership(&self, to: Option<&str>) -> Result<NodeId, MemberError> {
        self.change("transfer_leadership", ClusterChange::Transfer(to)).await
    }

    /// Sets how much history the cluster keeps. It compacts the rest automatically.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.set_retention(Retention { seconds: 24 * 3600, bytes: 1 << 30 }).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_retention(&self, retention: Retention) -> Result<()> {
        self.member("set_retention").map_err(Error::Rejected)?.set_retention(retention).await
    }

    /// Sets the cluster's quota for keys, values and history; 0 for none.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.set_quota(8 << 30).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_quota(&self, bytes: u64) -> Result<()> {
        let member = self.member("set_quota").map_err(Error::Rejected)?;
        member.change_limits(LimitsChange { quota_bytes: Some(bytes), ..LimitsChange::default() }).await
    }

    /// Sets how many rows and bytes a transaction that writes may read; by default 100,000 and 128 MiB. All other
    /// writes wait while a transaction is applied.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.set_txn_limits(1_000_000, 256 << 20).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_txn_limits(&self, rows: u64, bytes: u64) -> Result<()> {
        let change = LimitsChange { txn_rows_max: Some(rows), txn_bytes_max: Some(bytes), ..LimitsChange::default() };
        self.member("set_txn_limits").map_err(Error::Rejected)?.change_limits(change).await
    }

    /// A consistent backup of the store, in pieces. Written to a file in order, they are what `quorate backup` writes.
    /// Writes continue meanwhile. [`restore`] creates a node from the pieces, or from the file's bytes.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// use futures_util::TryStreamExt;
    ///
    /// let mut file = Vec::new();
    /// let mut pieces = store.backup().await?;
    /// while let Some(piece) = pieces.try_next().await? {
    ///     file.extend_from_slice(&piece);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn backup(&self) -> Result<BoxStream<'static, io::Result<Bytes>>> {
        self.member("backup").map_err(Error::Rejected)?.backup(self.is_stale).await
    }

    fn member(&self, method: &str) -> Result<&Embedded, String> {
        let backend: &dyn Any = &*self.backend;
        backend.downcast_ref().ok_or_else(|| {
            format!(
                "Store::{method} needs a member of the cluster, and this handle is remote; call it on a handle from \
                 Store::builder, or use the cluster's command line"
            )
        })
    }

    fn lead<'a>(&'a self, task: LeaderTask<'a>) -> BoxFuture<'a, Result<(), StopError>> {
        Box::pin(async move {
            let member = self.member("while_leader").map_err(StopError::Remote)?;
            member.service.node().while_leader(task).await
        })
    }

    fn change<'a>(&'a self, method: &'a str, change: ClusterChange<'a>) -> BoxFuture<'a, Result<NodeId, MemberError>> {
        Box::pin(async move {
            let service = &self.member(method).map_err(|why| MemberError::NotApplied(Reason::Invalid(why)))?.service;
            match change {
                ClusterChange::Add(member) => service.node().add_member(member).await,
                ClusterChange::Remove(member) => {
                    let not_ready = |error: service::Error| Reason::NotReady(error.to_string());
                    service.boxed_cutover().await.map_err(not_ready).map_err(MemberError::NotApplied)?;
                    service.node().remove_member(member, false).await
                }
                ClusterChange::Promote(member) => service.node().promote_member(member).await,
                ClusterChange::Transfer(to) => service.node().transfer_leadership(to).await,
            }
        })
    }
}

impl Embedded {
    fn set_retention(&self, retention: Retention) -> Pending<'_, ()> {
        pending(&self.service, self.service.set_retention(retention))
    }

    fn change_limits(&self, change: LimitsChange) -> Pending<'_, ()> {
        pending(&self.service, async move { self.service.change_limits(change).await.map(drop) })
    }

    fn backup(&self, is_stale: bool) -> Pending<'_, BoxStream<'static, io::Result<Bytes>>> {
        pending(&self.service, async move {
            let (mut parts, recorder) = self.service.backup(consistency(is_stale)).await?;
            Ok(recorder.record_after(std::iter::from_fn(move || parts.next_bytes().transpose())).boxed())
        })
    }
}

/// The handle of a node on any platform, whose state machine is [`quorate_kv::Kv`]. Also returns the store's background
/// tasks, which run until the node stops.
pub fn attach(node: Node, instance: Arc<dyn Instance>) -> (Store, BoxFuture<'static, ()>) {
    let service = Service::new(node);
    (Store::new(&service, instance), Box::pin(service.run_leader_tasks()))
}

/// Restores a [backup](Store::backup) into the empty data directory of `node`, which becomes the only member of a new
/// cluster. Start it, and let the other nodes [join](NodeConfig::join) it with empty directories.
///
/// # Errors
/// See [`RestoreError`]. The restore can then be retried.
pub async fn restore(
    node: &NodeConfig,
    backup: impl Stream<Item = io::Result<Bytes>>,
) -> Result<Restored, RestoreError> {
    quorate::restore_with_layout(node, Kv.layout(), backup).await
}
