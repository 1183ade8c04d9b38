//! Log order contains real-time order (Herlihy & Wing 1990).

use super::{Call, CallResult, Model, REAL_TIME};
use crate::history::Violation;
use crate::text::numbered;

/// Real-time order among the calls of one client (Terry et al. 1994, "Session guarantees").
pub const READ_YOUR_WRITES: &str = "read your writes";

/// Scans all events in time order: a call's position must not precede that of a call that completed before it was
/// invoked. `placed` is the log index of each call's command.
///
/// Completed stale reads count too: the state that they return is committed.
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
        // Within one nanosecond invocations sort first, so calls that only touch are concurrent.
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
            let [index, floor] = [index, floor].map(|index| numbered("index", index));
            let explanation = format!("#{call} is at {index}, but #{before} came before it at {floor}");
            let property = if same { READ_YOUR_WRITES } else { REAL_TIME };
            return Err(Violation::new(property, explanation, [before, call]));
        }
    }
    Ok(())
}
