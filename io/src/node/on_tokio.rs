//! A node on tokio, files and TCP, for production.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::future::BoxFuture;
use quorate_core::{Layout, StateMachine};

use super::backup::restore_on;
use super::{Node, NodeConfig, RestoreError, Restored, StartError};
pub(crate) use crate::tokio::{BoundListener, RealDisk, TokioPlatform};
use crate::tokio::{Protection, warn_if_accessible};

impl Node {
    /// Opens the data directory, recovers, and starts the node: it bootstraps a cluster with the peers on the list of the initial
    /// cluster, or goes on in the cluster that it belongs to. Returns once recovered, without waiting for peers or a leader. The
    /// node's tasks run on a thread of their own, so a program that blocks its runtime causes no election. They end with the runtime that this
    /// is called in.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running.
    ///
    /// The future may be dropped: then the node is stopped in the background, and the directory is in use until that is done. The
    /// same happens when the last handle of the node is dropped.
    pub async fn start(config: NodeConfig, machine: impl StateMachine) -> Result<Self, StartError> {
        start(config, Arc::new(machine)).await
    }
}

impl NodeConfig {
    /// Settings for this many nodes that form a cluster on this machine, in memory: `n1`, `n2` and so on. Each listens at a free
    /// port already, so that no other process can take it before the node starts. For tests and trials.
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

/// Restores a [backup](Node::backup) into the data directory of `config`, which must be empty. The directory then belongs to a node
/// that is alone in a new cluster. Of `config` only the storage, name, peer addresses and token are used.
///
/// # Errors
/// See [`RestoreError`]. After an error the directory belongs to no node, and can be restored into again.
pub async fn restore(
    config: &NodeConfig,
    backup: impl Stream<Item = io::Result<Bytes>>,
) -> Result<Restored, RestoreError> {
    restore_on(&TokioPlatform::default(), config, None, backup).await
}

/// As [`restore`], with the [layout](quorate_core::StateMachine::layout) of the state machine. Without it, the node rewrites the whole state once
/// after its first start, which takes time and as much disk space again.
///
/// # Errors
/// As [`restore`].
pub async fn restore_with_layout(
    config: &NodeConfig,
    layout: Layout,
    backup: impl Stream<Item = io::Result<Bytes>>,
) -> Result<Restored, RestoreError> {
    restore_on(&TokioPlatform::default(), config, Some(layout), backup).await
}

/// Neither generic nor `async`, so that the code of a node is compiled with this crate, and not again with every program that
/// starts one.
fn start(config: NodeConfig, machine: Arc<dyn StateMachine>) -> BoxFuture<'static, Result<Node, StartError>> {
    Box::pin(async move {
        let mut config = config.with_defaults()?;
        // The port is advertised to peers, so it has to be known.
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
    })
}

fn peer_security(config: &NodeConfig) -> Result<Protection, StartError> {
    let protection = Protection::new(config.peer_tls.as_ref(), config.peer_token.clone(), config.peer_mode);
    let protection = protection.map_err(|error| StartError::Config(format!("TLS between peers: {error}")))?;
    if let (Some(files), Err(why)) = (&config.peer_tls, protection.check_addresses(&config.peer_addrs)) {
        let why = format!("TLS between peers: {}: {why}", files.cert.display());
        // A node that is alone may stay so.
        if config.listed_peers().chain(config.join_peers()).next().is_some() {
            return Err(StartError::Config(why));
        }
        tracing::warn!("{why}");
    }
    Ok(protection)
}
