//! Fixed histories for the check in log order, of an accumulator.

use quorate_check::history::{Consistency, Operation, Violation};
use quorate_check::log_order::{
    self, Call, CallResult, DURABILITY, EXACTLY_ONCE, Entry, FOLLOWS, LOG_ASCENDS, LogPosition, Model, NO_PHANTOM,
    NOT_APPLIED_INVISIBLE, READ_YOUR_WRITES, READS_FOLLOW, REAL_TIME, Request, replay,
};

/// A command adds and returns the sum, a query returns a multiple of the sum, and a tick resets it to 0.
struct Sum;

impl Model for Sum {
    type Command = u64;
    type Response = u64;
    type Query = u64;
    type Answer = u64;
    type State = u64;

    fn initial(&self) -> u64 {
        0
    }

    fn write(&self, state: &mut u64, _: LogPosition, command: &u64) -> u64 {
        *state += command;
        *state
    }

    fn tick(&self, state: &mut u64, _: LogPosition) {
        *state = 0;
    }

    fn read(&self, state: &u64, query: &u64) -> u64 {
        state * query
    }
}

fn position(term: u64, index: u64) -> LogPosition {
    LogPosition { index, term, ..LogPosition::default() }
}

type Times = (u64, u64);
type Logged = Entry<u64, u64>;

fn check(model: &Sum, log: &[Logged], calls: &[Call<Sum>]) -> Result<(), Violation> {
    log_order::check(model, log, &[], calls)
}

fn call(client: u64, times: Times, op: Request<u64, u64>, outcome: CallResult<u64, u64>) -> Call<Sum> {
    Operation { client, invoke_ns: times.0, complete_ns: Some(times.1), op, outcome }
}

/// A write of (serial, addend).
fn add(client: u64, times: Times, (serial, command): (u64, u64), outcome: CallResult<u64, u64>) -> Call<Sum> {
    call(client, times, Request::Write { serial, command }, outcome)
}

fn at(term: u64, index: u64, response: u64) -> CallResult<u64, u64> {
    CallResult::Written { index, term, response }
}

fn read(client: u64, times: Times, query: u64, applied: Option<u64>, response: u64) -> Call<Sum> {
    let op = Request::Read { query, consistency: Consistency::Linearizable };
    call(client, times, op, CallResult::Read { applied, answer: response })
}

fn stale(mut read: Call<Sum>) -> Call<Sum> {
    if let Request::Read { consistency, .. } = &mut read.op {
        *consistency = Consistency::Stale;
    }
    read
}

/// (term, index, serial, command, response).
fn log(entries: &[(u64, u64, u64, u64, u64)]) -> Vec<Logged> {
    let entry =
        |&(term, index, serial, command, response)| Entry { at: position(term, index), serial, command, response };
    entries.iter().map(entry).collect()
}

/// Three commands with blank entries between them.
fn usual() -> Vec<Logged> {
    log(&[(1, 2, 11, 5, 5), (1, 3, 21, 7, 12), (3, 6, 12, 1, 13)])
}

/// A correct history of two clients and a reader.
fn usual_calls() -> Vec<Call<Sum>> {
    vec![
        add(1, (10, 20), (11, 5), at(1, 2, 5)),
        add(2, (15, 40), (21, 7), at(1, 3, 12)),
        read(3, (25, 35), 2, Some(3), 24),
        add(1, (50, 60), (12, 1), CallResult::Unknown),
        read(1, (70, 80), 1, Some(7), 13),
        read(2, (70, 80), 1, Some(6), 13),
        add(2, (90, 95), (22, 100), CallResult::NotApplied),
        add(3, (90, 95), (31, 100), CallResult::Unknown),
        stale(read(3, (96, 97), 3, Some(2), 15)),
        stale(read(3, (98, 99), 3, None, 0)),
    ]
}

fn property(result: Result<(), Violation>) -> &'static str {
    result.expect_err("a violation").property
}

/// The usual history, with one call replaced.
fn with(at: usize, other: Call<Sum>) -> Vec<Call<Sum>> {
    let mut calls = usual_calls();
    calls[at] = other;
    calls
}

#[test]
fn valid_history_passes() {
    check(&Sum, &usual(), &usual_calls()).expect("a sequential history with an unknown write that took effect");
    check(&Sum, &[], &[]).expect("nothing happened");
    check(&Sum, &[], &[read(1, (1, 2), 1, None, 0)]).expect("an empty state was read");
}

#[test]
fn log_indexes_and_terms_must_ascend() {
    for other in [log(&[(1, 2, 11, 5, 5), (1, 2, 21, 7, 12)]), log(&[(2, 2, 11, 5, 5), (1, 3, 21, 7, 12)])] {
        assert_eq!(property(check(&Sum, &other, &usual_calls())), LOG_ASCENDS);
    }
}

#[test]
fn phantom_commands_are_found() {
    // No client issued the command.
    let mut entries = usual();
    entries.push(Entry { at: position(3, 9), serial: 99, command: 1, response: 14 });
    assert_eq!(property(check(&Sum, &entries, &usual_calls())), NO_PHANTOM);
    // A client issued another command with this serial number.
    let calls = with(3, add(1, (50, 60), (12, 2), CallResult::Unknown));
    assert_eq!(property(check(&Sum, &usual(), &calls)), NO_PHANTOM);
    // A read has no command.
    let calls = with(3, read(1, (50, 60), 1, Some(6), 13));
    assert_eq!(property(check(&Sum, &usual(), &calls)), NO_PHANTOM);
}

#[test]
fn write_reported_as_not_applied_must_not_be_in_the_log() {
    let calls = with(3, add(1, (50, 60), (12, 1), CallResult::NotApplied));
    assert_eq!(property(check(&Sum, &usual(), &calls)), NOT_APPLIED_INVISIBLE);
}

#[test]
fn command_applied_twice_is_found() {
    let mut entries = usual();
    entries.push(Entry { at: position(3, 9), serial: 12, command: 1, response: 14 });
    let found = check(&Sum, &entries, &usual_calls()).expect_err("applied twice");
    assert_eq!((found.property, found.operations), (EXACTLY_ONCE, vec![3]));
}

#[test]
fn acknowledged_write_must_be_in_the_log() {
    for other in [
        // Wrong index, wrong term, wrong response, and absent from the log.
        add(2, (15, 40), (21, 7), at(1, 2, 12)),
        add(2, (15, 40), (21, 7), at(2, 3, 12)),
        add(2, (15, 40), (21, 7), at(1, 3, 7)),
        add(2, (15, 40), (21, 7), at(3, 8, 12)),
    ] {
        assert_eq!(property(check(&Sum, &usual(), &with(1, other))), DURABILITY);
    }
    let calls = with(7, add(3, (90, 95), (31, 100), at(3, 9, 113)));
    assert_eq!(property(check(&Sum, &usual(), &calls)), DURABILITY, "acknowledged, and lost at the end");
}

#[test]
fn log_order_must_respect_real_time_order() {
    // Invoked after a call with a later position had completed.
    let calls = with(0, add(1, (45, 48), (11, 5), at(1, 2, 5)));
    assert_eq!(property(check(&Sum, &usual(), &calls)), REAL_TIME);
    // The same for a write of unknown outcome.
    let calls = with(3, add(4, (85, 86), (12, 1), CallResult::Unknown));
    assert_eq!(property(check(&Sum, &usual(), &calls)), REAL_TIME);
    // A read that does not see a write that was acknowledged to another client.
    let calls = with(5, read(2, (85, 88), 1, Some(2), 5));
    assert_eq!(property(check(&Sum, &usual(), &calls)), REAL_TIME);
    // Stale reads may fall behind, but later reads of other clients must see what they returned.
    let calls = with(2, stale(read(3, (25, 35), 2, Some(2), 10)));
    check(&Sum, &usual(), &calls).expect("a stale read");
    let mut calls = usual_calls();
    calls.insert(4, stale(read(4, (62, 63), 1, Some(6), 13)));
    calls[5] = read(1, (70, 80), 1, Some(3), 12);
    assert_eq!(property(check(&Sum, &usual(), &calls)), REAL_TIME);
}

#[test]
fn clients_read_what_they_wrote() {
    let mut calls = usual_calls();
    calls.push(add(5, (100, 110), (51, 4), at(3, 8, 17)));
    calls.push(read(5, (120, 130), 1, Some(7), 13));
    let mut entries = usual();
    entries.push(Entry { at: position(3, 8), serial: 51, command: 4, response: 17 });
    let found = check(&Sum, &entries, &calls).expect_err("its own write is missing");
    assert_eq!((found.property, found.operations), (READ_YOUR_WRITES, vec![10, 11]));
}

#[test]
fn responses_follow_from_the_log() {
    let mut entries = usual();
    entries[2].response = 12;
    let found = check(&Sum, &entries, &usual_calls()).expect_err("a lost update");
    assert_eq!((found.property, found.operations), (FOLLOWS, vec![3]));
}

#[test]
fn reads_follow_from_the_log() {
    for other in [
        read(2, (70, 80), 1, Some(6), 12),
        // The response belongs to another log position.
        read(2, (70, 80), 1, Some(6), 5),
        stale(read(2, (70, 80), 1, Some(5), 13)),
    ] {
        let found = check(&Sum, &usual(), &with(5, other)).expect_err("a wrong response");
        assert_eq!((found.property, found.operations), (READS_FOLLOW, vec![5]));
    }
}

#[test]
fn model_applies_ticks_between_commands() {
    let entry = |index, response| Entry { at: position(1, index), serial: index, command: 1, response };
    let log = [entry(1, 1), entry(3, 1), entry(4, 2)];
    let reads = [(1, 1), (2, 0), (3, 1), (4, 2), (5, 0)].map(|(applied, sum)| read(1, (1, 2), 1, Some(applied), sum));
    let ticks = [position(1, 2), position(1, 5)];
    replay(&Sum, &log, &ticks, &reads).expect("the sum is reset at 2 and at 5");
    let found = replay(&Sum, &log, &ticks[1..], &reads).expect_err("the sum was not reset at 2");
    assert_eq!(found.property, READS_FOLLOW);
}
