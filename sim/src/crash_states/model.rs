//! The model of what may be on disk after a power loss. The log is a prefix of the pushed records that includes all
//! acknowledged ones. The store has the last state that was reported durable, or a later one that was started.

use std::fmt;

use model::text::or_none;
use quorate_core::bootstrap::BootstrapRecord;
use quorate_core::log::format::LogIdentity;
use quorate_core::log::record::Record;
use quorate_core::{Entry, LogId, Payload};

use super::node::{LogContent, RecoveredState, StoreContent, changes};
use super::text::{bootstrap_text, content_text, identity_text};

/// A request of the script, or an acknowledgement to it.
#[derive(Clone, Debug)]
pub(crate) enum ScriptMark {
    /// These records were passed to the log.
    Pushed(Vec<Record>),
    /// This many of the current process's records are durable.
    Acknowledged(usize),
    /// The store starts to persist this state.
    StoreStarted { state: StoreContent, installed: bool },
    /// That state is durable.
    StoreDone,
    /// This bootstrap record is about to be written.
    BootstrapStarted(BootstrapRecord),
    /// That record is durable.
    BootstrapDone,
    /// A start recovered this state, and has exposed its identity and epoch.
    Started(Box<RecoveredState>),
}

impl fmt::Display for ScriptMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pushed(records) => write!(f, "({} records are pushed)", records.len()),
            Self::Acknowledged(through) => write!(f, "(acknowledged up to record {through})"),
            Self::StoreStarted { state, installed: false } => {
                write!(f, "(a snapshot at {} is started)", or_none(state.applied))
            }
            Self::StoreStarted { state, .. } => {
                write!(f, "(a snapshot at {} is being installed)", or_none(state.applied))
            }
            Self::StoreDone => f.write_str("(it is durable)"),
            Self::BootstrapStarted(_) => f.write_str("(a bootstrap record is being written)"),
            Self::BootstrapDone => f.write_str("(the bootstrap record is durable)"),
            Self::Started(recovered) => write!(f, "(the start with epoch {} returns)", recovered.boot_epoch),
        }
    }
}

/// Applies a record to the model of a log.
fn push(log: &mut LogContent, record: &Record) {
    match record {
        Record::Entry(entry) => {
            log.entries.push(entry.clone());
            log.last = Some(entry.log_id);
        }
        Record::Vote(vote) => log.vote = Some(*vote),
        Record::Committed(id) => log.committed = Some(*id),
        Record::Truncate(after) => {
            log.entries.retain(|entry| Some(entry.log_id.index) <= after.map(|id| id.index));
            log.last = log.entries.last().map(|entry| entry.log_id).or(log.purged);
        }
        Record::Purge(up_to) => {
            log.entries.retain(|entry| entry.log_id.index > up_to.index);
            log.purged = Some(*up_to);
            log.last = log.entries.last().map(|entry| entry.log_id).or(log.purged);
        }
    }
}

/// Applies an entry to the model of a state.
pub(crate) fn apply_entry(state: &mut StoreContent, entry: &Entry) {
    match &entry.payload {
        Payload::Blank => {}
        Payload::Command(command) => {
            for (key, value) in changes(&command.bytes) {
                match value {
                    Some(value) => drop(state.pairs.insert(key, value)),
                    None => drop(state.pairs.remove(&key)),
                }
            }
        }
        Payload::Membership(membership) => {
            state.membership.log_id = Some(entry.log_id);
            state.membership.membership = membership.clone();
        }
    }
    state.applied = Some(entry.log_id);
}

fn contains(log: &LogContent, id: LogId) -> bool {
    log.purged == Some(id) || log.entries.iter().any(|entry| entry.log_id == id)
}

#[derive(Clone, Debug)]
struct StoreCandidate {
    state: StoreContent,
    installed: bool,
}

/// Everything that was pushed and acknowledged up to some moment.
#[derive(Clone, Debug)]
pub(crate) struct DurabilityModel {
    /// The log as the current process recovered it.
    base: LogContent,
    records: Vec<Record>,
    acknowledged: usize,
    /// The durable state, then those that were started since; empty without a store.
    stores: Vec<StoreCandidate>,
    exposed: Option<(LogIdentity, u64)>,
    bootstraps: Vec<Option<BootstrapRecord>>,
}

impl DurabilityModel {
    pub(crate) fn new(with_store: bool) -> Self {
        let stores = with_store.then(|| StoreCandidate { state: StoreContent::default(), installed: false });
        Self {
            base: LogContent::default(),
            records: Vec::new(),
            acknowledged: 0,
            stores: stores.into_iter().collect(),
            exposed: None,
            bootstraps: vec![None],
        }
    }

    pub(crate) fn mark(&mut self, mark: &ScriptMark) {
        match mark {
            ScriptMark::Pushed(records) => self.records.extend(records.iter().cloned()),
            ScriptMark::Acknowledged(through) => self.acknowledged = self.acknowledged.max(*through),
            ScriptMark::StoreStarted { state, installed } => {
                self.stores.push(StoreCandidate { state: state.clone(), installed: *installed });
            }
            ScriptMark::StoreDone => drop(self.stores.drain(..self.stores.len() - 1)),
            ScriptMark::BootstrapStarted(record) => self.bootstraps.push(Some(record.clone())),
            ScriptMark::BootstrapDone => drop(self.bootstraps.drain(..self.bootstraps.len() - 1)),
            ScriptMark::Started(recovered) => {
                self.base = recovered.log.clone();
                self.records.clear();
                self.acknowledged = 0;
                let state = recovered.store.clone().map(|state| StoreCandidate { state, installed: false });
                self.stores = state.into_iter().collect();
                self.exposed = Some((recovered.identity, recovered.boot_epoch));
                self.bootstraps = vec![recovered.bootstrap.clone()];
            }
        }
    }

    /// How many records this process has pushed.
    pub(crate) fn pushed(&self) -> usize {
        self.records.len()
    }

    /// The log with everything that was pushed so far.
    pub(crate) fn log(&self) -> LogContent {
        let mut log = self.base.clone();
        for record in &self.records {
            push(&mut log, record);
        }
        log
    }

    /// The logs and stores that a start may recover.
    fn allowed(&self) -> Vec<(LogContent, Option<StoreContent>)> {
        let mut log = self.base.clone();
        let mut allowed = Vec::new();
        for through in 0..=self.records.len() {
            if through > 0 {
                push(&mut log, &self.records[through - 1]);
            }
            if through < self.acknowledged {
                continue;
            }
            if self.stores.is_empty() {
                allowed.push((log.clone(), None));
            }
            for StoreCandidate { state, installed } in &self.stores {
                let mut log = log.clone();
                if let Some(applied) = state.applied.filter(|applied| !contains(&log, *applied)) {
                    if !installed {
                        // Entries that the node applied itself were durable in its log before they were in its store.
                        continue;
                    }
                    log.entries.clear();
                    log.purged = Some(applied);
                    log.last = Some(applied);
                }
                if log.purged.is_none_or(|purged| state.applied.is_some_and(|a| a.index >= purged.index)) {
                    allowed.push((log, Some(state.clone())));
                }
            }
        }
        allowed
    }

    /// Checks that a start may recover `found`.
    ///
    /// # Errors
    /// Why the state is not allowed.
    pub(crate) fn check(&self, found: &RecoveredState) -> Result<(), String> {
        if let Some((identity, epoch)) = self.exposed {
            if found.identity != identity {
                return Err(format!(
                    "{} was exposed, and now it is {}",
                    identity_text(identity),
                    identity_text(found.identity)
                ));
            }
            if found.boot_epoch <= epoch {
                return Err(format!("the boot epoch {epoch} was exposed, and now it is {}", found.boot_epoch));
            }
        }
        if !self.bootstraps.contains(&found.bootstrap) {
            return Err(format!(
                "the node recovered {}, which it never wrote last",
                bootstrap_text(found.bootstrap.as_ref())
            ));
        }
        let allowed = self.allowed();
        if allowed.iter().any(|(log, store)| *log == found.log && *store == found.store) {
            return Ok(());
        }
        let least = or_none(allowed.first().map(|(log, store)| content_text(log, store.as_ref())));
        let found = content_text(&found.log, found.store.as_ref());
        let count = allowed.len();
        Err(format!(
            "the node recovered [{found}], which is none of the {count} allowed states; the first is [{least}]"
        ))
    }
}
