//! Checks that the mark follows the log: a lost end of the log is detected only up to the mark. The check reads the
//! simulated medium.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate_check::history::Violation;
use quorate_core::log::format::{BatchKind, parse_segment_name};
use quorate_core::log::recovery::scan_segment;

use super::SimCluster;
use crate::fault_model::durable_mark;
use crate::platform::{Drive, FileClass, SimRuntime, global_now};
use crate::property::MARK_FOLLOWS_LOG;

/// The node's second, and time for two updates on a disk that is slow for the whole run.
const FOLLOWS_WITHIN_NS: u64 = 5_000_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A batch that was durable on a machine.
pub(crate) struct LogEnd {
    index: usize,
    uuid: u128,
    sequence: u64,
}

impl LogEnd {
    /// The last batch of the newest segment that is not a seal.
    fn read(index: usize, drive: &Drive) -> Option<Self> {
        let files = drive.durable_of(FileClass::Segment).into_iter();
        let segments =
            files.filter_map(|(path, bytes)| Some((parse_segment_name(path.file_name()?.to_str()?)?, bytes)));
        let (number, bytes) = segments.max_by_key(|(number, _)| *number)?;
        let facts = scan_segment(number, &bytes.into(), None);
        let last = facts.batches.iter().rfind(|batch| batch.header.kind != BatchKind::Seal)?;
        Some(Self { index, uuid: facts.header.as_ref().ok()?.uuid, sequence: last.header.sequence })
    }
}

impl SimCluster {
    /// Where the durable logs end now.
    pub(crate) fn log_ends(&self) -> Vec<LogEnd> {
        self.drives().iter().enumerate().filter_map(|(index, drive)| LogEnd::read(index, drive)).collect()
    }

    /// Checks that the marks reach these earlier ends. Call it once the cluster has recovered from all faults.
    pub(crate) async fn check_log_marks(&self, ends: &[LogEnd]) {
        let due_ns = global_now() + FOLLOWS_WITHIN_NS;
        for end in ends {
            while self.is_mark_below(end) {
                if global_now() >= due_ns {
                    let node = self.members[end.index].machine.node();
                    let what = format!("the mark of n{node} has not reached batch {} of its log", end.sequence);
                    return self.monitor.report(Violation::new(MARK_FOLLOWS_LOG, what, []));
                }
                SimRuntime::sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Whether a node runs with the same, intact log, and has not marked that end yet.
    fn is_mark_below(&self, end: &LogEnd) -> bool {
        let member = &self.members[end.index];
        let is_running = member.live().is_some() && self.is_running(end.index, member.boots);
        if !is_running || self.fault_model.has_corrupt_log(member.machine.node()) {
            return false;
        }
        durable_mark(member.machine.drive()).is_none_or(|mark| mark.uuid == end.uuid && mark.sequence < end.sequence)
    }
}
