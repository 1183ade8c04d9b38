//! Verifies the log on the disk itself, and reports corrupt segments for [repair](super::repair).

use std::io;
use std::path::Path;

use futures_channel::oneshot;
use quorate_core::disk::{Disk, File, OpenMode};
use quorate_core::log::LogCorruption;
use quorate_core::log::format::segment_name;
use quorate_core::log::purge::Purgeable;
use quorate_core::log::recovery::CorruptionKind;
use quorate_core::log::scrub::{LogScrub, ScrubRead};

use super::LogStore;
use super::reader::lacks_descriptors;
use super::repair::CorruptionReport;
use crate::disk::reread::read_checked;
use crate::platform::DynDisk;
use crate::sync::lock;
use crate::tuning::storage::SCRUB;

/// The result of one step of a scrub.
pub(crate) enum LogScrubStep {
    /// This many bytes are intact.
    Verified(u64),
    End,
    /// The finding is reported for repair, and ends the scrub.
    Corrupt,
}

impl LogStore {
    /// Begins a scrub of what is durable now; `None` in memory mode.
    pub(crate) fn begin_scrub(&self) -> Option<LogScrub> {
        lock(&self.shared.state).repair.extent.map(LogScrub::new)
    }

    /// Verifies the next part.
    ///
    /// # Errors
    /// The process has too many open files, or the log is closed.
    pub(crate) async fn scrub_step(&self, scrub: &mut LogScrub) -> io::Result<LogScrubStep> {
        let read = scrub.next_read(SCRUB.step_bytes.get());
        let Some((read, (jobs, dir))) = read.zip(self.shared.on_disk.clone()) else { return Ok(LogScrubStep::End) };
        let before = *scrub;
        match jobs.run(move |disk| verify(disk, &dir, before, read)).await.map_err(io::Error::other)?? {
            Ok(after) => {
                *scrub = after;
                Ok(LogScrubStep::Verified(read.len))
            }
            Err(found) => {
                let (sender, taken) = oneshot::channel();
                lock(&self.shared.state).repair.reported = Some(CorruptionReport { found, _taken: sender });
                self.shared.wake();
                // The pass must not end before its finding is visible.
                let _ = taken.await;
                Ok(LogScrubStep::Corrupt)
            }
        }
    }

    /// Whether a start could replay the log from its first entry. Reads the whole log if nothing is purged.
    pub(crate) async fn is_whole(&self) -> bool {
        let Some(mut scrub) = self.begin_scrub() else { return false };
        while self.first_kept() == 0 && !self.is_corrupt() {
            match self.scrub_step(&mut scrub).await {
                Ok(LogScrubStep::Verified(_)) => {}
                Ok(LogScrubStep::End) => return true,
                Ok(LogScrubStep::Corrupt) | Err(_) => return false,
            }
        }
        false
    }

    /// Whether a corrupt segment has yet to be deleted.
    pub(crate) fn is_corrupt(&self) -> bool {
        lock(&self.shared.state).repair.pending.is_some()
    }

    /// How many corrupt segments were deleted.
    pub(crate) fn repairs(&self) -> u64 {
        lock(&self.shared.state).repair.repaired
    }

    /// The entries that keep a corrupt segment. Followers may still get the cached ones, but reading another could stop
    /// this node.
    pub(crate) fn purgeable_for_repair(&self) -> Purgeable {
        let state = lock(&self.shared.state);
        let may = state.repair.pending.and_then(|pending| pending.purge_up_to);
        let last_evicted = state.evicted().checked_sub(1).map(|at| state.slots[at].id.index);
        Purgeable { must: may.min(last_evicted), may }
    }
}

fn verify(disk: &DynDisk, dir: &Path, scrub: LogScrub, read: ScrubRead) -> io::Result<Result<LogScrub, LogCorruption>> {
    let ScrubRead { segment, offset, len } = read;
    let file = match disk.open(&dir.join(segment_name(segment)), OpenMode::Read) {
        Ok(file) => file,
        Err(error) if lacks_descriptors(&error) => return Err(error),
        Err(_) => return Ok(Err(LogCorruption { segment, offset, kind: CorruptionKind::MissingSegment })),
    };
    let mut bytes = vec![0; len as usize];
    file.drop_cached(offset, len);
    let verified = read_checked(&file, offset, &mut bytes, |bytes| scrub.verify(read, bytes).map_err(io::Error::other));
    // A sector that the disk cannot read is as bad as a wrong one.
    let unreadable = LogCorruption { segment, offset, kind: CorruptionKind::BadBatch };
    Ok(verified.map_err(|error| error.downcast().unwrap_or(unreadable)))
}
