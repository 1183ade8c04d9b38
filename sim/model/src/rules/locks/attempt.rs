//! A call that waits for a lock, and the entries that may be its own.

use crate::api::kv::{Compare, KeyValue, KvRequest, Put, Range, Txn, TxnOp};
use crate::api::lock::{Acquire, LockRequest, LockResponse, entry_key, queue_range};
use crate::api::{KeyRange, Rejection, Request, Response};
use crate::call::Call;
use crate::rules::{Run, auth, limits};
use crate::state::State;
use crate::state::locks::is_created_at;
use crate::timeline::Step;

pub(super) const PERMITTED: &str = "a lock is granted or observed only with permission";
pub(super) const HOLDER_IS_FIRST: &str = "the reported lock holder has the oldest key of the queue";
pub(super) const JUSTIFIED: &str = "a lock call fails only for the reason that it reports";

#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub(super) run: &'a Run<'a>,
    pub(super) call: &'a Call,
    pub(super) request: &'a Acquire,
}

impl<'a> Attempt<'a> {
    pub(super) fn all(run: &'a Run<'a>) -> impl Iterator<Item = Self> {
        run.calls.iter().filter_map(move |call| match &call.request {
            Request::Lock(LockRequest::Acquire(request)) => Some(Self { run, call, request }),
            _ => None,
        })
    }

    pub(super) fn window(self) -> &'a [Step] {
        &self.run.timeline.steps[self.run.timeline.window(self.call)]
    }

    pub(super) fn response(self) -> Option<&'a LockResponse> {
        if let Response::Lock(response) = self.call.response()? { Some(response) } else { None }
    }

    pub(super) fn is_granted(self) -> bool {
        !matches!(self.response(), None | Some(LockResponse::TimedOut { .. }))
    }

    /// Whether the client was told that this entry holds the lock.
    pub(super) fn is_granted_entry(self, kv: &KeyValue) -> bool {
        match self.response() {
            Some(LockResponse::Held { entry, .. } | LockResponse::Elected { leader: entry, .. }) => {
                (&entry.key, entry.rev, entry.lease) == (&kv.key, kv.create_revision, kv.lease)
                    && entry.name == self.request.name
            }
            Some(LockResponse::Locked { revision, key }) => {
                let then = self.run.timeline.last().mvcc.keys_at(*revision).get(key);
                *key == kv.key && then.is_some_and(|it| it.create_revision == kv.create_revision)
            }
            _ => false,
        }
    }

    /// Whether this key of `state` may be the call's entry. With a lease of the server, the call does not know its key.
    pub(super) fn may_own(self, state: &State, kv: &KeyValue) -> bool {
        let Acquire { name, lease, .. } = self.request;
        let Some(ttl_s) = self.request.new_ttl_s() else { return kv.key == entry_key(name, *lease) };
        // The retries of a request share a key, so it is not named after a lease.
        let is_named = match self.call.idempotency_key {
            Some(_) => queue_range(name).contains(&kv.key) && !kv.key[name.len() + 1..].contains(&b'/'),
            None => kv.key == entry_key(name, kv.lease),
        };
        is_named && state.leases.get(kv.lease).is_some_and(|lease| lease.ttl_s == ttl_s)
    }

    /// Whether the call may have been the last to write this key of `state`.
    pub(super) fn may_have_written(self, state: &State, kv: &KeyValue) -> bool {
        kv.value == self.request.value && [0, kv.lease].contains(&self.request.lease) && self.may_own(state, kv)
    }

    /// The transaction that appends the call's entry, as far as the client knows it.
    pub(super) fn enqueue(self) -> KvRequest {
        let Acquire { name, lease, value, .. } = self.request.clone();
        let key = entry_key(&name, lease);
        let put = TxnOp::Put(Put { key: key.clone(), value, lease, ..Put::default() });
        let get = TxnOp::Range(Range::of(KeyRange::key(key.clone())));
        let is_new = is_created_at(&key, 0);
        let create = vec![put.clone(), get.clone()];
        if self.request.is_rest() {
            // An entry that exists already is written too.
            return KvRequest::Txn(Txn { compare: vec![is_new], success: create.clone(), failure: create });
        }
        let is_empty = Compare { range: queue_range(&name), ..is_new.clone() };
        let join = Txn { compare: vec![is_new], success: create, failure: vec![get] };
        KvRequest::Txn(Txn { compare: vec![is_empty], success: vec![put], failure: vec![TxnOp::Txn(join)] })
    }
}

/// Whether the client of `call` has the permissions for a request after this step.
pub(super) fn is_permitted(run: &Run<'_>, call: &Call, step: &Step, request: KvRequest) -> bool {
    let request = Request::Kv(request);
    auth::callers(run, call).iter().any(|caller| step.state.authorize(&step.context, caller, &request).is_ok())
}

/// Whether one of the requests that make up a call gets this rejection in a state of its window.
pub(super) fn is_rejected(run: &Run<'_>, call: &Call, parts: &[Request], rejection: Rejection) -> bool {
    let callers = auth::callers(run, call);
    let rejects = |step: &Step, part| {
        callers.iter().any(|caller| step.state.execute(&step.context, caller, part).err() == Some(rejection))
    };
    limits::may_reject(run, call)
        || parts.iter().any(|part| limits::may_reject(run, &Call { request: part.clone(), ..call.clone() }))
        || run.timeline.steps[run.timeline.window(call)].iter().any(|step| parts.iter().any(|it| rejects(step, it)))
}
