//! A program that runs beside the node in every process, and acts on its own rather than for the simulator's clients.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate::Node;
use quorate_check::history::Violation;

use crate::platform::{Machine, SimPlatform};

/// The program of one run: see [`Subject::hosted_program`](crate::subject::Subject::hosted_program).
pub trait HostedProgram: Send + Sync {
    /// Called in each process once its node has started.
    fn start(&self, node: &Node<SimPlatform>, reporter: Reporter);

    /// Called once with the healthy nodes, after the cluster has recovered. When it returns, the program must have
    /// stopped writing in all processes.
    fn finish(&self, nodes: Vec<(Machine, Node<SimPlatform>)>, reporter: Reporter) -> BoxFuture<'_, ()>;
}

/// Reports violations when they occur.
#[derive(Clone)]
pub struct Reporter(Arc<dyn Fn(Violation) + Send + Sync>);

impl Reporter {
    pub(crate) fn new(report: impl Fn(Violation) + Send + Sync + 'static) -> Self {
        Self(Arc::new(report))
    }

    /// Only the first violation of a run counts.
    pub fn report(&self, violation: Violation) {
        self.0(violation);
    }
}
