//! What operators see of a lack of memory: counters, a rate-limited log line, and a finding of the health report.

use std::time::Duration;

use openraft_rt::Instant;
use quorate::inside::Moment;

use super::MemoryKind;

/// The minimum interval between log lines, and how long the health report names a shortage.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// What a lack of memory did to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// A request has waited for more than a second.
    Delayed,
    /// A request was rejected at the end of its wait.
    TimedOut,
    /// A request was rejected because it can never fit.
    TooLarge,
    /// A stream or a watcher was rejected.
    Full,
    /// A client that was idle, or neither read nor sent, lost its stream or its connection.
    Evicted,
}

impl Shortage {
    pub(crate) const ALL: [Self; 5] = [Self::Delayed, Self::TimedOut, Self::TooLarge, Self::Full, Self::Evicted];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Delayed => "delayed",
            Self::TimedOut => "timed_out",
            Self::TooLarge => "too_large",
            Self::Full => "full",
            Self::Evicted => "evicted",
        }
    }

    fn effect(self) -> &'static str {
        match self {
            Self::Delayed => "requests wait for more than a second",
            Self::TimedOut => "requests have timed out in the queue",
            Self::TooLarge => "a request was too large to fit",
            Self::Full => "new streams or watchers were rejected",
            Self::Evicted => "idle or stalled clients were evicted",
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct ShortageLog {
    counts: [[u64; Shortage::ALL.len()]; MemoryKind::ALL.len()],
    last: Option<(MemoryKind, Shortage, Moment)>,
    logged_at: Option<Moment>,
}

impl ShortageLog {
    /// Returns the text to log, if a line is due.
    pub(super) fn record(&mut self, kind: MemoryKind, shortage: Shortage) -> Option<String> {
        let now = Moment::now();
        self.counts[kind as usize][shortage as usize] += 1;
        self.last = Some((kind, shortage, now));
        if self.logged_at.is_some_and(|at| at.elapsed() < REPORT_INTERVAL) {
            return None;
        }
        self.logged_at = Some(now);
        Some(describe(kind, shortage))
    }

    pub(super) fn counts(&self, kind: MemoryKind) -> [u64; Shortage::ALL.len()] {
        self.counts[kind as usize]
    }

    pub(super) fn recent(&self) -> Option<String> {
        let (kind, shortage, at) = self.last?;
        (at.elapsed() < REPORT_INTERVAL).then(|| describe(kind, shortage))
    }
}

fn describe(kind: MemoryKind, shortage: Shortage) -> String {
    format!("{} for lack of memory for {}", shortage.effect(), kind.name())
}
