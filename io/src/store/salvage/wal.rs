//! The entries of a WAL that are readable. Unlike recovery, the scan continues after a corrupt batch.
//!
//! Batches are numbered, so a missing number is a *hole*. The next entry, truncation or base shows where the log ended
//! after it. A hole may hide a truncation, and an installed snapshot replaces entries without one. So the entries that
//! are not known to be committed are dropped as soon as a record names an id that they may not lead to.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_core::disk::{Disk, File, OpenMode, read_file};
use quorate_core::log::format::{
    BATCH_HEADER_BYTES, BLOCK_BYTES, BatchHeader, BatchKind, HeaderError, SEGMENT_BYTES_MAX, batch_body,
    decode_batch_header, decode_segment_header, encode_batch, parse_segment_name, segment_name,
};
use quorate_core::log::mark::{self, StoredMark};
use quorate_core::log::record::{self, Record, RecordError};
use quorate_core::log::writer::RecordLocation;
use quorate_core::{Entry, LogId, Payload, identity};

use super::sectors::TolerantFile;
use crate::disk::reread::read_decoded;
use crate::platform::DynDisk;
use crate::store::{Result, StoreError};

/// What is readable of a node's WAL.
pub struct SalvagedWal {
    disk: DynDisk,
    dir: PathBuf,
    /// By index. Purged entries stay as long as their segment does.
    pub(super) entries: BTreeMap<u64, (LogId, RecordLocation)>,
    /// The last entry of the log, whether it is readable or not.
    last: Option<LogId>,
    /// Whether a hole follows that entry.
    pub(super) is_end_lost: bool,
    pub(super) purged: Option<LogId>,
    committed: Option<LogId>,
    /// The last valid batch.
    previous: Option<BatchHeader>,
    /// Whether there are invalid bytes after the last valid batch.
    is_torn: bool,
}

impl SalvagedWal {
    /// Scans all segments of a data directory, one at a time.
    ///
    /// # Errors
    /// A file cannot be opened, or a newer version wrote it.
    pub fn scan(disk: &DynDisk, dir: &Path) -> Result<Self> {
        let names = disk.list(dir).map_err(|error| StoreError::io(dir, error))?;
        let mut segments: Vec<_> = names.iter().filter_map(|name| parse_segment_name(name)).collect();
        segments.sort_unstable();
        let mut wal = Self {
            disk: disk.clone(),
            dir: dir.to_owned(),
            entries: BTreeMap::new(),
            last: None,
            is_end_lost: true,
            purged: None,
            committed: None,
            previous: None,
            is_torn: false,
        };
        let Some(uuid) = wal.uuid(&segments)? else { return Ok(wal) };
        for segment in segments {
            wal.scan_segment(uuid, segment)?;
        }
        wal.is_end_lost |= wal.ends_below_mark(uuid);
        Ok(wal)
    }

    /// Whether the WAL ends in a batch that a crash has torn before it was acknowledged. Corruption of the very last
    /// batch looks the same.
    pub fn is_torn(&self) -> bool {
        self.is_torn && !self.is_end_lost
    }

    /// The last entry that is known to exist. An installed snapshot is committed before it replaces the log.
    pub fn last(&self) -> Option<LogId> {
        self.last.max(self.committed)
    }

    /// Whether the WAL has every entry from the cluster's first one up to `applied`, and so can replace the store.
    pub fn is_complete_to(&self, applied: Option<LogId>) -> bool {
        let last = applied.max(self.purged).map_or(0, |last| last.index);
        let has_applied = applied.is_none_or(|id| self.entries.get(&id.index).is_some_and(|(own, _)| *own == id));
        has_applied && (self.entries.range(..=last).count() as u64).checked_sub(1) == Some(last)
    }

    /// Whether the entries from this one's index on cannot be in one log with it.
    pub(super) fn contradicts(&self, id: LogId) -> bool {
        let first = self.entries.range(id.index..).next().map(|(_, (first, _))| *first);
        first.is_some_and(|first| first.term < id.term || (first.index == id.index && first != id))
    }

    /// Reads an entry again.
    pub(super) fn read(&self, location: RecordLocation) -> Result<Entry> {
        let (bytes, _) = self.read_range(location.segment, location.offset, location.len.into())?;
        match record::decode_one(&bytes) {
            Ok(Record::Entry(entry)) if record::checksum(&bytes) == location.crc => Ok(entry),
            _ => {
                let error = io::Error::other("two reads differ: copy the directory to another disk");
                Err(StoreError::io(&self.path(location.segment), error))
            }
        }
    }

    /// The command of a readable entry, if it is one.
    ///
    /// # Errors
    /// The entry is no longer readable.
    pub fn command(&self, index: u64) -> Result<Option<Bytes>> {
        let Some((_, location)) = self.entries.get(&index) else { return Ok(None) };
        let Payload::Command(command) = self.read(*location)?.payload else { return Ok(None) };
        Ok(Some(command.bytes))
    }

    fn path(&self, segment: u64) -> PathBuf {
        self.dir.join(segment_name(segment))
    }

    /// The id of the log, from the file `identity` or else from any segment.
    fn uuid(&self, segments: &[u64]) -> Result<Option<u128>> {
        let stored = read_file(&self.disk, &self.dir.join(identity::FILE_NAME)).ok();
        let mut log = stored.and_then(|bytes| identity::decode(&bytes).ok());
        for segment in segments {
            match decode_segment_header(&self.read_range(*segment, 0, BLOCK_BYTES)?.0) {
                Ok((own, _)) => log = log.or(Some(own)),
                Err(error @ HeaderError::UnknownVersion(_)) => return Err(self.newer(*segment, error)),
                Err(HeaderError::Invalid) => {}
            }
        }
        Ok(log.map(|log| log.uuid))
    }

    /// Whether the mark shows that a batch after the last valid one was durable.
    fn ends_below_mark(&self, uuid: u128) -> bool {
        let path = self.dir.join(mark::FILE_NAME);
        let Ok(Ok(stored)) = read_decoded(&self.disk, &path, StoredMark::decode) else { return false };
        let last = self.previous.map(|batch| batch.sequence);
        stored.mark.uuid == uuid && Some(stored.mark.sequence) > last
    }

    /// Reads up to the end of the file. Also returns [where the bad sectors end](TolerantFile::bad_end).
    fn read_range(&self, segment: u64, offset: u64, len: u64) -> Result<(Bytes, u64)> {
        let path = self.path(segment);
        let io_error = |error| StoreError::io(&path, error);
        let file = TolerantFile::new(self.disk.open(&path, OpenMode::Read).map_err(io_error)?);
        let available = file.len().map_err(io_error)?.saturating_sub(offset);
        let mut bytes = vec![0; len.min(available) as usize];
        file.read_at(offset, &mut bytes).map_err(io_error)?;
        Ok((bytes.into(), file.bad_end()))
    }

    fn newer(&self, segment: u64, why: impl std::fmt::Display) -> StoreError {
        StoreError::Refused(format!("{}: {why}; use the binary that wrote it", self.path(segment).display()))
    }

    fn scan_segment(&mut self, uuid: u128, segment: u64) -> Result<()> {
        let (bytes, bad_end) = self.read_range(segment, 0, SEGMENT_BYTES_MAX)?;
        let mut offset = BLOCK_BYTES;
        let mut valid_end = offset;
        while let Some(rest) = bytes.get(offset as usize..).filter(|rest| !rest.is_empty()) {
            let header = match decode_batch_header(uuid, segment, offset, rest) {
                Err(error @ HeaderError::UnknownVersion(_)) => return Err(self.newer(segment, error)),
                header => header.ok(),
            };
            if let Some(header) = header.filter(|header| batch_body(header, &bytes).is_some()) {
                self.is_end_lost |= !self.is_next(uuid, &header);
                self.add_batch(&header, &bytes).map_err(|error| self.newer(segment, error))?;
                offset = header.end();
                valid_end = offset;
                continue;
            }
            if let Some(header) = header {
                // A crash tears only the batch after the last durable one, and truncates no file.
                self.is_end_lost |= !self.is_next(uuid, &header) || header.end() > bytes.len() as u64;
            }
            offset += BLOCK_BYTES;
        }
        let from = |offset: u64| bytes.get(offset as usize..).unwrap_or_default();
        let has_data_from = |offset| from(offset).iter().any(|byte| *byte != 0);
        // Without a header, nothing shows that several blocks are one batch. A crash causes no bad sector.
        let torn = decode_batch_header(uuid, segment, valid_end, from(valid_end));
        let torn_end = torn.map_or(valid_end + BLOCK_BYTES, |header| header.end());
        self.is_end_lost |= has_data_from(torn_end) || bad_end > valid_end;
        self.is_torn |= has_data_from(valid_end);
        // Space is preallocated in whole blocks.
        self.is_end_lost |= !(bytes.len() as u64).is_multiple_of(BLOCK_BYTES);
        Ok(())
    }

    /// Whether no record lies between the last valid batch and this one.
    fn is_next(&self, uuid: u128, header: &BatchHeader) -> bool {
        let Some(previous) = self.previous else { return false };
        match header.sequence.checked_sub(previous.sequence) {
            Some(1) => true,
            // A seal follows from its predecessor, so the chain of CRCs shows whether the missing batch was one.
            Some(2) => {
                let BatchHeader { segment, sequence, crc, .. } = previous;
                let empty = vec![0; BATCH_HEADER_BYTES];
                let (_, seal) = encode_batch(uuid, BatchKind::Seal, segment, previous.end(), sequence + 1, crc, empty);
                header.prev_crc == seal
            }
            _ => false,
        }
    }

    fn add_batch(&mut self, header: &BatchHeader, segment_bytes: &Bytes) -> Result<(), RecordError> {
        self.previous = Some(*header);
        self.is_torn = false;
        let start = header.offset as usize + BATCH_HEADER_BYTES;
        let body = segment_bytes.slice(start..start + header.body_len as usize);
        if header.kind == BatchKind::Base {
            let base = record::decode_base(&body)?;
            if let Some(committed) = base.committed {
                self.commit(committed);
            }
            self.end_at(base.last);
            self.purged = base.purged;
            return Ok(());
        }
        let mut at = 0;
        while let Some((record, next)) = record::decode_at(&body, at)? {
            let crc = record::checksum(&body[at..next]);
            let offset = (start + at) as u64;
            self.add_record(record, RecordLocation { segment: header.segment, offset, len: (next - at) as u32, crc });
            at = next;
        }
        Ok(())
    }

    fn add_record(&mut self, record: Record, location: RecordLocation) {
        match record {
            Record::Entry(Entry { log_id, .. }) => {
                if self.is_end_lost {
                    // Only within a term is the entry before this one certain to be its predecessor.
                    let before = log_id.index.checked_sub(1).map(|index| LogId::new(log_id.term, index));
                    self.end_at(before);
                }
                self.entries.insert(log_id.index, (log_id, location));
                self.last = Some(log_id);
            }
            Record::Truncate(after) => self.end_at(after),
            Record::Committed(id) => self.commit(id),
            Record::Purge(id) => {
                self.commit(id);
                self.purged = Some(id);
                self.last = self.last.max(Some(id));
            }
            Record::Vote(_) => {}
        }
    }

    /// Records that the log ends with this entry now.
    fn end_at(&mut self, last: Option<LogId>) {
        self.remove_after(last);
        if let Some(last) = last {
            self.confirm(last);
        }
        self.last = last;
        self.is_end_lost = false;
    }

    fn commit(&mut self, id: LogId) {
        self.confirm(id);
        self.committed = self.committed.max(Some(id));
    }

    /// Drops the uncommitted entries, unless they are certain to be in one log with this entry.
    fn confirm(&mut self, id: LogId) {
        // Across a gap, only a common term proves that.
        let is_foreign_end = |(_, (last, _)): (_, &(LogId, _))| last.index < id.index && last.term != id.term;
        if self.contradicts(id) || self.entries.last_key_value().is_some_and(is_foreign_end) {
            self.remove_after(self.committed);
        }
    }

    fn remove_after(&mut self, last: Option<LogId>) {
        self.entries.split_off(&index_after(last));
    }
}

pub(super) fn index_after(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| last.index.saturating_add(1))
}
