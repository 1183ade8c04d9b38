//! Reads log entries from the cache, or else from their segment.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::{OptionalSend, RaftLogReader};
use openraft_rt::AsyncRuntime;
use quorate_core::disk::{Disk, File, OpenMode};
use quorate_core::log::format::{segment_name, spare_name};
use quorate_core::log::record::{self, Record};
use quorate_core::log::writer::RecordLocation;
use quorate_core::{Entry, LogId, probe};

use super::worker::SegmentPin;
use super::{LogStore, LogStoreInner, LogStoreState, entry_bytes};
use crate::disk::reread::read_checked;
use crate::platform::{DynDisk, Runtime};
use crate::raft::types::{Types, entry_from, entry_to, raft, vote_to};
use crate::sync::lock;

/// The errno values for too many open files, per process and per system.
const EMFILE: i32 = 24;
const ENFILE: i32 = 23;
/// How often opening is retried after those errors: ten seconds in total.
const OPEN_RETRIES_MAX: u32 = 100;
const OPEN_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A log reader. It sees every entry as soon as it is appended, durable or not.
pub struct LogReader {
    pub(super) shared: Arc<LogStoreInner>,
}

/// An entry to read from disk: its id and location.
type UncachedEntry = (LogId, RecordLocation, SegmentPin);

impl LogReader {
    /// Reads `[start, end)`: at least one entry, and at most about `bytes_max` bytes of commands.
    async fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<raft::Entry>> {
        // An unreadable log accepts no more writes.
        self.read_reporting(start, end, bytes_max, |state, error| state.failed.set(error.into())).await
    }

    /// As [`read`](Self::read). Calls `unreadable` for an error of the disk.
    async fn read_reporting(
        &self,
        start: u64,
        end: u64,
        bytes_max: usize,
        unreadable: fn(&LogStoreState, &io::Error),
    ) -> io::Result<Vec<raft::Entry>> {
        let mut retries = 0;
        loop {
            let (mut found, uncached) = self.find(start, end, bytes_max)?;
            let Some(first) = uncached.first().map(|(id, ..)| id.index) else { return Ok(found) };
            let Some((jobs, dir)) = self.shared.on_disk.clone() else {
                return Err(io::Error::other("an in-memory log has no entries on disk"));
            };
            let read = jobs.run(move |disk| read_entries(disk, &dir, &uncached)).await.map_err(io::Error::other)?;
            let error = match read {
                // Only the oldest entries are evicted, so those from disk precede the cached ones.
                Ok(mut entries) => {
                    probe!("log: a read spans evicted and cached entries", !found.is_empty());
                    entries.append(&mut found);
                    return Ok(entries);
                }
                Err(error) => error,
            };
            if error.kind() == io::ErrorKind::ResourceBusy && retries < OPEN_RETRIES_MAX {
                retries += 1;
                Runtime::sleep(OPEN_RETRY_DELAY).await;
                continue;
            }
            let state = lock(&self.shared.state);
            let is_purged = state.purged.is_some_and(|purged| purged.index >= first);
            // A segment that was purged before it was opened is treated as a read after the purge.
            if error.kind() != io::ErrorKind::NotFound || !is_purged {
                unreadable(&state, &error);
                return Err(error);
            }
        }
    }

    /// Returns the cached entries, and the locations of the uncached ones before them.
    fn find(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<(Vec<raft::Entry>, Vec<UncachedEntry>)> {
        let mut found = Vec::new();
        let mut uncached = Vec::new();
        let state = lock(&self.shared.state);
        let first = state.first_index();
        let from = usize::try_from(start.max(first) - first).map_err(io::Error::other)?;
        let mut bytes = 0;
        for (at, slot) in state.slots.iter().enumerate().skip(from).take_while(|(_, slot)| slot.id.index < end) {
            if bytes > bytes_max {
                probe!("log: a read ends at its size limit");
                break;
            }
            match (at.checked_sub(state.evicted()).map(|at| &state.cache[at]), slot.location) {
                (Some(entry), _) => {
                    bytes += entry_bytes(entry);
                    found.push(entry.clone());
                }
                (None, Some(location)) => {
                    let pin = state.segments.get(&location.segment).cloned();
                    let pin = pin.ok_or_else(|| io::Error::other("a required segment is missing"))?;
                    bytes += location.len as usize;
                    uncached.push((slot.id, location, pin));
                }
                (None, None) => return Err(io::Error::other("an entry is neither cached nor on disk")),
            }
        }
        Ok((found, uncached))
    }
}

impl LogStore {
    /// Reads applied entries from `first` up to `last`: at least one, and at most about `bytes_max` bytes. Consensus
    /// does not need them, so an error does not fail the log.
    pub(crate) async fn read_for_archive(&self, first: u64, last: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let reader = LogReader { shared: self.shared.clone() };
        let entries = reader.read_reporting(first, last + 1, bytes_max, |_, _| {}).await?;
        if entries.first().is_none_or(|entry| entry.log_id.index != first) {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("entry {first} has been purged")));
        }
        Ok(entries.iter().map(entry_from).collect())
    }
}

/// Opens one segment at a time.
fn read_entries(disk: &DynDisk, dir: &Path, uncached: &[UncachedEntry]) -> io::Result<Vec<raft::Entry>> {
    let mut entries = Vec::with_capacity(uncached.len());
    for group in uncached.chunk_by(|(_, a, _), (_, b, _)| a.segment == b.segment) {
        let segment = group[0].1.segment;
        let file = match disk.open(&dir.join(segment_name(segment)), OpenMode::Read) {
            // The segment was purged during this read and is now a spare: see `SegmentFiles`.
            Err(e) if e.kind() == io::ErrorKind::NotFound => disk.open(&dir.join(spare_name(segment)), OpenMode::Read),
            opened => opened,
        };
        let file = file.map_err(|e| {
            // Running out of file descriptors is not a failure of the log.
            let kind = if lacks_descriptors(&e) { io::ErrorKind::ResourceBusy } else { e.kind() };
            io::Error::new(kind, format!("{}: {e}", segment_name(segment)))
        })?;
        for (id, location, _) in group {
            entries.push(read_entry(&file, *id, *location)?);
        }
    }
    Ok(entries)
}

pub(super) fn lacks_descriptors(error: &io::Error) -> bool {
    [Some(EMFILE), Some(ENFILE)].contains(&error.raw_os_error())
}

fn read_entry(file: &impl File, id: LogId, location: RecordLocation) -> io::Result<raft::Entry> {
    let failed = |e: io::Error| {
        io::Error::new(e.kind(), format!("{} at offset {}: {e}", segment_name(location.segment), location.offset))
    };
    let invalid = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
    let corrupt = |what| failed(invalid(what));
    let mut buf = vec![0; location.len as usize];
    let check = |bytes: &[u8]| {
        if bytes.len() == location.len as usize && record::checksum(bytes) == location.crc {
            Ok(())
        } else {
            Err(invalid(format!("entry {id} is not what was written")))
        }
    };
    read_checked(file, location.offset, &mut buf, check).map_err(failed)?;
    match record::decode_one(&Bytes::from(buf)) {
        Ok(Record::Entry(entry)) if entry.log_id == id => entry_to(entry).map_err(invalid),
        Ok(_) => Err(corrupt(format!("entry {id} is not where it was written"))),
        Err(e) => Err(corrupt(format!("entry {id} is unreadable: {e}"))),
    }
}

impl RaftLogReader<Types> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<raft::Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(start, end, usize::MAX).await
    }

    /// Returns nothing if the first entry was purged: a follower cannot append after a gap.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<raft::Entry>> {
        let mut entries = self.read(start, end, self.shared.config.read_bytes_max).await?;
        if entries.first().is_some_and(|first| first.log_id.index != start) {
            entries.clear();
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<raft::Vote>> {
        Ok(lock(&self.shared.state).vote.as_ref().map(vote_to))
    }
}
