//! WAL corruption: why recovery rejects a log.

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
    /// The byte offset in the file.
    pub offset: u64,
    /// The kind of corruption.
    pub kind: CorruptionKind,
}

/// The kinds of WAL corruption.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CorruptionKind {
    /// No segment has a valid base, yet this node has been in use. The error points to where a base was durable.
    #[error("no segment has a valid base batch, but this data directory has been in use")]
    NoBase,
    /// A segment that the newest base needs, or that the mark names, is missing.
    #[error("this segment is missing, and the log needs it")]
    MissingSegment,
    /// A batch is missing or unreadable though it was durable.
    #[error("a batch that had been synced is missing or unreadable")]
    BadBatch,
    /// A segment's first block is unreadable though the segment was in use.
    #[error("the segment header is unreadable")]
    BadHeader,
    /// The file has an unknown format version.
    #[error("{}", newer_format(.0, FORMAT_VERSION))]
    UnknownVersion(u32),
    /// The segment belongs to another log.
    #[error("this segment belongs to another node or another log")]
    OtherLog,
    /// A batch has a valid checksum, but unknown records or an unknown format version.
    #[error("{0}")]
    Unreadable(String),
    /// A base contradicts the batches before it.
    #[error("the base batch disagrees with the batches before it")]
    BaseDisagrees,
    /// The file is longer than any segment.
    #[error("the file has {0} bytes, more than any segment of a log")]
    TooLong(u64),
    /// A counter has a value that no log can reach: the file was not written by a log writer.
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
        /// The last entry that the store has applied.
        applied: Option<LogId>,
    },
}

impl CorruptionKind {
    /// Whether the log is intact, but was written by a newer version.
    pub fn is_newer(&self) -> bool {
        matches!(self, Self::UnknownVersion(_) | Self::Unreadable(_))
    }

    /// The letter of the [recovery case](super) that reports this kind, if any.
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
