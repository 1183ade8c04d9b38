//! Every acknowledged write is in the log, at the position and with the response that its client received.

use super::{Call, CallResult, DURABILITY, Log, Model, Request};
use crate::history::Violation;

pub(super) fn check<M: Model>(log: &Log<M>, calls: &[Call<M>]) -> Result<(), Violation> {
    for (call, operation) in calls.iter().enumerate() {
        let (Request::Write { serial, .. }, CallResult::Written { index, term, response }) =
            (&operation.op, &operation.outcome)
        else {
            continue;
        };
        let lost = |why: String| Err(Violation::new(DURABILITY, why, [call]));
        let at = log.partition_point(|entry| entry.at.index < *index);
        let Some(entry) = log.get(at).filter(|entry| entry.at.index == *index) else {
            return lost(format!("acknowledged at {term}.{index}, where the log has no command"));
        };
        if entry.serial != *serial || entry.at.term != *term {
            return lost(format!(
                "acknowledged at {term}.{index}, where the log has {:?} of term {}",
                entry.command, entry.at.term
            ));
        }
        if entry.response != *response {
            return lost(format!(
                "the response was {response:?}, but the log has {:?} at {term}.{index}",
                entry.response
            ));
        }
    }
    Ok(())
}
