//! The atomic requests of locks and elections. As in etcd, each is a request of the KV service, and has its
//! permissions and limits.

use super::auth::Caller;
use super::{Context, State};
use crate::api::kv::{
    Compare, CompareResult, Delete, KeyValue, KvRequest, KvResponse, Operand, Put, Range, Txn, TxnOp,
};
use crate::api::lock::{LeaderKey, LockRequest, LockResponse, entry_key, queue_range};
use crate::api::{ByteString, KeyRange, Rejection, Request, Response};

impl State {
    /// The entries of a queue, the holder first. For etcd's API they are all keys below the name. For REST they have a
    /// lease and a hexadecimal suffix, so that the locks `a` and `a/b` are independent.
    pub(crate) fn queue(&self, name: &ByteString, is_rest: bool) -> Vec<&KeyValue> {
        let is_number = |text: &[u8]| text.strip_prefix(b"-").unwrap_or(text).iter().all(u8::is_ascii_hexdigit);
        let is_entry = |kv: &&KeyValue| !is_rest || (kv.lease != 0 && is_number(&kv.key[name.len() + 1..]));
        let mut entries: Vec<_> = self.mvcc.range(&queue_range(name)).filter(is_entry).collect();
        entries.sort_by_key(|kv| kv.create_revision);
        entries
    }

    pub(super) fn execute_lock(
        &mut self,
        context: &Context,
        caller: &Caller,
        request: &LockRequest,
    ) -> Result<LockResponse, Rejection> {
        // Returns whether the comparisons held.
        let run = |state: &mut Self, request| {
            let response;
            (response, *state) = state.execute(context, caller, &Request::Kv(request))?;
            Ok(!matches!(response, Response::Kv(KvResponse::Txn { succeeded: false, .. })))
        };
        Ok(match request {
            LockRequest::Acquire(_) | LockRequest::Observe { .. } | LockRequest::Malformed(_) => {
                unreachable!("the request is compound")
            }
            LockRequest::Unlock { key } => {
                run(self, KvRequest::Delete(delete(key)))?;
                LockResponse::Done { revision: self.mvcc.revision }
            }
            LockRequest::Proclaim { leader, value } => {
                let leader = leader.as_ref().ok_or(Rejection::NoLeaderKey)?;
                run(self, proclamation(leader, value))?.then_some(()).ok_or(Rejection::NotInQueue)?;
                LockResponse::Done { revision: self.mvcc.revision }
            }
            LockRequest::Resign { leader } => {
                let LeaderKey { key, rev, .. } = leader.as_ref().ok_or(Rejection::NoLeaderKey)?;
                run(self, delete_if_created(key, *rev))?;
                LockResponse::Done { revision: self.mvcc.revision }
            }
            LockRequest::Leader { name } => {
                run(self, read_queue(name))?;
                let kv = self.queue(name, false).first().copied().cloned().ok_or(Rejection::NoElectionLeader)?;
                LockResponse::Leader { revision: self.mvcc.revision, kv }
            }
            // No alarm stops REST's reads of the current keys.
            LockRequest::Get { name } => {
                self.authorize_read(caller, &queue_range(name))?;
                let queue = self.queue(name, true);
                let holder = queue.first().map(|kv| (LeaderKey::of(name, kv), kv.value.clone()));
                LockResponse::Status { revision: self.mvcc.revision, holder, waiting: queue.len().saturating_sub(1) }
            }
            LockRequest::Release { name, token } => {
                self.authorize_read(caller, &queue_range(name))?;
                let holder = self.queue(name, true).first().copied().filter(|kv| kv.create_revision == *token);
                let key = holder.map_or_else(|| entry_key(name, 0), |kv| kv.key.clone());
                let released = run(self, delete_if_created(&key, *token))?;
                LockResponse::Released { revision: self.mvcc.revision, released }
            }
        })
    }
}

/// The largest write that a request for an existing entry can make.
pub(crate) fn largest_write(request: &LockRequest) -> Option<KvRequest> {
    match request {
        LockRequest::Unlock { key } => Some(KvRequest::Delete(delete(key))),
        LockRequest::Proclaim { leader, value } => Some(proclamation(leader.as_ref()?, value)),
        LockRequest::Resign { leader } => leader.as_ref().map(|leader| delete_if_created(&leader.key, leader.rev)),
        // The client does not know the holder's key. This lease gives the longest one.
        LockRequest::Release { name, token } => Some(delete_if_created(&entry_key(name, i64::MIN), *token)),
        _ => None,
    }
}

fn proclamation(LeaderKey { key, rev, lease, .. }: &LeaderKey, value: &ByteString) -> KvRequest {
    let put = Put { key: key.clone(), value: value.clone(), lease: *lease, ..Put::default() };
    if_created(key, *rev, TxnOp::Put(put))
}

pub(crate) fn read_queue(name: &ByteString) -> KvRequest {
    KvRequest::Range(Range { range: queue_range(name), count_only: true, ..Range::default() })
}

/// Runs an operation if the key has this create revision.
pub fn if_created(key: &ByteString, revision: i64, op: TxnOp) -> KvRequest {
    KvRequest::Txn(Txn { compare: vec![is_created_at(key, revision)], success: vec![op], failure: Vec::new() })
}

fn delete_if_created(key: &ByteString, revision: i64) -> KvRequest {
    if_created(key, revision, TxnOp::Delete(delete(key)))
}

pub(crate) fn is_created_at(key: &ByteString, revision: i64) -> Compare {
    let range = KeyRange::key(key.clone());
    Compare { range, result: CompareResult::Equal, operand: Operand::CreateRevision(revision) }
}

fn delete(key: &ByteString) -> Delete {
    Delete { range: KeyRange::key(key.clone()), prev_kv: false }
}
