//! Reads of a single key: its value at any revision, and its past versions.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use quorate_core::{StateRef, probe};

use super::history::{self, Previous};
use super::range::{Reserve, check_read_revision};
use super::record::{Revision, SkipLinks, Tombstone};
use super::state::compacted;
use super::visible::Visible;
use crate::api::KeyValue;
use crate::{Document, KvError, KvResult, rows};

/// A key with its value, verbatim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredValue {
    /// The key-value pair.
    pub kv: KeyValue,
    /// Whether the value was written as a [`Document`]. Other values may be JSON, too.
    pub is_document: bool,
}

impl StoredValue {
    /// The value as a JSON document. Other bytes become `{"base64": "…"}`.
    pub fn into_json(self) -> Bytes {
        let value = self.kv.value;
        let is_json = self.is_document || Document::parse(&value).is_ok_and(|document| document.into_bytes() == value);
        if is_json { value } else { format!(r#"{{"base64":"{}"}}"#, STANDARD.encode(&value)).into() }
    }
}

/// Reads a key at a revision; `None` is the current revision.
///
/// # Errors
/// The revision is compacted or in the future.
pub fn stored(state: &(impl StateRef + ?Sized), key: &Bytes, revision: Option<u64>) -> KvResult<Option<StoredValue>> {
    stored_within(state, key, revision, &mut |_| true)
}

/// As [`stored`], within the memory that `reserve` allows.
///
/// # Errors
/// As [`stored`], and [`KvError::TooLarge`].
pub fn stored_within(
    state: &(impl StateRef + ?Sized),
    key: &Bytes,
    revision: Option<u64>,
    reserve: Reserve<'_>,
) -> KvResult<Option<StoredValue>> {
    let record = match check_read_revision(state, revision)? {
        None => history::current(state, key),
        Some(revision) => history::record_at(state, key, revision),
    };
    if record.as_ref().is_some_and(|record| !reserve(record.value.len())) {
        return Err(KvError::TooLarge);
    }
    Ok(record.map(|record| StoredValue { is_document: record.is_json, kv: record.into_kv(key.clone()) }))
}

/// The length of a key's current value. It does not read the value.
pub fn value_len(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<usize> {
    history::current(state, key).map(|record| record.value.len())
}

/// Changes of one key, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    /// A delete has only the key and its `mod_revision`; its `version` is 0. The last entry may predate the history: it
    /// is the key's value at the compacted revision.
    pub changes: Vec<KeyValue>,
    /// Whether there are earlier changes.
    pub more: bool,
}

/// A key's changes up to a revision (`None` is the current one): at most `items_max`, and about `bytes_max`.
///
/// # Errors
/// The revision is compacted or in the future.
pub fn versions(
    state: &(impl StateRef + ?Sized),
    key: &Bytes,
    up_to: Option<u64>,
    limits: (usize, usize),
) -> KvResult<Versions> {
    versions_within(state, key, up_to, limits, &mut |_| true)
}

/// As [`versions`], within the memory that `reserve` allows. If it denies memory, it is called once more with the size
/// of a full page.
///
/// # Errors
/// As [`versions`], and [`KvError::TooLarge`].
pub fn versions_within(
    state: &(impl StateRef + ?Sized),
    key: &Bytes,
    up_to: Option<u64>,
    (items_max, bytes_max): (usize, usize),
    reserve: Reserve<'_>,
) -> KvResult<Versions> {
    let compacted_at = compacted(state, rows::revision(state));
    let up_to = check_read_revision(state, up_to)?.unwrap_or(u64::MAX);
    let mut known = history::last_change(state, up_to, history::latest(state, key));
    let mut unswept = None;
    if let Previous::Record(record) = &known
        && let Some(revision) = Visible::at(state, Some(up_to)).deleted_at(key, record)
    {
        probe!("sweep: the versions of a key include a delete that is not swept yet");
        let tombstone = Tombstone { at: Revision { main: revision, sub: 0 }, links: SkipLinks::FIRST };
        unswept = Some(std::mem::replace(&mut known, Previous::Deleted(tombstone)));
    }
    let mut found = Versions::default();
    let mut bytes = 0;
    loop {
        let (at, kv) = match known {
            Previous::Record(record) => (record.at, record.into_kv(key.clone())),
            Previous::Deleted(tombstone) if tombstone.at.main >= compacted_at => {
                let mod_revision = tombstone.at.main.cast_signed();
                (tombstone.at, KeyValue { key: key.clone(), mod_revision, ..KeyValue::default() })
            }
            Previous::Deleted(_) | Previous::Nothing | Previous::Dropped => return Ok(found),
        };
        if found.changes.len() >= items_max || bytes > bytes_max {
            return Ok(Versions { more: true, ..found });
        }
        bytes += key.len() + kv.value.len();
        if !reserve(bytes) {
            reserve(bytes_max.saturating_add(kv.value.len()));
            return Err(KvError::TooLarge);
        }
        found.changes.push(kv);
        known = if at.main > compacted_at {
            unswept.take().unwrap_or_else(|| history::replaced_at(state, at))
        } else {
            Previous::Nothing
        };
    }
}
