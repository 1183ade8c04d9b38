//! Reads the holder and the waiters of a lock.

use quorate::Bytes;
use quorate_core::StateRef;
use quorate_core::probe;
use quorate_kv::api::KeyValue;
use quorate_kv::{KEY_BYTES_MAX, Listing};

use crate::tuning::LOCK;

/// The queue of a lock at one revision.
#[derive(Default)]
pub(crate) struct LockState {
    pub(crate) revision: u64,
    pub(crate) holder: Option<KeyValue>,
    pub(crate) waiting: u64,
    /// The requested entry, and the one before it.
    pub(super) own: Option<KeyValue>,
    pub(super) predecessor: Option<KeyValue>,
}

impl LockState {
    /// `token` identifies the caller's own entry.
    pub(super) fn read(state: &dyn StateRef, name: &[u8], token: i64) -> Self {
        let mut lock = Self { revision: quorate_kv::revision(state), ..Self::default() };
        each_lock_key(state, &[name, b"/"].concat(), |entry| {
            let created = entry.create_revision;
            lock.waiting += u64::from(lock.holder.is_some());
            if lock.holder.as_ref().is_none_or(|holder| created < holder.create_revision) {
                lock.holder = Some(entry.clone());
            }
            if created == token {
                lock.own = Some(entry);
            } else if created < token && lock.predecessor.as_ref().is_none_or(|before| before.create_revision < created)
            {
                lock.predecessor = Some(entry);
            }
        });
        lock
    }
}

/// An entry is a key with a lease and a hexadecimal suffix. So the lock `a` does not wait for the lock `a/b`, or for
/// the document `a/1`.
fn each_lock_key(state: &dyn StateRef, prefix: &[u8], mut each: impl FnMut(KeyValue)) {
    let is_number = |rest: &[u8]| rest.strip_prefix(b"-").unwrap_or(rest).iter().all(u8::is_ascii_hexdigit);
    let prefix = Bytes::copy_from_slice(prefix);
    let items_max = LOCK.page_items_max.get();
    let bytes_max = LOCK.page_bytes_max.get();
    let mut listing = Listing { prefix: prefix.clone(), items_max, bytes_max, ..Listing::default() };
    while let Ok(page) = listing.page(state) {
        let is_full = LOCK.page_items_max.is_reached_by(page.kvs.len());
        LOCK.page_bytes_max.record(page.next.is_some() && !is_full);
        for kv in page.kvs.into_iter().filter(|kv| kv.lease != 0 && is_number(&kv.key[prefix.len()..])) {
            each(kv);
        }
        let Some(mut last) = page.next.map(Vec::from) else { return };
        if let Some(slash) = last[prefix.len()..].iter().position(|byte| *byte == b'/') {
            probe!("lock: a page of a queue ends in the keys of a longer name");
            // Skip to the greatest key below that longer name.
            last.truncate(prefix.len() + slash + 1);
            last.resize(KEY_BYTES_MAX, u8::MAX);
        }
        listing.after = Some(last.into());
    }
}
