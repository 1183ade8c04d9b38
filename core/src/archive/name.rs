//! The names of objects. They say enough for every choice, so a node needs no key to continue an archive.

use std::fmt;
use std::str::FromStr;

use super::{Point, Timestamp};
use crate::ClusterId;

/// One history of one cluster. A restore or a forced cluster starts a new timeline, so histories cannot mix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimelineId {
    /// See [`Context::restores`](crate::Context::restores).
    pub restores: u16,
    /// The cluster.
    pub cluster: ClusterId,
    /// Counts how often the cluster has found that its log contradicts the archive, as after a rollback of all disks.
    pub branch: u16,
}

/// The name of a base within its timeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BaseName {
    /// The state, and a time by which the cluster had reached it.
    pub point: Point,
    /// The state's [cluster time](crate::cluster_time) in seconds.
    pub cluster_time_s: u64,
    /// The state's machine version.
    pub version: u32,
}

/// The name of a part of the log within its timeline. Names sort by their last entry, so a listing can start with the
/// first object that a base needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogName {
    /// The state after the last entry, and a time by which the cluster had reached it.
    pub last: Point,
    /// The index of the first entry.
    pub first: u64,
    /// The CRC of the last entry, by which a leader recognizes its own history.
    pub checksum: u32,
}

/// The name of an empty object that a restore leaves. It reserves the new cluster's fencing tokens and revisions, even
/// if that cluster never uploads anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RestoreName {
    /// See [`Context::restores`](crate::Context::restores).
    pub restores: u16,
    /// The new cluster's own revisions start here; 0 if the state machine has none.
    pub first_revision: u64,
}

/// The full name of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectName {
    /// A base.
    Base(TimelineId, BaseName),
    /// A part of the log.
    Log(TimelineId, LogName),
    /// The record of a restore.
    Restore(RestoreName),
}

/// An object of a timeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stored<N> {
    /// Its name.
    pub name: N,
    /// Its size in the archive.
    pub bytes: u64,
}

impl TimelineId {
    /// The start of the names in all branches of this cluster.
    pub fn branches_prefix(self) -> String {
        format!("{:05}-{}-", self.restores, self.cluster)
    }

    /// The start of the names of all bases.
    pub fn base_prefix(self) -> String {
        format!("{self}/base/")
    }

    /// The start of the names of the log.
    pub fn log_prefix(self) -> String {
        format!("{self}/log/")
    }

    /// A string that sorts after the names of the log that end at or before `index`, and before the others.
    pub fn log_after(self, index: u64) -> String {
        format!("{self}/log/{index:020}~")
    }

    /// A string that sorts after all names of this timeline, and before those of its next branch.
    pub fn after_all(self) -> String {
        format!("{self}/~")
    }

    /// The timeline in whose folder an object is.
    pub fn of(name: &str) -> Option<Self> {
        name.split_once('/')?.0.parse().ok()
    }
}

impl fmt::Display for TimelineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:05}", self.branches_prefix(), self.branch)
    }
}

impl FromStr for TimelineId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = fields(text).and_then(|[restores, cluster, branch]| {
            let cluster = ClusterId(u64::from_str_radix(cluster, 16).ok()?);
            Some(Self { restores: restores.parse().ok()?, cluster, branch: branch.parse().ok()? })
        });
        let canonical = parsed.filter(|timeline| timeline.to_string() == text);
        canonical.ok_or_else(|| "expected a timeline such as 00000-5f1c09e2a7b4d386-00000".to_owned())
    }
}

impl ObjectName {
    /// The inverse of `to_string`; `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        let name = match text.split_once('/')? {
            ("restores", name) => Self::Restore(parse_restore(name)?),
            (timeline, rest) => match rest.split_once('/')? {
                ("base", name) => Self::Base(timeline.parse().ok()?, parse_base(name)?),
                ("log", name) => Self::Log(timeline.parse().ok()?, parse_log(name)?),
                _ => return None,
            },
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Base(timeline, BaseName { point: Point { index, revision, time }, cluster_time_s, version }) => {
                let time = time.unix_millis();
                write!(f, "{timeline}/base/{index:020}-r{revision}-t{time}-c{cluster_time_s}-v{version}")
            }
            Self::Log(timeline, LogName { last: Point { index, revision, time }, first, checksum }) => {
                let time = time.unix_millis();
                write!(f, "{timeline}/log/{index:020}-{first:020}-r{revision}-t{time}-x{checksum:08x}")
            }
            Self::Restore(RestoreName { restores, first_revision }) => {
                write!(f, "{}{restores:05}-r{first_revision}", RestoreName::PREFIX)
            }
        }
    }
}

impl RestoreName {
    /// The folder of these objects.
    pub const PREFIX: &str = "restores/";
}

fn parse_base(text: &str) -> Option<BaseName> {
    let [index, revision, time, cluster_time_s, version] = fields(text)?;
    Some(BaseName {
        point: parse_point(index, revision, time)?,
        cluster_time_s: cluster_time_s.strip_prefix('c')?.parse().ok()?,
        version: version.strip_prefix('v')?.parse().ok()?,
    })
}

fn parse_log(text: &str) -> Option<LogName> {
    let [last, first, revision, time, checksum] = fields(text)?;
    let last = parse_point(last, revision, time)?;
    let first = first.parse().ok().filter(|first| *first <= last.index)?;
    Some(LogName { last, first, checksum: u32::from_str_radix(checksum.strip_prefix('x')?, 16).ok()? })
}

fn parse_restore(text: &str) -> Option<RestoreName> {
    let [restores, first_revision] = fields(text)?;
    Some(RestoreName { restores: restores.parse().ok()?, first_revision: parse_revision(first_revision)? })
}

fn parse_point(index: &str, revision: &str, time: &str) -> Option<Point> {
    // Far above any real number, so that the sums of callers cannot overflow.
    let index = index.parse().ok().filter(|index| *index < u64::MAX / 2)?;
    let time = Timestamp::from_unix_millis(time.strip_prefix('t')?.parse().ok()?);
    Some(Point { index, revision: parse_revision(revision)?, time })
}

fn parse_revision(text: &str) -> Option<u64> {
    text.strip_prefix('r')?.parse().ok().filter(|revision| *revision < u64::MAX / 2)
}

fn fields<const N: usize>(text: &str) -> Option<[&str; N]> {
    text.splitn(N + 1, '-').collect::<Vec<_>>().try_into().ok()
}
