//! Checks cluster time, the timestamp that the state machine receives with every command.
//!
//! ```text
//!   log        a (time 3.0 s) ······· b (time 5.1 s)
//!   clients    request a ├───────────────────┤ response b       at least 2.1 s, by any clock
//! ```
//!
//! A timer that a write starts, such as a lease, must not expire early. So between two writes, cluster time may advance
//! by at most the real time from the first request to the second response.

use std::time::Duration;

use crate::history::Violation;

/// A lease never expires early.
pub const NEVER_FAST: &str = "cluster time advances no faster than real time";
/// An expired lease stays expired.
pub const NEVER_BACK: &str = "cluster time is monotonic";

/// An acknowledged write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write {
    /// The index of its operation in the history.
    pub operation: usize,
    /// When the request was sent, in nanoseconds.
    pub invoke_ns: u64,
    /// When the response arrived, in nanoseconds.
    pub complete_ns: u64,
    /// The cluster time at which the write was applied.
    pub time: Duration,
}

/// Checks `writes`, given in log order. Clocks may run fast by `fast_per_mille`, and cluster time may be ahead by
/// `slack` because of other faults of the leaders' clocks.
///
/// # Errors
/// The first write whose time contradicts that of an earlier one.
pub fn check(writes: &[Write], fast_per_mille: u64, slack: Duration) -> Result<(), Violation> {
    let by_fast_clock = |ns: u64| i128::from(ns) * i128::from(1_000 + fast_per_mille) / 1_000;
    let nanos = |time: Duration| time.as_nanos() as i128;
    // The write whose cluster time lags furthest behind a clock that started with the run.
    let mut latest: Option<(i128, &Write)> = None;
    let mut before: Option<&Write> = None;
    for write in writes {
        if let Some(earlier) = before.replace(write).filter(|earlier| earlier.time > write.time) {
            let explanation =
                format!("cluster time was {:?} at one write, and {:?} at a later one", earlier.time, write.time);
            return Err(Violation::new(NEVER_BACK, explanation, [earlier.operation, write.operation]));
        }
        let offset = nanos(write.time) - by_fast_clock(write.invoke_ns);
        let (least, first) = *latest.get_or_insert((offset, write));
        if nanos(write.time) - by_fast_clock(write.complete_ns) > least + nanos(slack) {
            let elapsed = Duration::from_nanos(write.complete_ns.saturating_sub(first.invoke_ns));
            let advance = write.time.saturating_sub(first.time);
            let explanation = format!("cluster time advanced by {advance:?}, but only {elapsed:?} had elapsed");
            return Err(Violation::new(NEVER_FAST, explanation, [first.operation, write.operation]));
        }
        if offset < least {
            latest = Some((offset, write));
        }
    }
    Ok(())
}
