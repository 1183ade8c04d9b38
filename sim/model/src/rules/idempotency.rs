//! A write with an `Idempotency-Key` takes effect once, and its retries get the first response.
//!
//! The attempts under each key are compared, and reduced to the calls that can have been executed. The other rules see
//! only those, so a second effect has no author. Each user has separate keys, but a retry also finds its first attempt
//! after authentication was enabled or disabled.

use std::collections::{BTreeMap, BTreeSet};

use quorate_check::history::Violation;

use super::{Run, auth};
use crate::api::kv::{KvRequest, KvResponse};
use crate::api::lease::LeaseRequest;
use crate::api::{Rejection, Request, Response, Semantics};
use crate::call::{Call, Outcome};
use crate::coverage::{Coverage, Goal, PROBE};

pub(super) const IDEMPOTENT: &str = "a write with an Idempotency-Key takes effect once";
const SAME_RESPONSE: &str = "a retry gets the original response";
const ONE_REQUEST: &str = "an Idempotency-Key is rejected if and only if another request used it";

const WAS_APPLIED: Goal = ("unknown writes whose retry got the cached response", 25);
const WAS_LOST: Goal = ("unknown writes whose retry was applied", 25);
const REPLAYED_MISS: Goal = ("failed conditions that were replayed", 20);
const REUSED: Goal = ("requests rejected for a reused idempotency key", 12);
const SHARED: Goal = ("idempotency keys shared by two users", PROBE);
pub(super) const GOALS: &[Goal] = &[WAS_APPLIED, WAS_LOST, REPLAYED_MISS, REUSED, SHARED];

/// The machine version that added idempotency keys.
const VERSION: u32 = 2;
/// What a response has at most besides its keys and values.
const RESPONSE_OVERHEAD_BYTES: usize = 8 << 10;

struct Attempt {
    call: Call,
    /// Whose key it may be; `None` is a client without a credential.
    users: BTreeSet<Option<&'static str>>,
    /// The user that its credential names, even if the node ignores that.
    named_user: Option<&'static str>,
}

/// A renewal ignores the key, because its response promises a TTL from now on.
fn honours_key(request: &Request) -> bool {
    match request {
        Request::Lease(LeaseRequest::Renew { .. }) => false,
        _ => matches!(request, Request::Kv(_) | Request::Lease(_) | Request::Lock(_)),
    }
}

/// Checks the attempts of each idempotent write against each other, and merges them into one call.
pub(super) fn merge_attempts(run: &Run<'_>, coverage: &mut Coverage) -> Result<Vec<Call>, Violation> {
    let mut calls = Vec::new();
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    for call in run.calls {
        match (&call.idempotency_key, &call.request) {
            (_, request) if matches!(request.semantics(), Semantics::Compound { .. }) => calls.push(call.clone()),
            (Some(key), request) if honours_key(request) && !is_too_early(run, call) => {
                let users = auth::identities(run, call).iter().map(|caller| caller.user()).collect();
                let named_user = auth::named_user(run, call);
                by_key.entry(key).or_default().push(Attempt { call: call.clone(), users, named_user });
            }
            (Some(_), request) if honours_key(request) => {}
            _ if call.is_replayed => return Err(call.violates(SAME_RESPONSE, "it is not an idempotent write")),
            _ => calls.push(call.clone()),
        }
    }
    for attempts in by_key.into_values() {
        if may_outlive_record(run, &Vec::from_iter(&attempts)) {
            check_pairs(run, &attempts)?;
            calls.extend(attempts.into_iter().filter(|it| !it.is_retry()).map(|it| it.call));
        } else {
            calls.extend(merge(attempts, run.environment.thresholds.idempotency_response_bytes, coverage)?);
        }
    }
    calls.sort_by_key(|call| call.operation);
    Ok(calls)
}

fn is_too_early(run: &Run<'_>, call: &Call) -> bool {
    call.outcome == Outcome::Rejected(Rejection::UnsupportedVersion)
        && run.timeline.steps[*run.timeline.window(call).start()].context.version < VERSION
}

/// Whether an attempt may have been applied after the record of another one was evicted. Both then take effect.
fn may_outlive_record(run: &Run<'_>, attempts: &[&Attempt]) -> bool {
    let steps = &run.timeline.steps;
    let first = attempts.iter().map(|it| *run.timeline.window(&it.call).start()).min().unwrap_or(0);
    let end = |it: &&Attempt| if it.is_unknown() { steps.len() - 1 } else { *run.timeline.window(&it.call).end() };
    let last = attempts.iter().map(end).max().unwrap_or(0);
    let span = steps[last].context.time.saturating_sub(steps[first].context.time);
    attempts.len() > 1 && span >= run.environment.thresholds.idempotency_lifetime
}

/// A key can be taken again after its record has expired, but not twice within the lifetime of one record.
fn check_pairs(run: &Run<'_>, attempts: &[Attempt]) -> Result<(), Violation> {
    let recorded: Vec<_> = attempts.iter().filter(|it| !it.is_retry() && it.is_recorded()).collect();
    for (index, attempt) in recorded.iter().copied().enumerate() {
        let shares_record = |it: &&Attempt| it.has_user_of(attempt) && !may_outlive_record(run, &[it, attempt]);
        if let Some(first) = recorded[..index].iter().copied().find(shares_record) {
            return Err(attempt.contradicts(IDEMPOTENT, first));
        }
    }
    Ok(())
}

/// The calls that remain of the attempts under one key. A response of up to `kept_bytes` is kept for retries.
fn merge(mut attempts: Vec<Attempt>, kept_bytes: usize, coverage: &mut Coverage) -> Result<Vec<Call>, Violation> {
    attempts.sort_by_key(|it| it.call.sent_ns);
    let (retries, mut firsts): (Vec<_>, Vec<_>) = attempts.into_iter().partition(Attempt::is_retry);
    for (index, attempt) in firsts.iter().enumerate().filter(|(_, it)| it.is_recorded()) {
        let mut earlier = firsts[..index].iter().filter(|it| it.has_user_of(attempt));
        coverage.add(WAS_LOST, earlier.clone().any(Attempt::is_unknown).into());
        if let Some(first) = earlier.find(|it| it.is_recorded()) {
            let property = if first.call.request == attempt.call.request { IDEMPOTENT } else { ONE_REQUEST };
            return Err(attempt.contradicts(property, first));
        }
        if let Some(first) = firsts[..index].iter().find(|it| it.is_recorded() && attempt.resends(it)) {
            return Err(attempt.contradicts(IDEMPOTENT, first));
        }
        coverage.add(SHARED, firsts[..index].iter().any(Attempt::is_recorded).into());
    }
    for retry in &retries {
        check_retry(retry, &mut firsts, kept_bytes, coverage)?;
    }
    let is_superseded = |index: usize, attempt: &Attempt| {
        let mut own = firsts.iter().enumerate().filter(|(_, it)| it.has_user_of(attempt));
        attempt.is_unknown()
            && own.any(|(other, it)| it.is_recorded() || (other < index && it.is_unknown() && it.is_copy_of(attempt)))
    };
    let resolve = |(index, it): (usize, &Attempt)| {
        if is_superseded(index, it) {
            Call { outcome: Outcome::NotApplied, ..it.call.clone() }
        } else if it.is_unknown() {
            // It stands for its later copies, whose password may have been set again meanwhile.
            let copies = firsts.iter().filter(|copy| copy.is_unknown() && copy.is_copy_of(it));
            let completed_ns = copies.map(|copy| copy.call.completed_ns).fold(it.call.completed_ns, u64::max);
            Call { completed_ns, ..it.call.clone() }
        } else {
            it.call.clone()
        }
    };
    Ok(firsts.iter().enumerate().map(resolve).collect())
}

/// Finds the attempt whose record a retry has met. If its outcome was unknown, it gets that of the retry.
fn check_retry(
    retry: &Attempt,
    firsts: &mut Vec<Attempt>,
    kept_bytes: usize,
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    let call = &retry.call;
    let is_replayed = retry.call.is_replayed;
    let is_miss = matches!(call.response(), Some(Response::Kv(KvResponse::ConditionFailed { .. })));
    coverage.add(REPLAYED_MISS, is_miss.into());
    coverage.add(REUSED, (!is_replayed).into());
    let fits = |it: &Attempt| (it.call.request == call.request) == is_replayed;
    let explains = |it: &Attempt| fits(it) && (!is_replayed || repeats(&it.call, &call.outcome, kept_bytes));
    if let Some(first) = firsts.iter().find(|it| it.is_recorded() && it.has_user_of(retry) && !explains(it)) {
        return Err(retry.contradicts(if fits(first) { SAME_RESPONSE } else { ONE_REQUEST }, first));
    }
    let is_possible =
        |it: &Attempt| it.may_be_recorded() && it.call.sent_ns <= call.completed_ns && retry.may_find_record_of(it);
    if firsts.iter().any(|it| is_possible(it) && explains(it)) {
        return Ok(());
    }
    let mut candidates = firsts.iter_mut().filter(|it| is_possible(it) && fits(it) && it.is_unknown());
    let Some(first) = candidates.next() else {
        let property = if is_replayed { SAME_RESPONSE } else { ONE_REQUEST };
        return Err(call.violates(property, "no earlier attempt can have left such a record"));
    };
    coverage.count(WAS_APPLIED);
    if !matches!(call.outcome, Outcome::Rejected(Rejection::ResponseDropped { .. })) {
        // If a later attempt has left the record, the first one may have been applied as another user.
        let others = &first.users - &retry.users;
        let as_other_user = (candidates.next().is_some() && !others.is_empty()).then(|| Attempt {
            call: first.call.clone(),
            users: others,
            named_user: first.named_user,
        });
        let Call { operation, sent_ns, node_index, .. } = first.call;
        let mut resolved = Call { operation, sent_ns, node_index, ..call.clone() };
        if first.users.is_disjoint(&retry.users) {
            // Authentication was switched between the attempts.
            resolved.credential = first.call.credential.clone();
        } else {
            first.users = retry.users.clone();
        }
        first.call = resolved;
        firsts.extend(as_other_user);
    }
    Ok(())
}

/// Whether a retry may get this outcome after the first attempt.
fn repeats(first: &Call, outcome: &Outcome, kept_bytes: usize) -> bool {
    match (&first.request, first.response(), outcome) {
        (
            Request::Kv(KvRequest::Txn(_)),
            Some(Response::Kv(response @ KvResponse::Txn { revision, succeeded, .. })),
            Outcome::Rejected(dropped @ Rejection::ResponseDropped { .. }),
        ) => {
            *dropped == Rejection::ResponseDropped { revision: *revision, succeeded: *succeeded }
                && value_bytes(response) + RESPONSE_OVERHEAD_BYTES >= kept_bytes
        }
        _ => first.outcome == *outcome,
    }
}

fn value_bytes(response: &KvResponse) -> usize {
    match response {
        KvResponse::Range(result) => result.kvs.iter().map(|kv| kv.key.len() + kv.value.len() + 24).sum(),
        KvResponse::Txn { responses, .. } => responses.iter().map(value_bytes).sum(),
        _ => 0,
    }
}

impl Attempt {
    /// Whether it has met the record of another attempt.
    fn is_retry(&self) -> bool {
        self.call.is_replayed || self.call.outcome == Outcome::Rejected(Rejection::KeyReused)
    }

    fn is_unknown(&self) -> bool {
        matches!(self.call.outcome, Outcome::Unknown | Outcome::Closed)
    }

    /// Whether it has certainly taken the key.
    fn is_recorded(&self) -> bool {
        matches!(self.call.outcome, Outcome::Ok(_) | Outcome::Rejected(Rejection::LeaseNotFound))
    }

    /// After an error that an operator can resolve, a retry must be executed.
    fn may_be_recorded(&self) -> bool {
        use Rejection::{Corrupt, NoSpace, TooMuchWork, UnsupportedVersion};
        !auth::is_denied(&self.call)
            && !matches!(self.call.outcome, Outcome::NotApplied | Outcome::DiskFull)
            && !matches!(self.call.outcome, Outcome::Rejected(NoSpace | Corrupt | TooMuchWork | UnsupportedVersion))
    }

    /// Whether both certainly have the same user.
    fn has_user_of(&self, other: &Self) -> bool {
        self.users.len() == 1 && self.users == other.users
    }

    /// Whether this retry may have met the other's record. Only a replay may be from the scope that a client had before
    /// authentication was enabled or disabled.
    fn may_find_record_of(&self, first: &Self) -> bool {
        let former_user = |user: &Option<_>| if user.is_some() { None } else { self.named_user };
        !first.users.is_disjoint(&self.users)
            || (self.call.is_replayed && self.users.iter().any(|user| first.users.contains(&former_user(user))))
    }

    /// Whether it repeats a completed attempt with the same credential, as whoever the node took that for.
    fn resends(&self, first: &Self) -> bool {
        first.call.completed_ns <= self.call.sent_ns
            && self.call.request == first.call.request
            && self.call.credential == first.call.credential
    }

    fn is_copy_of(&self, other: &Self) -> bool {
        self.has_user_of(other)
            && self.call.request == other.call.request
            && self.call.credential == other.call.credential
    }

    fn contradicts(&self, property: &'static str, first: &Self) -> Violation {
        let explanation = format!("{}: the key was taken by {}", self.call, first.call);
        Violation::new(property, explanation, [first.call.operation, self.call.operation])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestRun, put};

    #[test]
    fn an_attempt_may_apply_as_another_user_only_if_a_later_one_left_the_record() {
        let call = TestRun::new().call(put("a", "1")).clone();
        let attempt = |users: &[_], call| Attempt { call, users: users.iter().copied().collect(), named_user: None };
        let unknown = |users: &[_]| attempt(users, Call { outcome: Outcome::Unknown, ..call.clone() });
        let may_be_applied = |mut attempts: Vec<_>| {
            attempts.push(attempt(&[Some("ann")], Call { is_replayed: true, ..call.clone() }));
            let calls = merge(attempts, 64 << 10, &mut Coverage::default()).expect("they are consistent");
            calls.iter().filter(|call| call.outcome != Outcome::NotApplied).count()
        };
        assert_eq!(may_be_applied(vec![unknown(&[None, Some("ann")]), unknown(&[Some("ann")])]), 2);
        assert_eq!(may_be_applied(vec![unknown(&[None, Some("ann")])]), 1);
        assert_eq!(may_be_applied(vec![unknown(&[Some("ann")]), unknown(&[Some("ann")])]), 1);
    }

    #[test]
    fn a_retry_is_replayed_across_a_switch_of_authentication_but_not_to_another_user() {
        let call = TestRun::new().call(put("a", "1")).clone();
        let violated = |first, (user, named_user), is_replayed| {
            let retry = Call { sent_ns: call.completed_ns + 1, is_replayed, ..call.clone() };
            let attempts = vec![
                Attempt { call: call.clone(), users: BTreeSet::from([first]), named_user: first },
                Attempt { call: retry, users: BTreeSet::from([user]), named_user },
            ];
            merge(attempts, 64 << 10, &mut Coverage::default()).is_err()
        };
        let ann = Some("ann");
        let bob = Some("bob");
        assert!(!violated(None, (ann, ann), true));
        assert!(!violated(ann, (None, ann), true));
        assert!(violated(None, (ann, ann), false));
        assert!(violated(ann, (None, bob), true));
        assert!(violated(ann, (bob, bob), true));
    }

    #[test]
    fn a_write_may_take_effect_again_only_after_the_lifetime_of_its_record() {
        for (wait_s, violated) in [(1, Some(IDEMPOTENT)), (2, None)] {
            let mut run = TestRun::new();
            run.environment.thresholds.idempotency_lifetime = std::time::Duration::from_secs(2);
            run.call(put("a", "1")).idempotency_key = Some("k".into());
            run.wait(std::time::Duration::from_secs(wait_s));
            run.call(put("a", "1")).idempotency_key = Some("k".into());
            assert_eq!(run.violated(), violated);
        }
    }

    #[test]
    fn a_retry_gets_the_first_response_and_has_no_effect() {
        let response = |revision| Outcome::Ok(Response::Kv(KvResponse::Put { revision, prev_kv: None }));
        let reused = || Outcome::Rejected(Rejection::KeyReused);
        // The first outcome; the retry's value, whether it is executed, its outcome and replay header; the violation.
        let cases = [
            (response(2), "1", false, response(2), true, None),
            (Outcome::Unknown, "1", false, response(2), true, None),
            (response(2), "2", false, reused(), false, None),
            (response(2), "1", true, response(3), false, Some(IDEMPOTENT)),
            (Outcome::Unknown, "1", true, response(3), false, Some(IDEMPOTENT)),
            (Outcome::Unknown, "1", true, Outcome::Unknown, false, Some(IDEMPOTENT)),
            (response(2), "1", false, response(3), true, Some(SAME_RESPONSE)),
            (Outcome::NotApplied, "1", false, response(2), true, Some(SAME_RESPONSE)),
            (response(2), "2", true, response(3), false, Some(ONE_REQUEST)),
            (response(2), "2", false, response(2), true, Some(ONE_REQUEST)),
            (response(2), "1", false, reused(), false, Some(ONE_REQUEST)),
        ];
        for (case, (first, value, is_executed, outcome, is_replayed, violated)) in cases.into_iter().enumerate() {
            let mut run = TestRun::new();
            run.call(put("a", "1")).outcome = first;
            let retry = if is_executed { run.call(put("a", value)) } else { run.call_with(put("a", value), reused()) };
            retry.outcome = outcome;
            retry.is_replayed = is_replayed;
            for call in &mut run.calls {
                call.idempotency_key = Some("k".into());
            }
            assert_eq!(run.violated(), violated, "case {case}");
        }
    }
}
