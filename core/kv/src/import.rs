//! Builds the state of a store from the keys and leases of another store, such as etcd.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::{Context, LogId};

use crate::api::KeyValue;
use crate::lease::expiry;
use crate::mvcc::record::{Record, Revision, SkipLinks};
use crate::mvcc::state;
use crate::rows::{RECORD, RevisionCounter, reattach, row};
use crate::{KEY_BYTES_MAX, SKIPPED_BY_NEW_CLUSTER};

/// How many bytes of a key an error shows.
const QUOTED_BYTES: usize = 80;

/// Builds the rows of a state from another store's contents at one revision. The state consists of the rows of
/// [`Import::store`], of [`Import::key`] for each key, and of [`Import::lease`] for each lease. No two calls return the
/// same row, so the state need not fit into memory.
///
/// The state acts as a backup of the other cluster: the cluster that restores it [bumps the
/// revision](SKIPPED_BY_NEW_CLUSTER).
///
/// ```
/// use quorate_kv::{Import, api::KeyValue};
///
/// let import = Import::new(0xe7cd, 90)?;
/// let mut state = import.store();
/// let key = "a".into();
/// let value = "1".into();
/// let kv = KeyValue { key, value, create_revision: 5, mod_revision: 80, version: 3, lease: 0 };
/// state.extend(import.key(&kv)?);
/// assert_eq!(quorate_kv::stored(&state, &kv.key, None)?.map(|stored| stored.kv), Some(kv));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Import {
    cluster: u64,
    revision: i64,
}

/// Data of the other store that this store cannot represent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotImported {
    /// The revision is not positive, or leaves no room for later ones.
    #[error("revision {0} is out of range for an import")]
    Revision(i64),
    /// This key is empty, or longer than [`KEY_BYTES_MAX`].
    #[error("the key {} has {} bytes, and Quorate holds keys of 1 to {KEY_BYTES_MAX} bytes", quoted(.0), .0.len())]
    KeyLength(Bytes),
    /// The key's version is not positive, or its revisions are out of order or after the store's revision.
    #[error("the revisions or the version of the key {} are invalid", quoted(.0))]
    KeyRevisions(Bytes),
    /// The lease has the id 0, or a TTL above [`TTL_S_MAX`](crate::TTL_S_MAX).
    #[error("the id or the TTL of the lease {0:016x} is invalid")]
    Lease(i64),
}

impl Import {
    /// Starts an import of this cluster's contents at this revision.
    ///
    /// # Errors
    /// [`NotImported::Revision`].
    pub fn new(cluster: u64, revision: i64) -> Result<Self, NotImported> {
        let has_room = revision.checked_add_unsigned(2 * SKIPPED_BY_NEW_CLUSTER).is_some();
        (revision > 0 && has_room).then_some(Self { cluster, revision }).ok_or(NotImported::Revision(revision))
    }

    /// The store's metadata rows. Its history starts at the imported revision.
    pub fn store(&self) -> BTreeMap<Bytes, Bytes> {
        let mut rows = BTreeMap::new();
        RevisionCounter { revision: self.revision.unsigned_abs(), ..RevisionCounter::default() }.write(&mut rows);
        state::start_history(&mut rows);
        state::bind(&mut rows, self.cluster);
        rows
    }

    /// As [`store`](Self::store), but the cluster that restores the state continues at its revision.
    pub fn store_without_jump(&self) -> BTreeMap<Bytes, Bytes> {
        let mut rows = self.store();
        state::bind_to_next_cluster(&mut rows);
        rows
    }

    /// The rows of a key. If the key has a lease, the state also needs the rows of that lease.
    ///
    /// # Errors
    /// [`NotImported::KeyLength`], [`NotImported::KeyRevisions`].
    pub fn key(&self, kv: &KeyValue) -> Result<BTreeMap<Bytes, Bytes>, NotImported> {
        if !(1..=KEY_BYTES_MAX).contains(&kv.key.len()) {
            return Err(NotImported::KeyLength(kv.key.clone()));
        }
        if kv.version < 1 || ![1, kv.create_revision, kv.mod_revision, self.revision].is_sorted() {
            return Err(NotImported::KeyRevisions(kv.key.clone()));
        }
        let version = kv.version.unsigned_abs();
        let record = Record {
            create_revision: kv.create_revision.unsigned_abs(),
            // The sub-revision only locates a history row, and there is none.
            at: Revision { main: kv.mod_revision.unsigned_abs(), sub: 0 },
            version,
            lease: kv.lease,
            is_json: false,
            links: SkipLinks::short(version),
            value: kv.value.clone().into(),
        };
        let mut rows = BTreeMap::new();
        quorate_core::StateMut::put_value(&mut rows, row(RECORD, &kv.key).into(), record.encode());
        reattach(&mut rows, &kv.key, 0, kv.lease);
        Ok(rows)
    }

    /// The rows of a lease. It starts with its full TTL: its owner may have renewed it just before the import.
    ///
    /// # Errors
    /// [`NotImported::Lease`].
    pub fn lease(id: i64, ttl_s: i64) -> Result<BTreeMap<Bytes, Bytes>, NotImported> {
        let mut rows = BTreeMap::new();
        expiry::grant(&mut rows, &Context::new(LogId::default()), id, ttl_s).map_err(|_| NotImported::Lease(id))?;
        Ok(rows)
    }
}

fn quoted(key: &[u8]) -> String {
    let (first, rest) = key.split_at(key.len().min(QUOTED_BYTES));
    format!("\"{}{}\"", first.escape_ascii(), if rest.is_empty() { "" } else { "…" })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn kv(create_revision: i64, mod_revision: i64, version: i64) -> KeyValue {
        KeyValue { key: "a".into(), value: "x".into(), create_revision, mod_revision, version, lease: -7 }
    }

    #[test]
    fn an_imported_lease_lasts_its_full_ttl_and_deletes_its_keys() {
        let import = Import::new(1, 90).expect("a revision");
        let mut state = import.store();
        state.extend(import.key(&kv(5, 90, 16)).expect("a key"));
        state.extend(Import::lease(-7, 10).expect("a lease"));
        for (now_ms, is_there, revision) in [(9_999, true, 90), (10_000, false, 91)] {
            let context = Context::new(LogId::default()).at(Duration::from_millis(now_ms));
            expiry::expire(&mut state, &context, quorate_core::Work::UNLIMITED);
            assert_eq!((crate::value_len(&state, b"a").is_some(), crate::revision(&state)), (is_there, revision));
        }
    }

    #[test]
    fn invalid_revisions_keys_and_leases_are_rejected() {
        for revision in [-1, 0, i64::MAX] {
            assert_eq!(Import::new(1, revision).err(), Some(NotImported::Revision(revision)));
        }
        let import = Import::new(1, 90).expect("a revision");
        for kv in [kv(0, 5, 1), kv(6, 5, 1), kv(5, 91, 2), kv(5, 5, 0)] {
            assert_eq!(import.key(&kv), Err(NotImported::KeyRevisions(kv.key)));
        }
        for (len, fits) in [(0, false), (KEY_BYTES_MAX, true), (KEY_BYTES_MAX + 1, false)] {
            assert_eq!(import.key(&KeyValue { key: vec![0; len].into(), ..kv(5, 5, 1) }).is_ok(), fits);
        }
        assert_eq!(Import::lease(3, i64::MAX), Err(NotImported::Lease(3)));
    }
}
