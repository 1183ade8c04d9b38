//! Scripted runs: each step acts on one node or waits for a state.
//!
//! A scenario starts when all nodes are voters and node 1 leads. After its last step everything heals, and the run is
//! checked like any other. The steps are data, so a test that lists them compiles no node.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft_rt::AsyncRuntime;
use quorate_check::history::Violation;

use crate::client::SimClient;
use crate::cluster::{SimCluster, SimMember};
use crate::fault_model::ExitCause;
use crate::nemesis::fill;
use crate::plan::{NodeSetup, Place, Rot, RunPlan, TailLoss, Workload};
use crate::platform::{FileClass, OperationKind, SimRuntime, Trap, TrapKind, global_now};
use crate::subject::{OpStatus, Subject};
use crate::text::{list, or_none};

/// The property that a run violates if a step fails or times out.
pub const AS_WRITTEN: &str = "every step of a scenario succeeds";

const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of entries that a log keeps below its snapshot.
const KEEP_ENTRIES: u64 = 5;

/// One step of a scenario. The first number is the node, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// A process starts on a machine that is down.
    Start(u32),
    /// The process stops gracefully.
    Stop(u32),
    /// `kill -9`.
    Kill(u32),
    /// The power fails.
    PowerLoss(u32),
    /// The process is suspended.
    Pause(u32),
    /// The suspended process resumes.
    Resume(u32),
    /// The node is isolated in both directions.
    CutOff(u32),
    /// All links work again.
    Reconnect,
    /// Durable data is overwritten with noise.
    Damage(u32, Place),
    /// The process ends, and the machine gets an empty disk.
    Wipe(u32),
    /// Other programs take all free space of the disk.
    FillDisk(u32),
    /// The disk has free space again.
    FreeDisk(u32),
    /// The next sync of the log fails.
    FailSync(u32),
    /// A machine that is down gets another address.
    Move(u32),
    /// An operator starts to remove the member.
    Remove(u32),
    /// An operator starts to remove the lost member, and then lets its machine join with an empty disk.
    Replace(u32),
    /// An operator requests a leadership transfer to the node, until it leads.
    HandOverTo(u32),
    /// A client writes through the node, until this many writes have succeeded.
    Write(u32, u32),
    /// A client reads through the node, linearizably, until that succeeds.
    Read(u32),
    /// One write is sent to the node, and must not succeed.
    WriteFails(u32),
    /// One linearizable read is sent to the node, and must not succeed.
    ReadFails(u32),
    /// Waits until the node is in this state.
    Until(u32, NodeState),
    /// The monitor or the fault model must have counted this event this many times: see [`crate::coverage`].
    Counted(&'static str, u64),
    /// Nothing happens for this many seconds.
    Idle(u64),
    /// One linearizable read is sent to the node, and must succeed.
    ReadSucceeds(u32),
    /// The node must have applied a cluster time of at least this many seconds.
    TimeIsPast(u32, u64),
    /// A machine that is down loses the marked batch of its log, and everything after it.
    LoseLogTail(u32, TailLoss),
}

/// A state that a scenario can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeState {
    /// The node is the leader with the highest term.
    Leads,
    /// The node runs, and only other nodes consider themselves leader.
    Follows,
    /// The node is a voter.
    Votes,
    /// The node has applied everything that any node has applied.
    CaughtUp,
    /// The node's log is purged up to its snapshot: it keeps nothing for a follower that is far behind.
    Purged,
    /// The node responds to a probe, and is not ready.
    NotReady,
    /// The node has detected that its disk is full.
    DiskFull,
    /// The node has exited because its disk failed.
    DiskFailed,
    /// The node has exited because it was removed.
    Removed,
    /// The node has exited or failed to start, and cannot take part with this disk.
    StaysOut,
}

/// A plan without faults or clients. Logs are short: 100 writes make two snapshots.
pub fn plan(seed: u64, nodes: u32) -> RunPlan {
    let setup = NodeSetup { snapshot_every_entries: 40, keep_entries: KEEP_ENTRIES, ..NodeSetup::default() };
    let workload = Workload { clients: 0, ..Workload::default() };
    RunPlan { setup, workload, ..RunPlan::new(seed, nodes, 0) }
}

/// The deadline that the state machine waits for; 0 for none. An idle cluster records the time only before a deadline.
pub(crate) fn deadline_ms(steps: &[Step]) -> u64 {
    let seconds = steps.iter().filter_map(|step| match step {
        Step::TimeIsPast(_, seconds) => Some(*seconds),
        _ => None,
    });
    1_000 * seconds.max().unwrap_or(0)
}

/// Runs the steps in order. Without steps nothing is awaited, so a seeded run is unchanged.
pub(crate) async fn play<S: Subject>(
    steps: &[Step],
    cluster: &mut SimCluster,
    client: &mut SimClient<S>,
) -> Result<(), Violation> {
    if steps.is_empty() {
        return Ok(());
    }
    let all = |state| (1..=cluster.members.len() as u32).map(move |node| Step::Until(node, state));
    let opening = all(NodeState::Votes).chain([Step::HandOverTo(1), Step::Write(1, 5)]).chain(all(NodeState::CaughtUp));
    let mut runner = ScenarioRunner { cluster, client, exits: BTreeMap::new(), deadline_ns: 0 };
    let numbered = (1..).zip(steps).map(|(number, step)| (format!("step {number}"), *step));
    for (name, step) in opening.map(|step| ("the opening".to_owned(), step)).chain(numbered) {
        runner
            .run_step(step)
            .await
            .map_err(|why| Violation::new(AS_WRITTEN, format!("{name}, {step:?}: {why}"), []))?;
    }
    Ok(())
}

struct ScenarioRunner<'a, S: Subject> {
    cluster: &'a mut SimCluster,
    client: &'a mut SimClient<S>,
    /// The nodes that have exited on their own, and why.
    exits: BTreeMap<u32, ExitCause>,
    /// When the current step times out.
    deadline_ns: u64,
}

impl<S: Subject> ScenarioRunner<'_, S> {
    async fn run_step(&mut self, step: Step) -> Result<(), String> {
        self.deadline_ns = global_now() + STEP_TIMEOUT.as_nanos() as u64;
        match step {
            Step::Start(node) => self.start(node)?,
            Step::Stop(node) => self.stop(node).await?,
            Step::Kill(node) => allowed(self.cluster.crash(index(node), false))?,
            Step::PowerLoss(node) => allowed(self.cluster.crash(index(node), true))?,
            Step::Pause(node) => self.member(node).machine.pause(),
            Step::Resume(node) => self.member(node).machine.resume(),
            Step::CutOff(node) => self.cut_off(node),
            Step::Reconnect => self.cluster.world.network().heal_all(),
            Step::Damage(node, place) => self.corrupt(node, place)?,
            Step::LoseLogTail(node, loss) => {
                self.cluster.fault_model.lose_log_tail(&self.cluster.drives(), node, loss, 0)?;
            }
            Step::Wipe(node) => {
                allowed(self.cluster.fault_model.may_wipe(&self.cluster.drives(), node))?;
                self.cluster.wipe(index(node));
            }
            Step::FillDisk(node) => fill(self.cluster, index(node), 0),
            Step::FreeDisk(node) => self.cluster.set_capacity(index(node), None),
            Step::FailSync(node) => {
                let kind = TrapKind::Fail { act: OperationKind::Sync, class: Some(FileClass::Segment) };
                self.member(node).machine.drive().set_trap(Trap { nth: 1, kind });
            }
            Step::Move(node) => self.cluster.change_addresses(&[index(node)]),
            Step::Remove(node) => allowed(self.cluster.request_removal(index(node), u64::MAX))?,
            Step::Replace(node) => allowed(self.cluster.request_replacement(index(node)))?,
            Step::HandOverTo(node) => {
                while !self.is(node, NodeState::Leads).await {
                    self.cluster.request_transfer(node);
                    self.wait().await?;
                }
            }
            Step::Write(node, count) => {
                for _ in 0..count {
                    while self.write(node).await != Some(true) {
                        self.wait().await?;
                    }
                }
            }
            Step::Read(node) => {
                while self.read(node).await != Some(true) {
                    self.wait().await?;
                }
            }
            Step::WriteFails(node) => failed(self.write(node).await)?,
            Step::ReadFails(node) => failed(self.read(node).await)?,
            Step::Until(node, state) => {
                while !self.is(node, state).await {
                    self.wait().await?;
                }
            }
            Step::Counted(what, count) => self.counted(what, count)?,
            Step::Idle(seconds) => SimRuntime::sleep(Duration::from_secs(seconds)).await,
            Step::ReadSucceeds(node) => {
                self.read(node).await.filter(|succeeded| *succeeded).map(drop).ok_or("it failed")?
            }
            Step::TimeIsPast(node, seconds) => {
                let time = self.member(node).live().ok_or("the node is down")?.node.store().view().time().now();
                if time < Duration::from_secs(seconds) {
                    return Err(format!("the cluster time is {time:?}"));
                }
            }
        }
        Ok(())
    }

    async fn is(&self, node: u32, state: NodeState) -> bool {
        let live = self.member(node).live();
        let leader = self.cluster.leader();
        let ended = |cause| self.exits.get(&node) == Some(&cause);
        match state {
            NodeState::Leads => leader == Some(index(node)),
            NodeState::Follows => {
                leader.is_some() && live.is_some_and(|live| !live.node.leadership().current().is_local)
            }
            NodeState::Votes => live.is_some() && self.cluster.fault_model.identities().is_voter(node),
            NodeState::CaughtUp => {
                let applied = live.and_then(|live| live.node.store().applied());
                applied.is_some_and(|last| Some(last.index) >= self.cluster.monitor().furthest_applied())
            }
            NodeState::Purged => live.is_some_and(|live| {
                let metrics = live.node.raft().metrics();
                let metrics = metrics.borrow_watched();
                metrics
                    .purged
                    .zip(metrics.snapshot)
                    .is_some_and(|(purged, last)| purged.index + KEEP_ENTRIES >= last.index)
            }),
            NodeState::NotReady => {
                let health = self.client.probe(&self.member(node).process(), POLL_INTERVAL).await;
                health.is_some_and(|health| health.ready.is_err())
            }
            NodeState::DiskFull => live.is_some_and(|live| live.node.disk_full()),
            NodeState::DiskFailed => ended(ExitCause::DiskFailed),
            NodeState::Removed => ended(ExitCause::Removed),
            NodeState::StaysOut => ended(ExitCause::Retired),
        }
    }

    /// Sleeps for one poll interval. An exited node is not restarted: only a step does that.
    async fn wait(&mut self) -> Result<(), String> {
        SimRuntime::sleep(POLL_INTERVAL).await;
        for member in &mut self.cluster.members {
            if let Some(cause) = member.take_exit_cause() {
                member.machine.kill();
                self.exits.insert(member.machine.node(), cause);
            } else if member.machine.is_running() {
                self.exits.remove(&member.machine.node());
            }
        }
        self.cluster.poll_removals(global_now());
        if global_now() > self.deadline_ns {
            let leader = or_none(self.cluster.leader().map(|index| format!("n{}", index + 1)));
            let exited = list(self.exits.iter().map(|(node, cause)| format!("n{node} ({cause:?})")));
            return Err(format!("not within {STEP_TIMEOUT:?}; leader: {leader}; exited: {exited}"));
        }
        Ok(())
    }

    fn member(&self, node: u32) -> &SimMember {
        &self.cluster.members[index(node)]
    }

    fn start(&mut self, node: u32) -> Result<(), String> {
        if self.member(node).machine.is_running() {
            return Err("the node is already running".to_owned());
        }
        self.exits.remove(&node);
        self.cluster.boot(index(node));
        allowed(self.member(node).machine.is_running())
    }

    async fn stop(&mut self, node: u32) -> Result<(), String> {
        self.cluster.request_stop(index(node)).ok_or("the node is not running")?;
        while !self.member(node).has_stopped() {
            self.wait().await?;
        }
        self.member(node).machine.kill();
        Ok(())
    }

    fn cut_off(&self, node: u32) {
        let network = self.cluster.world.network();
        for other in (1..=self.cluster.members.len() as u32).filter(|other| *other != node) {
            network.block(node, other);
            network.block(other, node);
        }
    }

    fn corrupt(&self, node: u32, place: Place) -> Result<(), &'static str> {
        let mut picks = match place {
            // Both copies of the header, which has two blocks: every start reads it.
            Place::Store | Place::RunningStore => 0..3,
            // A batch after the header and the base of the first segment.
            Place::Log | Place::RunningLog => 2..3,
            Place::Identity => 0..1,
        };
        let drives = self.cluster.drives();
        picks.try_for_each(|pick| self.cluster.fault_model.corrupt(&drives, node, place, Rot::NoiseSector, pick))
    }

    fn counted(&self, what: &str, expected: u64) -> Result<(), String> {
        let mut counts = self.cluster.monitor().stats().counts();
        counts.extend(self.cluster.fault_model.counts());
        if counts.get(what) == Some(&expected) {
            return Ok(());
        }
        Err(format!("the counts are {}", list(counts.iter().map(|(name, count)| format!("{name}: {count}")))))
    }

    async fn write(&mut self, node: u32) -> Option<bool> {
        let op = self.client.probe_write();
        self.succeeds(node, op).await
    }

    async fn read(&mut self, node: u32) -> Option<bool> {
        let op = self.client.probe_read()?;
        self.succeeds(node, op).await
    }

    /// `None` if the node is down.
    async fn succeeds(&mut self, node: u32, op: S::Op) -> Option<bool> {
        let process = self.member(node).process();
        let live = self.member(node).live()?;
        Some(S::fate(&self.client.perform(&process, &live, op).await) == OpStatus::Done)
    }
}

fn index(node: u32) -> usize {
    node as usize - 1
}

fn allowed(is_allowed: bool) -> Result<(), String> {
    if is_allowed { Ok(()) } else { Err("the fault model does not allow this corruption".to_owned()) }
}

fn failed(succeeded: Option<bool>) -> Result<(), &'static str> {
    match succeeded {
        Some(false) => Ok(()),
        Some(true) => Err("it succeeded"),
        None => Err("the node is unreachable"),
    }
}
