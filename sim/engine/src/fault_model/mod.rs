//! The fault model: which data may be corrupted, which was, and which exits that explains. It ensures that every
//! reported violation is a bug.
//!
//! These rules are checked before each injection:
//!
//! 1. At any time, the voters with corrupt or lost durable data are a minority of every configuration that may be in
//!    force: the newest committed one and all later ones. A log stays corrupt. A store is intact again once it is
//!    rebuilt, that is, once all corrupt files are unlinked and the node is up. Lost data counts until the removal or
//!    replacement of the lost member is committed.
//! 2. In a log only sealed data is corrupted: batches with a valid durable successor, or whose validity a later
//!    segment's base confirms. Corruption in a batch without a successor is indistinguishable from a torn write.
//!    Likewise, the end of a log is lost only together with the batch that its mark names.
//! 3. Nothing is corrupted before all initial members belong to the cluster.
//! 4. A node that has lost its disk lacks everything that it acknowledged, so it must stay out until the others admit
//!    it under another id. No node relies on its new disk before that.
//! 5. An in-memory node loses its data with its process.
//!
//! The rules for disks that are restored or copied are in `copied_disks.rs`. Single values are exempt from rule 1: see
//! `values.rs`.
//!
//! Crashes, failed writes and full disks are not limited.
//!
//! A node that fails to start or exits on its own must name an injected fault: the same node, kind, file and offset.
//! Anything else is a violation, above all a report of corruption in intact data.

mod copied_disks;
mod log_tail;
mod machine_faults;
mod regions;
mod stops;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate::inside::raft::log_store::OpenError;
use quorate::inside::store::StoreError;
use quorate::{StartError, StopError, exit_code};
use quorate_core::admission::{self, Admission};
use quorate_core::bootstrap::{self, BootstrapRecord};
use quorate_core::log::format::segment_name;

use crate::identities::Identities;
use crate::plan::{Place, Rot};
use crate::platform::{CorruptBytes, Drive, FileClass};
use crate::text::list;

pub(crate) use log_tail::durable_mark;
pub use machine_faults::DiskOrigin;
use machine_faults::{DataState, InjectedCorruption, MachineFaults};
use regions::{FileRegion, corrupt_region, identity_files, sealed, store_files};
use stops::StopDelays;

/// The data directory of every node.
pub const DATA_DIR: &str = "/data";

/// Why a process exited on its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitCause {
    /// Its disk failed: it may be restarted.
    DiskFailed,
    /// Its log, identity or bootstrap record is corrupt: it never comes back.
    Retired,
    /// Its store is corrupt: the node rebuilds it at its next start.
    StoreCorrupt,
    /// Its store is corrupt, and it knows no peer that could have the state: an operator supplies the addresses.
    NoKnownPeers,
    /// It was removed from the cluster.
    Removed,
    /// It had no cluster yet, and another machine has the same identity: it restarts with an empty disk.
    Cloned,
    /// It had accepted initial members, and one of them was a clone and has another identity now.
    InitialMemberReset,
}

#[derive(Debug, Default)]
struct FaultLedger {
    /// By machine number.
    machines: BTreeMap<u32, MachineFaults>,
    /// By machine number. These outlast a wipe, as a slow disk does.
    stops: BTreeMap<u32, StopDelays>,
    /// How long a stop waits for the disk; `None` for the default.
    stop_timeout_ms: Option<u64>,
    /// The cluster was bootstrapped.
    bootstrapped: bool,
    counts: BTreeMap<&'static str, u64>,
}

/// Decides which faults may be injected, and records them. Clones share the state.
#[derive(Clone, Debug)]
pub struct FaultModel {
    /// How many nodes bootstrap the cluster.
    initial_members: u32,
    /// Whether nodes keep everything in memory.
    memory: bool,
    identities: Identities,
    ledger: Arc<Mutex<FaultLedger>>,
}

impl FaultModel {
    /// Starts without any corruption.
    pub fn new(initial_members: u32, memory: bool, identities: Identities) -> Self {
        Self { initial_members, memory, identities, ledger: Arc::default() }
    }

    /// The identities of the machines.
    pub(crate) fn identities(&self) -> &Identities {
        &self.identities
    }

    fn lock(&self) -> MutexGuard<'_, FaultLedger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Corrupts a node's log, identity, bootstrap record or store, if the rules allow it.
    ///
    /// # Errors
    /// Why nothing was corrupted.
    pub fn corrupt(&self, drives: &[Drive], node: u32, place: Place, rot: Rot, pick: u64) -> Result<(), &'static str> {
        let drive = &drives[node as usize - 1];
        self.check_corruptible(drives, node)?;
        let regions = match place {
            Place::Log | Place::RunningLog => sealed(drive),
            Place::Identity => identity_files(drive),
            Place::Store | Place::RunningStore => store_files(drive),
        };
        if regions.is_empty() {
            return Err(self.skip_corruption("no data is eligible for corruption"));
        }
        let at = (pick % regions.len() as u64) as usize;
        let target = (regions[at].path.clone(), regions[at].start);
        let intact = regions[at].bytes(drive);
        let changed = corrupt_region(drive, &regions, at, rot, pick >> 32);
        let counts = |region: &FileRegion| {
            let covered = region.start..region.start + region.covered;
            changed.iter().any(|(path, byte)| *path == region.path && covered.contains(byte))
        };
        let hit: Vec<&FileRegion> = regions.iter().filter(|region| counts(region)).collect();
        let mut ledger = self.lock();
        if changed.is_empty() {
            drop(ledger);
            return Err(self.skip_corruption("nothing changed"));
        }
        ledger.count("corruptions injected");
        if matches!(place, Place::Store | Place::RunningStore) {
            ledger.machine(node).corrupt_store();
            return Ok(());
        }
        let injected = ledger.machine(node).log_corruption.get_or_insert_default();
        injected.must_detect |= !hit.is_empty() && place != Place::RunningLog;
        injected.regions.extend(hit.into_iter().map(|region| (region.path.clone(), region.start)));
        // A second flip of the same bit undoes the first.
        let intact = injected.intact.entry(target.clone()).or_insert(intact);
        if intact.is_some() && *intact == regions[at].bytes(drive) && injected.regions.remove(&target) {
            injected.must_detect &= !injected.regions.is_empty() || injected.has_lost_tail;
        }
        Ok(())
    }

    /// Checks rules 1, 3 and 4 for a corruption of this node's data.
    fn check_corruptible(&self, drives: &[Drive], node: u32) -> Result<(), &'static str> {
        if !self.is_cluster_bootstrapped(drives) {
            return Err(self.skip_corruption("the cluster is not bootstrapped yet"));
        }
        if self.is_wiped(node) {
            return Err(self.skip_corruption("a wiped node has no durable state yet"));
        }
        if !self.tolerates(drives, node) {
            return Err(self.skip_corruption("more than a minority would be corrupt"));
        }
        Ok(())
    }

    /// Counts a corruption that is not injected, and returns the reason.
    fn skip_corruption(&self, why: &'static str) -> &'static str {
        self.lock().count("corruptions skipped by the fault model");
        why
    }

    /// Whether a write of this node's store may be lost.
    pub fn may_lose_write(&self, drives: &[Drive], node: u32) -> bool {
        let may = self.is_cluster_bootstrapped(drives) && !self.is_wiped(node) && self.tolerates(drives, node);
        let mut ledger = self.lock();
        if may {
            ledger.machine(node).corrupt_store();
        } else {
            ledger.count("corruptions skipped by the fault model");
        }
        may
    }

    /// Whether a node may lose its disk.
    pub fn may_wipe(&self, drives: &[Drive], node: u32) -> bool {
        let may = self.is_cluster_bootstrapped(drives) && self.tolerates(drives, node) && !self.is_retired(node);
        if may {
            self.lock().count("nodes wiped");
        } else {
            self.lock().count("corruptions skipped by the fault model");
        }
        may
    }

    /// Records a wipe: the disk's corruption is gone, and so is everything that the node acknowledged.
    pub fn record_wipe(&self, node: u32) {
        self.identities.record_loss(node);
        self.lock().machine(node).empty_disk();
    }

    /// Keeps a machine out until an operator adds it.
    pub fn retire(&self, node: u32) {
        let mut ledger = self.lock();
        let machine = ledger.machine(node);
        machine.is_retired = true;
        if machine.data == DataState::Original {
            machine.data = DataState::Lost;
        }
    }

    /// Whether a node's process may end. An in-memory node loses its data then.
    pub fn may_kill(&self, drives: &[Drive], node: u32) -> bool {
        if !self.memory {
            return true;
        }
        let may = self.is_cluster_bootstrapped(drives)
            && (self.identities.is_non_member(node) || self.tolerates(drives, node));
        let mut ledger = self.lock();
        if may {
            self.identities.record_loss(node);
            ledger.count("in-memory states lost");
        } else {
            ledger.count("crashes skipped by the fault model");
        }
        may
    }

    /// Whether a member may be removed, and a machine lose its data: the others must have a quorum without them and
    /// without the corrupt members.
    pub fn may_remove(&self, drives: &[Drive], id: u64, loses: Option<u32>) -> bool {
        if self.identities.is_leaving() || self.identities.is_last_voter(id) {
            return false;
        }
        self.identities.set_leaving(Some(id));
        let may = self.is_cluster_bootstrapped(drives) && self.tolerates(drives, loses.unwrap_or(0));
        if !may {
            self.identities.set_leaving(None);
        }
        may
    }

    /// Whether a node has lost its data, and is not a voter again yet.
    pub fn is_wiped(&self, node: u32) -> bool {
        self.lock().machine(node).data != DataState::Original && !self.identities.is_voter(node)
    }

    /// Records that a node's disk is empty and nothing prevents it from rejoining.
    pub fn expect_rejoin(&self, node: u32) {
        let mut ledger = self.lock();
        let machine = ledger.machine(node);
        if machine.data == DataState::Lost {
            machine.data = DataState::Replaced;
        }
    }

    /// Whether a node has lost its disk, and may not rejoin with an empty one.
    fn is_lost(&self, node: u32) -> bool {
        self.lock().machine(node).data == DataState::Lost
    }

    /// Whether the liveness checks apply to a node: its log is intact, and it is a member or must become one.
    pub fn is_healthy(&self, node: u32) -> bool {
        let is_excluded = self.is_lost(node) && self.is_wiped(node);
        !is_excluded && !self.lock().machine(node).may_be_excluded()
    }

    /// Whether rule 3 allows corruption.
    pub(crate) fn is_cluster_bootstrapped(&self, drives: &[Drive]) -> bool {
        let is_bootstrapped = |node: u32, drive: &Drive| {
            if self.memory { self.identities.has_joined(node) } else { has_cluster(drive) || self.is_lost(node) }
        };
        let before = self.lock().bootstrapped;
        let bootstrapped =
            before || (1..=self.initial_members).zip(drives).all(|(node, drive)| is_bootstrapped(node, drive));
        self.lock().bootstrapped = bootstrapped;
        bootstrapped
    }

    /// Whether rule 1 would still hold if this node were corrupt, too; 0 is no node.
    fn tolerates(&self, drives: &[Drive], node: u32) -> bool {
        // Without a configuration there are no voters.
        self.identities.are_a_minority(&self.faulty_with(drives, node)).unwrap_or(false)
    }

    /// The nodes that rule 1 counts as faulty, and this one.
    fn faulty_with(&self, drives: &[Drive], node: u32) -> BTreeSet<u32> {
        let mut ledger = self.lock();
        for (number, drive) in (1..).zip(drives) {
            if ledger.machine(number).has_started {
                ledger.repair(number, drive, "corrupt stores replaced by a snapshot");
            }
        }
        let faulty =
            ledger.machines.iter().filter(|(_, machine)| machine.has_corrupt_store || machine.may_be_excluded());
        faulty.map(|(number, _)| *number).chain([node]).collect()
    }

    /// Whether a node's log, identity or bootstrap record is corrupt, or its disk was restored or copied. Nothing is
    /// required of such a node.
    pub fn has_corrupt_log(&self, node: u32) -> bool {
        self.is_untrusted(node) || self.lock().machine(node).log_corruption.is_some()
    }

    /// Names a corrupted segment that a node's log still has.
    pub(crate) fn corrupt_segment_of(&self, node: u32, drive: &Drive) -> Option<String> {
        let mut ledger = self.lock();
        let mut paths = ledger.machine(node).log_corruption.as_ref()?.regions.iter().map(|(path, _)| path);
        let files = drive.files();
        let path = paths.find(|path| FileClass::of(path) == FileClass::Segment && files.contains(path))?;
        Some(path.display().to_string())
    }

    /// Whether everything in a node's store can be read.
    pub fn has_intact_store(&self, node: u32) -> bool {
        !self.lock().machine(node).has_corrupt_store
    }

    /// Whether a node has rejected its corrupt data: it is never restarted.
    pub fn is_retired(&self, node: u32) -> bool {
        self.lock().machine(node).is_retired
    }

    /// Records that a process is about to start.
    pub fn record_boot(&self, node: u32) {
        self.lock().machine(node).has_started = false;
    }

    /// Records that a node has started.
    ///
    /// # Errors
    /// The corruption that the node failed to detect.
    pub fn record_start(&self, node: u32, drive: &Drive) -> Result<(), String> {
        let mut ledger = self.lock();
        ledger.machine(node).has_started = true;
        // A failed write to the store would have ended the start, unless it was a write to a store file that was just
        // built, and closed before the node opened it.
        drive.reopened(FileClass::Store);
        ledger.repair(node, drive, "stores rebuilt");
        match &ledger.machine(node).log_corruption {
            Some(InjectedCorruption { regions, must_detect: true, .. }) => {
                let regions =
                    list(regions.iter().map(|(path, offset)| format!("offset {offset} of {}", path.display())));
                Err(format!("n{node} started and has not reported the corruption at {regions}"))
            }
            _ => Ok(()),
        }
    }

    /// Whether a node may rebuild its store: the store is or may be corrupt. A restored disk brings back the corruption
    /// that it had at the time.
    pub fn may_rebuild(&self, node: u32) -> bool {
        self.is_untrusted(node) || !self.has_intact_store(node)
    }

    /// The injected fault that explains why a node did not start; `None` if there is none.
    pub fn explain_start(&self, node: u32, error: &StartError, drive: &Drive) -> Option<ExitCause> {
        let corruptions = drive.corruptions();
        let is_corrupt = |path: &Path| corruptions.iter().any(|corruption| corruption.path == path);
        let code = error.exit_code();
        let explained = match error {
            StartError::Log(OpenError::Damage { damage, .. }) => {
                let path = Path::new(DATA_DIR).join(segment_name(damage.segment));
                self.lock()
                    .machine(node)
                    .log_corruption
                    .as_ref()
                    .is_some_and(|done| done.has_lost_tail || done.regions.contains(&(path, damage.offset)))
            }
            StartError::Log(OpenError::Identity { path, .. }) | StartError::Record { path, .. } => is_corrupt(path),
            // The store was rebuilt, and the new one is corrupt again.
            StartError::Store(StoreError::Damaged { file, .. }) => is_corrupt(file) && !self.has_intact_store(node),
            StartError::Consensus(error) => return self.explain_stop(node, error, drive),
            // Its own records name no peer, and the log forgets the peers with its old entries.
            StartError::StateLost { .. } if !self.has_intact_store(node) => return Some(ExitCause::NoKnownPeers),
            _ => false,
        };
        if code == exit_code::NOT_A_MEMBER {
            return self.explain_non_member(node);
        }
        if code == exit_code::DAMAGED {
            return explained.then(|| self.record_fatal_exit(node, "starts that failed on corruption"));
        }
        if code != exit_code::DISK_FAILED {
            return None;
        }
        // No space is reserved for rebuilding a store.
        let rebuilds = is_full(error) && !self.has_intact_store(node);
        self.explain_disk_failure(drive, rebuilds || (is_full(error) && reserve_is_spent(drive)))
    }

    /// The injected fault that explains why a node exited; `None` if there is none.
    pub fn explain_stop(&self, node: u32, error: &StopError, drive: &Drive) -> Option<ExitCause> {
        if let Some(cause) = self.explain_rejection(node, error, drive) {
            return Some(cause);
        }
        match error {
            StopError::LogDamaged { .. } => {
                let explained = self.lock().machine(node).log_corruption.is_some();
                explained.then(|| self.record_fatal_exit(node, "nodes that stopped on corruption"))
            }
            StopError::StoreDamaged(_) => {
                let mut ledger = self.lock();
                let explained = ledger.machine(node).has_corrupt_store
                    && drive.corruptions().iter().any(|corruption| is_store(corruption.class));
                if explained {
                    ledger.count("nodes that stopped on store corruption");
                }
                explained.then_some(ExitCause::StoreCorrupt)
            }
            StopError::Storage(why) if why == "the disk does not respond" && self.explains_stop_timeout(node) => {
                self.lock().count("shutdowns that timed out");
                Some(ExitCause::DiskFailed)
            }
            StopError::Storage(_) => self.explain_disk_failure(drive, reserve_is_spent(drive)),
            StopError::Bootstrap(_) => self.explain_non_member(node),
            StopError::Removed(_) => {
                // Only an operator may remove a running node; an earlier generation of its machine must not.
                let explained = self.identities.has_left(node) && self.identities.was_removal_requested(node);
                explained.then(|| {
                    self.record_exit(node, "removed nodes that stopped");
                    ExitCause::Removed
                })
            }
            _ => None,
        }
    }

    /// Records that the node never comes back with its data.
    fn record_fatal_exit(&self, node: u32, what: &'static str) -> ExitCause {
        self.lock().machine(node).log_corruption.get_or_insert_default();
        self.record_exit(node, what);
        ExitCause::Retired
    }

    /// Records that the node is not a member, and is not restarted.
    fn record_exit(&self, node: u32, what: &'static str) {
        let mut ledger = self.lock();
        let machine = ledger.machine(node);
        machine.is_retired = true;
        if let Some(injected) = &mut machine.log_corruption {
            injected.must_detect = false;
        }
        ledger.count(what);
    }

    /// Explains a node that exits as a non-member, if it has lost its disk.
    fn explain_non_member(&self, node: u32) -> Option<ExitCause> {
        (self.is_lost(node) && self.is_wiped(node)).then(|| {
            self.record_exit(node, "wiped nodes that did not participate");
            ExitCause::Retired
        })
    }

    fn explain_disk_failure(&self, drive: &Drive, had_no_space: bool) -> Option<ExitCause> {
        let what = match (drive.failures().is_empty(), had_no_space) {
            (false, _) => "nodes that stopped because their disk failed",
            (true, true) => "nodes that stopped for lack of space",
            (true, false) => return None,
        };
        self.lock().count(what);
        Some(ExitCause::DiskFailed)
    }

    /// How often each kind of fault was injected or suppressed, for statistics.
    pub fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.lock().counts.clone()
    }
}

impl FaultLedger {
    fn machine(&mut self, node: u32) -> &mut MachineFaults {
        self.machines.entry(node).or_default()
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Marks a running node's store as intact, if no corrupt file is left and no write is about to be lost.
    fn repair(&mut self, node: u32, drive: &Drive, how: &'static str) {
        let corruptions: Vec<CorruptBytes> =
            drive.corruptions().into_iter().filter(|corruption| is_store(corruption.class)).collect();
        let machine = self.machine(node);
        if !machine.has_corrupt_store
            || drive.awaits_loss()
            || corruptions.iter().any(|corruption| drive.has_file(corruption.file))
        {
            return;
        }
        machine.has_corrupt_store = false;
        if std::mem::replace(&mut machine.repaired, corruptions.len()) < corruptions.len() {
            self.count(how);
        }
    }
}

fn is_store(class: FileClass) -> bool {
    matches!(class, FileClass::Store | FileClass::Current)
}

fn is_full(error: &StartError) -> bool {
    let kind = match error {
        StartError::Io { error, .. } | StartError::Log(OpenError::Io { error, .. }) => error.kind(),
        StartError::Store(StoreError::Io { source, .. }) => source.kind(),
        _ => return false,
    };
    kind == io::ErrorKind::StorageFull
}

/// Whether a node has used up the space that it had reserved, so that it may stop because its disk is full.
fn reserve_is_spent(drive: &Drive) -> bool {
    let left = drive.content(&Path::new(DATA_DIR).join("reserve"));
    drive.counters().refused_for_space > 0 && left.is_none_or(|content| content.is_empty())
}

/// The current generation of the store, as the next process will see it.
fn current_generation(drive: &Drive) -> Option<u64> {
    let current = drive.content(&Path::new(DATA_DIR).join("store/CURRENT"))?;
    Some(u64::from_le_bytes(current.get(8..16)?.try_into().ok()?))
}

/// The generation that has created an index or a value file.
fn generation_of(path: &Path) -> Option<u64> {
    path.file_stem()?.to_str()?.split('-').nth(1)?.parse().ok()
}

/// Whether a write or sync has failed that must stop the process. A file of another generation than the current one is
/// an incomplete snapshot or a rewrite. A node that marks its store as corrupt stops anyway.
pub fn has_fatal_failure(drive: &Drive) -> bool {
    let current = current_generation(drive);
    drive.failures().iter().any(|failure| match failure.class {
        FileClass::Store => !failure.over && current == generation_of(&failure.path),
        class => class != FileClass::Marker,
    })
}

fn bootstrap_record(drive: &Drive) -> Option<BootstrapRecord> {
    let path = Path::new(DATA_DIR).join(bootstrap::FILE_NAME);
    let (_, bytes) = drive.durable_of(FileClass::Bootstrap).into_iter().find(|(found, _)| *found == path)?;
    BootstrapRecord::from_file(&bytes).ok()
}

/// Whether a node's durable data says that its cluster is bootstrapped.
fn is_bootstrapped(drive: &Drive) -> bool {
    bootstrap_record(drive).is_some_and(|record| record.bootstrapped)
}

/// Whether a node has left its cluster and forced a new one.
pub fn forced_new_cluster(drive: &Drive) -> bool {
    bootstrap_record(drive).is_some_and(|record| record.forced_from().is_some())
}

/// Whether a node's durable data says that it belongs to a cluster.
pub fn has_cluster(drive: &Drive) -> bool {
    let path = Path::new(DATA_DIR).join(admission::FILE_NAME);
    let admission = drive.durable_of(FileClass::Bootstrap).into_iter().find(|(found, _)| *found == path);
    is_bootstrapped(drive) || admission.is_some_and(|(_, bytes)| Admission::from_file(&bytes).is_ok())
}
