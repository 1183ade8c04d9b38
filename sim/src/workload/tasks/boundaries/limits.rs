//! Requests at the limits that the manual states.

use model::api::auth::{AuthRequest, Change, NewPassword};
use model::api::kv::{Delete, Get, KvRequest, Malformed, Put, Range, Set, Txn, TxnOp};
use model::api::lease::LeaseRequest;
use model::api::lock::{Acquire, AcquireMethod, LockRequest};
use model::api::{ByteString, KeyRange, Request};
use model::call::Protocol;
use model::state::KEY_BYTES_MAX;
use model::state::leases::TTL_S_MAX;
use model::state::settings::NESTING_MAX;
use quorate_kv::api::PutRequest;
use quorate_kv::{KvCommand, V4_WORK_BUDGET};

use super::{around, chooses_lease_ids, lease, put};
use crate::workload::features::Feature;
use crate::workload::options::request_bytes_max;
use crate::workload::tasks::{Draw, Task, auth, idempotency, kv, lock, watch};

/// Of a user or a role.
const NAME_BYTES_MAX: usize = 255;
/// The levels of a JSON document. The workload of invalid requests has one more.
const DOCUMENT_DEPTH_MAX: usize = 96;
const LOCK_NAME_BYTES_MAX: usize = 4_078;
const HOLDER_BYTES_MAX: usize = 1_024;
const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;
/// The range of the knob `apply.txn_read_bytes_max`.
const READ_BYTES: (u64, u64) = (64 << 10, 128 << 10);
/// Shorter values would need too many reads to reach that limit.
const LONG_VALUE_BYTES_MIN: usize = 4_000;

const TOO_LONG_IDEMPOTENCY_KEY: &str = text(&padded::<{ IDEMPOTENCY_KEY_BYTES_MAX + 1 }>("", ""));
/// The name, and the holder, has one byte too many.
const TOO_LONG_LOCKS: [[&str; 4]; 2] = [
    ["POST", text(&padded::<{ LOCK_NAME_BYTES_MAX + 8 }>("/locks/", "")), "{}", "too-large"],
    ["POST", "/locks/lock/long", text(&padded::<{ HOLDER_BYTES_MAX + 14 }>(r#"{"holder":""#, r#""}"#)), "too-large"],
];

type DrawAtLimit = fn(&mut Draw<'_>) -> Task;

/// Draws from the limits that the run's features and the operation's protocol have.
pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    let is_rest = draw.is_rest();
    let has_txns = draw.has(Feature::Transactions);
    let all: [(bool, DrawAtLimit); 9] = [
        (true, long_key),
        (draw.has(Feature::Users), long_name),
        (chooses_lease_ids(draw), long_ttl),
        (is_rest, deep_document),
        (draw.protocol == Protocol::Grpc && has_txns, deep_txn),
        (is_rest && draw.has(Feature::Locks), long_lock),
        (is_rest && draw.has(Feature::Idempotency), long_idempotency_key),
        (!is_rest && draw.has(Feature::Options), long_request),
        (is_rest && has_txns && draw.workload.padding_bytes >= LONG_VALUE_BYTES_MIN, long_read),
    ];
    let available: Vec<_> = all.into_iter().filter_map(|(is_available, task)| is_available.then_some(task)).collect();
    Some(draw.one_of(&available)(draw))
}

fn long_ttl(draw: &mut Draw<'_>) -> Task {
    let ttl_s = TTL_S_MAX + draw.one_of(&[-1, 0, 1]);
    lease(LeaseRequest::Grant { id: 0, ttl_s })
}

/// A put whose encoding has about the small size limit that some nodes have.
fn long_request(draw: &mut Draw<'_>) -> Task {
    let key = draw.key();
    let bytes_max = request_bytes_max(draw.workload);
    let request = PutRequest { key: key.to_vec().into(), value: vec![0; bytes_max].into(), ..PutRequest::default() };
    // The limit applies to the encoding of this version.
    let overhead = KvCommand::Put(request.into()).encode_for(V4_WORK_BUDGET).len() - bytes_max;
    let bytes = around(draw, bytes_max - overhead);
    let value = draw.value_of(bytes);
    put(draw, key, value, 0)
}

/// A transaction that reads one value so often that it is near the drawn read limit of a write.
fn long_read(draw: &mut Draw<'_>) -> Task {
    let key = draw.key();
    let value = draw.value();
    let times = draw.rng.between(READ_BYTES.0, READ_BYTES.1) as usize / value.len() + 1;
    let reads = vec![TxnOp::Range(Range::of(KeyRange::key(key.clone()))); times];
    Task::Sequence(vec![put(draw, key, value, 0), KvRequest::Txn(Txn::of(reads)).into()])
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

fn deep_txn(draw: &mut Draw<'_>) -> Task {
    let mut txn = Txn::of([TxnOp::Put(Put { key: draw.key(), value: draw.value_of(0), ..Put::default() })]);
    for _ in 0..around(draw, NESTING_MAX) {
        txn = Txn::of([TxnOp::Txn(txn)]);
    }
    KvRequest::Txn(txn).into()
}

/// Acquires a lock whose name or holder has about the maximum length.
fn long_lock(draw: &mut Draw<'_>) -> Task {
    let shorter = draw.rng.below(2) as usize;
    let (name, holder) = match draw.rng.below(3) {
        0 => {
            return Task::Sequence(
                TOO_LONG_LOCKS.map(|it| Task::Send(Request::Lock(LockRequest::Malformed(it)))).into(),
            );
        }
        1 => (format!("lock/{}", "k".repeat(LOCK_NAME_BYTES_MAX - shorter - 5)), draw.unique_name()),
        _ => ("lock/long".to_owned(), padded_name(draw, HOLDER_BYTES_MAX - shorter)),
    };
    let method = AcquireMethod::Post { ttl_s: Some(1), wait_ms: Some(0) };
    let request = Acquire { name: name.into(), lease: 0, value: holder.into(), method };
    Task::Lock(lock::Flow::Hold(request, Task::Sleep { ms: 1 }.into()))
}

/// Sends a write twice, under an idempotency key of about the maximum length.
fn long_idempotency_key(draw: &mut Draw<'_>) -> Task {
    let bytes = around(draw, IDEMPOTENCY_KEY_BYTES_MAX);
    if bytes > IDEMPOTENCY_KEY_BYTES_MAX {
        let headers = &[("idempotency-key", TOO_LONG_IDEMPOTENCY_KEY)];
        return KvRequest::Malformed(Malformed::Rest {
            line: "PUT /kv/a/0",
            headers,
            body: "1",
            problem: "invalid-request",
        })
        .into();
    }
    let key = padded_name(draw, bytes);
    let write = KvRequest::Set(Set { key: draw.key(), value: draw.value(), ..Set::default() });
    idempotency::with_key(key, Task::Sequence(vec![write.into(); 2]))
}

fn padded_name(draw: &mut Draw<'_>, bytes: usize) -> String {
    format!("{:k<bytes$}", draw.unique_name())
}

/// `prefix`, the letter `k` and `suffix`, in `BYTES` bytes. The requests that must be rejected are constants.
const fn padded<const BYTES: usize>(prefix: &str, suffix: &str) -> [u8; BYTES] {
    let mut bytes = [b'k'; BYTES];
    bytes.split_at_mut(prefix.len()).0.copy_from_slice(prefix.as_bytes());
    bytes.split_at_mut(BYTES - suffix.len()).1.copy_from_slice(suffix.as_bytes());
    bytes
}

const fn text(bytes: &[u8]) -> &str {
    match str::from_utf8(bytes) {
        Ok(text) => text,
        Err(_) => panic!("the bytes are ASCII"),
    }
}
