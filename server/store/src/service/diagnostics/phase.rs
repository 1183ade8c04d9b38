//! The phases into which the slow log breaks down a request's latency.

use std::cmp::Reverse;
use std::time::Duration;

use quorate::inside::WriteTimes;
use serde::{Deserialize, Serialize};

/// Shorter phases are not reported.
const REPORTED_MIN: Duration = Duration::from_micros(100);

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestPhase {
    Body,
    Memory,
    Queue,
    Leader,
    LogSync,
    Quorum,
    Apply,
    Forwarded,
    /// Writes that were too short to be broken down.
    Writes,
    ReadIndex,
    Scan,
    /// The remainder of the total time.
    Other,
}

/// The time spent in one phase.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct PhaseTime {
    pub name: String,
    pub ms: f64,
}

impl RequestPhase {
    pub(crate) const ALL: [Self; Self::Other as usize + 1] = [
        Self::Body,
        Self::Memory,
        Self::Queue,
        Self::Leader,
        Self::LogSync,
        Self::Quorum,
        Self::Apply,
        Self::Forwarded,
        Self::Writes,
        Self::ReadIndex,
        Self::Scan,
        Self::Other,
    ];

    pub(super) fn of_write(times: WriteTimes) -> [(Self, Duration); 6] {
        [
            (Self::Queue, times.queue),
            (Self::Leader, times.leader),
            (Self::LogSync, times.log_sync),
            (Self::Quorum, times.quorum),
            (Self::Apply, times.apply),
            (Self::Forwarded, times.forwarded),
        ]
    }

    /// The phase's name, and the text that follows "it waited".
    const fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Body => ("body", "for its own body: the client or its network is slow"),
            Self::Memory => ("memory", "for memory: other requests and responses held it; raise --memory-limit-mib"),
            Self::Queue => ("queue", "behind other writes: more arrive than the cluster can handle"),
            Self::Leader => ("leader", "for a leader: there was none, or it did not respond"),
            Self::LogSync => ("log_sync", "for the disk to sync the log"),
            Self::Quorum => ("quorum", "for a quorum: other voters, their disks or the network are slow, or down"),
            Self::Apply => ("apply", "to be applied: it is large, or behind a large write"),
            Self::Forwarded => ("forwarded", "for the leader's response"),
            Self::Writes => ("writes", "for writes, none of which was slow by itself"),
            Self::ReadIndex => ("read_index", "for a quorum to confirm the leader, and for the node to catch up"),
            Self::Scan => ("scan", "for a read of many keys: ask for fewer at a time"),
            Self::Other => ("other", "outside of all that is measured: the node may be starting, or short of CPU"),
        }
    }
}

impl PhaseTime {
    /// The phases worth reporting, longest first.
    pub(crate) fn list(times: impl IntoIterator<Item = (RequestPhase, Duration)>) -> Vec<Self> {
        let mut times = Vec::from_iter(times.into_iter().filter(|(_, time)| *time >= REPORTED_MIN));
        times.sort_by_key(|(_, time)| Reverse(*time));
        let entry = |(phase, time): (RequestPhase, _)| Self { name: phase.describe().0.to_owned(), ms: Self::ms(time) };
        times.into_iter().map(entry).collect()
    }

    /// Milliseconds, rounded down to a tenth.
    pub(crate) fn ms(time: Duration) -> f64 {
        (time.as_micros() / 100) as f64 / 10.0
    }

    /// Formats as "log_sync=850 other=0.2".
    pub fn text(phases: &[Self]) -> String {
        Vec::from_iter(phases.iter().map(|Self { name, ms }| format!("{name}={ms}"))).join(" ")
    }

    /// The text that follows "it waited". A newer version may report phases that this one does not know.
    pub(crate) fn description(&self) -> &str {
        let known = RequestPhase::ALL.map(RequestPhase::describe).into_iter().find(|(name, _)| *name == self.name);
        known.map_or(&self.name, |(_, description)| description)
    }
}
