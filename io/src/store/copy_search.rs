//! Finds this node's copy of a value that is corrupt at a peer.

use std::cell::Cell;
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use quorate_core::state_keys::stored;
use quorate_core::wire::value_copy::{CopyPart, CopyQuery, CopyReply, CopySearch};
use quorate_core::{Value, probe};

use super::Result;
use super::bounds::ScanDirection;
use super::corrupt_values::RepairTask;
use super::layer::WriteSet;
use super::memtable::RowValue;
use super::read_scope::has_read_failed;
use super::view::StoreView;
use crate::tuning::storage::REPAIR;

impl StoreView {
    /// Responds to a peer's query. Blocks for one value, and for a bounded part of the index.
    ///
    /// # Errors
    /// The store has failed. A copy that is corrupt here, too, is no error: it is reported, and not found.
    pub(crate) fn find_copy(&self, query: &CopyQuery) -> Result<CopyReply> {
        let _scope = self.begin_reads();
        let fingerprint = &query.fingerprint;
        let found = |key: &Bytes, tail: Bytes| {
            let rest = tail.slice(tail.len().min(query.offset as usize)..);
            let bytes = rest.slice(..REPAIR.part_bytes_max.limit(rest.len()));
            CopySearch::Found(CopyPart { key: key.clone(), bytes })
        };
        let mut search = None;
        let mut has_moved = true;
        if query.below.is_none() {
            let values = self.values_at(&query.key)?;
            let tail = values.iter().find_map(|value| fingerprint.tail_of(&value.read()?));
            search = tail.map(|tail| found(&query.key, tail));
            // The peer repeats its query while the value is corrupt here, too. That must not scan the index.
            has_moved = !values.iter().any(|value| fingerprint.matches(value));
        }
        if search.is_none() && has_moved && fingerprint.is_distinctive() {
            // Backwards, because a history is appended, and the value has probably moved there a moment ago.
            let to = query.below.as_deref().map_or(Unbounded, Excluded);
            let rows = Cell::new(0);
            let count_tombstone = || {
                rows.set(rows.get() + 1);
                true
            };
            let mut visit = |key: &Bytes, value: Value| {
                let tail = fingerprint.matches(&value).then(|| fingerprint.tail_of(&value.read()?)).flatten();
                probe!("repair: a peer finds a value under another key", tail.is_some());
                rows.set(rows.get() + 1);
                let pause =
                    || REPAIR.search_rows_max.is_reached_by(rows.get()).then(|| CopySearch::Reached(key.clone()));
                search = tail.map(|tail| found(key, tail)).or_else(pause);
                search.is_none()
            };
            self.walk(&WriteSet::default(), (Unbounded, to), ScanDirection::Reverse, &count_tombstone, &mut visit);
        }
        self.check_store()?;
        let applied_index = self.applied().map_or(0, |last| last.index);
        Ok(CopyReply { applied_index, search, has_corrupt_copy: has_read_failed() })
    }

    /// Includes the values that a later layer has replaced: the peer may not have applied those entries.
    fn values_at(&self, key: &[u8]) -> Result<Vec<Value>> {
        let key = &stored(key);
        let in_layers = [&self.active, &self.frozen].map(|layer| layer.get(key).flatten().map(RowValue::to_value));
        let in_base = self.base.row(key).inspect_err(|error| self.setup.hooks.fault.set(error.clone()))?;
        let in_base = in_base.map(|row| row.into_value(key, &self.setup.hooks));
        Ok(in_layers.into_iter().chain([in_base]).flatten().collect())
    }

    /// Whether the key under which a corrupt value was read still has it. Blocks.
    pub(crate) fn still_has(&self, task: &RepairTask) -> bool {
        let value = self.lookup(&stored(&task.key));
        value.is_some_and(|value| value.parts().1.and_then(|tail| tail.extent()) == Some(task.value.extent))
    }
}
