//! Reads every row and value of a state, to find those that are lost.

use std::ops::Bound::Unbounded;

use bytes::Bytes;
use quorate_core::{StateMut, StateRef, Value};

use super::gaps::{Gaps, Loss};
use crate::lease::lease;
use crate::mvcc::history::{CHANGE, HistoryEntry, Previous, revision_of};
use crate::mvcc::record::Record;
use crate::mvcc::state::HistoryState;
use crate::mvcc::visible::Visible;
use crate::quota::weight;
use crate::rows::{RECORD, attached_row};

/// The result of one pass over a state. Its size depends only on how much is lost.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) losses: Vec<Loss>,
    /// The highest revision in any row.
    pub(super) revision: u64,
    /// The quota weight of the keys that remain.
    pub(super) weight: u64,
    lost_records: Vec<Bytes>,
    /// The other rows whose values are lost, except for those of the history.
    lost_rows: Vec<Bytes>,
    missing_attachments: Vec<Bytes>,
}

impl Survey {
    pub(super) fn of(state: &dyn StateMut) -> Self {
        let compacted = HistoryState::read(state).map_or(0, |history| history.compacted);
        let mut survey = Self { revision: compacted, ..Self::default() };
        let visible = Visible::now(state);
        state.range_values(Unbounded, Unbounded, &mut |row, value| {
            match row.first() {
                Some(&RECORD) => match Record::decode(value) {
                    Some(record) if visible.is_visible(&row[1..], &record) => survey.add_record(state, row, &record),
                    Some(_) => {}
                    None => survey.lost_rows.push(row.clone()),
                },
                Some(&CHANGE) => survey.add_change(row, value, compacted),
                _ if value.read().is_none() => survey.lost_rows.push(row.clone()),
                _ => {}
            }
            true
        });
        survey
    }

    /// Removes the rows that are lost, and adds the missing ones that can be derived.
    pub(super) fn correct(&self, state: &mut dyn StateMut, gaps: &mut Gaps) {
        for row in self.lost_records.iter().chain(&self.lost_rows) {
            state.delete(row);
        }
        for row in &self.lost_rows {
            gaps.add_row(row);
        }
        for row in &self.missing_attachments {
            state.put(row.clone(), Bytes::new());
        }
    }

    fn add_record(&mut self, state: &dyn StateRef, row: &Bytes, record: &Record) {
        let key = row.slice(1..);
        let revision = record.at.main;
        self.revision = self.revision.max(revision);
        if record.value.read().is_none() {
            self.losses.push(Loss::Value { key, revision });
            self.lost_records.push(row.clone());
        } else if record.lease != 0 && lease(state, record.lease).is_none() {
            // The key would never expire.
            self.losses.push(Loss::LeasedKey { key, revision, lease: record.lease });
            self.lost_records.push(row.clone());
        } else {
            self.weight += weight(&key, &record.value);
            let attached = (record.lease != 0).then(|| attached_row(record.lease, &key));
            self.missing_attachments.extend(attached.filter(|row| state.get(row).is_none()).map(Bytes::from));
        }
    }

    fn add_change(&mut self, row: &[u8], value: Value, compacted: u64) {
        let Some(at) = revision_of(row) else { return };
        self.revision = self.revision.max(at.main);
        if at.main >= compacted
            && let Some(HistoryEntry { key, before: Previous::Record(record), .. }) = HistoryEntry::decode(value)
            && record.value.read().is_none()
        {
            self.losses.push(Loss::PastValue { key, revision: record.at.main });
        }
    }
}
