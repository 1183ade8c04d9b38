//! The WAL writer: group commit and segment rotation. Pure: it returns [`Flush`]es, and the caller performs them.

use std::collections::{BTreeMap, VecDeque};

use super::format::{
    BATCH_HEADER_BYTES, BLOCK_BYTES, BatchKind, LogIdentity, SEGMENT_BYTES_MAX, encode_batch, encode_segment_header,
    padded_len,
};
use super::mark::LogMark;
use super::record::{self, Base, Record};
use crate::probe;
use crate::tuning::WAL;
use crate::types::LogId;

/// Sizes, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// Preallocated length of a segment, at most [`SEGMENT_BYTES_MAX`]. An oversized batch gets a longer segment.
    pub segment_bytes: u64,
    /// The most bytes in one batch; further records wait for the next one. A single record may be longer.
    pub batch_bytes_max: usize,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { segment_bytes: 16 << 20, batch_bytes_max: 4 << 20 }
    }
}

/// One operation on the log's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteStep {
    /// Create the segment's file (it does not exist), all zeros, reserve `len` bytes, write `header` at 0, sync the
    /// file, sync the directory.
    Create {
        /// The segment number.
        segment: u64,
        /// Bytes to reserve.
        len: u64,
        /// The first block.
        header: Vec<u8>,
    },
    /// Write `bytes` at `offset`.
    Write {
        /// The segment number.
        segment: u64,
        /// In bytes.
        offset: u64,
        /// One padded batch, followed by zeros for later batches if that space has not been written before.
        bytes: Vec<u8>,
    },
    /// Sync the segment's file.
    Sync {
        /// The segment number.
        segment: u64,
    },
    /// Truncate a closed segment to `len` bytes, to free its preallocated space before the next segment needs any.
    /// Optional, since bytes after the end are ignored: skip this step to recycle the whole file.
    Trim {
        /// The segment number.
        segment: u64,
        /// The end of the last batch.
        len: u64,
    },
    /// Remove or recycle the segment's file. If a crash undoes that, recovery removes the file.
    Delete {
        /// The segment number.
        segment: u64,
    },
}

/// The location of an entry's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordLocation {
    /// Segment number.
    pub segment: u64,
    /// Offset of the record, in bytes.
    pub offset: u64,
    /// Length of the record, in bytes.
    pub len: u32,
    /// CRC of the record, to check it when it is read later.
    pub crc: u32,
}

/// The durable part of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogExtent {
    /// The identity of the log.
    pub log: LogIdentity,
    /// The oldest segment that recovery needs.
    pub first_segment: u64,
    /// The segment that is being written.
    pub last_segment: u64,
    /// The end of its last batch.
    pub end: u64,
}

/// One group commit: perform the steps in order. If all succeed, all records up to and including ticket `through` are
/// durable. If one fails, the log must never be written again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Flush {
    /// The I/O to perform, in order.
    pub steps: Vec<WriteStep>,
    /// The last ticket (see [`LogWriter::push`]) that this flush makes durable.
    pub through: u64,
    /// The entries in this flush: ticket, id, location.
    pub placed: Vec<(u64, LogId, RecordLocation)>,
    /// Whether the last batch has a valid successor after this flush.
    pub sealed: bool,
}

/// The state that a recovered log continues from ([`super::recover`]), or the empty log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resume {
    /// Vote, committed, purged, last; `boot_epoch` is that of the last start.
    pub base: Base,
    /// Every segment that is still needed, with the highest entry index in it.
    pub segments: BTreeMap<u64, Option<u64>>,
    /// Leftovers to remove.
    pub delete: Vec<u64>,
    /// Sequence of the last valid batch.
    pub sequence: u64,
    /// The header CRC of that batch.
    pub prev_crc: u32,
    /// That batch's segment, offset and bytes, to be rewritten before anything else; `None` in an empty log.
    pub last_batch: Option<(u64, u64, Vec<u8>)>,
}

/// The pure log writer.
///
/// [`LogWriter::open`] returns the first flush. Then [`push`](Self::push) records as they arrive. Whenever no flush is
/// in flight, perform the result of [`next_batch`](Self::next_batch). After each flush, including the first, call
/// [`on_done`](Self::on_done).
#[derive(Debug)]
pub struct LogWriter {
    log: LogIdentity,
    options: LogOptions,
    /// The records with the tickets `flushed + 1..=pushed`.
    queue: VecDeque<Record>,
    pushed: u64,
    flushed: u64,
    /// The state after the last record that was encoded.
    base: Base,
    /// The segments that exist, each with its highest entry index. The last one is `segment`.
    segments: BTreeMap<u64, Option<u64>>,
    segment: u64,
    segment_len: u64,
    /// Where in the segment the next batch goes.
    offset: u64,
    /// The offset up to which the segment has been written, with batches or zeros.
    zeroed: u64,
    zeroes_ahead: bool,
    /// A moving average of the lengths of batches.
    batch_bytes: u64,
    sequence: u64,
    prev_crc: u32,
    /// The last batch that is not a seal.
    mark: LogMark,
    sealed: bool,
    seal_wanted: bool,
    probe_wanted: bool,
    rotation_wanted: bool,
    in_flight: bool,
}

impl LogWriter {
    /// Opens a log. The flush makes the recovered state durable before the node serves any request: it rewrites the
    /// last valid batch (after `kill -9` that may exist only in the page cache) and starts a new segment, since a
    /// recovered segment is never appended to.
    ///
    /// # Panics
    /// If the boot epochs are exhausted: [`recover`](super::recover) rejects such a log.
    pub fn open(log: LogIdentity, options: LogOptions, resume: Resume) -> (Self, Flush) {
        let last_segment = resume.segments.keys().next_back().copied().unwrap_or(0);
        let mut steps = Vec::new();
        let mut previous_end = 0;
        if let Some((segment, offset, bytes)) = resume.last_batch {
            previous_end = offset + bytes.len() as u64;
            steps.push(WriteStep::Write { segment, offset, bytes });
            steps.push(WriteStep::Sync { segment });
        }
        steps.extend(resume.delete.iter().map(|&segment| WriteStep::Delete { segment }));
        let boot_epoch = resume.base.boot_epoch.checked_add(1).expect("recovery rejects a log that has no epoch left");
        let mut writer = Self {
            log,
            options,
            queue: VecDeque::new(),
            pushed: 0,
            flushed: 0,
            base: Base { boot_epoch, ..resume.base },
            segments: resume.segments,
            segment: last_segment,
            segment_len: 0,
            offset: previous_end,
            zeroed: 0,
            zeroes_ahead: true,
            batch_bytes: 0,
            sequence: resume.sequence,
            prev_crc: resume.prev_crc,
            mark: LogMark::default(),
            sealed: true,
            seal_wanted: false,
            probe_wanted: false,
            rotation_wanted: false,
            in_flight: true,
        };
        writer.rotate(0, &mut steps);
        writer.assert_invariants();
        (writer, Flush { steps, through: 0, placed: Vec::new(), sealed: true })
    }

    /// The boot epoch, which counts the starts of the node.
    pub fn boot_epoch(&self) -> u64 {
        self.base.boot_epoch
    }

    /// Sets [`LogOptions::segment_bytes`] for future segments. Use small ones while the disk is full.
    pub fn set_segment_bytes(&mut self, bytes: u64) {
        self.options.segment_bytes = bytes;
    }

    /// Enables or disables writing zeros ahead of the batches. Disable it on a full disk: on a copy-on-write file
    /// system, overwriting zeros needs new space, while unwritten preallocated space does not.
    pub fn zero_ahead(&mut self, enabled: bool) {
        self.zeroes_ahead = enabled;
    }

    /// Queues a record; returns its ticket. Tickets count up from 1, and the flush whose `through` reaches a ticket
    /// makes its record durable.
    pub fn push(&mut self, record: Record) -> u64 {
        self.queue.push_back(record);
        self.pushed += 1;
        self.pushed
    }

    /// Requests a seal after the last batch, if it has none and nothing else is queued.
    pub fn push_seal(&mut self) {
        self.seal_wanted = true;
    }

    /// Requests a flush even if there is nothing to write, to learn whether the disk works. It changes no content.
    pub fn push_probe(&mut self) {
        self.probe_wanted = true;
    }

    /// The part of the log that is durable once the flush in flight, if any, has succeeded.
    pub fn extent(&self) -> LogExtent {
        LogExtent { log: self.log, first_segment: self.oldest(), last_segment: self.segment, end: self.offset }
    }

    /// The newest mark that holds once the flush in flight, if any, has succeeded.
    pub fn mark(&self) -> LogMark {
        self.mark
    }

    /// Stops writing to a segment. It is deleted, with all older ones, once the log is purged up to the returned index;
    /// `None` if they have no entries. Call it again after a truncation, which can lower that index.
    pub fn abandon(&mut self, segment: u64) -> Option<u64> {
        // Truncated entries are never purged, and would keep their segment until others have taken their indexes.
        let last = self.base.last.map(|id| id.index);
        for highest in self.segments.values_mut() {
            *highest = (*highest).min(last);
        }
        self.rotation_wanted |= segment == self.segment || self.first_needed() > self.oldest();
        self.segments.range(..=segment).filter_map(|(_, highest)| *highest).max()
    }

    /// The next flush; `None` if there is nothing to do, or a flush is in flight.
    pub fn next_batch(&mut self) -> Option<Flush> {
        if self.in_flight {
            return None;
        }
        let mut steps = Vec::new();
        let mut placed = Vec::new();
        let wants_seal = std::mem::take(&mut self.seal_wanted) && !self.sealed;
        let wants_probe = std::mem::take(&mut self.probe_wanted);
        if std::mem::take(&mut self.rotation_wanted) {
            self.rotate(0, &mut steps);
        } else if !self.queue.is_empty() {
            self.write_data(&mut steps, &mut placed);
        } else if wants_seal {
            self.seal(&mut steps);
        } else if wants_probe {
            self.probe(&mut steps);
        } else {
            return None;
        }
        self.assert_invariants();
        self.in_flight = true;
        Some(Flush { steps, through: self.flushed, placed, sealed: self.sealed })
    }

    /// Reports that the last flush succeeded.
    pub fn on_done(&mut self) {
        self.in_flight = false;
    }

    /// What holds between two flushes, whatever the records and the recovered state are.
    fn assert_invariants(&self) {
        assert_eq!(self.flushed + self.queue.len() as u64, self.pushed, "every record is either flushed or queued");
        assert_eq!(self.segments.keys().next_back(), Some(&self.segment), "only the newest segment is written");
        assert!(self.sealed || self.offset + BLOCK_BYTES <= self.segment_len, "a batch leaves space for its seal");
    }

    fn write_data(&mut self, steps: &mut Vec<WriteStep>, placed: &mut Vec<(u64, LogId, RecordLocation)>) {
        let mut buf = Vec::with_capacity(self.expected_batch_len());
        buf.resize(BATCH_HEADER_BYTES, 0);
        let mut entries = Vec::new();
        let mut has_vote = false;
        // If this batch causes a rotation, the new base must not include its records.
        let mut after = self.base.clone();
        while let Some(next) = self.queue.front() {
            let full = buf.len() + record::encoded_len(next) > self.options.batch_bytes_max;
            if full && buf.len() > BATCH_HEADER_BYTES {
                probe!("wal: a batch is full");
                break;
            }
            let start = buf.len();
            record::encode(next, &mut buf);
            if let Record::Entry(entry) = next {
                let len = (buf.len() - start) as u32;
                let crc = record::checksum(&buf[start..]);
                entries.push((self.flushed + 1, entry.log_id, start as u64, len, crc));
            }
            has_vote |= matches!(next, Record::Vote(vote) if !vote.confirms(after.vote));
            apply_record(&mut after, next);
            self.queue.pop_front();
            self.flushed += 1;
        }
        let len = padded_len(buf.len() - BATCH_HEADER_BYTES);
        if self.offset + len + BLOCK_BYTES > self.segment_len {
            self.rotate(len, steps);
        }
        let segment = self.segment;
        let offset = self.offset;
        let highest = entries.iter().map(|(_, id, ..)| id.index).max();
        probe!("wal: a batch and its seal exactly fill a segment", offset + len + BLOCK_BYTES == self.segment_len);
        let known = self.segments.entry(segment).or_default();
        *known = (*known).max(highest);
        placed.extend(entries.into_iter().map(|(ticket, id, start, len, crc)| {
            let location = RecordLocation { segment, offset: offset + start, len, crc };
            (ticket, id, location)
        }));
        self.write_batch(BatchKind::Data, buf, steps);
        self.sealed = false;
        self.base = after;
        if has_vote {
            self.seal(steps);
        }
        if self.base.purged.is_some() && self.first_needed() > self.oldest() {
            self.rotate(0, steps);
        }
    }

    /// About the length of the next batch, so that its buffer need not grow.
    fn expected_batch_len(&self) -> usize {
        let totals = self.queue.iter().scan(0, |total, next| {
            *total += record::encoded_len(next);
            Some(*total)
        });
        padded_len(totals.take_while(|total| *total <= self.options.batch_bytes_max).last().unwrap_or(0)) as usize
    }

    fn oldest(&self) -> u64 {
        self.segments.keys().next().copied().unwrap_or(self.segment)
    }

    /// The oldest segment that holds an entry above the purged one; the current one if there is none.
    fn first_needed(&self) -> u64 {
        let purged = self.base.purged.map(|id| id.index);
        let needed = self.segments.iter().find(|(_, highest)| **highest > purged);
        needed.map_or(self.segment, |(&segment, _)| segment)
    }

    /// Starts the next segment, with space for a batch of `len` bytes, and deletes obsolete segments.
    fn rotate(&mut self, len: u64, steps: &mut Vec<WriteStep>) {
        let previous_segment = self.segment;
        self.base.previous_segment = previous_segment;
        self.base.previous_end = self.offset;
        self.segment += 1;
        self.segments.insert(self.segment, None);
        self.base.first_segment = self.first_needed();
        self.offset = BLOCK_BYTES;
        self.zeroed = 0;
        self.segment_len = self.options.segment_bytes.min(SEGMENT_BYTES_MAX).max(4 * BLOCK_BYTES + len);
        probe!("wal: an oversized batch gets a longer segment", self.segment_len > self.options.segment_bytes);
        if previous_segment > 0 {
            steps.push(WriteStep::Trim { segment: previous_segment, len: self.base.previous_end });
        }
        let header = encode_segment_header(self.log, self.segment);
        steps.push(WriteStep::Create { segment: self.segment, len: self.segment_len, header });
        let mut buf = vec![0; BATCH_HEADER_BYTES];
        record::encode_base(&self.base, &mut buf);
        self.write_batch(BatchKind::Base, buf, steps);
        self.seal(steps);
        let needed = self.segments.split_off(&self.base.first_segment);
        let purged = self.base.purged.map(|id| id.index);
        assert!(self.segments.values().all(|highest| *highest <= purged), "a deleted segment has only purged entries");
        steps.extend(self.segments.keys().map(|&segment| WriteStep::Delete { segment }));
        self.segments = needed;
    }

    fn seal(&mut self, steps: &mut Vec<WriteStep>) {
        self.write_batch(BatchKind::Seal, vec![0; BATCH_HEADER_BYTES], steps);
        self.sealed = true;
    }

    /// Writes zeros over the zeros after the last batch, because the sync of an unchanged file may not reach the
    /// device. On a full disk that write could need space.
    fn probe(&self, steps: &mut Vec<WriteStep>) {
        let segment = self.segment;
        if self.zeroes_ahead && self.offset + BLOCK_BYTES <= self.segment_len {
            steps.push(WriteStep::Write { segment, offset: self.offset, bytes: vec![0; BLOCK_BYTES as usize] });
        }
        steps.push(WriteStep::Sync { segment });
    }

    fn write_batch(&mut self, kind: BatchKind, buf: Vec<u8>, steps: &mut Vec<WriteStep>) {
        self.sequence += 1;
        let segment = self.segment;
        let offset = self.offset;
        let (mut bytes, crc) = encode_batch(self.log.uuid, kind, segment, offset, self.sequence, self.prev_crc, buf);
        self.prev_crc = crc;
        if kind != BatchKind::Seal {
            self.mark = LogMark { uuid: self.log.uuid, sequence: self.sequence, segment, offset };
        }
        self.offset += bytes.len() as u64;
        // A torn write must not reach into a block of an earlier batch.
        assert!(offset.is_multiple_of(BLOCK_BYTES), "a batch starts at a block boundary");
        assert!(self.offset <= self.segment_len, "a batch ends within the preallocated space");
        self.batch_bytes = (7 * self.batch_bytes + bytes.len() as u64) / 8;
        if WAL.zeroed_divisor.record(self.offset > self.zeroed) {
            let are_small = !WAL.zeroed_batch_bytes_max.is_exceeded_by(self.batch_bytes);
            let part = if self.zeroes_ahead && are_small { self.segment_len / WAL.zeroed_divisor.get() } else { 0 };
            let ahead = part.next_multiple_of(BLOCK_BYTES);
            self.zeroed = (self.offset + ahead).min(self.segment_len);
            bytes.resize((self.zeroed - offset) as usize, 0);
        }
        steps.push(WriteStep::Write { segment, offset, bytes });
        steps.push(WriteStep::Sync { segment });
    }
}

/// Applies a record to the state that bases repeat.
pub(super) fn apply_record(base: &mut Base, record: &Record) {
    match record {
        Record::Entry(entry) => base.last = Some(entry.log_id),
        Record::Vote(vote) => base.vote = Some(*vote),
        Record::Committed(id) => base.committed = Some(*id),
        Record::Truncate(after) => base.last = after.or(base.purged),
        Record::Purge(id) => {
            base.purged = Some(*id);
            if base.last.is_none_or(|last| last.index < id.index) {
                base.last = Some(*id);
            }
        }
    }
}
