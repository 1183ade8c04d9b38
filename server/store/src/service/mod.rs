//! The service layer, like etcd's `etcdserver`: [`Service`] implements each operation once for all APIs.
//!
//! ```text
//! gRPC ─┐                             ┌─► writes:  Node::write(KvCommand)
//!       ├─► Service: auth, validation ┼─► reads:   Node::read
//! REST ─┘                             └─► watches: events of this node's state
//! ```

mod auth;
mod cluster;
mod codec;
mod diagnostics;
mod error;
mod flags;
mod health;
mod host;
#[cfg(feature = "api")]
mod http;
mod idempotency;
mod init;
mod kv;
mod lease;
mod limiter;
mod lock;
pub(crate) mod memory;
mod options;
pub(crate) mod origin;
mod quota;
mod renewals;
#[cfg(feature = "api")]
mod request_durations;
mod uncancellable;
mod watch;
mod write;

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use quorate::{Consistency, Node, View};
use quorate_kv::api::ResponseHeader;
use tokio::sync::{OnceCell, Semaphore};

pub use self::auth::{AuditEvent, Auditor, CachingKv, RootPassword};
pub(crate) use self::auth::{Authz, Credentials, NewPassword, RootCheck, RootLockout};
pub use self::cluster::EtcdSeal;
pub(crate) use self::cluster::{MemberInfo, MemberTable, SnapshotPiece};
pub(crate) use self::codec::json_structure_bytes;
pub(crate) use self::diagnostics::{CLIENTS_WINDOW, RequestObserver, RequestPhase, WRITERS_MAX, WriteEffect};
pub use self::diagnostics::{ClientRates, PhaseTime, RevisionWriter, SlowRequest, UnknownWriter};
pub(crate) use self::diagnostics::{METRIC_SAMPLE_INTERVAL, MetricSample, SampleColumns};
pub(crate) use self::error::{Error, IdempotencyError, ServiceError};
pub use self::health::{ArchiveStatus, BackupStatus, ClusterHealth, HealthStatus, MemberHealth, Safety, ScrubStatus};
pub use self::host::VolumeSpace;
pub(crate) use self::host::{CertValidity, HostInfo};
#[cfg(feature = "api")]
pub(crate) use self::http::{ReservedBody, SMALL_BYTES};
pub(crate) use self::idempotency::Idempotency;
pub(crate) use self::kv::{HistoryStatus, RangeOutput};
pub(crate) use self::lease::{LeaseDetails, LeaseSummary};
pub(crate) use self::lock::{
    ElectionObserver, LOCK_NAME_BYTES_MAX, LOCK_TTL_S, LockKey, LockLease, LockOutcome, LockRequest, OwnEntry,
    QueueKeys, QueueScan,
};
pub use self::options::{Budgets, InitialSettings, StoreOptions};
pub(crate) use self::quota::StoreSizes;
#[cfg(feature = "api")]
pub(crate) use self::request_durations::{READ_ONLY_TXN, RequestDurations, RequestType};
pub(crate) use self::watch::{
    EventFeed, EventFilter, FeedCursor, WatchSpec, WatchStats, WatchStream, WatchSync, WatchUpdate, WatchWakeup,
};
pub(crate) use self::write::Executed;

use self::auth::{Authenticator, CallerContext};
use self::cluster::{CutoverState, ETCD_SNAPSHOTS_MAX};
use self::diagnostics::{RevisionSamples, SampleRing};
use self::error::Result;
use self::kv::{PageCounts, ScanLimits};
use self::limiter::WorkLimiter;
use self::lock::QueueReads;
use self::memory::{MemoryAccount, MemoryPool};
use self::renewals::RenewalQueue;
use self::watch::WatchHub;
use crate::tuning::SCAN;

/// The operations of a node's store, bound to one caller: see [`auth`]. Every request clones it.
#[derive(Clone)]
pub(crate) struct Service {
    shared: Arc<SharedService>,
    context: CallerContext,
}

pub(crate) struct SharedService {
    node: Node,
    options: StoreOptions,
    host: OnceLock<Box<dyn HostInfo>>,
    auth: Authenticator,
    hub: WatchHub,
    scans: ScanLimits,
    page_counts: PageCounts,
    pinned_views: Arc<Semaphore>,
    etcd_snapshots: Arc<Semaphore>,
    cutover: CutoverState,
    /// The account of all callers that have no connection to this node's HTTP server.
    local_memory: MemoryAccount,
    heavy_writes: WorkLimiter,
    renewals: RenewalQueue,
    queue_reads: QueueReads,
    observer: OnceLock<Arc<dyn RequestObserver>>,
    revision_samples: RevisionSamples,
    metric_samples: SampleRing,
    #[cfg(feature = "api")]
    request_durations: RequestDurations,
    /// This node's member id; 0 until its state is known to belong to this cluster.
    public_id: AtomicU64,
    /// Whether this node was a learner in etcd's sense at the last check.
    is_etcd_learner: AtomicBool,
    /// Set once the cluster has recorded this process's flags.
    flag_report: OnceCell<()>,
    /// The log index of the last write that this node acknowledged.
    last_write_index: AtomicU64,
    /// The revision of the last size-triggered compaction that was logged as a warning.
    warned_compaction: AtomicU64,
}

impl Deref for Service {
    type Target = SharedService;

    fn deref(&self) -> &SharedService {
        &self.shared
    }
}

impl Service {
    pub(crate) fn new(node: Node) -> Self {
        Self::with_options(node, StoreOptions::default())
    }

    pub(crate) fn with_options(node: Node, options: StoreOptions) -> Self {
        Self::with_memory(node, options, &MemoryPool::for_limit(options.budgets.memory_bytes))
    }

    /// For a node whose HTTP server shares the pool.
    pub(crate) fn with_memory(node: Node, options: StoreOptions, memory: &MemoryPool) -> Self {
        let shared = SharedService {
            node,
            options,
            host: OnceLock::new(),
            auth: Authenticator::new(options.token_ttl),
            hub: WatchHub::new(memory),
            scans: ScanLimits::new(),
            page_counts: PageCounts::default(),
            pinned_views: Arc::new(Semaphore::new(SCAN.pinned_views_max.get())),
            etcd_snapshots: Arc::new(Semaphore::new(ETCD_SNAPSHOTS_MAX)),
            cutover: CutoverState::new(),
            local_memory: memory.account(),
            heavy_writes: WorkLimiter::new(1),
            renewals: RenewalQueue::default(),
            queue_reads: QueueReads::default(),
            observer: OnceLock::new(),
            revision_samples: RevisionSamples::new(),
            metric_samples: SampleRing::new(),
            #[cfg(feature = "api")]
            request_durations: RequestDurations::default(),
            public_id: AtomicU64::default(),
            is_etcd_learner: AtomicBool::default(),
            flag_report: OnceCell::new(),
            last_write_index: AtomicU64::default(),
            warned_compaction: AtomicU64::default(),
        };
        Self { shared: Arc::new(shared), context: CallerContext::default() }
    }

    /// Lets this node respond to the queries of other members, which it must do even if it serves no clients.
    pub(crate) fn register_queries(&self) {
        self.register_diagnostics();
        self.register_health();
        self.register_scrub();
        self.register_cutover();
    }

    pub(crate) fn options(&self) -> &StoreOptions {
        &self.options
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    #[cfg(feature = "api")]
    pub(crate) fn request_durations(&self) -> &RequestDurations {
        &self.request_durations
    }

    /// The account from which the caller's requests reserve memory.
    pub(crate) fn memory(&self) -> &MemoryAccount {
        self.context.memory().unwrap_or(&self.local_memory)
    }

    /// The response header for `revision`.
    pub(crate) fn header(&self, revision: u64) -> ResponseHeader {
        let cluster_id = self.public_cluster_id();
        let member_id = self.public_id.load(Ordering::Acquire);
        // A node with initial data serves stale reads before the first election. etcd never reports the term 0.
        let raft_term = self.public_term(self.node.term()).max(1);
        ResponseHeader { cluster_id, member_id, revision: revision.cast_signed(), raft_term }
    }

    pub(crate) fn header_of(&self, view: &View) -> Result<ResponseHeader> {
        Ok(self.header(view.query(|state| quorate_kv::revision(state))?))
    }

    /// The response header for this node's current revision.
    pub(crate) async fn current_header(&self) -> Result<ResponseHeader> {
        self.header_of(&self.view(Consistency::Stale).await?)
    }
}

/// Rejects the view of a node that has received no data. It looks like an empty store, which a cluster that starts from
/// a backup or from etcd's data never was.
pub(crate) fn require_data(view: &View) -> Result<()> {
    if view.applied().is_some() { Ok(()) } else { Err(Error::no_data()) }
}
