//! Judges a run by what its clients saw, and counts what it reached.

use std::collections::BTreeMap;

use quorate_check::history::Violation;
use quorate_sim::subject::Judgement;

use super::op::{Kind, Op, Operation, Outcome, Said, Write};

/// How often clients must have met each situation in a thousand seeds.
pub const REACHED: [(&str, u64); 4] = [(WAS_APPLIED, 100), (WAS_LOST, 100), (MISSED_AGAIN, 100), (REFUSED, 100)];

const WAS_APPLIED: &str = "unknown writes whose repeat got their answer";
const WAS_LOST: &str = "unknown writes whose repeat was applied";
const MISSED_AGAIN: &str = "missed conditions that were replayed";
const REFUSED: &str = "other requests refused for their key";

const ONCE: &str = "a write with an Idempotency-Key takes effect once";
const SAME_ANSWER: &str = "a repeat gets the first answer";
const ONE_REQUEST: &str = "an Idempotency-Key is refused for another request, and only then";

pub(super) fn judge(history: &[Operation]) -> Judgement {
    let mut reached = REACHED.iter().map(|(what, _)| (*what, 0)).collect();
    let violation = check(history, &mut reached).err();
    Judgement { violation, reached, written: Vec::new() }
}

/// What is known of the copies of a write.
#[derive(Default)]
struct Copies<'a> {
    /// The first one that was answered.
    answered: Option<(usize, &'a Said)>,
    is_any_unknown: bool,
}

/// One client sends all copies of a write, one after the other, so the history has them in their order.
fn check(history: &[Operation], reached: &mut BTreeMap<&'static str, u64>) -> Result<(), Violation> {
    let mut writes = BTreeMap::<Write, Copies<'_>>::new();
    let mut count = |what| *reached.entry(what).or_default() += 1;
    for (index, Operation { op, outcome, .. }) in history.iter().enumerate() {
        match (op, outcome) {
            (Op::Reuse(_), Outcome::Reused) => count(REFUSED),
            (Op::Reuse(_), Outcome::Answered { .. }) | (Op::Write(_), Outcome::Reused) => {
                return Err(Violation::new(ONE_REQUEST, format!("{op} got {outcome}"), [index]));
            }
            (Op::Write(write), Outcome::Answered { said, is_replayed }) => {
                let copies = writes.entry(*write).or_default();
                if copies.answered.is_none() && copies.is_any_unknown {
                    count(if *is_replayed { WAS_APPLIED } else { WAS_LOST });
                }
                if *is_replayed && said.status == 412 {
                    count(MISSED_AGAIN);
                }
                copies.answer(index, said, *is_replayed)?;
            }
            (Op::Write(write), _) => {
                writes.entry(*write).or_default().is_any_unknown |= matches!(outcome, Outcome::Unknown);
            }
            _ => {}
        }
    }
    (0..history.len()).try_for_each(|index| check_listing(history, index, &writes))
}

impl<'a> Copies<'a> {
    fn answer(&mut self, index: usize, said: &'a Said, is_replayed: bool) -> Result<(), Violation> {
        let (first, known) = *self.answered.get_or_insert((index, said));
        if !is_replayed && first != index {
            return Err(Violation::new(ONCE, "a repeat was carried out again".to_owned(), [first, index]));
        }
        if known != said {
            return Err(Violation::new(SAME_ANSWER, format!("{known:?} became {said:?}"), [first, index]));
        }
        if is_replayed && first == index && !self.is_any_unknown {
            return Err(Violation::new(SAME_ANSWER, "no copy before it can have been applied".to_owned(), [index]));
        }
        Ok(())
    }
}

/// A key that one request writes has version 1, and the revision that its client was told.
fn check_listing(history: &[Operation], index: usize, writes: &BTreeMap<Write, Copies<'_>>) -> Result<(), Violation> {
    let Outcome::Listed(items) = &history[index].outcome else { return Ok(()) };
    for (write, copies) in writes {
        let (name, told) = (write.name(), copies.answered.and_then(|(_, said)| said.body["revision"].as_u64()));
        let was_answered = copies
            .answered
            .and_then(|(first, _)| history[first].complete_ns)
            .is_some_and(|at| at < history[index].invoke_ns);
        let wrong = match items.get(&name) {
            Some(item) if item.version != 1 => format!("has version {}", item.version),
            Some(item) if told.is_some_and(|told| told != item.mod_revision) => {
                format!("is of revision {}", item.mod_revision)
            }
            Some(_) if told.is_none() && !copies.is_any_unknown => {
                "is there, although every copy has failed".to_owned()
            }
            None if was_answered && write.kind == Kind::Put => "is missing".to_owned(),
            _ => continue,
        };
        let involved = copies.answered.map(|(first, _)| first).into_iter().chain([index]);
        return Err(Violation::new(ONCE, format!("the key of {name} {wrong}"), involved));
    }
    Ok(())
}
