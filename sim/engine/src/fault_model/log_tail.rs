//! The loss of the end of a log, and the mark by which a node must detect it.

use std::path::Path;

use quorate_core::log::format::{BLOCK_BYTES, parse_segment_name};
use quorate_core::log::mark::{self, LogMark, StoredMark};

use super::{DATA_DIR, FaultModel};
use crate::plan::TailLoss;
use crate::platform::{Drive, FileClass};

/// The mark that survives a power loss.
pub(crate) fn durable_mark(drive: &Drive) -> Option<LogMark> {
    let path = Path::new(DATA_DIR).join(mark::FILE_NAME);
    let (_, bytes) = drive.durable_of(FileClass::Other).into_iter().find(|(found, _)| *found == path)?;
    StoredMark::decode(&bytes).ok().map(|stored| stored.mark)
}

impl FaultModel {
    /// Removes the marked batch of a node's log and everything after it, if the rules allow it. The node must be down.
    ///
    /// # Errors
    /// Why nothing was removed.
    pub(crate) fn lose_log_tail(
        &self,
        drives: &[Drive],
        node: u32,
        loss: TailLoss,
        pick: u64,
    ) -> Result<(), &'static str> {
        let drive = &drives[node as usize - 1];
        self.check_corruptible(drives, node)?;
        let mark = durable_mark(drive).ok_or_else(|| self.skip_corruption("the log has no mark"))?;
        let segments: Vec<_> = drive
            .files()
            .into_iter()
            .filter_map(|path| Some((parse_segment_name(path.file_name()?.to_str()?)?, path)))
            .collect();
        let Some((_, marked)) = segments.iter().find(|(number, _)| *number == mark.segment) else {
            return Err(self.skip_corruption("the marked segment is purged"));
        };
        // Half of the losses are the smallest that must be detected.
        let blocks = mark.offset / BLOCK_BYTES;
        let offset = if pick.is_multiple_of(2) { mark.offset } else { (1 + pick / 2 % blocks) * BLOCK_BYTES };
        match loss {
            TailLoss::Cut => drive.lose_from(marked, offset, false),
            TailLoss::Zeroed => drive.lose_from(marked, offset, true),
            TailLoss::Deleted => drive.lose_file(marked),
        }
        for (_, later) in segments.iter().filter(|(number, _)| *number > mark.segment) {
            drive.lose_file(later);
        }
        let mut ledger = self.lock();
        ledger.count("ends of logs lost");
        let injected = ledger.machine(node).log_corruption.get_or_insert_default();
        injected.regions.insert((marked.clone(), offset));
        injected.has_lost_tail = true;
        injected.must_detect = true;
        Ok(())
    }
}
