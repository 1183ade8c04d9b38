//! What a node reports about continuous backup.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, io};

use quorate_core::archive::{MarkRecorder, Point, TimelineId};

use super::{Archiver, POLL_INTERVAL};
use crate::platform::Instant;
use crate::sync::lock;

/// The state of [continuous backup](crate::archive) on one node. Counters start with the node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupStatus {
    /// The URL of the archive.
    pub url: String,
    /// The public keys to which the archive is encrypted; none if it is not encrypted.
    pub recipients: Vec<String>,
    /// The configured [interval](crate::BackupConfig::interval).
    pub interval: Duration,
    /// The age of the oldest write that the archive cannot restore yet; zero if there is none. It is at most this
    /// node's uptime. A follower learns of an upload about a second after the leader.
    pub lag: Duration,
    /// The archive can restore every change up to this log index.
    pub archived_index: Option<u64>,
    /// The timeline that this node writes, if it leads.
    pub timeline: Option<TimelineId>,
    /// The newest base of that timeline.
    pub newest_base: Option<Point>,
    /// What currently fails, if this node leads.
    pub error: Option<String>,
    /// The size of the objects that this node has uploaded.
    pub uploaded_bytes: u64,
    /// How many of its listings, uploads and deletions have failed.
    pub failures: u64,
    /// How often it had to leave a gap, because its log no longer had the next entry.
    pub gaps: u64,
}

/// Something that can fail while the others succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    Log,
    Base,
    Retention,
}

#[derive(Debug, Default)]
pub(super) struct ArchiverStats {
    pub(super) uploaded_bytes: u64,
    pub(super) gaps: u64,
    pub(super) errors: BTreeMap<Activity, String>,
    failures: u64,
}

impl ArchiverStats {
    /// Records an outcome, and returns it if it differs from the previous one.
    pub(super) fn record(&mut self, activity: Activity, result: &io::Result<()>) -> Option<Result<(), String>> {
        let Err(error) = result else { return self.errors.remove(&activity).map(|_| Ok(())) };
        self.failures += 1;
        let error = format!("cannot {activity}: {error}");
        let previous = self.errors.insert(activity, error.clone());
        (previous.as_ref() != Some(&error)).then_some(Err(error))
    }
}

impl Archiver {
    pub(crate) fn status(&self) -> BackupStatus {
        let term = self.ctx.leader_term();
        let state = lock(&self.state);
        let stats = lock(&self.stats);
        let listed = state.listed.as_ref().filter(|listed| Some(listed.term) == term);
        BackupStatus {
            url: self.config.url().to_owned(),
            recipients: self.config.recipients().to_vec(),
            interval: self.config.interval,
            lag: self.lag(&state.marks),
            archived_index: state.marks.archived(),
            timeline: listed.map(|listed| listed.timeline),
            newest_base: listed.and_then(|listed| listed.head.newest_base()).map(|base| base.point),
            error: stats.errors.values().next().filter(|_| term.is_some()).cloned(),
            uploaded_bytes: stats.uploaded_bytes,
            failures: stats.failures,
            gaps: stats.gaps,
        }
    }

    fn lag(&self, marks: &MarkRecorder) -> Duration {
        let uptime = self.started.elapsed();
        let view = self.ctx.store.view();
        // Zero tells an operator that the cluster can be stopped, so a change counts before it has a mark.
        let lacks_mark = view.applied().is_some_and(|last| marks.is_change(last.index, view.digest()));
        let Some(observed_at) = marks.oldest_change().or(lacks_mark.then_some(uptime)) else { return Duration::ZERO };
        let made_at = observed_at.saturating_sub(POLL_INTERVAL);
        uptime.saturating_sub(made_at)
    }
}

impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Log => "archive the log",
            Self::Base => "upload a base to the archive",
            Self::Retention => "delete expired objects from the archive",
        })
    }
}
