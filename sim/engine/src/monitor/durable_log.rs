//! The durable part of a node's log, read from the medium without the production recovery code.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_core::Vote;
use quorate_core::identity;
use quorate_core::log::format::parse_segment_name;
use quorate_core::log::record::Record;
use quorate_core::log::recovery::{Found, SegmentFacts, Tail, scan_segment};

use crate::platform::{Drive, FileClass};

/// What a node's medium holds of its log and identity.
#[derive(Debug, Default)]
pub(super) struct DurableLog {
    /// The node's id.
    pub identity: Option<u64>,
    /// All votes that are written anywhere in the log.
    pub votes: Vec<Vote>,
    /// Index → term of the entries in the log, including those truncated for the installation of a covering snapshot.
    pub entries: BTreeMap<u64, u64>,
    /// The same for entries that were truncated and not replaced.
    truncated: BTreeMap<u64, u64>,
    /// The highest index that the log records as committed.
    committed: Option<u64>,
    /// The index up to which entries were purged.
    pub purged: Option<u64>,
    /// How many segments end in an invalid batch.
    pub torn: u64,
}

/// Reads a file if it is a segment.
pub(super) fn scan(path: &Path, bytes: Vec<u8>) -> Option<(u64, SegmentFacts)> {
    let number = parse_segment_name(path.file_name()?.to_str()?)?;
    Some((number, scan_segment(number, &bytes.into(), None)))
}

impl DurableLog {
    /// Reads a medium.
    pub fn read(drive: &Drive) -> Self {
        let files = drive.durable_of(FileClass::Segment).into_iter();
        let segments: BTreeMap<u64, SegmentFacts> = files.filter_map(|(path, bytes)| scan(&path, bytes)).collect();
        let is_final = |path: &Path| path.file_name().is_some_and(|name| name == identity::FILE_NAME);
        let mut identity_files = drive.durable_of(FileClass::Identity).into_iter().filter(|(path, _)| is_final(path));
        let identity = identity_files.find_map(|(_, bytes)| Some(identity::decode(&bytes).ok()?.node_id.0));
        let mut medium = Self { identity, ..Self::default() };
        for facts in segments.values() {
            medium.torn += u64::from(facts.tail != Tail::Clean);
            let found = facts.batches.iter().flat_map(|batch| &batch.records).filter_map(|record| match record {
                Found::Other(Record::Vote(vote)) => Some(*vote),
                _ => None,
            });
            medium.votes.extend(facts.base.as_ref().and_then(|base| base.vote).into_iter().chain(found));
        }
        medium.replay(&segments);
        medium
    }

    /// Reads the segments that the newest base needs, each up to the end that its successor states.
    fn replay(&mut self, segments: &BTreeMap<u64, SegmentFacts>) {
        let newest = segments.iter().rev().find_map(|(number, facts)| Some((*number, facts.base.as_ref()?)));
        let Some((newest, base)) = newest else { return };
        for (number, facts) in segments.range(base.first_segment..=newest) {
            let next = segments.get(&(number + 1)).and_then(|next| next.base.as_ref()).filter(|_| *number < newest);
            let end = next.map_or(u64::MAX, |next| next.previous_end);
            self.purge(facts.base.as_ref().and_then(|base| base.purged).map(|purged| purged.index));
            let batches = facts.batches.iter().filter(|batch| batch.header.end() <= end);
            for record in batches.flat_map(|batch| &batch.records) {
                self.record(record);
            }
        }
        self.keep_snapshot_entries();
    }

    /// A node that receives a snapshot whose last entry conflicts with its log truncates the entries that it does not
    /// know to be committed, before the snapshot is durable (openraft, `install_full_snapshot`). The snapshot's last
    /// entry is on a quorum without this node, and so is everything before it.
    fn keep_snapshot_entries(&mut self) {
        let entries = &self.entries;
        let committed = self.committed;
        self.truncated.retain(|index, _| Some(*index) <= committed && !entries.contains_key(index));
        let cut = std::mem::take(&mut self.truncated);
        self.entries.extend(cut);
    }

    fn record(&mut self, record: &Found) {
        match record {
            Found::Entry(id, ..) => {
                if self.entries.last_key_value().is_some_and(|(last, _)| *last >= id.index) {
                    self.entries.split_off(&id.index);
                }
                self.truncated.remove(&id.index);
                self.entries.insert(id.index, id.term);
            }
            Found::Other(Record::Truncate(after)) => {
                self.truncated.append(&mut self.entries.split_off(&after.map_or(0, |after| after.index + 1)));
            }
            Found::Other(Record::Committed(up_to)) => self.committed = self.committed.max(Some(up_to.index)),
            Found::Other(Record::Purge(up_to)) => self.purge(Some(up_to.index)),
            Found::Other(_) => {}
        }
    }

    fn purge(&mut self, up_to: Option<u64>) {
        if let Some(index) = up_to.filter(|up_to| self.purged < Some(*up_to)) {
            self.purged = Some(index);
            self.entries = self.entries.split_off(&(index + 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::LogId;
    use quorate_core::log::writer::RecordLocation;

    use super::*;

    fn medium(records: &[Found]) -> BTreeMap<u64, u64> {
        let mut medium = DurableLog::default();
        for record in records {
            medium.record(record);
        }
        medium.keep_snapshot_entries();
        medium.entries
    }

    fn entry(term: u64, index: u64) -> Found {
        Found::Entry(LogId { term, index }, RecordLocation { segment: 1, offset: 0, len: 0, crc: 0 }, false)
    }

    #[test]
    fn only_entries_truncated_for_a_snapshot_count_as_durable() {
        let committed = |term, index| Found::Other(Record::Committed(LogId { term, index }));
        let cut = Found::Other(Record::Truncate(Some(LogId { term: 5, index: 1 })));
        let log = [entry(5, 1), entry(5, 2), entry(5, 3)];
        let with = |more: &[Found]| medium(&[&log, more].concat());
        // A snapshot up to 6.2 is being received.
        assert_eq!(with(&[cut.clone(), committed(6, 2)]), BTreeMap::from([(1, 5), (2, 5)]));
        // A plain truncation: another leader replaces these entries.
        assert_eq!(with(std::slice::from_ref(&cut)), BTreeMap::from([(1, 5)]));
        assert_eq!(with(&[cut.clone(), entry(6, 2), committed(6, 2)]), BTreeMap::from([(1, 5), (2, 6)]));
    }
}
