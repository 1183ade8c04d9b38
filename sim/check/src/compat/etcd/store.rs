//! The simplest possible MVCC store: a full copy of the keys at every revision.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::request::{
    Condition, KeyValue, Put, Range, RangeResult, Step, StepResult, Txn, Write, WriteOutput, WriteResponse,
};
use super::retention::RetentionModel;

/// The requested revision has been compacted.
pub const COMPACTED: &str = "mvcc: required revision has been compacted";
/// The requested revision does not exist yet.
pub const FUTURE: &str = "mvcc: required revision is a future revision";
/// There is no such lease.
pub const NO_LEASE: &str = "requested lease not found";
const LEASE_EXISTS: &str = "lease already exists";
const NO_KEY: &str = "key not found";

/// How many revisions are skipped when another cluster takes over the store.
const SKIPPED_BY_NEW_CLUSTER: u64 = 1_000_000_000;
const TTL_S_MIN: i64 = 1;

/// All keys at some revision.
pub type Keys = BTreeMap<String, Arc<KeyValue>>;

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: String,
    /// The revision of the change.
    pub revision: u64,
    /// The previous value.
    pub before: Option<Arc<KeyValue>>,
    /// The new value; `None` for a delete.
    pub after: Option<Arc<KeyValue>>,
}

#[derive(Clone, Debug, Default)]
struct RevisionState {
    keys: Keys,
    changes: Vec<Change>,
    /// The compaction revision when this revision was created.
    compacted: u64,
}

/// The model store, with all its past revisions.
#[derive(Clone, Debug)]
pub struct Store {
    /// Revision 0 is that of a store without a history.
    revisions: BTreeMap<u64, RevisionState>,
    /// The cluster id, once it is set.
    cluster: Option<u64>,
    /// The oldest revision that can be read.
    compacted: u64,
    /// Each lease's TTL in seconds, and its expiry.
    leases: BTreeMap<i64, (i64, Duration)>,
    retention: RetentionModel,
}

impl Default for Store {
    fn default() -> Self {
        let revisions = BTreeMap::from([(0, RevisionState::default())]);
        Self { revisions, cluster: None, compacted: 0, leases: BTreeMap::new(), retention: RetentionModel::default() }
    }
}

impl Store {
    /// The newest revision.
    pub fn revision(&self) -> u64 {
        self.revisions.last_key_value().map_or(0, |(revision, _)| *revision)
    }

    /// The oldest revision that can be read.
    pub fn compacted(&self) -> u64 {
        self.compacted
    }

    /// The revision of the last auto-compaction; 0 if there was none.
    pub fn compacted_by_age(&self) -> u64 {
        self.retention.compacted
    }

    /// A lower bound for the compaction revision of a node that is at `revision`.
    pub(super) fn compacted_at(&self, revision: u64) -> u64 {
        self.revisions.get(&revision).map_or(0, |revision| revision.compacted)
    }

    /// The keys at `revision`, if that revision exists.
    pub fn keys_at(&self, revision: u64) -> Option<&Keys> {
        self.revisions.get(&revision).map(|revision| &revision.keys)
    }

    /// All changes from `revision` on, in order.
    pub fn changes_from(&self, revision: u64) -> impl Iterator<Item = &Change> {
        self.revisions.range(revision..).flat_map(|(_, revision)| &revision.changes)
    }

    fn current(&self) -> &Keys {
        &self.revisions[&self.revision()].keys
    }

    /// Applies a write at cluster time `time`.
    pub fn apply(&mut self, write: &Write, time: Duration) -> WriteResponse {
        if self.revision() == 0 {
            // To clients, revision 0 means "latest".
            self.revisions.insert(1, RevisionState::default());
            self.compacted = 1;
        } else {
            self.auto_compact(time);
        }
        let outcome = self.try_apply(write, time).map_err(str::to_owned);
        WriteResponse { revision: self.revision(), outcome }
    }

    fn try_apply(&mut self, write: &Write, time: Duration) -> Result<WriteOutput, &'static str> {
        match write {
            Write::Begin(cluster) => {
                if self.cluster.replace(*cluster).is_some_and(|before| before != *cluster) {
                    // Clients may remember later revisions than this store has.
                    self.compacted = self.revision() + SKIPPED_BY_NEW_CLUSTER;
                    let keys = self.current().clone();
                    self.revisions
                        .insert(self.compacted, RevisionState { keys, changes: Vec::new(), compacted: self.compacted });
                }
                Ok(WriteOutput::Done)
            }
            Write::Txn(txn) => self.transact(txn),
            Write::Compact(revision) if *revision <= self.compacted => Err(COMPACTED),
            Write::Compact(revision) if *revision > self.revision() => Err(FUTURE),
            Write::Compact(revision) => {
                self.compacted = *revision;
                Ok(WriteOutput::Done)
            }
            Write::Grant { id, .. } if *id == 0 || self.leases.contains_key(id) => Err(LEASE_EXISTS),
            Write::Grant { id, ttl_s } => {
                let ttl_s = (*ttl_s).max(TTL_S_MIN);
                self.leases.insert(*id, (ttl_s, time + seconds(ttl_s)));
                Ok(WriteOutput::Ttls(vec![ttl_s]))
            }
            Write::Renew(ids) => Ok(WriteOutput::Ttls(ids.iter().map(|id| self.renew(*id, time)).collect())),
            Write::Revoke(id) if !self.leases.contains_key(id) => Err(NO_LEASE),
            Write::Revoke(id) => {
                self.revoke(*id);
                Ok(WriteOutput::Done)
            }
            Write::Retain(seconds) => {
                self.retention.set_period(*seconds);
                Ok(WriteOutput::Done)
            }
        }
    }

    fn renew(&mut self, id: i64, time: Duration) -> i64 {
        let Some((ttl_s, expires)) = self.leases.get_mut(&id) else { return 0 };
        *expires = time + seconds(*ttl_s);
        *ttl_s
    }

    fn auto_compact(&mut self, time: Duration) {
        let revision = self.revision();
        self.compacted = self.retention.compact_by_age(revision, time).max(self.compacted);
    }

    /// Runs auto-compaction, then revokes the expired leases in order of expiry.
    pub fn expire(&mut self, time: Duration) {
        if self.revision() > 0 {
            self.auto_compact(time);
        }
        let mut due: Vec<_> = self.leases.iter().map(|(id, (_, expires))| (*expires, *id)).collect();
        due.retain(|(expires, _)| *expires <= time);
        due.sort_unstable();
        for (_, id) in due {
            self.revoke(id);
        }
    }

    /// Revokes a lease and deletes its keys in one revision.
    fn revoke(&mut self, id: i64) {
        self.leases.remove(&id);
        let attached: Vec<_> = self.current().values().filter(|item| item.lease == id).cloned().collect();
        let mut batch = WriteBatch::new(self);
        for item in &attached {
            batch.remove(&item.key);
        }
        let pending = batch.pending;
        self.commit(pending);
    }

    fn commit(&mut self, pending: RevisionState) {
        if !pending.changes.is_empty() {
            self.revisions.insert(self.revision() + 1, pending);
        }
    }

    fn transact(&mut self, txn: &Txn) -> Result<WriteOutput, &'static str> {
        let before = self.current();
        let succeeds = txn.conditions.iter().all(|(key, condition)| holds(before.get(key), condition));
        let steps = if succeeds { &txn.then } else { &txn.otherwise };
        // All steps are validated before any is applied.
        steps.iter().try_for_each(|step| self.validate(step))?;
        let mut batch = WriteBatch::new(self);
        let results = steps.iter().map(|step| batch.step(step)).collect();
        let pending = batch.pending;
        self.commit(pending);
        Ok(WriteOutput::Txn(succeeds, results))
    }

    fn validate(&self, step: &Step) -> Result<(), &'static str> {
        match step {
            Step::Range(range) if range.revision > self.revision() => Err(FUTURE),
            Step::Range(range) if range.revision > 0 && range.revision < self.compacted => Err(COMPACTED),
            Step::Put(put) if put.lease != 0 && !self.leases.contains_key(&put.lease) => Err(NO_LEASE),
            Step::Put(put) if put.keeps_lease && !self.current().contains_key(&put.key) => Err(NO_KEY),
            Step::Range(_) | Step::Put(_) | Step::Delete(_) => Ok(()),
        }
    }
}

fn seconds(count: i64) -> Duration {
    Duration::from_secs(count.unsigned_abs())
}

fn holds(item: Option<&Arc<KeyValue>>, condition: &Condition) -> bool {
    let number = |of: fn(&KeyValue) -> u64| item.map_or(0, |item| of(item));
    match condition {
        Condition::Version(version) => number(|item| item.version) == *version,
        Condition::Created(revision) => number(|item| item.created) == *revision,
        Condition::Changed(revision) => number(|item| item.changed) == *revision,
        Condition::Value(value) => item.is_some_and(|item| item.value == *value),
        Condition::Lease(lease) => item.map_or(0, |item| item.lease) == *lease,
    }
}

/// The result of reading `range` from `keys` while the store is at `revision`.
pub fn find(keys: &Keys, range: &Range, revision: u64) -> RangeResult {
    let mut items: Vec<KeyValue> =
        keys.values().filter(|item| range.span.contains(&item.key)).map(|item| KeyValue::clone(item)).collect();
    let count = items.len() as u64;
    if range.count_only {
        return RangeResult { revision, items: Vec::new(), more: false, count };
    }
    if range.newest_first {
        items.sort_by_key(|item| Reverse(item.created));
    }
    let more = range.limit > 0 && count > range.limit;
    if more {
        items.truncate(range.limit as usize);
    }
    if range.keys_only {
        for item in &mut items {
            item.value.clear();
        }
    }
    RangeResult { revision, items, more, count }
}

/// A revision under construction.
struct WriteBatch<'a> {
    store: &'a Store,
    pending: RevisionState,
}

impl<'a> WriteBatch<'a> {
    fn new(store: &'a Store) -> Self {
        Self {
            store,
            pending: RevisionState { keys: store.current().clone(), changes: Vec::new(), compacted: store.compacted },
        }
    }

    /// The store's revision with the changes so far.
    fn revision(&self) -> u64 {
        self.store.revision() + u64::from(!self.pending.changes.is_empty())
    }

    fn step(&mut self, step: &Step) -> StepResult {
        match step {
            Step::Range(range) => {
                let then = self.store.keys_at(range.revision).filter(|_| range.revision > 0);
                StepResult::Range(find(then.unwrap_or(&self.pending.keys), range, self.revision()))
            }
            Step::Put(put) => {
                let before = self.put(put).filter(|_| put.wants_before);
                StepResult::Put { revision: self.revision(), before: before.map(|item| KeyValue::clone(&item)) }
            }
            Step::Delete(delete) => {
                let gone: Vec<_> =
                    self.pending.keys.values().filter(|item| delete.span.contains(&item.key)).cloned().collect();
                for item in &gone {
                    self.remove(&item.key);
                }
                let before = gone.iter().filter(|_| delete.wants_before).map(|item| KeyValue::clone(item)).collect();
                StepResult::Delete { revision: self.revision(), deleted: gone.len() as u64, before }
            }
        }
    }

    fn put(&mut self, put: &Put) -> Option<Arc<KeyValue>> {
        let before = self.pending.keys.get(&put.key).cloned();
        let revision = self.store.revision() + 1;
        let after = Arc::new(KeyValue {
            key: put.key.clone(),
            value: put.value.clone(),
            created: before.as_ref().map_or(revision, |before| before.created),
            changed: revision,
            version: before.as_ref().map_or(1, |before| before.version + 1),
            lease: before.as_ref().filter(|_| put.keeps_lease).map_or(put.lease, |before| before.lease),
        });
        self.pending.keys.insert(put.key.clone(), after.clone());
        self.pending.changes.push(Change {
            key: put.key.clone(),
            revision,
            before: before.clone(),
            after: Some(after),
        });
        before
    }

    fn remove(&mut self, key: &str) {
        let revision = self.store.revision() + 1;
        let before = self.pending.keys.remove(key);
        self.pending.changes.push(Change { key: key.to_owned(), revision, before, after: None });
    }
}
