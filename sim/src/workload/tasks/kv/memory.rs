//! What a client has seen of the keys and the history.

use std::collections::BTreeMap;

use model::api::kv::{KeyValue, KvRequest, KvResponse, TxnOp};
use model::api::{ByteString, KeyRange, Request, Response};
use model::call::Call;

use super::flow::{COMPACTION_KEY, CompactionClaim};

/// It may be incomplete or outdated, which only makes more conditions fail.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// The last seen record of each key.
    pub(crate) keys: BTreeMap<ByteString, KeyValue>,
    /// The highest revision seen.
    pub(crate) newest: i64,
    /// The revision of the client's last delete.
    pub(crate) deleted: i64,
    /// The revision of its last compaction.
    pub(crate) compacted: i64,
    pub(super) compaction_claim: CompactionClaim,
}

impl Memory {
    pub(crate) fn remember(&mut self, call: &Call) {
        let (Request::Kv(request), Some(Response::Kv(response))) = (&call.request, call.response()) else { return };
        self.newest = self.newest.max(response.revision());
        match (request, response) {
            (KvRequest::Compact { revision, .. }, _) => self.compacted = *revision,
            (KvRequest::Txn(txn), KvResponse::Txn { revision, succeeded, responses }) => {
                let ops = if *succeeded { &txn.success } else { &txn.failure };
                for (op, response) in ops.iter().zip(responses) {
                    self.remember_op(op, response);
                }
                if txn.compare.first().is_some_and(|it| *it.range.key == *COMPACTION_KEY.as_bytes()) {
                    let version = self.keys.get(&COMPACTION_KEY.into()).map_or(0, |kv| kv.version);
                    self.compaction_claim = CompactionClaim { version, revision: *revision };
                }
            }
            _ => {
                if let Some(op) = request.as_txn().success.last() {
                    self.remember_op(op, response);
                }
            }
        }
    }

    fn remember_op(&mut self, op: &TxnOp, response: &KvResponse) {
        match (op, response) {
            (TxnOp::Range(range), KvResponse::Range(found)) => self.replace(&range.range, &found.kvs),
            (TxnOp::Range(range), KvResponse::Get { kv, .. }) => self.replace(&range.range, kv.as_slice()),
            (TxnOp::Range(range), KvResponse::Page(page)) => self.replace(&range.range, &page.kvs),
            (TxnOp::Delete(delete), KvResponse::Delete { revision, deleted, .. }) => {
                self.replace(&delete.range, &[]);
                self.deleted = if *deleted > 0 { *revision } else { self.deleted };
            }
            (TxnOp::Put(put), KvResponse::Put { revision, .. } | KvResponse::Set { revision, .. }) => {
                let created = || KeyValue { create_revision: *revision, ..KeyValue::default() };
                let kv = self.keys.entry(put.key.clone()).or_insert_with(created);
                kv.value = put.value.clone();
                kv.mod_revision = *revision;
                kv.version += 1;
            }
            _ => {}
        }
    }

    /// Keys that a page lacks may be on another one.
    fn replace(&mut self, range: &KeyRange, kvs: &[KeyValue]) {
        if kvs.is_empty() {
            self.keys.retain(|key, _| !range.contains(key));
        }
        self.keys.extend(kvs.iter().map(|kv| (kv.key.clone(), kv.clone())));
    }
}
