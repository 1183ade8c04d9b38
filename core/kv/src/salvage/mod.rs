//! Makes a consistent store of a state from which rows and values are missing. For `quorate repair`, not public API.
//!
//! [`give_up`] lists what is lost, removes what depends on it, and recomputes what can be derived. [`each_row`] then
//! yields the store without its history, which a [new cluster](crate::SKIPPED_BY_NEW_CLUSTER) compacts anyway. So no
//! older value can take the place of a lost one, and nothing links to a lost row.

mod commands;
mod gaps;
mod survey;
#[cfg(test)]
mod tests;

use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{StateMut, StateRef, Value};

pub use self::commands::{depends_on, describe};
pub use self::gaps::{Loss, RowRange};

use self::gaps::Gaps;
use self::survey::Survey;
use crate::auth::{AUTH_STATUS, AuthStatus, ROOT, USER, User, has_root};
use crate::lease::{self, expiry};
use crate::mvcc::history::{self, CHANGE, TOMBSTONE};
use crate::mvcc::range_tombstone::{FRAGMENT, RANGE_TOMBSTONE};
use crate::mvcc::record::Record;
use crate::mvcc::state::{HISTORY_STATE, HistoryState};
use crate::mvcc::visible::Visible;
use crate::mvcc::{compaction, removal_delay, retention};
use crate::quota::Quota;
use crate::rows::{ATTACHED, RECORD, REVISION, RevisionCounter, key_of, lease_of, row};
use crate::{MemberRegistry, SKIPPED_BY_NEW_CLUSTER, flags, idempotency};

/// What [`give_up`] has found.
#[derive(Debug)]
pub struct GivenUp {
    /// What the store lacks.
    pub losses: Vec<Loss>,
    /// The last revision that the state has reached, or, if that is lost, the last one in any row.
    pub revision: u64,
    /// The last renewal of a lease, or the last idempotent write: the cluster time is at least that.
    pub time_min: Duration,
    /// The counter of the store without a history.
    counter: RevisionCounter,
    has_idempotency_records: bool,
}

/// Reads every value of a state, and changes the state so that it needs nothing that is lost. `gaps` are the ranges of
/// unreadable rows. `lacks_writes` says that the cluster has applied more commands than the state has.
pub fn give_up(state: &mut dyn StateMut, gaps: &[RowRange], lacks_writes: bool) -> GivenUp {
    let mut gaps = Gaps::new(gaps);
    // Unless the counter says otherwise, range tombstones may hide records.
    let unknown = RevisionCounter { is_sweeping: true, ..RevisionCounter::default() };
    let stored = RevisionCounter::read(state).filter(|_| !gaps.has_lost(state, REVISION));
    let mut losses = Vec::from_iter(stored.is_none().then_some(Loss::Metadata("the current revision")));
    let counter = stored.unwrap_or(unknown);
    counter.write(state);

    let survey = Survey::of(state);
    survey.correct(state, &mut gaps);
    losses.extend(survey.losses);
    losses.extend(gaps.losses(state, counter.is_sweeping));
    let has_idempotency_records = !idempotency::ROWS.iter().any(|prefix| gaps.overlap(prefix));
    losses.extend((!has_idempotency_records).then_some(Loss::Metadata("the responses to idempotent requests")));

    let last_revision = counter.revision.max(survey.revision);
    // A restore skips revisions only in a store with a history, and clients may have seen the lost ones.
    let skipped = if lacks_writes || !losses.is_empty() { SKIPPED_BY_NEW_CLUSTER } else { 0 };
    let revision = last_revision.saturating_add(skipped);
    let has_quota = restart_history(state, &gaps, revision).is_some_and(|quota| quota.settings.is_some());
    let counter = RevisionCounter { revision, added: has_quota.then_some(survey.weight), ..RevisionCounter::default() };
    if gaps.has_lost(state, AUTH_STATUS) {
        fail_closed(state, &gaps);
    }
    // An idempotency record from the future would stop the eviction of all later ones.
    let time_min = restore_deadlines(state).max(idempotency::newest_time(state));
    GivenUp { losses, revision: last_revision, time_min, counter, has_idempotency_records }
}

/// Whether authentication is enabled, and the user root is lost. Nobody could administer such a cluster.
pub fn is_locked_out(state: &dyn StateRef) -> bool {
    AuthStatus::read(state).is_required && !has_root(state)
}

/// Enables authentication, even without the user root.
pub fn enable_auth(state: &mut dyn StateMut) {
    let (row, value) = AuthStatus::read(state).enabling_row();
    state.put(row, value);
}

/// Disables authentication. Users and roles stay.
pub fn disable_auth(state: &mut dyn StateMut) {
    let status = AuthStatus::read(state);
    if status.is_required {
        AuthStatus { is_required: false, revision: status.revision.saturating_add(1) }.write(state);
    }
}

/// Calls `each` for the rows of the salvaged store in order, until it returns `false`.
pub fn each_row(state: &dyn StateRef, given_up: &GivenUp, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
    let visible = Visible::now(state);
    state.range_values(Unbounded, Excluded(&[CHANGE]), &mut |row, value| {
        let key = key_of(row).unwrap_or_default();
        let is_kept = match row.first() {
            Some(&RECORD) => Record::decode(value.clone()).is_some_and(|record| visible.is_visible(&key, &record)),
            Some(&ATTACHED) => history::current(state, &key).map(|record| record.lease) == lease_of(row),
            Some(&(TOMBSTONE | FRAGMENT | RANGE_TOMBSTONE | retention::MARK)) => false,
            _ if idempotency::ROWS.iter().any(|prefix| row.starts_with(prefix)) => given_up.has_idempotency_records,
            _ => ![compaction::CURSOR, removal_delay::DELAYED].contains(&&row[..]),
        };
        // The state keeps its own counter, because that makes its range tombstones apply.
        let value = if row == REVISION { given_up.counter.encode().into() } else { value };
        !is_kept || each(row, value)
    });
}

/// Starts an empty history at this revision, if the store may have had one. Returns its quota.
fn restart_history(state: &mut dyn StateMut, gaps: &Gaps, revision: u64) -> Option<Quota> {
    let settings = if gaps.has_lost(state, HISTORY_STATE) {
        // The members' flags then count as new, and set the limits again.
        state.delete(flags::FLAGS);
        None
    } else {
        HistoryState::read(state)?.quota.settings
    };
    let mut quota = Quota { settings, ..Quota::default() };
    MemberRegistry::forget(state, &mut quota);
    HistoryState { quota, ..HistoryState::at(revision) }.write(state);
    Some(quota)
}

/// Replaces a lost status: authentication is enabled, unless it cannot have been, for lack of the user root.
fn fail_closed(state: &mut dyn StateMut, gaps: &Gaps) {
    let root = row(USER, ROOT.as_bytes());
    let is_required = state.get(&root).is_some() || gaps.has_lost(state, &root);
    let revisions = User::all(state).into_iter().map(|(_, user)| user.password_revision.max(user.secret_revision));
    // A revision that recurs would revive the tokens of a revoked secret.
    let revision = revisions.max().unwrap_or(0).saturating_add(SKIPPED_BY_NEW_CLUSTER);
    AuthStatus { is_required, revision }.write(state);
}

/// Gives every lease the row that makes it expire. Returns the time of the last renewal.
fn restore_deadlines(state: &mut dyn StateMut) -> Duration {
    // If the cluster time is lost, new deadlines lie before this row's, where no scan would find them.
    state.delete(expiry::LAST_DEADLINE);
    let mut renewed = Duration::ZERO;
    for id in lease::leases(state) {
        let Some((lease, deadline)) = lease::read(state, id) else { continue };
        renewed = renewed.max(lease.expires.saturating_sub(Duration::from_secs(lease.ttl_s.unsigned_abs())));
        let row = lease::deadline_row(deadline.unwrap_or(lease.expires), id);
        if state.get(&row).is_none() {
            state.put(row, Bytes::new());
        }
    }
    if crate::Cutover::read(state).is_none() && state.get(expiry::NEXT).is_some() {
        expiry::resume(state);
    }
    renewed
}
