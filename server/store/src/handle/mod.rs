//! The handle of an application. Everything that an application needs is built here once, on the few requests of a
//! [`Backend`].
//!
//! ```text
//!                                          ┌─► embedded ─► service::Service
//! Store, Lease, Lock, Watch, Mirror ─► Backend
//!                                          └─► crate::client ─► etcd's protocol
//! ```
//!
//! Applications also run in the simulator, so no file here may use tokio.

pub(crate) mod backend;
mod election;
#[cfg(feature = "embedded")]
mod embedded;
mod entry;
mod error;
mod kv;
mod lease;
mod lease_ids;
mod lock;
#[cfg(feature = "embedded")]
mod member;
mod mirror;
mod queue;
mod queue_entry;
mod range;
mod revisions;
mod tasks;
pub(crate) mod time;
mod txn;
mod update;
mod watch;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use futures_channel::oneshot;

use self::backend::Backend;
#[cfg(feature = "embedded")]
pub use self::embedded::Instance;
pub use self::entry::{Entry, IntoValue, Json, LeaseId};
pub use self::error::Error;
pub use self::kv::{Listing, Scan};
pub use self::lease::Lease;
pub use self::lease_ids::LeaseInfo;
pub use self::lock::Lock;
#[cfg(feature = "embedded")]
pub use self::member::{attach, restore};
pub use self::mirror::{Mirror, MirrorState};
pub use self::range::{Range, RangeResult};
pub use self::revisions::{Change, Changes, RevisionWatch};
#[cfg(feature = "client")]
pub(crate) use self::tasks::Signal;
use self::tasks::TaskSet;
pub use self::tasks::{Task, TaskError};
pub use self::txn::{Compare, Op, Txn, TxnResult};
pub use self::update::{Update, Updated};
pub use self::watch::{Event, Watch};
use crate::runtime::{self, StopError};

/// A handle on the store: a node that runs in this process, or a connection to a cluster. Cheap to clone; all clones
/// are the same node or connection. Its methods must be called within a tokio runtime.
///
/// An *embedded* handle, from `Store::builder`, has every permission, also when authentication is enabled. A request
/// waits for a leader for up to the node's request timeout, and a write is applied at most once, however often the node
/// has to resend it.
///
/// A *remote* handle, from `Store::connect`, gives the same guarantees over etcd's protocol, with the permissions of
/// its user. The methods that operate a cluster fail on it.
///
/// [`stop`](Self::stop) shuts the handle down gracefully. Dropping the last clone stops it in the background; every
/// [`Lease`], [`Lock`], stream and [task](Self::spawn) counts as one.
#[derive(Clone)]
pub struct Store {
    backend: Arc<dyn Backend>,
    shared: Arc<SharedState>,
    is_stale: bool,
}

/// What the clones of a handle share, besides their backend.
#[derive(Default)]
struct SharedState {
    tasks: TaskSet,
    observer: OnceLock<Observer>,
}

type Observer = Arc<dyn Fn(Observation) + Send + Sync>;

/// What has happened to an application. The simulator counts these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "it is only for the simulator")]
pub enum Observation {
    LeaseLost,
    LockLost,
    UnknownOutcome,
}

impl Store {
    pub(crate) fn with_backend(backend: Arc<dyn Backend>) -> Self {
        Self { backend, shared: Arc::default(), is_stale: false }
    }

    /// The name that this node was started with, or that of this client.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// assert_eq!(store.name(), "n1");
    /// # Ok(()) }
    /// ```
    pub fn name(&self) -> &str {
        self.backend.name()
    }

    /// Whether this handle is a connection to a cluster, and not a member of it.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// assert!(!store.is_remote());
    /// # Ok(()) }
    /// ```
    pub fn is_remote(&self) -> bool {
        self.backend.is_remote()
    }

    /// Waits until this node is a member, has a leader and has caught up; or until a remote cluster serves a read.
    /// There is no timeout: the other nodes of a new cluster may start much later. `health` says what a node waits for.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.ready().await?;
    /// assert!(store.health().ready.is_ok());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The handle has stopped, or a remote cluster rejects it.
    pub async fn ready(&self) -> Result<(), StopError> {
        let ready = time::unless(self.stopped(), self.backend.ready()).await;
        ready.unwrap_or_else(|why| why.and(Err(StopError::Stopped)))
    }

    /// Waits until the handle stops. A program should [`stop`](Self::stop) the listeners then, and exit.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// tokio::select! {
    ///     stopped = store.stopped() => stopped?,
    ///     () = store.sleep(Duration::from_millis(1)) => store.stop().await?,
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The node has stopped by itself: its disk has failed, or it was removed from the cluster.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.backend.stopped().await
    }

    /// Ends the handle's [tasks](Self::spawn_task), and releases their leases and locks, so that the next holder need
    /// not wait for a TTL. Drop the leases and locks that other code holds before this call. Those that cannot be
    /// released within 5 seconds are left to expire, with a warning in the log.
    ///
    /// A node then stops accepting clients, transfers the leadership, drains the clients and stops, in at most 20
    /// seconds. The data directory is then unlocked. Once begun, the shutdown continues even if this future is dropped.
    /// A request handler should spawn the call, or the shutdown waits for that handler.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.stop().await?;
    /// assert!(!store.put("late", "").await.unwrap_err().is_transient());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The node had failed, or its disk does not respond. Acknowledged writes are durable in any case.
    pub async fn stop(&self) -> Result<(), StopError> {
        let store = self.clone();
        let (sender, stopped) = oneshot::channel();
        // The caller may be one of the tasks that end.
        runtime::spawn(Box::pin(async move {
            store.shared.tasks.end().await;
            let result = store.backend.stop().await;
            drop(store);
            drop(sender.send(result));
        }));
        stopped.await.unwrap_or(Err(StopError::Stopped))
    }

    /// Only the first observer counts.
    #[doc(hidden)]
    pub fn set_observer(&self, observer: Observer) {
        drop(self.shared.observer.set(observer));
    }

    fn report(&self, observation: Observation) {
        if let Some(observer) = self.shared.observer.get() {
            observer(observation);
        }
    }

    /// Passes the result of a write on.
    fn written<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        if matches!(result, Err(Error::Unknown(_))) {
            self.report(Observation::UnknownOutcome);
        }
        result
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({})", self.name())
    }
}

/// No code of an application runs under these locks, so a panic leaves their values consistent.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
