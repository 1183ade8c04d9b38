//! One key as it is stored: now, at an earlier revision, and all of its changes.

use bytes::Bytes;

use quorate_core::StateRef;

use crate::api::KeyValue;
use crate::beginning::compacted;
use crate::history::{self, Before};
use crate::range::check_past;
use crate::record::{Place, Tombstone, Trail};
use crate::visible::Visible;
use crate::{Refusal, rows};

/// A key with its value, to the byte.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The key.
    pub kv: KeyValue,
    /// Whether the value was written as a [`Document`](crate::Document). Other values may be JSON, too.
    pub is_document: bool,
}

/// A key at a revision; `None` is now.
///
/// # Errors
/// The store cannot be read at that revision.
pub fn stored(state: &(impl StateRef + ?Sized), key: &Bytes, revision: Option<u64>) -> Result<Option<Stored>, Refusal> {
    let record = match check_past(state, revision)? {
        None => history::current(state, key),
        Some(revision) => history::record_at(state, key, revision),
    };
    Ok(record.map(|record| Stored { is_document: record.is_json, kv: record.shown(key.clone()) }))
}

/// The length of a key's current value. It does not read the value.
pub fn value_len(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<usize> {
    history::current(state, key).map(|record| record.value.len())
}

/// Changes of one key, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    /// A deletion has only the key and its `mod_revision`: its `version` is 0. The last one may be older than the history: it is what the
    /// key was at its beginning.
    pub changes: Vec<KeyValue>,
    /// Whether there are earlier ones.
    pub more: bool,
}

/// The changes of a key up to a revision (`None` is now): up to `items_max`, and until they have more than `bytes_max` bytes.
///
/// # Errors
/// The store cannot be read at that revision.
pub fn versions(
    state: &(impl StateRef + ?Sized),
    key: &Bytes,
    upto: Option<u64>,
    (items_max, bytes_max): (usize, usize),
) -> Result<Versions, Refusal> {
    let begins = compacted(state, rows::revision(state));
    let upto = check_past(state, upto)?.unwrap_or(u64::MAX);
    let mut known = history::last_change(state, upto, history::latest(state, key));
    let mut unswept = None;
    if let Before::Record(record) = &known
        && let Some(revision) = Visible::at(state, Some(upto)).deleted_at(key, record)
    {
        let tombstone = Tombstone { at: Place { revision, sub: 0 }, trail: Trail::FIRST };
        unswept = Some(std::mem::replace(&mut known, Before::Deleted(tombstone)));
    }
    let (mut found, mut bytes) = (Versions::default(), 0);
    loop {
        let (at, kv) = match known {
            Before::Record(record) => (record.at, record.shown(key.clone())),
            Before::Deleted(tombstone) if tombstone.at.revision >= begins => {
                let mod_revision = tombstone.at.revision.cast_signed();
                (tombstone.at, KeyValue { key: key.clone(), mod_revision, ..KeyValue::default() })
            }
            Before::Deleted(_) | Before::Nothing => return Ok(found),
        };
        if found.changes.len() >= items_max || bytes > bytes_max {
            return Ok(Versions { more: true, ..found });
        }
        bytes += key.len() + kv.value.len();
        found.changes.push(kv);
        known = match at.revision > begins {
            true => unswept.take().unwrap_or_else(|| history::replaced_at(state, at)),
            false => Before::Nothing,
        };
    }
}
