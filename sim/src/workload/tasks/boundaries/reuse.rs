//! An object is deleted, and another is created under its name at once. Nothing of the first may show in the second.

use model::api::KeyRange;
use model::api::auth::{Access, AuthRequest, Change, NewPassword};
use model::api::kv::{Delete, Get, KvRequest};
use model::api::lease::LeaseRequest;

use super::{chooses_lease_ids, lease, put};
use crate::workload::features::Feature;
use crate::workload::tasks::{Draw, Task, auth};

/// The ids of leases that all clients reuse.
const LEASE_IDS: [i64; 2] = [7, -7];
const NAME: &str = "reused";

pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    match draw.rng.below(4) {
        0 | 1 if chooses_lease_ids(draw) => Some(lease_id(draw)),
        2 if draw.has(Feature::Users) => Some(user_or_role(draw)),
        _ => draw.allows_history().then(|| key(draw)),
    }
}

/// The second lease has neither the keys nor the deadline of the first.
fn lease_id(draw: &mut Draw<'_>) -> Task {
    let id = draw.one_of(&LEASE_IDS);
    let mut tasks = Vec::new();
    for ttl_s in draw.one_of(&[[1, 3], [3, 1]]) {
        let key = draw.key();
        let value = draw.value();
        tasks.push(lease(LeaseRequest::Revoke { id }));
        tasks.push(lease(LeaseRequest::Grant { id, ttl_s }));
        tasks.push(put(draw, key, value, id));
    }
    tasks.push(lease(LeaseRequest::TimeToLive { id, keys: true }));
    Task::Sequence(tasks)
}

/// The second key has its own version, create revision and lease.
fn key(draw: &mut Draw<'_>) -> Task {
    let key = draw.key();
    let range = if draw.chance(500) { KeyRange::key(key.clone()) } else { KeyRange::prefix(key.clone()) };
    let [first, second] = [(); 2].map(|()| draw.value());
    let first_lease = draw.lease();
    Task::Sequence(vec![
        put(draw, key.clone(), first, first_lease),
        KvRequest::Delete(Delete { range, prev_kv: false }).into(),
        put(draw, key.clone(), second, 0),
        KvRequest::Get(Get { key, ..Get::default() }).into(),
    ])
}

/// The second user has no role, and the second role has no permission and no user.
fn user_or_role(draw: &mut Draw<'_>) -> Task {
    let name = || NAME.to_owned();
    let add_user = Change::AddUser(name(), NewPassword::None);
    let add_role = Change::AddRole(name());
    let again = if draw.chance(500) {
        [Change::DeleteUser(name()), add_user.clone()]
    } else {
        [Change::DeleteRole(name()), add_role.clone()]
    };
    let grants = [
        Change::GrantRole { user: name(), role: name() },
        Change::GrantPermission(name(), Some((KeyRange::prefix("a/"), Access::Read))),
    ];
    let changes = [add_user, add_role].into_iter().chain(grants).chain(again).map(AuthRequest::Change);
    let reads = [AuthRequest::GetUser(name()), AuthRequest::GetRole { name: name(), with_root: draw.is_rest() }];
    auth::as_root(draw, Task::Sequence(changes.chain(reads).map(Task::from).collect()))
}
