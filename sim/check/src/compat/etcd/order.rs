//! Real-time order: no operation sees an older state than one that completed before it.

use super::{Op, Operation, Outcome};
use crate::history::Violation;
use crate::log_order::REAL_TIME;

/// The position that an operation observed.
struct SeenPosition {
    operation: usize,
    invoke_ns: u64,
    complete_ns: u64,
    /// A revision or a log index.
    at: u64,
}

/// Checks the revisions of all responses, and the log indexes of the `written` operations, against real-time order.
///
/// # Errors
/// An operation that started after another had completed, and saw an older state.
pub fn check(history: &[Operation], written: &[(usize, u64)]) -> Result<(), Violation> {
    let revisions =
        history.iter().enumerate().filter_map(|(index, operation)| seen(index, operation, revision(operation)?));
    check_ascending(revisions.collect(), "revision")?;
    let indexes = written.iter().filter_map(|(index, at)| seen(*index, history.get(*index)?, *at));
    check_ascending(indexes.collect(), "index")
}

fn seen(operation: usize, it: &Operation, at: u64) -> Option<SeenPosition> {
    Some(SeenPosition { operation, invoke_ns: it.invoke_ns, complete_ns: it.complete_ns?, at })
}

/// The store revision at which the operation took effect. A stale read gives no such information.
fn revision(operation: &Operation) -> Option<u64> {
    match (&operation.op, &operation.outcome) {
        (Op::Write(_), Outcome::Written(response)) => Some(response.revision),
        (Op::Read { stale: false, .. }, Outcome::Read(pages)) => Some(pages.first()?.found.as_ref().ok()?.revision),
        _ => None,
    }
}

fn check_ascending(mut seen: Vec<SeenPosition>, what: &str) -> Result<(), Violation> {
    let mut ended: Vec<usize> = (0..seen.len()).collect();
    ended.sort_by_key(|index| seen[*index].complete_ns);
    // From here on, only the position of a completed operation matters.
    let ended: Vec<(u64, u64, usize)> =
        ended.into_iter().map(|index| (seen[index].complete_ns, seen[index].at, seen[index].operation)).collect();
    seen.sort_by_key(|one| one.invoke_ns);
    let mut ended = ended.into_iter().peekable();
    let mut furthest = (0, 0);
    for one in &seen {
        while let Some((_, at, operation)) = ended.next_if(|(complete_ns, ..)| *complete_ns < one.invoke_ns) {
            furthest = furthest.max((at, operation));
        }
        let (at, earlier) = furthest;
        if one.at < at {
            let explanation = format!("{what} {at} had already been seen, but a later operation saw {}", one.at);
            return Err(Violation::new(REAL_TIME, explanation, [earlier, one.operation]));
        }
    }
    Ok(())
}
