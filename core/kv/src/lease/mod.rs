//! Leases: groups of keys that are deleted together when their TTL expires without a renewal (keep-alive).
//!
//! ```text
//! 'l' id            TTL in s, u64 | expiry in ns of cluster time, u64 | from machine version 4 on, the time of
//!                   its 't' row, u64
//! 'a' id | key      the key is attached to the lease
//! 't' time | id     a deadline at which to check the lease; both are big-endian
//! 'm' "looked"      the last processed deadline, u64
//! 'm' "next"        from machine version 4 on: no 't' row has an earlier time than this, u64
//! ```
//!
//! A renewal changes only the 'l' row. When the 't' row is due and the lease was renewed meanwhile, a later 't' row
//! replaces it. So a lease costs one deadline row per TTL, however often it is renewed.

pub(crate) mod expiry;

use std::ops::Bound;
use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::{StateMut, StateRef};

use crate::mvcc::visible::Visible;
use crate::rows::nanos;

pub(crate) const LEASE: u8 = b'l';
pub(crate) const DEADLINE: u8 = b't';

/// The maximum TTL in seconds, as in etcd.
pub const TTL_S_MAX: i64 = 9_000_000_000;
/// The minimum TTL in seconds. A shorter TTL is raised to it.
pub const TTL_S_MIN: i64 = 1;

/// A lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The TTL after each renewal, in seconds.
    pub ttl_s: i64,
    /// The expiry, in cluster time.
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
    read(state, id).map(|(lease, _)| lease)
}

/// A lease, and the time of its deadline row if it stores that.
pub(crate) fn read(state: &(impl StateRef + ?Sized), id: i64) -> Option<(Lease, Option<Duration>)> {
    let mut bytes = state.get(&id_row(LEASE, id))?;
    let ttl_s = bytes.try_get_i64_le().ok()?;
    let expires = bytes.try_get_u64_le().ok()?;
    let deadline = bytes.try_get_u64_le().ok().map(Duration::from_nanos);
    Some((Lease { ttl_s, expires: Duration::from_nanos(expires) }, deadline))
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

/// Calls `each` for the lease ids greater than `after`, until it returns `false`. Ids are compared as unsigned.
pub fn each_lease(state: &(impl StateRef + ?Sized), after: i64, each: &mut dyn FnMut(i64) -> bool) {
    state.range(Bound::Excluded(&id_row(LEASE, after)), Bound::Excluded(&[LEASE + 1]), &mut |row, _| {
        row.get(1..).and_then(|id| id.try_into().ok()).is_none_or(|id| each(i64::from_be_bytes(id)))
    });
}

/// The keys attached to a lease, in order.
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
    let words = [lease.ttl_s.cast_unsigned(), nanos(lease.expires), deadline.map_or(0, nanos)].map(u64::to_le_bytes);
    let bytes = words[..if deadline.is_some() { 3 } else { 2 }].as_flattened();
    state.put(Bytes::copy_from_slice(&id_row(LEASE, id)), Bytes::copy_from_slice(bytes));
}
