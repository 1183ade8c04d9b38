//! Row keys that all modules share, and the revision counter.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use quorate_core::{StateMut, StateRef};

/// The first byte of a key's record.
pub(crate) const RECORD: u8 = b'k';
/// The first byte of a row that attaches a key to a lease.
pub(crate) const ATTACHED: u8 = b'a';
/// The kind and the lease id precede the key.
const ATTACHED_PREFIX_BYTES: usize = 9;
pub(crate) const REVISION: &[u8] = b"mrevision";

/// The key of a row in the state.
pub(crate) fn row(kind: u8, key: &[u8]) -> Vec<u8> {
    let mut row = Vec::with_capacity(1 + key.len());
    row.push(kind);
    row.extend_from_slice(key);
    row
}

pub(crate) fn attached_row(lease: i64, key: &[u8]) -> Vec<u8> {
    [&[ATTACHED][..], &lease.to_be_bytes(), key].concat()
}

/// Moves a key from one lease to another; 0 is no lease.
pub(crate) fn reattach(state: &mut dyn StateMut, key: &[u8], from: i64, to: i64) {
    if from == to {
        return;
    }
    if from != 0 {
        state.delete(&attached_row(from, key));
    }
    if to != 0 {
        state.put(attached_row(to, key).into(), Bytes::new());
    }
}

/// The lease of a row that attaches a key.
pub(crate) fn lease_of(row: &[u8]) -> Option<i64> {
    row.strip_prefix(&[ATTACHED])?.try_get_i64().ok()
}

/// The key in the row of a record or an attachment.
pub(crate) fn key_of(row: &Bytes) -> Option<Bytes> {
    match *row.first()? {
        RECORD => Some(row.slice(1..)),
        _ => lease_of(row).map(|_| row.slice(ATTACHED_PREFIX_BYTES..)),
    }
}

/// The exclusive end of the rows that start with `prefix`.
pub(crate) fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let len = prefix.iter().rposition(|byte| *byte != 0xff).expect("the first byte of a key's row is not 0xff");
    let mut end = prefix[..=len].to_vec();
    end[len] += 1;
    end
}

/// Whether a row is the record of a key, rather than history, a lease or metadata.
pub fn is_row_of_key(row: &[u8]) -> bool {
    row.first() == Some(&RECORD)
}

/// A time as it is stored.
pub(crate) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// The current revision, and the running totals that every write updates.
///
/// ```text
/// 'm' "revision"   revision u64 | written u64, unless it is 0 and last | added u64, if counted | 1 u8, while sweeping
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RevisionCounter {
    pub(crate) revision: u64,
    /// The total bytes ever written to the history.
    pub(crate) written: u64,
    /// The total weight of all values ever put, if the store counts it; see [`quota`](crate::quota).
    pub(crate) added: Option<u64>,
    /// Whether there are range tombstones.
    pub(crate) is_sweeping: bool,
}

impl RevisionCounter {
    /// `None` if the row is corrupt.
    pub(crate) fn read(state: &(impl StateRef + ?Sized)) -> Option<Self> {
        state.get(REVISION).map_or_else(|| Some(Self::default()), Self::decode)
    }

    pub(crate) fn decode(mut stored: Bytes) -> Option<Self> {
        let revision = stored.try_get_u64_le().ok()?;
        let written = if stored.is_empty() { 0 } else { stored.try_get_u64_le().ok()? };
        let added = stored.try_get_u64_le().ok();
        let is_sweeping = stored[..] == [1];
        (stored.is_empty() || is_sweeping).then_some(Self { revision, written, added, is_sweeping })
    }

    pub(crate) fn write(self, state: &mut (impl StateMut + ?Sized)) {
        state.put(Bytes::from_static(REVISION), self.encode());
    }

    pub(crate) fn encode(self) -> Bytes {
        let mut bytes = Vec::with_capacity(25);
        bytes.put_u64_le(self.revision);
        if self.written != 0 || self.added.is_some() || self.is_sweeping {
            bytes.put_u64_le(self.written);
        }
        if let Some(added) = self.added {
            bytes.put_u64_le(added);
        }
        bytes.extend(self.is_sweeping.then_some(1));
        bytes.into()
    }
}

/// The store's revision: the number of successful writes. A store with a history counts from 1.
pub fn revision(state: &(impl StateRef + ?Sized)) -> u64 {
    RevisionCounter::read(state).unwrap_or_default().revision
}
