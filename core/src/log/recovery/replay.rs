//! WAL replay: rebuilds the log from the remaining segments, and reconciles it with the store.

use std::collections::BTreeMap;

use super::corruption::{CorruptionKind, LogCorruption, corruption};
use super::scan::{Found, SegmentFacts};
use super::{COUNTER_MAX, Recovered};
use crate::log::format::{BLOCK_BYTES, BatchHeader};
use crate::log::record::{Base, Record};
use crate::log::writer::{RecordLocation, Resume, apply_record};
use crate::probe;
use crate::types::LogId;

/// The log as of the records so far.
#[derive(Default)]
pub(super) struct Replay {
    state: Base,
    entries: Vec<(LogId, RecordLocation, bool)>,
    segments: BTreeMap<u64, Option<u64>>,
    last: Option<BatchHeader>,
}

impl Replay {
    pub(super) fn segment(&mut self, facts: &SegmentFacts, end: u64, first: bool) -> Result<(), LogCorruption> {
        let Some(base) = &facts.base else {
            return Err(corruption(facts.segment, BLOCK_BYTES, CorruptionKind::BadBatch));
        };
        let summary = |b: &Base| (b.vote, b.committed, b.purged, b.last);
        // A base that resets the log to a snapshot supersedes all earlier segments.
        if first || base.first_segment == facts.segment {
            self.entries.clear();
            self.segments.clear();
        } else if summary(base) != summary(&self.state) {
            return Err(corruption(facts.segment, BLOCK_BYTES, CorruptionKind::BaseDisagrees));
        }
        self.state = base.clone();
        self.segments.insert(facts.segment, None);
        for batch in facts.batches.iter().take_while(|b| b.header.end() <= end) {
            self.last = Some(batch.header);
            for record in &batch.records {
                self.record(facts.segment, batch.header.offset, record)?;
            }
        }
        Ok(())
    }

    fn record(&mut self, segment: u64, offset: u64, found: &Found) -> Result<(), LogCorruption> {
        match found {
            Found::Entry(id, location, membership) => {
                let gap = self.state.last.is_some_and(|last| last.index.checked_add(1) != Some(id.index))
                    || (self.state.last.is_none() && id.index != 0);
                if gap {
                    return Err(corruption(segment, offset, CorruptionKind::EntryGap(*id)));
                }
                self.entries.push((*id, *location, *membership));
                self.state.last = Some(*id);
                if let Some(highest) = self.segments.get_mut(&segment) {
                    *highest = (*highest).max(Some(id.index));
                }
            }
            Found::Other(record) => {
                match record {
                    Record::Truncate(after) => {
                        let keep = after.map(|id| id.index);
                        let keep = self.entries.partition_point(|(id, ..)| Some(id.index) <= keep);
                        probe!("recovery: a truncation is replayed", keep < self.entries.len());
                        self.entries.truncate(keep);
                    }
                    Record::Purge(up_to) => {
                        let gone = self.entries.partition_point(|(id, ..)| id.index <= up_to.index);
                        self.entries.drain(..gone);
                    }
                    _ => {}
                }
                apply_record(&mut self.state, record);
            }
        }
        Ok(())
    }
}

/// Compares the log with the store: cases J and K.
pub(super) fn finish(
    mut replay: Replay,
    segments: &BTreeMap<u64, SegmentFacts>,
    newest: u64,
    delete: Vec<u64>,
    cut: Option<(u64, u64)>,
    applied: Option<LogId>,
) -> Result<Recovered, LogCorruption> {
    // Purged entries may remain in a segment that later entries still need.
    let purged = replay.state.purged;
    replay.entries.retain(|(id, ..)| Some(id.index) > purged.map(|p| p.index));
    if let Some(purged) = purged
        && applied.is_none_or(|a| a.index < purged.index)
    {
        return Err(corruption(newest, BLOCK_BYTES, CorruptionKind::StoreBehindPurge { purged, applied }));
    }
    let mut reset = false;
    if let Some(applied) = applied {
        let agrees = replay.entries.iter().any(|(id, ..)| *id == applied) || purged == Some(applied);
        if !agrees {
            probe!("recovery: the log is reset to an installed snapshot");
            reset = true;
            replay.entries.clear();
            for highest in replay.segments.values_mut() {
                *highest = None;
            }
            replay.state.purged = Some(applied);
            replay.state.last = Some(applied);
        }
    }
    let last = replay.last.ok_or_else(|| corruption(newest, BLOCK_BYTES, CorruptionKind::NoBase))?;
    if replay.state.boot_epoch.max(newest).max(last.sequence) >= COUNTER_MAX {
        return Err(corruption(newest, BLOCK_BYTES, CorruptionKind::CounterTooHigh));
    }
    let log = segments.get(&newest).and_then(|f| f.header.clone().ok());
    Ok(Recovered {
        log,
        resume: Resume {
            base: replay.state,
            segments: replay.segments,
            delete,
            sequence: last.sequence,
            prev_crc: last.crc,
            last_batch: None,
        },
        last_batch_at: Some((last.segment, last.offset, last.end() - last.offset)),
        entries: replay.entries,
        cut,
        reset,
    })
}
