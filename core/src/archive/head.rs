//! The end of a timeline, as its leader knows it: where the log continues, when a base is due, and what has expired.

use std::time::Duration;

use super::{BaseName, LogName, Stored, Timestamp};
use crate::probe;
use crate::tuning::ARCHIVE;

/// The log has outgrown its base at this multiple of its size. So bases add at most a quarter to what is uploaded.
const LOG_PER_BASE_MAX: u64 = 4;

/// A node's clocks.
#[derive(Clone, Copy, Debug)]
pub struct NodeTime {
    /// The wall-clock time.
    pub wall: Timestamp,
    /// The [cluster time](crate::cluster_time) of its state.
    pub cluster: Duration,
}

/// Consecutive entries `first..next`. It is empty if both are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    first: u64,
    next: u64,
}

/// The bases of a timeline, and a summary of its newest log. Its size does not depend on the length of the log.
#[derive(Clone, Debug, Default)]
pub struct Head {
    /// In order.
    bases: Vec<Stored<BaseName>>,
    /// The entries after the last gap.
    run: Option<Run>,
    last_log: Option<LogName>,
    /// The size of the log after the newest base.
    log_bytes: u64,
}

impl Head {
    /// Adds a base that was listed or uploaded. List the bases before the log.
    pub fn add_base(&mut self, base: Stored<BaseName>) {
        let position = self.bases.partition_point(|older| older.name < base.name);
        self.bases.insert(position, base);
        self.log_bytes = 0;
    }

    /// Adds a part of the log that was listed or uploaded, in the order of the names.
    pub fn add_log(&mut self, log: Stored<LogName>) {
        let LogName { first, last, .. } = log.name;
        let next = last.index + 1;
        self.run = match self.run {
            Some(run) if first <= run.next => Some(Run { first: run.first.min(first), next: run.next.max(next) }),
            _ => Some(Run { first, next }),
        };
        self.last_log = Some(log.name);
        if Some(last.index) > self.newest_base().map(|base| base.point.index) {
            self.log_bytes = self.log_bytes.saturating_add(log.bytes);
        }
    }

    /// The bases, oldest first.
    pub fn bases(&self) -> impl DoubleEndedIterator<Item = BaseName> {
        self.bases.iter().map(|base| base.name)
    }

    /// The newest base.
    pub fn newest_base(&self) -> Option<BaseName> {
        self.bases().next_back()
    }

    /// The newest part of the log.
    pub fn last_log(&self) -> Option<LogName> {
        self.last_log
    }

    /// The index of the next entry to upload; `None` before [`resume`](Self::resume).
    pub fn next_index(&self) -> Option<u64> {
        self.run.map(|run| run.next)
    }

    /// Chooses where the log continues, on a node that can read the entries from `first_readable` up to `applied`.
    /// Returns the index of the first entry that the timeline will lack, if it gets a gap.
    pub fn resume(&mut self, first_readable: u64, applied: u64) -> Option<u64> {
        let next = self.next_index();
        if next >= Some(first_readable) {
            return None;
        }
        let after_bases = || self.bases().map(|base| base.point.index + 1);
        let wanted = next.or_else(|| after_bases().next());
        let first = match wanted {
            // The first base of an earlier leader may still arrive.
            None => first_readable,
            // Entries that follow no base are useless, so the log otherwise continues where the next base will be.
            Some(_) => after_bases().find(|index| *index >= first_readable).unwrap_or(applied + 1),
        };
        self.run = Some(Run { first, next: first });
        wanted.filter(|wanted| *wanted < first)
    }

    /// The index up to which the log is uploaded, if a restore can reach it.
    pub fn restorable(&self) -> Option<u64> {
        let run = self.run?;
        let base = self.newest_base()?;
        run.next.checked_sub(1).filter(|_| base.point.index + 1 >= run.first)
    }

    /// Whether a cluster with this machine version needs a new base.
    pub fn is_base_due(&self, now: Timestamp, version: u32) -> bool {
        let Some(base) = self.bases.last().filter(|_| self.restorable().is_some()) else { return true };
        // A later binary may no longer have the `apply` of an old version.
        if base.name.version != version {
            probe!("archive: a new machine version needs a base");
            return true;
        }
        // A base from a clock that was ahead must not suppress all others.
        let age = now.since(base.name.point.time).max(base.name.point.time.since(now));
        if self.log_bytes / LOG_PER_BASE_MAX > base.bytes {
            ARCHIVE.base_interval_min.is_reached_by(age)
        } else {
            self.log_bytes > 0 && ARCHIVE.base_interval_max.is_reached_by(age)
        }
    }

    /// The base with which a restore to the start of the retention period begins. All older bases have expired, and so
    /// has the log up to its index. A retention of zero keeps everything.
    ///
    /// The base must be that old by both clocks. The cluster time never runs fast, so a wall clock that jumps ahead
    /// deletes nothing.
    pub fn oldest_needed(&self, now: NodeTime, retention: Duration) -> Option<BaseName> {
        let is_old = |base: &BaseName| {
            let cluster_age = now.cluster.saturating_sub(Duration::from_secs(base.cluster_time_s.saturating_add(1)));
            now.wall.since(base.point.time) >= retention && cluster_age >= retention
        };
        self.bases().rfind(is_old).filter(|_| !retention.is_zero())
    }

    /// Records the deletion of the bases before this one.
    pub fn remove_bases_before(&mut self, oldest: BaseName) {
        self.bases.retain(|base| base.name >= oldest);
    }
}
