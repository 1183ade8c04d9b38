//! One process of a node, and its reports to the monitor.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftLogReader, ServerState, storage::RaftLogStorage};
use quorate::inside::Platform;
use quorate::inside::raft::types::vote_from;
use quorate::{Node, NodeConfig, StartError, StopError};
use quorate_check::history::Violation;
use quorate_check::raft::LogEntry;
use quorate_core::disk::Wake;

use super::failed_log::FailedLogCheck;
use super::log_length::LogLengthCheck;
use crate::fault_model::{DATA_DIR, ExitCause, FaultModel, forced_new_cluster};
use crate::hosted::HostedProgram;
use crate::launcher::Launcher;
use crate::monitor::{ObservedMachine, RunMonitor, hash};
use crate::platform::{Machine, SimPlatform, SimWake, global_now, start};
use crate::process::LiveNode;
use crate::property::{CORRUPTION_IS_DETECTED, KEEPS_WHOLE_STORES, NO_FORCED_SPLIT, NO_PANIC, NO_SPONTANEOUS_STOP};
use crate::trace::{Event, Trace};

/// The minimum interval between two checks of a node's log.
const LOG_CHECK_INTERVAL_NS: u64 = 100_000_000;

/// One process, from its start to its end.
pub(super) struct NodeBoot {
    pub(super) number: u32,
    pub(super) incarnation: u64,
    /// Whether the log has a torn tail to truncate.
    pub(super) torn: bool,
    /// Why the previous process exited on its own, if it did.
    pub(super) last_exit: Option<ExitCause>,
    pub(super) machine: Machine,
    pub(super) live: Arc<Mutex<Option<LiveNode>>>,
    pub(super) exited: Arc<Mutex<Option<ExitCause>>>,
    pub(super) fault_model: FaultModel,
    pub(super) wake: SimWake,
    pub(super) monitor: RunMonitor,
    pub(super) trace: Trace,
    pub(super) program: Option<Arc<dyn HostedProgram>>,
    pub(super) has_remote_clients: bool,
    pub(super) launcher: Option<Arc<dyn Launcher>>,
    /// Whether this start may replace the store by the cluster's existing data.
    pub(super) is_first_launch: bool,
}

impl NodeBoot {
    pub(super) async fn run(self, platform: SimPlatform, config: NodeConfig, machine: ObservedMachine) {
        let number = self.number;
        let monitor = &self.monitor;
        let before = current_store(&self.machine);
        // With the flag, a node takes part while it starts, and may be sent a snapshot.
        let is_forced = config.force_new_cluster;
        let log_bytes_max = config.compaction.log_bytes_max;
        let knows_others = !config.join.is_empty() || !config.initial_cluster.members.is_empty();
        let net = platform.net().clone();
        let node = match self.start(platform, config, machine).await {
            Ok(node) => node,
            Err(StartError::Consensus(why @ StopError::Machine { .. })) => return self.panicked(&why),
            Err(error) => {
                let explained = self.fault_model.explain_start(number, &error, self.machine.drive());
                let explained = explained.filter(|cause| *cause != ExitCause::NoKnownPeers || !knows_others);
                return self.record_exit(explained, || format!("n{number} does not start: {error}"));
            }
        };
        if !self.fault_model.is_untrusted(number) {
            monitor.record_id(number, node.node_id().0);
        }
        if forced_new_cluster(self.machine.drive()) {
            let what = format!("n{number} forced a new cluster although a majority of its cluster was reachable");
            monitor.report(Violation::new(NO_FORCED_SPLIT, what, vec![]));
        }
        if current_store(&self.machine) != before {
            // The store was rebuilt: some entries had been applied to a store that could not be read.
            monitor.discard(number);
            if before.is_some() && !is_forced && !self.is_first_launch && !self.fault_model.may_rebuild(number) {
                let what = format!("n{number} rebuilt its store although no fault had corrupted it");
                monitor.report(Violation::new(KEEPS_WHOLE_STORES, what, vec![]));
            }
        }
        if let Err(missed) = self.fault_model.record_start(number, self.machine.drive()) {
            monitor.report(Violation::new(CORRUPTION_IS_DETECTED, missed, vec![]));
        }
        if !self.fault_model.has_corrupt_log(number)
            && let Ok(vote) = node.log().clone().get_log_reader().await.read_vote().await
        {
            monitor.record_start(number, vote.as_ref().map(|vote| vote_from(vote).term));
        }
        if self.torn {
            monitor.reached("torn tails truncated");
        }
        if let Some(what) = self.last_exit.and_then(recovery_label) {
            monitor.reached(what);
        }
        if let Some(launcher) = &self.launcher {
            launcher.start(number, &node);
        }
        let live = LiveNode { node: node.clone(), incarnation: self.incarnation };
        *self.live.lock().unwrap_or_else(PoisonError::into_inner) = Some(live);
        self.detail("process up", "");
        let observers = (self.fault_model.clone(), monitor.clone());
        drop(self.machine.spawn(watch_metrics((number, self.incarnation), node.clone(), log_bytes_max, observers)));
        if let Some(program) = &self.program {
            if self.has_remote_clients {
                program.serve_remote_clients(&node, net);
            }
            program.start(&node, monitor.reporter());
        }
        let Err(error) = node.stopped().await else { return };
        if let StopError::Machine { .. } = &error {
            return self.panicked(&error);
        }
        let explain = || self.fault_model.explain_stop(number, &error, self.machine.drive());
        let explained = explain().or_else(|| {
            // A leader can commit its own removal and stop before `watch_metrics` has reported that commit.
            monitor.progress(number, self.incarnation, &node.raft().metrics().borrow_watched());
            explain()
        });
        self.record_exit(explained, || format!("n{number} exited unexpectedly: {error}"));
    }

    async fn start(
        &self,
        platform: SimPlatform,
        mut config: NodeConfig,
        machine: ObservedMachine,
    ) -> Result<Node<SimPlatform>, StartError> {
        if let Some(launcher) = &self.launcher {
            launcher.prepare(self.number, &platform, &mut config).await?;
        }
        start(platform, config, Arc::new(machine)).await
    }

    fn detail(&self, kind: &'static str, subject: &str) {
        let at = global_now();
        self.trace.detail(Event { at, node: self.number, kind, subject, numbers: [self.incarnation, 0], payload: &[] });
    }

    /// Reports a panic of the state machine.
    fn panicked(&self, why: &StopError) {
        self.monitor.report(Violation::new(NO_PANIC, format!("n{}: {why}", self.number), vec![]));
    }

    /// Records that the process has exited on its own.
    fn record_exit(&self, explained: Option<ExitCause>, what: impl Fn() -> String) {
        if self.trace.is_recording() {
            self.detail("process exit", &what());
        }
        let Some(exit_cause) = explained else {
            self.monitor.report(Violation::new(NO_SPONTANEOUS_STOP, what(), vec![]));
            return;
        };
        *self.exited.lock().unwrap_or_else(PoisonError::into_inner) = Some(exit_cause);
        self.wake.wake();
    }
}

pub(super) fn log_entry(entry: &quorate::inside::raft::types::raft::Entry) -> LogEntry {
    let ours = quorate::inside::raft::types::entry_from(entry);
    let payload_hash = match &ours.payload {
        quorate_core::Payload::Command(command) => hash(&[b"command", &command.bytes]),
        other => hash(&[format!("{other:?}").as_bytes()]),
    };
    LogEntry { index: ours.log_id.index, term: ours.log_id.term, payload_hash }
}

/// The content of the file that names a machine's current store file.
fn current_store(machine: &Machine) -> Option<Vec<u8>> {
    machine.drive().content(&Path::new(DATA_DIR).join("store/CURRENT"))
}

fn recovery_label(exit_cause: ExitCause) -> Option<&'static str> {
    match exit_cause {
        ExitCause::DiskFailed => Some("restarts after a disk failure"),
        ExitCause::StoreCorrupt => Some("restarts after store corruption"),
        ExitCause::NoKnownPeers => Some("nodes given join addresses after store corruption"),
        ExitCause::Retired | ExitCause::Removed | ExitCause::Cloned | ExitCause::InitialMemberReset => None,
    }
}

/// Reports a process's metrics, and the log of each new leader, to the monitor.
async fn watch_metrics(
    (number, incarnation): (u32, u64),
    node: Node<SimPlatform>,
    log_bytes_max: usize,
    (fault_model, monitor): (FaultModel, RunMonitor),
) {
    let mut metrics = node.raft().metrics();
    let mut led = 0;
    let mut checked_ns = 0;
    let mut length = LogLengthCheck::default();
    let mut failed_log = FailedLogCheck::default();
    loop {
        let leads = {
            let metrics = metrics.borrow_and_update();
            if fault_model.is_untrusted(number) {
                monitor.untrusted_progress(&metrics);
            } else {
                monitor.progress(number, incarnation, &metrics);
            }
            (metrics.state == ServerState::Leader && metrics.current_term > led).then_some(metrics.current_term)
        };
        if let Some(term) = leads {
            led = term;
            report_log(number, term, &node, &fault_model, &monitor).await;
        }
        if global_now() >= checked_ns + LOG_CHECK_INTERVAL_NS {
            checked_ns = global_now();
            length.check(number, &node, log_bytes_max, &monitor);
            failed_log.check(number, &node, &monitor);
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Reports the log of a leader. A log that is unreadable or may be corrupt is skipped.
async fn report_log(number: u32, term: u64, node: &Node<SimPlatform>, fault_model: &FaultModel, monitor: &RunMonitor) {
    if fault_model.has_corrupt_log(number) {
        return;
    }
    let mut reader = node.log().clone().get_log_reader().await;
    let Ok(entries) = reader.try_get_log_entries(..).await else { return };
    // If entries are purged meanwhile, fewer are reported.
    let Ok(state) = node.log().clone().get_log_state().await else { return };
    let purged = state.last_purged_log_id.map(|purged| purged.index);
    let entries: Vec<LogEntry> = entries.iter().map(log_entry).collect();
    monitor.leader(number, term, purged, &entries);
}
