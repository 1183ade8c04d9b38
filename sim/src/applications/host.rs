//! A machine and its node, for the scripts that operate a second cluster after the run.

use std::sync::Arc;
use std::time::Duration;

use model::coverage::Coverage;
use openraft_rt::AsyncRuntime;
use quorate::{InitialState, MemberError, Node, NodeConfig, NodeId, StateMachine, Timing};
use quorate_check::history::Violation;
use quorate_sim::platform::{Machine, SimPlatform, SimRuntime};
use quorate_sim::subject::CheckResult;

use super::counters::Counters;

const STARTS: &str = "a node starts on a directory that no other node uses";

/// Longer than any latency or stall of a run, so that only the script causes elections.
const HEARTBEAT_MS: u64 = 250;
pub(super) const ELECTION_TIMEOUT_MAX: Duration = Duration::from_millis(10 * HEARTBEAT_MS);
/// How long a step of the script may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why a step has failed, as a sentence whose subject is the node.
pub(super) type StepResult<T = ()> = Result<T, String>;

/// The platform is kept, so that another node can start in the same process.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) machine: Machine,
    pub(super) node: Node<SimPlatform>,
    platform: SimPlatform,
    config: NodeConfig,
    state_machine: Arc<dyn StateMachine>,
    counters: Arc<Counters>,
}

impl Host {
    /// Starts a process, and a node in it.
    pub(super) async fn boot(
        machine: &Machine,
        config: NodeConfig,
        state_machine: Arc<dyn StateMachine>,
        counters: &Arc<Counters>,
    ) -> Result<Self, Violation> {
        let platform = machine.boot(|platform| async { platform }).await.expect("nothing kills it");
        Self::start(machine, platform, config, state_machine, counters).await
    }

    /// Starts the node again, in a new process.
    pub(super) async fn reboot(&self) -> Result<Self, Violation> {
        Self::boot(&self.machine, self.config.clone(), self.state_machine.clone(), &self.counters).await
    }

    /// Starts the node again, in the same process.
    pub(super) async fn restart(&self) -> Result<Self, Violation> {
        Self::start(
            &self.machine,
            self.platform.clone(),
            self.config.clone(),
            self.state_machine.clone(),
            &self.counters,
        )
        .await
    }

    async fn start(
        machine: &Machine,
        platform: SimPlatform,
        config: NodeConfig,
        state_machine: Arc<dyn StateMachine>,
        counters: &Arc<Counters>,
    ) -> Result<Self, Violation> {
        counters.count("calls of Node::start_on");
        let starting = quorate_sim::platform::start(platform.clone(), config.clone(), state_machine.clone());
        let started = machine.spawn(starting).expect("the process runs").await.expect("nothing kills it");
        let failed = |error| Violation::new(STARTS, format!("{} does not start: {error}", config.name), []);
        let node = started.map_err(failed)?;
        Ok(Self { machine: machine.clone(), node, platform, config, state_machine, counters: counters.clone() })
    }

    pub(super) fn count(&self, what: &'static str) {
        self.counters.count(what);
    }

    /// Runs a step in the node's process. It violates `property` if it fails, or takes too long.
    pub(super) async fn step<T, F>(&self, property: &'static str, step: impl FnOnce(Self) -> F) -> Result<T, Violation>
    where
        T: Send + 'static,
        F: Future<Output = StepResult<T>> + Send + 'static,
    {
        let task = self.machine.spawn(step(self.clone())).expect("the process runs");
        let result = match SimRuntime::timeout(STEP_TIMEOUT, task).await {
            Ok(result) => result.expect("nothing kills it"),
            Err(_) => Err(format!("has not returned from a call after {} s", STEP_TIMEOUT.as_secs())),
        };
        result.map_err(|why| Violation::new(property, format!("the node \"{}\" {why}", self.config.name), []))
    }

    /// Waits for a state of the node. `otherwise` describes its absence.
    pub(super) async fn reach(&self, state: impl Fn(&Node<SimPlatform>) -> bool + Sync, otherwise: &str) -> StepResult {
        require(eventually(STEP_TIMEOUT / 2, || state(&self.node)).await, otherwise)
    }
}

/// Ends a script.
pub(super) async fn finish(machines: &[Machine], counters: &Counters, result: Result<(), Violation>) -> CheckResult {
    for machine in machines {
        machine.kill();
    }
    // Lets the tasks of the processes end.
    SimRuntime::sleep(Duration::from_millis(2)).await;
    let mut coverage = Coverage::default();
    counters.add_to(&mut coverage);
    CheckResult { violation: result.err(), reached: coverage.0, written: Vec::new() }
}

/// Waits until a condition holds, and returns whether it did in time.
pub(super) async fn eventually(within: Duration, holds: impl Fn() -> bool + Send + Sync) -> bool {
    let polls = async {
        while !holds() {
            SimRuntime::sleep(POLL_INTERVAL).await;
        }
    };
    SimRuntime::timeout(within, polls).await.is_ok()
}

pub(super) fn is_voter(node: &Node<SimPlatform>, id: NodeId) -> bool {
    node.cluster().nodes.iter().any(|member| member.id == id && member.voter)
}

pub(super) fn require_id(result: Result<NodeId, MemberError>, expected: NodeId, method: &str) -> StepResult {
    let id = result.map_err(failed(method))?;
    require(id == expected, &format!("returns {id} from {method} instead of {expected}"))
}

pub(super) fn require(holds: bool, otherwise: &str) -> StepResult {
    if holds { Ok(()) } else { Err(otherwise.to_owned()) }
}

/// Describes the failure of a call that must succeed.
pub(super) fn failed<E: ToString>(method: &str) -> impl FnOnce(E) -> String {
    move |error| format!("fails in {method}: {}", error.to_string())
}

pub(super) fn address(name: &str) -> String {
    format!("{name}:2380")
}

pub(super) fn config(name: &str, initial_state: InitialState) -> NodeConfig {
    let mut config = NodeConfig::durable(name, "/data").listen(address(name)).advertise(address(name));
    config.initial_state = initial_state;
    config.timing = Timing::new(HEARTBEAT_MS, 5 * HEARTBEAT_MS, 10 * HEARTBEAT_MS).expect("the ratios are valid");
    // Small, since a simulated disk is in memory.
    config.reserve_bytes = 1 << 20;
    config.log.options.segment_bytes = 64 << 10;
    config.command_bytes_max = 64 << 10;
    config.transport.append_bytes_max = 64 << 10;
    config.transport.stream_bytes_max = 256 << 10;
    config
}
