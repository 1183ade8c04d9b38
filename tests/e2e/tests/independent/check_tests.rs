//! Tests of the checker: for each guarantee, a small history that violates it and the expected report. An operation
//! with the time `3..5` starts at 3 and ends at 5.

use std::ops::Range;

use super::check::{CheckSummary, check};
use super::history::{
    Condition, Document, ObservedState, Operation, SeenKey, UnversionedRead, ViewScope, Write, WriteOutcome,
};

/// A document with its create revision, mod revision and version.
fn document(value: &str, (created, modified, version): (u64, u64, u64)) -> SeenKey {
    SeenKey::Document(Document { value: value.to_owned(), created, modified, version })
}

fn operation(time: Range<u64>, name: &str, write: Option<Write>, view: Option<ObservedState>) -> Operation {
    Operation {
        name: name.to_owned(),
        started: time.start,
        ended: time.end,
        write,
        view,
        unversioned: None,
        malformed: None,
    }
}

fn view(revision: u64, key: &str, seen: Option<SeenKey>) -> ObservedState {
    let found = seen.map(|seen| (key.into(), seen)).into_iter().collect();
    ObservedState { revision, stale: false, scope: ViewScope::Key(key.into()), found }
}

/// An applied write of `a`, with its name as the value.
fn put(time: Range<u64>, name: &str, numbers: (u64, u64, u64)) -> Operation {
    put_if(time, name, Condition::None, numbers)
}

fn put_if(time: Range<u64>, name: &str, condition: Condition, numbers: (u64, u64, u64)) -> Operation {
    let write =
        Write { key: "a".into(), value: Some(name.into()), condition, outcome: WriteOutcome::Applied(numbers.1) };
    operation(time, name, Some(write), Some(view(numbers.1, "a", Some(document(name, numbers)))))
}

fn delete(time: Range<u64>, name: &str, revision: u64) -> Operation {
    let write =
        Write { key: "a".into(), value: None, condition: Condition::None, outcome: WriteOutcome::Applied(revision) };
    operation(time, name, Some(write), Some(view(revision, "a", None)))
}

/// A failed write of `a`.
fn failed(time: Range<u64>, name: &str, outcome: WriteOutcome) -> Operation {
    let write = Write { key: "a".into(), value: Some(name.into()), condition: Condition::None, outcome };
    operation(time, name, Some(write), None)
}

/// A read of `a`.
fn get(time: Range<u64>, name: &str, revision: u64, seen: Option<SeenKey>) -> Operation {
    operation(time, name, None, Some(view(revision, "a", seen)))
}

/// A read of `a` whose response has no revision.
fn unversioned_get(time: Range<u64>, value: Option<&str>) -> Operation {
    let unversioned = Some(UnversionedRead { key: "a".into(), value: value.map(Into::into) });
    Operation { unversioned, ..operation(time, "unversioned read", None, None) }
}

fn stale(mut read: Operation) -> Operation {
    read.view.as_mut().expect("it is a read").stale = true;
    read
}

#[track_caller]
fn assert_violation(history: &[Operation], violation: &str) {
    assert_eq!(check(history), Err(violation.to_owned()));
}

#[test]
fn valid_history_is_accepted() {
    let history = [
        put(0..2, "one", (1, 1, 1)),
        // Two unknown writes. One is observed, and the other can only be revision 3.
        failed(0..3, "two", WriteOutcome::Unknown),
        failed(0..3, "three", WriteOutcome::Unknown),
        get(5..6, "seen", 2, Some(document("two", (1, 2, 2)))),
        put(7..9, "four", (1, 4, 4)),
        stale(get(10..11, "old", 1, Some(document("one", (1, 1, 1))))),
        put_if(12..13, "five", Condition::Tag(4), (1, 5, 5)),
        delete(14..15, "gone", 6),
        get(16..17, "nothing", 6, None),
        put_if(18..19, "six", Condition::Absent, (7, 7, 1)),
    ];
    assert_eq!(check(&history), Ok(CheckSummary { revisions: 7, guessed: 1, views: 8 }));
}

#[test]
fn detects_a_malformed_response() {
    let malformed = Operation { malformed: Some("no ETag".to_owned()), ..get(0..1, "read", 0, None) };
    assert_violation(&[malformed], "no ETag: read");
}

#[test]
fn detects_two_writes_at_one_revision() {
    assert_violation(
        &[put(0..1, "one", (1, 1, 1)), put(0..1, "two", (1, 1, 1))],
        "revision 1 was given twice: one, and two",
    );
    let seen = get(2..3, "read", 1, Some(document("lost", (1, 1, 1))));
    assert_violation(
        &[put(0..1, "one", (1, 1, 1)), failed(0..1, "lost", WriteOutcome::Unknown), seen],
        "read saw 'a' = lost of revision 1, but that revision is another write: one",
    );
}

#[test]
fn detects_a_revision_without_a_write() {
    assert_violation(
        &[put(0..1, "one", (2, 2, 1))],
        "1 revisions have no writer, and only 0 writes are candidates: [1]",
    );
}

#[test]
fn detects_a_lost_write() {
    assert_violation(
        &[put(0..1, "one", (1, 1, 1)), get(2..3, "read", 1, None)],
        "read saw 'a' = nothing at 1, but there was one (created at 1, modified at 1, version 1)",
    );
    assert_violation(
        &[
            put(0..1, "one", (1, 1, 1)),
            put(2..3, "two", (1, 2, 2)),
            get(4..5, "read", 2, Some(document("one", (1, 1, 1)))),
        ],
        "read saw 'a' = one (created at 1, modified at 1, version 1) at 2, \
         but there was two (created at 1, modified at 2, version 2)",
    );
}

#[test]
fn detects_a_value_that_was_never_written() {
    assert_violation(
        &[get(0..1, "read", 1, Some(document("dirt", (1, 1, 1))))],
        "no client wrote the value dirt of 'a': read",
    );
}

#[test]
fn detects_a_value_at_the_wrong_revision() {
    let seen = get(2..3, "read", 2, Some(document("one", (1, 2, 2))));
    assert_violation(&[put(0..1, "one", (1, 1, 1)), seen], "read saw 'a' = one of revision 2, but it was written at 1");
}

#[test]
fn detects_a_read_of_a_not_applied_write() {
    let seen = get(2..3, "read", 1, Some(document("no", (1, 1, 1))));
    assert_violation(
        &[failed(0..1, "no", WriteOutcome::NotApplied), seen],
        "read saw 'a' = no of revision 1, but the outcome of that write was NotApplied",
    );
}

#[test]
fn detects_the_effect_of_a_not_applied_delete() {
    let mut not = delete(2..3, "not", 0);
    not.view = None;
    not.write.as_mut().expect("it is a write").outcome = WriteOutcome::NotApplied;
    let history = [put(0..1, "one", (1, 1, 1)), not, get(4..5, "read", 2, None)];
    assert_violation(&history, "1 revisions have no writer, and only 0 writes are candidates: [2]");
}

#[test]
fn detects_an_unknown_write_applied_twice() {
    let twice = [1, 3].map(|at| get(at..at + 1, "read", at, Some(document("two", (1, at, 1)))));
    let [first, second] = twice;
    assert_violation(
        &[failed(0..1, "two", WriteOutcome::Unknown), first, second],
        "one write took effect twice, at 1 and 3: two",
    );
}

#[test]
fn detects_a_wrong_create_revision_or_version() {
    for (created, version) in [(2, 2), (1, 1), (1, 3)] {
        let seen = format!("two saw 'a' = two (created at {created}, modified at 2, version {version}) at 2");
        let violation = format!("{seen}, but there was two (created at 1, modified at 2, version 2)");
        assert_violation(&[put(0..1, "one", (1, 1, 1)), put(2..3, "two", (created, 2, version))], &violation);
    }
}

#[test]
fn detects_a_write_applied_despite_its_condition() {
    let violation = "two took effect at 2, but there was one (created at 1, modified at 1, version 1)";
    assert_violation(&[put(0..1, "one", (1, 1, 1)), put_if(2..3, "two", Condition::Absent, (1, 2, 2))], violation);
    assert_violation(&[put(0..1, "one", (1, 1, 1)), put_if(2..3, "two", Condition::Tag(7), (1, 2, 2))], violation);
    assert_violation(
        &[put_if(0..1, "one", Condition::Exists, (1, 1, 1))],
        "one took effect at 1, but there was nothing",
    );
}

#[test]
fn detects_a_rejected_write_whose_condition_holds() {
    let mut rejected = put_if(2..3, "two", Condition::Tag(1), (1, 1, 1));
    rejected.write.as_mut().expect("it is a write").outcome = WriteOutcome::ConditionFailed;
    rejected.view = Some(view(1, "a", Some(SeenKey::Tag(1))));
    assert_violation(
        &[put(0..1, "one", (1, 1, 1)), rejected],
        "two was rejected at 1, but there was one (created at 1, modified at 1, version 1)",
    );
}

#[test]
fn detects_a_stale_linearizable_read() {
    let old = get(4..5, "read", 1, Some(document("one", (1, 1, 1))));
    let history = [put(0..1, "one", (1, 1, 1)), put(2..3, "two", (1, 2, 2)), old];
    assert_violation(&history, "read went back to revision 1 after the end of two, at 2");
}

#[test]
fn detects_writes_out_of_real_time_order() {
    let history = [put(0..1, "one", (1, 2, 2)), put(2..3, "two", (1, 1, 1))];
    assert_violation(&history, "one ended at revision 2 before an included write started: two");
}

#[test]
fn detects_a_read_of_a_future_write() {
    let early = stale(get(0..1, "read", 1, Some(document("one", (1, 1, 1)))));
    assert_violation(
        &[put(2..3, "one", (1, 1, 1)), early],
        "read ended at revision 1 before an included write started: one",
    );
}

#[test]
fn detects_a_key_missing_from_a_page() {
    let page = |after: Option<&str>, to: Option<&str>| {
        let part = ViewScope::Page { prefix: "".into(), after: after.map(Into::into), to: to.map(Into::into) };
        operation(2..3, "page", None, Some(ObservedState { scope: part, ..view(1, "a", None) }))
    };
    assert_violation(
        &[put(0..1, "one", (1, 1, 1)), page(None, None)],
        "page saw 'a' = nothing at 1, but there was one (created at 1, modified at 1, version 1)",
    );
    assert!(check(&[put(0..1, "one", (1, 1, 1)), page(Some("a"), None)]).is_ok());
}

#[test]
fn detects_a_lost_unversioned_write() {
    let acknowledged = failed(0..1, "lost", WriteOutcome::Acknowledged);
    assert_violation(
        &[acknowledged.clone(), put(2..3, "one", (1, 1, 1))],
        "1 acknowledged writes have no revision, and only 0 are left",
    );
    // A client saw the write at revision 2, so a later response with revision 1 is stale.
    let seen = get(8..9, "seen", 2, Some(document("lost", (1, 2, 2))));
    let old = get(4..5, "read", 1, Some(document("one", (1, 1, 1))));
    assert_violation(
        &[put(0..1, "one", (1, 1, 1)), acknowledged, seen, old],
        "read went back to revision 1 after the end of lost, at 2",
    );
}

#[test]
fn unversioned_reads_are_checked_against_real_time() {
    let writes = [put(10..11, "one", (1, 1, 1)), put(20..21, "two", (1, 2, 2)), delete(30..31, "gone", 3)];
    let check = |read: Operation| check(&[&writes[..], &[read]].concat()).err();
    let says =
        |value: &str| Some(format!("unversioned read saw 'a' = {value}, which was not its value during the read"));
    for (time, value, violation) in [
        (10..12, Some("one"), None),
        (20..22, Some("one"), None),
        (30..32, Some("two"), None),
        (30..32, None, None),
        (10..12, None, None),
        (8..9, Some("one"), says("one")),
        (22..23, Some("one"), says("one")),
        (12..13, None, says("nothing")),
        (32..33, Some("two"), says("two")),
        (40..41, Some("dirt"), says("dirt")),
    ] {
        assert_eq!(check(unversioned_get(time, value)), violation);
    }
}

#[test]
fn detects_an_applied_delete_of_a_missing_key() {
    assert_violation(&[delete(0..1, "gone", 1)], "gone took effect at 1, but there was nothing");
}

#[test]
fn detects_a_revision_with_no_write_in_flight() {
    let late = failed(8..9, "late", WriteOutcome::Unknown);
    assert_violation(
        &[put(0..1, "one", (1, 1, 1)), put(2..3, "three", (1, 3, 3)), late],
        "no write can have created revision 2",
    );
}
