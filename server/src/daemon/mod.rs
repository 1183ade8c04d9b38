//! The server process: binds the listeners, starts the node, reports readiness, and shuts down gracefully on a signal.

mod catch_up;
mod etcd_files;
mod foreign_data;
mod host;
pub(crate) mod huge_pages;
mod listener_kind;
mod ready;
mod servers;
pub(crate) mod signals;
mod startup_log;
mod startup_router;
mod systemd;
mod tls;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use quorate::inside::tokio::{RealDisk, TokioPlatform};
use quorate::{Node, StartError, StopError};
use quorate_kv::Limits;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::host::LocalHost;
use self::listener_kind::ListenerKind;
use self::servers::{Servers, bind_all};
use self::signals::ShutdownSignals;
use self::startup_log::log_startup;
use self::systemd::Systemd;
use crate::api::rest::dialect;
use crate::api::{router, with_metrics};
use crate::config::{FlagNames, ServerConfig};
use crate::http::{AuthRequired, HostPolicy, HttpServer, Routes};
use crate::observability::logging::AuditLog;
use crate::observability::metrics::{CountingKv, MetricsExporter, RouteSet};
use crate::observability::request_log::RequestLog;
use crate::service::Store;
use crate::service::memory::MemoryShares;
use crate::util::address::Address;

/// The limit of a graceful shutdown. A supervisor may kill the process after 30 seconds.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(19);

/// Why the server stopped unexpectedly or failed to shut down gracefully. Each error is one line.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// An API address is in use, or does not belong to this host.
    #[error("cannot listen at {address}: {error}; {}", listen_advice(error, setting))]
    Bind {
        /// The address.
        address: Address,
        /// The operating system's error.
        error: io::Error,
        /// The flag or variable that sets the address.
        setting: &'static str,
    },
    /// The signal handlers cannot be installed.
    #[error("cannot handle signals: {0}")]
    Signals(io::Error),
    /// A second signal arrived during the shutdown.
    #[error("stopped at once by a second {0}: requests in flight were aborted; all acknowledged writes are durable")]
    Hurried(&'static str),
    /// The node did not start.
    #[error("cannot start: {error}{}", advice(error, settings))]
    Start {
        /// The cause.
        error: StartError,
        /// The flags or variables that set its addresses and its directory.
        settings: FlagNames,
    },
    /// The node stopped itself, or could not shut down cleanly.
    #[error("the node failed: {0}")]
    Node(StopError),
}

impl ServeError {
    /// The process's exit code: 1, or the exit code of the node's error. (2 is a usage error.)
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Bind { .. } | Self::Signals(_) | Self::Hurried(_) => 1,
            Self::Start { error, .. } => error.exit_code(),
            Self::Node(error) => error.exit_code(),
        }
    }
}

/// Serves until SIGINT or SIGTERM, or until the node stops by itself (it failed, or was removed from the cluster).
///
/// Sockets are bound before the node starts, so a port in use is reported before anything changes. Startup is slow if
/// the node must fetch its state from peers; probes then find it live but not ready. On a signal the server stops
/// accepting connections, transfers the leadership, drains its clients (for at most ten seconds), and stops the node,
/// which flushes its log. This takes at most 19 seconds. A second signal stops the process immediately.
///
/// # Errors
/// See [`ServeError`].
// Boxed, so that the future is compiled with this crate and not again with the binary.
pub fn serve(config: &ServerConfig) -> Pin<Box<dyn Future<Output = Result<(), ServeError>> + '_>> {
    Box::pin(async move {
        match run(config).await {
            // etcd exits with 0 in this case, so that its units do not restart it.
            Err(
                ServeError::Node(why @ StopError::Removed(_))
                | ServeError::Start { error: StartError::Consensus(why @ StopError::Removed(_)), .. },
            ) if config.etcd.is_some() => {
                tracing::warn!(%why, "the member has been permanently removed from the cluster");
                Ok(())
            }
            ended => ended,
        }
    })
}

async fn run(config: &ServerConfig) -> Result<(), ServeError> {
    let request_log = RequestLog::new(&config.name, config.slow_threshold);
    let authentication = AuthRequired::default();
    let hosts = HostPolicy::new(config.own_hosts(), config.allowed_hosts.clone(), authentication.clone());
    let mut options = config.options;
    options.budgets.memory_bytes = config.memory_limit();
    let http = HttpServer::new(hosts, request_log.clone(), MemoryShares::of(options.budgets.memory_bytes));
    let mut ticker = JoinSet::new();
    ticker.spawn(http.clone().run_ticker());
    let settings = config.flag_names();
    let start_error = |error| ServeError::Start { error, settings };
    foreign_data::check(&config.storage).map_err(start_error)?;
    let tls = tls::load(config).map_err(start_error)?;
    let audit = config.audit_log.as_deref().map(AuditLog::open).transpose();
    let audit = audit.map_err(StartError::Config).map_err(start_error)?;
    let (etcd_locks, mut node_config) = (etcd_files::lock(config).await.map_err(start_error)?, config.node_config(&[]));
    let seal = match etcd_locks {
        Some(_) => config.migration.prepare::<TokioPlatform>(&RealDisk, &mut node_config).await.map_err(start_error)?,
        None => None,
    };
    let listeners = bind_all(config, tls.as_ref()).await?;
    let mut signals = ShutdownSignals::listen().map_err(ServeError::Signals)?;
    log_startup(config);
    let mut servers = Servers::start(&http, listeners, config.migration.is_enabled && seal.is_some());
    let machine = Arc::new(CountingKv::default());
    node_config.api_addrs = config.node_config(&servers.api_addresses()).api_addrs;
    let starting = async {
        let node = Node::start(node_config, machine.clone()).await?;
        etcd_files::write_marker(config).await;
        Ok(node)
    };
    let started = tokio::select! {
        biased;
        node = starting => Some(node),
        // Startup may wait for other nodes of the cluster.
        name = signals.recv() => {
            tracing::info!(signal = name, "stopped before the node had started");
            None
        }
    };
    let node = match started {
        Some(Ok(node)) => node,
        not_started => {
            let failed = not_started.and_then(Result::err).map(start_error);
            servers.stop();
            tokio::select! {
                biased;
                _ = signals.recv_second() => {}
                () = servers.stopped() => {}
            }
            return failed.map_or(Ok(()), Err);
        }
    };
    let store = Store::with_options(node.clone(), options);
    store.set_observer(request_log);
    seal.into_iter().for_each(|seal| store.set_etcd_seal(seal));
    store.set_host(LocalHost::new(config, tls));
    audit.iter().for_each(|audit| store.set_auditor(audit.auditor()));
    let source = store.clone();
    authentication.set_source(move || source.requires_authentication());
    start_serving(&mut servers, config, store, machine);

    let ended = tokio::select! {
        biased;
        name = signals.recv() => {
            tracing::info!(signal = name, "stopping");
            Ok(())
        }
        stopped = node.stopped() => stopped,
    };
    Systemd::notify_stopping();
    servers.stop();
    let late = ended.clone().and(Err(StopError::Storage("the disk does not respond".to_owned())));
    let stopped = timeout(SHUTDOWN_TIMEOUT, async {
        // Resign first: a slow client must not prolong a leader that accepts no requests. While the clients drain, this
        // node keeps running and forwards writes to the next leader.
        node.resign().await;
        servers.stopped().await;
        // An earlier failure says more than an error of the shutdown.
        ended.and(node.stop().await).inspect(|()| tracing::info!("stopped"))
    });
    tokio::select! {
        biased;
        name = signals.recv_second() => Err(ServeError::Hurried(name)),
        stopped = stopped => stopped.unwrap_or(late).map_err(ServeError::Node),
    }
}

/// Starts the background tasks, and switches the listeners from the startup router to the API.
fn start_serving(servers: &mut Servers, config: &ServerConfig, store: Store<TokioPlatform>, machine: Arc<CountingKv>) {
    let (node, limits) = (store.node().clone(), Limits::default());
    if let Some(root) = config.root_password.clone() {
        servers.run(store.bootstrap_root(root));
    }
    servers.run(store.clone().run_leader_tasks());
    servers.run(store.clone().sample_revisions());
    servers.run(catch_up::log_progress(node.clone()));
    let metrics = MetricsExporter::new(store.clone(), Some(machine));
    let (api, methods) = router(store.clone(), limits);
    let api = with_metrics(api, &metrics);
    servers.open(|kind| match kind {
        ListenerKind::Dialect(name) => {
            dialect::router(name, store.clone(), limits).layer(metrics.layer(RouteSet::Dialect)).into()
        }
        ListenerKind::Api => {
            let (router, counter) = (kind.restrict(api.clone(), config), metrics.layer(RouteSet::Native));
            Routes::with_grpc(router, methods.clone(), counter)
        }
        kind => kind.restrict(api.clone(), config).into(),
    });
    servers.accept_after(ready::wait_until_ready(store.clone()));
    if config.etcd.is_some() {
        servers.run(ready::notify_as_etcd(store, servers.api_urls()));
    } else if let Some(systemd) = Systemd::find() {
        servers.run(ready::notify_systemd(systemd, node, ready::bootstraps_with_peers(config)));
    }
    if let Some((address, request)) = config.dialect.as_ref().and_then(|listener| listener.join.clone()) {
        servers.run(dialect::request_join(address, request));
    }
}

/// The remedy for a startup error. The library that reports it does not know the server's flags.
fn advice(error: &StartError, FlagNames { peers, data, .. }: &FlagNames) -> String {
    match error {
        StartError::Listen { error, .. } => format!("; {}", listen_advice(error, peers)),
        StartError::Locked(_) => format!("; stop that process, or set {data}"),
        StartError::Io { error, .. } => match error.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => format!(
                "; let this user write there (with chown -R, if another user has run or restored the node), or set \
                 {data} if that is not the node's directory"
            ),
            io::ErrorKind::AlreadyExists | io::ErrorKind::NotADirectory => {
                format!("; part of that path is not a directory, or is a broken link: repair the path, or set {data}")
            }
            _ => format!("; check that file and its file system, or set {data} to a directory on another file system"),
        },
        _ => String::new(),
    }
}

/// The remedy for a failure to bind an address.
fn listen_advice(error: &io::Error, setting: &str) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => format!("stop the process that listens there, or set {setting}"),
        io::ErrorKind::PermissionDenied => {
            format!("this user may not listen at a port below 1024: set {setting} to a higher port")
        }
        _ => format!("set {setting} to an address of this host, or to :port for all its addresses"),
    }
}
