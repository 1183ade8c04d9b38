//! A program that runs beside the node in every process, and acts on its own rather than for the simulator's clients.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate::Node;
use quorate_check::history::Violation;

use crate::platform::{Machine, SimNet, SimPlatform};

/// The port to which remote clients connect.
pub const API_PORT: u16 = 2379;

/// The program of one run: see [`Subject::hosted_program`](crate::subject::Subject::hosted_program).
pub trait HostedProgram: Send + Sync {
    /// Called in each process once its node has started.
    fn start(&self, node: &Node<SimPlatform>, reporter: Reporter);

    /// Called before [`start`](Self::start) if the plan has remote clients: serves them on [`API_PORT`].
    fn serve_remote_clients(&self, _node: &Node<SimPlatform>, _net: SimNet) {}

    /// Creates the main task of a remote client's process.
    fn run_remote_client(self: Arc<Self>, _client: RemoteClient, _reporter: Reporter) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    /// Called once with the healthy nodes, after the cluster has recovered. When it returns, the program must have
    /// stopped writing in their processes. The remote clients are killed then.
    fn finish(&self, nodes: Vec<(Machine, Node<SimPlatform>)>, reporter: Reporter) -> BoxFuture<'_, ()>;
}

/// A process on a machine without a node.
#[derive(Clone, Debug)]
pub struct RemoteClient {
    /// `c1`, `c2` and so on.
    pub name: String,
    pub machine: Machine,
    pub net: SimNet,
    /// The `host:port` of every machine that may have a node.
    pub addresses: Vec<String>,
}

/// Reports violations and coverage when they occur.
#[derive(Clone)]
pub struct Reporter {
    report: Arc<dyn Fn(Violation) + Send + Sync>,
    count: Arc<dyn Fn(&'static str) + Send + Sync>,
}

impl Reporter {
    pub(crate) fn new(
        report: impl Fn(Violation) + Send + Sync + 'static,
        count: impl Fn(&'static str) + Send + Sync + 'static,
    ) -> Self {
        Self { report: Arc::new(report), count: Arc::new(count) }
    }

    /// Only the first violation of a run counts.
    pub fn report(&self, violation: Violation) {
        (self.report)(violation);
    }

    /// Counts an event in [`Stats::reached`](crate::run::Stats::reached).
    pub fn count(&self, what: &'static str) {
        (self.count)(what);
    }
}
