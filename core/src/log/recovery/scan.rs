//! Scans one segment file into facts. The parent module makes the decisions.

use bytes::Bytes;

use crate::log::format::{
    BATCH_HEADER_BYTES, BLOCK_BYTES, BatchHeader, BatchKind, HeaderError, LogIdentity, batch_body, decode_batch_header,
    decode_segment_header,
};
use crate::log::record::{self, Base, Record};
use crate::log::writer::RecordLocation;
use crate::types::{LogId, Payload};

/// A scanned record. Entries are without their payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// An entry: its id, its location, and whether it carries a membership.
    Entry(LogId, RecordLocation, bool),
    /// Any other record.
    Other(Record),
}

/// One valid batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundBatch {
    /// The batch's header.
    pub header: BatchHeader,
    /// The batch's records; none in a base or a seal.
    pub records: Vec<Found>,
}

/// What comes after the last valid batch of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// Zeros, or the end of the file.
    Clean,
    /// Invalid bytes, with no valid batch after them.
    Torn,
    /// Invalid bytes followed by a valid batch header with a higher sequence, or a file truncated inside a valid batch.
    Overtaken,
}

/// What one segment file holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentFacts {
    /// The segment number, from the file's name.
    pub segment: u64,
    /// The identity of the log, from the segment header.
    pub header: Result<LogIdentity, HeaderError>,
    /// The base, if the first batch is a valid one.
    pub base: Option<Base>,
    /// The chain of valid batches from the start, base included.
    pub batches: Vec<FoundBatch>,
    /// What follows the valid batches.
    pub tail: Tail,
    /// The offset of a batch with a valid checksum that a newer version wrote, and why it cannot be decoded.
    pub unreadable: Option<(u64, String)>,
}

impl SegmentFacts {
    /// Where the valid chain ends, in bytes.
    pub fn end(&self) -> u64 {
        self.batches.last().map_or(BLOCK_BYTES, |b| b.header.end())
    }

    pub(super) fn any_valid_batch(&self) -> bool {
        !self.batches.is_empty() || self.tail == Tail::Overtaken || self.unreadable.is_some()
    }
}

/// Scans one segment file. `log` is the expected identity, if known; otherwise the header's identity is used.
pub fn scan_segment(segment: u64, bytes: &Bytes, log: Option<LogIdentity>) -> SegmentFacts {
    let header = match decode_segment_header(bytes) {
        Ok((log, number)) if number == segment => Ok(log),
        Ok(_) => Err(HeaderError::Invalid),
        Err(e) => Err(e),
    };
    let mut facts =
        SegmentFacts { segment, header, base: None, batches: Vec::new(), tail: Tail::Clean, unreadable: None };
    let Some(uuid) = log.or(facts.header.clone().ok()).map(|log| log.uuid) else {
        return facts;
    };
    let mut offset = BLOCK_BYTES;
    let mut previous: Option<BatchHeader> = None;
    while let Some(block) = usize::try_from(offset).ok().and_then(|at| bytes.get(at..)).filter(|b| !b.is_empty()) {
        let found = match decode_batch_header(uuid, segment, offset, block) {
            // A newer batch must not be truncated as a torn tail.
            Err(error @ HeaderError::UnknownVersion(_)) => {
                facts.unreadable = Some((offset, error.to_string()));
                return facts;
            }
            found => found.ok(),
        };
        let found = found
            .filter(|header| match previous {
                None => header.kind == BatchKind::Base,
                Some(p) => {
                    header.kind != BatchKind::Base
                        && Some(header.sequence) == p.sequence.checked_add(1)
                        && header.prev_crc == p.crc
                }
            })
            .filter(|header| batch_body(header, bytes).is_some());
        let Some(header) = found else { break };
        // Space is preallocated, so only file truncation, never a crash, leaves a batch without its padding.
        if header.end() > bytes.len() as u64 {
            facts.tail = Tail::Overtaken;
            return facts;
        }
        match read_batch(&header, bytes) {
            Ok((base, records)) => {
                facts.base = facts.base.or(base);
                facts.batches.push(FoundBatch { header, records });
            }
            Err(error) => {
                let what = format!("this binary cannot decode an intact batch ({error})");
                facts.unreadable =
                    Some((offset, format!("written by a newer version: {what}; start the newer binary")));
                return facts;
            }
        }
        offset = header.end();
        previous = Some(header);
    }
    facts.tail = tail(uuid, segment, offset, previous.map(|p| p.sequence), bytes);
    facts
}

const ZEROS: [u8; BLOCK_BYTES as usize] = [0; BLOCK_BYTES as usize];

fn tail(uuid: u128, segment: u64, from: u64, last_sequence: Option<u64>, bytes: &Bytes) -> Tail {
    let rest = usize::try_from(from).ok().and_then(|at| bytes.get(at..)).unwrap_or(&[]);
    // A preallocated segment is mostly zeros, and comparing whole blocks is many times faster.
    if rest.chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()]) {
        return Tail::Clean;
    }
    // The bad batch itself may have a valid header: it has the sequence after the last valid one.
    let floor = last_sequence.map(|s| s.saturating_add(1));
    let overtaken = rest.chunks(BLOCK_BYTES as usize).enumerate().any(|(block, chunk)| {
        let offset = from + block as u64 * BLOCK_BYTES;
        match decode_batch_header(uuid, segment, offset, chunk) {
            Ok(header) => floor.is_none_or(|floor| header.sequence > floor) && (floor.is_some() || block > 0),
            Err(HeaderError::UnknownVersion(_)) => true,
            Err(HeaderError::Invalid) => false,
        }
    });
    if overtaken { Tail::Overtaken } else { Tail::Torn }
}

fn read_batch(header: &BatchHeader, bytes: &Bytes) -> Result<(Option<Base>, Vec<Found>), record::RecordError> {
    let start = header.offset as usize + BATCH_HEADER_BYTES;
    let body = bytes.slice(start..start + header.body_len as usize);
    match header.kind {
        BatchKind::Base => match record::decode_base(&body)? {
            Base { first_segment, .. } if first_segment > header.segment => {
                Err(record::RecordError(format!("it needs segment {first_segment}, which is after its own")))
            }
            base => Ok((Some(base), Vec::new())),
        },
        BatchKind::Seal => Ok((None, Vec::new())),
        BatchKind::Data => {
            let mut at = 0;
            let mut records = Vec::new();
            while let Some((record, next)) = record::decode_at(&body, at)? {
                records.push(match record {
                    Record::Entry(entry) => {
                        let offset = (start + at) as u64;
                        let crc = record::checksum(&body[at..next]);
                        let location = RecordLocation { segment: header.segment, offset, len: (next - at) as u32, crc };
                        Found::Entry(entry.log_id, location, matches!(entry.payload, Payload::Membership(_)))
                    }
                    other => Found::Other(other),
                });
                at = next;
            }
            Ok((None, records))
        }
    }
}
