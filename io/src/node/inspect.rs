//! Offline inspection: describes a data directory (identity, WAL and store) as text, without changing it.

use std::fmt::{Display, Write};
use std::io;
use std::path::Path;

use quorate_core::admission::{self, Admission};
use quorate_core::bootstrap::{self, BootstrapRecord, Claim, PROMISE_FILE_NAME, Promise, RecordFileError};
use quorate_core::cluster_secret::{self, SecretRecord};
use quorate_core::disk::{Disk, File, OpenMode, read_file};
use quorate_core::identity::{self, IdentityError};
use quorate_core::log::LogCorruption;
use quorate_core::log::format::{
    BatchKind, HeaderError, LogIdentity, parse_segment_name, parse_spare_name, segment_name,
};
use quorate_core::log::mark::{self, LogMark};
use quorate_core::log::record::{Base, Record};
use quorate_core::log::recovery::{CorruptionKind, Found, FoundBatch, Recovered, SegmentFacts, Tail, recover};
use quorate_core::{ClusterId, LogId, Membership};

use crate::node::{RESTORE_MARKER, RESTORED_BACKUP, RealDisk};
use crate::platform::DynDisk;
use crate::raft::log_store::{read_mark, scan_dir};
use crate::store::{StoreError, open};

const STORE_DIR: &str = "store";

/// What [`inspect`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    /// The description, several lines.
    pub text: String,
    /// The first corruption, with its file: a node would fail to start, or rebuild its store. Or the first file that a
    /// newer version wrote.
    pub damage: Option<String>,
}

/// Describes the data directory `dir`: identity, bootstrap or admission record, log and store. With `records`, lists
/// every log record. If a running node uses the directory, writes in flight may appear torn.
///
/// # Errors
/// The directory cannot be read, or contains no node data.
pub fn inspect(dir: &Path, records: bool) -> io::Result<Inspection> {
    inspect_on(&DynDisk::new(RealDisk), dir, records)
}

/// Whether a directory contains a node's data.
///
/// # Errors
/// The directory cannot be read.
pub fn has_data(dir: &Path) -> io::Result<bool> {
    has_data_on(&DynDisk::new(RealDisk), dir)
}

/// [`has_data`] on any disk.
///
/// # Errors
/// As for [`has_data`].
pub fn has_data_on(disk: &DynDisk, dir: &Path) -> io::Result<bool> {
    match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        names => Ok(names?.iter().any(|name| is_data(name))),
    }
}

fn is_data(name: &str) -> bool {
    let files = [identity::FILE_NAME, bootstrap::FILE_NAME, bootstrap::FORMER_FILE_NAME, RESTORE_MARKER];
    files.contains(&name) || name == bootstrap::RESTORED_FILE_NAME || parse_segment_name(name).is_some()
}

/// Whether an entry of a data directory is part of a node's data. The lock and the reserve are not.
pub fn is_node_file(name: &str) -> bool {
    let others = [
        STORE_DIR,
        PROMISE_FILE_NAME,
        admission::FILE_NAME,
        cluster_secret::FILE_NAME,
        mark::FILE_NAME,
        RESTORED_BACKUP,
    ];
    is_data(name) || others.contains(&name) || parse_spare_name(name).is_some()
}

/// Durably removes a node's data from a directory, and leaves the files of other programs. It can be repeated after a
/// crash. No node may be running there.
///
/// # Errors
/// A disk error.
pub fn discard_data_on(disk: &DynDisk, dir: &Path) -> io::Result<()> {
    for name in disk.list(dir)? {
        let path = dir.join(&name);
        if name == STORE_DIR {
            disk.list(&path)?.iter().try_for_each(|name| disk.remove(&path.join(name)))?;
            disk.sync_dir(&path)?;
        } else if is_node_file(&name) {
            disk.remove(&path)?;
        }
    }
    disk.sync_dir(dir)
}

/// [`inspect`] on any disk.
///
/// # Errors
/// As for [`inspect`].
pub fn inspect_on(disk: &DynDisk, dir: &Path, records: bool) -> io::Result<Inspection> {
    let names = disk.list(dir)?;
    if !names.iter().any(|name| is_data(name)) {
        return Err(io::Error::new(io::ErrorKind::NotFound, "this directory contains no node data"));
    }
    let mut report = InspectReport::default();
    report.in_use(disk, dir, &names);
    if names.iter().any(|name| name == RESTORE_MARKER) {
        report.corrupt("restore", "not completed: restore the backup again; the directory need not be emptied first");
    }
    let identity = report.identity(disk, dir)?;
    report.bootstrap(disk, dir)?;
    let cluster_files = [bootstrap::FILE_NAME, bootstrap::FORMER_FILE_NAME, admission::FILE_NAME];
    if !names.iter().any(|name| cluster_files.contains(&name.as_str())) {
        report.promise(disk, dir)?;
    }
    report.admission(disk, dir)?;
    report.secret(disk, dir)?;
    let applied = report.store(disk, dir)?;
    report.log(disk, dir, identity, applied, records)?;
    Ok(Inspection { text: report.text, damage: report.corruption })
}

#[derive(Default)]
struct InspectReport {
    text: String,
    corruption: Option<String>,
}

fn or_none(value: Option<impl Display>) -> String {
    value.map_or_else(|| "none".to_owned(), |value| value.to_string())
}

fn describe_claim(claim: &Claim) -> String {
    let addrs = if claim.peer_addrs.is_empty() { "no known address".to_owned() } else { claim.peer_addrs.join(" ") };
    format!(
        "{}, a member of cluster {}, expects a member at this node's address; members are at {addrs}",
        claim.member,
        claim.cluster_id()
    )
}

fn read_if_exists(disk: &DynDisk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    match read_file(disk, path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
    }
}

impl InspectReport {
    fn line(&mut self, what: &str, text: impl Display) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "{what:<10} {text}");
    }

    fn corrupt(&mut self, what: &str, text: impl Display) {
        self.unusable(what, false, text);
    }

    fn unusable(&mut self, what: &str, is_newer: bool, text: impl Display) {
        let mark = if is_newer { "" } else { "DAMAGED: " };
        self.line(what, format_args!("{mark}{text}"));
        self.corruption.get_or_insert_with(|| text.to_string());
    }

    fn members(&mut self, label: &str, membership: &Membership) {
        for (id, member) in &membership.members {
            self.line("", format_args!("{label} {} is node {id} at {}", member.name, member.peer_addrs.join(" ")));
        }
    }

    fn in_use(&mut self, disk: &DynDisk, dir: &Path, names: &[String]) {
        // Locking would create the lock file, so try only if the file exists.
        let lock = names.iter().any(|name| name == "lock").then(|| disk.lock(dir));
        let note = match lock {
            None | Some(Ok(_)) => "",
            Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => {
                ", in use by a running node: what it writes meanwhile may look torn"
            }
            Some(Err(_)) => {
                ", perhaps in use by a running node (this cannot be checked): what it writes meanwhile may look torn"
            }
        };
        self.line("directory", format_args!("{}{note}", dir.display()));
    }

    fn identity(&mut self, disk: &DynDisk, dir: &Path) -> io::Result<Option<LogIdentity>> {
        let path = dir.join(identity::FILE_NAME);
        match read_if_exists(disk, &path)?.map(|bytes| identity::decode(&bytes)) {
            None => self.line("identity", "none: the first start of this node was interrupted"),
            Some(Ok(identity)) => {
                self.line("identity", format_args!("node {}", identity.node_id));
                return Ok(Some(identity));
            }
            Some(Err(error)) => {
                let is_newer = matches!(error, IdentityError::UnknownVersion(_));
                self.unusable("identity", is_newer, format_args!("{}: {error}", path.display()));
            }
        }
        Ok(None)
    }

    fn bootstrap(&mut self, disk: &DynDisk, dir: &Path) -> io::Result<()> {
        let mut path = dir.join(bootstrap::FILE_NAME);
        let former = dir.join(bootstrap::FORMER_FILE_NAME);
        let mut found = read_if_exists(disk, &path)?;
        if found.is_none() {
            found = read_if_exists(disk, &former)?;
            path = former;
        }
        match found.map(|bytes| BootstrapRecord::from_file(&bytes)) {
            None => self.line("bootstrap", "none: this node has bootstrapped no cluster"),
            Some(Ok(record)) => {
                self.line("bootstrap", format_args!("cluster {}", record.cluster_id()));
                if let Some(from) = record.forced_from() {
                    self.line("", format_args!("forced: its initial member survived cluster {from}"));
                }
                if let Some(claim) = record.doubt.as_ref().and_then(|doubt| doubt.claim.as_ref()) {
                    self.line("", format_args!("rejects all requests: {}", describe_claim(claim)));
                }
                self.members("initial member", &record.membership());
            }
            Some(Err(error)) => self.bad_record("bootstrap", &path, &error),
        }
        Ok(())
    }

    fn bad_record(&mut self, what: &str, path: &Path, error: &RecordFileError) {
        self.unusable(what, error.is_newer(), format_args!("{}: {error}", path.display()));
    }

    fn promise(&mut self, disk: &DynDisk, dir: &Path) -> io::Result<()> {
        let path = dir.join(PROMISE_FILE_NAME);
        match read_if_exists(disk, &path)?.map(|bytes| Promise::from_file(&bytes)) {
            None => {}
            Some(Ok(promise)) => {
                let text = match (promise.record(), &promise.claim) {
                    (Some(record), _) => format!("accepted the bootstrap of {}", record.cluster_id()),
                    (None, Some(claim)) => format!("bootstraps no cluster: {}", describe_claim(claim)),
                    (None, None) => "made while bootstrapping a cluster; no bootstrap is accepted yet".to_owned(),
                };
                self.line("promise", text);
            }
            Some(Err(error)) => self.bad_record("promise", &path, &error),
        }
        Ok(())
    }

    fn admission(&mut self, disk: &DynDisk, dir: &Path) -> io::Result<()> {
        let path = dir.join(admission::FILE_NAME);
        match read_if_exists(disk, &path)?.map(|bytes| Admission::from_file(&bytes)) {
            None => {}
            Some(Ok(Admission { cluster, node, at })) => {
                self.line("admission", format_args!("node {node} to cluster {cluster}, by membership {at}"));
            }
            Some(Err(error)) => self.bad_record("admission", &path, &error),
        }
        Ok(())
    }

    fn secret(&mut self, disk: &DynDisk, dir: &Path) -> io::Result<()> {
        let path = dir.join(cluster_secret::FILE_NAME);
        match read_if_exists(disk, &path)?.map(|bytes| SecretRecord::from_file(&bytes)) {
            None => {}
            Some(Ok(SecretRecord { secret, .. })) => {
                let state = if secret.is_enforced { "enforced" } else { "not enforced yet" };
                self.line("secret", format_args!("of cluster {}, {state}", ClusterId(secret.cluster)));
            }
            Some(Err(error)) => self.bad_record("secret", &path, &error),
        }
        Ok(())
    }

    /// Returns the store's last applied entry, for comparison with the log; `None` if the store is unreadable.
    fn store(&mut self, disk: &DynDisk, dir: &Path) -> io::Result<Option<Option<LogId>>> {
        match open::inspect(disk, &dir.join("store")) {
            Ok(None) => {
                self.line("store", "none: the first start of this node was interrupted");
                Ok(Some(None))
            }
            Ok(Some(store)) => {
                let applied = store.manifest.applied;
                let path = store.path.display();
                match &store.first_corruption {
                    None => self.line("store", format_args!("{path}: {} pairs, every block is intact", store.pairs)),
                    Some(first) => {
                        let count = store.corrupt_values;
                        self.corrupt(
                            "store",
                            format_args!("{count} of {} values; the first: {}", store.pairs, first.cause()),
                        );
                        self.line(
                            "next start",
                            "succeeds; the node repairs a value with a peer's copy when it reads it",
                        );
                    }
                }
                match applied {
                    Some(applied) => self.line("snapshot", format_args!("the store at entry {applied}")),
                    None => self.line("snapshot", "none yet: all data is in the log"),
                }
                self.members("member", &store.manifest.membership.membership);
                Ok(Some(applied))
            }
            Err(StoreError::Io { file, source }) => {
                Err(io::Error::new(source.kind(), format!("{}: {source}", file.display())))
            }
            Err(error @ StoreError::UnknownVersion { .. }) => {
                self.unusable("store", true, error);
                Ok(None)
            }
            Err(error) => {
                self.corrupt("store", error);
                let plan = "checks again, and rebuilds the store: from the log if that is complete, else from a peer";
                self.line("next start", plan);
                Ok(None)
            }
        }
    }

    fn mark(&mut self, disk: &DynDisk, dir: &Path, log: Option<LogIdentity>) -> io::Result<Option<LogMark>> {
        let path = dir.join(mark::FILE_NAME);
        let with_path = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        let unusable = match read_mark(disk, dir).map_err(with_path)? {
            Some(Ok(stored)) if log.is_none_or(|log| log.uuid == stored.mark.uuid) => {
                let LogMark { segment, offset, .. } = stored.mark;
                let name = segment_name(segment);
                self.line("mark", format_args!("the log was synced up to the batch at offset {offset} of {name}"));
                return Ok(Some(stored.mark));
            }
            Some(Ok(_)) => "of another log",
            None => "none",
            Some(Err(HeaderError::Invalid)) => "corrupt",
            Some(Err(newer)) => {
                self.unusable("mark", true, format_args!("{}: {newer}", path.display()));
                return Ok(None);
            }
        };
        self.line(
            "mark",
            format_args!("{unusable}: a lost end of the log would go unnoticed; a start writes a new mark"),
        );
        Ok(None)
    }

    fn log(
        &mut self,
        disk: &DynDisk,
        dir: &Path,
        identity: Option<LogIdentity>,
        applied: Option<Option<LogId>>,
        records: bool,
    ) -> io::Result<()> {
        let mark = self.mark(disk, dir, identity)?;
        let facts = scan_dir(disk, dir, identity).map_err(io::Error::other)?;
        for facts in facts.values() {
            let len = disk.open(&dir.join(segment_name(facts.segment)), OpenMode::Read)?.len()?;
            self.segment(facts, len, records);
        }
        let recovered = match (applied, recover(&facts, identity, applied.flatten())) {
            // The store is unreadable. Assume that it, or a peer's store, has the purged entries.
            (None, Err(LogCorruption { kind: CorruptionKind::StoreBehindPurge { purged, .. }, .. })) => {
                recover(&facts, identity, Some(purged))
            }
            (_, recovered) => recovered,
        };
        match recovered.and_then(|log| log.check_mark(&facts, mark)) {
            Ok(recovered) => self.recovered(&recovered),
            Err(error) => self.unusable("log", error.kind.is_newer(), format_args!("{}/{error}", dir.display())),
        }
        Ok(())
    }

    fn segment(&mut self, facts: &SegmentFacts, len: u64, records: bool) {
        let entries = || {
            facts.batches.iter().flat_map(|batch| &batch.records).filter_map(|found| match found {
                Found::Entry(id, ..) => Some(*id),
                Found::Other(_) => None,
            })
        };
        let tail = match facts.tail {
            Tail::Clean => "nothing",
            Tail::Torn => "a torn batch",
            Tail::Overtaken => "a corrupt batch that had been complete",
        };
        let holds = match (entries().next(), entries().last()) {
            (Some(first), Some(last)) => format!("entries {first} to {last}"),
            _ => "no entries".to_owned(),
        };
        let name = segment_name(facts.segment);
        let batches = facts.batches.len();
        let end = facts.end();
        let text = format!("{name}, {len} bytes: {batches} batches up to offset {end}, followed by {tail}; {holds}");
        self.line("segment", text);
        if let Err(error) = &facts.header {
            self.line("", format_args!("header: {error}"));
        }
        if let Some((offset, why)) = &facts.unreadable {
            self.line("", format_args!("offset {offset}: {why}"));
        }
        if records {
            for batch in &facts.batches {
                self.batch(batch, facts.base.as_ref());
            }
        }
    }

    fn batch(&mut self, batch: &FoundBatch, base: Option<&Base>) {
        let header = &batch.header;
        let kind = match header.kind {
            BatchKind::Base => "base",
            BatchKind::Data => "data",
            BatchKind::Seal => "seal",
        };
        let offset = header.offset;
        let sequence = header.sequence;
        self.line("", format_args!("offset {offset:>10}  {kind} {sequence}, {} bytes", header.body_len));
        if let (BatchKind::Base, Some(base)) = (header.kind, base) {
            let [committed, purged, last] = [base.committed, base.purged, base.last].map(or_none);
            let start = format!("boot epoch {}, needs segments from {}", base.boot_epoch, base.first_segment);
            let state = format!("vote {}, committed {committed}, purged {purged}, last {last}", or_none(base.vote));
            self.line("", format_args!("                   {start}, {state}"));
        }
        for found in &batch.records {
            let text = match found {
                Found::Entry(id, location, membership) => {
                    let kind = if *membership { "membership" } else { "entry" };
                    format!("{kind} {id}, {} bytes at {}", location.len, location.offset)
                }
                Found::Other(Record::Vote(vote)) => format!("vote {vote}"),
                Found::Other(Record::Committed(id)) => format!("committed {id}"),
                Found::Other(Record::Truncate(after)) => format!("truncate after {}", or_none(*after)),
                Found::Other(Record::Purge(id)) => format!("purge up to {id}"),
                Found::Other(Record::Entry(entry)) => format!("entry {}", entry.log_id),
            };
            self.line("", format_args!("                   {text}"));
        }
    }

    fn recovered(&mut self, recovered: &Recovered) {
        let base = &recovered.resume.base;
        let count = recovered.entries.len();
        let [last, purged, committed] = [base.last, base.purged, base.committed].map(or_none);
        let text = format!("{count} entries, last {last}, purged up to {purged}, committed at least up to {committed}");
        self.line("log", text);
        self.line("vote", or_none(base.vote));
        self.line("starts", base.boot_epoch);
        if let Some((id, ..)) = recovered.entries.iter().rfind(|(_, _, membership)| *membership) {
            self.line("membership", format_args!("last changed by entry {id}"));
        }
        if let Some((segment, offset)) = recovered.cut {
            let name = segment_name(segment);
            self.line(
                "next start",
                format_args!("cuts {name} at offset {offset}: a flush that was never acknowledged"),
            );
        }
        if recovered.reset {
            self.line("next start", "resets the log to the snapshot that was installed last");
        }
        for segment in &recovered.resume.delete {
            self.line("next start", format_args!("removes {}, which nothing needs", segment_name(*segment)));
        }
    }
}
