//! A log directory as a crash leaves it: what is durable, and what was written since the last sync.

use std::collections::BTreeMap;

use quorate_core::LogId;
use quorate_core::log::format::LogIdentity;
use quorate_core::log::record::checksum;
use quorate_core::log::recovery::{SegmentFacts, scan_segment};
use quorate_core::log::writer::WriteStep;
use quorate_core::log::{Flush, LogCorruption, Recovered, recover};

const SECTOR_BYTES: usize = 512;

/// Segment files by number: what a read sees, and what survives a power loss.
#[derive(Clone, Debug, Default)]
pub struct LogDisk {
    pub files: BTreeMap<u64, Vec<u8>>,
    durable: BTreeMap<u64, Vec<u8>>,
    unsynced: Vec<(u64, u64, Vec<u8>)>,
}

impl LogDisk {
    /// Performs one whole step.
    pub fn perform(&mut self, step: &WriteStep) {
        match step {
            WriteStep::Create { segment, len, header } => {
                let mut file = header.clone();
                file.resize(usize::try_from(*len).expect("segments are small"), 0);
                self.durable.insert(*segment, file.clone());
                assert!(self.files.insert(*segment, file).is_none(), "segment {segment} exists");
            }
            WriteStep::Write { segment, offset, bytes } => {
                write(&mut self.files, *segment, *offset, bytes);
                self.unsynced.push((*segment, *offset, bytes.clone()));
            }
            WriteStep::Sync { segment } => {
                let synced = self.unsynced.extract_if(.., |(written, ..)| written == segment);
                for (segment, offset, bytes) in synced {
                    write(&mut self.durable, segment, offset, &bytes);
                }
            }
            WriteStep::Trim { segment, len } => {
                let len = usize::try_from(*len).expect("segments are small");
                // Nothing depends on whether a trim is durable; here it is durable at once.
                self.files.get_mut(segment).expect("a closed segment exists").truncate(len);
                self.durable.get_mut(segment).expect("a closed segment exists").truncate(len);
            }
            WriteStep::Delete { segment } => {
                self.unsynced.retain(|(written, ..)| written != segment);
                self.durable.remove(segment);
                self.files.remove(segment);
            }
        }
    }

    /// Performs a whole flush.
    pub fn flush(&mut self, flush: &Flush) {
        for step in &flush.steps {
            self.perform(step);
        }
    }

    /// Performs the first `steps` steps of a flush and begins the next one; then the process is killed.
    pub fn kill_in(&mut self, flush: &Flush, steps: usize, mut coin: impl FnMut() -> bool) {
        let (done, rest) = flush.steps.split_at(steps.min(flush.steps.len()));
        for step in done {
            self.perform(step);
        }
        match rest.first() {
            Some(WriteStep::Create { segment, len, header }) if coin() => {
                // A segment that was being created may have any length and any part of its header.
                let mut file = if coin() { header.clone() } else { Vec::new() };
                if coin() {
                    file.truncate(SECTOR_BYTES / 8);
                }
                if coin() {
                    file.resize(usize::try_from(*len).expect("segments are small"), 0);
                }
                self.durable.insert(*segment, file.clone());
                self.files.insert(*segment, file);
            }
            Some(step @ WriteStep::Write { .. }) => self.perform(step),
            _ => {}
        }
    }

    /// The power fails. For every sector that was not synced, `keep` decides whether it has reached the disk.
    pub fn lose_power(&mut self, mut keep: impl FnMut() -> bool) {
        for (segment, offset, bytes) in std::mem::take(&mut self.unsynced) {
            for (offset, sector) in (offset..).step_by(SECTOR_BYTES).zip(bytes.chunks(SECTOR_BYTES)) {
                if keep() {
                    write(&mut self.durable, segment, offset, sector);
                }
            }
        }
        self.files = self.durable.clone();
    }

    /// Recovers the log. Checks that every location in the result is within its file, so that a reader never allocates
    /// more than the file's size.
    pub fn recover(&self, log: Option<LogIdentity>, applied: Option<LogId>) -> Result<Recovered, LogCorruption> {
        let facts: BTreeMap<u64, SegmentFacts> =
            self.files.iter().map(|(&n, bytes)| (n, scan_segment(n, &bytes.clone().into(), log))).collect();
        let mut recovered = recover(&facts, log, applied)?;
        if let Some((segment, offset, len)) = recovered.last_batch_at {
            let bytes = self.read(segment, offset, len).expect("the last batch is in its file");
            recovered.resume.last_batch = Some((segment, offset, bytes.to_vec()));
        }
        for (id, location, _) in &recovered.entries {
            let record =
                self.read(location.segment, location.offset, location.len.into()).expect("an entry is in its file");
            assert_eq!(checksum(record), location.crc, "entry {id}");
        }
        Ok(recovered)
    }

    /// `len` bytes of a segment; `None` if the file does not have them.
    pub fn read(&self, segment: u64, offset: u64, len: u64) -> Option<&[u8]> {
        let start = usize::try_from(offset).ok()?;
        self.files.get(&segment)?.get(start..start.checked_add(usize::try_from(len).ok()?)?)
    }
}

fn write(files: &mut BTreeMap<u64, Vec<u8>>, segment: u64, offset: u64, bytes: &[u8]) {
    let file = files.entry(segment).or_default();
    let start = usize::try_from(offset).expect("segments are small");
    let end = start + bytes.len();
    file.resize(file.len().max(end), 0);
    file[start..end].copy_from_slice(bytes);
}
