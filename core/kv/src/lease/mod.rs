//! Leases: keys that are deleted together when nobody renews them any more.
//!
//! ```text
//! 'l' id            time to live in s, u64 | when it expires, in ns of the cluster's time, u64 | from machine version 4 on, the time of
//!                   its 't' row, u64
//! 'a' id | key      the key is attached to the lease
//! 't' time | id     look at this lease then; both are big-endian
//! 'm' "looked"      the last of these times that has passed, u64
//! 'm' "next"        from machine version 4 on: no 't' row has an earlier time than this, u64
//! ```
//!
//! A renewal changes only the first row. When the time in the third one comes, the lease is looked at, and a later row is written if it was
//! renewed meanwhile. So a lease costs one row for each of its lifetimes, however often it is renewed.

pub(crate) mod expiry;

use std::ops::Bound;
use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::{StateMut, StateRef};

use crate::mvcc::visible::Visible;
use crate::rows::nanos;

pub(crate) const LEASE: u8 = b'l';
pub(crate) const DEADLINE: u8 = b't';

/// The longest time to live, in seconds, as etcd has it.
pub const TTL_S_MAX: i64 = 9_000_000_000;
/// The shortest one: what asks for less gets this.
pub const TTL_S_MIN: i64 = 1;

/// A lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Its time to live after each renewal, in seconds.
    pub ttl_s: i64,
    /// When it expires, in the cluster's time.
    pub expires: Duration,
}

pub(crate) fn id_row(kind: u8, id: i64) -> [u8; 9] {
    let mut row = [kind; 9];
    row[1..].copy_from_slice(&id.to_be_bytes());
    row
}

pub(crate) fn deadline_row(time: Duration, id: i64) -> Bytes {
    [&[DEADLINE][..], &nanos(time).to_be_bytes(), &id.to_be_bytes()].concat().into()
}

/// The lease of this id, if there is one.
pub fn lease(state: &(impl StateRef + ?Sized), id: i64) -> Option<Lease> {
    let mut bytes = state.get(&id_row(LEASE, id))?;
    let (ttl_s, expires) = (bytes.try_get_i64_le().ok()?, bytes.try_get_u64_le().ok()?);
    Some(Lease { ttl_s, expires: Duration::from_nanos(expires) })
}

/// The time of a lease's deadline row, if the lease says it.
pub(crate) fn deadline_of(state: &(impl StateRef + ?Sized), id: i64) -> Option<Duration> {
    state.get(&id_row(LEASE, id))?.get(16..)?.try_get_u64_le().ok().map(Duration::from_nanos)
}

/// The ids of all leases.
pub fn leases(state: &(impl StateRef + ?Sized)) -> Vec<i64> {
    let mut ids = Vec::new();
    each_lease(state, 0, &mut |id| {
        ids.push(id);
        true
    });
    ids
}

/// Calls `each` for the ids of the leases after one, until it returns `false`. Ids are compared without a sign.
pub fn each_lease(state: &(impl StateRef + ?Sized), after: i64, each: &mut dyn FnMut(i64) -> bool) {
    state.range(Bound::Excluded(&id_row(LEASE, after)), Bound::Excluded(&[LEASE + 1]), &mut |row, _| {
        row.get(1..).and_then(|id| id.try_into().ok()).is_none_or(|id| each(i64::from_be_bytes(id)))
    });
}

/// The keys that are attached to a lease, in their order.
pub fn attached(state: &(impl StateRef + ?Sized), id: i64) -> Vec<Bytes> {
    let mut keys = Vec::new();
    each_attached(state, id, &[], &mut |key| {
        keys.push(key);
        true
    });
    keys
}

/// Calls `each` for the keys that are attached to a lease, from a key on, until it returns `false`.
pub fn each_attached(state: &(impl StateRef + ?Sized), id: i64, from: &[u8], each: &mut dyn FnMut(Bytes) -> bool) {
    Visible::now(state).each_attached(id, from, each);
}

pub(crate) fn write(state: &mut dyn StateMut, id: i64, lease: Lease, deadline: Option<Duration>) {
    let mut bytes = [lease.ttl_s.to_le_bytes(), nanos(lease.expires).to_le_bytes()].concat();
    bytes.extend(deadline.into_iter().flat_map(|deadline| nanos(deadline).to_le_bytes()));
    state.put(Bytes::copy_from_slice(&id_row(LEASE, id)), bytes.into());
}
