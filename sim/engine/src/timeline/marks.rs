//! Descriptions of single events, for the rows of the page and for the explanation in a terminal.

use super::lanes::NodeLane;
use crate::abbreviate::{collapse_runs, shorten};
use crate::fault_model::DATA_DIR;
use crate::text::or_none;
use crate::trace::Recorded;

/// Longer texts of events, operations and responses are shortened.
pub(super) const TEXT_CHARS_MAX: usize = 400;

/// The levels of log lines, by the number that a recording has for them.
const LEVELS: [&str; 3] = ["ERROR", "WARN", "INFO"];

/// A described event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EventMark {
    pub(super) at: u64,
    /// 0 if it concerns no single node.
    pub(super) node: u32,
    /// The filter of the page that hides it.
    pub(super) group: &'static str,
    pub(super) kind: &'static str,
    pub(super) text: String,
    /// 2 is a major event, 1 may be of interest, 0 is normal operation.
    pub(super) weight: u32,
    /// The start time, for an event with a duration.
    pub(super) since: u64,
}

/// The file of a disk event, by the path that the node uses.
fn file(subject: &str) -> &str {
    match subject.strip_prefix(DATA_DIR).unwrap_or(subject).trim_start_matches('/') {
        "" => "the data directory",
        file => file,
    }
}

/// Describes an event; `None` if it is drawn in another way, or not at all.
pub(super) fn mark(event: &Recorded) -> Option<EventMark> {
    let [a, b] = event.numbers;
    let of = file(&event.subject);
    let payload = || String::from_utf8_lossy(&event.payload).into_owned();
    let mut since = event.at;
    let (group, kind, text, weight) = match event.kind {
        "process boot" => ("process", "boot", "process starts".to_owned(), 2),
        "process up" => ("process", "up", "node runs".to_owned(), 2),
        "process exit" => ("process", "over", event.subject.clone(), 2),
        "process kill" => ("process", "kill", "process killed".to_owned(), 2),
        "process unpowered" => ("process", "power loss", "the power fails".to_owned(), 2),
        "process pause" => ("process", "pause", "process paused".to_owned(), 2),
        "process resume" => ("process", "resume", "process resumed".to_owned(), 2),
        "disk sync" => {
            since = b;
            match a {
                1 => ("disk", "sync", format!("sync of {of}"), 0),
                _ => ("disk", "failed sync", format!("sync of {of} FAILED"), 2),
            }
        }
        "disk write" => ("disk", "write", format!("{b} B at {a} of {of}"), 0),
        "disk length" => ("disk", "write", format!("{of} is now {a} B long"), 0),
        "disk create" => ("disk", "create", format!("creates {of}"), 0),
        "disk remove" => ("disk", "remove", format!("removes {of}"), 0),
        "disk rename" => ("disk", "rename", format!("{of} becomes {}", payload()), 0),
        "disk cut" => ("disk", "crash point", format!("crash point: {of}"), 2),
        "disk failure" => ("disk", "failure", format!("an operation on {of} fails, by injection"), 2),
        "disk full" => ("disk", "full", format!("no space for {of}"), 1),
        "disk kill" if a > 0 => ("disk", "undone", format!("{a} unfinished operations are undone"), 1),
        "disk unsynced" => {
            let text = format!("{a} unsynced sectors of {of} are lost and {b} kept");
            ("disk", "lost", text, if a > 0 { 2 } else { 1 })
        }
        "disk power loss" if event.numbers == [0, 0] => ("disk", "lost", "no unsynced data is lost".to_owned(), 0),
        "disk power loss" => {
            ("disk", "lost", format!("in all {a} unsynced sectors and {b} directory entries are lost"), 1)
        }
        "disk wipe" => ("disk", "wipe", "disk wiped".to_owned(), 2),
        "disk stall" => ("disk", "stall", format!("disk stalls for {} ms", a / 1_000_000), 2),
        "disk corruption" => ("disk", "corruption", format!("{} in {of}: {b} B from {a}", payload()), 2),
        "disk lost" => ("disk", "corruption", format!("a block of {of} at {a} was lost or misdirected"), 2),
        "disk evict" => ("disk", "evict", "cache dropped".to_owned(), 0),
        "net connect" => ("net", "connect", format!("connection from n{a}"), 0),
        "net reset" => ("net", "reset", format!("connection {a} is reset"), 1),
        "net bounce" => ("net", "reset", format!("connection {a}: its other end is gone"), 1),
        "net forget" => ("net", "forgotten", format!("{b} connections with n{a} are dropped by a firewall"), 1),
        "net detain" => ("net", "held", format!("{b} connections to n{a} are held back"), 1),
        "net detain responses" => ("net", "held", format!("the responses on {b} connections are held back"), 1),
        "net strand" => {
            ("net", "stranded", format!("connection {a} is broken for this node; its bytes are still in flight"), 1)
        }
        "net late" => ("net", "late", format!("{b} B of connection {a} arrive late"), 1),
        "net refuse" => {
            ("net", "connects", format!("connecting to n{a} {}", if b == 1 { "hangs" } else { "works again" }), 1)
        }
        "net link" => {
            ("net", "link", format!("link to n{a} {}", ["opens", "is blocked", "is held back"][b.min(2) as usize]), 1)
        }
        "raft apply" => ("raft", "apply", format!("applies entry {a}.{b}: {}", event.subject), 0),
        "log" => {
            let kind = LEVELS[a.min(2) as usize];
            ("log", kind, format!("{kind} {}", event.subject), if a < 2 || b == 1 { 2 } else { 1 })
        }
        "fault heal" => ("fault", "heal", "everything heals".to_owned(), 2),
        "corruption" => ("fault", "corruption", format!("corruption: {}", event.subject), 1),
        _ => return None,
    };
    let text = shorten(&collapse_runs(&text), TEXT_CHARS_MAX);
    Some(EventMark { at: event.at, node: event.node, group, kind, text, weight, since })
}

/// Changes of a node's role, log and snapshot.
pub(super) fn progress_marks(lanes: &[NodeLane]) -> impl Iterator<Item = EventMark> {
    (1..).zip(lanes).flat_map(|(number, lane): (u32, &NodeLane)| {
        let pairs = lane.progress.windows(2).flat_map(move |pair| {
            let before = &pair[0];
            let now = &pair[1];
            let row = |kind, text: String, weight| {
                let at = now.at;
                let since = now.at;
                EventMark { at, node: number, group: "raft", kind, text, weight, since }
            };
            let mut rows = Vec::new();
            if now.role.is_empty() {
                return rows;
            }
            if (&before.role, before.term) != (&now.role, now.term) {
                let weight = if now.role == "leader" || before.role == "leader" { 2 } else { 1 };
                rows.push(row("role", format!("{} of term {}", now.role, now.term), weight));
            }
            let [.., last, snapshot, purged] = now.indexes;
            let [.., last_before, snapshot_before, purged_before] = before.indexes;
            if !before.role.is_empty() && last < last_before {
                rows.push(row(
                    "log truncated",
                    format!("log ends at {}, no longer at {}", or_none(last), or_none(last_before)),
                    2,
                ));
            }
            if snapshot > snapshot_before {
                rows.push(row("snapshot", format!("snapshot up to entry {}", snapshot.unwrap_or(0)), 1));
            }
            if purged > purged_before {
                rows.push(row("purge", format!("log is purged up to entry {}", purged.unwrap_or(0)), 1));
            }
            rows
        });
        pairs.collect::<Vec<_>>()
    })
}
