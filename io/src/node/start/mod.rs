//! Starting a node: directory, store, log, consensus, listener, in this order. A start that fails leaves nothing
//! running.

pub(crate) mod directory;
mod force;
mod open;
mod rebuild;

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use quorate_core::StateMachine;
use quorate_core::bootstrap::{Announcement, Bootstrap, BootstrapRecord};
use quorate_core::wire::FRAME_BYTES_MAX;
use rand::Rng;

use super::base::{Base, Directory};
use super::cluster::predecessor::in_place_of_another;
use super::lifecycle::why_ended;
use super::parts::Parts;
use super::service::Service;
use super::stop::end_writing;
use super::{InitialState, Node, NodeConfig, StartError, Storage};
use crate::jobs::lock;
use crate::platform::{AsyncRuntime, Platform, Select2};
use crate::raft::config::raft_config;
use crate::raft::consensus::Consensus;
use crate::raft::log_store::LogStore;
use crate::raft::network::NetworkFactory;
use crate::raft::state_machine::StateMachineStore;
use crate::store::StoreError;
use crate::transport::{Identity, LocalIdentity, Peers, Server};
use directory::{InUse, Opened};
use open::{open_dir, open_memory};

/// A frame or a snapshot chunk is longer than the command in it by less than this.
const COMMAND_OVERHEAD_BYTES: usize = 64 << 10;

/// What a start has begun. All of it is ended before the data directory is released, whether a caller still waits for the node
/// or not.
struct Begun<P: Platform> {
    in_use: InUse<P>,
    data: Option<(LogStore<P>, StateMachineStore<P>)>,
    node: Option<Node<P>>,
}

impl<P: Platform> Begun<P> {
    fn new() -> Self {
        Self { in_use: InUse::default(), data: None, node: None }
    }

    async fn end(&mut self) {
        if let Some(node) = self.node.take() {
            let _ = node.stop().await;
        }
        if let Some((log, store)) = self.data.take() {
            // An error here would only hide the reason for which the start ends.
            let _ = log.close().await;
            end_writing(&log, &store, None).await;
        }
        for jobs in &self.in_use.jobs {
            jobs.finish().await;
        }
        drop(lock(&self.in_use.lock).take());
    }
}

/// Starts a node in a task of its own. If the caller gives up, what has begun is ended.
pub(crate) async fn start<P: Platform>(
    platform: P,
    config: NodeConfig,
    machine: Arc<dyn StateMachine>,
) -> Result<Node<P>, StartError> {
    let (mut sender, receiver) = oneshot::channel();
    platform.clone().spawn(async move {
        let mut begun = Begun::new();
        // The platform outlives the cleanup: its thread ends with the last clone.
        let starting = go(platform.clone(), config, machine, &mut begun);
        match P::Runtime::select2(starting, sender.cancellation()).await {
            Select2::First(Ok(node)) => {
                drop(begun);
                // `Unclaimed` stops the node if the caller gives up at the last moment.
                let _ = sender.send(Ok(Unclaimed(Some(node))));
            }
            Select2::First(Err(error)) => {
                begun.end().await;
                let _ = sender.send(Err(error));
            }
            Select2::Second(()) => begun.end().await,
        }
    });
    let gone = || StartError::Config("the runtime that this node was started in has ended".to_owned());
    let started = receiver.await.unwrap_or_else(|_| Err(gone()));
    started.and_then(|mut unclaimed| unclaimed.0.take().ok_or_else(gone))
}

/// A node that its caller does not have yet. Dropping it stops it.
struct Unclaimed<P: Platform>(Option<Node<P>>);

impl<P: Platform> Drop for Unclaimed<P> {
    fn drop(&mut self) {
        if let Some(node) = self.0.take() {
            let platform = node.inner.base.platform.clone();
            platform.spawn(async move { drop(node.stop().await) });
        }
    }
}

async fn go<P: Platform>(
    platform: P,
    config: NodeConfig,
    machine: Arc<dyn StateMachine>,
    begun: &mut Begun<P>,
) -> Result<Node<P>, StartError> {
    let config = config.settled()?;
    config.check_addresses()?;
    let bytes_max = FRAME_BYTES_MAX - COMMAND_OVERHEAD_BYTES;
    if config.command_bytes_max > bytes_max {
        let why =
            format!("command_bytes_max is {}, more than a frame can carry ({bytes_max})", config.command_bytes_max);
        return Err(StartError::Config(why));
    }
    config.check_reserve()?;
    if config.force_new_cluster && matches!(config.storage, Storage::Memory) {
        let why = "force a new cluster: a node in memory has no data after a restart; restore a backup instead";
        return Err(StartError::Config(why.to_owned()));
    }
    let run = P::Runtime::thread_rng().next_u64().max(1);
    let mut attempt = StartAttempt::AsMember(Damage::Rebuilds);
    loop {
        *begun = Begun::new();
        let opened = match &config.storage {
            Storage::Dir(dir) => open_dir(&platform, dir, &config, machine.clone(), run, &mut begun.in_use).await?,
            Storage::Memory => open_memory(&platform, &config, machine.clone(), run).await?,
        };
        attempt = match attempt.make(&platform, &config, opened, begun).await? {
            ControlFlow::Break(node) => return Ok(node),
            ControlFlow::Continue(next) => next,
        };
    }
}

/// One attempt to start on an opened directory. There are at most three.
#[derive(Clone, Copy)]
enum StartAttempt {
    /// The usual one. A node that is to force a new cluster runs as a member of the old one first, and asks the others.
    AsMember(Damage),
    /// They are no quorum: it forces a new cluster.
    Forced(Damage),
}

/// What a start does when it finds its store damaged.
#[derive(Clone, Copy)]
enum Damage {
    Rebuilds,
    /// It has rebuilt the store once already.
    Fails,
}

impl StartAttempt {
    /// The node, or the next attempt.
    async fn make<P: Platform>(
        self,
        platform: &P,
        config: &NodeConfig,
        opened: Opened<P>,
        begun: &mut Begun<P>,
    ) -> Result<ControlFlow<Node<P>, Self>, StartError> {
        let (log, store) = (opened.log.clone(), opened.store.clone());
        begun.data = Some((log.clone(), store.clone()));
        let asks_first = matches!(self, Self::AsMember(_)) && force::begins(config, &opened.records);
        let (node, begin) = match assemble(platform.clone(), config.clone(), opened, asks_first).await {
            Ok(assembled) => assembled,
            Err(error) => {
                begun.end().await;
                // Consensus replays the log as it starts, and reads the store for that. If it has found damage, the store is
                // marked by now, and rebuilt when it is opened again. If the log has failed as well, this process does not know
                // what is on the disk, and must not go on.
                let can_rebuild = matches!(store.fault(), Some(StoreError::Damaged { .. })) && log.failure().is_none();
                return self.after_damage().filter(|_| can_rebuild).map(ControlFlow::Continue).ok_or(error);
            }
        };
        (begun.data, begun.node) = (None, Some(node.clone()));
        node.begin(begin).await?;
        match self {
            Self::AsMember(damage) if asks_first && !node.is_still_needed().await? => {
                node.stop().await.map_err(StartError::Consensus)?;
                Ok(ControlFlow::Continue(Self::Forced(damage)))
            }
            _ => Ok(ControlFlow::Break(node)),
        }
    }

    fn after_damage(self) -> Option<Self> {
        match self {
            Self::AsMember(Damage::Rebuilds) => Some(Self::AsMember(Damage::Fails)),
            Self::Forced(Damage::Rebuilds) => Some(Self::Forced(Damage::Fails)),
            Self::AsMember(Damage::Fails) | Self::Forced(Damage::Fails) => None,
        }
    }
}

/// What is left to do once a node is assembled.
struct Begin {
    quiet: Option<Duration>,
    entry: Entry,
}

/// How a node gets into a cluster.
enum Entry {
    /// It has bootstrapped one, with this record.
    Bootstrapped(BootstrapRecord),
    /// It was admitted to one.
    Admitted,
    /// It is to bootstrap one.
    Bootstrap(Box<Bootstrap>),
    /// It waits to be admitted, and asks at these addresses.
    Wait(Vec<Vec<String>>),
}

async fn assemble<P: Platform>(
    platform: P,
    config: NodeConfig,
    mut opened: Opened<P>,
    asks_first: bool,
) -> Result<(Node<P>, Begin), StartError> {
    if let Storage::Dir(dir) = &config.storage
        && !opened.records.are_of(&opened.identity)
    {
        return Err(StartError::MixedUp(dir.clone()));
    }
    if !asks_first {
        force::carry_out(&config, &mut opened).await?;
    }
    // Checked before anything runs, so that a mistake of an operator is returned as an error.
    let entry = entry(&config, &opened)?;
    let is_admitted = opened.records.admission.is_some();
    let quiet = opened.has_history.then(|| config.timing.quiet_after_restart());
    let raft_config = raft_config(opened.identity.node_id, &config.timing, &config.compaction, quiet.is_some())
        .map_err(StartError::Config)?;
    let identity = Identity::new(LocalIdentity {
        cluster_id: opened.records.cluster(),
        node_id: opened.identity.node_id,
        process: opened.process,
        name: config.name.clone(),
        membership: opened.records.admission.map(|admission| admission.at),
    });
    let peers = Peers::new(platform.clone(), identity.clone(), config.transport.clone());
    let heartbeat = Duration::from_millis(config.timing.heartbeat_ms());
    let network = NetworkFactory::new(peers.clone(), &opened.store, heartbeat);
    let streams = network.streams().clone();
    let (id, log, store) = (opened.identity.node_id, opened.log.clone(), opened.store.clone());
    let consensus = Consensus::start(id, raft_config, network, log, store).await;
    let consensus =
        consensus.map_err(|why| StartError::Consensus(why_ended(&config.storage, &opened.log, &opened.store, &why)))?;
    let announcement = match &entry {
        Entry::Bootstrap(bootstrap) => bootstrap.announcement().clone(),
        _ => Announcement { cluster: opened.records.cluster().0, ..own_announcement(&config, &opened) },
    };
    let base = Base {
        dir: Directory { jobs: opened.jobs, reserve: opened.reserve, lock: opened.lock },
        config,
        platform,
        identity,
        consensus,
        log: opened.log,
        store: opened.store,
        transport: peers,
        server: Mutex::new(None),
    };
    let parts = Parts::new(base, announcement, streams, opened.own_writes, quiet.is_none() && !is_admitted);
    Ok((Node { inner: Arc::new(parts), owner: None }, Begin { quiet, entry }))
}

impl<P: Platform> Node<P> {
    async fn begin(&self, begin: Begin) -> Result<(), StartError> {
        match &begin.entry {
            Entry::Bootstrapped(record) => self.inner.cluster.enter(record).await,
            // Before a leader can contact it to admit it.
            Entry::Wait(_) => self.inner.cluster.begin_to_wait(),
            Entry::Admitted | Entry::Bootstrap(_) => {}
        }
        self.inner.base.transport.hint(None, &self.inner.base.config.join);
        if let Err(error) = listen(self, begin.quiet).await {
            // An error here would only hide the reason.
            let _ = self.stop().await;
            return Err(error);
        }
        self.inner.start_tasks(begin.quiet);
        match begin.entry {
            Entry::Bootstrap(bootstrap) => {
                self.inner.run(|node| async move { node.cluster.bootstrap(*bootstrap).await })
            }
            Entry::Wait(addrs) => self.inner.run(|node| async move { node.cluster.join(addrs, None).await }),
            Entry::Bootstrapped(_) | Entry::Admitted => {}
        }
        Ok(())
    }
}

async fn listen<P: Platform>(node: &Node<P>, quiet: Option<Duration>) -> Result<(), StartError> {
    let inner = &node.inner;
    let addr = inner.base.config.peer_listen.clone().unwrap_or_default();
    inner.base.bind_certificates(&inner.base.consensus.members());
    let service = Arc::new(Service::new(inner, quiet));
    let transport = inner.base.config.transport.clone();
    let server = Server::start(&inner.base.platform, &addr, inner.base.identity.clone(), transport, service).await;
    let server = server.map_err(|error| StartError::Listen { addr, error })?;
    *lock(&inner.base.server) = Some(server);
    Ok(())
}

fn own_announcement<P: Platform>(config: &NodeConfig, opened: &Opened<P>) -> Announcement {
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

fn entry<P: Platform>(config: &NodeConfig, opened: &Opened<P>) -> Result<Entry, StartError> {
    match &opened.records.bootstrap {
        Some(record) if record.bootstrapped => return Ok(Entry::Bootstrapped(record.clone())),
        _ if opened.records.admission.is_some() => return Ok(Entry::Admitted),
        // It may have to bootstrap a cluster that it has accepted, whatever its settings say now.
        _ if opened.records.promise.as_ref().is_some_and(|promise| promise.record().is_some()) => {}
        _ if !config.join.is_empty() => return Ok(Entry::Wait(config.join_peers().collect())),
        _ if config.initial_state == InitialState::Existing => {
            return Ok(Entry::Wait(config.listed_peers().collect()));
        }
        _ => {}
    }
    let kept = opened.records.promise.clone();
    if let Some(claim) = kept.as_ref().and_then(|promise| promise.claim.as_ref())
        && config.begins_alone
        && claim.peer_addrs.is_empty()
    {
        return Err(in_place_of_another(claim).into());
    }
    let announcement = own_announcement(config, opened);
    let bootstrap = Bootstrap::new(config.initial_cluster.clone(), announcement, kept, config.bootstrap_grace)?;
    Ok(Entry::Bootstrap(Box::new(bootstrap)))
}
