//! Applies the log to a model. Every command's response must equal the model's.

use super::Logged;
use super::store::Store;
use crate::history::Violation;
use crate::log_order::{FOLLOWS, LogPosition};

/// Applies the log, interleaved with `ticks`, and returns the resulting store.
///
/// # Errors
/// The first command whose response differs from the model's.
pub fn check(log: &[Logged], ticks: &[LogPosition]) -> Result<Store, Violation> {
    let mut store = Store::default();
    let mut ticks = ticks.iter().peekable();
    for entry in log {
        while let Some(tick) = ticks.next_if(|tick| tick.index < entry.at.index) {
            store.expire(tick.time);
        }
        let expected = store.apply(&entry.command, entry.at.time);
        if expected != entry.response {
            let command = &entry.command;
            let at = entry.at;
            let response = &entry.response;
            let explanation = format!("{command} at {at} returned {response:?}, but the model returns {expected:?}");
            return Err(Violation::new(FOLLOWS, explanation, []));
        }
    }
    for tick in ticks {
        store.expire(tick.time);
    }
    Ok(store)
}
