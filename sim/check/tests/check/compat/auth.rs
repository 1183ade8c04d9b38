//! Tests of the auth rules on fixed histories, each with an allowed and a forbidden case.

use quorate_check::auth::exchange::{AuthResult, Credential, Exchange, WatchNotice};
use quorate_check::auth::request::{Access, Change, ROOT, Request, Step};
use quorate_check::auth::{check, denied, effects, served, tokens, watches};
use quorate_check::etcd::request::KeyRange;

const ADMIN: Credential = Credential::Password(ROOT, "one");
const ANN: Credential = Credential::Password("ann", "one");

/// Sequential exchanges.
#[derive(Clone)]
struct AuthHistory {
    exchanges: Vec<Exchange>,
    revision: u64,
}

impl AuthHistory {
    /// Authentication is enabled, and ann may read and write the key a.
    fn new() -> Self {
        let changes = [
            Change::AddUser(ROOT, "one"),
            Change::Assign(ROOT, ROOT, true),
            Change::Switch(true),
            Change::AddUser("ann", "one"),
            Change::Assign("ann", "r", true),
            permit(Some(Access::Both)),
        ];
        changes.into_iter().fold(Self { exchanges: Vec::new(), revision: 1 }, Self::change)
    }

    fn record(mut self, credential: Credential, request: Request, response: AuthResult) -> Self {
        let operation = self.exchanges.len();
        let sent_ns = 10 + 10 * operation as u64;
        let answered_ns = sent_ns + 5;
        self.exchanges.push(Exchange {
            operation,
            credential,
            request,
            sent_ns,
            answered_ns,
            answer: response,
            messages: Vec::new(),
        });
        self
    }

    /// A change, and a put after it whose value is its revision.
    fn change(mut self, change: Change) -> Self {
        self.revision += 1;
        let made = self.revision;
        let changed = self.record(ADMIN, Request::Change(change), AuthResult::Served(None));
        changed.record(ADMIN, Request::Write(put("a", &made.to_string())), AuthResult::Served(Some(made)))
    }

    fn serve(self, credential: Credential, request: Request) -> Self {
        let now = AuthResult::Served(Some(self.revision));
        self.record(credential, request, now)
    }

    /// Sends `notice` on the last watch.
    fn notify(mut self, notice: WatchNotice) -> Self {
        let at_ns = 7 + 10 * self.exchanges.len() as u64;
        let mut watches = self.exchanges.iter_mut().filter(|it| matches!(it.request, Request::Watch { .. }));
        watches.next_back().expect("there is a watch").messages.push((at_ns, notice));
        self
    }

    fn violation(&self) -> Option<&'static str> {
        check(&self.exchanges).err().map(|violation| violation.property)
    }
}

fn permit(access: Option<Access>) -> Change {
    Change::Permit("r", KeyRange::key("a"), access)
}

fn put(key: &'static str, value: &str) -> Step {
    Step::Put { key, value: value.to_owned(), lease: 0, wants_before: false }
}

fn read(is_stale: bool) -> Request {
    Request::Read { span: KeyRange::key("a"), revision: 0, is_stale }
}

fn watch(first: &str, end: &str) -> Request {
    Request::Watch { span: KeyRange { first: first.to_owned(), end: end.to_owned() }, from: 0 }
}

fn event(revision: u64, value: Option<&str>) -> WatchNotice {
    WatchNotice::Event { key: "a".to_owned(), revision, value: value.map(str::to_owned) }
}

#[test]
fn read_needs_permission_at_the_revision_it_returns() {
    assert_eq!(AuthHistory::new().serve(ANN, read(false)).violation(), None);
    assert_eq!(AuthHistory::new().serve(Credential::Nobody, read(false)).violation(), Some(served::NEEDS_PERMISSION));
    assert_eq!(
        AuthHistory::new().change(Change::Switch(false)).serve(Credential::Nobody, read(false)).violation(),
        None
    );
    for change in
        [permit(None), permit(Some(Access::Write)), Change::Assign("ann", "r", false), Change::DeleteRole("r")]
    {
        let history = AuthHistory::new().change(change);
        let old = AuthResult::Served(Some(history.revision - 1));
        assert_eq!(history.clone().record(ANN, read(true), old.clone()).violation(), None);
        assert_eq!(history.clone().record(ANN, read(false), old).violation(), Some(served::NEEDS_PERMISSION));
        assert_eq!(history.serve(ANN, read(true)).violation(), Some(served::NEEDS_PERMISSION));
    }
}

#[test]
fn txn_needs_permissions_for_its_condition_and_every_branch() {
    let txn = |exists, otherwise| Step::If { exists, then: Box::new(put("a", "x")), otherwise: Box::new(otherwise) };
    let violation = |step| AuthHistory::new().serve(ANN, Request::Write(step)).violation();
    assert_eq!(violation(txn("a", put("a", "y"))), None);
    for step in [txn("b", put("a", "y")), txn("a", put("b", "y")), txn("a", txn("a", Step::Get(KeyRange::key("b"))))] {
        assert_eq!(violation(step), Some(served::NEEDS_PERMISSION));
    }
}

#[test]
fn a_range_needs_permissions_without_a_gap() {
    let from = |first: &str| {
        Change::Permit("r", KeyRange { first: first.to_owned(), end: "\0".to_owned() }, Some(Access::Read))
    };
    assert_eq!(AuthHistory::new().serve(ANN, watch("a", "\0")).violation(), Some(served::NEEDS_PERMISSION));
    assert_eq!(
        AuthHistory::new().change(from("b")).serve(ANN, watch("a", "\0")).violation(),
        Some(served::NEEDS_PERMISSION)
    );
    assert_eq!(AuthHistory::new().change(from("a\0")).serve(ANN, watch("a", "\0")).violation(), None);
}

#[test]
fn only_root_administers() {
    let history = AuthHistory::new().record(ANN, Request::Change(permit(None)), AuthResult::Served(None));
    assert_eq!(history.violation(), Some(served::NEEDS_PERMISSION));
}

#[test]
fn denial_needs_a_cause_such_as_a_change_of_unknown_outcome() {
    for error in [AuthResult::Forbidden, AuthResult::Unauthenticated] {
        assert_eq!(AuthHistory::new().record(ANN, read(false), error).violation(), Some(denied::HAS_A_REASON));
    }
    let after = |response| AuthHistory::new().record(ADMIN, Request::Change(permit(None)), response);
    assert_eq!(
        after(AuthResult::Unknown).serve(ANN, read(false)).record(ANN, read(false), AuthResult::Forbidden).violation(),
        None
    );
    assert_eq!(
        after(AuthResult::Failed).record(ANN, read(false), AuthResult::Forbidden).violation(),
        Some(denied::HAS_A_REASON)
    );
}

#[test]
fn password_that_was_set_again_may_be_rejected() {
    let after =
        |change| AuthHistory::new().change(change).record(ANN, read(false), AuthResult::Unauthenticated).violation();
    assert_eq!(after(Change::SetPassword("ann", "one")), None);
    assert_eq!(after(Change::EndTokens("ann")), Some(denied::HAS_A_REASON));
    let old = AuthHistory::new().change(Change::SetPassword("ann", "two")).serve(ANN, read(false));
    assert_eq!(old.violation(), Some(served::NEEDS_PERMISSION));
}

#[test]
fn lease_requests_need_permission_for_the_attached_keys() {
    let revoke = |history: AuthHistory| history.record(ANN, Request::Revoke(1), AuthResult::Forbidden).violation();
    let leased = Step::Put { key: "b", value: "x".to_owned(), lease: 1, wants_before: false };
    assert_eq!(revoke(AuthHistory::new()), Some(denied::HAS_A_REASON));
    assert_eq!(revoke(AuthHistory::new().record(ADMIN, Request::Write(leased), AuthResult::Unknown)), None);
    let shown = AuthHistory::new().record(ANN, Request::Inspect(1), AuthResult::Attached(vec!["b".to_owned()]));
    assert_eq!(shown.violation(), Some(served::NEEDS_PERMISSION));
}

#[test]
fn token_is_invalidated_only_by_password_change_deletion_or_revocation() {
    let token = || Credential::Token("t".to_owned());
    let history = || {
        AuthHistory::new().record(ANN, Request::LogIn, AuthResult::Token("t".to_owned())).serve(token(), read(false))
    };
    let again = [Change::DeleteUser("ann"), Change::AddUser("ann", "one"), Change::Assign("ann", "r", true)];
    for changes in [&[Change::SetPassword("ann", "one")][..], &[Change::EndTokens("ann")], &again] {
        let ended = changes.iter().cloned().fold(history(), AuthHistory::change);
        assert_eq!(ended.clone().record(token(), read(false), AuthResult::Unauthenticated).violation(), None);
        assert_eq!(ended.serve(token(), read(false)).violation(), Some(tokens::ENDS));
    }
    let other = history().change(Change::SetPassword("bob", "two")).change(permit(Some(Access::Read)));
    assert_eq!(other.clone().serve(token(), read(false)).violation(), None);
    assert_eq!(other.record(token(), read(false), AuthResult::Unauthenticated).violation(), Some(tokens::LIVES));
}

#[test]
fn key_change_needs_an_authorized_write() {
    let delete = Step::Delete { span: KeyRange::key("a"), wants_before: false };
    for (step, value) in [(put("a", "x"), Some("x")), (delete, None)] {
        let violation = |history: AuthHistory, response| {
            let made = history.revision + 1;
            let history = history.record(ANN, Request::Write(step.clone()), response);
            history.serve(ADMIN, watch("a", "")).notify(event(made, value)).violation()
        };
        let without = || AuthHistory::new().change(permit(None));
        assert_eq!(violation(AuthHistory::new(), AuthResult::Unknown), None);
        assert_eq!(violation(without(), AuthResult::Forbidden), Some(effects::CHANGES_NOTHING));
        assert_eq!(violation(without(), AuthResult::Unknown), Some(effects::WRITE_IS_AUTHORIZED));
    }
}

#[test]
fn watch_ends_when_its_permission_is_revoked() {
    let logged_in = AuthHistory::new().record(ANN, Request::LogIn, AuthResult::Token("t".to_owned()));
    let token = || Credential::Token("t".to_owned());
    let used = logged_in.serve(token(), read(false)).change(Change::AddRole("one"));
    let watching = || used.clone().serve(token(), watch("a", "")).change(Change::AddRole("other"));
    let history = watching().change(permit(None));
    let event_at = |revision: u64| event(revision, Some(&revision.to_string()));
    let now = history.revision;
    assert_eq!(
        history
            .clone()
            .notify(event_at(now - 1))
            .notify(WatchNotice::Progress(now))
            .notify(WatchNotice::Denied)
            .violation(),
        None
    );
    assert_eq!(history.clone().notify(event_at(now)).violation(), Some(watches::EVENT_IS_AUTHORIZED));
    assert_eq!(history.clone().change(permit(Some(Access::Read))).notify(event_at(now)).violation(), None);
    let idle = (0..3).fold(history, |history, _| history.notify(WatchNotice::Progress(now)));
    assert_eq!(idle.violation(), Some(watches::ENDS_ON_REVOKE));
    assert_eq!(watching().notify(WatchNotice::Denied).violation(), Some(watches::ENDS_ON_REVOKE));
}
