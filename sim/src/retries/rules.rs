//! Checks that retries are idempotent, and counts the run's coverage.

use std::collections::BTreeMap;

use quorate_check::history::Violation;
use quorate_sim::subject::CheckResult;

use super::op::{KeyedWrite, Op, Operation, Outcome, WriteKind, WriteReply};

/// The minimum of each coverage counter per thousand seeds.
pub const COVERAGE_MIN: [(&str, u64); 4] = [(WAS_APPLIED, 100), (WAS_LOST, 100), (REPLAYED_MISS, 100), (REJECTED, 100)];

const WAS_APPLIED: &str = "unknown writes whose repeat got their answer";
const WAS_LOST: &str = "unknown writes whose repeat was applied";
const REPLAYED_MISS: &str = "missed conditions that were replayed";
const REJECTED: &str = "other requests refused for their key";

const IDEMPOTENT: &str = "a write with an Idempotency-Key takes effect once";
const SAME_RESPONSE: &str = "a repeat gets the first answer";
const ONE_REQUEST: &str = "an Idempotency-Key is refused for another request, and only then";

pub(super) fn check_run(history: &[Operation]) -> CheckResult {
    let mut reached = COVERAGE_MIN.iter().map(|(what, _)| (*what, 0)).collect();
    let violation = check(history, &mut reached).err();
    CheckResult { violation, reached, written: Vec::new() }
}

/// What is known of the attempts of a write.
#[derive(Default)]
struct Attempts<'a> {
    /// The first attempt that got a response.
    responded: Option<(usize, &'a WriteReply)>,
    is_any_unknown: bool,
}

/// One client sends all attempts of a write sequentially, so the history has them in order.
fn check(history: &[Operation], reached: &mut BTreeMap<&'static str, u64>) -> Result<(), Violation> {
    let mut writes = BTreeMap::<KeyedWrite, Attempts<'_>>::new();
    let mut count = |what| *reached.entry(what).or_default() += 1;
    for (index, Operation { op, outcome, .. }) in history.iter().enumerate() {
        match (op, outcome) {
            (Op::Reuse(_), Outcome::Reused) => count(REJECTED),
            (Op::Reuse(_), Outcome::Responded { .. }) | (Op::Write(_), Outcome::Reused) => {
                return Err(Violation::new(ONE_REQUEST, format!("{op} got {outcome}"), [index]));
            }
            (Op::Write(write), Outcome::Responded { response, is_replayed }) => {
                let attempts = writes.entry(*write).or_default();
                if attempts.responded.is_none() && attempts.is_any_unknown {
                    count(if *is_replayed { WAS_APPLIED } else { WAS_LOST });
                }
                if *is_replayed && response.status == 412 {
                    count(REPLAYED_MISS);
                }
                attempts.record(index, response, *is_replayed)?;
            }
            (Op::Write(write), _) => {
                writes.entry(*write).or_default().is_any_unknown |= matches!(outcome, Outcome::Unknown);
            }
            _ => {}
        }
    }
    (0..history.len()).try_for_each(|index| check_listing(history, index, &writes))
}

impl<'a> Attempts<'a> {
    fn record(&mut self, index: usize, response: &'a WriteReply, is_replayed: bool) -> Result<(), Violation> {
        let (first, known) = *self.responded.get_or_insert((index, response));
        if !is_replayed && first != index {
            return Err(Violation::new(IDEMPOTENT, "a retry was applied again".to_owned(), [first, index]));
        }
        if known != response {
            return Err(Violation::new(SAME_RESPONSE, format!("{known:?} became {response:?}"), [first, index]));
        }
        if is_replayed && first == index && !self.is_any_unknown {
            return Err(Violation::new(SAME_RESPONSE, "no earlier attempt can have been applied".to_owned(), [index]));
        }
        Ok(())
    }
}

/// A key with a single writer has version 1, and the revision that its client received.
fn check_listing(
    history: &[Operation],
    index: usize,
    writes: &BTreeMap<KeyedWrite, Attempts<'_>>,
) -> Result<(), Violation> {
    let Outcome::Listed(items) = &history[index].outcome else { return Ok(()) };
    for (write, attempts) in writes {
        let (name, reported) =
            (write.name(), attempts.responded.and_then(|(_, response)| response.body["revision"].as_u64()));
        let was_acked = attempts
            .responded
            .and_then(|(first, _)| history[first].complete_ns)
            .is_some_and(|at| at < history[index].invoke_ns);
        let wrong = match items.get(&name) {
            Some(item) if item.version != 1 => format!("has version {}", item.version),
            Some(item) if reported.is_some_and(|reported| reported != item.mod_revision) => {
                format!("has revision {}", item.mod_revision)
            }
            Some(_) if reported.is_none() && !attempts.is_any_unknown => {
                "exists, although every attempt failed".to_owned()
            }
            None if was_acked && write.kind == WriteKind::Put => "is missing".to_owned(),
            _ => continue,
        };
        let involved = attempts.responded.map(|(first, _)| first).into_iter().chain([index]);
        return Err(Violation::new(IDEMPOTENT, format!("the key of {name} {wrong}"), involved));
    }
    Ok(())
}
