//! What the state machine under test reports about its state.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::api::{ByteString, KeyRange};
use model::log::Observed;
use quorate_kv::PendingDelete;
use quorate_kv::api::RangeRequest;

use crate::workload::budgets::HISTORY_ROW;

pub(super) fn observe(state: &BTreeMap<Bytes, Bytes>, is_tick: bool) -> Observed {
    let usage = quorate_kv::usage(state);
    let compacted = quorate_kv::compacted(state);
    let pending_deletes: Vec<_> = quorate_kv::pending_deletes(state, 0).into_iter().map(pending_delete).collect();
    Observed {
        revision: quorate_kv::revision(state).cast_signed(),
        compacted: compacted.cast_signed(),
        keep_bytes: quorate_kv::Retention::read(state).bytes,
        leases: if is_tick { quorate_kv::leases(state) } else { Vec::new() },
        used_bytes: usage.used_bytes,
        is_compacting: usage.is_compacting,
        compacted_rows: state.range(history_row(0)..history_row(compacted)).count() as u64,
        is_removal_delayed: quorate_kv::delayed_revision(state).is_some(),
        unswept_keys: if pending_deletes.is_empty() { 0 } else { unswept_keys(state) },
        orphaned_lease_row: pending_deletes.is_empty().then(|| orphaned_lease_row(state)).flatten(),
        pending_deletes,
    }
}

fn pending_delete(PendingDelete { revision, range, .. }: PendingDelete) -> (i64, KeyRange) {
    let range = match &range {
        quorate_kv::KeyRange::Key(key) => KeyRange::key(key),
        quorate_kv::KeyRange::From(key) => KeyRange { key: key.into(), end: "\0".into() },
        quorate_kv::KeyRange::Between(key, end) => KeyRange { key: key.into(), end: end.into() },
    };
    (revision.cast_signed(), range)
}

/// The keys that are stored, and that no reader sees.
fn unswept_keys(state: &BTreeMap<Bytes, Bytes>) -> u64 {
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), count_only: true, ..RangeRequest::default() };
    let visible = quorate_kv::range(state, &all).map(|found| found.count.unsigned_abs());
    let stored = state.keys().filter(|row| quorate_kv::is_row_of_key(row)).count() as u64;
    stored - visible.expect("the current revision is readable")
}

/// A key between the rows of `revision` and those of all earlier revisions.
fn history_row(revision: u64) -> Bytes {
    [&[HISTORY_ROW][..], &revision.to_be_bytes()].concat().into()
}

/// An attached key or a deadline without its lease. `core/kv/src/lease` has the format of these rows.
fn orphaned_lease_row(state: &BTreeMap<Bytes, Bytes>) -> Option<ByteString> {
    let rows = |kind: u8| state.range(Bytes::from(vec![kind])..Bytes::from(vec![kind + 1])).map(|(row, _)| row);
    let mut ids =
        rows(b'a').map(|row| (row, row[1..].first_chunk())).chain(rows(b't').map(|row| (row, row.last_chunk())));
    let exists = |id: &[u8; 8]| quorate_kv::lease(state, i64::from_be_bytes(*id)).is_some();
    ids.find(|(_, id)| !id.is_some_and(exists)).map(|(row, _)| row.into())
}
