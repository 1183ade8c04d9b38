//! An object is deleted, and another is created under its name at once. Nothing of the first may show in the second.

use model::api::auth::{Access, AuthRequest, Change, NewPassword};
use model::api::kv::{Delete, Get, KvRequest};
use model::api::lease::LeaseRequest;
use model::api::{ByteString, KeyRange};

use super::thresholds::{PREFIX, write_keys};
use super::{chooses_lease_ids, lease, put};
use crate::workload::features::Feature;
use crate::workload::tasks::{Draw, Task, auth};

/// The ids of leases that all clients reuse.
const LEASE_IDS: [i64; 2] = [7, -7];
const NAME: &str = "reused";
/// More keys than a delete with a drawn threshold and the next two writes sweep.
const SWEPT_KEYS: (u64, u64) = (12, 24);
/// The first and the last of these keys, a new key after them, and new keys among those that are swept last.
const REUSED_SUFFIXES: [&str; 6] = ["0", "9", "z", "8x", "8y", "8z"];

pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    match draw.rng.below(6) {
        0 if chooses_lease_ids(draw) => Some(lease_id(draw)),
        3..6 if draw.allows_history() => Some(during_sweep(draw)),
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

/// Many keys are deleted at once, by their prefix or with their lease. Their range and the id of the lease are reused
/// before the store has swept them.
fn during_sweep(draw: &mut Draw<'_>) -> Task {
    let id = if chooses_lease_ids(draw) && draw.chance(750) { super::lease_id(draw) } else { 0 };
    let count = draw.rng.between(SWEPT_KEYS.0, SWEPT_KEYS.1) as usize;
    let writes = write_keys(draw, count, id);
    let key = ByteString::from(format!("{PREFIX}{}", draw.one_of(&REUSED_SUFFIXES)));
    let value = draw.value_of(0);
    let again = put(draw, key.clone(), value, id);
    let read = KvRequest::Get(Get { key, ..Get::default() }).into();
    if id == 0 {
        let delete = KvRequest::Delete(Delete { range: KeyRange::prefix(PREFIX), prev_kv: false }).into();
        return Task::Sequence(vec![writes, in_quick_succession(draw, vec![delete, again]), read]);
    }
    let grant = lease(LeaseRequest::Grant { id, ttl_s: 2 });
    let reuse = in_quick_succession(draw, vec![lease(LeaseRequest::Revoke { id }), grant.clone(), again]);
    Task::Sequence(vec![grant, writes, reuse, read])
}

/// Sends each request after the previous response, or a millisecond after the previous request. Requests that are sent
/// at the same time reach the log in any order.
fn in_quick_succession(draw: &mut Draw<'_>, tasks: Vec<Task>) -> Task {
    if draw.chance(400) {
        return Task::Sequence(tasks);
    }
    Task::Concurrent((0..).zip(tasks).map(|(ms, task)| Task::Sequence(vec![Task::Sleep { ms }, task])).collect())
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
