//! The lifecycle of a lease: grant, renewal, revocation and expiry.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::{Context, StateMut, StateRef, Work, probe};

use crate::lease::{DEADLINE, LEASE, Lease, TTL_S_MAX, TTL_S_MIN, deadline_row, id_row, lease, read, write};
use crate::mvcc::write::WriteTxn;
use crate::rows::{RevisionCounter, after_prefix, attached_row, nanos};
use crate::tuning::APPLY;
use crate::{KvError, KvResult, V4_WORK_BUDGET};

/// The row with the last processed deadline, in ns.
pub(crate) const LAST_DEADLINE: &[u8] = b"mlooked";
/// The row with a lower bound of all deadlines, in ns. A state keeps deleted rows for a while, so a scan for the first
/// deadline would pass over those of all revoked leases.
pub(crate) const NEXT: &[u8] = b"mnext";
/// The value of that row if there is no deadline.
const NEVER: Duration = Duration::from_nanos(u64::MAX);

/// Creates a lease. Returns its TTL.
pub(crate) fn grant(state: &mut dyn StateMut, context: &Context, id: i64, ttl_s: i64) -> KvResult<i64> {
    probe!("limit: a TTL is at the maximum", ttl_s == TTL_S_MAX);
    probe!("limit: a TTL is below the minimum", ttl_s < TTL_S_MIN);
    if ttl_s > TTL_S_MAX {
        probe!("limit: a TTL is above the maximum");
        return Err(KvError::TtlTooLarge);
    }
    if id == 0 || lease(state, id).is_some() {
        return Err(KvError::LeaseExists);
    }
    let ttl_s = ttl_s.max(TTL_S_MIN);
    let expires = context.time + Duration::from_secs(ttl_s.unsigned_abs());
    let is_bounded = context.version >= V4_WORK_BUDGET;
    write(state, id, Lease { ttl_s, expires }, is_bounded.then_some(expires));
    state.put(deadline_row(expires, id), Bytes::new());
    if time_in(state, NEXT).map_or(is_bounded, |next| expires < next) {
        let next = next_deadline(state).map_or(expires, |next| next.min(expires));
        put_time(state, NEXT, next);
    }
    Ok(ttl_s)
}

/// Renews a lease. Returns its TTL; `None` if it does not exist.
pub(crate) fn renew(state: &mut dyn StateMut, now: Duration, id: i64) -> Option<i64> {
    let (Lease { ttl_s, expires }, deadline) = read(state, id)?;
    probe!("lease: a renewal arrives between the expiry and its tick", expires <= now);
    write(state, id, Lease { ttl_s, expires: now + Duration::from_secs(ttl_s.unsigned_abs()) }, deadline);
    Some(ttl_s)
}

/// Revokes a lease, and deletes its keys in one revision. `step` is the [step size](crate::mvcc::sweep::step_size).
pub(crate) fn revoke(state: &mut dyn StateMut, id: i64, step: Work) -> KvResult<()> {
    let (_, deadline) = read(state, id).ok_or(KvError::LeaseNotFound)?;
    // The deadline row of a lease from an earlier machine version stays until it is due.
    if let Some(deadline) = deadline {
        state.delete(&deadline_row(deadline, id));
    }
    end(state, id, step);
    Ok(())
}

/// Deletes a lease and its keys. Returns the number of keys or of visited rows, whichever is greater.
fn end(state: &mut dyn StateMut, id: i64, step: Work) -> usize {
    let current = RevisionCounter::read(state).unwrap_or_default();
    let first = attached_row(id, &[]);
    let mut writer = WriteTxn::within(state, current, step);
    let keys = writer.delete_rows(&first[..]..&after_prefix(&first));
    let visited = step.rows - writer.rows_left();
    state.delete(&id_row(LEASE, id));
    keys.max(visited) as usize
}

/// The next time at which a lease may expire.
pub(crate) fn next_deadline(state: &(impl StateRef + ?Sized)) -> Option<Duration> {
    match time_in(state, NEXT) {
        Some(next) => (next != NEVER).then_some(next),
        None => first_deadline(state),
    }
}

/// As [`next_deadline`], even while expiry is [suspended](suspend). It may pass over many deleted rows.
pub(crate) fn first_deadline(state: &(impl StateRef + ?Sized)) -> Option<Duration> {
    deadlines(state, 1).first().map(|(time, _)| *time)
}

/// Lets no lease expire, until [`resume`] or the next grant.
pub(crate) fn suspend(state: &mut dyn StateMut) {
    put_time(state, NEXT, NEVER);
}

/// Recomputes the lower bound of all deadlines.
pub(crate) fn resume(state: &mut dyn StateMut) {
    let next = first_deadline(state).unwrap_or(NEVER);
    put_time(state, NEXT, next);
}

/// The first deadlines, each with its lease.
fn deadlines(state: &(impl StateRef + ?Sized), max: usize) -> Vec<(Duration, i64)> {
    let mut found = Vec::new();
    let first = deadline_row(time_in(state, LAST_DEADLINE).unwrap_or_default(), i64::MIN);
    state.range(Bound::Included(&first[..9]), Bound::Excluded(&[DEADLINE + 1]), &mut |row, _| {
        let (time, id) = row.get(1..).and_then(|row| row.split_at_checked(8)).unwrap_or_default();
        if let (Ok(time), Ok(id)) = (time.try_into(), id.try_into()) {
            found.push((Duration::from_nanos(u64::from_be_bytes(time)), i64::from_be_bytes(id)));
        }
        found.len() < max
    });
    found
}

fn time_in(state: &(impl StateRef + ?Sized), row: &[u8]) -> Option<Duration> {
    state.get(row)?.try_get_u64_le().ok().map(Duration::from_nanos)
}

fn put_time(state: &mut dyn StateMut, row: &'static [u8], time: Duration) {
    state.put(Bytes::from_static(row), Bytes::copy_from_slice(&nanos(time).to_le_bytes()));
}

/// Revokes the expired leases, in the order of their expiry.
pub(crate) fn expire(state: &mut dyn StateMut, context: &Context, step: Work) {
    let now = context.time;
    let next = time_in(state, NEXT);
    if next.is_some_and(|next| next > now) {
        return;
    }
    let due_max = APPLY.expiry_due_max.get();
    let first = deadlines(state, due_max);
    let is_all = first.len() < due_max;
    let mut due: BTreeSet<_> = first.into_iter().take_while(|(time, _)| *time <= now).collect();
    let mut done = 0;
    let mut last = None;
    while done < due_max
        && let Some((time, id)) = due.pop_first()
    {
        state.delete(&deadline_row(time, id));
        done += 1;
        last = Some(time);
        match read(state, id) {
            None => probe!("lease: the deadline of a revoked lease is due"),
            // The row belongs to an earlier lease with the same id.
            Some((_, Some(deadline))) if deadline != time => {}
            // The lease was renewed since.
            Some((lease, _)) if lease.expires > time => {
                let next = (lease.expires, id);
                state.put(deadline_row(lease.expires, id), Bytes::new());
                if context.version >= V4_WORK_BUDGET {
                    write(state, id, lease, Some(lease.expires));
                }
                // The new deadline may be due, too. Beyond the loaded ones, it must wait for those in between.
                if lease.expires <= now && (is_all || due.last().is_some_and(|last| next < *last)) {
                    probe!("lease: a renewed lease is due again at the same tick");
                    due.insert(next);
                } else {
                    probe!("lease: a renewed lease is due again but waits for the next tick", lease.expires <= now);
                }
            }
            Some(_) => done += end(state, id, step),
        }
    }
    APPLY.expiry_due_max.record(done >= due_max);
    probe!("lease: a tick leaves due deadlines to the next one", !due.is_empty());
    if let Some(last) = last {
        put_time(state, LAST_DEADLINE, last);
    }
    if next.is_some() {
        resume(state);
    }
}
