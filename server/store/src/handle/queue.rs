//! The queue of a lock or an election: the keys `name/<hexadecimal number>` that have a lease, in the order of their
//! creation. The REST API and etcd's clients use the same keys and the same order, so they all exclude each other.

use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot;
use quorate_core::probe;
use quorate_kv::api::{RangeRequest, SortOrder, SortTarget};

use super::Store;
use super::entry::{Entry, LeaseId, bytes_of};
use super::error::{Error, Result};
use super::lease::Lease;
use super::range::Range;
use super::tasks::Unfinished;
use super::time::{RETRY_DELAY, retry, timeout, unless};
use super::txn::{Compare, Op, Txn};
use crate::runtime;
use crate::tuning::HANDLE;

/// A key appends a slash, a sign and 16 digits to the name.
const NAME_BYTES_MAX: usize = quorate_kv::KEY_BYTES_MAX - 18;
/// A candidate's key is named after its lease, or after a random number with at least this many digits.
const RANDOM_DIGITS_MIN: usize = 8;
/// How long a write with an unknown outcome is expected after its entry was given up.
const LATE_ENTRY_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) struct Queue {
    /// The name and a slash.
    prefix: Bytes,
    /// A lock ignores other keys with its prefix. etcd's candidates would wait for them, so an election fails.
    is_election: bool,
}

/// Where an entry stands.
pub(super) enum Position {
    First,
    /// It waits for this key, which existed at this revision.
    Behind {
        key: Bytes,
        revision: u64,
    },
    /// It was deleted.
    Gone,
}

/// Removes an entry whose lease lives on, when it is dropped.
#[derive(Debug)]
pub(super) struct EntryRemover {
    store: Store,
    /// Whether a write of the entry may still be applied.
    pub(super) may_arrive_late: bool,
    /// Dropping it only ends the task.
    remove: Option<oneshot::Sender<(Unfinished, bool)>>,
}

impl Queue {
    pub(super) fn of_lock(name: impl AsRef<[u8]>) -> Result<Self> {
        let len = name.as_ref().len();
        probe!("limit: the name of a handle's lock is exactly at its limit", len == NAME_BYTES_MAX);
        probe!("limit: the name of a handle's lock is above its limit", len > NAME_BYTES_MAX);
        if !(1..=NAME_BYTES_MAX).contains(&len) {
            return Err(Error::Rejected(format!("the name has {len} bytes; use 1 to {NAME_BYTES_MAX}")));
        }
        Ok(Self { prefix: [name.as_ref(), b"/"].concat().into(), is_election: false })
    }

    pub(super) fn of_election(name: impl AsRef<[u8]>) -> Result<Self> {
        Ok(Self { is_election: true, ..Self::of_lock(name)? })
    }

    pub(super) fn key(&self, number: u64) -> Bytes {
        [&self.prefix[..], format!("{number:x}").as_bytes()].concat().into()
    }

    pub(super) fn range(&self) -> Range {
        Range::prefix(&self.prefix)
    }

    /// Reads the oldest key with the prefix.
    pub(super) fn first(&self) -> RangeRequest {
        let request = self.range().limit(1).request();
        RangeRequest { sort_target: SortTarget::Create.into(), sort_order: SortOrder::Ascend.into(), ..request }
    }

    /// Creates an entry, unless an earlier call has. Returns its create revision, the fencing token.
    pub(super) async fn enter(&self, store: &Store, key: &Bytes, value: &Bytes, lease: LeaseId) -> Result<u64> {
        let put = Op::put_with_lease(key, value.clone(), lease);
        let get = Op::range(Range::key(key).keys_only());
        let entered = store.txn(Txn::new().when(Compare::absent(key)).then(put).otherwise(get)).await?;
        let earlier = entered.ranges.first().and_then(|range| range.entries.first());
        Ok(earlier.map_or(entered.revision, |entry| entry.create_revision))
    }

    /// Waits until an entry is the first. Returns `false` if it was deleted.
    pub(super) async fn wait_for_turn(&self, store: &Store, key: &Bytes, token: u64) -> Result<bool> {
        loop {
            match retry(|| self.position(store, Some((key, token)))).await? {
                Position::First => return Ok(true),
                Position::Gone => return Ok(false),
                // Only the successor of a key wakes up.
                Position::Behind { key, revision } => match store.watch_after(key, revision).next_event().await {
                    Err(error) if !error.is_transient() && !matches!(error, Error::Compacted { .. }) => {
                        return Err(error);
                    }
                    _ => {}
                },
            }
        }
    }

    /// The position of the entry with this key and token; without one, that of a new entry.
    pub(super) async fn position(&self, store: &Store, own: Option<(&Bytes, u64)>) -> Result<Position> {
        let token = own.map_or(u64::MAX, |(_, token)| token);
        loop {
            let first = RangeRequest { keys_only: true, ..self.first() };
            let max_create_revision = (token - 1).try_into().unwrap_or(0);
            let last = RangeRequest { sort_order: SortOrder::Descend.into(), max_create_revision, ..first.clone() };
            let mut txn = Txn::new().then(Op::first_of(last));
            if self.is_election {
                txn = txn.then(Op::first_of(first));
            }
            if let Some((key, token)) = own {
                txn = txn.when(Compare::create_revision(key, token));
            }
            let read = store.txn(txn).await?;
            if !read.succeeded {
                return Ok(Position::Gone);
            }
            let earlier = Vec::from_iter(read.entries.into_iter().flatten().filter(|it| it.create_revision < token));
            let predecessor = match earlier.iter().find(|key| !self.is_entry(key)) {
                None => earlier.into_iter().next(),
                Some(foreign) if self.is_election => return Err(self.foreign_key(foreign)),
                Some(_) => match self.find_predecessor(store, token, read.revision).await {
                    Err(Error::Compacted { .. }) => continue,
                    found => found?,
                },
            };
            let behind = |entry: Entry| Position::Behind { key: entry.key, revision: read.revision };
            return Ok(predecessor.map_or(Position::First, behind));
        }
    }

    /// Visits all keys with the prefix, a page at a time, and skips those of longer names.
    async fn find_predecessor(&self, store: &Store, token: u64, revision: u64) -> Result<Option<Entry>> {
        let store = Store { is_stale: false, ..store.clone() };
        let end = self.range().range_end;
        let mut start = self.prefix.clone();
        let mut newest: Option<Entry> = None;
        loop {
            let page = Range::new::<Bytes>(&start..&end).at(revision).keys_only().limit(HANDLE.page_items_max.get());
            let page = store.range(page).await?;
            let Some(last) = page.entries.last() else { return Ok(newest) };
            start = match last.key[self.prefix.len()..].iter().position(|byte| *byte == b'/') {
                // '0' is the byte after '/'.
                Some(slash) => [&last.key[..self.prefix.len() + slash], b"0"].concat().into(),
                None => [&last.key[..], b"\0"].concat().into(),
            };
            let earlier = page.entries.into_iter().filter(|key| self.is_entry(key) && key.create_revision < token);
            newest = earlier.chain(newest).max_by_key(|entry| entry.create_revision);
            if !page.more {
                return Ok(newest);
            }
        }
    }

    fn is_entry(&self, key: &Entry) -> bool {
        let suffix = &key.key[self.prefix.len()..];
        let digits = suffix.strip_prefix(b"-").unwrap_or(suffix);
        let Some(LeaseId(lease)) = key.lease else { return false };
        // `name/b` with a TTL is not a candidate. A lock counts it, because the REST API does.
        let is_id = digits.len() >= RANDOM_DIGITS_MIN || digits == format!("{:x}", lease.unsigned_abs()).as_bytes();
        digits.iter().all(u8::is_ascii_hexdigit) && (is_id || !self.is_election)
    }

    fn foreign_key(&self, key: &Entry) -> Error {
        Error::Rejected(format!(
            "the key {:?} is not a candidate, but an election waits for all older keys that begin with {:?}; delete \
             the key, or give the election another name",
            key.key_str(),
            String::from_utf8_lossy(&self.prefix),
        ))
    }
}

impl EntryRemover {
    /// The task exists from the start, because a value may be dropped outside a runtime.
    pub(super) fn new(lease: &Lease, key: &[u8]) -> Self {
        let (remove, removal) = oneshot::channel::<(Unfinished, bool)>();
        let store = lease.store().clone();
        let key = bytes_of(key);
        let lost = lease.lost();
        let removing = async move {
            let Ok((unfinished, may_arrive_late)) = removal.await else { return };
            let Ok(deleted) = retry(|| store.txn(Txn::new().then(Op::delete(&key)))).await else { return };
            drop(unfinished);
            if may_arrive_late {
                probe!("handle: an entry with a shared lease may arrive after it was given up");
                timeout(LATE_ENTRY_TIMEOUT, remove_late_entries(&store, &key, deleted.revision)).await;
            }
        };
        lease.store().spawn_own(Box::pin(async move { _ = unless(lost, removing).await }));
        Self { store: lease.store().clone(), may_arrive_late: false, remove: Some(remove) }
    }

    /// The caller has deleted the entry.
    pub(super) fn set_removed(&mut self) {
        if !self.may_arrive_late {
            self.remove = None;
        }
    }
}

impl Drop for EntryRemover {
    fn drop(&mut self) {
        if let Some(remove) = self.remove.take() {
            _ = remove.send((self.store.shared.tasks.begin(), self.may_arrive_late));
        }
    }
}

/// A late entry would hold the lock for as long as its lease lives.
async fn remove_late_entries(store: &Store, key: &Bytes, mut revision: u64) -> Result<()> {
    loop {
        if store.watch_after(key, revision).next_event().await.is_err() {
            runtime::sleep(RETRY_DELAY).await;
        }
        revision = retry(|| store.txn(Txn::new().then(Op::delete(key)))).await?.revision;
    }
}
