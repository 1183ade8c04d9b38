//! Normalization of unknown enum values, negative bounds and overlong range bounds. A request is rewritten to an
//! equivalent one before it is proposed, so that every machine version responds as etcd does.

use bytes::Bytes;

use super::{Compare, CompareResult, CompareTarget, Operand, RangeRequest, Request, TxnRequest};
use crate::KEY_BYTES_MAX;

impl RangeRequest {
    /// Makes a negative upper bound match no key, and shortens a first key longer than [`KEY_BYTES_MAX`].
    pub fn normalize(&mut self) {
        shorten(&mut self.key, &mut self.range_end);
        if self.max_mod_revision < 0 || self.max_create_revision < 0 {
            self.min_mod_revision = i64::MAX;
        }
    }
}

impl TxnRequest {
    /// Normalizes all ranges. An unknown target equals everything; an unknown operator holds if the field exists.
    pub fn normalize(&mut self) {
        for compare in &mut self.compare {
            normalize(compare);
        }
        for op in self.success.iter_mut().chain(&mut self.failure) {
            match &mut op.request {
                Some(Request::Range(range)) => range.normalize(),
                Some(Request::DeleteRange(delete)) => shorten(&mut delete.key, &mut delete.range_end),
                Some(Request::Txn(txn)) => txn.normalize(),
                _ => {}
            }
        }
    }
}

fn normalize(compare: &mut Compare) {
    shorten(&mut compare.key, &mut compare.range_end);
    let always = -1;
    let if_there = 0;
    let never = i64::MAX;
    let version_above = match (CompareTarget::try_from(compare.target), CompareResult::try_from(compare.result)) {
        (Ok(_), Ok(_)) => return,
        (Ok(CompareTarget::Value), Err(_)) => if_there,
        (_, Err(_) | Ok(CompareResult::Equal)) => always,
        (Err(_), Ok(_)) => never,
    };
    compare.set_target(CompareTarget::Version);
    compare.set_result(CompareResult::Greater);
    compare.operand = Some(Operand::Version(version_above));
}

/// Starts a range at its first possible key. Paginating clients continue at their last key plus one byte.
fn shorten(key: &mut Bytes, range_end: &mut Bytes) {
    if key.len() <= KEY_BYTES_MAX {
        return;
    }
    key.truncate(KEY_BYTES_MAX);
    match key.iter().rposition(|byte| *byte < u8::MAX).filter(|_| !range_end.is_empty()) {
        Some(at) => *key = [&key[..at], &[key[at] + 1]].concat().into(),
        None => range_end.clone_from(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn normalizing_an_overlong_bound_keeps_the_same_keys() {
        let longest = |first: u8, rest: u8| [&[first][..], &[rest; KEY_BYTES_MAX - 1]].concat();
        let keys = [longest(1, 1), longest(1, 2), longest(1, 255), longest(255, 255), vec![1], vec![2]];
        for (last, end) in keys.iter().flat_map(|last| ["", "\0", "\x02"].map(|end| (last, end))) {
            let original = RangeRequest {
                key: [last, &[0][..]].concat().into(),
                range_end: end.into(),
                ..RangeRequest::default()
            };
            let mut normal = original.clone();
            normal.normalize();
            assert_eq!(normal.check(), Ok(()));
            assert!(keys.iter().all(|key| normal.key_range().contains(key) == original.key_range().contains(key)));
        }
    }
}
