//! Ranges, puts, deletes and transactions.

use crate::api::kv::{
    Compare, CompareResult, Delete, KeyValue, KvResponse, Operand, Put, Range, RangeResult, SortOrder, SortTarget, Txn,
    TxnOp,
};
use crate::api::{ByteString, Rejection};
use crate::state::State;
use crate::state::mvcc::Keys;

/// The checks of a transaction that depend on the machine version.
#[derive(Clone, Copy)]
pub(super) struct TxnChecks {
    /// A negative revision counts as compacted after any compaction, as in etcd's transactions.
    pub(super) is_strict: bool,
    /// A put that lacks both its key and its lease reports the key, as in etcd's transactions.
    pub(super) is_key_first: bool,
}

impl State {
    /// The keys at a revision; 0 or less is the current one.
    pub(super) fn readable(&self, revision: i64) -> Result<&Keys, Rejection> {
        match revision {
            ..=0 => Ok(self.mvcc.keys()),
            _ if revision > self.mvcc.revision => Err(Rejection::FutureRevision),
            _ if revision < self.mvcc.compacted => Err(Rejection::Compacted),
            _ => Ok(self.mvcc.keys_at(revision)),
        }
    }

    /// Filters, then sorts, then cuts. Ties stay in key order.
    pub(crate) fn range(&self, range: &Range) -> Result<KvResponse, Rejection> {
        let all = self.readable(range.revision)?.range::<ByteString, _>(range.range.bounds()).map(|(_, kv)| kv);
        let within = |revision, min, max| (min == 0 || revision >= min) && (max == 0 || revision <= max);
        let is_selected = |kv: &&KeyValue| {
            !range.count_only
                && within(kv.mod_revision, range.min_mod_revision, range.max_mod_revision)
                && within(kv.create_revision, range.min_create_revision, range.max_create_revision)
        };
        let mut selected: Vec<_> = all.clone().filter(is_selected).collect();
        selected.sort_by(|a, b| {
            let (a, b) = if range.sort_order == SortOrder::Descend { (b, a) } else { (a, b) };
            match range.sort_target {
                SortTarget::Key => a.key.cmp(&b.key),
                SortTarget::Version => a.version.cmp(&b.version),
                SortTarget::Create => a.create_revision.cmp(&b.create_revision),
                SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
                SortTarget::Value => a.value.cmp(&b.value),
            }
        });
        let limit = if range.limit > 0 { range.limit as usize } else { usize::MAX };
        Ok(KvResponse::Range(RangeResult {
            revision: self.mvcc.revision,
            kvs: selected.iter().take(limit).map(|kv| shown(kv, range.keys_only)).collect(),
            more: selected.len() > limit,
            count: all.count() as i64,
        }))
    }

    pub(super) fn put(&mut self, put: &Put) -> Result<KvResponse, Rejection> {
        if put.lease != 0 && !self.leases.exists(put.lease) {
            return Err(Rejection::LeaseNotFound);
        }
        let previous = self.mvcc.keys().get(&put.key).ok_or(Rejection::KeyNotFound);
        let value = if put.ignore_value { &previous?.value } else { &put.value };
        let lease = if put.ignore_lease { previous?.lease } else { put.lease };
        let prev_kv = self.mvcc.put(&put.key, value.clone(), lease).filter(|_| put.prev_kv);
        Ok(KvResponse::Put { revision: self.mvcc.revision, prev_kv })
    }

    pub(super) fn delete(&mut self, delete: &Delete) -> KvResponse {
        let kvs = self.mvcc.delete(|kv| delete.range.contains(&kv.key));
        let deleted = kvs.len() as i64;
        let prev_kvs = if delete.prev_kv { kvs } else { Vec::new() };
        KvResponse::Delete { revision: self.mvcc.revision, deleted, prev_kvs }
    }

    pub(super) fn txn(&mut self, txn: &Txn, checks: TxnChecks) -> Result<KvResponse, Rejection> {
        let (succeeded, responses) = self.run_branch(&self.clone(), txn, checks)?;
        Ok(KvResponse::Txn { revision: self.mvcc.revision, succeeded, responses })
    }

    /// Comparisons, nested ones too, and revisions refer to the state `before` the transaction. Each operation sees the
    /// changes of the earlier ones.
    fn run_branch(
        &mut self,
        before: &Self,
        txn: &Txn,
        checks: TxnChecks,
    ) -> Result<(bool, Vec<KvResponse>), Rejection> {
        let succeeded = txn.compare.iter().all(|compare| before.holds(compare));
        let responses = if succeeded { &txn.success } else { &txn.failure }.iter().map(|op| match op {
            TxnOp::Range(range) if checks.is_strict && range.revision < before.mvcc.last_compaction().min(0) => {
                Err(Rejection::Compacted)
            }
            TxnOp::Range(range) => before.readable(range.revision).and_then(|_| self.range(range)),
            TxnOp::Put(put) if checks.is_key_first && put.ignore_value && !self.mvcc.keys().contains_key(&put.key) => {
                Err(Rejection::KeyNotFound)
            }
            TxnOp::Put(put) => self.put(put),
            TxnOp::Delete(delete) => Ok(self.delete(delete)),
            TxnOp::Txn(nested) => {
                let (succeeded, responses) = self.run_branch(before, nested, checks)?;
                Ok(KvResponse::Txn { revision: 0, succeeded, responses })
            }
        });
        Ok((succeeded, responses.collect::<Result<_, _>>()?))
    }

    /// A comparison must hold for every key of its range. An empty range is like one missing key: its numbers are 0,
    /// and it has no value to compare.
    pub(crate) fn holds(&self, compare: &Compare) -> bool {
        let holds_for = |kv: &KeyValue| {
            let ordering = match &compare.operand {
                Operand::Version(version) => kv.version.cmp(version),
                Operand::CreateRevision(revision) => kv.create_revision.cmp(revision),
                Operand::ModRevision(revision) => kv.mod_revision.cmp(revision),
                Operand::Value(value) => kv.value.cmp(value),
                Operand::Lease(lease) => kv.lease.cmp(lease),
            };
            match compare.result {
                CompareResult::Equal => ordering.is_eq(),
                CompareResult::Greater => ordering.is_gt(),
                CompareResult::Less => ordering.is_lt(),
                CompareResult::NotEqual => ordering.is_ne(),
            }
        };
        match self.mvcc.range(&compare.range).next() {
            Some(_) => self.mvcc.range(&compare.range).all(holds_for),
            None => !matches!(compare.operand, Operand::Value(_)) && holds_for(&KeyValue::default()),
        }
    }
}

/// A record as a response has it.
pub(super) fn shown(kv: &KeyValue, keys_only: bool) -> KeyValue {
    KeyValue { value: if keys_only { ByteString::default() } else { kv.value.clone() }, ..kv.clone() }
}
