//! Every operation of the store, once, for all interfaces. It knows no protocol, and runs on any platform.
//!
//! ```text
//! gRPC ─┐
//!       ├─► Store: checks ─► Node::write(Action) / Node::read ─► answer with etcd's messages
//! …    ─┘          watch  ─► events of this node's state
//! ```

mod access;
mod alarms;
mod backup;
mod coding;
mod duties;
mod entry;
mod error;
mod finishing;
mod health;
mod history;
mod host;
mod insight;
mod keys;
mod leases;
mod lists;
mod lock;
mod members;
mod once;
mod options;
mod questions;
mod queue;
mod range;
mod scans;
mod sizes;
mod turns;
mod txn;
mod watch;

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use quorate::inside::Platform;
use quorate::{Consistency, DefragmentError, Node, Reason, View};
use quorate_core::StateRef;
use quorate_kv::api::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, Request, RequestOp, Response, ResponseHeader,
    TxnRequest, TxnResponse,
};
use quorate_kv::{Action, Answer, Done, Settings, Usage};
use tokio::sync::Semaphore;

pub(crate) use self::access::{Auditor, Check, Credentials, Event, NewPassword, Right, RootPassword};
pub(crate) use self::coding::{Payload, json_structure_bytes};
pub(crate) use self::error::{Denial, Error, Repeat};
pub(crate) use self::health::{Health, Safety, ShownBackup, ShownMember, Verdict};
pub(crate) use self::history::History;
pub(crate) use self::host::{Host, Space, Validity};
pub(crate) use self::insight::{
    CLIENTS_WINDOW, Change, Client, Part, SlowRequest, Spent, Unknown, WRITERS_KEPT, Witness, Writer,
};
pub(crate) use self::leases::{Living, Remaining};
pub(crate) use self::lock::{Bid, Tenure, Waited};
pub(crate) use self::members::{Listed, Roster};
pub(crate) use self::once::Once;
pub use self::options::Budgets;
pub(crate) use self::options::{FirstSettings, Options};
pub(crate) use self::queue::{LOCK_TTL_S, Observer, Ticket};
pub(crate) use self::range::Ranged;
pub(crate) use self::sizes::Sizes;
pub(crate) use self::watch::{Call, Feed, Filter, Position, Progress, Watch, Watched, Watcher, Watching};

use self::access::{Guard, Visitor};
use self::insight::Insight;
use self::lists::Lists;
use self::scans::Scans;
use self::turns::Turns;
use self::watch::Hub;
use crate::memory::{Pool, Shares};

/// The store of a node, for one caller: see [`access`]. Every request clones it.
#[derive(Clone)]
pub(crate) struct Store<P: Platform> {
    shared: Arc<Shared<P>>,
    visitor: Visitor,
}

pub(crate) struct Shared<P: Platform> {
    node: Node<P>,
    options: Options,
    host: OnceLock<Box<dyn Host>>,
    guard: Guard<P>,
    hub: Hub,
    scans: Scans,
    lists: Lists,
    pinned_views: Arc<Semaphore>,
    /// The memory for requests that are decoded.
    decoding: Pool,
    heavy_txns: Turns,
    insight: Insight<P>,
    /// This node's; 0 until its state is known to be that of this cluster.
    public_id: AtomicU64,
    /// Whether this node was a learner in etcd's sense at the last look.
    is_limited: AtomicBool,
    /// Whether the history, if there is one, is known to be that of this cluster.
    settled: AtomicBool,
    /// The index in the log of the last write that was answered here.
    answered: AtomicU64,
    /// The history had outgrown its limit up to this revision when the log last warned of that.
    warned_outgrown: AtomicU64,
}

impl<P: Platform> Deref for Store<P> {
    type Target = Shared<P>;

    fn deref(&self) -> &Shared<P> {
        &self.shared
    }
}

impl<P: Platform> Store<P> {
    pub(crate) fn new(node: Node<P>) -> Self {
        Self::within(node, Budgets::default())
    }

    pub(crate) fn within(node: Node<P>, budgets: Budgets) -> Self {
        Self::with(node, Options { budgets, ..Options::default() })
    }

    pub(crate) fn with(node: Node<P>, options: Options) -> Self {
        let memory = Shares::of(options.budgets.memory_bytes);
        let shared = Shared {
            node,
            options,
            host: OnceLock::new(),
            guard: Guard::new(options.token_idle),
            hub: Hub::new(memory.watches),
            scans: Scans::new(memory.reads),
            lists: Lists::default(),
            pinned_views: Arc::new(Semaphore::new(range::PINNED_VIEWS_MAX)),
            decoding: Pool::new(memory.decoding),
            heavy_txns: Turns::of(1),
            insight: Insight::default(),
            public_id: AtomicU64::default(),
            is_limited: AtomicBool::default(),
            settled: AtomicBool::default(),
            answered: AtomicU64::default(),
            warned_outgrown: AtomicU64::default(),
        };
        Self { shared: Arc::new(shared), visitor: Visitor::default() }
    }

    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    pub(crate) fn node(&self) -> &Node<P> {
        &self.node
    }

    fn hub(&self) -> &Hub {
        &self.hub
    }

    /// Who answers, at a revision.
    pub(crate) fn header(&self, revision: u64) -> ResponseHeader {
        let (cluster_id, member_id) = (self.node.cluster_id().0, self.public_id.load(Ordering::Acquire));
        let raft_term = self.node.leadership().current().term;
        ResponseHeader { cluster_id, member_id, revision: revision.cast_signed(), raft_term }
    }

    pub(crate) fn header_of(&self, view: &View) -> Result<ResponseHeader, Error> {
        Ok(self.header(view.query(|state| quorate_kv::revision(state))?))
    }

    /// Who answers, at the revision of this node's state.
    pub(crate) async fn now(&self) -> Result<ResponseHeader, Error> {
        self.header_of(&self.view(Consistency::Stale).await?)
    }

    /// Has an action committed, and returns what it did.
    async fn act(&self, action: &Action) -> Result<(ResponseHeader, Done), Error> {
        self.act_once(action, &Once::default(), 0).await.map(|(header, done, _)| (header, done))
    }

    /// The same for a write that may be a repeat. Also returns the [choice](quorate_kv::Once::choice) of its first copy.
    async fn act_once(&self, action: &Action, once: &Once, choice: i64) -> Result<(ResponseHeader, Done, i64), Error> {
        if !self.has_entered() {
            Box::pin(self.enter()).await?;
        }
        self.propose(action, once, choice).await
    }

    async fn propose(&self, action: &Action, once: &Once, choice: i64) -> Result<(ResponseHeader, Done, i64), Error> {
        self.check_version(action.version().max(if once.is_named() { quorate_kv::Once::VERSION } else { 0 })).await?;
        let command = action.encode();
        if command.len() > self.options.request_bytes_max {
            let (bytes, bytes_max) = (command.len() as u64, self.options.request_bytes_max as u64);
            return Err(Error::NotApplied(Reason::TooLarge { bytes, bytes_max }));
        }
        let written = self.write(once.wrap(command, choice, self.caller())).await?;
        self.answered.fetch_max(written.log_id.index, Ordering::AcqRel);
        let (answer, choice) = once.unwrap_reply(written.response, choice)?;
        let Answer { revision, outcome } = Answer::decode(&answer)?;
        self.tell_done(action, revision, outcome.as_ref().ok());
        Ok((self.header(revision), outcome?, choice))
    }

    /// Whether all members have this version of the machine.
    async fn check_version(&self, version: u32) -> Result<(), Error> {
        if self.node.machine_version() < version {
            // A node that has just started may not know what its cluster has agreed on.
            let view = Box::pin(self.node.read(Consistency::Linearizable)).await?;
            if let Some(old) = view.membership().members.values().find(|member| member.machine_version < version) {
                let why = "runs an older program, which does not know this request: upgrade all members";
                return Err(Error::NotReady(format!("member {:?} {why}", old.name)));
            }
        }
        Ok(())
    }

    pub(crate) async fn put(&self, request: PutRequest) -> Result<PutResponse, Error> {
        match self.one(Request::Put(request), &Once::default()).await? {
            (header, Response::Put(response)) => Ok(PutResponse { header: Some(header), ..response }),
            _ => Err(Error::other_answer()),
        }
    }

    pub(crate) async fn delete_range(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse, Error> {
        self.delete_range_once(request, &Once::default()).await
    }

    pub(crate) async fn delete_range_once(
        &self,
        request: DeleteRangeRequest,
        once: &Once,
    ) -> Result<DeleteRangeResponse, Error> {
        match self.one(Request::DeleteRange(request), once).await? {
            (header, Response::DeleteRange(response)) => Ok(DeleteRangeResponse { header: Some(header), ..response }),
            _ => Err(Error::other_answer()),
        }
    }

    /// A single operation is a transaction with nothing else in it.
    async fn one(&self, request: Request, once: &Once) -> Result<(ResponseHeader, Response), Error> {
        let txn = TxnRequest { success: vec![RequestOp::from(request)], ..TxnRequest::default() };
        let TxnResponse { header, responses, .. } = self.txn_once(txn, once).await?;
        let response = responses.into_iter().next().and_then(|op| op.response);
        Ok((header.unwrap_or_default(), response.ok_or_else(Error::other_answer)?))
    }

    /// Returns this node's unused disk space to the file system.
    pub(crate) async fn defragment(&self) -> Result<(), Error> {
        // Scripts compact, defragment, and then expect the space.
        self.wait_until_compacted().await;
        self.node.defragment().await.map_err(|error| match error {
            DefragmentError::Commit(error) => error.into(),
            other => Error::NotReady(other.to_string()),
        })
    }

    /// The hash of this node's state at a revision, and the revision of the last compaction.
    pub(crate) async fn hash(&self, revision: i64) -> Result<(ResponseHeader, u32, i64), Error> {
        let view = self.best_view().await?;
        self.rights(&view)?.root()?;
        let read = move |state: &dyn StateRef| (quorate_kv::hash(state, revision), quorate_kv::last_compaction(state));
        let (hash, compacted) = self.survey(&view, read).await?;
        Ok((self.header_of(&view)?, hash?, compacted))
    }

    pub(crate) async fn usage(&self) -> Result<Usage, Error> {
        Ok(self.node.read(Consistency::Linearizable).await?.query(|state| quorate_kv::usage(state))?)
    }

    pub(crate) async fn configure(&self, settings: Settings) -> Result<(), Error> {
        self.act(&Action::Configure(settings)).await?;
        self.count_usage(Consistency::Linearizable).await.map_err(Error::after_write)
    }

    /// Counts what a large store had before its first settings, if that is still to be done. The quota holds from then on.
    async fn count_usage(&self, consistency: Consistency) -> Result<(), Error> {
        let view = self.node.read(consistency).await?;
        let usage = view.query(|state| quorate_kv::usage(state))?;
        if usage.settings.is_some()
            && usage.used_bytes.is_none()
            && let Some(bytes) = self.survey(&view, |state| quorate_kv::uncounted_bytes(state)).await?
        {
            self.act(&Action::Counted { bytes }).await?;
        }
        Ok(())
    }
}
