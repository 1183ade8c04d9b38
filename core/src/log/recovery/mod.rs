//! WAL crash recovery: scan → facts → decision table → plan. Pure.
//!
//! [`scan_segment`] turns the bytes of one file into [`SegmentFacts`]; [`recover`] classifies all segments and replays
//! them. Errors and tests name the cases below. An error has only the letter: "recovery case F".
//!
//! The [`verdict`] for a segment depends on its batches and on its position relative to the newest valid base:
//!
//! | case | position | batches | verdict | cause |
//! |---|---|---|---|---|
//! | A | before `first_segment` | any | delete | the purge was durable, the file's removal was not |
//! | B | inner | valid up to the next `previous_end` | keep | closed properly; later bytes are a tail cut earlier |
//! | C | newest | valid, then zeros | keep | the last flush was complete |
//! | D | newest | valid, then bad, then nothing | cut | a torn flush, which was never acknowledged |
//! | E | after | none valid | delete | an interrupted rotation; the base was never durable |
//! | F1 | inner | anything else | damage | the segment was durable before the next base was written |
//! | F2 | newest | valid, bad, then a higher sequence | damage | a batch is durable before its successor is written |
//! | F3 | after | one valid, readable or not | damage | a write after the base proves that the base was durable |
//!
//! The cases of the directory as a whole:
//!
//! | case | finding | verdict | cause |
//! |---|---|---|---|
//! | G | no valid batch, identity or store | fresh | an interrupted first start; the node never sent anything |
//! | H | no valid base, but one of these three | damage | there was a log |
//! | I | a needed segment is missing | damage | a segment is deleted only after a base without it is durable |
//! | J | the log lacks the store's applied id | reset to that id, keep the vote | a crash after a snapshot install |
//! | K | the log is purged beyond the store | damage | purges stop at the durable state, so the store lost data |
//!
//! *Damage* is corruption. Case I includes a directory with an identity or a store but no segment.
//!
//! Cases C, D, E and J also fit a log that has lost its end. [`Recovered::check_mark`] reports that as case F, or as
//! case I if the marked segment is missing.

mod corruption;
mod replay;
mod scan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use self::corruption::{CorruptionKind, LogCorruption};
pub use self::scan::{Found, FoundBatch, SegmentFacts, Tail, scan_segment};

use self::corruption::corruption;
use self::replay::{Replay, finish};
use super::format::{BLOCK_BYTES, HeaderError, LogIdentity};
use super::mark::LogMark;
use super::writer::{RecordLocation, Resume};
use crate::probe;
use crate::types::LogId;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::recovery::*;

/// Boot epochs, segment numbers and sequences stay below this, so that none wraps around.
pub const COUNTER_MAX: u64 = u64::MAX / 2;

/// Where a segment lies relative to the newest valid base.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// Before the first segment that the newest base needs.
    Before,
    /// Needed, and not the newest.
    Inner,
    /// The segment with the newest valid base.
    Newest,
    /// After that segment.
    After,
}

/// What to do with a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentAction {
    /// Remove the leftover segment.
    Delete,
    /// Replay the segment.
    Keep,
    /// Replay the valid batches. The torn tail after them was never acknowledged.
    Cut,
    /// Report corruption and stop.
    Damage,
}

/// A recovered log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The identity of the log; `None` if there is no log yet.
    pub log: Option<LogIdentity>,
    /// For [`super::LogWriter::open`]. `last_batch` is filled in by the caller from `last_batch_at`.
    pub resume: Resume,
    /// Segment, offset and length of the last valid batch, to be read and written again.
    pub last_batch_at: Option<(u64, u64, u64)>,
    /// The consecutive entries after the purged one: id, location, and whether the entry carries a membership.
    pub entries: Vec<(LogId, RecordLocation, bool)>,
    /// The segment and offset of a truncated torn tail.
    pub cut: Option<(u64, u64)>,
    /// Whether the log was reset to the store's applied id.
    pub reset: bool,
}

impl Recovered {
    /// Checks that the log, as recovered from `segments`, reaches the directory's mark. The mark of another log is a
    /// leftover, and proves nothing.
    ///
    /// # Errors
    /// Where the log ends, if that is below the mark. No file may be changed then.
    pub fn check_mark(
        self,
        segments: &BTreeMap<u64, SegmentFacts>,
        mark: Option<LogMark>,
    ) -> Result<Self, LogCorruption> {
        let is_own = |mark: &LogMark| self.log.is_some_and(|log| log.uuid == mark.uuid);
        let Some(mark) = mark.filter(|mark| is_own(mark) && mark.sequence > self.resume.sequence) else {
            return Ok(self);
        };
        probe!("recovery: the log ends below its mark");
        Err(match segments.get(&mark.segment) {
            Some(facts) => corruption(mark.segment, facts.end(), CorruptionKind::BadBatch),
            None => corruption(mark.segment, 0, CorruptionKind::MissingSegment),
        })
    }
}

/// Recovers the log from the segments of a directory. `log` is the directory's identity, if any; `applied` is the last
/// entry that the store has durably applied.
///
/// # Errors
/// The first [`LogCorruption`] in log order. No file may be changed then.
pub fn recover(
    segments: &BTreeMap<u64, SegmentFacts>,
    log: Option<LogIdentity>,
    applied: Option<LogId>,
) -> Result<Recovered, LogCorruption> {
    for facts in segments.values() {
        let kind = match &facts.header {
            Err(HeaderError::UnknownVersion(version)) => CorruptionKind::UnknownVersion(*version),
            Ok(own) if log.is_some_and(|log| log != *own) => CorruptionKind::OtherLog,
            _ => continue,
        };
        return Err(corruption(facts.segment, 0, kind));
    }
    let newest = segments.values().rev().find_map(|f| f.base.as_ref().map(|base| (f.segment, base)));
    let Some((newest, newest_base)) = newest else { return without_base(segments, log, applied) };
    // Case F3. If the corrupt base was durable, segments that the previous base needs may have been deleted.
    let superseded = segments.range(newest.saturating_add(1)..).find(|(_, facts)| facts.any_valid_batch());
    if let Some((_, facts)) = superseded {
        check_readable(facts, Position::Newest)?;
        return Err(corruption(facts.segment, facts.end(), CorruptionKind::BadBatch));
    }
    // Check case I first: otherwise the segment before the missing one would seem to end at the wrong offset.
    if let Some(missing) = (newest_base.first_segment..newest).find(|number| !segments.contains_key(number)) {
        return Err(corruption(missing, 0, CorruptionKind::MissingSegment));
    }
    let mut delete = Vec::new();
    let mut cut = None;
    for facts in segments.values() {
        let position = match facts.segment {
            s if s > newest => Position::After,
            s if s == newest => Position::Newest,
            s if s >= newest_base.first_segment => Position::Inner,
            _ => Position::Before,
        };
        let reaches_end = successor_end(segments, facts).is_some();
        match verdict(position, reaches_end, facts.tail, facts.any_valid_batch()) {
            SegmentAction::Delete => {
                probe!("recovery: the removal of a purged segment was lost", position == Position::Before);
                probe!("recovery: a rotation was interrupted", position == Position::After);
                delete.push(facts.segment);
            }
            SegmentAction::Keep => check_readable(facts, position)?,
            SegmentAction::Cut => {
                probe!("recovery: a torn tail is cut");
                check_readable(facts, position)?;
                cut = Some((facts.segment, facts.end()));
            }
            SegmentAction::Damage => return Err(bad_batch(segments, facts, position)),
        }
    }
    let mut replay = Replay::default();
    for facts in segments.range(newest_base.first_segment..=newest).map(|(_, facts)| facts) {
        let end = if facts.segment == newest { facts.end() } else { successor_end(segments, facts).unwrap_or(0) };
        replay.segment(facts, end, facts.segment == newest_base.first_segment)?;
    }
    finish(replay, segments, newest, delete, cut, applied)
}

/// The decision table of the module. `reaches_end` only matters for inner segments: a valid batch ends exactly where
/// the successor's base says this segment ended.
pub fn verdict(position: Position, reaches_end: bool, tail: Tail, any_valid_batch: bool) -> SegmentAction {
    let (_, verdict) = case(position, reaches_end, tail, any_valid_batch);
    verdict
}

/// The label of a segment's case, and its verdict. The compiler checks that every combination has a row.
#[rustfmt::skip]
fn case(position: Position, reaches_end: bool, tail: Tail, any_valid_batch: bool) -> (&'static str, SegmentAction) {
    match (position, reaches_end, tail, any_valid_batch) {
        (Position::Before, _,     _,               _)     => ("A",  SegmentAction::Delete),
        (Position::Inner,  true,  _,               _)     => ("B",  SegmentAction::Keep),
        (Position::Newest, _,     Tail::Clean,     _)     => ("C",  SegmentAction::Keep),
        (Position::Newest, _,     Tail::Torn,      _)     => ("D",  SegmentAction::Cut),
        (Position::After,  _,     _,               false) => ("E",  SegmentAction::Delete),
        (Position::Inner,  false, _,               _)     => ("F1", SegmentAction::Damage),
        (Position::Newest, _,     Tail::Overtaken, _)     => ("F2", SegmentAction::Damage),
        (Position::After,  _,     _,               true)  => ("F3", SegmentAction::Damage),
    }
}

/// No segment has a valid base: cases G, H and I.
fn without_base(
    segments: &BTreeMap<u64, SegmentFacts>,
    log: Option<LogIdentity>,
    applied: Option<LogId>,
) -> Result<Recovered, LogCorruption> {
    let in_use = log.is_some() || applied.is_some() || segments.values().any(SegmentFacts::any_valid_batch);
    if in_use {
        // A crash can leave the newest segment without a base, but not also the one before it.
        let mut numbers = segments.values().rev().map(|facts| (facts.segment, facts.any_valid_batch()));
        let segment = match (numbers.next(), numbers.next()) {
            (Some((_, false)), Some((before, _))) => Some(before),
            (newest, _) => newest.map(|(newest, _)| newest),
        };
        return Err(match segment {
            Some(segment) => corruption(segment, BLOCK_BYTES, CorruptionKind::NoBase),
            None => corruption(1, 0, CorruptionKind::MissingSegment),
        });
    }
    let resume = Resume { delete: segments.keys().copied().collect(), ..Resume::default() };
    Ok(Recovered { log: None, resume, last_batch_at: None, entries: Vec::new(), cut: None, reset: false })
}

/// Locates the corruption of an unusable segment. If an inner segment looks intact, the corrupt batch is the next
/// segment's base, which records where the inner one ends.
fn bad_batch(segments: &BTreeMap<u64, SegmentFacts>, facts: &SegmentFacts, position: Position) -> LogCorruption {
    let next = facts.segment.checked_add(1).and_then(|next| segments.get(&next));
    match next.filter(|next| next.base.is_none() && position == Position::Inner && facts.tail != Tail::Overtaken) {
        Some(next) => corruption(next.segment, BLOCK_BYTES, CorruptionKind::BadBatch),
        None => corruption(facts.segment, facts.end(), CorruptionKind::BadBatch),
    }
}

/// Where `facts` ends according to its successor's base, if a valid batch ends exactly there and the chain continues.
fn successor_end(segments: &BTreeMap<u64, SegmentFacts>, facts: &SegmentFacts) -> Option<u64> {
    let successor = segments.get(&facts.segment.checked_add(1)?)?;
    let base = successor.base.as_ref()?;
    let first = successor.batches.first()?.header;
    let last = facts.batches.iter().find(|b| b.header.end() == base.previous_end)?.header;
    let chained = base.previous_segment == facts.segment
        && Some(first.sequence) == last.sequence.checked_add(1)
        && first.prev_crc == last.crc;
    chained.then_some(base.previous_end)
}

fn check_readable(facts: &SegmentFacts, position: Position) -> Result<(), LogCorruption> {
    if facts.header.is_err() {
        return Err(corruption(facts.segment, 0, CorruptionKind::BadHeader));
    }
    match &facts.unreadable {
        // Bytes after the end of an inner segment are ignored, whatever they are.
        Some((offset, why)) if position == Position::Newest => {
            Err(corruption(facts.segment, *offset, CorruptionKind::Unreadable(why.clone())))
        }
        _ => Ok(()),
    }
}
