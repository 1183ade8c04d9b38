//! What the simulator offers to the application in a process.

use std::fmt;

use openraft_rt::AsyncRuntime;
use quorate_check::history::Violation;
use quorate_sim::hosted::Reporter;
use quorate_sim::platform::SimRuntime;
use quorate_sim::property::APPLICATION_INVARIANT;
use quorate_store::Store;
use rand::Rng;

/// One simulated process of an [`Application`](crate::Application). Cheap to clone.
#[derive(Clone)]
pub struct Process {
    name: String,
    is_remote: bool,
    reporter: Reporter,
}

impl Process {
    pub(crate) fn new(store: &Store, reporter: Reporter) -> Self {
        Self { name: store.name().to_owned(), is_remote: store.is_remote(), reporter }
    }

    /// Whether this is one of the [remote clients](crate::Application::REMOTE_CLIENTS), and not the process of a node.
    pub fn is_remote(&self) -> bool {
        self.is_remote
    }

    /// Fails the run with this explanation unless an invariant holds. The process continues in either case.
    pub fn ensure(&self, holds: bool, explanation: impl FnOnce() -> String) {
        if !holds {
            let explanation = format!("{}: {}", self.name, explanation());
            self.reporter.report(Violation::new(APPLICATION_INVARIANT, explanation, []));
        }
    }

    /// A number below `bound` that depends only on the seed; 0 if `bound` is 0.
    pub fn random(&self, bound: u64) -> u64 {
        SimRuntime::thread_rng().next_u64().checked_rem(bound).unwrap_or(0)
    }
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Process({})", self.name)
    }
}
