//! Crash points: named positions between a disk's operations at which a process is killed or the power fails.
//!
//! The code under test does not name them: they follow from which files are written in which order. A crash is at a
//! point if the preceding operation of its step, and the operation that it prevents, match the point.

use std::path::Path;

use quorate_core::{admission, bootstrap, cluster_secret, identity, log};
use serde::{Deserialize, Serialize};

/// The kind of a disk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OperationKind {
    /// Creates a file.
    Create,
    /// Writes to a file.
    Write,
    /// Shortens, extends or preallocates a file.
    SetLen,
    /// Makes a file durable.
    Sync,
    /// Renames a file over another.
    Rename,
    /// Removes a file.
    Remove,
    /// Makes a directory's entries durable.
    SyncDir,
}

/// A file's purpose, by its name. A new file that will replace another has that file's class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FileClass {
    /// A segment of the log.
    Segment,
    /// The file with the identity of the node.
    Identity,
    /// The bootstrap record, or the admission.
    Bootstrap,
    /// The file that names the current store file.
    Current,
    /// A store's index, or one of its value files. Those of a later generation than the current one are being received
    /// or rewritten.
    Store,
    /// Not a file: the second copy of a store's header, which matters only for crash points.
    SecondHeader,
    /// The marker that a store was found corrupt.
    Marker,
    /// The reserved space.
    Reserve,
    /// Anything else, also directories.
    Other,
}

impl FileClass {
    /// The class of a path.
    pub fn of(path: &Path) -> Self {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let name = name.strip_suffix(".new").unwrap_or(name);
        match name {
            "CURRENT" => Self::Current,
            "reserve" => Self::Reserve,
            identity::FILE_NAME => Self::Identity,
            bootstrap::FILE_NAME | bootstrap::PROMISE_FILE_NAME | admission::FILE_NAME => Self::Bootstrap,
            cluster_secret::FILE_NAME => Self::Bootstrap,
            _ if log::format::parse_segment_name(name).is_some() => Self::Segment,
            _ if log::format::parse_spare_name(name).is_some() => Self::Segment,
            _ if name.starts_with("store-") || name.starts_with("values-") => Self::Store,
            _ if name.starts_with("damaged-") => Self::Marker,
            _ => Self::Other,
        }
    }

    /// The class that a write at this offset counts as.
    pub(super) fn at(self, offset: u64) -> Self {
        if self == Self::Store && offset == SECOND_HEADER_AT { Self::SecondHeader } else { self }
    }
}

/// The offset of the second copy of a store's header, in bytes.
const SECOND_HEADER_AT: u64 = 8192;

/// An operation, as crash points see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskOperation {
    /// The kind of the operation.
    pub act: OperationKind,
    /// The class of its file.
    pub class: FileClass,
}

/// A named position between disk operations at which a crash can be injected.
#[derive(Debug, PartialEq, Eq)]
pub struct CrashPoint {
    /// The name that plans use.
    pub name: &'static str,
    /// The operation before it in the same step; `None` if it may be any, or none.
    after: Option<(OperationKind, FileClass)>,
    /// The operation that is prevented; `None` if it may be any, or none: the crash then happens when the preceding
    /// operation has taken effect and the process does not know it yet.
    before: Option<(OperationKind, FileClass)>,
}

const fn before(name: &'static str, act: OperationKind, class: FileClass) -> CrashPoint {
    CrashPoint { name, after: None, before: Some((act, class)) }
}

const fn after(name: &'static str, act: OperationKind, class: FileClass) -> CrashPoint {
    CrashPoint { name, after: Some((act, class)), before: None }
}

const fn between(
    name: &'static str,
    after: (OperationKind, FileClass),
    before: (OperationKind, FileClass),
) -> CrashPoint {
    CrashPoint { name, after: Some(after), before: Some(before) }
}

use FileClass::{Bootstrap, Current, Identity, Other, Reserve, SecondHeader, Segment, Store};
use OperationKind::{Create, Remove, Rename, SetLen, Sync, SyncDir, Write};

/// All crash points. One crash may match several.
pub const CRASH_POINTS: [CrashPoint; 36] = [
    before("before log create", Create, Segment),
    between("after log create, before its allocation", (Create, Segment), (SetLen, Segment)),
    between("after log allocation, before its header", (SetLen, Segment), (Write, Segment)),
    before("before log write", Write, Segment),
    before("before log sync", Sync, Segment),
    after("after log sync", Sync, Segment),
    between("after log create, before directory sync", (Sync, Segment), (SyncDir, Other)),
    between("after log create, before its base", (SyncDir, Other), (Write, Segment)),
    between("between batch and seal", (Sync, Segment), (Write, Segment)),
    between("before log trim or clear", (Sync, Segment), (SetLen, Segment)),
    before("before log retires or reuses a segment", Rename, Segment),
    between("after log reuse, before directory sync", (Rename, Segment), (SyncDir, Other)),
    before("before log delete", Remove, Segment),
    after("after log delete", Remove, Segment),
    before("before identity write", Write, Identity),
    before("before identity sync", Sync, Identity),
    before("before identity rename", Rename, Identity),
    between("after identity rename, before directory sync", (Rename, Identity), (SyncDir, Other)),
    before("before bootstrap record write", Write, Bootstrap),
    before("before bootstrap record sync", Sync, Bootstrap),
    before("before bootstrap record rename", Rename, Bootstrap),
    between("after bootstrap record rename, before directory sync", (Rename, Bootstrap), (SyncDir, Other)),
    before("before reserve allocation", SetLen, Reserve),
    before("before store create", Create, Store),
    before("before store write", Write, Store),
    before("before store sync", Sync, Store),
    between("between two store syncs", (Sync, Store), (Write, Store)),
    between("between the copies of a store's header", (Sync, Store), (Write, SecondHeader)),
    after("after store sync", Sync, Store),
    between("after store sync, before directory sync", (Sync, Store), (SyncDir, Other)),
    before("before CURRENT write", Write, Current),
    before("before CURRENT sync", Sync, Current),
    before("before CURRENT rename", Rename, Current),
    between("after CURRENT rename, before directory sync", (Rename, Current), (SyncDir, Other)),
    before("before store delete", Remove, Store),
    after("after store delete", Remove, Store),
];

impl CrashPoint {
    /// Whether a disk reaches the point only at startup and in the rare installation of a snapshot.
    pub fn is_of_an_install(&self) -> bool {
        let of = |wanted: Option<(OperationKind, FileClass)>| {
            matches!(wanted, Some((_, Current) | (Remove | Create, Store)))
        };
        of(self.after) || of(self.before)
    }

    /// Whether every start reaches the point, too: a start writes the file that names the current store again.
    pub fn is_of_every_start(&self) -> bool {
        let of = |wanted: Option<(OperationKind, FileClass)>| matches!(wanted, Some((_, Current)));
        of(self.after) || of(self.before)
    }

    /// Whether the received or rebuilt store is already the current one at this point.
    pub fn is_at_the_end_of_an_install(&self) -> bool {
        let of =
            |wanted: Option<(OperationKind, FileClass)>| matches!(wanted, Some((Rename, Current) | (Remove, Store)));
        of(self.after) || matches!(self.before, Some((Remove, Store)))
    }

    /// Whether a crash between these two operations of a step is at this point.
    pub(super) fn matches(&self, previous: Option<DiskOperation>, next: Option<DiskOperation>) -> bool {
        let fits = |wanted: Option<(OperationKind, FileClass)>, found: Option<DiskOperation>| {
            wanted.is_none_or(|(act, class)| found == Some(DiskOperation { act, class }))
        };
        fits(self.after, previous) && fits(self.before, next)
    }

    /// Whether the crash follows the journaled operation, rather than preceding it.
    pub(super) fn is_after(&self) -> bool {
        self.before.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_name_determines_class() {
        for (path, class) in [
            ("/data/log-0000000000000001.seg", Segment),
            ("/data/log-0000000000000001.spare", Segment),
            ("/data/store/CURRENT.new", Current),
            ("/data/store/CURRENT", Current),
            ("/data/store/store-3.db", Store),
            ("/data/store/damaged-3", FileClass::Marker),
            ("/data/store/damaged-3.new", FileClass::Marker),
            ("/data/identity.new", Identity),
            ("/data/bootstrap", Bootstrap),
            ("/data/reserve", Reserve),
            ("/data", Other),
            ("/", Other),
        ] {
            assert_eq!(FileClass::of(Path::new(path)), class, "{path}");
        }
    }

    #[test]
    fn crash_point_names_are_unique() {
        let names: std::collections::BTreeSet<_> = CRASH_POINTS.iter().map(|point| point.name).collect();
        assert_eq!(names.len(), CRASH_POINTS.len());
        assert!(CRASH_POINTS.iter().all(|point| point.after.is_some() || point.before.is_some()));
    }
}
