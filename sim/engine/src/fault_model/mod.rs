//! Which data may be damaged, which data was, and what that explains: so that every reported violation is a bug.
//!
//! Damage is checked when it is about to be done:
//!
//! 1. At any time, the voters whose durable data is damaged or lost are a minority of every configuration that may be in
//!    force: the newest committed one and those that came after it. A log stays damaged. A store is whole again once
//!    it was rebuilt, that is, once no damaged file has a name any more and the node is up. Lost data counts until the lost
//!    member was removed or replaced, and that configuration is committed.
//! 2. In a log only sealed data is damaged: batches that have a valid successor on the medium, or whose validity a later
//!    segment's base confirms. Damage in a batch without a successor cannot be distinguished from a torn flush.
//! 3. Nothing is damaged before all nodes of the list belong to the cluster.
//! 4. A node that has lost its disk must stay out, as it lacks everything that it promised, until the others admit it
//!    under another id. No node relies on its new disk before that.
//! 5. A node that keeps everything in memory loses it with its process.
//!
//! The rules for disks that are restored or copied are in `copied_disks.rs`.
//!
//! Crashes, failed writes and full disks are not limited.
//!
//! A node that refuses to start, or stops by itself, must have a reason that was injected there: the same node, kind,
//! file and place. Everything else is a violation, above all a report of damage for data that is whole.

mod copied_disks;
mod machine_faults;
mod regions;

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

pub use machine_faults::DiskOrigin;
use machine_faults::{DataState, InjectedCorruption, MachineFaults};
use regions::{FileRegion, corrupt_region, identity_files, sealed, store_files};

/// The folder in which nodes keep their data.
pub const DATA_DIR: &str = "/data";

/// Why a process ended by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitCause {
    /// Its disk failed: it may be started again.
    DiskFailed,
    /// Its log, its identity or its bootstrap record is damaged: it never comes back.
    Retired,
    /// Its store is damaged: the node rebuilds it at its next start.
    StoreCorrupt,
    /// Its store is damaged, and it does not know who could have the state: an operator names the others.
    NoKnownPeers,
    /// It was removed from the cluster.
    Removed,
    /// It had no cluster yet, and its identity is also that of another machine: it begins again with an empty disk.
    Cloned,
    /// It had accepted initial members, and one of them was a clone and has another identity now.
    InitialMemberReset,
}

#[derive(Debug, Default)]
struct FaultLedger {
    /// By the number of the machine.
    machines: BTreeMap<u32, MachineFaults>,
    /// The cluster was bootstrapped.
    bootstrapped: bool,
    counts: BTreeMap<&'static str, u64>,
}

/// See the module. Clones share it.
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
    /// Begins with nothing damaged.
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

    /// Damages a node's log, identity, bootstrap record or store, if that is allowed.
    ///
    /// # Errors
    /// Why nothing was damaged.
    pub fn corrupt(&self, drives: &[Drive], node: u32, place: Place, rot: Rot, pick: u64) -> Result<(), &'static str> {
        let suppressed = |why| {
            self.lock().count("damage that was not allowed");
            Err(why)
        };
        let drive = &drives[node as usize - 1];
        if !self.is_cluster_bootstrapped(drives) {
            return suppressed("the cluster is not bootstrapped yet");
        }
        if self.is_wiped(node) {
            return suppressed("a wiped node has promised nothing yet");
        }
        if !self.tolerates(drives, node) {
            return suppressed("more than a minority would be damaged");
        }
        let regions = match place {
            Place::Log | Place::RunningLog => sealed(drive),
            Place::Identity => identity_files(drive),
            Place::Store | Place::RunningStore => store_files(drive),
        };
        if regions.is_empty() {
            return suppressed("there is nothing that may be damaged");
        }
        let at = (pick % regions.len() as u64) as usize;
        let (target, intact) = ((regions[at].path.clone(), regions[at].start), regions[at].bytes(drive));
        let changed = corrupt_region(drive, &regions, at, rot, pick >> 32);
        let counts = |region: &FileRegion| {
            let covered = region.start..region.start + region.covered;
            changed.iter().any(|(path, byte)| *path == region.path && covered.contains(byte))
        };
        let hit: Vec<&FileRegion> = regions.iter().filter(|region| counts(region)).collect();
        let mut ledger = self.lock();
        if changed.is_empty() {
            drop(ledger);
            return suppressed("nothing changed");
        }
        ledger.count("damage done");
        if matches!(place, Place::Store | Place::RunningStore) {
            ledger.machine(node).has_corrupt_store = true;
            return Ok(());
        }
        let damage = ledger.machine(node).log_corruption.get_or_insert_default();
        damage.must_detect |= !hit.is_empty() && place != Place::RunningLog;
        damage.regions.extend(hit.into_iter().map(|region| (region.path.clone(), region.start)));
        // A second flip of the same bit undoes the first.
        let intact = damage.intact.entry(target.clone()).or_insert(intact);
        if intact.is_some() && *intact == regions[at].bytes(drive) && damage.regions.remove(&target) {
            damage.must_detect &= !damage.regions.is_empty();
        }
        Ok(())
    }

    /// Whether a write of this node's store may be lost.
    pub fn may_lose_write(&self, drives: &[Drive], node: u32) -> bool {
        let may = self.is_cluster_bootstrapped(drives) && !self.is_wiped(node) && self.tolerates(drives, node);
        let mut ledger = self.lock();
        if may {
            ledger.machine(node).has_corrupt_store = true;
        } else {
            ledger.count("damage that was not allowed");
        }
        may
    }

    /// Whether a node may lose its disk.
    pub fn may_wipe(&self, drives: &[Drive], node: u32) -> bool {
        let may = self.is_cluster_bootstrapped(drives) && self.tolerates(drives, node) && !self.is_retired(node);
        if may {
            self.lock().count("nodes wiped");
        } else {
            self.lock().count("damage that was not allowed");
        }
        may
    }

    /// A node's disk is emptied: all damage to it is gone, and what the node promised is lost.
    pub fn record_wipe(&self, node: u32) {
        self.identities.record_loss(node);
        self.lock().machine(node).empty_disk();
    }

    /// A machine takes no part until an operator has it join.
    pub fn retire(&self, node: u32) {
        let mut ledger = self.lock();
        let machine = ledger.machine(node);
        machine.is_retired = true;
        if machine.data == DataState::Original {
            machine.data = DataState::Lost;
        }
    }

    /// Whether the process of a node may end. If the node keeps everything in memory, that is lost then.
    pub fn may_kill(&self, drives: &[Drive], node: u32) -> bool {
        if !self.memory {
            return true;
        }
        let may = self.is_cluster_bootstrapped(drives)
            && (self.identities.is_non_member(node) || self.tolerates(drives, node));
        let mut ledger = self.lock();
        if may {
            self.identities.record_loss(node);
            ledger.count("memories lost");
        } else {
            ledger.count("ends of processes that were not allowed");
        }
        may
    }

    /// Whether a member may be removed from the membership, and a machine lose its data: the others must have a quorum without
    /// them, and without the members that are damaged.
    pub fn may_remove(&self, drives: &[Drive], id: u64, loses: Option<u32>) -> bool {
        if self.identities.is_leaving() {
            return false;
        }
        self.identities.set_leaving(Some(id));
        let may = self.is_cluster_bootstrapped(drives) && self.tolerates(drives, loses.unwrap_or(0));
        if !may {
            self.identities.set_leaving(None);
        }
        may
    }

    /// Whether a node has lost its data, and does not vote again yet.
    pub fn is_wiped(&self, node: u32) -> bool {
        self.lock().machine(node).data != DataState::Original && !self.identities.is_voter(node)
    }

    /// A node's disk is empty, and nothing prevents it from becoming a member again.
    pub fn expect_rejoin(&self, node: u32) {
        let mut ledger = self.lock();
        let machine = ledger.machine(node);
        if machine.data == DataState::Lost {
            machine.data = DataState::Replaced;
        }
    }

    /// Whether a node has lost its disk, and is not allowed to begin again with an empty one.
    fn is_lost(&self, node: u32) -> bool {
        self.lock().machine(node).data == DataState::Lost
    }

    /// Whether something may be demanded of a node: its log is whole, and it is a member or is to become one.
    pub fn is_healthy(&self, node: u32) -> bool {
        let is_excluded = self.is_lost(node) && self.is_wiped(node);
        !is_excluded && !self.lock().machine(node).may_be_excluded()
    }

    /// Whether rule 3 allows damage.
    pub(crate) fn is_cluster_bootstrapped(&self, drives: &[Drive]) -> bool {
        let is_bootstrapped = |node: u32, drive: &Drive| match self.memory {
            true => self.identities.has_joined(node),
            false => has_cluster(drive) || self.is_lost(node),
        };
        let before = self.lock().bootstrapped;
        let bootstrapped =
            before || (1..=self.initial_members).zip(drives).all(|(node, drive)| is_bootstrapped(node, drive));
        self.lock().bootstrapped = bootstrapped;
        bootstrapped
    }

    /// Whether rule 1 would still hold if this node were damaged, too; 0 is no node.
    fn tolerates(&self, drives: &[Drive], node: u32) -> bool {
        let mut ledger = self.lock();
        for (number, drive) in (1..).zip(drives) {
            if ledger.machine(number).has_started {
                ledger.repair(number, drive, "damaged stores replaced by a snapshot");
            }
        }
        let faulty =
            ledger.machines.iter().filter(|(_, machine)| machine.has_corrupt_store || machine.may_be_excluded());
        let faulty: BTreeSet<u32> = faulty.map(|(number, _)| *number).chain([node]).collect();
        // Without a configuration there are no voters.
        self.identities.are_a_minority(&faulty).unwrap_or(false)
    }

    /// Whether a node's log, identity or bootstrap record was damaged, or its disk was restored or copied. Nothing may be demanded
    /// of it then.
    pub fn has_corrupt_log(&self, node: u32) -> bool {
        self.is_untrusted(node) || self.lock().machine(node).log_corruption.is_some()
    }

    /// Whether everything in a node's store can be read.
    pub fn has_intact_store(&self, node: u32) -> bool {
        !self.lock().machine(node).has_corrupt_store
    }

    /// Whether a node has refused its damaged data: it is never started again.
    pub fn is_retired(&self, node: u32) -> bool {
        self.lock().machine(node).is_retired
    }

    /// A process is about to start.
    pub fn record_boot(&self, node: u32) {
        self.lock().machine(node).has_started = false;
    }

    /// A node has started.
    ///
    /// # Errors
    /// The damage that it must have found, and has not.
    pub fn record_start(&self, node: u32, drive: &Drive) -> Result<(), String> {
        let mut ledger = self.lock();
        ledger.machine(node).has_started = true;
        // A failed write to the store would have ended the start, unless it was a write to a store file that was just built, and
        // closed before the node opened it.
        drive.reopened(FileClass::Store);
        ledger.repair(node, drive, "stores rebuilt");
        match &ledger.machine(node).log_corruption {
            Some(InjectedCorruption { regions, must_detect: true, .. }) => {
                Err(format!("n{node} started and has not reported the damage at {regions:?}"))
            }
            _ => Ok(()),
        }
    }

    /// Whether a node may give up its store and build another: it was damaged, or may be. A restored disk has the damage of
    /// that time.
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
                    .is_some_and(|done| done.regions.contains(&(path, damage.offset)))
            }
            StartError::Log(OpenError::Identity { path, .. }) | StartError::Record { path, .. } => is_corrupt(path),
            // The store was rebuilt, and the new one is damaged again.
            StartError::Store(StoreError::Damaged { file, .. }) => is_corrupt(file) && !self.has_intact_store(node),
            StartError::Consensus(error) => return self.explain_stop(node, error, drive),
            // Its own records name nobody else, and the log forgets the others with its old entries.
            StartError::StateLost { .. } if !self.has_intact_store(node) => return Some(ExitCause::NoKnownPeers),
            _ => false,
        };
        if code == exit_code::NOT_A_MEMBER {
            return self.explain_non_member(node);
        }
        if code == exit_code::DAMAGED {
            return explained.then(|| self.record_fatal_exit(node, "damaged nodes that refused to start"));
        }
        if code != exit_code::DISK_FAILED {
            return None;
        }
        // There is no reserved space for a store that is built again.
        let rebuilds = is_full(error) && !self.has_intact_store(node);
        self.explain_disk_failure(drive, rebuilds || (is_full(error) && reserve_is_spent(drive)))
    }

    /// The injected fault that explains why a node stopped by itself; `None` if there is none.
    pub fn explain_stop(&self, node: u32, error: &StopError, drive: &Drive) -> Option<ExitCause> {
        if let Some(cause) = self.explain_rejection(node, error, drive) {
            return Some(cause);
        }
        match error {
            StopError::LogDamaged { .. } => {
                let explained = self.lock().machine(node).log_corruption.is_some();
                explained.then(|| self.record_fatal_exit(node, "damaged nodes that stopped"))
            }
            StopError::StoreDamaged(_) => {
                let mut ledger = self.lock();
                let explained = ledger.machine(node).has_corrupt_store
                    && drive.corruptions().iter().any(|corruption| is_store(corruption.class));
                if explained {
                    ledger.count("nodes that stopped because their store was damaged");
                }
                explained.then_some(ExitCause::StoreCorrupt)
            }
            StopError::Storage(_) => self.explain_disk_failure(drive, reserve_is_spent(drive)),
            StopError::Bootstrap(_) => self.explain_non_member(node),
            StopError::Removed(_) => {
                // Only an operator removes a node that runs; an earlier life of its machine must not.
                let explained = self.identities.has_left(node) && self.identities.was_removal_requested(node);
                explained.then(|| {
                    self.record_exit(node, "removed nodes that stopped");
                    ExitCause::Removed
                })
            }
            _ => None,
        }
    }

    /// The node never comes back with its data.
    fn record_fatal_exit(&self, node: u32, what: &'static str) -> ExitCause {
        self.lock().machine(node).log_corruption.get_or_insert_default();
        self.record_exit(node, what);
        ExitCause::Retired
    }

    /// The node is not a member, and is not started again.
    fn record_exit(&self, node: u32, what: &'static str) {
        let mut ledger = self.lock();
        let machine = ledger.machine(node);
        machine.is_retired = true;
        if let Some(damage) = &mut machine.log_corruption {
            damage.must_detect = false;
        }
        ledger.count(what);
    }

    /// The node has found out that it is not a member; this is explained if it lost its disk.
    fn explain_non_member(&self, node: u32) -> Option<ExitCause> {
        (self.is_lost(node) && self.is_wiped(node)).then(|| {
            self.record_exit(node, "wiped nodes that stayed out");
            ExitCause::Retired
        })
    }

    fn explain_disk_failure(&self, drive: &Drive, had_no_space: bool) -> Option<ExitCause> {
        let what = match (drive.failures().is_empty(), had_no_space) {
            (false, _) => "nodes that stopped because their disk failed",
            (true, true) => "nodes that stopped for want of space",
            (true, false) => return None,
        };
        self.lock().count(what);
        Some(ExitCause::DiskFailed)
    }

    /// How often each kind of damage was done or suppressed, for statistics.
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

    /// Marks the store of a node that runs as whole, if no damaged file is left and no write is about to be lost.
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

/// Whether a write or sync failed after which the process must stop. A file of another generation than the current one is a
/// snapshot that could not be received, or a rewrite. A node that marks its store as damaged stops anyway.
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

/// Whether a node's medium says that its cluster is bootstrapped.
fn is_bootstrapped(drive: &Drive) -> bool {
    bootstrap_record(drive).is_some_and(|record| record.bootstrapped)
}

/// Whether a node has left its cluster and made one of its own.
pub fn forced_new_cluster(drive: &Drive) -> bool {
    bootstrap_record(drive).is_some_and(|record| record.forced_from().is_some())
}

/// Whether a node's medium says that it belongs to a cluster.
pub fn has_cluster(drive: &Drive) -> bool {
    let path = Path::new(DATA_DIR).join(admission::FILE_NAME);
    let admission = drive.durable_of(FileClass::Bootstrap).into_iter().find(|(found, _)| *found == path);
    is_bootstrapped(drive) || admission.is_some_and(|(_, bytes)| Admission::from_file(&bytes).is_ok())
}
