//! One process of a node, and what the witness is told about it.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftLogReader, ServerState, storage::RaftLogStorage};
use quorate::inside::raft::types::vote_from;
use quorate::{Node, NodeConfig, StartError, StopError};
use quorate_check::history::Violation;
use quorate_check::raft::LogEntry;
use quorate_core::disk::Wake;

use super::log_length::LogLength;
use crate::allowed_damage::{AllowedDamage, DATA_DIR, ExitCause, went_alone};
use crate::platform::{Machine, SimPlatform, SimWake, global_now, start};
use crate::process::Live;
use crate::property::{DAMAGE_IS_FOUND, KEEPS_WHOLE_STORES, NEVER_ALONE, NO_PANIC, NO_SPONTANEOUS_STOP};
use crate::trace::{Event, Trace};
use crate::witness::{Observed, Witness, hash};

/// One process, from its start to its end.
pub(super) struct Boot {
    pub(super) number: u32,
    pub(super) incarnation: u64,
    /// The end of its log is torn, and has to be cut.
    pub(super) torn: bool,
    /// Why the process before it ended by itself, if it did.
    pub(super) fell: Option<ExitCause>,
    pub(super) machine: Machine,
    pub(super) live: Arc<Mutex<Option<Live>>>,
    pub(super) fallen: Arc<Mutex<Option<ExitCause>>>,
    pub(super) allowed_damage: AllowedDamage,
    pub(super) bell: SimWake,
    pub(super) witness: Witness,
    pub(super) trace: Trace,
}

impl Boot {
    pub(super) async fn run(self, platform: SimPlatform, config: NodeConfig, machine: Observed) {
        let (number, witness) = (self.number, &self.witness);
        let before = current_store(&self.machine);
        // With the flag, a node takes part while it starts, and may be sent a snapshot.
        let (asks_first, log_bytes_max) = (config.force_new_cluster, config.compaction.log_bytes_max);
        let knows_others = !config.join.is_empty() || !config.initial_cluster.members.is_empty();
        let node = match start(platform, config, Arc::new(machine)).await {
            Ok(node) => node,
            Err(StartError::Consensus(why @ StopError::Machine { .. })) => return self.panicked(&why),
            Err(error) => {
                let explained = self.allowed_damage.explain_start(number, &error, self.machine.drive());
                let explained = explained.filter(|cause| *cause != ExitCause::KnowsNobody || !knows_others);
                return self.exit_cause(explained, || format!("n{number} does not start: {error}"));
            }
        };
        if !self.allowed_damage.is_doubted(number) {
            witness.is_called(number, node.node_id().0);
        }
        if went_alone(self.machine.drive()) {
            let what = format!("n{number} has made a cluster of its own, and a majority of its cluster was there");
            witness.report(Violation::new(NEVER_ALONE, what, vec![]));
        }
        if current_store(&self.machine) != before {
            // The store was rebuilt: some entries had been applied to a store that could not be read.
            witness.discard(number);
            if before.is_some() && !asks_first && !self.allowed_damage.may_rebuild(number) {
                let what = format!("n{number} has built its store again, although no fault had damaged it");
                witness.report(Violation::new(KEEPS_WHOLE_STORES, what, vec![]));
            }
        }
        if let Err(missed) = self.allowed_damage.started(number, self.machine.drive()) {
            witness.report(Violation::new(DAMAGE_IS_FOUND, missed, vec![]));
        }
        if !self.allowed_damage.has_damaged_log(number)
            && let Ok(vote) = node.log().clone().get_log_reader().await.read_vote().await
        {
            witness.started(number, vote.as_ref().map(|vote| vote_from(vote).term));
        }
        if self.torn {
            witness.reached("torn tails cut");
        }
        if let Some(what) = self.fell.and_then(came_back) {
            witness.reached(what);
        }
        let live = Live { node: node.clone(), incarnation: self.incarnation };
        *self.live.lock().unwrap_or_else(PoisonError::into_inner) = Some(live);
        self.detail("process up", "");
        let observers = (self.allowed_damage.clone(), witness.clone());
        drop(self.machine.spawn(watch_metrics((number, self.incarnation), node.clone(), log_bytes_max, observers)));
        let Err(error) = node.stopped().await else { return };
        if let StopError::Machine { .. } = &error {
            return self.panicked(&error);
        }
        let explain = || self.allowed_damage.explain_stop(number, &error, self.machine.drive());
        let explained = explain().or_else(|| {
            // A leader can commit its own removal and stop before `watch_metrics` has reported that commit.
            witness.progress(number, self.incarnation, &node.raft().metrics().borrow_watched());
            explain()
        });
        self.exit_cause(explained, || format!("n{number} stopped by itself: {error}"));
    }

    fn detail(&self, kind: &'static str, subject: &str) {
        let (at, node) = (global_now(), self.number);
        self.trace.detail(Event { at, node, kind, subject, numbers: [self.incarnation, 0], payload: &[] });
    }

    /// The state machine has panicked.
    fn panicked(&self, why: &StopError) {
        self.witness.report(Violation::new(NO_PANIC, format!("n{}: {why}", self.number), vec![]));
    }

    /// The process has ended by itself.
    fn exit_cause(&self, explained: Option<ExitCause>, what: impl Fn() -> String) {
        if self.trace.is_recording() {
            self.detail("process over", &what());
        }
        let Some(exit_cause) = explained else {
            self.witness.report(Violation::new(NO_SPONTANEOUS_STOP, what(), vec![]));
            return;
        };
        *self.fallen.lock().unwrap_or_else(PoisonError::into_inner) = Some(exit_cause);
        self.bell.wake();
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

fn came_back(exit_cause: ExitCause) -> Option<&'static str> {
    match exit_cause {
        ExitCause::DiskFailed => Some("nodes that came back after their disk had failed"),
        ExitCause::StoreDamaged => Some("nodes that came back after their store was found damaged"),
        ExitCause::KnowsNobody => Some("nodes that were told of the others after their store was damaged"),
        ExitCause::Gone | ExitCause::Removed | ExitCause::Cloned | ExitCause::InitialMemberReset => None,
    }
}

/// Reports to the witness everything that a process says about itself, and the log of each new leader.
async fn watch_metrics(
    (number, incarnation): (u32, u64),
    node: Node<SimPlatform>,
    log_bytes_max: usize,
    (allowed_damage, witness): (AllowedDamage, Witness),
) {
    let mut metrics = node.raft().metrics();
    let (mut led, mut length) = (0, LogLength::default());
    loop {
        let leads = {
            let metrics = metrics.borrow_and_update();
            if !allowed_damage.is_doubted(number) {
                witness.progress(number, incarnation, &metrics);
            }
            (metrics.state == ServerState::Leader && metrics.current_term > led).then_some(metrics.current_term)
        };
        if let Some(term) = leads {
            led = term;
            show_log(number, term, &node, &allowed_damage, &witness).await;
        }
        length.look(number, &node, log_bytes_max, &witness);
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Reports the log of a leader. A log that cannot be read, or may be damaged, is skipped.
async fn show_log(number: u32, term: u64, node: &Node<SimPlatform>, allowed_damage: &AllowedDamage, witness: &Witness) {
    if allowed_damage.has_damaged_log(number) {
        return;
    }
    let mut reader = node.log().clone().get_log_reader().await;
    let Ok(entries) = reader.try_get_log_entries(..).await else { return };
    // If entries are purged meanwhile, fewer are reported.
    let Ok(state) = node.log().clone().get_log_state().await else { return };
    let purged = state.last_purged_log_id.map(|purged| purged.index);
    let entries: Vec<LogEntry> = entries.iter().map(log_entry).collect();
    witness.leader(number, term, purged, &entries);
}
