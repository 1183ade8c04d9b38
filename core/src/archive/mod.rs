//! Continuous backup: the format of an archive, and the choice of what to upload, to restore and to delete.
//!
//! An archive holds *bases*, which are ordinary [backups](crate::snapshot), and the committed log. `apply` is
//! deterministic, so a base and the entries after it yield every later state, and the [`Digest`](crate::Digest) proves
//! it.
//!
//! ```text
//! <restores>-<cluster id>-<branch>/base/<index>-r<revision>-t<time>-c<cluster time>-v<machine version>
//! <restores>-<cluster id>-<branch>/log/<last index>-<first index>-r<revision>-t<time>-x<checksum of the last entry>
//! restores/<restores>-r<first revision>
//! ```
//!
//! The first component is a [timeline](TimelineId): one history of one cluster. No object is ever changed, and there is
//! no manifest, so every decision is a function of the listing. Two leaders may upload overlapping parts of the log.
//! That needs no lock, because committed entries are equal.
//!
//! | module | contents |
//! |---|---|
//! | `name` | the names of objects |
//! | `object` | the content of an object: a header and compressed blocks |
//! | `mark` | the times, revisions and digests that a node records for its log |
//! | `head` | the end of a timeline: where the log continues, when a base is due, and what has expired |
//! | `catalog` | the listing of an archive, and the choice of a timeline |
//! | `timeline` | the points that a timeline can restore, and the objects for each |
//! | `time_search` | the state at a time, by the marks |

mod catalog;
mod head;
mod mark;
mod name;
mod object;
mod point;
#[cfg(test)]
mod tests;
mod time_search;
mod timeline;
mod timestamp;

pub use self::catalog::Catalog;
pub use self::head::{Head, NodeTime};
pub use self::mark::{Mark, MarkRecorder, Observation};
pub use self::name::{BaseName, LogName, ObjectName, RestoreName, Stored, TimelineId};
pub use self::object::{
    FORMAT_VERSION, Header, ObjectDecoder, ObjectEncoder, ObjectError, ObjectPart, decode_entries, encode_entry,
};
pub use self::point::{Point, Target};
pub use self::time_search::TimeSearch;
pub use self::timeline::{Gap, Plan, PlanError, Timeline, Window};
pub use self::timestamp::Timestamp;
