//! The rows that all parts of the store use: the records of keys, and the counter of changes.

use std::time::Duration;

use bytes::{Buf, Bytes};

use quorate_core::{StateMut, StateRef};

/// The first byte of a key's record.
pub(crate) const RECORD: u8 = b'k';
pub(crate) const REVISION: &[u8] = b"mrevision";

/// The key of a row in the state.
pub(crate) fn row(kind: u8, key: &[u8]) -> Vec<u8> {
    let mut row = Vec::with_capacity(1 + key.len());
    row.push(kind);
    row.extend_from_slice(key);
    row
}

/// Whether this row of the state is that of a key which is there, and not one of the history, of a lease, or of the store itself.
pub fn is_row_of_key(row: &[u8]) -> bool {
    row.first() == Some(&RECORD)
}

/// A time as it is stored.
pub(crate) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// How often the store was changed, and how much of that its history has noted.
///
/// ```text
/// 'm' "revision"   revision u64 | written u64, if it is not 0 or more follows | added u64, if it is counted
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counter {
    pub(crate) revision: u64,
    /// The bytes of all rows that the history ever got.
    pub(crate) written: u64,
    /// The weight of all values that were ever put, if the store counts that: see `guard.rs`.
    pub(crate) added: Option<u64>,
}

impl Counter {
    /// `None` if what is stored makes no sense.
    pub(crate) fn read(state: &(impl StateRef + ?Sized)) -> Option<Self> {
        state.get(REVISION).map_or_else(|| Some(Self::default()), Self::decode)
    }

    /// `None` if these bytes are no counter.
    pub(crate) fn decode(mut stored: Bytes) -> Option<Self> {
        let revision = stored.try_get_u64_le().ok()?;
        let written = if stored.is_empty() { 0 } else { stored.try_get_u64_le().ok()? };
        let added = stored.try_get_u64_le().ok();
        stored.is_empty().then_some(Self { revision, written, added })
    }

    pub(crate) fn write(self, state: &mut (impl StateMut + ?Sized)) {
        let (revision, written) = (self.revision.to_le_bytes(), self.written.to_le_bytes());
        let bytes = match self.added {
            Some(added) => [revision, written, added.to_le_bytes()].concat(),
            None if self.written == 0 => revision.to_vec(),
            None => [revision, written].concat(),
        };
        state.put(Bytes::from_static(REVISION), bytes.into());
    }
}

/// The store's revision: the number of successful writes. A store with a history counts from 1.
pub fn revision(state: &(impl StateRef + ?Sized)) -> u64 {
    Counter::read(state).unwrap_or_default().revision
}
