//! Recovery of logs that the real writer has written.

mod cases;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::log::format::{
    BATCH_HEADER_BYTES, BatchKind, batch_body, decode_batch_header, encode_batch, encode_segment_header,
};
use crate::log::record::{self, Base, Record};
use crate::log::writer::{LogOptions, LogWriter, WriteStep};
use crate::types::{Entry, NodeId, Payload, Vote};

const LOG: LogIdentity = LogIdentity { uuid: 0xfeed, node_id: NodeId(7) };
const SMALL: LogOptions = LogOptions { segment_bytes: 8 * BLOCK_BYTES, batch_bytes_max: 3000 };

/// Segment files with what is on the medium and what was written since the last sync.
#[derive(Clone, Default)]
struct Medium {
    synced: BTreeMap<u64, Vec<u8>>,
    unsynced: Vec<(u64, u64, Vec<u8>)>,
}

impl Medium {
    fn perform(&mut self, step: &WriteStep) {
        match step {
            WriteStep::Create { segment, len, header } => {
                let mut file = vec![0; *len as usize];
                file[..header.len()].copy_from_slice(header);
                assert!(self.synced.insert(*segment, file).is_none(), "segment {segment} exists");
            }
            WriteStep::Write { segment, offset, bytes } => {
                self.unsynced.push((*segment, *offset, bytes.clone()));
            }
            WriteStep::Sync { .. } => {
                let writes = std::mem::take(&mut self.unsynced);
                writes.iter().for_each(|write| self.apply(write, |_| true));
            }
            WriteStep::Trim { segment, len } => {
                let file = self.synced.get_mut(segment).expect("a closed segment exists");
                assert!(file.len() as u64 >= *len && self.unsynced.is_empty());
                file.truncate(*len as usize);
            }
            WriteStep::Delete { segment } => {
                self.synced.remove(segment);
            }
        }
    }

    fn apply(&mut self, (segment, offset, bytes): &(u64, u64, Vec<u8>), mut keep: impl FnMut(usize) -> bool) {
        let file = self.synced.get_mut(segment).expect("writes go to segments that exist");
        for (sector, chunk) in bytes.chunks(512).enumerate() {
            if keep(sector) {
                let at = *offset as usize + sector * 512;
                file[at..at + chunk.len()].copy_from_slice(chunk);
            }
        }
    }

    /// Loses, sector by sector, what was not synced.
    fn power_loss(&mut self, mut keep: impl FnMut() -> bool) {
        for write in std::mem::take(&mut self.unsynced) {
            self.apply(&write, |_| keep());
        }
    }

    fn recover(&self, known: bool) -> Result<Recovered, Damage> {
        let log = known.then_some(LOG);
        let facts = self.synced.iter().map(|(&n, bytes)| (n, scan_segment(n, &bytes.clone().into(), log)));
        let mut recovered = recover(&facts.collect(), log, None)?;
        recovered.resume.last_batch = recovered.last_batch_at.map(|(segment, offset, len)| {
            (segment, offset, self.synced[&segment][offset as usize..(offset + len) as usize].to_vec())
        });
        Ok(recovered)
    }
}

#[derive(Clone, Debug)]
enum Action {
    Append(u8, u16),
    Vote,
    Truncate(u8),
    Flush,
    Crash { steps: u8, coins: u64, power: bool },
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        4 => (1..6u8, 0..3000u16).prop_map(|(count, len)| Action::Append(count, len)),
        1 => Just(Action::Vote),
        1 => (1..4u8).prop_map(Action::Truncate),
        4 => Just(Action::Flush),
        1 => (0..8u8, any::<u64>(), any::<bool>())
            .prop_map(|(steps, coins, power)| Action::Crash { steps, coins, power }),
    ]
}

/// What the log holds after a number of records, by brute force.
fn model(records: &[Record]) -> (Vec<LogId>, Option<Vote>) {
    let (mut entries, mut vote) = (Vec::<LogId>::new(), None);
    for record in records {
        match record {
            Record::Entry(entry) => entries.push(entry.log_id),
            Record::Truncate(after) => entries.retain(|id| Some(id.index) <= after.map(|a| a.index)),
            Record::Vote(v) => vote = Some(*v),
            _ => {}
        }
    }
    (entries, vote)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    /// After crashes at any point, all that was acknowledged is there, and all that is there was pushed, in order.
    #[test]
    fn acknowledged_records_survive_and_nothing_is_invented(actions in proptest::collection::vec(action(), 1..60)) {
        let mut medium = Medium::default();
        let mut pushed: Vec<Record> = Vec::new();
        let mut durable = 0;
        let open = |medium: &mut Medium, known: bool| {
            let recovered = medium.recover(known).expect("no damage was done");
            let (writer, first) = LogWriter::open(LOG, SMALL, recovered.resume.clone());
            first.steps.iter().for_each(|step| medium.perform(step));
            (writer, recovered)
        };
        let (mut writer, _) = open(&mut medium, false);
        writer.on_done();
        let mut tickets_before = 0;
        for action in actions {
            match action {
                Action::Append(count, len) => for _ in 0..count {
                    let (entries, _) = model(&pushed);
                    let index = entries.last().map_or(0, |id| id.index + 1);
                    let payload = Payload::Command(Bytes::from(vec![7; len as usize]).into());
                    let record = Record::Entry(Entry { log_id: LogId::new(pushed.len() as u64, index), payload });
                    writer.push(record.clone());
                    pushed.push(record);
                },
                Action::Vote => {
                    let vote = Vote { term: pushed.len() as u64, node: NodeId(1), committed: false };
                    writer.push(Record::Vote(vote));
                    pushed.push(Record::Vote(vote));
                }
                Action::Truncate(count) => {
                    let (entries, _) = model(&pushed);
                    let keep = entries.len().saturating_sub(count as usize);
                    let after = keep.checked_sub(1).map(|last| entries[last]);
                    writer.push(Record::Truncate(after));
                    pushed.push(Record::Truncate(after));
                }
                Action::Flush => if let Some(flush) = writer.next_batch() {
                    flush.steps.iter().for_each(|step| medium.perform(step));
                    writer.on_done();
                    durable = tickets_before + flush.through as usize;
                } else {
                    writer.push_seal();
                },
                Action::Crash { steps, coins, power } => {
                    if let Some(flush) = writer.next_batch() {
                        flush.steps.iter().take(steps as usize).for_each(|step| medium.perform(step));
                    }
                    let mut coins = coins;
                    medium.power_loss(|| { coins = coins.rotate_left(1); !power || coins & 1 == 1 });
                    let again = medium.recover(true).expect("no damage was done");
                    let (next, recovered) = open(&mut medium, true);
                    prop_assert_eq!(&again.entries, &recovered.entries);
                    writer = next;
                    writer.on_done();
                    let found: Vec<LogId> = recovered.entries.iter().map(|(id, ..)| *id).collect();
                    let state = (found, recovered.resume.base.vote);
                    let matching = (durable..=pushed.len()).find(|&n| model(&pushed[..n]) == state);
                    prop_assert!(matching.is_some(), "{:?} is no state after ticket {}", state, durable);
                    // The log is now a prefix of what was pushed; the rest is lost and is not pushed again.
                    pushed.truncate(matching.unwrap_or(0));
                    durable = pushed.len();
                    tickets_before = durable;
                    let (last, _) = (recovered.resume.base.last, ());
                    prop_assert_eq!(last, model(&pushed).0.last().copied());
                }
            }
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(files in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..20_000), 0..3)) {
        let facts = (1..).zip(files).map(|(n, bytes)| (n, scan_segment(n, &bytes.into(), Some(LOG)))).collect();
        let _ = recover(&facts, Some(LOG), None);
    }
}

fn history() -> Medium {
    let mut medium = Medium::default();
    let (mut writer, first) = LogWriter::open(LOG, SMALL, Resume::default());
    first.steps.iter().for_each(|step| medium.perform(step));
    writer.on_done();
    for index in 0..20 {
        let payload = Payload::Command(Bytes::from(vec![index as u8; 1000]).into());
        writer.push(Record::Entry(Entry { log_id: LogId::new(1, index), payload }));
        let flush = writer.next_batch().expect("a record is queued");
        flush.steps.iter().for_each(|step| medium.perform(step));
        writer.on_done();
    }
    writer.push_seal();
    let flush = writer.next_batch().expect("a seal is wanted");
    flush.steps.iter().for_each(|step| medium.perform(step));
    medium
}

/// The base before the bad one needs segments that were deleted after it: recovery must not report those as missing.
#[test]
fn a_bad_newest_base_is_named_though_older_segments_are_gone() {
    let mut medium = Medium::default();
    let (mut writer, first) = LogWriter::open(LOG, SMALL, Resume::default());
    first.steps.iter().for_each(|step| medium.perform(step));
    writer.on_done();
    let entries = (0..20).map(|index| {
        let payload = Payload::Command(Bytes::from(vec![7; 1000]).into());
        Record::Entry(Entry { log_id: LogId::new(1, index), payload })
    });
    for record in entries.chain([Record::Purge(LogId::new(1, 15))]) {
        writer.push(record);
        let flush = writer.next_batch().expect("a record is queued");
        flush.steps.iter().for_each(|step| medium.perform(step));
        writer.on_done();
    }
    let recovered = |medium: &Medium| {
        let facts = medium.synced.iter().map(|(&n, bytes)| (n, scan_segment(n, &bytes.clone().into(), Some(LOG))));
        recover(&facts.collect(), Some(LOG), Some(LogId::new(1, 15)))
    };
    assert!(!medium.synced.contains_key(&1) && recovered(&medium).is_ok());
    let mut last = medium.synced.last_entry().expect("segments");
    last.get_mut()[BLOCK_BYTES as usize + 8] ^= 1;
    let newest = *last.key();
    let damage = recovered(&medium).expect_err("the base was durable");
    assert_eq!((damage.segment, damage.offset), (newest, BLOCK_BYTES), "{damage}");
    // Nothing else is left but a segment that was just being created.
    medium.synced.retain(|segment, _| *segment == newest);
    medium.synced.insert(newest + 1, vec![0; 4 * BLOCK_BYTES as usize]);
    let damage = recovered(&medium).expect_err("the base was durable");
    assert_eq!((damage.segment, &damage.kind), (newest, &DamageKind::NoBase), "{damage}");
}

/// Rot in the only base, then a power loss while the next segment was begun.
#[test]
fn without_any_base_the_segment_that_had_one_is_named() {
    let mut medium = history();
    let oldest = *medium.synced.keys().next().expect("segments");
    let next = oldest + 1;
    medium.synced.retain(|number, _| *number <= next);
    medium.synced.get_mut(&oldest).expect("exists")[BLOCK_BYTES as usize + 8] ^= 1;
    // The header of the next segment was synced on its own; its base was torn.
    medium.synced.get_mut(&next).expect("exists")[BLOCK_BYTES as usize..].fill(0);
    let damage = medium.recover(true).expect_err("the base was durable");
    assert_eq!((damage.segment, damage.offset, damage.kind), (oldest, BLOCK_BYTES, DamageKind::NoBase));
}

/// Its checksums are right, but no log writes such a base. So this is no interrupted start of a segment, which could be deleted.
#[test]
fn a_base_that_needs_later_segments_is_damage() {
    let mut medium = history();
    let (&newest, bytes) = medium.synced.last_key_value().expect("segments");
    let facts = scan_segment(newest, &bytes.clone().into(), Some(LOG));
    let last = facts.batches.last().expect("a base").header;
    let next = newest + 1;
    for first_segment in [next + 1, u64::MAX] {
        let base = Base { first_segment, previous_segment: newest, previous_end: last.end(), ..Base::default() };
        let mut body = vec![0; BATCH_HEADER_BYTES];
        record::encode_base(&base, &mut body);
        let (batch, _) = encode_batch(LOG.uuid, BatchKind::Base, next, BLOCK_BYTES, last.sequence + 1, last.crc, body);
        let mut file = encode_segment_header(LOG, next);
        file.resize(BLOCK_BYTES as usize, 0);
        file.extend(batch);
        medium.synced.insert(next, file);
        let damage = medium.recover(true).expect_err("a base that cannot be");
        assert_eq!((damage.segment, damage.offset), (next, BLOCK_BYTES));
        assert!(matches!(damage.kind, DamageKind::Unreadable(_)), "{damage}");
    }
}

/// One flipped bit in any block that a sealed log needs: recovery refuses, or the block is not needed any more.
#[test]
fn damage_to_synced_and_sealed_data_is_never_cut_as_a_torn_tail() {
    let whole = history();
    let expected = whole.recover(true).expect("whole").entries;
    assert_eq!(expected.len(), 20);
    let mut refused = 0;
    for (&segment, bytes) in &whole.synced {
        for at in (0..bytes.len()).step_by(97) {
            let mut rotten = whole.clone();
            rotten.synced.get_mut(&segment).expect("exists")[at] ^= 0x10;
            match rotten.recover(true) {
                Err(damage) => {
                    let named = (damage.segment, damage.offset <= at as u64);
                    assert_eq!(named, (segment, true), "byte {at}: {damage}");
                    refused += 1;
                }
                // Padding, preallocated space and the last seal (which nothing follows) carry no record.
                Ok(recovered) => assert_eq!(recovered.entries, expected, "segment {segment} byte {at}"),
            }
        }
    }
    assert!(refused > 100, "only {refused} flips were seen");
}

/// No crash makes a segment shorter than its last batch, so a file that was cut there has lost durable data.
#[test]
fn a_segment_cut_inside_a_batch_is_damage() {
    let whole = history();
    let (&newest, bytes) = whole.synced.last_key_value().expect("segments");
    let end = scan_segment(newest, &bytes.clone().into(), Some(LOG)).end() as usize;
    // Its last batch is a seal: one block, of which the header takes 64 bytes.
    for len in [end - 1, end - 2000, end - BLOCK_BYTES as usize + BATCH_HEADER_BYTES] {
        let mut cut = whole.clone();
        cut.synced.get_mut(&newest).expect("exists").truncate(len);
        let damage = cut.recover(true).expect_err("durable bytes are gone");
        assert_eq!((damage.segment, damage.offset), (newest, end as u64 - BLOCK_BYTES));
        assert_eq!(damage.kind, DamageKind::BadBatch);
    }
    let mut cut = whole.clone();
    cut.synced.get_mut(&newest).expect("exists").truncate(end);
    assert_eq!(cut.recover(true).expect("only reserved space is gone").entries.len(), 20);
}

/// A newer program may go on in a segment of this one, and its last flush must not be cut as if it were torn.
#[test]
fn a_batch_of_a_newer_format_is_refused_and_not_cut() {
    let mut medium = history();
    let (&newest, bytes) = medium.synced.last_key_value().expect("segments");
    let last = scan_segment(newest, &bytes.clone().into(), Some(LOG)).batches.last().expect("a batch").header;
    let buf = vec![0; BATCH_HEADER_BYTES];
    let (seq, end) = (last.sequence + 1, last.end() as usize);
    let (mut batch, _) = encode_batch(LOG.uuid, BatchKind::Data, newest, last.end(), seq, last.crc, buf);
    batch[4] = 2;
    let crc = crc32c::crc32c(&batch[..60]).to_le_bytes();
    batch[60..64].copy_from_slice(&crc);
    let file = medium.synced.get_mut(&newest).expect("exists");
    file.resize(file.len().max(end + batch.len()), 0);
    file[end..end + batch.len()].copy_from_slice(&batch);
    let damage = medium.recover(true).expect_err("this program cannot read all of the log");
    assert_eq!((damage.segment, damage.offset), (newest, last.end()));
    assert!(damage.kind.is_newer() && damage.to_string().contains("format 2, this one knows 1"), "{damage}");
}

#[test]
fn a_counter_at_its_end_is_refused_and_never_repeated() {
    for (epoch, refused) in [(COUNTER_MAX - 2, false), (COUNTER_MAX - 1, true), (u64::MAX - 1, true)] {
        let mut medium = Medium::default();
        let base = Base { boot_epoch: epoch, ..Base::default() };
        let (writer, first) = LogWriter::open(LOG, SMALL, Resume { base, ..Resume::default() });
        assert_eq!(writer.boot_epoch(), epoch + 1);
        first.steps.iter().for_each(|step| medium.perform(step));
        match medium.recover(true) {
            Ok(recovered) => assert!(!refused && recovered.resume.base.boot_epoch == epoch + 1),
            Err(damage) => assert!(refused && damage.kind == DamageKind::CounterTooHigh, "{damage}"),
        }
    }
}

/// A scan finds each record where the flush said that it is, with the same CRC.
#[test]
fn places_from_the_writer_are_those_that_recovery_finds() {
    let mut medium = Medium::default();
    let (mut writer, first) = LogWriter::open(LOG, SMALL, Resume::default());
    first.steps.iter().for_each(|step| medium.perform(step));
    writer.on_done();
    let mut placed = Vec::new();
    for index in 0..20 {
        let payload = Payload::Command(Bytes::from(vec![index as u8; 700]).into());
        writer.push(Record::Entry(Entry { log_id: LogId::new(1, index), payload }));
        if index % 3 == 0 {
            let flush = writer.next_batch().expect("a record is queued");
            flush.steps.iter().for_each(|step| medium.perform(step));
            writer.on_done();
            placed.extend(flush.placed.into_iter().map(|(_, id, place)| (id, place, false)));
        }
    }
    assert_eq!(medium.recover(true).expect("whole").entries, placed);
    for (_, place, _) in &placed {
        let at = place.offset as usize;
        let record = &medium.synced[&place.segment][at..at + place.len as usize];
        assert_eq!(record::checksum(record), place.crc);
    }
}

#[test]
fn a_roll_gives_space_back_before_it_asks_for_some() {
    let (mut writer, _) = LogWriter::open(LOG, SMALL, Resume::default());
    writer.on_done();
    writer.set_segment_bytes(5 * BLOCK_BYTES);
    let mut rolls = 0;
    for index in 0..20 {
        let payload = Payload::Command(Bytes::from(vec![1; 2900]).into());
        writer.push(Record::Entry(Entry { log_id: LogId::new(1, index), payload }));
        let steps = writer.next_batch().expect("a record is queued").steps;
        writer.on_done();
        let Some(create) = steps.iter().position(|s| matches!(s, WriteStep::Create { .. })) else { continue };
        rolls += 1;
        let WriteStep::Create { segment, len, .. } = &steps[create] else { unreachable!("found") };
        assert_eq!(*len, 5 * BLOCK_BYTES);
        assert!(matches!(steps[create - 1], WriteStep::Trim { segment: trimmed, .. } if trimmed == segment - 1));
    }
    assert!(rolls > 5, "{rolls} rolls");
}

/// Zeros are written ahead of batches, in few writes, and never after the segment's end.
#[test]
fn zeros_go_ahead_of_batches() {
    let options = LogOptions { segment_bytes: 256 * BLOCK_BYTES, ..SMALL };
    let (mut writer, _) = LogWriter::open(LOG, options, Resume::default());
    writer.on_done();
    let mut longer = 0;
    for index in 0..1000 {
        let payload = Payload::Command(Bytes::from(vec![1; 100]).into());
        writer.push(Record::Entry(Entry { log_id: LogId::new(1, index), payload }));
        for step in writer.next_batch().expect("a record is queued").steps {
            let WriteStep::Write { segment, offset, bytes } = step else { continue };
            let header = decode_batch_header(LOG.uuid, segment, offset, &bytes).expect("it begins with a batch");
            let (batch, zeros) = bytes.split_at((header.end() - offset) as usize);
            assert!(batch_body(&header, &[vec![0; offset as usize], batch.to_vec()].concat()).is_some());
            assert!(zeros.iter().all(|byte| *byte == 0));
            longer += u32::from(!zeros.is_empty());
            assert!(offset + bytes.len() as u64 <= options.segment_bytes, "at {offset}");
        }
        writer.on_done();
    }
    // Of 1,000 blocks one in 17 brings 16 more, and each segment begins with zeros.
    assert!((58..=66).contains(&longer), "{longer} writes end with zeros");
}

#[test]
fn large_batches_are_written_once() {
    let options = LogOptions { segment_bytes: 4096 * BLOCK_BYTES, ..SMALL };
    let (mut writer, _) = LogWriter::open(LOG, options, Resume::default());
    writer.on_done();
    let mut written = 0;
    for index in 0..400 {
        let payload = Payload::Command(Bytes::from(vec![1; 100_000]).into());
        writer.push(Record::Entry(Entry { log_id: LogId::new(1, index), payload }));
        for step in writer.next_batch().expect("a record is queued").steps {
            written += if let WriteStep::Write { bytes, .. } = step { bytes.len() } else { 0 };
        }
        writer.on_done();
    }
    assert!(written < 400 * 110_000, "{written} bytes");
}

#[test]
fn a_missing_segment_or_log_is_damage_not_an_empty_log() {
    let mut medium = history();
    let oldest = *medium.synced.keys().next().expect("segments");
    medium.synced.remove(&oldest);
    let damage = medium.recover(true).expect_err("a needed segment is gone");
    assert_eq!((damage.segment, damage.kind), (oldest, DamageKind::MissingSegment));
    let mut medium = history();
    let inner = *medium.synced.keys().nth(1).expect("segments");
    medium.synced.remove(&inner);
    let damage = medium.recover(true).expect_err("a needed segment is gone");
    assert_eq!((damage.segment, damage.kind), (inner, DamageKind::MissingSegment));
    let gone = Medium::default();
    let damage = gone.recover(true).expect_err("the log is gone");
    assert_eq!((damage.segment, damage.kind), (1, DamageKind::MissingSegment));
    assert!(gone.recover(false).is_ok());
}

/// Case J.
#[test]
fn the_store_decides_where_log_and_store_disagree() {
    let medium = history();
    let facts: BTreeMap<_, _> =
        medium.synced.iter().map(|(&n, b)| (n, scan_segment(n, &b.clone().into(), Some(LOG)))).collect();
    let keep = recover(&facts, Some(LOG), Some(LogId::new(1, 10))).expect("agrees");
    assert_eq!((keep.reset, keep.entries.len()), (false, 20));
    for installed in [LogId::new(2, 10), LogId::new(1, 50)] {
        let reset = recover(&facts, Some(LOG), Some(installed)).expect("snapshot installed");
        assert!(reset.reset && reset.entries.is_empty());
        assert_eq!((reset.resume.base.purged, reset.resume.base.last), (Some(installed), Some(installed)));
    }
}

#[test]
fn purging_deletes_segments_and_keeps_the_vote() {
    let mut medium = Medium::default();
    let (mut writer, first) = LogWriter::open(LOG, SMALL, Resume::default());
    first.steps.iter().for_each(|step| medium.perform(step));
    writer.on_done();
    let vote = Vote { term: 3, node: NodeId(9), committed: true };
    let mut records = vec![Record::Vote(vote)];
    records.extend((0..40).map(|index| {
        Record::Entry(Entry {
            log_id: LogId::new(3, index),
            payload: Payload::Command(Bytes::from(vec![1; 2000]).into()),
        })
    }));
    records.push(Record::Purge(LogId::new(3, 35)));
    for record in records {
        writer.push(record);
        let flush = writer.next_batch().expect("a record is queued");
        flush.steps.iter().for_each(|step| medium.perform(step));
        writer.on_done();
    }
    assert!(medium.synced.len() < 5, "{} segments are left", medium.synced.len());
    assert!(!medium.synced.contains_key(&1));
    let facts: BTreeMap<_, _> =
        medium.synced.iter().map(|(&n, b)| (n, scan_segment(n, &b.clone().into(), Some(LOG)))).collect();
    let recovered = recover(&facts, Some(LOG), Some(LogId::new(3, 37))).expect("whole");
    assert_eq!(recovered.resume.base.vote, Some(vote));
    assert_eq!(recovered.entries.first().map(|(id, ..)| id.index), Some(36));
    let behind = recover(&facts, Some(LOG), Some(LogId::new(3, 20))).expect_err("the store is too old");
    assert!(matches!(behind.kind, DamageKind::StoreBehindPurge { .. }));
    assert!(behind.to_string().ends_with("(recovery case K)"), "{behind}");
}
