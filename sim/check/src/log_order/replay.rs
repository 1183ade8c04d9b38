//! Replays the whole log on the sequential model. Every response must follow from the preceding entries (for the
//! key-value store: revisions, create revisions and versions), and every read must return the state at its position.

use std::collections::BTreeMap;

use super::{Call, CallResult, Log, LogPosition, Model, Request};
use crate::history::Violation;
use crate::text::numbered;

/// The replicas respond to a command as the model does.
pub const FOLLOWS: &str = "responses match a sequential replay of the log";
/// A read returns the model's state at its log position.
pub const READS_FOLLOW: &str = "reads see the state at their log index";

/// Replays the log, interleaved with `ticks`, on the model. Compares the responses of all commands and of the `calls`'
/// reads.
///
/// # Errors
/// The first violation of [`FOLLOWS`] or [`READS_FOLLOW`].
pub fn replay<M: Model>(model: &M, log: &Log<M>, ticks: &[LogPosition], calls: &[Call<M>]) -> Result<(), Violation> {
    let mut reads: Vec<(Option<u64>, usize)> = (calls.iter().enumerate())
        .filter_map(|(call, operation)| match operation.outcome {
            CallResult::Read { applied, .. } => Some((applied, call)),
            _ => None,
        })
        .collect();
    reads.sort_unstable();
    let mut reads = reads.into_iter().peekable();
    let writers = || {
        let serial = |(call, operation): (usize, &Call<M>)| match operation.op {
            Request::Write { serial, .. } => Some((serial, call)),
            Request::Read { .. } => None,
        };
        calls.iter().enumerate().filter_map(serial).collect::<BTreeMap<u64, usize>>()
    };
    let mut read_before = |state: &M::State, index: u64| {
        while let Some((applied, call)) = reads.next_if(|(applied, _)| *applied < Some(index)) {
            compare(model, state, applied, call, &calls[call])?;
        }
        Ok(())
    };
    let mut ticks = ticks.iter().copied().peekable();
    let mut state = model.initial();
    for entry in log {
        while let Some(tick) = ticks.next_if(|tick| tick.index < entry.at.index) {
            read_before(&state, tick.index)?;
            model.tick(&mut state, tick);
        }
        read_before(&state, entry.at.index)?;
        let expected = model.write(&mut state, entry.at, &entry.command);
        if expected != entry.response {
            let explanation = format!(
                "{:?} at {} returned {:?}, but the model returns {expected:?}",
                entry.command, entry.at, entry.response
            );
            return Err(Violation::new(FOLLOWS, explanation, writers().get(&entry.serial).copied()));
        }
    }
    for tick in ticks {
        read_before(&state, tick.index)?;
        model.tick(&mut state, tick);
    }
    read_before(&state, u64::MAX)
}

fn compare<M: Model>(
    model: &M,
    state: &M::State,
    applied: Option<u64>,
    call: usize,
    operation: &Call<M>,
) -> Result<(), Violation> {
    let (Request::Read { query, .. }, CallResult::Read { answer: response, .. }) = (&operation.op, &operation.outcome)
    else {
        return Ok(());
    };
    let expected = model.read(state, query);
    if expected == *response {
        return Ok(());
    }
    let applied = numbered("index", applied);
    let explanation = format!("{query:?} after {applied} returned {response:?}, but the model returns {expected:?}");
    Err(Violation::new(READS_FOLLOW, explanation, [call]))
}
