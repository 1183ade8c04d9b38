//! Node startup: directory, store, log, consensus and listener, in this order. A failed start leaves nothing running.

pub(crate) mod directory;
mod force;
mod install;
mod open;
mod rebuild;
pub(crate) mod removal;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use quorate_core::bootstrap::{Announcement, Bootstrap, BootstrapRecord};
use quorate_core::wire::FRAME_BYTES_MAX;
use quorate_core::{ClusterId, StateMachine, probe};
use rand::Rng;

use super::cluster::rejoin::claimed_error;
use super::config::TIME_MAX;
use super::context::NodeContext;
use super::initial_data::InitialData;
use super::inner::NodeInner;
use super::lifecycle::{log_failure, stop_cause};
use super::pauses::PauseMeter;
use super::peer_handler::PeerHandler;
use super::repair::serve_copies;
use super::stop::close_storage;
use super::{InitialState, Node, NodeConfig, NodeOwner, StartError, StopError, Storage};
use crate::disk::jobs::Jobs;
use crate::platform::{AsyncRuntime, DynPlatform, Runtime, Select2};
use crate::raft::config::raft_config;
use crate::raft::consensus::Consensus;
use crate::raft::log_store::LogStore;
use crate::raft::network::NetworkFactory;
use crate::raft::state_machine::StateMachineStore;
use crate::store::StoreError;
use crate::sync::lock;
use crate::transport::{LocalIdentity, PeerClient, PeerKeys, PeerServer, SharedIdentity};
use directory::{DirHandles, OpenedStorage};
use open::{open_dir, open_memory};

/// An upper bound on what a frame or a snapshot chunk adds to the size of a command.
const COMMAND_OVERHEAD_BYTES: usize = 64 << 10;

/// What startup has acquired. All of it is shut down before the data directory is released, even if the caller was
/// cancelled.
struct StartupResources {
    handles: DirHandles,
    data: Option<(LogStore, StateMachineStore)>,
    node: Option<Node>,
}

impl StartupResources {
    fn new() -> Self {
        Self { handles: DirHandles::default(), data: None, node: None }
    }

    async fn release(&mut self) {
        if let Some(node) = self.node.take() {
            let _ = node.stop().await;
        }
        if let Some((log, store)) = self.data.take() {
            // An error here would hide the original one.
            let _ = log.close().await;
            let _ = close_storage(&log, &store, None).await;
        }
        for jobs in &self.handles.jobs {
            jobs.finish().await;
        }
        drop(lock(&self.handles.lock).take());
    }
}

/// Starts a node in a separate task, which cleans up if the caller is cancelled.
pub(crate) fn start(
    platform: DynPlatform,
    config: NodeConfig,
    machine: Arc<dyn StateMachine>,
) -> impl Future<Output = Result<Node, StartError>> {
    let (mut sender, receiver) = oneshot::channel();
    platform.clone().spawn(async move {
        let mut resources = StartupResources::new();
        let initial_data = config.initial_data.clone();
        // The platform outlives the cleanup: its thread ends with the last clone.
        let starting = run_startup(platform.clone(), config, machine, &mut resources);
        match Runtime::select2(starting, sender.cancellation()).await {
            Select2::First(Ok(node)) => {
                drop(resources);
                install::release(platform.disk(), initial_data).await;
                // `NodeOwner` stops the node if the caller cancels at the last moment.
                let _ = sender.send(Ok(NodeOwner(Some(node))));
            }
            Select2::First(Err(error)) => {
                resources.release().await;
                install::release(platform.disk(), initial_data).await;
                let _ = sender.send(Err(error));
            }
            Select2::Second(()) => {
                resources.release().await;
                install::release(platform.disk(), initial_data).await;
            }
        }
    });
    let gone = || StartError::Config("the runtime that this node was started in has ended".to_owned());
    async move {
        let started = receiver.await.unwrap_or_else(|_| Err(gone()));
        started.and_then(|mut owner| owner.0.take().ok_or_else(gone))
    }
}

async fn run_startup(
    platform: DynPlatform,
    config: NodeConfig,
    machine: Arc<dyn StateMachine>,
    resources: &mut StartupResources,
) -> Result<Node, StartError> {
    let mut config = config.with_defaults()?;
    config.check_addresses()?;
    let bytes_max = FRAME_BYTES_MAX - COMMAND_OVERHEAD_BYTES;
    if config.command_bytes_max > bytes_max {
        let why =
            format!("command_bytes_max is {}, more than a frame can carry ({bytes_max})", config.command_bytes_max);
        return Err(StartError::Config(why));
    }
    config.check_reserve()?;
    if let Some(backup) = &mut config.backup {
        backup.open().map_err(|why| StartError::Config(format!("continuous backup: {why}")))?;
    }
    if config.force_new_cluster && matches!(config.storage, Storage::Memory) {
        let why = "force a new cluster: a node in memory has no data after a restart; restore a backup instead";
        return Err(StartError::Config(why.to_owned()));
    }
    let run = Runtime::thread_rng().next_u64().max(1);
    // Each of these takes one more attempt, once: a rebuild of a corrupt store, forcing a new cluster, the bootstrap
    // that makes this node the source of the initial data, the installation of that data, and a replay of the log that
    // needs a corrupt value.
    let mut defers_replay = false;
    let mut has_rebuilt = false;
    let mut is_forced = false;
    let mut has_installed = false;
    loop {
        *resources = StartupResources::new();
        let mut opened = match &config.storage {
            Storage::Dir(dir) => {
                open_dir(&platform, dir, &config, machine.clone(), run, &mut resources.handles).await?
            }
            Storage::Memory => open_memory(&platform, &config, machine.clone(), run).await?,
        };
        let log = opened.log.clone();
        let store = opened.store.clone();
        resources.data = Some((log.clone(), store.clone()));
        if let Some((dir, record)) = config.storage.dir().zip(opened.records.restored.as_ref()) {
            config.initial_data = Some(InitialData::restored(platform.disk(), dir, &config.name, record));
            config = config.with_defaults()?;
        }
        if let Some(record) = install::pending(&opened).filter(|_| !has_installed) {
            let reader = Jobs::start(platform.disk(), "initial data");
            resources.handles.jobs.push(reader.clone());
            install::install(&config, &opened, record, reader).await?;
            resources.release().await;
            // After a failed write or sync the disk's content is unknown, so this process must not open the log again.
            if let Some(error) = log.failure() {
                return Err(StartError::Consensus(log_failure(&config.storage, &error)));
            }
            has_installed = true;
            continue;
        }
        install::add_digest(&mut config, &opened).await?;
        // This node has not taken part in consensus yet, so it need not be quiet.
        opened.has_history &= !has_installed;
        // Before it forces a new cluster, the node runs as a member of the old one and probes the other members.
        let probes_first = !is_forced && force::is_pending(&config, &opened.records);
        let (node, plan) = match assemble(platform.clone(), config.clone(), opened, probes_first, defers_replay).await {
            Ok(assembled) => assembled,
            Err(error) => {
                resources.release().await;
                // The disk may not fail until the log and the store are closed, so the cause is determined after that.
                let error = match error {
                    StartError::Consensus(StopError::Raft(why)) => {
                        StartError::Consensus(stop_cause(&config.storage, &log, &store, &why))
                    }
                    other => other,
                };
                // The peers may need this node's values for their own replay, so it must listen before it waits.
                let has_failed = store.fault().is_some() || log.failure().is_some();
                if store.corrupt_values().count() > 0 && !has_failed && !defers_replay {
                    probe!("repair: a start defers the replay of the log");
                    defers_replay = true;
                    continue;
                }
                // Starting consensus replays the log, which reads the store. If that found corruption, the store is now
                // marked, and is rebuilt when reopened. If the log has also failed, the disk's content is unknown, and
                // this process must not continue.
                let can_rebuild = matches!(store.fault(), Some(StoreError::Damaged { .. })) && log.failure().is_none();
                if !can_rebuild || has_rebuilt {
                    return Err(error);
                }
                has_rebuilt = true;
                continue;
            }
        };
        resources.data = None;
        resources.node = Some(node.clone());
        if node.launch(plan).await? == Launched::MustInstall {
            node.stop().await.map_err(StartError::Consensus)?;
            continue;
        }
        if !probes_first || node.should_skip_force().await? {
            return Ok(node);
        }
        node.stop().await.map_err(StartError::Consensus)?;
        is_forced = true;
    }
}

/// The remaining steps after a node is assembled.
struct LaunchPlan {
    quiet: Option<Duration>,
    mode: StartMode,
    has_restored_backup: bool,
}

#[derive(PartialEq, Eq)]
enum Launched {
    Running,
    /// The node has become the source of its cluster's initial data.
    MustInstall,
}

/// How a node enters a cluster.
enum StartMode {
    /// The node has bootstrapped a cluster with this record.
    Bootstrapped(BootstrapRecord),
    /// The node was admitted earlier.
    Admitted,
    /// The node has yet to bootstrap.
    Bootstrap(Box<Bootstrap>),
    /// The node awaits admission, and sends join requests to these addresses.
    Wait(Vec<Vec<String>>),
}

async fn assemble(
    platform: DynPlatform,
    config: NodeConfig,
    mut opened: OpenedStorage,
    probes_first: bool,
    defers_replay: bool,
) -> Result<(Node, LaunchPlan), StartError> {
    if let Storage::Dir(dir) = &config.storage
        && !opened.records.belong_to(&opened.identity)
    {
        return Err(StartError::MixedUp(dir.clone()));
    }
    if !probes_first {
        force::apply(&config, &mut opened).await?;
    }
    // Checked before anything runs, so that a misconfiguration is returned as an error.
    let mode = start_mode(&config, &opened)?;
    let is_admitted = opened.records.admission.is_some();
    let has_restored_backup = opened.records.restored.is_some();
    let quiet = opened.has_history.then(|| config.timing.quiet_after_restart());
    let raft_config =
        raft_config(opened.identity.node_id, &config.timing, &config.compaction).map_err(StartError::Config)?;
    let local = LocalIdentity {
        cluster_id: opened.records.cluster(),
        node_id: opened.identity.node_id,
        process: opened.process,
        name: config.name.clone(),
        membership: opened.records.admission.map(|admission| admission.at),
    };
    let keys = PeerKeys::new(config.peer_token.clone(), opened.records.secret.clone());
    let identity = SharedIdentity::with_keys(local, keys);
    let peers = PeerClient::new(platform.clone(), identity.clone(), config.transport.clone());
    let heartbeat = Duration::from_millis(config.timing.heartbeat_ms());
    let network = NetworkFactory::new(peers.clone(), &opened.store, heartbeat);
    let streams = network.streams().clone();
    let id = opened.identity.node_id;
    let log = opened.log.clone();
    let store = opened.store.clone();
    store.corrupt_values().set_request_timeout(config.request_timeout);
    if defers_replay {
        log.defer_replay();
        store.set_awaits_repairs(true);
    }
    let consensus = Consensus::start(id, raft_config, network, log, store).await;
    let consensus = consensus.map_err(|why| StartError::Consensus(StopError::Raft(why)))?;
    opened.store.set_awaits_repairs(true);
    let announcement = match &mode {
        StartMode::Bootstrap(bootstrap) => bootstrap.announcement().clone(),
        _ => Announcement { cluster: opened.records.cluster().0, ..own_announcement(&config, &opened) },
    };
    let ctx = NodeContext {
        dir: opened.dir,
        config,
        platform,
        identity,
        consensus,
        log: opened.log,
        store: opened.store,
        transport: peers,
        server: Mutex::new(None),
        round_trip_us: AtomicU64::new(0),
        pauses: PauseMeter::default(),
        archive_position: Mutex::default(),
        leader_commit: AtomicU64::new(0),
    };
    let inner = NodeInner::new(ctx, announcement, streams, opened.local_writes, quiet.is_none() && !is_admitted);
    serve_copies(&inner.fanout, &inner.ctx.store);
    Ok((Node::new(Arc::new(inner)), LaunchPlan { quiet, mode, has_restored_backup }))
}

impl Node {
    async fn launch(&self, plan: LaunchPlan) -> Result<Launched, StartError> {
        match &plan.mode {
            StartMode::Bootstrapped(record) => self.inner.cluster.enter_cluster(record).await,
            // Must precede listening, after which a leader can admit this node.
            StartMode::Wait(_) => self.inner.cluster.await_admission(),
            StartMode::Admitted | StartMode::Bootstrap(_) => {}
        }
        self.inner.ctx.transport.add_hint(None, &self.inner.ctx.config.join);
        if let Err(error) = listen(self, plan.quiet).await {
            // An error here would hide the original one.
            let _ = self.stop().await;
            return Err(error);
        }
        self.inner.start_tasks(plan.quiet);
        if plan.has_restored_backup {
            self.inner.run(|node| async move { install::remove_restored(&node.ctx).await });
        }
        match plan.mode {
            // Only the bootstrap tells whether this node can go on, so the start waits for it.
            StartMode::Bootstrap(bootstrap) if self.inner.ctx.config.initial_data.is_some() => {
                self.inner.cluster.bootstrap(*bootstrap).await;
                self.inner.life.failure().map_or(Ok(()), |error| Err(StartError::Consensus(error)))?;
                if self.inner.life.is_stopping() {
                    return Err(StartError::Consensus(StopError::Stopped));
                }
                if self.cluster_id() == ClusterId::NONE {
                    return Ok(Launched::MustInstall);
                }
            }
            StartMode::Bootstrapped(record) if record.source().is_some() && plan.quiet.is_none() => {
                self.inner.run(|node| async move { node.cluster.start_first_election(&record).await })
            }
            StartMode::Bootstrap(bootstrap) => {
                self.inner.run(|node| async move { node.cluster.bootstrap(*bootstrap).await })
            }
            StartMode::Wait(addrs) => self.inner.run(|node| async move { node.cluster.join(addrs, None).await }),
            StartMode::Bootstrapped(_) | StartMode::Admitted => {}
        }
        Ok(Launched::Running)
    }
}

async fn listen(node: &Node, quiet: Option<Duration>) -> Result<(), StartError> {
    let ctx = &node.inner.ctx;
    let Some(addr) = ctx.config.peer_listen.clone() else {
        let has_peers = ctx.consensus.members().all().any(|(id, _)| id != ctx.node_id());
        let error = std::io::Error::other("the node has peers, but no address");
        return if has_peers { Err(StartError::Listen { addr: String::new(), error }) } else { Ok(()) };
    };
    ctx.bind_certificates(&ctx.consensus.members());
    let service = Arc::new(PeerHandler::new(&node.inner, quiet));
    let server = PeerServer::start(&ctx.platform, &addr, ctx.identity.clone(), ctx.config.transport.clone(), service);
    let server = server.await.map_err(|error| StartError::Listen { addr, error })?;
    *lock(&ctx.server) = Some(server);
    Ok(())
}

fn own_announcement(config: &NodeConfig, opened: &OpenedStorage) -> Announcement {
    Announcement {
        name: config.name.clone(),
        node_id: opened.identity.node_id.0,
        machine_version: opened.store.machine_version(),
        feature_level: config.feature_level,
        peer_addrs: config.peer_addrs.clone(),
        api_addrs: config.api_addrs.clone(),
        in_memory: matches!(config.storage, Storage::Memory),
        token: config.initial_cluster.token.clone(),
        ..Announcement::default()
    }
}

fn start_mode(config: &NodeConfig, opened: &OpenedStorage) -> Result<StartMode, StartError> {
    match &opened.records.bootstrap {
        Some(record) if record.bootstrapped => return Ok(StartMode::Bootstrapped(record.clone())),
        _ if opened.records.admission.is_some() => return Ok(StartMode::Admitted),
        // An accepted bootstrap may have to be completed, whatever the configuration says now.
        _ if opened.records.promise.as_ref().is_some_and(|promise| promise.record().is_some()) => {}
        _ if !config.join.is_empty() => return Ok(StartMode::Wait(config.join_peers().collect())),
        _ if config.initial_state == InitialState::Existing => {
            return Ok(StartMode::Wait(config.listed_peers().collect()));
        }
        _ => {}
    }
    let persisted = opened.records.promise.clone();
    if let Some(claim) = persisted.as_ref().and_then(|promise| promise.claim.as_ref())
        && config.begins_alone
        && claim.peer_addrs.is_empty()
    {
        return Err(claimed_error(claim).into());
    }
    let mut announcement = own_announcement(config, opened);
    let mut list = config.initial_cluster.clone();
    if let Some(data) = &config.initial_data {
        announcement.name.clone_from(&data.listed_name);
        list.clone_from(&data.list);
    }
    let copy = config.initial_data.as_ref().map(|data| data.copy);
    let grace = if config.replace_lost_member { TIME_MAX } else { config.bootstrap_grace };
    let bootstrap = Bootstrap::with_copy(list, announcement, persisted, grace, copy)?;
    Ok(StartMode::Bootstrap(Box::new(bootstrap)))
}
