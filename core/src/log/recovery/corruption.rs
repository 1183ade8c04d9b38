//! Why recovery refuses a log.

use crate::format_version::newer_format;
use crate::log::format::{FORMAT_VERSION, segment_name};
use crate::types::LogId;

/// Durable data is missing or changed. The node must not serve or vote with it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} at offset {offset}: {kind}{}",
    segment_name(*segment),
    kind.case().map(|case| format!(" (recovery case {case})")).unwrap_or_default()
)]
pub struct LogCorruption {
    /// The segment, as in the file's name.
    pub segment: u64,
    /// Where in the file, in bytes.
    pub offset: u64,
    /// What is wrong there.
    pub kind: CorruptionKind,
}

/// What is wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CorruptionKind {
    /// No segment has a valid base, yet this node has been in use. The error names the place where one must have been durable.
    #[error("no segment has a valid base batch, but this data directory has been in use")]
    NoBase,
    /// A segment that the newest base needs is missing.
    #[error("this segment is missing, and the log needs it")]
    MissingSegment,
    /// A batch is unreadable though it was durable.
    #[error("a batch that had been synced is unreadable")]
    BadBatch,
    /// A segment's first block is unreadable though the segment was in use.
    #[error("the segment header is unreadable")]
    BadHeader,
    /// The file is of a format this program does not know.
    #[error("{}", newer_format(.0, FORMAT_VERSION))]
    UnknownVersion(u32),
    /// The segment belongs to another log.
    #[error("this segment belongs to another node or another log")]
    OtherLog,
    /// A batch passes its checksum but holds no records this program knows, or is of a format that it does not know.
    #[error("{0}")]
    Unreadable(String),
    /// A base contradicts the batches before it.
    #[error("the base batch disagrees with the batches before it")]
    BaseDisagrees,
    /// The file is longer than any segment.
    #[error("the file has {0} bytes, more than any segment of a log")]
    TooLong(u64),
    /// No log can count this far, however long it runs: something else wrote this.
    #[error("a counter of the log is beyond what a log can reach")]
    CounterTooHigh,
    /// An entry does not follow the one before it.
    #[error("entry {0} does not follow the entry before it")]
    EntryGap(LogId),
    /// The log was purged beyond what the store has applied.
    #[error(
        "the log was purged up to {purged}, but the store has applied {}: the store is older than the log",
        applied.map_or_else(|| "nothing".to_owned(), |last| format!("only up to {last}"))
    )]
    StoreBehindPurge {
        /// Last purged entry.
        purged: LogId,
        /// What the store has.
        applied: Option<LogId>,
    },
}

impl CorruptionKind {
    /// Whether nothing is damaged: a newer program has written it.
    pub fn is_newer(&self) -> bool {
        matches!(self, Self::UnknownVersion(_) | Self::Unreadable(_))
    }

    /// The letter of the [cases](super) that end in this damage. The other kinds are damage wherever they are found.
    fn case(&self) -> Option<char> {
        match self {
            Self::BadBatch => Some('F'),
            Self::NoBase => Some('H'),
            Self::MissingSegment => Some('I'),
            Self::StoreBehindPurge { .. } => Some('K'),
            _ => None,
        }
    }
}

pub(super) fn corruption(segment: u64, offset: u64, kind: CorruptionKind) -> LogCorruption {
    LogCorruption { segment, offset, kind }
}
