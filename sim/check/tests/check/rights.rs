//! The rules about rights, on histories that are written by hand: each with what is allowed, and what is not.

use quorate_check::etcd::request::Span;
use quorate_check::rights::exchange::{Answer, Credential, Exchange, Says};
use quorate_check::rights::request::{Access, Change, ROOT, Request, Step};
use quorate_check::rights::{check, effects, refused, served, tokens, watches};

const ADMIN: Credential = Credential::Password(ROOT, "one");
const ANN: Credential = Credential::Password("ann", "one");

/// Exchanges, one after the other.
#[derive(Clone)]
struct Story {
    exchanges: Vec<Exchange>,
    revision: u64,
}

impl Story {
    /// Login is on, and ann may read and write the key a.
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

    fn ask(mut self, credential: Credential, request: Request, answer: Answer) -> Self {
        let operation = self.exchanges.len();
        let sent_ns = 10 + 10 * operation as u64;
        let (answered_ns, messages) = (sent_ns + 5, Vec::new());
        self.exchanges.push(Exchange { operation, credential, request, sent_ns, answered_ns, answer, messages });
        self
    }

    /// A change, and a put after it whose value is its revision.
    fn change(mut self, change: Change) -> Self {
        self.revision += 1;
        let made = self.revision;
        let changed = self.ask(ADMIN, Request::Change(change), Answer::Served(None));
        changed.ask(ADMIN, Request::Write(put("a", &made.to_string())), Answer::Served(Some(made)))
    }

    fn serve(self, credential: Credential, request: Request) -> Self {
        let now = Answer::Served(Some(self.revision));
        self.ask(credential, request, now)
    }

    /// The last watch says this now.
    fn says(mut self, says: Says) -> Self {
        let at_ns = 7 + 10 * self.exchanges.len() as u64;
        let mut watches = self.exchanges.iter_mut().filter(|it| matches!(it.request, Request::Watch { .. }));
        watches.next_back().expect("there is a watch").messages.push((at_ns, says));
        self
    }

    fn verdict(&self) -> Option<&'static str> {
        check(&self.exchanges).err().map(|violation| violation.property)
    }
}

fn permit(access: Option<Access>) -> Change {
    Change::Permit("r", Span::key("a"), access)
}

fn put(key: &'static str, value: &str) -> Step {
    Step::Put { key, value: value.to_owned(), lease: 0, wants_before: false }
}

fn read(is_stale: bool) -> Request {
    Request::Read { span: Span::key("a"), revision: 0, is_stale }
}

fn watch(first: &str, end: &str) -> Request {
    Request::Watch { span: Span { first: first.to_owned(), end: end.to_owned() }, from: 0 }
}

fn event(revision: u64, value: Option<&str>) -> Says {
    Says::Event { key: "a".to_owned(), revision, value: value.map(str::to_owned) }
}

#[test]
fn a_read_needs_the_right_of_the_state_that_it_shows() {
    assert_eq!(Story::new().serve(ANN, read(false)).verdict(), None);
    assert_eq!(Story::new().serve(Credential::Nobody, read(false)).verdict(), Some(served::NEEDS_ITS_RIGHT));
    assert_eq!(Story::new().change(Change::Switch(false)).serve(Credential::Nobody, read(false)).verdict(), None);
    for change in
        [permit(None), permit(Some(Access::Write)), Change::Assign("ann", "r", false), Change::DeleteRole("r")]
    {
        let story = Story::new().change(change);
        let old = Answer::Served(Some(story.revision - 1));
        assert_eq!(story.clone().ask(ANN, read(true), old.clone()).verdict(), None);
        assert_eq!(story.clone().ask(ANN, read(false), old).verdict(), Some(served::NEEDS_ITS_RIGHT));
        assert_eq!(story.serve(ANN, read(true)).verdict(), Some(served::NEEDS_ITS_RIGHT));
    }
}

#[test]
fn a_transaction_needs_the_rights_of_its_condition_and_of_every_branch() {
    let txn = |exists, otherwise| Step::If { exists, then: Box::new(put("a", "x")), otherwise: Box::new(otherwise) };
    let verdict = |step| Story::new().serve(ANN, Request::Write(step)).verdict();
    assert_eq!(verdict(txn("a", put("a", "y"))), None);
    for step in [txn("b", put("a", "y")), txn("a", put("b", "y")), txn("a", txn("a", Step::Get(Span::key("b"))))] {
        assert_eq!(verdict(step), Some(served::NEEDS_ITS_RIGHT));
    }
}

#[test]
fn a_range_needs_permissions_without_a_gap() {
    let from =
        |first: &str| Change::Permit("r", Span { first: first.to_owned(), end: "\0".to_owned() }, Some(Access::Read));
    assert_eq!(Story::new().serve(ANN, watch("a", "\0")).verdict(), Some(served::NEEDS_ITS_RIGHT));
    assert_eq!(Story::new().change(from("b")).serve(ANN, watch("a", "\0")).verdict(), Some(served::NEEDS_ITS_RIGHT));
    assert_eq!(Story::new().change(from("a\0")).serve(ANN, watch("a", "\0")).verdict(), None);
}

#[test]
fn only_root_administers() {
    let story = Story::new().ask(ANN, Request::Change(permit(None)), Answer::Served(None));
    assert_eq!(story.verdict(), Some(served::NEEDS_ITS_RIGHT));
}

#[test]
fn a_refusal_needs_a_reason_and_an_unknown_change_is_one() {
    for refusal in [Answer::Forbidden, Answer::Unauthenticated] {
        assert_eq!(Story::new().ask(ANN, read(false), refusal).verdict(), Some(refused::HAS_A_REASON));
    }
    let after = |answer| Story::new().ask(ADMIN, Request::Change(permit(None)), answer);
    assert_eq!(after(Answer::Unknown).serve(ANN, read(false)).ask(ANN, read(false), Answer::Forbidden).verdict(), None);
    assert_eq!(after(Answer::Failed).ask(ANN, read(false), Answer::Forbidden).verdict(), Some(refused::HAS_A_REASON));
}

#[test]
fn a_password_that_was_set_again_may_be_refused() {
    let after = |change| Story::new().change(change).ask(ANN, read(false), Answer::Unauthenticated).verdict();
    assert_eq!(after(Change::SetPassword("ann", "one")), None);
    assert_eq!(after(Change::EndTokens("ann")), Some(refused::HAS_A_REASON));
    let old = Story::new().change(Change::SetPassword("ann", "two")).serve(ANN, read(false));
    assert_eq!(old.verdict(), Some(served::NEEDS_ITS_RIGHT));
}

#[test]
fn the_keys_of_a_lease_are_a_reason() {
    let revoke = |story: Story| story.ask(ANN, Request::Revoke(1), Answer::Forbidden).verdict();
    let leased = Step::Put { key: "b", value: "x".to_owned(), lease: 1, wants_before: false };
    assert_eq!(revoke(Story::new()), Some(refused::HAS_A_REASON));
    assert_eq!(revoke(Story::new().ask(ADMIN, Request::Write(leased), Answer::Unknown)), None);
    let shown = Story::new().ask(ANN, Request::Inspect(1), Answer::Attached(vec!["b".to_owned()]));
    assert_eq!(shown.verdict(), Some(served::NEEDS_ITS_RIGHT));
}

#[test]
fn a_token_ends_with_its_password_or_user_and_with_nothing_else() {
    let token = || Credential::Token("t".to_owned());
    let story = || Story::new().ask(ANN, Request::LogIn, Answer::Token("t".to_owned())).serve(token(), read(false));
    let again = [Change::DeleteUser("ann"), Change::AddUser("ann", "one"), Change::Assign("ann", "r", true)];
    for changes in [&[Change::SetPassword("ann", "one")][..], &[Change::EndTokens("ann")], &again] {
        let ended = changes.iter().cloned().fold(story(), Story::change);
        assert_eq!(ended.clone().ask(token(), read(false), Answer::Unauthenticated).verdict(), None);
        assert_eq!(ended.serve(token(), read(false)).verdict(), Some(tokens::ENDS));
    }
    let other = story().change(Change::SetPassword("bob", "two")).change(permit(Some(Access::Read)));
    assert_eq!(other.clone().serve(token(), read(false)).verdict(), None);
    assert_eq!(other.ask(token(), read(false), Answer::Unauthenticated).verdict(), Some(tokens::LIVES));
}

#[test]
fn a_change_of_a_key_needs_a_write_that_had_the_right() {
    let delete = Step::Delete { span: Span::key("a"), wants_before: false };
    for (step, value) in [(put("a", "x"), Some("x")), (delete, None)] {
        let verdict = |story: Story, answer| {
            let made = story.revision + 1;
            let story = story.ask(ANN, Request::Write(step.clone()), answer);
            story.serve(ADMIN, watch("a", "")).says(event(made, value)).verdict()
        };
        let without = || Story::new().change(permit(None));
        assert_eq!(verdict(Story::new(), Answer::Unknown), None);
        assert_eq!(verdict(without(), Answer::Forbidden), Some(effects::CHANGES_NOTHING));
        assert_eq!(verdict(without(), Answer::Unknown), Some(effects::WRITTEN_BY_RIGHT));
    }
}

#[test]
fn a_watch_ends_with_its_right() {
    let logged_in = Story::new().ask(ANN, Request::LogIn, Answer::Token("t".to_owned()));
    let token = || Credential::Token("t".to_owned());
    let used = logged_in.serve(token(), read(false)).change(Change::AddRole("one"));
    let watching = || used.clone().serve(token(), watch("a", "")).change(Change::AddRole("other"));
    let story = watching().change(permit(None));
    let told = |revision: u64| event(revision, Some(&revision.to_string()));
    let now = story.revision;
    assert_eq!(story.clone().says(told(now - 1)).says(Says::Progress(now)).says(Says::Denied).verdict(), None);
    assert_eq!(story.clone().says(told(now)).verdict(), Some(watches::TELLS_BY_RIGHT));
    assert_eq!(story.clone().change(permit(Some(Access::Read))).says(told(now)).verdict(), None);
    let idle = (0..3).fold(story, |story, _| story.says(Says::Progress(now)));
    assert_eq!(idle.verdict(), Some(watches::ENDS_WITH_ITS_RIGHT));
    assert_eq!(watching().says(Says::Denied).verdict(), Some(watches::ENDS_WITH_ITS_RIGHT));
}
