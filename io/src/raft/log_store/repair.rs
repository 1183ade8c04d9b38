//! The repair of a corrupt segment: the writer abandons it, and it goes with the next purge.
//!
//! A purge never passes the store's durable state, so no entry is lost, and no peer is needed. Until then the log stays
//! corrupt: a start fails, and so does a read of a corrupt entry.

use futures_channel::oneshot;
use quorate_core::log::writer::LogExtent;
use quorate_core::log::{LogCorruption, LogWriter};
use quorate_core::probe;

/// What the scrubber and the log's worker tell each other.
#[derive(Debug, Default)]
pub(super) struct LogRepair {
    /// `None` in memory mode.
    pub(super) extent: Option<LogExtent>,
    /// A finding that the worker has not taken yet.
    pub(super) reported: Option<CorruptionReport>,
    /// The newest corrupt segment, until it is deleted.
    pub(super) pending: Option<CorruptSegment>,
    /// How many repairs have completed.
    pub(super) repaired: u64,
}

#[derive(Debug)]
pub(super) struct CorruptionReport {
    pub(super) found: LogCorruption,
    /// Its drop tells the scrubber that the worker has taken the report.
    pub(super) _taken: oneshot::Sender<()>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct CorruptSegment {
    number: u64,
    /// The purge that deletes it.
    pub(super) purge_up_to: Option<u64>,
}

impl LogRepair {
    /// Takes the scrubber's report, and lets the writer abandon the corrupt segment. Call it between two flushes.
    pub(super) fn advance(&mut self, writer: &mut LogWriter) {
        // The scrubber may have read a segment that was deleted or recycled meanwhile.
        let is_needed = |report: &CorruptionReport| report.found.segment >= writer.extent().first_segment;
        let mut number = self.pending.map(|pending| pending.number);
        if let Some(CorruptionReport { found, .. }) = self.reported.take().filter(is_needed) {
            probe!("scrubber: a corrupt segment of the log is abandoned");
            tracing::warn!(cause = %found, "the log is corrupt: keep this node running until it discards the segment");
            number = number.max(Some(found.segment));
        }
        // Each time, because a truncation lowers the purge that is needed.
        self.pending = number.map(|number| CorruptSegment { number, purge_up_to: writer.abandon(number) });
    }

    /// Records the extent after a successful flush.
    pub(super) fn record_flush(&mut self, extent: LogExtent) {
        self.extent = Some(extent);
        if self.pending.take_if(|pending| pending.number < extent.first_segment).is_some() {
            probe!("scrubber: a corrupt segment of the log is deleted");
            tracing::info!("the log is repaired: the store has the entries of the corrupt segment, which is deleted");
            self.repaired += 1;
        }
    }
}
