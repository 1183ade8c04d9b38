//! Gives REST writes an `Idempotency-Key`, and retries them in later operations, and so at other nodes.

use model::api::kv::{Condition, Format, KvRequest, Set};
use model::api::{Request, Semantics};
use model::call::{Call, Outcome};

use super::{Draw, Task, auth};
use crate::workload::client::Session;
use crate::workload::features::Feature;

#[derive(Clone, Debug)]
pub(crate) struct Flow {
    key: String,
    task: Box<Task>,
}

impl Flow {
    pub(super) async fn run(&self, session: &Session) {
        let mut session = session.clone();
        session.idempotency_key = Some(self.key.clone());
        self.task.run(&session).await;
    }

    pub(super) fn may_write(&self) -> bool {
        true
    }
}

/// The first attempt under each key.
#[derive(Debug, Default)]
pub(super) struct Memory {
    unknown: Vec<Call>,
    completed: Vec<Call>,
}

impl Memory {
    pub(super) fn remember(&mut self, call: &Call) {
        let has_key = |it: &Call| it.idempotency_key == call.idempotency_key;
        if call.idempotency_key.is_none() || !takes_key(&call.request) || self.completed.iter().any(has_key) {
            return;
        }
        let known = self.unknown.iter().position(has_key).map(|index| self.unknown.remove(index));
        let is_completed = matches!(call.outcome, Outcome::Ok(_) | Outcome::Rejected(_));
        if is_completed { &mut self.completed } else { &mut self.unknown }.push(known.unwrap_or_else(|| call.clone()));
    }
}

/// Some of these routes must ignore the key. A lock request has its own retries.
fn takes_key(request: &Request) -> bool {
    request.semantics() == Semantics::Write || matches!(request, Request::Kv(KvRequest::Txn(_)))
}

/// Sends the REST writes of a task with this key.
pub(super) fn with_key(key: String, task: Task) -> Task {
    Task::Idempotency(Flow { key, task: task.into() })
}

/// May give the task a key, or replace it with a retry.
pub(super) fn wrap(draw: &mut Draw<'_>, task: Task) -> Task {
    if !draw.has(Feature::Idempotency) || !draw.is_rest() {
        return task;
    }
    let keyed = |key: Option<String>, task: Task| with_key(key.unwrap_or_default(), task);
    let retry = |call: &Call| keyed(call.idempotency_key.clone(), Task::Send(call.request.clone()));
    let Memory { unknown, completed } = &draw.memory.idempotency;
    let mut recall =
        |calls: &[Call], per_mille| (!calls.is_empty() && draw.chance(per_mille)).then(|| draw.one_of(calls));
    if let Some(call) = recall(unknown, 600).or_else(|| recall(completed, 120)) {
        return auth::with(call.credential.clone(), retry(&call));
    }
    // With another credential, and often as another user.
    if let Some(call) = recall(completed, 40) {
        return retry(&call);
    }
    if !matches!(&task, Task::Send(request) | Task::SendFor(request, _) if takes_key(request)) {
        return task;
    }
    if let Some(call) = recall(completed, 50).or_else(|| recall(unknown, 100)) {
        let other = vary(draw, call.request).map_or(task, Task::from);
        return auth::with(call.credential, keyed(call.idempotency_key, other));
    }
    let key = Some(draw.unique_name());
    match (draw.rng.below(20), task) {
        (0..3, task) => task,
        (3, task) => Task::Concurrent(vec![keyed(key, task); 2]),
        // An impatient client leaves the outcome unknown without any fault.
        (4 | 5, Task::Send(request)) => keyed(key, Task::SendFor(request, draw.rng.skewed(1, 20))),
        (_, task) => keyed(key, task),
    }
}

/// A request that differs only in its condition, its body or its URL.
fn vary(draw: &mut Draw<'_>, request: Request) -> Option<KvRequest> {
    let toggled = |condition: Option<Condition>| condition.is_none().then_some(Condition::IfMatch(Vec::new()));
    let Request::Kv(request) = request else { return None };
    Some(match (request, draw.rng.below(4)) {
        (KvRequest::Remove { key, condition }, _) => KvRequest::Remove { key, condition: toggled(condition) },
        (KvRequest::Set(set), 0) => KvRequest::Set(Set { condition: toggled(set.condition), ..set }),
        (KvRequest::Set(set), 1) => KvRequest::Set(Set { key: draw.key(), ..set }),
        (KvRequest::Set(set), 2) if set.format != Format::Raw => KvRequest::Set(Set { value: draw.value(), ..set }),
        _ => return None,
    })
}
