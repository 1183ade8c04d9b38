//! A read returns the keys at its revision, however old that revision is.

use super::request::{Range, RangeResult};
use super::store::{COMPACTED, FUTURE, Store, find};
use super::{Op, Operation, Outcome};
use crate::history::Violation;
pub use crate::log_order::READS_FOLLOW;

/// Checks all reads.
///
/// # Errors
/// The first read whose result differs from the model.
pub fn check(store: &Store, history: &[Operation]) -> Result<(), Violation> {
    for (index, operation) in history.iter().enumerate() {
        let (Op::Read { stale, .. }, Outcome::Read(pages)) = (&operation.op, &operation.outcome) else { continue };
        for page in pages {
            let valid = match &page.found {
                Ok(found) => check_page(store, &page.range, found),
                Err(why) => check_error(store, &page.range, *stale, why),
            };
            valid.map_err(|explanation| Violation::new(READS_FOLLOW, explanation, [index]))?;
        }
    }
    Ok(())
}

fn check_page(store: &Store, range: &Range, found: &RangeResult) -> Result<(), String> {
    let at = if range.revision == 0 { found.revision } else { range.revision };
    let Some(keys) = store.keys_at(at).filter(|_| found.revision >= at && found.revision <= store.revision()) else {
        return Err(format!("{range} was served at revision {}, but there is no such state", found.revision));
    };
    let expected = find(keys, range, found.revision);
    if expected == *found {
        return Ok(());
    }
    Err(format!("{range} returned {found:?}; at revision {at} the store had {expected:?}"))
}

/// A client requests only revisions that it has seen.
fn check_error(store: &Store, range: &Range, stale: bool, why: &str) -> Result<(), String> {
    let valid = match why {
        COMPACTED => range.revision > 0 && range.revision < store.compacted(),
        FUTURE => stale && range.revision > 0,
        _ => false,
    };
    if valid { Ok(()) } else { Err(format!("{range} was rejected: {why}")) }
}
