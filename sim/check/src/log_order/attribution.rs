//! Finds the call that issued each command. Detects commands that no client issued, that took effect after being
//! reported as not applied, or that took effect twice (exactly once: Raft §8).

use std::collections::BTreeMap;

use super::{Call, CallResult, EXACTLY_ONCE, Log, Model, NO_PHANTOM, NOT_APPLIED_INVISIBLE, Request};
use crate::history::Violation;

/// Returns the log index of each call's command, if the command is in the log.
pub(super) fn attribute<M: Model>(log: &Log<M>, calls: &[Call<M>]) -> Result<Vec<Option<u64>>, Violation> {
    let writes = calls.iter().enumerate().filter_map(|(call, operation)| match &operation.op {
        Request::Write { serial, .. } => Some((*serial, call)),
        Request::Read { .. } => None,
    });
    let writers: BTreeMap<u64, usize> = writes.collect();
    let mut placed = vec![None; calls.len()];
    for entry in log {
        let at = entry.at;
        let Some(&call) = writers.get(&entry.serial) else {
            let explanation = format!("{:?} was applied at {at}, but no client issued it", entry.command);
            return Err(Violation::new(NO_PHANTOM, explanation, []));
        };
        let conflict = |property, text: String| Err(Violation::new(property, text, [call]));
        match &calls[call].op {
            Request::Write { command, .. } if *command == entry.command => {}
            _ => return conflict(NO_PHANTOM, format!("{:?} was applied at {at} with its serial", entry.command)),
        }
        if matches!(calls[call].outcome, CallResult::NotApplied) {
            return conflict(NOT_APPLIED_INVISIBLE, format!("it was applied at {at}"));
        }
        if let Some(before) = placed[call].replace(at.index) {
            return conflict(EXACTLY_ONCE, format!("it was applied at index {before}, and again at {at}"));
        }
    }
    Ok(placed)
}
