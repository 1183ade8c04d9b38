//! The production entry points: a node on tokio, real files and TCP.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::future::BoxFuture;
use quorate_core::{Layout, StateMachine};

use super::backup::restore_on;
use super::config::ANY_PORT;
use super::start::removal;
use super::{Node, NodeConfig, RestoreError, Restored, StartError};
use crate::platform::{DynDisk, DynPlatform, Platform};
pub(crate) use crate::tokio::{BoundListener, Keys, RealDisk, TokioPlatform, open_bucket, read_text};
use crate::tokio::{Protection, warn_if_accessible};

impl Node {
    /// Opens the data directory, recovers, and starts the node. The node bootstraps a cluster with its initial peers,
    /// or resumes in the cluster that it belongs to. Returns after recovery, without waiting for peers or a leader. The
    /// node's tasks run on their own thread, so blocking the caller's runtime causes no election. They end with the
    /// caller's runtime.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running.
    ///
    /// If the future is dropped, the node stops in the background, and the directory stays locked until it has stopped.
    /// The same happens when the node's last handle is dropped.
    pub async fn start(config: NodeConfig, machine: impl StateMachine) -> Result<Self, StartError> {
        start(config, Arc::new(machine)).await
    }
}

impl NodeConfig {
    /// Configurations for a local in-memory cluster of nodes named `n1`, `n2` and so on, for tests and experiments.
    /// Each has already bound a free port, so no other process can take the port before the node starts.
    ///
    /// # Errors
    /// No port is free.
    pub fn local_cluster(nodes: usize) -> io::Result<Vec<Self>> {
        let listeners: io::Result<Vec<_>> = (0..nodes).map(|_| BoundListener::bind("127.0.0.1:0")).collect();
        let listeners = listeners?;
        let name = |number: usize| format!("n{}", number + 1);
        let list = || listeners.iter().enumerate().map(|(number, bound)| (name(number), bound.addr()));
        let config = |(number, bound): (usize, &BoundListener)| {
            let mut config = Self::in_memory(name(number)).bootstrap(list());
            config.listener = Some(bound.clone());
            config
        };
        Ok(listeners.iter().enumerate().map(config).collect())
    }
}

/// Restores a [backup](Node::backup) into the data directory of `config`, which must be empty. The directory then
/// belongs to the only member of a new cluster. Uses only the storage, name, peer addresses and token of `config`.
///
/// # Errors
/// See [`RestoreError`]. After an error the directory belongs to no node, and the restore can be retried.
pub async fn restore(
    config: &NodeConfig,
    backup: impl Stream<Item = io::Result<Bytes>>,
) -> Result<Restored, RestoreError> {
    restore_on(&DynDisk::new(RealDisk), config, None, backup).await
}

/// Like [`restore`], with the state machine's [layout](quorate_core::StateMachine::layout). Without the layout, the
/// node rewrites the whole state after its first start, which takes time and twice the disk space.
///
/// # Errors
/// As [`restore`].
pub async fn restore_with_layout(
    config: &NodeConfig,
    layout: Layout,
    backup: impl Stream<Item = io::Result<Bytes>>,
) -> Result<Restored, RestoreError> {
    restore_on(&DynDisk::new(RealDisk), config, Some(layout), backup).await
}

/// Neither generic nor `async`, so that the production platform is compiled once, in this crate.
fn start(config: NodeConfig, machine: Arc<dyn StateMachine>) -> BoxFuture<'static, Result<Node, StartError>> {
    Box::pin(async move {
        if !config.is_lone() {
            return start_once(config, machine).await;
        }
        match start_once(config.clone(), machine.clone()).await {
            // Only the data directory tells that the node has peers.
            Err(StartError::Listen { .. }) => start_once(config.listen(ANY_PORT), machine).await,
            started => started,
        }
    })
}

async fn start_once(config: NodeConfig, machine: Arc<dyn StateMachine>) -> Result<Node, StartError> {
    let mut config = config.with_defaults()?;
    // The port is advertised to peers, so it must be known first.
    let addr = config.peer_listen.clone().unwrap_or_default();
    if config.listener.is_none() && addr.ends_with(":0") {
        let bound = BoundListener::bind(&addr).map_err(|error| StartError::Listen { addr, error })?;
        config.set_bound_addr(bound.addr());
        config.listener = Some(bound);
    }
    let platform = TokioPlatform::listening(config.listener.take(), peer_security(&config)?);
    if let Some(dir) = config.storage.dir() {
        warn_if_accessible(dir);
    }
    let node = Node::start_on(platform, config, machine).await?;
    Ok(node.owned())
}

/// Checks the peer certificate as a start does.
///
/// # Errors
/// The node would not start.
pub fn check_peer_security(config: &NodeConfig) -> Result<(), StartError> {
    peer_security(&config.clone().with_defaults()?).map(drop)
}

/// Whether a peer reports within `timeout` that the node in the data directory was removed. It must not be running.
///
/// # Errors
/// The configuration is invalid, or the directory is in use or unreadable.
pub fn was_removed(
    config: NodeConfig,
    machine: Arc<dyn StateMachine>,
    timeout: Duration,
) -> BoxFuture<'static, Result<bool, StartError>> {
    Box::pin(async move {
        let config = config.with_defaults()?;
        let real = TokioPlatform::listening(None, peer_security(&config)?);
        let platform = DynPlatform::new(RealDisk, real.net().clone());
        removal::ask_peers(&platform, &config, machine, timeout).await
    })
}

fn peer_security(config: &NodeConfig) -> Result<Protection, StartError> {
    let protection = Protection::new(config.peer_tls.as_ref(), config.peer_token.clone(), config.peer_mode);
    let protection = protection.map_err(|error| StartError::Config(format!("TLS between peers: {error}")))?;
    if let (Some(files), Err(why)) = (&config.peer_tls, protection.check_addresses(&config.peer_addrs)) {
        let why = format!("TLS between peers: {}: {why}", files.cert.display());
        // A single node may never get peers, so it only warns.
        if config.listed_peers().chain(config.join_peers()).next().is_some() {
            return Err(StartError::Config(why));
        }
        tracing::warn!("{why}");
    }
    Ok(protection)
}
