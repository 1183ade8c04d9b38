//! The simulated platform: runtime, disk and network on madsim, and the machines of a run.
//!
//! ```
//! use quorate_sim::platform::{World, WorldConfig, run};
//!
//! let hash = |seed| {
//!     run(seed, move || async move {
//!         let world = World::new(WorldConfig { seed, ..WorldConfig::default() });
//!         let machine = world.machine("n1");
//!         let _task = machine.boot(|platform| async move { drop(platform) });
//!         machine.kill();
//!         world.trace().hash()
//!     })
//! };
//! assert_eq!(hash(7), hash(7));
//! ```

mod channels;
mod clock;
mod disk;
pub(crate) mod meter;
mod net;
mod runtime;
mod stream;
mod threads;
mod time;
mod timers;
pub(crate) mod watchdog;

use std::fmt;
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use madsim::rand::RngCore;
use madsim::runtime::{Handle, NodeHandle};
use madsim::task::JoinHandle;
use quorate::inside::Spawner;
use quorate::{Node, NodeConfig, StartError};
use quorate_core::StateMachine;

use crate::trace::{Event, Trace};
use threads::{OnThread, SimSpawner};

pub use channels::{SimMpsc, SimMpscReceiver, SimMpscSender, SimMpscWeakSender, SimMutex, SimMutexGuard};
pub use channels::{SimOneshot, SimOneshotSender};
pub use clock::{DRIFT_PPM_MAX, SimInstant, Sleep};
// For the tests of Quorate itself: it may change in any release.
#[doc(hidden)]
pub use disk::medium;
pub use disk::{
    CRASH_POINTS, CorruptBytes, Corruption, CrashPoint, DiskCounters, DiskFailure, DiskProfile, Drive, FileClass,
    OperationKind,
};
pub use disk::{SimDisk, SimFile, SimLock, SimWake, Snapshot, Trap, TrapKind};
pub use net::{
    LinkProfile, LookUps, NetCounters, Network, SimListener, SimNet, SimReadHalf, SimWriteHalf, StalledConnections,
};
pub(crate) use runtime::run_watched;
pub use runtime::{Elapsed, SimRng, SimRuntime, Timeout, run};
// For `quorate-store-sim` and the tests of Quorate itself: it may change in any release.
#[doc(hidden)]
pub use stream::{SimStream, socket_address};
pub use time::global_now;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::platform::*;

/// More than a run takes from madsim's generator before two futures have fully diverged.
const SKIPPED_BYTES: usize = 64 << 10;

/// The platform of one process, from its boot to its kill.
#[derive(Clone, Debug)]
pub struct SimPlatform {
    node: u32,
    disk: SimDisk,
    net: SimNet,
}

impl quorate::inside::Platform for SimPlatform {
    type Disk = SimDisk;
    type Net = SimNet;

    fn start_spawner(&self) -> io::Result<Arc<dyn Spawner>> {
        Ok(Arc::new(SimSpawner { node: self.node }))
    }

    fn disk(&self) -> &SimDisk {
        &self.disk
    }

    fn net(&self) -> &SimNet {
        &self.net
    }
}

/// Starts a production node on a simulated machine.
///
/// # Errors
/// The future returns the errors of [`Node::start`].
pub fn start(platform: SimPlatform, config: NodeConfig, machine: Arc<dyn StateMachine>) -> Starting {
    Box::pin(Node::start_on(platform, config, machine))
}

/// The future of a node's start.
pub type Starting = Pin<Box<dyn Future<Output = Result<Node<SimPlatform>, StartError>> + Send>>;

/// The settings of a [`World`].
#[derive(Clone, Debug, Default)]
pub struct WorldConfig {
    /// The seed of all disks and links. [`run`] takes the seed of everything else.
    pub seed: u64,
    /// The profile of every new machine's disk.
    pub disk: DiskProfile,
    /// The profile of every link.
    pub link: LinkProfile,
    /// The trace that records everything.
    pub trace: Trace,
}

/// Machines and the network between them. Lives inside a [`run`].
#[derive(Clone, Debug)]
pub struct World {
    config: WorldConfig,
    network: Network,
    machines: Arc<Mutex<u32>>,
}

impl World {
    /// A world without machines.
    pub fn new(config: WorldConfig) -> Self {
        let network = Network::new(config.seed, config.trace.clone());
        network.set_profile(&config.link);
        Self { config, network, machines: Arc::default() }
    }

    /// Adds a machine, with an empty disk and no process. Machines are numbered from 1; `host` is its name on the
    /// network.
    ///
    /// # Panics
    /// Outside a [`run`].
    pub fn machine(&self, host: &str) -> Machine {
        let node = {
            let mut machines = self.machines.lock().unwrap_or_else(PoisonError::into_inner);
            *machines += 1;
            *machines
        };
        self.network.map(host, node);
        let handle = Handle::current().create_node().name(host).build();
        let trace = self.config.trace.clone();
        let drive = Drive::new(node, self.config.seed, self.config.disk.clone(), trace.clone());
        let process = Mutex::new(SimProcess { handle, running: false, paused: false, uptimes: Vec::new() });
        Machine(Arc::new(MachineInner { node, drive, network: self.network.clone(), trace, process }))
    }

    /// Reseeds the randomness of the production code, the scheduler, the links and the disks of `machines`. Each number
    /// gives another future. Clients are unaffected.
    pub fn fork_random<'a>(&self, machines: impl IntoIterator<Item = &'a Machine>, number: u64) {
        self.network.fork_random(number);
        for machine in machines {
            machine.drive().fork_random(number);
        }
        // madsim's generator cannot be reseeded, but its output can be skipped.
        let mut skipped = [0; SKIPPED_BYTES];
        for _ in 0..=number {
            madsim::rand::thread_rng().fill_bytes(&mut skipped);
        }
    }

    /// The network, on which links can be broken and healed.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// The trace of the run.
    pub fn trace(&self) -> &Trace {
        &self.config.trace
    }
}

/// A machine: a disk, a network address, and at most one process. Clones share the state.
///
/// A kill takes effect at once for disk and network. The destructors of the process's tasks run a moment later and have
/// no effect. At the end of a run, kill every machine and let some time pass: tasks that wait for each other keep each
/// other alive, and would leak.
#[derive(Clone)]
pub struct Machine(Arc<MachineInner>);

struct MachineInner {
    node: u32,
    drive: Drive,
    network: Network,
    trace: Trace,
    process: Mutex<SimProcess>,
}

struct SimProcess {
    handle: NodeHandle,
    running: bool,
    paused: bool,
    /// When each process ran, in nanoseconds of the run.
    uptimes: Vec<Range<u64>>,
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Machine(n{})", self.0.node)
    }
}

impl Machine {
    /// The machine's number, from 1.
    pub fn node(&self) -> u32 {
        self.0.node
    }

    /// The machine's disk.
    pub fn drive(&self) -> &Drive {
        &self.0.drive
    }

    /// Whether the machine has a process, paused or not.
    pub fn is_running(&self) -> bool {
        self.process().running
    }

    /// When the machine had a process, in nanoseconds of the run.
    pub(crate) fn uptimes(&self) -> Vec<Range<u64>> {
        self.process().uptimes.clone()
    }

    /// Starts a process, after killing the one that runs, and returns its main task; `main` is called inside it. The
    /// process does not end with that task.
    ///
    /// # Panics
    /// Outside a [`run`].
    pub fn boot<F>(&self, main: impl FnOnce(SimPlatform) -> F + Send + 'static) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.kill();
        self.event("process boot");
        let node = self.0.node;
        meter::free_threads(node);
        let platform = SimPlatform { node, disk: self.0.drive.boot(), net: self.0.network.boot(node) };
        let mut process = self.process();
        let id = process.handle.id();
        // The old handle would still spawn tasks onto the killed process.
        Handle::current().restart(id);
        process.handle = Handle::current().get_node(id).expect("the machine created it");
        process.running = true;
        process.uptimes.push(global_now()..u64::MAX);
        process.handle.spawn(async move { main(platform).await })
    }

    /// Starts another task in the process that runs, for the workloads of a machine. `None` if no process runs.
    pub fn spawn<F>(&self, task: F) -> Option<JoinHandle<F::Output>>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let process = self.process();
        process.running.then(|| process.handle.spawn(task))
    }

    /// Like `spawn`, for a client's request, which is metered on the host thread.
    pub(crate) fn serve(
        &self,
        request: &dyn fmt::Display,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Option<JoinHandle<()>> {
        if meter::is_on() {
            self.spawn(OnThread::request(self.node(), request.to_string(), task))
        } else {
            self.spawn(task)
        }
    }

    /// Kills the process, if there is one: the disk keeps its cache, and connections are reset.
    pub fn kill(&self) {
        if self.is_running() {
            self.event("process kill");
            self.0.network.kill(self.0.node);
            self.0.drive.kill();
            self.end();
        }
    }

    /// Cuts the power: unsynced writes are lost in part, and peers are not notified.
    pub fn power_loss(&self) {
        self.event("process unpowered");
        self.0.network.power_off(self.0.node);
        self.0.drive.power_loss();
        self.end();
    }

    /// Kills the process and empties the disk.
    pub fn wipe(&self) {
        self.kill();
        self.0.drive.wipe();
    }

    /// Suspends the process: its peers see a machine that does not respond.
    pub fn pause(&self) {
        let mut process = self.process();
        if process.running {
            process.paused = true;
            self.event("process pause");
            Handle::current().pause(process.handle.id());
        }
    }

    /// Undoes [`Machine::pause`].
    pub fn resume(&self) {
        let mut process = self.process();
        if process.running && std::mem::take(&mut process.paused) {
            self.event("process resume");
            Handle::current().resume(process.handle.id());
        }
    }

    fn event(&self, kind: &'static str) {
        let at = global_now();
        self.0.trace.event(Event { at, node: self.0.node, kind, subject: "", numbers: [0, 0], payload: &[] });
    }

    /// Sets the clock's drift in parts per million, at most [`DRIFT_PPM_MAX`]; negative for a slow clock. New processes
    /// keep the same clock. It is exact until the first call of this or [`Machine::step_clock`].
    pub fn set_clock_drift(&self, ppm: i64) {
        clock::change_clock(self.process().handle.id(), Some(ppm), Duration::ZERO);
    }

    /// Steps the machine's clock forward. Timers that are due in between fire at once.
    pub fn step_clock(&self, step: Duration) {
        clock::change_clock(self.process().handle.id(), None, step);
    }

    /// Drops the tasks. The disk and the network have already disconnected from them.
    fn end(&self) {
        let id = {
            let mut process = self.process();
            process.running = false;
            process.paused = false;
            if let Some(last) = process.uptimes.last_mut() {
                last.end = last.end.min(global_now());
            }
            process.handle.id()
        };
        Handle::current().kill(id);
    }

    fn process(&self) -> std::sync::MutexGuard<'_, SimProcess> {
        self.0.process.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
