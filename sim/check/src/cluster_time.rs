//! Checks the time that a cluster gives its state machine with every command.
//!
//! ```text
//!   log        a (time 3.0 s) ······· b (time 5.1 s)
//!   clients    asked for a ├───────────────────┤ answered for b       at least 2.1 s, by any clock
//! ```
//!
//! Whatever a write begins, say a lease of ten seconds, must not end earlier than it was asked for. So between two writes the cluster's time
//! has grown by no more than passed from the request for the first one to the answer for the second one.

use std::time::Duration;

use crate::history::Violation;

/// A lease never ends early.
pub const NEVER_FAST: &str = "the cluster's time runs no faster than clocks do";
/// What has ended stays ended.
pub const NEVER_BACK: &str = "the cluster's time never goes back";

/// A write that was answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write {
    /// The index of its operation in the history.
    pub operation: usize,
    /// When it was asked for, in nanoseconds.
    pub invoke_ns: u64,
    /// When it was answered, in nanoseconds.
    pub complete_ns: u64,
    /// The cluster's time at which it was applied.
    pub time: Duration,
}

/// Checks writes in the order of the log. Clocks may be fast by so many parts in a thousand, and the time may be ahead by `slack` because of what
/// the clocks of leaders did besides.
///
/// # Errors
/// The first write whose time does not fit that of an earlier one.
pub fn check(writes: &[Write], fast_per_mille: u64, slack: Duration) -> Result<(), Violation> {
    let by_fast_clock = |ns: u64| i128::from(ns) * i128::from(1_000 + fast_per_mille) / 1_000;
    let nanos = |time: Duration| time.as_nanos() as i128;
    // The write that was late by most, compared with a clock that began with the run.
    let mut latest: Option<(i128, &Write)> = None;
    let mut before: Option<&Write> = None;
    for write in writes {
        if let Some(earlier) = before.replace(write).filter(|earlier| earlier.time > write.time) {
            let explanation = format!("it was {:?} at one write, and {:?} at a later one", earlier.time, write.time);
            return Err(Violation::new(NEVER_BACK, explanation, [earlier.operation, write.operation]));
        }
        let offset = nanos(write.time) - by_fast_clock(write.invoke_ns);
        let (least, first) = *latest.get_or_insert((offset, write));
        if nanos(write.time) - by_fast_clock(write.complete_ns) > least + nanos(slack) {
            let passed = Duration::from_nanos(write.complete_ns.saturating_sub(first.invoke_ns));
            let grown = write.time.saturating_sub(first.time);
            let explanation = format!("the cluster's time grew by {grown:?}, but only {passed:?} had passed");
            return Err(Violation::new(NEVER_FAST, explanation, [first.operation, write.operation]));
        }
        if offset < least {
            latest = Some((offset, write));
        }
    }
    Ok(())
}
