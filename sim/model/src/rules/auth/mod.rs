//! A request is served only with a valid credential and its permissions, and denied only without them. Wrong passwords
//! are throttled.
//!
//! Linearizability then requires that a request is authorized by the very state that it reads or changes. Streams and
//! locks are authorized repeatedly, which their own rules check.

mod credentials;
#[cfg(test)]
mod tests;

use quorate_check::history::Violation;

use self::credentials::{Expiry, expiry, local_window};
pub(super) use self::credentials::{identities, named_user};
use super::Run;
use crate::api::auth::{AuthRequest, Change, Credential, Login, ROOT};
use crate::api::kv::KvRequest;
use crate::api::lease::LeaseRequest;
use crate::api::lock::LockRequest;
use crate::api::{Rejection, Request, Semantics};
use crate::call::{Call, Outcome, Protocol};
use crate::coverage::{Coverage, Goal};
use crate::state::auth::{Caller, Requirement};
use crate::text::joined;
use crate::timeline::Step;

const NEEDS_PERMISSION: &str = "every served request is authorized";
const HAS_A_REASON: &str = "no authorized request is denied";
const ENDS: &str = "a revoked or expired token is rejected";
const LIVES: &str = "a valid token is accepted";
const THROTTLED: &str = "authentication is throttled after three new wrong passwords";

const CHANGES: Goal = ("changes of users and roles", 5_000);
const BY_TOKEN: Goal = ("requests served for a token", 1_700);
const BY_PASSWORD: Goal = ("requests served for a user's password", 1_000);
const DENIED_READS: Goal = ("reads denied", 130);
const DENIED_TXNS: Goal = ("transactions denied", 70);
const DENIED_LEASES: Goal = ("lease requests denied", 10);
const DENIED_ADMIN: Goal = ("requests denied without the role root", 60);
const REFUSED_TOKENS: Goal = ("tokens rejected", 300);
const EXPIRED_TOKENS: Goal = ("tokens rejected after their TTL", 30);
const THROTTLED_LOGINS: Goal = ("throttled authentications", 25);
pub(super) const GOALS: &[Goal] = &[
    CHANGES,
    BY_TOKEN,
    BY_PASSWORD,
    DENIED_READS,
    DENIED_TXNS,
    DENIED_LEASES,
    DENIED_ADMIN,
    REFUSED_TOKENS,
    EXPIRED_TOKENS,
    THROTTLED_LOGINS,
];

/// These follow from the request and the node alone, so they may precede authorization.
const EARLY_REJECTIONS: [Rejection; 9] = {
    use Rejection::*;
    [Malformed, EmptyKey, KeyTooLong, TtlTooLarge, NoLeaderKey, TooManyOps, TooLarge, BadHash, UnsupportedVersion]
};

/// Before this machine version, a node authorizes a renewal before it proposes it.
const ATOMIC_RENEWAL_VERSION: u32 = 4;

/// The first delay is 250 ms on the node's clock, which may run fast.
const DELAY_NS_MIN: u64 = 200_000_000;
const FREE_ATTEMPTS: usize = 3;

pub(super) fn check(run: &Run<'_>, coverage: &mut Coverage) -> Result<(), Violation> {
    coverage.add(CHANGES, run.timeline.last().auth.revision);
    for call in run.calls {
        match call.outcome {
            Outcome::Rejected(why) if is_denied(call) => check_denied(run, call, why, coverage)?,
            Outcome::Ok(_) if run.timeline.last().auth.revision > 0 => check_served(run, call, coverage)?,
            _ => {}
        }
    }
    run.calls.chunk_by(|one, next| one.operation == next.operation).try_for_each(|it| check_throttle(run, it, coverage))
}

pub(super) fn is_denied(call: &Call) -> bool {
    matches!(call.outcome, Outcome::Rejected(Rejection::Unauthenticated | Rejection::PermissionDenied))
}

/// Whether a rejection needs no linearization point: a node may deny a read by its own state, an API may require more
/// than the store does, and no method of etcd's API works at machine version 0.
pub(super) fn explains(run: &Run<'_>, call: &Call) -> bool {
    let is_unsupported = call.protocol != Protocol::Rest
        && call.outcome == Outcome::Rejected(Rejection::UnsupportedVersion)
        && matches!(call.request, Request::Auth(_));
    (is_denied(call) && (!call.request.is_write() || is_denied_by_api(run, call)))
        || (is_unsupported && deciding(run, call)[0].context.version == 0)
}

/// Whether the API of a call requires the role root although the store does not: only REST lets users change their own
/// password.
fn api_requires_root(call: &Call) -> bool {
    call.protocol != Protocol::Rest
        && matches!(call.request, Request::Auth(AuthRequest::Change(Change::SetPassword(..))))
}

/// Checks what the store and the API require of a call.
fn authorize(step: &Step, caller: &Caller, call: &Call) -> Result<(), Rejection> {
    if api_requires_root(call) {
        step.state.authorize_root(caller)?;
    }
    step.state.authorize(&step.context, caller, &call.request)
}

fn is_denied_by_api(run: &Run<'_>, call: &Call) -> bool {
    let denies =
        |step, caller: &Caller| authorize(step, caller, call).is_err_and(|why| call.outcome == Outcome::Rejected(why));
    api_requires_root(call)
        && identities(run, call).iter().any(|caller| deciding(run, call).iter().any(|step| denies(step, caller)))
}

/// As whom the model executes a call: its [`identities`], or with all permissions where they do not matter or
/// [`check`] has found them.
pub(super) fn callers(run: &Run<'_>, call: &Call) -> Vec<Caller> {
    let callers = identities(run, call);
    let was_permitted = |Step { state, context, .. }: &Step| {
        context.version < ATOMIC_RENEWAL_VERSION
            && callers.iter().any(|caller| state.authorize(context, caller, &call.request).is_ok())
    };
    let is_authorized = match call.outcome {
        Outcome::Rejected(why) if EARLY_REJECTIONS.contains(&why) => true,
        Outcome::Ok(_) if Requirement::of(&call.request) == Requirement::User => true,
        _ if is_denied(call) || is_compound(call) => false,
        _ if call.is_replayed => true,
        _ => {
            matches!(call.request, Request::Lease(LeaseRequest::Renew { .. }))
                && deciding(run, call).iter().any(was_permitted)
        }
    };
    if is_authorized { vec![Caller::Node] } else { callers }
}

fn is_compound(call: &Call) -> bool {
    matches!(call.request.semantics(), Semantics::Compound { .. })
}

/// The steps whose users and roles can have decided a call.
fn deciding<'a>(run: &Run<'a>, call: &Call) -> &'a [Step] {
    let is_local = match &call.request {
        Request::Cluster(request) if !request.is_linearizable() || is_denied(call) => true,
        Request::Watch(_) | Request::Lock(LockRequest::Observe { .. }) => true,
        request => Requirement::of(request) == Requirement::User,
    };
    &run.timeline.steps[if is_local { local_window(run, call) } else { run.timeline.window(call) }]
}

fn check_served(run: &Run<'_>, call: &Call, coverage: &mut Coverage) -> Result<(), Violation> {
    if is_compound(call) && Requirement::of(&call.request) == Requirement::Permissions {
        return Ok(());
    }
    let callers = identities(run, call);
    let mut errors = Vec::new();
    for (step, caller) in deciding(run, call).iter().flat_map(|step| callers.iter().map(move |it| (step, it))) {
        match (authorize(step, caller, call), caller) {
            (Err(error), _) => errors.push(error),
            (Ok(()), Caller::Token(user, _) | Caller::Password(user, _)) if *user != ROOT => {
                coverage.count(if matches!(caller, Caller::Token(..)) { BY_TOKEN } else { BY_PASSWORD });
                return Ok(());
            }
            (Ok(()), _) => return Ok(()),
        }
    }
    Err(match call.credential {
        Credential::Token(_) if !errors.contains(&Rejection::PermissionDenied) => {
            call.violates(ENDS, "the token was never issued, or was revoked, or had expired")
        }
        _ => call
            .violates(NEEDS_PERMISSION, format!("no state during the call permits it to {}", joined(&callers, " or "))),
    })
}

fn check_denied(run: &Run<'_>, call: &Call, why: Rejection, coverage: &mut Coverage) -> Result<(), Violation> {
    let callers = identities(run, call);
    let denies = |Step { state, context, .. }: &Step, caller| match &call.request {
        Request::Watch(_) | Request::Lease(LeaseRequest::KeepAlive { .. }) if why == Rejection::PermissionDenied => {
            true
        }
        request if is_compound(call) => state.authorize(context, caller, request) == Err(why),
        request => state.execute(context, caller, request).err() == Some(why),
    };
    let is_for_token = why == Rejection::Unauthenticated && matches!(call.credential, Credential::Token(_));
    let is_denied_by_store = deciding(run, call).iter().any(|step| callers.iter().any(|caller| denies(step, caller)));
    if !is_denied_by_store && !is_denied_by_api(run, call) {
        let explanation = format!("no state during the call denies it to {}", joined(&callers, " or "));
        return Err(call.violates(if is_for_token { LIVES } else { HAS_A_REASON }, explanation));
    }
    coverage.add(EXPIRED_TOKENS, (is_for_token && expiry(run, call) == Expiry::Certain).into());
    match &call.request {
        _ if is_for_token => coverage.count(REFUSED_TOKENS),
        _ if why == Rejection::Unauthenticated => {}
        request if Requirement::of(request) == Requirement::Root => coverage.count(DENIED_ADMIN),
        Request::Kv(KvRequest::Txn(_)) => coverage.count(DENIED_TXNS),
        request @ Request::Kv(_) if !request.is_write() => coverage.count(DENIED_READS),
        Request::Lease(_) => coverage.count(DENIED_LEASES),
        _ => {}
    }
    Ok(())
}

/// Checks the calls of one operation, which all reach the same process. Even the correct password has to wait.
fn check_throttle(run: &Run<'_>, calls: &[Call], coverage: &mut Coverage) -> Result<(), Violation> {
    let user = |call: &Call| match &call.request {
        Request::Auth(AuthRequest::Login(login)) if call.response().is_some() || is_denied(call) => Some(login.user),
        _ => None,
    };
    if run.environment.has_clock_steps || run.environment.evicts_failures {
        return Ok(());
    }
    // A node does not count a wrong password again.
    let is_new = |call: &Call| run.calls.iter().filter(|it| password_of(it) == password_of(call)).count() == 1;
    for call in calls.iter().filter(|call| user(call).is_some()) {
        let mut failures = calls.iter().filter(|it| user(it) == user(call) && is_denied(it) && is_new(it));
        let Some(third) = failures.nth(FREE_ATTEMPTS - 1).filter(|it| it.completed_ns <= call.sent_ns) else {
            continue;
        };
        if call.completed_ns < third.sent_ns + DELAY_NS_MIN {
            return Err(call.violates(THROTTLED, "it was not delayed"));
        }
        coverage.count(THROTTLED_LOGINS);
    }
    Ok(())
}

fn password_of(call: &Call) -> Option<&Login> {
    match (&call.request, &call.credential) {
        (Request::Auth(AuthRequest::Login(login)), _) | (_, Credential::Password(login)) => Some(login),
        _ => None,
    }
}
