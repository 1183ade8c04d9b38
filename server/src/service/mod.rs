//! Every operation of the store, once, for all interfaces. It knows no protocol, and runs on any platform.
//!
//! ```text
//! gRPC ─┐
//!       ├─► Store: checks ─► Node::write(Action) / Node::read ─► answer with etcd's messages
//! …    ─┘          watch  ─► events of this node's state
//! ```

mod error;
mod options;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;
use quorate::{Consistency, Node, Reason, View};
use quorate_core::StateRef;
use quorate_kv::api::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, Request, RequestOp,
    Response, ResponseHeader, TxnRequest, TxnResponse,
};
use quorate_kv::{Action, Answer, Done, Lease, Retention};
use rand::Rng;

pub(crate) use self::error::Error;
pub(crate) use self::options::{FirstSettings, Options};
pub(crate) use self::watch::{Call, Progress, Watch, Watched, Watcher};

use self::watch::Hub;

/// The longest write, in bytes: as etcd has it.
const WRITE_BYTES_MAX: usize = 1536 << 10;
/// From this version of the machine on, all members know [`Action`]s.
const ACTIONS: u32 = 1;

/// The store of a node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Store<P: Platform> {
    node: Node<P>,
    hub: Hub,
    /// Whether the state is known to be that of this cluster.
    entered: Arc<AtomicBool>,
    /// Whether that is known of its history, if there is one.
    settled: Arc<AtomicBool>,
}

/// How far the history goes back.
pub(crate) struct History {
    pub(crate) revision: u64,
    /// The oldest revision that can be read; `None` if no history is kept yet.
    pub(crate) begins: Option<u64>,
    pub(crate) retention: Retention,
}

/// A lease as clients see it.
pub(crate) struct Remaining {
    pub(crate) header: ResponseHeader,
    /// The lease, and how long it still lives; `None` if there is no such lease.
    pub(crate) lease: Option<(Lease, Duration)>,
    pub(crate) keys: Vec<quorate::Bytes>,
}

impl<P: Platform> Store<P> {
    pub(crate) fn new(node: Node<P>) -> Self {
        Self { node, hub: Hub::default(), entered: Arc::default(), settled: Arc::default() }
    }

    pub(crate) fn node(&self) -> &Node<P> {
        &self.node
    }

    fn hub(&self) -> &Hub {
        &self.hub
    }

    /// Who answers, at a revision.
    pub(crate) fn header(&self, revision: u64) -> ResponseHeader {
        let (cluster_id, member_id) = (self.node.cluster_id().0, self.node.node_id().0);
        let raft_term = self.node.leadership().current().term;
        ResponseHeader { cluster_id, member_id, revision: revision.cast_signed(), raft_term }
    }

    /// The state, once its history is that of this cluster. So it has a revision: 0 means "now" to clients.
    pub(crate) async fn view(&self, consistency: Consistency) -> Result<View, Error> {
        let view = self.node.read(consistency).await?;
        if self.is_entered(&view)? {
            return Ok(view);
        }
        self.enter().await?;
        Ok(self.node.read(Consistency::Linearizable).await?)
    }

    fn is_entered(&self, view: &View) -> Result<bool, Error> {
        let cluster = self.node.cluster_id().0;
        Ok(view.query(|state| quorate_kv::cluster(state) == Some(cluster))?)
    }

    /// Says whose store this is, if it does not know that yet: after a restore it is that of another cluster.
    async fn enter(&self) -> Result<(), Error> {
        if self.entered.load(Ordering::Acquire) {
            return Ok(());
        }
        let view = self.node.read(Consistency::Linearizable).await?;
        if !self.is_entered(&view)? {
            self.propose(&Action::Begin { cluster: self.node.cluster_id().0 }).await?;
        }
        self.entered.store(true, Ordering::Release);
        Ok(())
    }

    /// Before something is written that is no [`Action`]: a history that was that of another cluster becomes one of this cluster. So its revisions go on
    /// above all that clients can remember.
    pub(crate) async fn settle(&self) -> Result<(), Error> {
        if self.settled.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut view = self.node.read(Consistency::Stale).await?;
        if view.applied().is_none() {
            view = self.node.read(Consistency::Linearizable).await?;
        }
        // A history that begins later is one of this cluster.
        if view.query(|state| quorate_kv::keeps_history(state))? && !self.is_entered(&view)? {
            self.enter().await?;
        }
        self.settled.store(true, Ordering::Release);
        Ok(())
    }

    /// Has an action committed, and returns what it did.
    async fn act(&self, action: &Action) -> Result<(ResponseHeader, Done), Error> {
        self.enter().await?;
        self.propose(action).await
    }

    async fn propose(&self, action: &Action) -> Result<(ResponseHeader, Done), Error> {
        if self.node.machine_version() < ACTIONS {
            // A node that has just started may not know what its cluster has agreed on.
            self.node.read(Consistency::Linearizable).await?;
        }
        if self.node.machine_version() < ACTIONS {
            let why =
                "a member of the cluster runs an older program, which does not know this request: upgrade all members";
            return Err(Error::NotReady(why.to_owned()));
        }
        let command = action.encode();
        if command.len() > WRITE_BYTES_MAX {
            let (bytes, bytes_max) = (command.len() as u64, WRITE_BYTES_MAX as u64);
            return Err(Error::NotApplied(Reason::TooLarge { bytes, bytes_max }));
        }
        let written = self.node.write(command).await?;
        let Answer { revision, outcome } =
            Answer::decode(&written.response).map_err(|error| Error::Broken(error.to_string()))?;
        Ok((self.header(revision), outcome?))
    }

    pub(crate) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        request.check()?;
        let answer = |state: &dyn StateRef, request: &RangeRequest| {
            (quorate_kv::revision(state), quorate_kv::range(state, request))
        };
        let consistency = if request.serializable { Consistency::Stale } else { Consistency::Linearizable };
        let view = self.view(consistency).await?;
        let (revision, response) = if request.range_end.is_empty() {
            view.query(|state| answer(state, &request))?
        } else {
            self.node.query(&view, move |state| answer(state, &request)).await?
        };
        Ok(RangeResponse { header: Some(self.header(revision)), ..response? })
    }

    pub(crate) async fn put(&self, request: PutRequest) -> Result<PutResponse, Error> {
        match self.one(Request::Put(request)).await? {
            (header, Response::Put(response)) => Ok(PutResponse { header: Some(header), ..response }),
            _ => Err(Error::other_answer()),
        }
    }

    pub(crate) async fn delete_range(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse, Error> {
        match self.one(Request::DeleteRange(request)).await? {
            (header, Response::DeleteRange(response)) => Ok(DeleteRangeResponse { header: Some(header), ..response }),
            _ => Err(Error::other_answer()),
        }
    }

    /// A single operation is a transaction with nothing else in it.
    async fn one(&self, request: Request) -> Result<(ResponseHeader, Response), Error> {
        let txn = TxnRequest { success: vec![RequestOp::from(request)], ..TxnRequest::default() };
        let TxnResponse { header, responses, .. } = self.txn(txn).await?;
        let response = responses.into_iter().next().and_then(|op| op.response);
        Ok((header.unwrap_or_default(), response.ok_or_else(Error::other_answer)?))
    }

    pub(crate) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        request.check()?;
        if request.only_reads() {
            let ranges = request.success.iter().chain(&request.failure);
            let is_stale = |op: &RequestOp| matches!(&op.request, Some(Request::Range(range)) if range.serializable);
            let all_stale = !request.success.is_empty() && ranges.into_iter().all(is_stale);
            let view = self.view(if all_stale { Consistency::Stale } else { Consistency::Linearizable }).await?;
            let read = move |state: &dyn StateRef| (quorate_kv::revision(state), quorate_kv::read_txn(state, &request));
            let (revision, response) = self.node.query(&view, read).await?;
            return Ok(TxnResponse { header: Some(self.header(revision)), ..response? });
        }
        match self.act(&Action::Txn(request)).await? {
            (header, Done::Txn(response)) => Ok(TxnResponse { header: Some(header), ..response }),
            _ => Err(Error::other_answer()),
        }
    }

    pub(crate) async fn compact(&self, revision: i64) -> Result<ResponseHeader, Error> {
        Ok(self.act(&Action::Compact { revision }).await?.0)
    }

    pub(crate) async fn retain(&self, retention: Retention) -> Result<(), Error> {
        self.act(&Action::Retain(retention)).await.map(drop)
    }

    pub(crate) async fn history(&self) -> Result<History, Error> {
        let view = self.node.read(Consistency::Linearizable).await?;
        Ok(view.query(|state| History {
            revision: quorate_kv::revision(state),
            begins: quorate_kv::keeps_history(state).then(|| quorate_kv::compacted(state)),
            retention: Retention::read(state),
        })?)
    }

    /// Makes a lease with this id, or with a new one if it is 0. Returns its id and time to live.
    pub(crate) async fn grant(&self, id: i64, ttl_s: i64) -> Result<(ResponseHeader, i64, i64), Error> {
        // Two leases get the same id once in a very long time: then the second one is refused, and nothing else happens.
        let id = if id == 0 { (P::Runtime::thread_rng().next_u64() >> 1).max(1).cast_signed() } else { id };
        match self.act(&Action::Grant { id, ttl_s }).await? {
            (header, Done::Ttls(ttls)) => Ok((header, id, ttls.first().copied().unwrap_or_default())),
            _ => Err(Error::other_answer()),
        }
    }

    /// Renews leases, and returns the time to live of each; 0 if there is no such lease.
    pub(crate) async fn renew(&self, ids: Vec<i64>) -> Result<(ResponseHeader, Vec<i64>), Error> {
        match self.act(&Action::Renew { ids }).await? {
            (header, Done::Ttls(ttls)) => Ok((header, ttls)),
            _ => Err(Error::other_answer()),
        }
    }

    pub(crate) async fn revoke(&self, id: i64) -> Result<ResponseHeader, Error> {
        Ok(self.act(&Action::Revoke { id }).await?.0)
    }

    pub(crate) async fn remaining(&self, id: i64, with_keys: bool) -> Result<Remaining, Error> {
        let view = self.view(Consistency::Linearizable).await?;
        let now = view.now();
        let read = move |state: &dyn StateRef| {
            let keys = if with_keys { quorate_kv::attached(state, id) } else { Vec::new() };
            (quorate_kv::revision(state), quorate_kv::lease(state, id), keys)
        };
        let (revision, lease, keys) = if with_keys { self.node.query(&view, read).await? } else { view.query(read)? };
        let lease = lease.map(|lease| (lease, lease.expires.saturating_sub(now)));
        Ok(Remaining { header: self.header(revision), lease, keys })
    }

    pub(crate) async fn leases(&self) -> Result<(ResponseHeader, Vec<i64>), Error> {
        let view = self.view(Consistency::Linearizable).await?;
        let read = |state: &dyn StateRef| (quorate_kv::revision(state), quorate_kv::leases(state));
        let (revision, ids) = self.node.query(&view, read).await?;
        Ok((self.header(revision), ids))
    }
}
