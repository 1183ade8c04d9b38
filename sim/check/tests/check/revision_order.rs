//! Fixed histories for the check in revision order: surprising but valid ones, and invalid ones for each property.

use quorate_check::history::{Operation, Outcome, WELL_FORMED};
use quorate_check::revision_order::{
    CONDITION, DURABILITY, EXACTLY_ONCE, Evidence, LOG_CONSECUTIVE, LogWrite, NO_PHANTOM, NOT_APPLIED_INVISIBLE,
    READ_STATE, REAL_TIME, REPLAY, Summary, UNIQUE_REVISIONS, check,
};

use super::support::*;

fn valid(history: &[Operation]) -> Summary {
    check(history, Evidence::default()).unwrap_or_else(|violation| panic!("{}", violation.render(history)))
}

fn valid_with(history: &[Operation], log: &[LogWrite]) -> Summary {
    let evidence = Evidence { log: Some(log), base_revision: 0 };
    check(history, evidence).unwrap_or_else(|violation| panic!("{}", violation.render(history)))
}

fn found(found: Result<Summary, quorate_check::history::Violation>) -> (&'static str, Vec<usize>) {
    found.map_or_else(|violation| (violation.property, violation.operations), |summary| panic!("passed: {summary:?}"))
}

fn wrong(history: &[Operation]) -> (&'static str, Vec<usize>) {
    found(check(history, Evidence::default()))
}

fn wrong_with(history: &[Operation], log: &[LogWrite]) -> (&'static str, Vec<usize>) {
    found(check(history, Evidence { log: Some(log), base_revision: 0 }))
}

#[test]
fn an_empty_history_is_valid() {
    assert_eq!(valid(&[]), Summary::default());
    assert_eq!(valid_with(&[], &[]), Summary::default());
}

#[test]
fn concurrent_operations_may_come_in_any_order() {
    // The puts overlap, and the first two reads overlap both.
    valid(&[
        put(1, (0, 90), "a", "x", 2),
        put(2, (10, 80), "a", "y", 1),
        get(3, (20, 70), "a", Some(("y", 1)), 1),
        get(4, (20, 70), "a", Some(("x", 2)), 2),
        get(4, (95, 99), "a", Some(("x", 2)), 2),
    ]);
}

#[test]
fn an_unknown_write_may_take_effect_late() {
    let history = [
        put_unknown(1, (0, 10), "a", "x"),
        get(1, (20, 30), "a", None, 0),
        put(2, (40, 50), "a", "y", 1),
        get(1, (60, 70), "a", Some(("x", 2)), 2),
    ];
    assert_eq!(valid(&history).unknown_applied, [(2, 0)]);
    let summary = valid_with(&history, &log(&[("a", Some("y")), ("a", Some("x"))]));
    assert_eq!(summary.unknown_applied, [(2, 0)]);
}

#[test]
fn an_unknown_write_may_never_take_effect() {
    let history = [
        put(1, (0, 10), "a", "x", 1),
        put_unknown(1, (20, 30), "a", "y"),
        delete_failed(2, (20, 30), "a", Outcome::Unknown),
        get(1, (40, 50), "a", Some(("x", 1)), 1),
    ];
    assert_eq!(valid(&history).hidden, 0);
    assert_eq!(valid_with(&history, &log(&[("a", Some("x"))])).unknown_applied, []);
}

#[test]
fn an_unknown_write_may_hide_in_a_gap() {
    // Revision 2 was the unknown put, overwritten before any read. The version counts it, too.
    let history = [
        put_version(1, (0, 10), "a", "x", (1, 1, 1)),
        put_unknown(1, (20, 30), "a", "y"),
        put_version(1, (40, 50), "a", "z", (3, 1, 3)),
    ];
    assert_eq!(valid(&history).hidden, 1);
    let summary = valid_with(&history, &log(&[("a", Some("x")), ("a", Some("y")), ("a", Some("z"))]));
    assert_eq!((summary.hidden, summary.unknown_applied), (0, vec![(2, 1)]));
}

#[test]
fn a_gap_needs_an_unknown_write_that_was_invoked_before() {
    let history = [put(1, (0, 10), "a", "x", 2), put_unknown(2, (20, 30), "b", "y")];
    assert_eq!(wrong(&history), (NO_PHANTOM, vec![0]));
}

#[test]
fn an_unknown_delete_may_explain_a_missing_key_but_only_once() {
    let history = [
        put(1, (0, 10), "a", "x", 1),
        delete_failed(2, (5, 20), "a", Outcome::Unknown),
        get(1, (30, 40), "a", None, 2),
        put_unknown(2, (40, 45), "b", "p"),
        put(1, (50, 60), "a", "y", 3),
        get(1, (70, 80), "a", Some(("y", 3)), 3),
    ];
    assert_eq!(valid(&history).hidden, 1);
    let log = log(&[("a", Some("x")), ("a", None), ("a", Some("y"))]);
    assert_eq!(valid_with(&history, &log).unknown_applied, [(2, 1)]);
    let mut again = history.to_vec();
    again[5] = get(1, (70, 80), "a", None, 4);
    assert_eq!(wrong(&again), (READ_STATE, vec![4, 5]));
    let mut back = history.to_vec();
    back[5] = get(1, (70, 80), "a", Some(("x", 1)), 3);
    assert_eq!(wrong(&back).0, READ_STATE);
}

#[test]
fn a_stale_read_may_be_old_but_not_wrong() {
    let writes = [put(1, (0, 10), "a", "x", 1), delete(1, (20, 30), "a", 2), put(1, (40, 50), "a", "y", 3)];
    let with = |read: Operation| [&writes[..], &[read]].concat();
    valid(&with(stale(get(2, (60, 70), "a", Some(("x", 1)), 1))));
    valid(&with(stale(get(2, (60, 70), "a", None, 2))));
    valid(&with(stale(get(2, (60, 70), "a", None, 0))));
    // Not at this revision, never at all, and not yet.
    assert_eq!(wrong(&with(stale(get(2, (60, 70), "a", Some(("x", 1)), 2)))), (READ_STATE, vec![1, 3]));
    assert_eq!(wrong(&with(stale(list(2, (60, 70), "", &[], 3)))), (READ_STATE, vec![2, 3]));
    assert_eq!(wrong(&with(stale(get(2, (31, 35), "a", Some(("y", 3)), 3)))), (REAL_TIME, vec![2, 3]));
}

#[test]
fn later_reads_must_not_be_older_than_a_stale_read() {
    let history =
        [put(1, (0, 90), "a", "x", 1), stale(get(2, (10, 20), "a", Some(("x", 1)), 1)), get(3, (30, 40), "a", None, 0)];
    assert_eq!(wrong(&history), (REAL_TIME, vec![1, 2]));
}

#[test]
fn a_linearizable_read_must_not_be_stale() {
    let history = [put(1, (0, 10), "a", "x", 1), get(2, (20, 30), "a", None, 0)];
    assert_eq!(wrong(&history), (REAL_TIME, vec![0, 1]));
    // Reads see what earlier reads saw.
    let history =
        [put(1, (0, 90), "a", "x", 1), get(2, (10, 20), "a", Some(("x", 1)), 1), get(3, (30, 40), "a", None, 0)];
    assert_eq!(wrong(&history), (REAL_TIME, vec![1, 2]));
    // A delete that finds nothing is a read.
    let history = [put(1, (0, 10), "a", "x", 1), delete_nothing(2, (20, 30), "a", 0)];
    assert_eq!(wrong(&history), (REAL_TIME, vec![0, 1]));
}

#[test]
fn revisions_follow_the_order_in_time() {
    let history = [put(1, (0, 10), "a", "x", 2), put(2, (20, 30), "b", "y", 1)];
    assert_eq!(wrong(&history), (REAL_TIME, vec![0, 1]));
    assert_eq!(wrong_with(&history, &log(&[("b", Some("y")), ("a", Some("x"))])), (REAL_TIME, vec![0, 1]));
}

#[test]
fn reads_of_future_writes_and_revisions_are_found() {
    // Read before it was written.
    let history = [get(2, (0, 10), "a", Some(("x", 1)), 1), put(1, (20, 30), "a", "x", 1)];
    assert_eq!(wrong(&history), (REAL_TIME, vec![0, 1]));
    let history = [get(2, (0, 10), "a", Some(("x", 1)), 1), put_unknown(1, (20, 30), "a", "x")];
    assert_eq!(wrong(&history), (REAL_TIME, vec![0, 1]));
    // A revision that no write created.
    let history = [put(1, (0, 10), "a", "x", 1), get(2, (20, 30), "a", Some(("x", 1)), 7)];
    assert_eq!(wrong(&history), (NO_PHANTOM, vec![1]));
    assert_eq!(wrong_with(&history, &log(&[("a", Some("x"))])), (READ_STATE, vec![1]));
    let history = [put(1, (0, 10), "a", "x", u64::MAX), delete(2, (20, 30), "a", u64::MAX)];
    assert_eq!(wrong(&history).0, UNIQUE_REVISIONS);
    // An item that is newer than the revision of the read.
    let history = [put(1, (0, 90), "a", "x", 2), get(2, (20, 30), "a", Some(("x", 2)), 1)];
    assert_eq!(wrong(&history), (READ_STATE, vec![1]));
}

#[test]
fn acknowledged_writes_are_not_lost() {
    let history = [put(1, (0, 10), "a", "x", 1), put(1, (20, 30), "a", "y", 2)];
    assert_eq!(wrong_with(&history, &log(&[("a", Some("x"))])), (DURABILITY, vec![1]));
    assert_eq!(wrong_with(&history, &[]), (DURABILITY, vec![0]));
    // The revision was given to another write.
    let history = [put(1, (0, 10), "a", "x", 1), put_unknown(2, (0, 30), "b", "y")];
    assert_eq!(wrong_with(&history, &log(&[("b", Some("y"))])), (DURABILITY, vec![0, 1]));
    let history = [put(1, (0, 10), "a", "x", 1), put(2, (20, 30), "b", "y", 1)];
    assert_eq!(wrong(&history), (UNIQUE_REVISIONS, vec![0, 1]));
    let history =
        [put_unknown(1, (0, 10), "a", "x"), put(2, (0, 10), "b", "y", 1), get(1, (20, 30), "a", Some(("x", 1)), 1)];
    assert_eq!(wrong(&history), (UNIQUE_REVISIONS, vec![0, 1, 2]));
    // Without a log, the final read shows it.
    let history =
        [put(1, (0, 10), "a", "x", 1), put(1, (20, 30), "b", "y", 2), list(2, (40, 50), "", &[("b", "y", 2)], 2)];
    assert_eq!(wrong(&history), (READ_STATE, vec![0, 2]));
    let lost_delete = [put(1, (0, 10), "a", "x", 1), delete(1, (20, 30), "a", 2)];
    assert_eq!(wrong_with(&lost_delete, &log(&[("a", Some("x"))])), (DURABILITY, vec![1]));
}

#[test]
fn a_lost_update_is_found() {
    // The second put's response ignores the first put.
    let history = [put_version(1, (0, 10), "a", "x", (1, 1, 1)), put_version(2, (20, 30), "a", "y", (2, 2, 1))];
    assert_eq!(wrong(&history), (REPLAY, vec![0, 1]));
    let history = [put_version(1, (0, 10), "a", "x", (1, 1, 1)), put_version(2, (20, 30), "a", "y", (2, 1, 3))];
    assert_eq!(wrong(&history), (REPLAY, vec![0, 1]));
    let history = [delete(1, (0, 10), "a", 1)];
    assert_eq!(wrong(&history), (REPLAY, vec![0]));
    let history = [put(1, (0, 10), "a", "x", 1), delete_nothing(1, (20, 30), "a", 1)];
    assert_eq!(wrong(&history), (READ_STATE, vec![0, 1]));
}

#[test]
fn phantoms_are_found() {
    let history = [get(1, (0, 10), "a", Some(("never put", 1)), 1)];
    assert_eq!(wrong(&history), (NO_PHANTOM, vec![0]));
    let history = [put(1, (0, 10), "a", "x", 1), get(1, (20, 30), "b", Some(("x", 1)), 1)];
    assert_eq!(wrong(&history), (NO_PHANTOM, vec![0, 1]));
    assert_eq!(wrong_with(&[], &log(&[("a", Some("never put"))])), (NO_PHANTOM, vec![]));
    let history = [put(1, (0, 10), "a", "x", 1)];
    assert_eq!(wrong_with(&history, &log(&[("a", Some("x")), ("a", None)])), (NO_PHANTOM, vec![]));
    // The response is for another key.
    let mut history = [put(1, (0, 10), "a", "x", 1), get(2, (20, 30), "a", Some(("x", 1)), 1)];
    history[1].op = get(2, (0, 0), "b", None, 0).op;
    assert_eq!(wrong(&history), (READ_STATE, vec![1]));
}

#[test]
fn writes_reported_as_not_applied_are_never_visible() {
    let rejected = put_not_applied(1, (0, 10), "a", "x");
    let history = [rejected.clone(), get(2, (20, 30), "a", Some(("x", 1)), 1)];
    assert_eq!(wrong(&history), (NOT_APPLIED_INVISIBLE, vec![0, 1]));
    assert_eq!(wrong_with(&[rejected], &log(&[("a", Some("x"))])), (NOT_APPLIED_INVISIBLE, vec![0]));
    let history = [put(1, (0, 10), "a", "x", 1), delete_failed(1, (20, 30), "a", Outcome::NotApplied)];
    valid_with(&history, &log(&[("a", Some("x"))]));
    assert_eq!(wrong_with(&history, &log(&[("a", Some("x")), ("a", None)])), (NOT_APPLIED_INVISIBLE, vec![1]));
}

#[test]
fn nothing_takes_effect_twice() {
    let history =
        [put(1, (0, 10), "a", "x", 1), put(1, (20, 30), "a", "y", 2), get(1, (40, 50), "a", Some(("x", 3)), 3)];
    assert_eq!(wrong(&history), (EXACTLY_ONCE, vec![0, 2]));
    let twice = log(&[("a", Some("x")), ("a", Some("y")), ("a", Some("x"))]);
    assert_eq!(wrong_with(&history[..2], &twice), (EXACTLY_ONCE, vec![0]));
    let unknown = [put_unknown(1, (0, 10), "a", "x"), put(1, (20, 30), "a", "y", 2)];
    assert_eq!(wrong_with(&unknown, &twice), (EXACTLY_ONCE, vec![0]));
    let seen = [
        unknown[0].clone(),
        put_unknown(2, (0, 10), "b", "y"),
        get(1, (20, 30), "a", Some(("x", 1)), 1),
        get(1, (40, 50), "a", Some(("x", 2)), 2),
    ];
    assert_eq!(wrong(&seen), (EXACTLY_ONCE, vec![0, 3]));
    // One unknown delete explains one delete.
    let deleted = log(&[("a", Some("x")), ("a", None), ("a", Some("y")), ("a", None)]);
    let history =
        [put(1, (0, 10), "a", "x", 1), delete_failed(2, (0, 10), "a", Outcome::Unknown), put(1, (20, 30), "a", "y", 3)];
    assert_eq!(wrong_with(&history, &deleted), (NO_PHANTOM, vec![]));
    valid_with(&history, &deleted[..3]);
}

#[test]
fn lists_return_exactly_the_matching_keys() {
    let writes = [put(1, (0, 10), "a1", "x", 1), put(1, (20, 30), "a2", "y", 2), put(1, (40, 50), "b", "z", 3)];
    let with = |read: Operation| [&writes[..], &[read]].concat();
    valid(&with(list(2, (60, 70), "a", &[("a1", "x", 1), ("a2", "y", 2)], 3)));
    valid(&with(list(2, (60, 70), "", &[("a1", "x", 1), ("a2", "y", 2), ("b", "z", 3)], 3)));
    valid(&with(list(2, (60, 70), "c", &[], 3)));
    assert_eq!(wrong(&with(list(2, (60, 70), "a", &[("a2", "y", 2)], 3))), (READ_STATE, vec![0, 3]));
    assert_eq!(wrong(&with(list(2, (60, 70), "a", &[("a1", "x", 1), ("a1", "x", 1)], 3))), (READ_STATE, vec![3]));
    assert_eq!(wrong(&with(list(2, (60, 70), "a", &[("b", "z", 3)], 3))), (READ_STATE, vec![3]));
}

#[test]
fn a_history_may_start_from_a_base() {
    let history = [put(1, (0, 10), "a", "x", 8)];
    let log = [LogWrite { revision: 8, key: "a".into(), value: Some("x".into()), condition: None }];
    let at = |base_revision, log| check(&history, Evidence { log, base_revision });
    assert!(at(7, None).is_ok() && at(7, Some(&log)).is_ok());
    assert_eq!(found(at(8, None)), (REAL_TIME, vec![0]));
    assert_eq!(found(at(6, None)), (NO_PHANTOM, vec![0]));
    assert_eq!(found(at(6, Some(&log))), (LOG_CONSECUTIVE, vec![]));
}

#[test]
fn malformed_history_is_reported_as_such() {
    let mut no_time = put(1, (0, 10), "a", "x", 1);
    no_time.complete_ns = None;
    assert_eq!(wrong(&[no_time]), (WELL_FORMED, vec![0]));
    assert_eq!(wrong(&[put(1, (10, 0), "a", "x", 1)]), (WELL_FORMED, vec![0]));
    assert_eq!(wrong(&[put(1, (0, 10), "a", "x", 1), put(1, (9, 20), "a", "y", 2)]), (WELL_FORMED, vec![0, 1]));
    assert_eq!(wrong(&[put(1, (0, 10), "a", "x", 1), put(2, (9, 20), "a", "x", 2)]), (WELL_FORMED, vec![0, 1]));
    let mut other = put(1, (0, 10), "a", "x", 1);
    other.outcome = get(1, (0, 10), "a", None, 1).outcome;
    assert_eq!(wrong(&[other]), (WELL_FORMED, vec![0]));
}

#[test]
fn reports_name_the_operations() {
    let history = [put(1, (0, 10), "a", "x", 1), get(2, (20, 30), "a", None, 0)];
    let violation = check(&history, Evidence::default()).expect_err("a stale read");
    assert_eq!(
        violation.render(&history),
        "#1 has revision 0, but #0 came before it with 1\n  \
         #0 c1 [0..10] put a=x -> revision 1\n  \
         #1 c2 [20..30] get a -> nothing at revision 0\n"
    );
}

#[test]
fn a_conditional_write_may_succeed_or_fail() {
    let history = [
        only_if(None, put(1, (0, 10), "a", "x", 1)),
        only_if(Some(("x", 1)), put(1, (20, 40), "a", "y", 2)),
        missed(only_if(Some(("x", 1)), put(2, (20, 40), "a", "z", 0)), Some(2), 2),
        missed(only_if(None, put(2, (50, 60), "a", "w", 0)), Some(2), 2),
        unless(Some(("x", 1)), delete(1, (70, 80), "a", 3)),
        missed(unless(None, delete(1, (90, 99), "a", 0)), None, 3),
    ];
    valid(&history);
    // Only the unknown put explains the failed condition.
    let rejected = missed(only_if(Some(("x", 1)), put(2, (30, 40), "a", "z", 0)), Some(2), 2);
    let history = [put(1, (0, 10), "a", "x", 1), put_unknown(1, (20, 50), "a", "y"), rejected];
    valid(&history);
    assert_eq!(wrong(&[history[0].clone(), history[2].clone()]).0, NO_PHANTOM);
}

#[test]
fn an_ignored_condition_is_found() {
    let x = Some(("x", 1));
    let y = Some(("y", 2));
    let puts = [put(1, (0, 10), "a", "x", 1), put(1, (20, 30), "a", "y", 2)];
    let then = |operation: Operation| wrong(&[&puts[..], &[operation]].concat());
    // The write took effect although the condition did not hold.
    for write in [put(2, (40, 50), "a", "z", 3), delete(2, (40, 50), "a", 3)] {
        assert_eq!(then(only_if(x, write.clone())), (CONDITION, vec![1, 2]));
        assert_eq!(then(unless(y, write.clone())), (CONDITION, vec![1, 2]));
        assert_eq!(then(only_if(None, write)), (CONDITION, vec![1, 2]));
    }
    assert_eq!(wrong(&[unless(None, put(1, (0, 10), "a", "x", 1))]), (CONDITION, vec![0]));
    assert_eq!(wrong(&[unless(None, delete_nothing(1, (0, 10), "a", 0))]), (CONDITION, vec![0]));
    // The write failed although the condition held.
    let write = || put(2, (40, 50), "a", "z", 0);
    assert_eq!(then(missed(only_if(y, write()), Some(2), 2)), (CONDITION, vec![1, 2]));
    assert_eq!(then(missed(unless(x, write()), Some(2), 2)), (CONDITION, vec![1, 2]));
    assert_eq!(wrong(&[missed(only_if(None, write()), None, 0)]), (CONDITION, vec![0]));
    // The response reports the wrong state: another put, a missing key, an old revision.
    assert_eq!(then(missed(only_if(y, write()), Some(1), 2)), (READ_STATE, vec![1, 2]));
    assert_eq!(then(missed(only_if(y, write()), None, 2)), (READ_STATE, vec![1, 2]));
    assert_eq!(then(missed(only_if(y, write()), Some(1), 1)), (REAL_TIME, vec![1, 2]));
    assert_eq!(then(missed(write(), Some(2), 2)), (WELL_FORMED, vec![2]));
}

#[test]
fn a_write_whose_condition_failed_is_never_visible() {
    let rejected = missed(only_if(None, put(2, (20, 30), "a", "y", 0)), Some(1), 1);
    let history = [put(1, (0, 10), "a", "x", 1), rejected, get(1, (40, 50), "a", Some(("y", 2)), 2)];
    assert_eq!(wrong(&history), (NOT_APPLIED_INVISIBLE, vec![1, 2]));
}

#[test]
fn condition_of_an_unknown_write_is_checked_against_the_log() {
    let delete = delete_failed(2, (40, 50), "a", Outcome::Unknown);
    let history = |seen| [put(1, (0, 10), "a", "x", 1), put(1, (20, 30), "a", "y", 2), only_if(seen, delete.clone())];
    let log = |condition| {
        let mut log = log(&[("a", Some("x")), ("a", Some("y")), ("a", None)]);
        log[2].condition = condition;
        log
    };
    let x = history(Some(("x", 1)));
    let y = history(Some(("y", 2)));
    valid_with(&y, &log(y[2].op.condition()));
    assert_eq!(wrong_with(&x, &log(x[2].op.condition())), (CONDITION, vec![1, 2]));
    // The log has the delete, or the put, without its condition.
    assert_eq!(wrong_with(&y, &log(None)).0, NO_PHANTOM);
    let put = [only_if(None, put_unknown(1, (0, 10), "a", "x"))];
    assert_eq!(wrong_with(&put, &log(None)[..1]), (NO_PHANTOM, vec![0]));
}
