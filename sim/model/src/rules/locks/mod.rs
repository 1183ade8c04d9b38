//! Locks and elections.
//!
//! A client is granted a lock only while its key is the oldest of the queue ([`outcomes`]), and that key goes only by
//! a client's request or with its lease ([`steps`]). Together these imply mutual exclusion. They also imply that
//! fencing tokens grow, since a token is the create revision of the oldest key.

mod attempt;
mod observers;
mod outcomes;
mod steps;
#[cfg(test)]
mod tests;

use quorate_check::history::Violation;

use self::attempt::Attempt;
pub(super) use self::steps::{explains, lease_grant, removed_holder};
use super::Run;
use crate::api::lock::LockRequest;
use crate::api::{Rejection, Request};
use crate::call::Outcome;
use crate::coverage::{Coverage, Goal};

pub(super) const GOALS: &[Goal] = &[
    outcomes::HELD,
    outcomes::WAITED,
    outcomes::ACROSS_APIS,
    outcomes::TAKEN_OVER,
    outcomes::TIMED_OUT,
    outcomes::GAVE_UP,
    outcomes::LOST,
    outcomes::DENIED,
    outcomes::WAITED_AFTER_FAULTS,
    outcomes::ABANDONED_AFTER_FAULTS,
    observers::OBSERVED,
];

pub(super) fn check(run: &Run<'_>, coverage: &mut Coverage) -> Result<(), Violation> {
    steps::check_entries(run)?;
    Attempt::all(run).try_for_each(|attempt| outcomes::check(attempt, coverage))?;
    run.calls.iter().try_for_each(|call| match (&call.request, &call.outcome) {
        (Request::Lock(LockRequest::Observe { name }), _) => observers::check(run, call, name, coverage),
        (Request::Lock(LockRequest::Malformed(_)), Outcome::Rejected(why)) if *why != Rejection::Unauthenticated => {
            Err(call.violates(attempt::JUSTIFIED, "the request has another defect"))
        }
        _ => Ok(()),
    })
}
