//! Requests at the limits that the manual states.

use model::api::auth::{AuthRequest, Change, NewPassword};
use model::api::kv::{Delete, Get, KvRequest, Range, Set, Txn, TxnOp};
use model::api::lease::LeaseRequest;
use model::api::{ByteString, KeyRange};
use model::state::KEY_BYTES_MAX;
use model::state::leases::TTL_S_MAX;

use super::{around, chooses_lease_ids, lease, put};
use crate::workload::features::Feature;
use crate::workload::tasks::{Draw, Task, auth, kv, watch};

/// Of a user or a role.
const NAME_BYTES_MAX: usize = 255;
/// The levels of a JSON document. The workload of invalid requests has one more.
const DOCUMENT_DEPTH_MAX: usize = 96;

pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    match draw.rng.below(8) {
        0 if draw.has(Feature::Users) => Some(long_name(draw)),
        1 if chooses_lease_ids(draw) => {
            let ttl_s = TTL_S_MAX + draw.one_of(&[-1, 0, 1]);
            Some(lease(LeaseRequest::Grant { id: 0, ttl_s }))
        }
        2 if draw.is_rest() => Some(deep_document(draw)),
        3..6 => Some(long_key(draw)),
        _ => None,
    }
}

/// Writes a key of about the maximum length, reads or watches it, and deletes it.
fn long_key(draw: &mut Draw<'_>) -> Task {
    let bytes = around(draw, KEY_BYTES_MAX);
    let key = ByteString::from(format!("a/{}", "k".repeat(bytes - 2)));
    let value = draw.value_of(0);
    let mut tasks = vec![put(draw, key.clone(), value, 0)];
    if draw.is_rest() {
        tasks.push(KvRequest::Get(Get { key: key.clone(), ..Get::default() }).into());
        tasks.push(KvRequest::Remove { key, condition: None }.into());
        return Task::Sequence(tasks);
    }
    if draw.has(Feature::Watches) && draw.chance(300) {
        tasks.push(watch::herd(draw, vec![KeyRange::key(key.clone())], 2));
    } else {
        // The second page starts just after the key, which is one byte more.
        let range = Range { limit: 1, ..Range::of(KeyRange { key: key.clone(), end: "b".into() }) };
        tasks.push(Task::Kv(kv::Flow::Pages(KvRequest::Range(range))));
    }
    let delete = Delete { range: KeyRange::key(key), prev_kv: true };
    tasks.push(
        if draw.chance(500) { KvRequest::Delete(delete) } else { KvRequest::Txn(Txn::of([TxnOp::Delete(delete)])) }
            .into(),
    );
    Task::Sequence(tasks)
}

fn long_name(draw: &mut Draw<'_>) -> Task {
    let name = "n".repeat(around(draw, NAME_BYTES_MAX));
    let changes = if draw.chance(500) {
        [Change::AddUser(name.clone(), NewPassword::None), Change::DeleteUser(name)]
    } else {
        [Change::AddRole(name.clone()), Change::DeleteRole(name)]
    };
    auth::as_root(draw, Task::Sequence(changes.map(|change| AuthRequest::Change(change).into()).into()))
}

fn deep_document(draw: &mut Draw<'_>) -> Task {
    let depth = DOCUMENT_DEPTH_MAX - draw.rng.below(2) as usize;
    let value = format!("{}\"{}\"{}", "[".repeat(depth), draw.unique_name(), "]".repeat(depth));
    KvRequest::Set(Set { key: draw.key(), value: value.into(), ..Set::default() }).into()
}
