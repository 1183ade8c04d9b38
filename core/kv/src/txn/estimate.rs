//! Estimates the response to a transaction, so that a node can reserve its memory first.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::StateRef;

use crate::api::{RangeRequest, Request, RequestOp, TxnRequest};
use crate::mvcc::range::{KV_BYTES, range_bytes};

/// Estimates the memory of a transaction's response, up to `bytes_max`, for the branches that return the most. It reads
/// no value.
pub fn txn_bytes(state: &(impl StateRef + ?Sized), txn: &TxnRequest, bytes_max: usize) -> usize {
    let branch_bytes = |ops| Estimator { state, puts: BTreeMap::new() }.branch(ops, bytes_max);
    branch_bytes(&txn.success).max(branch_bytes(&txn.failure))
}

struct Estimator<'a, S: ?Sized> {
    state: &'a S,
    /// The lengths of the values that earlier operations may have put, which a range returns.
    puts: BTreeMap<&'a Bytes, usize>,
}

impl<'a, S: StateRef + ?Sized> Estimator<'a, S> {
    fn branch(&mut self, ops: &'a [RequestOp], bytes_max: usize) -> usize {
        let mut bytes = 0;
        for request in ops.iter().filter_map(|op| op.request.as_ref()) {
            if bytes < bytes_max {
                bytes += self.operation(request, bytes_max - bytes);
            }
        }
        bytes.min(bytes_max)
    }

    fn operation(&mut self, request: &'a Request, bytes_max: usize) -> usize {
        let stored_bytes = |key: &Bytes, range_end: &Bytes| {
            let keys = RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() };
            range_bytes(self.state, &keys, bytes_max)
        };
        match request {
            Request::Range(range) => range_bytes(self.state, range, bytes_max) + self.own_bytes(range),
            Request::Put(put) => {
                let bytes = if put.prev_kv { stored_bytes(&put.key, &Bytes::new()) } else { 0 };
                self.puts.insert(&put.key, put.value.len());
                bytes
            }
            Request::DeleteRange(delete) if delete.prev_kv => stored_bytes(&delete.key, &delete.range_end),
            Request::DeleteRange(_) => 0,
            Request::Txn(inner) => self.branch(&inner.success, bytes_max).max(self.branch(&inner.failure, bytes_max)),
        }
    }

    fn own_bytes(&self, range: &RangeRequest) -> usize {
        let keys = range.key_range();
        let own = self.puts.range::<&Bytes, _>(keys.first()..).take_while(|(key, _)| keys.contains(key));
        own.map(|(key, value_len)| KV_BYTES + key.len() + value_len).sum()
    }
}
