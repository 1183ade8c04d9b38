//! Whom a credential stands for, and when a token expires.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::api::auth::{AuthRequest, Credential, Login};
use crate::api::{Request, Response};
use crate::call::Call;
use crate::rules::Run;
use crate::state::auth::{Auth, Caller, Requirement};

/// How far the cluster time may be from what the entries around that moment suggest.
const TIME_MARGIN: Duration = Duration::from_millis(500);
/// How long after it got its cluster time an entry may be applied, while its leader serves reads.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expiry {
    NotYet,
    Possible,
    Certain,
}

/// The steps that the node of a call can have had as its own state.
pub(super) fn local_window(run: &Run<'_>, call: &Call) -> RangeInclusive<usize> {
    let window = run.timeline.window(call);
    run.timeline.at_index(call.node_index).min(*window.start())..=*window.end()
}

/// Whom the credential of a call may stand for. A node ignores an invalid one while authentication is disabled, and
/// may accept a password that its own state has.
pub(crate) fn identities(run: &Run<'_>, call: &Call) -> Vec<Caller> {
    let verified = |call, login| versions(run, local_window(run, call)).filter_map(move |auth| auth.verify(login));
    let mut current = versions(run, run.timeline.window(call));
    let (mut callers, may_be_ignored): (Vec<_>, _) = match &call.credential {
        Credential::None => (Vec::new(), true),
        Credential::Password(login) => (
            verified(call, login).map(|(by_password, _)| by_password).collect(),
            current.any(|auth| !auth.is_enabled || auth.verify(login).is_none()),
        ),
        Credential::Token(token) => match issue(run, token).map(|(issue, login)| (issue, login, expiry(run, call))) {
            None | Some((.., Expiry::Certain)) => (Vec::new(), true),
            Some((issue, login, expiry)) => (
                verified(issue, login).map(|(_, by_token)| by_token).collect(),
                expiry == Expiry::Possible || current.any(|auth| !auth.is_enabled),
            ),
        },
    };
    callers.dedup();
    callers.extend(may_be_ignored.then_some(Caller::Anonymous));
    callers
}

/// The user that the credential of a call names, whether or not it is valid.
pub(crate) fn named_user(run: &Run<'_>, call: &Call) -> Option<&'static str> {
    match &call.credential {
        Credential::None => None,
        Credential::Password(login) => Some(login.user),
        Credential::Token(token) => issue(run, token).map(|(_, login)| login.user),
    }
}

/// A token is valid at every node for the TTL, in cluster time, and then at each node that sees it that often.
pub(super) fn expiry(run: &Run<'_>, call: &Call) -> Expiry {
    let Credential::Token(token) = &call.credential else { return Expiry::NotYet };
    let Some((issue, _)) = issue(run, token) else { return Expiry::NotYet };
    let (issued_min, issued_max) = cluster_time(run, issue);
    let (now_min, now_max) = cluster_time(run, call);
    let ttl = run.environment.node(call.node).token_ttl;
    if now_max.saturating_sub(issued_min) < ttl {
        return Expiry::NotYet;
    }
    // The margins are for the drift of the node's clock.
    let ttl_ns = ttl.as_nanos() as u64;
    let uses = run.sent.iter().filter(|it| it.node == call.node);
    let mut uses = uses.filter(|it| it.credential == call.credential || token_of(it) == Some(token));
    let is_prompt = |it: &Call, since_ns: u64| it.completed_ns.saturating_sub(since_ns) < ttl_ns / 10 * 8;
    // One operation reaches one process.
    if issue.operation == call.operation && !run.environment.has_clock_steps && !run.environment.evicts_tokens {
        let refreshes = |it: &&Call| {
            it.operation == call.operation
                && it.completed_ns <= call.sent_ns
                && it.response().is_some()
                && Requirement::of(&it.request) != Requirement::Nothing
        };
        let refresh = |seen_ns, it: &Call| if is_prompt(it, seen_ns) { it.sent_ns.max(seen_ns) } else { seen_ns };
        if is_prompt(call, uses.clone().filter(refreshes).fold(issue.sent_ns, refresh)) {
            return Expiry::NotYet;
        }
    }
    let is_recent = |it: &Call| {
        (it.operation, it.sent_ns) != (call.operation, call.sent_ns)
            && it.sent_ns <= call.completed_ns
            && call.sent_ns.saturating_sub(it.completed_ns) < ttl_ns / 10 * 12
    };
    if now_min.saturating_sub(issued_max) < ttl || uses.any(is_recent) { Expiry::Possible } else { Expiry::Certain }
}

/// Bounds the cluster time that the node of a call has seen.
fn cluster_time(run: &Run<'_>, call: &Call) -> (Duration, Duration) {
    let steps = &run.timeline.steps;
    let window = local_window(run, call);
    let last = &steps[*window.end()];
    let passed = Duration::from_nanos(call.completed_ns.saturating_sub(last.applied_ns)).mul_f64(1.1);
    let next = steps.get(window.end() + 1).map_or(Duration::ZERO, |next| next.context.time);
    let next = next.min(last.context.time + passed + COMMIT_TIME_MAX);
    // The entries around the call may all have waited for a stalled disk. Within a term, the time ran meanwhile.
    let waited_ns_max = COMMIT_TIME_MAX.as_nanos() as u64;
    let earlier = steps[..*window.end()].iter().rev();
    let earlier = earlier.take_while(|it| it.term == last.term && it.applied_ns + waited_ns_max >= last.applied_ns);
    let reached =
        earlier.map(|it| it.context.time + Duration::from_nanos(call.completed_ns.saturating_sub(it.applied_ns)));
    let latest = reached.fold(next.max(last.context.time + passed), Ord::max);
    // No entry need have recorded a step of the leader's clock yet.
    let stepped = run.environment.clock_step_gain_max;
    (steps[*window.start()].context.time, latest + stepped + TIME_MARGIN)
}

/// The login that returned a token.
fn issue<'a>(run: &Run<'a>, token: &str) -> Option<(&'a Call, &'a Login)> {
    run.calls.iter().find_map(|call| match &call.request {
        Request::Auth(AuthRequest::Login(login)) if token_of(call) == Some(token) => Some((call, login)),
        _ => None,
    })
}

fn token_of(call: &Call) -> Option<&str> {
    if let Response::Auth(response) = call.response()? { response.token.as_deref() } else { None }
}

/// The distinct states of the users and roles in a window.
fn versions<'a>(run: &Run<'a>, window: RangeInclusive<usize>) -> impl Iterator<Item = &'a Auth> + use<'a> {
    let same = run.timeline.steps[window].chunk_by(|one, next| one.state.auth.revision == next.state.auth.revision);
    same.map(|steps| &steps[0].state.auth)
}
