//! Validation of requests that does not depend on the state.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::probe;

use super::{DeleteRangeRequest, PutRequest, RangeRequest, Request, RequestOp, SortOrder, SortTarget, TxnRequest};
use crate::{KEY_BYTES_MAX, KeyRange, KvError, KvResult, Settings};

impl RangeRequest {
    /// Validates the request.
    ///
    /// # Errors
    /// The reason why the request is invalid.
    pub fn check(&self) -> KvResult<()> {
        check_key(&self.key)?;
        match (SortOrder::try_from(self.sort_order), SortTarget::try_from(self.sort_target)) {
            (Ok(_), Ok(_)) => Ok(()),
            _ => Err(KvError::InvalidSort),
        }
    }

    /// The requested keys.
    pub fn key_range(&self) -> KeyRange {
        KeyRange::new(&self.key, &self.range_end)
    }
}

impl PutRequest {
    /// Validates the request.
    ///
    /// # Errors
    /// The reason why the request is invalid.
    pub fn check(&self) -> KvResult<()> {
        check_key(&self.key)?;
        if self.ignore_value && !self.value.is_empty() {
            Err(KvError::ValueProvided)
        } else if self.ignore_lease && self.lease != 0 {
            Err(KvError::LeaseProvided)
        } else {
            Ok(())
        }
    }
}

impl DeleteRangeRequest {
    /// Validates the request.
    ///
    /// # Errors
    /// The reason why the request is invalid.
    pub fn check(&self) -> KvResult<()> {
        check_key(&self.key)
    }

    /// The requested keys.
    pub fn key_range(&self) -> KeyRange {
        KeyRange::new(&self.key, &self.range_end)
    }
}

/// The protobuf decoder allows 100 levels; each nested transaction needs two, and the response a few more.
const NESTED_MAX: usize = 48;

impl TxnRequest {
    /// Validates the transaction. No combination of branches may change a key twice.
    ///
    /// # Errors
    /// The reason why the request is invalid.
    pub fn check(&self) -> KvResult<()> {
        self.check_within(Settings::default().txn_ops_max)
    }

    /// As [`check`](Self::check), for a store with this [limit](Settings::txn_ops_max).
    ///
    /// # Errors
    /// The reason why the request is invalid.
    pub fn check_within(&self, ops_max: u32) -> KvResult<()> {
        self.check_ops(ops_max as usize, NESTED_MAX)?;
        check_changes(&self.success)?;
        check_changes(&self.failure)
    }

    /// Whether both branches contain only range requests.
    pub fn only_reads(&self) -> bool {
        let reads = |op: &RequestOp| matches!(op.request, Some(Request::Range(_)));
        self.success.iter().chain(&self.failure).all(reads)
    }

    /// Whether any branch contains a put.
    pub(crate) fn may_put(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match &op.request {
            Some(Request::Txn(txn)) => txn.may_put(),
            request => matches!(request, Some(Request::Put(_))),
        })
    }

    fn check_ops(&self, ops_max: usize, nested_max: usize) -> KvResult<()> {
        let ops = self.compare.len().max(self.success.len()).max(self.failure.len());
        let left = ops_max.checked_sub(ops).ok_or(KvError::TooManyOps)?;
        probe!("limit: a transaction has the most operations", left == 0);
        probe!("limit: transactions nest to the maximum depth", nested_max == 0);
        self.compare.iter().try_for_each(|compare| check_key(&compare.key))?;
        self.success.iter().chain(&self.failure).try_for_each(|op| match &op.request {
            Some(Request::Range(range)) => range.check(),
            Some(Request::Put(put)) => put.check(),
            Some(Request::DeleteRange(delete)) => delete.check(),
            Some(Request::Txn(txn)) => {
                probe!("limit: transactions nest above the maximum depth", nested_max == 0);
                txn.check_ops(left, nested_max.checked_sub(1).ok_or(KvError::TooManyOps)?)
            }
            // etcd returns this error, too.
            None => Err(KvError::KeyNotFound),
        })
    }
}

/// Checks that no two operations of a branch can change the same key. Two deletes may overlap: the second finds
/// nothing. So may the two branches of a nested transaction, since only one is taken.
fn check_changes(ops: &[RequestOp]) -> KvResult<()> {
    if let [] | [RequestOp { request: Some(Request::Put(_)) }] = ops {
        return Ok(());
    }
    let mut puts = BTreeMap::new();
    let mut deletes = Vec::new();
    for (number, op) in ops.iter().enumerate() {
        if let Some(Request::Txn(txn)) = &op.request {
            check_changes(&txn.success)?;
            check_changes(&txn.failure)?;
        }
        for change in changes(op) {
            match change {
                Effect::Put(key) if puts.insert(key, number).is_some_and(|other| other != number) => {
                    return Err(KvError::DuplicateKey);
                }
                Effect::Put(_) => {}
                Effect::Delete(range) => deletes.push((range, number)),
            }
        }
    }
    let puts: Vec<(&Bytes, usize)> = puts.into_iter().collect();
    // For each put, the next put of another operation, so that a delete is compared with only two puts.
    let mut others = vec![puts.len(); puts.len()];
    for at in (1..puts.len()).rev() {
        others[at - 1] = if puts[at].1 == puts[at - 1].1 { others[at] } else { at };
    }
    let meets = |(range, number): &(KeyRange, usize)| {
        let first = puts.partition_point(|(key, _)| *key < range.first());
        let is_other = |at: usize| puts.get(at).is_some_and(|(key, other)| other != number && range.contains(key));
        is_other(first) || others.get(first).is_some_and(|next| is_other(*next))
    };
    if deletes.iter().any(meets) { Err(KvError::DuplicateKey) } else { Ok(()) }
}

enum Effect<'a> {
    Put(&'a Bytes),
    Delete(KeyRange),
}

/// What an operation may change, in all of its branches.
fn changes(op: &RequestOp) -> Vec<Effect<'_>> {
    match &op.request {
        Some(Request::Put(put)) => vec![Effect::Put(&put.key)],
        Some(Request::DeleteRange(delete)) => vec![Effect::Delete(delete.key_range())],
        Some(Request::Txn(txn)) => txn.success.iter().chain(&txn.failure).flat_map(changes).collect(),
        Some(Request::Range(_)) | None => vec![],
    }
}

pub(crate) fn check_key(key: &Bytes) -> KvResult<()> {
    probe!("limit: a key has the maximum length", key.len() == KEY_BYTES_MAX);
    probe!("limit: a key is above the maximum length", key.len() > KEY_BYTES_MAX);
    match key.len() {
        0 => Err(KvError::EmptyKey),
        len if len > KEY_BYTES_MAX => Err(KvError::KeyTooLong),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::api::Compare;

    const OPS_MAX: usize = 128;

    fn put(key: &'static str) -> RequestOp {
        Request::Put(PutRequest { key: key.into(), ..PutRequest::default() }).into()
    }

    fn delete(key: &'static str, end: &'static str) -> RequestOp {
        Request::DeleteRange(DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false }).into()
    }

    fn txn(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> TxnRequest {
        TxnRequest { compare: vec![], success, failure }
    }

    fn inner(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
        Request::Txn(txn(success, failure)).into()
    }

    #[test]
    fn duplicate_keys_in_a_transaction_are_rejected() {
        for ops in [
            vec![put("a"), put("a")],
            vec![put("a"), delete("a", "")],
            vec![delete("a", "c"), put("b")],
            vec![put("a"), inner(vec![put("a")], vec![])],
            vec![inner(vec![put("a")], vec![]), inner(vec![], vec![put("a")])],
            vec![inner(vec![put("a")], vec![]), inner(vec![delete("a", "")], vec![])],
            vec![inner(vec![put("a"), put("a")], vec![])],
        ] {
            assert_eq!(txn(ops.clone(), vec![]).check(), Err(KvError::DuplicateKey), "{ops:?}");
            assert_eq!(txn(vec![], ops.clone()).check(), Err(KvError::DuplicateKey), "{ops:?}");
        }
        for ops in [
            vec![put("a"), put("b"), delete("c", "d")],
            vec![delete("a", "c"), delete("b", "d")],
            vec![inner(vec![put("a")], vec![put("a")])],
            vec![inner(vec![put("a")], vec![delete("a", "")])],
        ] {
            assert_eq!(txn(ops.clone(), ops.clone()).check(), Ok(()), "{ops:?}");
        }
    }

    proptest! {
        /// Each operation puts keys in one branch and deletes ranges in the other, which is allowed.
        #[test]
        fn overlapping_operations_are_detected(
            ops in vec((btree_set(0..9usize, 0..4), vec((0..9usize, 0..9usize), 0..3)), 1..6),
        ) {
            const KEYS: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
            let one = |(puts, deletes): &(BTreeSet<usize>, Vec<(usize, usize)>)| {
                let deletes = deletes.iter().map(|(first, end)| delete(KEYS[*first], KEYS[*end]));
                inner(puts.iter().map(|key| put(KEYS[*key])).collect(), deletes.collect())
            };
            let meets = |i: usize, j: usize| i != j && ops[i].0.iter().any(|key| {
                ops[j].0.contains(key) || ops[j].1.iter().any(|(first, end)| (first..end).contains(&key))
            });
            let any = (0..ops.len()).any(|i| (0..ops.len()).any(|j| meets(i, j)));
            let checked = txn(ops.iter().map(one).collect(), vec![]).check();
            prop_assert_eq!(checked, if any { Err(KvError::DuplicateKey) } else { Ok(()) });
        }
    }

    #[test]
    fn the_number_of_operations_is_limited_at_every_level() {
        let many = |count| (0..count).map(|_| delete("a", "")).collect::<Vec<_>>();
        assert_eq!(txn(many(OPS_MAX), vec![]).check(), Ok(()));
        assert_eq!(txn(vec![], many(OPS_MAX + 1)).check(), Err(KvError::TooManyOps));
        assert_eq!(txn(vec![inner(many(OPS_MAX - 1), vec![])], vec![]).check(), Ok(()));
        assert_eq!(txn(vec![inner(many(OPS_MAX), vec![])], vec![]).check(), Err(KvError::TooManyOps));
        let compare = vec![Compare { key: "a".into(), ..Compare::default() }; OPS_MAX + 1];
        assert_eq!(TxnRequest { compare, ..TxnRequest::default() }.check(), Err(KvError::TooManyOps));
    }

    #[test]
    fn invalid_requests_get_specific_errors() {
        assert_eq!(txn(vec![RequestOp::default()], vec![]).check(), Err(KvError::KeyNotFound));
        assert_eq!(txn(vec![put("")], vec![]).check(), Err(KvError::EmptyKey));
        let put = PutRequest { key: "a".into(), value: "b".into(), lease: 1, ..PutRequest::default() };
        assert_eq!(put.check(), Ok(()));
        assert_eq!(PutRequest { ignore_value: true, ..put.clone() }.check(), Err(KvError::ValueProvided));
        assert_eq!(PutRequest { ignore_lease: true, ..put }.check(), Err(KvError::LeaseProvided));
        let range = RangeRequest { key: "a".into(), sort_target: 5, ..RangeRequest::default() };
        assert_eq!(range.check(), Err(KvError::InvalidSort));
        let key = Bytes::from(vec![b'a'; KEY_BYTES_MAX + 1]);
        assert_eq!(RangeRequest { key, ..RangeRequest::default() }.check(), Err(KvError::KeyTooLong));
    }
}
