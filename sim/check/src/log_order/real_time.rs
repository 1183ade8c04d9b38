//! The order of the log contains the order in time (Herlihy & Wing 1990).

use super::{Call, CallResult, Model, REAL_TIME};
use crate::history::Violation;

/// A client sees what it wrote: the real-time order of one client's calls (Terry et al. 1994, "Session guarantees").
pub const READ_YOUR_WRITES: &str = "read your writes";

/// Goes through all events in order of time: the place of a call may not be before that of a call that had completed when it
/// was invoked. `placed` is the index of each call's command in the log.
///
/// Completed stale reads count, too: what they show is committed.
pub(super) fn check<M: Model>(calls: &[Call<M>], placed: &[Option<u64>]) -> Result<(), Violation> {
    let mut events = Vec::with_capacity(2 * calls.len());
    for (call, operation) in calls.iter().enumerate() {
        let index = match &operation.outcome {
            CallResult::Read { applied, .. } => *applied,
            _ => match placed[call] {
                None => continue,
                index => index,
            },
        };
        // In the same nanosecond invocations come first, so calls that only touch are concurrent.
        events.push((operation.invoke_ns, false, call, index));
        if let Some(complete_ns) = operation.effect_by_ns() {
            events.push((complete_ns, true, call, index));
        }
    }
    events.sort_unstable();
    let mut floor: Option<(Option<u64>, usize)> = None;
    for (_, completes, call, index) in events {
        if completes {
            if floor.is_none_or(|(floor, _)| index > floor) {
                floor = Some((index, call));
            }
            continue;
        }
        let Some((floor, before)) = floor.filter(|_| !calls[call].is_stale()) else { continue };
        let writes = placed[call].is_some();
        if index < floor || (writes && index == floor) {
            let same = calls[before].client == calls[call].client;
            let explanation = format!("#{call} is at index {index:?}, but #{before} came before it with {floor:?}");
            let property = if same { READ_YOUR_WRITES } else { REAL_TIME };
            return Err(Violation::new(property, explanation, [before, call]));
        }
    }
    Ok(())
}
