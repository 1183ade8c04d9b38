use std::time::Duration;

use super::*;
use crate::api::auth::{Access, AuthResponse, NewPassword};
use crate::api::settings::Limits;
use crate::api::{KeyRange, Response};
use crate::testing::{TestRun, get, put};

const ANN: Login = Login { user: "ann", password: "one" };
const UNAUTHENTICATED: Outcome = Outcome::Rejected(Rejection::Unauthenticated);

fn change(run: &mut TestRun, change: Change) {
    run.call(Request::Auth(AuthRequest::Change(change))).credential = Credential::Password(Login { user: ROOT, ..ANN });
}

/// Ann may read `a` to `c` through two permissions, and has got the token `t` at node 1.
fn with_ann() -> TestRun {
    let mut run = TestRun::new();
    change(&mut run, Change::AddRole("red".into()));
    for (user, role) in [(ROOT, ROOT), (ANN.user, "red")] {
        change(&mut run, Change::AddUser(user.into(), NewPassword::Hashed(ANN.password)));
        change(&mut run, Change::GrantRole { user: user.into(), role: role.into() });
    }
    for range in [KeyRange::prefix("a"), KeyRange::prefix("b")] {
        change(&mut run, Change::GrantPermission("red".into(), Some((range, Access::Read))));
    }
    change(&mut run, Change::Enable(true));
    let response = Response::Auth(AuthResponse { token: Some("t".into()), ..AuthResponse::default() });
    run.call_with(Request::Auth(AuthRequest::Login(ANN)), Outcome::Ok(response));
    run
}

#[test]
fn a_request_is_served_exactly_with_its_permissions() {
    let range = |end: &str| KvRequest::Range(crate::api::kv::Range::of(KeyRange { key: "a".into(), end: end.into() }));
    let cases = [(get("a"), true), (range("c").into(), true), (range("c0").into(), false), (put("a", "1"), false)];
    for (request, is_permitted) in cases {
        let mut served = with_ann();
        let mut denied = with_ann();
        served.call(request.clone()).credential = Credential::Password(ANN);
        denied.call_with(request, Outcome::Rejected(Rejection::PermissionDenied)).credential =
            Credential::Password(ANN);
        assert_eq!(served.violated(), (!is_permitted).then_some(NEEDS_PERMISSION));
        assert_eq!(denied.violated(), is_permitted.then_some(HAS_A_REASON));
    }
}

#[test]
fn only_a_malformed_request_may_be_rejected_as_such_before_authorization() {
    for (txn_ops_max, is_malformed) in [(0, true), (9, false)] {
        let mut run = with_ann();
        let request = Request::Settings(Limits { txn_ops_max, ..Limits::default() }.into());
        run.call_with(request, Outcome::Rejected(Rejection::Malformed)).credential = Credential::Password(ANN);
        assert_eq!(run.violated().is_none(), is_malformed);
    }
}

#[test]
fn a_retry_of_unknown_outcome_may_take_effect_after_its_password_was_set_again() {
    let mut run = with_ann();
    let as_attempt = |call: &mut Call| {
        call.credential = Credential::Password(Login { user: ROOT, ..ANN });
        call.idempotency_key = Some("k".into());
        call.outcome = Outcome::Unknown;
    };
    as_attempt(run.call_with(put("a", "1"), Outcome::Unknown));
    change(&mut run, Change::SetPassword(ROOT.into(), NewPassword::Hashed(ANN.password)));
    as_attempt(run.call(put("a", "1")));
    assert_eq!(run.violated(), None);
    as_attempt(run.call(put("a", "1")));
    assert_eq!(run.violated(), Some(crate::rules::idempotency::IDEMPOTENT));
}

#[test]
fn only_rest_lets_users_change_their_own_password() {
    let set = |password| Request::Auth(AuthRequest::Change(Change::SetPassword(ANN.user.into(), password)));
    for protocol in [Protocol::Rest, Protocol::Grpc, Protocol::Gateway] {
        let is_permitted = protocol == Protocol::Rest;
        let send_as = |user, call: &mut Call| {
            call.credential = Credential::Password(Login { user, ..ANN });
            call.protocol = protocol;
        };
        let mut served = with_ann();
        send_as(ANN.user, served.call(set(NewPassword::Hashed("two"))));
        assert_eq!(served.violated(), (!is_permitted).then_some(NEEDS_PERMISSION), "{protocol:?}");

        for password in [NewPassword::Hashed("two"), NewPassword::BadHash("x")] {
            for (user, is_permitted) in [(ANN.user, is_permitted), (ROOT, true)] {
                let mut denied = with_ann();
                send_as(user, denied.call_with(set(password), Outcome::Rejected(Rejection::PermissionDenied)));
                assert_eq!(denied.violated(), is_permitted.then_some(HAS_A_REASON), "{protocol:?} {user} {password:?}");
            }
        }
    }
}

#[test]
fn a_token_is_accepted_until_it_is_revoked_or_expires() {
    let other = || Change::AddRole("blue".into());
    let cases = [
        (290, other(), true),
        (400, other(), false),
        (0, Change::RevokeTokens("ann".into()), false),
        (0, Change::SetPassword("ann".into(), NewPassword::Hashed(ANN.password)), false),
    ];
    for (wait_s, then, is_valid) in cases {
        let mut served = with_ann();
        served.wait(Duration::from_secs(wait_s));
        change(&mut served, then);
        let mut denied = served.clone();
        served.call(get("a")).credential = Credential::Token("t".into());
        denied.call_with(get("a"), UNAUTHENTICATED).credential = Credential::Token("t".into());
        assert_eq!((served.violated(), denied.violated()), ((!is_valid).then_some(ENDS), is_valid.then_some(LIVES)));
    }
}

#[test]
fn a_clock_step_ages_a_token_before_an_entry_records_it() {
    for (gain_s, wait_s, may_expire) in [(0, 298, false), (2, 298, true), (2, 297, false)] {
        let mut run = with_ann();
        run.environment.has_clock_steps = gain_s > 0;
        run.environment.clock_step_gain_max = Duration::from_secs(gain_s);
        run.wait(Duration::from_secs(wait_s));
        run.append(crate::log::ModelCommand::Nothing);
        run.call_with(get("a"), UNAUTHENTICATED).credential = Credential::Token("t".into());
        assert_eq!(run.violated(), (!may_expire).then_some(LIVES), "{gain_s} {wait_s}");
    }
}

#[test]
fn a_token_lives_while_it_is_used() {
    let mut run = with_ann();
    let operation = run.calls.len() - 1;
    for _ in 0..3 {
        run.wait(Duration::from_secs(200));
        let call = run.call(get("a"));
        call.operation = operation;
        call.credential = Credential::Token("t".into());
    }
    assert_eq!(run.violated(), None);
    run.calls.last_mut().unwrap().outcome = UNAUTHENTICATED;
    assert_eq!(run.violated(), Some(LIVES));
}

#[test]
fn a_replayed_write_keeps_a_token_alive() {
    let mut run = with_ann();
    change(&mut run, Change::GrantRole { user: "ann".into(), role: ROOT.into() });
    let first = run.calls.len();
    let outcome = run.call(put("a", "1")).outcome.clone();
    run.wait(Duration::from_secs(250));
    run.call_with(put("a", "1"), outcome).is_replayed = true;
    for call in &mut run.calls[first..] {
        call.idempotency_key = Some("k".into());
    }
    run.wait(Duration::from_secs(250));
    run.append(crate::log::ModelCommand::Nothing);
    run.call(get("a"));
    for call in &mut run.calls[first..] {
        call.credential = Credential::Token("t".into());
    }
    assert_eq!(run.violated(), None);
}

#[test]
fn the_fourth_guess_waits() {
    let different = ["a", "b", "c", "d"];
    for (pause_ms, passwords, violated) in
        [(250, different, None), (1, different, Some(THROTTLED)), (1, ["a"; 4], None)]
    {
        let mut run = with_ann();
        for password in passwords {
            run.wait(Duration::from_millis(pause_ms));
            let guess = Request::Auth(AuthRequest::Login(Login { password, ..ANN }));
            run.call_with(guess, UNAUTHENTICATED).operation = 0;
        }
        assert_eq!(run.violated(), violated);
    }
}
