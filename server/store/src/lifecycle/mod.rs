//! A node on tokio, from binding its listeners to its graceful shutdown.
//!
//! Sockets are bound before the node starts, so a port in use is reported before anything changes. Startup is slow if
//! the node must fetch its state from peers; probes then find it live but not ready.

mod catch_up;
#[cfg(feature = "tls")]
mod certificates;
mod etcd_files;
mod foreign_data;
#[cfg_attr(not(feature = "api"), path = "without_api.rs")]
mod frontend;
mod host;
#[cfg(feature = "api")]
pub(crate) mod listeners;
mod member_directory;
mod preflight;
mod removed_member;
mod root_reset;
mod settings;

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use quorate::inside::tokio::RealDisk;
use quorate::inside::{DynDisk, lock};
use quorate::{Node, StartError, StopError, Storage};
use tokio::task::JoinSet;

use self::etcd_files::EtcdLocks;
pub(crate) use self::frontend::AppRoutes;
use self::frontend::Frontend;
use self::host::LocalHost;
pub use self::preflight::{DirectoryReport, LocalChecks};
use self::removed_member::StartGuard;
pub use self::removed_member::node_files_in;
use self::root_reset::RootReset;
pub use self::settings::{BindError, Settings};
use crate::handle::{Instance, Store};
use crate::observability::metrics::{CountingKv, MetricsExporter};
use crate::service::memory::{MemoryPool, scale_to_memory};
use crate::service::{EtcdSeal, Service};

/// The limit of a graceful shutdown. A supervisor may kill the process after 30 seconds.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(19);
/// A slow disk needs the rest of that time for the log. The marker's thread continues, and the runtime waits for it.
const MARK_TIMEOUT: Duration = Duration::from_secs(1);

/// A node whose listeners are bound, and which has not started yet.
pub struct Bound {
    settings: Settings,
    memory: MemoryPool,
    /// `None` once the node has started.
    frontend: Option<Frontend>,
    etcd_locks: Option<EtcdLocks>,
    seal: Option<EtcdSeal>,
    start_guard: Option<StartGuard>,
}

/// Checks the data directory, converts that of etcd if the settings say so, and binds the listeners.
pub(crate) async fn bind(mut settings: Settings, routes: Option<AppRoutes>) -> Result<Bound, BindError> {
    // Another crate may have enabled TLS in `quorate`, but then no health report would warn of expiring certificates.
    if settings.node.peer_tls.is_some() && !cfg!(feature = "tls") {
        return Err(StartError::Config(missing_feature("NodeConfig::peer_tls", "tls")).into());
    }
    scale_to_memory(&mut settings.node, settings.options.budgets.memory_bytes);
    foreign_data::check(&settings.node.storage)?;
    let mut frontend = Frontend::new(&settings, routes)?;
    let etcd_locks = etcd_files::lock(&settings).await?;
    let start_guard = member_directory::follow_change(&mut settings).await?;
    let seal = match etcd_locks {
        Some(_) => settings.migration.prepare(&DynDisk::new(RealDisk), &mut settings.node).await?,
        None => None,
    };
    let is_migrating = settings.migration.is_enabled && seal.is_some();
    let memory = MemoryPool::for_limit(settings.options.budgets.memory_bytes);
    frontend.bind(&mut settings, &memory, is_migrating).await?;
    Ok(Bound { settings, memory, frontend: Some(frontend), etcd_locks, seal, start_guard })
}

/// The error message for a setting that this build does not support.
pub(crate) fn missing_feature(setting: &str, feature: &str) -> String {
    format!("{setting} needs the feature `{feature}` of the crate quorate-store; enable it in Cargo.toml")
}

impl Bound {
    /// Starts the node, once. If this fails or is cancelled, [`close`](Self::close) responds to the waiting clients.
    ///
    /// # Errors
    /// See [`StartError`].
    // Boxed, so that the future is compiled with this crate and not again with its users.
    pub fn start(&mut self) -> BoxFuture<'_, Result<(Store, Node), StartError>> {
        Box::pin(async move {
            let machine = Arc::new(CountingKv::default());
            // Otherwise a stranger could join before authentication is enabled.
            self.settings.node.requires_credential = self.settings.root_password.is_some();
            let mut reset = RootReset::decide(&mut self.settings, self.etcd_locks.is_some())?;
            let node = Node::start(self.settings.node.clone(), machine.clone()).await?;
            self.start_guard = None;
            // A new node may be restarted before it has joined, and then no longer looks new.
            RootReset::finish(reset.take_if(|reset| !reset.is_due)).await;
            log_archive(&node);
            if self.settings.has_etcd_marker {
                member_directory::mark(&self.settings.node.storage).await;
            }
            let frontend = self.frontend.take().expect("a node starts once");
            let service = self.service(node.clone(), &frontend);
            Ok((self.open(service, machine, frontend, reset), node))
        })
    }

    /// Stops the listeners of a node that has not started, and waits until their clients are drained.
    pub async fn close(self) {
        let Some(mut frontend) = self.frontend else { return };
        frontend.stop();
        frontend.stopped().await;
    }

    fn service(&mut self, node: Node, frontend: &Frontend) -> Service {
        let service = Service::with_memory(node, self.settings.options, &self.memory);
        service.set_observer(frontend.observer());
        if let Some(seal) = self.seal.take() {
            service.set_etcd_seal(seal);
        }
        let sources = frontend.certificates().into_iter();
        #[cfg(feature = "tls")]
        let sources = sources.chain(self.settings.node.peer_tls.clone().map(certificates::of_peers));
        service.set_host(LocalHost::new(&self.settings.node, sources.collect()));
        if let Some(auditor) = self.settings.auditor.take() {
            service.set_auditor(auditor);
        }
        service
    }

    /// Starts what every member does, whether or not it serves clients, and then opens the listeners.
    fn open(
        &mut self,
        service: Service,
        machine: Arc<CountingKv>,
        frontend: Frontend,
        reset: Option<RootReset>,
    ) -> Store {
        let metrics = MetricsExporter::new(service.clone(), Some(machine));
        let mut tasks = JoinSet::new();
        tasks.spawn(match self.settings.root_password.take() {
            Some(root) => service.bootstrap_root(root).then(|()| RootReset::finish(reset)).boxed(),
            None => service.clone().warn_if_locked_out().boxed(),
        });
        tasks.spawn(service.clone().run_leader_tasks().boxed());
        tasks.spawn(service.clone().sample_revisions().boxed());
        tasks.spawn(catch_up::log_progress(service.node().clone()).boxed());
        tasks.spawn(metrics.clone().sample_periodically().boxed());
        service.register_queries();
        let running = Arc::new(Running {
            service: service.clone(),
            api_urls: frontend.api_urls(),
            metrics: metrics.clone(),
            resources: Mutex::default(),
            shutdown: OnceLock::new(),
        });
        let store = Store::new(&service, running.clone());
        // A request may call `stop` as soon as a listener is open, so the lock is held until all are.
        let mut resources = lock(&running.resources);
        let marked = self.settings.has_etcd_marker.then(|| self.settings.node.storage.clone());
        let resources = resources.insert(Resources { frontend, tasks, marked, _etcd_locks: self.etcd_locks.take() });
        resources.frontend.open(&store, &metrics);
        store
    }
}

/// A node that has started. Dropping it aborts the listeners and the background tasks.
struct Running {
    service: Service,
    api_urls: Vec<String>,
    metrics: MetricsExporter,
    /// The shutdown takes them.
    resources: Mutex<Option<Resources>>,
    shutdown: OnceLock<Shared<BoxFuture<'static, Result<(), StopError>>>>,
}

/// What a running node holds until it has stopped.
struct Resources {
    frontend: Frontend,
    /// They are boxed, because tokio compiles its task code again for each type of future.
    tasks: JoinSet<()>,
    /// The data directory, if it has a marker for etcd's operators.
    marked: Option<Storage>,
    _etcd_locks: Option<EtcdLocks>,
}

impl Instance for Running {
    fn api_urls(&self) -> &[String] {
        &self.api_urls
    }

    fn metrics(&self) -> BoxFuture<'_, std::io::Result<String>> {
        self.metrics.scrape().boxed()
    }

    fn tasks_end(&self) -> BoxFuture<'_, ()> {
        self.service.node().stopped().map(drop).boxed()
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), StopError>> {
        let begin = || {
            let resources = lock(&self.resources).take().expect("a node stops once");
            let task = tokio::spawn(shut_down(self.service.clone(), resources));
            task.map(|ended| ended.unwrap_or(Err(StopError::Stopped))).boxed().shared()
        };
        self.shutdown.get_or_init(begin).clone().boxed()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Also after `stop`: a second signal ends the process before the shutdown has flushed.
        self.service.flush_audit();
    }
}

async fn shut_down(service: Service, mut resources: Resources) -> Result<(), StopError> {
    resources.frontend.stop();
    resources.tasks.abort_all();
    let stopped = tokio::time::timeout(SHUTDOWN_TIMEOUT, async {
        // Resign first: a slow client must not prolong a leader that accepts no requests. While the clients drain, this
        // node keeps running and forwards writes to the next leader.
        service.node().resign().await;
        resources.frontend.stopped().await;
        resources.tasks.shutdown().await;
        // A pending seal would write to member/, too.
        let Some(storage) = resources.marked.as_ref().filter(|_| service.is_sealed()) else {
            return service.node().stop().await;
        };
        if member_directory::is_removed(service.node()).await {
            let stopped = service.node().stop().await;
            member_directory::stow(storage).await;
            return stopped;
        }
        // A copy of member/ from this run is outdated now.
        drop(tokio::time::timeout(MARK_TIMEOUT, member_directory::mark_if_unchanged(storage)).await);
        service.node().stop().await
    });
    let stopped = stopped.await;
    drop(tokio::task::spawn_blocking(move || service.flush_audit()).await);
    stopped.unwrap_or_else(|_| Err(StopError::Storage("the disk does not respond".to_owned())))
}

/// Logs where the node archives to. A node that has started has a valid URL, which holds no credentials.
fn log_archive(node: &Node) {
    let Some(status) = node.backup_status() else { return };
    let archive = status.url.as_str();
    if !status.recipients.is_empty() {
        tracing::info!(archive, "continuous backup is on, and encrypted");
    } else {
        tracing::warn!(
            archive,
            "continuous backup is on, but NOT ENCRYPTED: whoever can read the archive can read every value that was \
             ever written"
        );
    }
}
