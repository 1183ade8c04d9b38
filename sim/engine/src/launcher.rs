//! The start of a cluster whose disks already have data, such as another system's files or a backup.

use futures_util::future::BoxFuture;
use quorate::{Node, NodeConfig, StartError};
use quorate_check::history::Violation;

use crate::platform::SimPlatform;

/// What a server does around the start of its node: see [`Subject::launcher`](crate::subject::Subject::launcher).
/// Machines are numbered from 1.
pub trait Launcher: Send + Sync {
    /// Called in each process before its node starts. An error is treated like one of that start.
    fn prepare<'a>(
        &'a self,
        machine: u32,
        platform: &'a SimPlatform,
        config: &'a mut NodeConfig,
    ) -> BoxFuture<'a, Result<(), StartError>>;

    /// Called in the same process once its node has started, before any client reaches it.
    fn start(&self, machine: u32, node: &Node<SimPlatform>);

    /// Called once with the machines of the healthy nodes that run, after the cluster has recovered.
    fn finish(&self, machines: Vec<u32>) -> BoxFuture<'_, Result<(), Violation>>;
}
