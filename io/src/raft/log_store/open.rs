//! WAL recovery: scans the segments of a data directory, decides what to keep, and makes the result durable.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_core::disk::{Disk, File, OpenMode, read_file};
use quorate_core::identity::{self, IdentityError};
use quorate_core::log::format::{
    BatchHeader, HeaderError, LogIdentity, SEGMENT_BYTES_MAX, batch_body, decode_batch_header, parse_segment_name,
    parse_spare_name, segment_name,
};
use quorate_core::log::mark::{self, StoredMark};
use quorate_core::log::record::{self, Record};
use quorate_core::log::recovery::{CorruptionKind, Recovered, SegmentFacts, recover, scan_segment};
use quorate_core::log::writer::LogOptions;
use quorate_core::log::{LogCorruption, LogWriter, WriteStep};
use quorate_core::{LogId, Membership, Payload};

use super::mark::{MarkFile, read_mark};
use super::worker::{LogWorker, SegmentFiles, SegmentPin};
use super::{DurableSender, EntrySlot, LogConfig, LogStore, LogStoreState};
use crate::disk::jobs::Jobs;
use crate::disk::reread::{drop_cached, read_checked, read_decoded};
use crate::platform::DynDisk;
use crate::reserve::{Reserve, replace_file_reserved};

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Durable data is corrupt. Nothing was changed.
    #[error("{}: {damage}. Nothing was changed{}", dir.display(), recovery_advice(damage))]
    Damage {
        /// The data directory.
        dir: PathBuf,
        /// The location and kind of the corruption.
        damage: LogCorruption,
    },
    /// The identity file is corrupt. Nothing was changed.
    #[error("{}: {error}", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// Why the file is invalid.
        error: IdentityError,
    },
    /// An I/O error.
    #[error("{}: {error}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// A newer version wrote the mark of the log. Nothing was changed.
    #[error("{}: {error}", path.display())]
    Mark {
        /// The file.
        path: PathBuf,
        /// Why the file cannot be used.
        error: HeaderError,
    },
}

fn recovery_advice(damage: &LogCorruption) -> &'static str {
    if damage.kind.is_newer() {
        ""
    } else {
        ". Do not start this node with this directory again: remove the node from the cluster, move the \
             directory away, and join it again with an empty one. If no other node has the data, `quorate repair` \
             salvages what is readable"
    }
}

/// An opened log, and what recovery found in it.
#[derive(Debug)]
pub struct OpenedLog {
    /// The log store.
    pub store: LogStore,
    /// The identity of the node that the directory belongs to.
    pub identity: LogIdentity,
    /// The number of starts on this directory, including this one.
    pub boot_epoch: u64,
    /// Whether this node has a vote or a log from an earlier start.
    pub has_history: bool,
    /// The term of the recovered vote.
    pub term: u64,
    /// The last entry in the log or in the store.
    pub last: Option<LogId>,
}

/// The location of a log.
#[derive(Debug)]
pub struct LogDir<'a> {
    /// The disk.
    pub disk: &'a DynDisk,
    /// The worker that reads entries.
    pub jobs: &'a Jobs,
    /// The data directory, which exists and is locked by this process.
    pub path: &'a Path,
    /// Reserved space for segments on a full disk.
    pub reserve: &'a Reserve,
}

/// Opens the log in a directory. An empty log gets the identity `fresh`. `applied` is the store's last durable entry,
/// and `durable` publishes the log's.
///
/// # Errors
/// See [`OpenError`].
pub async fn open(
    location: LogDir<'_>,
    config: LogConfig,
    fresh: LogIdentity,
    applied: Option<LogId>,
    durable: DurableSender,
) -> Result<OpenedLog, OpenError> {
    let LogDir { disk, jobs, path: dir, reserve } = location;
    let job_dir = dir.to_owned();
    let reserve = reserve.clone();
    let recovery = move |disk: &DynDisk| recover_dir(disk, &job_dir, reserve, config, fresh, applied);
    let stopped = |e| OpenError::Io { path: dir.to_owned(), error: io::Error::other(e) };
    let RecoveredLog { state, writer, segments, mark_file, identity } = jobs.run(recovery).await.map_err(stopped)??;
    let boot_epoch = writer.boot_epoch();
    let has_history = state.vote.is_some() || state.purged.is_some() || !state.slots.is_empty();
    let term = state.durable_term;
    let last = state.last().max(applied);
    let store = LogStore::new(state, config, Some((jobs.clone(), dir.to_owned())), durable);
    let wake = disk.start(super::worker::THREAD, LogWorker::new(&store.shared, writer, segments));
    // No other task has the store yet, so nothing was set before.
    let _ = store.shared.wake.set(wake);
    store.start_sealer();
    store.start_marking(disk, mark_file);
    Ok(OpenedLog { store, identity, boot_epoch, has_history, term, last })
}

/// What [`peek`] reads from a log without opening it.
#[derive(Debug)]
pub(crate) struct LogSummary {
    pub(crate) identity: LogIdentity,
    /// The boot epoch of the last start; opening the log increases it by one.
    pub(crate) boot_epoch: u64,
    /// The last entry of a snapshot whose entries are not all in the log.
    pub(crate) snapshot: Option<LogId>,
    /// The newest membership in the log.
    pub(crate) membership: Option<Membership>,
}

/// Reads the log in `dir` without changing it, for a node that has lost its store; `None` if there is no log.
///
/// # Errors
/// See [`OpenError`].
pub(crate) async fn peek(jobs: &Jobs, dir: &Path) -> Result<Option<LogSummary>, OpenError> {
    let job_dir = dir.to_owned();
    let path = dir.to_owned();
    let stopped = |e| OpenError::Io { path, error: io::Error::other(e) };
    jobs.run(move |disk| peek_dir(disk, &job_dir)).await.map_err(stopped)?
}

fn peek_dir(disk: &DynDisk, dir: &Path) -> Result<Option<LogSummary>, OpenError> {
    let known = read_identity(disk, dir)?;
    let mark = usable_mark(disk, dir)?;
    // The store will be fetched from a peer, and will cover the purged entries.
    let recovered = recover_confirmed(disk, dir, known, mark, |scans| {
        recover(scans, known, None).or_else(|damage| match damage.kind {
            CorruptionKind::StoreBehindPurge { purged, .. } => recover(scans, known, Some(purged)),
            _ => Err(damage),
        })
    })?;
    let Some(identity) = known.or(recovered.log) else { return Ok(None) };
    let mut membership = None;
    if let Some((_, location, _)) = recovered.entries.iter().rfind(|(.., membership)| *membership) {
        let path = dir.join(segment_name(location.segment));
        let is_intact = |bytes: &[u8]| record::checksum(bytes) == location.crc;
        let bytes = read_exactly(disk, &path, location.offset, location.len.into(), is_intact)?;
        if let Ok(Record::Entry(entry)) = record::decode_one(&bytes.into())
            && let Payload::Membership(found) = entry.payload
        {
            membership = Some(found);
        }
    }
    let base = recovered.resume.base;
    // Not a comparison with the last entry: the entries that a snapshot replaces may have a later term than its own.
    let installed = base.committed.filter(|committed| !recovered.entries.iter().any(|(id, ..)| id == committed));
    Ok(Some(LogSummary { identity, boot_epoch: base.boot_epoch, snapshot: base.purged.max(installed), membership }))
}

struct RecoveredLog {
    state: LogStoreState,
    writer: LogWriter,
    segments: SegmentFiles,
    mark_file: MarkFile,
    identity: LogIdentity,
}

fn recover_dir(
    disk: &DynDisk,
    dir: &Path,
    reserve: Reserve,
    config: LogConfig,
    fresh: LogIdentity,
    applied: Option<LogId>,
) -> Result<RecoveredLog, OpenError> {
    let known = read_identity(disk, dir)?;
    let found_mark = usable_mark(disk, dir)?;
    let recovered = recover_confirmed(disk, dir, known, found_mark, |scans| recover(scans, known, applied))?;
    let identity = known.or(recovered.log).unwrap_or(fresh);
    log_recovery(dir, &recovered);
    if known.is_none() && (recovered.resume.base.vote.is_some() || recovered.resume.base.last.is_some()) {
        let path = dir.join(identity::FILE_NAME);
        tracing::warn!(path = %path.display(), "this file was missing: restoring it from the log");
    }
    remove_spares(disk, dir)?;
    let Recovered { mut resume, last_batch_at, entries, .. } = recovered;
    if let Some((segment, offset, len)) = last_batch_at {
        let bytes = read_exactly(disk, &dir.join(segment_name(segment)), offset, len, |bytes| {
            is_batch(identity, segment, offset, bytes)
        })?;
        resume.last_batch = Some((segment, offset, bytes));
    }
    let base = resume.base.clone();
    let mut segments = SegmentFiles::new(disk.clone(), dir.to_owned(), reserve.clone(), config.options.segment_bytes);
    let options = LogOptions { segment_bytes: segments.segment_bytes(), ..config.options };
    let (mut writer, first) = LogWriter::open(identity, options, resume);
    let io_error = |path: &Path, error| OpenError::Io { path: path.to_owned(), error };
    segments.perform(&first.steps).map_err(|e| io_error(dir, e))?;
    writer.on_done();
    if known.is_none() {
        let path = dir.join(identity::FILE_NAME);
        let content = identity::encode(identity);
        replace_file_reserved(disk, Some(&reserve), &path, &content).map_err(|e| io_error(&path, e))?;
    }
    let mark_file = MarkFile::open(disk, dir, &reserve, found_mark, writer.mark());
    let mark_file = mark_file.map_err(|e| io_error(&dir.join(mark::FILE_NAME), e))?;
    let created = first.steps.iter().filter_map(|step| match step {
        WriteStep::Create { segment, .. } => Some(*segment),
        _ => None,
    });
    let readable = entries.iter().map(|(_, location, _)| location.segment).chain(created);
    let readable = readable.map(|segment| (segment, SegmentPin::default())).collect();
    let slots = entries.into_iter().map(|(id, location, _)| EntrySlot {
        id,
        ticket: 0,
        size: location.len as usize,
        end: 0,
        location: Some(location),
    });
    let mut state = LogStoreState::recovered(&base, slots.collect(), readable);
    state.repair.record_flush(writer.extent());
    state.mark = writer.mark();
    Ok(RecoveredLog { state, writer, segments, mark_file, identity })
}

/// Removes the spare segments of the previous process, whose numbers may be reused.
fn remove_spares(disk: &DynDisk, dir: &Path) -> Result<(), OpenError> {
    let names = disk.list(dir).map_err(|error| OpenError::Io { path: dir.to_owned(), error })?;
    for path in names.iter().filter(|name| parse_spare_name(name).is_some()).map(|name| dir.join(name)) {
        disk.remove(&path).map_err(|error| OpenError::Io { path, error })?;
    }
    Ok(())
}

fn read_identity(disk: &DynDisk, dir: &Path) -> Result<Option<LogIdentity>, OpenError> {
    let path = dir.join(identity::FILE_NAME);
    match read_decoded(disk, &path, identity::decode) {
        Ok(decoded) => decoded.map(Some).map_err(|error| OpenError::Identity { path, error }),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(OpenError::Io { path, error }),
    }
}

/// The directory's mark, if any. A corrupt one is no reason to reject a log: it holds no data.
fn usable_mark(disk: &DynDisk, dir: &Path) -> Result<Option<StoredMark>, OpenError> {
    let path = dir.join(mark::FILE_NAME);
    match read_mark(disk, dir) {
        Ok(None) => Ok(None),
        Ok(Some(Ok(stored))) => Ok(Some(stored)),
        Ok(Some(Err(HeaderError::Invalid))) => {
            tracing::warn!(
                path = %path.display(),
                "this file is corrupt and will be replaced: this start cannot detect a lost end of the log. Check the \
                 disk"
            );
            Ok(None)
        }
        Ok(Some(Err(error))) => Err(OpenError::Mark { path, error }),
        Err(error) => Err(OpenError::Io { path, error }),
    }
}

type SegmentScans = BTreeMap<u64, SegmentFacts>;

/// Scans the log, lets `decide` interpret it, and compares the result with the mark. A segment is reread from the disk
/// before its content causes the log to be rejected or truncated, or a segment to be removed.
fn recover_confirmed(
    disk: &DynDisk,
    dir: &Path,
    known: Option<LogIdentity>,
    mark: Option<StoredMark>,
    decide: impl Fn(&SegmentScans) -> Result<Recovered, LogCorruption>,
) -> Result<Recovered, OpenError> {
    let mut scans = scan_dir(disk, dir, known)?;
    let mut confirmed = BTreeSet::new();
    loop {
        let decided = decide(&scans).and_then(|log| log.check_mark(&scans, mark.map(|stored| stored.mark)));
        let suspect = suspect_segments(&scans, &decided).find(|segment| !confirmed.contains(segment));
        let Some(segment) = suspect else {
            return decided.map_err(|damage| OpenError::Damage { dir: dir.to_owned(), damage });
        };
        let path = dir.join(segment_name(segment));
        drop_cached(disk, &path).map_err(|error| OpenError::Io { path, error })?;
        scans.insert(segment, scan(disk, dir, segment, known)?);
        confirmed.insert(segment);
    }
}

/// The segments whose misreading would lose data.
fn suspect_segments(scans: &SegmentScans, decided: &Result<Recovered, LogCorruption>) -> impl Iterator<Item = u64> {
    let (mut suspects, removed) = match decided {
        Ok(recovered) => (Vec::from_iter(recovered.cut.map(|(segment, _)| segment)), &recovered.resume.delete[..]),
        Err(damage) => (vec![damage.segment], &[][..]),
    };
    // Other removed segments are not suspect: a newer segment records that they are obsolete.
    suspects.extend(removed.iter().filter(|segment| scans.get(segment).is_some_and(|scans| scans.batches.is_empty())));
    // The end of the log may have been misread as unwritten.
    suspects.extend(scans.keys().next_back());
    suspects.retain(|segment| scans.contains_key(segment));
    suspects.into_iter()
}

/// Scans all segments, holding only one in memory at a time.
pub(crate) fn scan_dir(disk: &DynDisk, dir: &Path, known: Option<LogIdentity>) -> Result<SegmentScans, OpenError> {
    let names = disk.list(dir).map_err(|error| OpenError::Io { path: dir.to_owned(), error })?;
    let numbers = names.iter().filter_map(|name| parse_segment_name(name));
    numbers.map(|number| Ok((number, scan(disk, dir, number, known)?))).collect()
}

fn scan(disk: &DynDisk, dir: &Path, number: u64, known: Option<LogIdentity>) -> Result<SegmentFacts, OpenError> {
    let path = dir.join(segment_name(number));
    let io_error = |error| OpenError::Io { path: path.clone(), error };
    let len = disk.open(&path, OpenMode::Read).and_then(|file| file.len()).map_err(io_error)?;
    if len > SEGMENT_BYTES_MAX {
        let damage = LogCorruption { segment: number, offset: SEGMENT_BYTES_MAX, kind: CorruptionKind::TooLong(len) };
        return Err(OpenError::Damage { dir: dir.to_owned(), damage });
    }
    let bytes = read_file(disk, &path).map_err(io_error)?;
    Ok(scan_segment(number, &Bytes::from(bytes), known))
}

/// Whether these bytes are the complete batch at this position.
fn is_batch(log: LogIdentity, segment: u64, offset: u64, bytes: &[u8]) -> bool {
    let header = decode_batch_header(log.uuid, segment, offset, bytes);
    header.is_ok_and(|header| batch_body(&BatchHeader { offset: 0, ..header }, bytes).is_some())
}

/// Rereads bytes that were just verified. A mismatch is an I/O error, not corruption, as they are not written back.
fn read_exactly(
    disk: &DynDisk,
    path: &Path,
    offset: u64,
    len: u64,
    is_intact: impl Fn(&[u8]) -> bool,
) -> Result<Vec<u8>, OpenError> {
    let io_error = |error| OpenError::Io { path: path.to_owned(), error };
    let file = disk.open(path, OpenMode::Read).map_err(io_error)?;
    let mut bytes = vec![0; usize::try_from(len).map_err(|e| io_error(io::Error::other(e)))?];
    let changed =
        || io::Error::other(format!("the bytes at offset {offset} differ from an earlier read: check the disk"));
    let check = |read: &[u8]| if read.len() as u64 == len && is_intact(read) { Ok(()) } else { Err(changed()) };
    read_checked(&file, offset, &mut bytes, check).map_err(io_error)?;
    Ok(bytes)
}

fn log_recovery(dir: &Path, recovered: &Recovered) {
    let base = &recovered.resume.base;
    if let Some((segment, offset)) = recovered.cut {
        let segment = segment_name(segment);
        tracing::info!(%segment, offset, "cut a torn tail: a flush that was never acknowledged");
    }
    if recovered.reset {
        let last = base.last.map(|id| id.to_string());
        tracing::info!(last, "reset the log to the snapshot that was installed last");
    }
    if recovered.log.is_some() {
        let entries = recovered.entries.len();
        let vote = base.vote.map(|v| v.to_string());
        tracing::info!(dir = %dir.display(), entries, vote, last = base.last.map(|id| id.to_string()), "log recovered");
    }
}
