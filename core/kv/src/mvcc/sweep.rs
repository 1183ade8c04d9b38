//! Sweeps [range tombstones](super::range_tombstone) in bounded steps: moves the covered records to the history.

use std::ops::Bound::{Excluded, Included};

use bytes::Bytes;
use quorate_core::{StateMut, Work, probe};

use super::history::{stored_record, write_delete};
use super::range_tombstone::{Fragment, RangeTombstone};
use super::record::{Record, Revision};
use super::state::HistoryState;
use crate::V4_WORK_BUDGET;
use crate::quota::Quota;
use crate::rows::{RECORD, RevisionCounter, attached_row, key_of, lease_of, row};
use crate::tuning::APPLY;

/// How many keys and bytes a command deletes directly, and a step sweeps. It shrinks with a small work budget.
pub(crate) fn step_size(version: u32, quota: Quota) -> Work {
    let Work { rows, bytes } = quota.work_max();
    let bounded = Work { rows: APPLY.sweep_keys_max.limit(rows / 32).max(2), bytes: (bytes / 8).max(1) };
    if version < V4_WORK_BUDGET { Work::UNLIMITED } else { bounded }
}

/// The remaining work of a step.
pub(crate) struct Allowance(pub(crate) Work);

impl Allowance {
    pub(crate) fn is_used_up(&self) -> bool {
        self.0.rows == 0 || self.0.bytes == 0
    }

    pub(crate) fn charge(&mut self, bytes: usize) {
        self.0 = Work { rows: self.0.rows.saturating_sub(1), bytes: self.0.bytes.saturating_sub(bytes as u64) };
    }
}

/// Makes a short step, so that single puts cannot outrun the sweep. Returns the counter afterwards.
pub(crate) fn before_write(state: &mut dyn StateMut, version: u32, current: RevisionCounter) -> RevisionCounter {
    let quota = HistoryState::read(state).map(|history| history.quota).unwrap_or_default();
    let rows = APPLY.sweep_write_rows.limit(step_size(version, quota).rows / 8);
    let left = step(state, Work { rows, bytes: APPLY.sweep_write_bytes.get() });
    APPLY.sweep_write_bytes.record(left.bytes == 0);
    RevisionCounter::read(state).unwrap_or(current)
}

/// Makes one step. Tombstones are swept oldest first, so every row that the oldest still covers was deleted by it.
/// Returns what is left of `size`.
pub(crate) fn step(state: &mut dyn StateMut, size: Work) -> Work {
    let mut counter = RevisionCounter::read(state).unwrap_or_default();
    let mut allowance = Allowance(size);
    let mut oldest = RangeTombstone::oldest(state);
    while !allowance.is_used_up()
        && let Some(tombstone) = &mut oldest
    {
        match Fragment::first_in(state, &tombstone.rows.start[..]..&tombstone.rows.end) {
            Some(fragment) if fragment.tombstone == tombstone.at => {
                sweep_fragment(state, &mut counter, tombstone, fragment, &mut allowance);
            }
            Some(later) => {
                probe!("sweep: a step skips the fragment of a later tombstone");
                tombstone.rows.start = later.rows.end;
            }
            None => tombstone.rows.start = tombstone.rows.end.clone(),
        }
        allowance.charge(0);
        if tombstone.rows.is_empty() {
            tombstone.remove(state);
            oldest = RangeTombstone::oldest(state);
            probe!("sweep: a tombstone is finished and another one remains", oldest.is_some());
        }
    }
    if let Some(tombstone) = &oldest {
        tombstone.write(state);
    }
    RevisionCounter { is_sweeping: oldest.is_some(), ..counter }.write(state);
    allowance.0
}

fn sweep_fragment(
    state: &mut dyn StateMut,
    counter: &mut RevisionCounter,
    tombstone: &mut RangeTombstone,
    mut fragment: Fragment,
    allowance: &mut Allowance,
) {
    let mut records = Vec::new();
    let mut rest = fragment.rows.end.clone();
    state.range_values(Included(&fragment.rows.start), Excluded(&fragment.rows.end), &mut |row, value| {
        if allowance.is_used_up() {
            rest = row.clone();
            return false;
        }
        let key = key_of(row).unwrap_or_default();
        let record = if lease_of(row).is_some() { stored_record(&*state, &key) } else { Record::decode(value) };
        allowance.charge(key.len() + record.as_ref().map_or(0, |record| record.value.len()));
        records.extend(record.map(|record| (key, record)));
        true
    });
    for (key, record) in records {
        write_delete(state, counter, Revision { main: tombstone.at.main, sub: fragment.sub }, &key, record);
        fragment.sub += 1;
        tombstone.keys = tombstone.keys.saturating_sub(1);
    }
    fragment.rows.start = rest.clone();
    tombstone.rows.start = rest;
    fragment.write(state);
}

/// Prepares a put: sweeps the key now if a tombstone covers it, and splits the fragments that would cover its new rows.
pub(crate) fn release(state: &mut dyn StateMut, counter: &mut RevisionCounter, key: &Bytes, lease: i64) {
    let rows = |lease| [row(RECORD, key)].into_iter().chain((lease != 0).then(|| attached_row(lease, key)));
    if let Some(old) = stored_record(state, key) {
        let fragments = rows(old.lease).filter_map(|row| Some((Fragment::covering(state, &row)?, row)));
        if let Some((fragment, row)) = fragments.min_by_key(|(fragment, _)| fragment.tombstone) {
            if let Some(tombstone) = RangeTombstone::read(state, fragment.tombstone) {
                RangeTombstone { keys: tombstone.keys.saturating_sub(1), ..tombstone }.write(state);
            }
            let at = fragment.split(state, &row, true);
            write_delete(state, counter, at, key, old);
        }
    }
    for row in rows(lease) {
        if let Some(fragment) = Fragment::covering(state, &row) {
            probe!("sweep: a put reuses the id of a lease whose keys are not swept yet", lease_of(&row).is_some());
            fragment.split(state, &row, false);
        }
    }
}
