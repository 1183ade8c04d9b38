//! The cost model: how long a node's work takes, and how much of it is allowed.
//!
//! The simulator counts every row of the state that a node reads, writes or skips, including removed rows that the
//! store still holds in memory. With a [price](Costs::row_price), that work takes simulated time on the thread that
//! would do it in production:
//!
//! | thread | runs | delays |
//! |---|---|---|
//! | consensus | the node's own tasks | heartbeats, votes, replication |
//! | host | requests, and the tasks that they spawn | the node's other requests |
//! | apply | the state machine | later commands |
//! | blocking | one long query | that query |
//!
//! A subject without [`Costs`] is not metered, and its work takes no time.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::Work;

/// The price of work, and its limits. By default work is free and unlimited.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Costs {
    /// How long each row keeps its thread busy.
    pub row_price: Duration,
    /// The limit for one call of `apply` or `on_deadline`.
    pub command_max: Work,
    /// The limit for one poll of a task on the consensus thread.
    pub consensus_poll_max: Work,
    /// The limit for one poll of a request, or of a task that a request has spawned.
    pub host_poll_max: Work,
    /// How many bytes of the state's values one request may hold at a time. Tracking them makes a run slower.
    pub request_bytes_max: Option<u64>,
    /// Selects keys that are exempt from the command and host limits while they have no value. They still take time.
    pub exempts_removed: fn(&[u8]) -> bool,
}

impl Default for Costs {
    fn default() -> Self {
        Self {
            row_price: Duration::ZERO,
            command_max: Work::UNLIMITED,
            consensus_poll_max: Work::UNLIMITED,
            host_poll_max: Work::UNLIMITED,
            request_bytes_max: None,
            exempts_removed: |_| false,
        }
    }
}

impl Costs {
    /// Fails a run in which one call of `apply` or `on_deadline` visits more rows.
    #[must_use]
    pub fn with_command_rows_max(self, rows: u64) -> Self {
        Self { command_max: Work { rows, ..self.command_max }, ..self }
    }

    /// Fails a run in which the keys and values that one such call visits have more bytes.
    #[must_use]
    pub fn with_command_bytes_max(self, bytes: u64) -> Self {
        Self { command_max: Work { bytes, ..self.command_max }, ..self }
    }

    /// Sets the simulated time that each row takes.
    #[must_use]
    pub fn with_row_price(self, row_price: Duration) -> Self {
        Self { row_price, ..self }
    }

    /// Whether anything depends on the meter.
    pub(crate) fn needs_meter(&self) -> bool {
        let limits = [self.command_max, self.consensus_poll_max, self.host_poll_max];
        !self.row_price.is_zero() || limits != [Work::UNLIMITED; 3] || self.request_bytes_max.is_some()
    }
}

/// A finished call of `apply` or `on_deadline`.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ApplyCall<'a> {
    /// The command; `None` for `on_deadline`.
    pub command: Option<&'a Bytes>,
    /// The keys of the rows that the call deleted.
    pub deleted: &'a [Bytes],
}

/// `40,000 rows and 1,280,000 bytes`, without a part that is unlimited.
pub(crate) fn format_work(work: Work) -> String {
    let parts = [(work.rows, "rows"), (work.bytes, "bytes")].into_iter().filter(|(count, _)| *count < u64::MAX);
    parts.map(|(count, unit)| format!("{} {unit}", group_digits(count))).collect::<Vec<_>>().join(" and ")
}

/// `40,000`
pub(crate) fn group_digits(number: u64) -> String {
    if number < 1_000 { number.to_string() } else { format!("{},{:03}", group_digits(number / 1_000), number % 1_000) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_printed_in_groups_of_digits() {
        assert_eq!(format_work(Work { rows: 40_000, bytes: 1_002_003 }), "40,000 rows and 1,002,003 bytes");
        assert_eq!(format_work(Work { rows: 999, ..Work::UNLIMITED }), "999 rows");
    }
}
