//! Garbage collection policy: when a rewrite is worth its cost, and which value files it empties.
//!
//! A commit removes value files without live bytes. All other space is reclaimed by a rewrite, which copies the index
//! and the live tails of its *victims*: files that are at least half garbage. It starts when it would free half as much
//! as is in use, which bounds write amplification and keeps the value files below about 2.5 times their live bytes. If
//! the volume has less free space than is in use, it starts earlier, while it still fits.
//!
//! A file with [patches](super::patches) is always a victim, and starts a rewrite at once. So does an
//! index in which the scrubber has found a bad block.

use std::collections::BTreeMap;

use quorate_core::probe;
use quorate_core::store_index::FileId;

use super::index::{IndexView, UsedFile};
use super::thresholds::Thresholds;
use crate::tuning::storage::STORE_GC;

/// How much larger than its rows an index gets under random updates: pages are half full and copied on write.
const INDEX_BLOAT_MAX: u64 = 4;

/// How much a rewrite frees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GcMode {
    Economical,
    Thorough,
}

fn is_short(used: &UsedFile, thresholds: &Thresholds) -> bool {
    used.file.len() < thresholds.file_bytes / 4
}

fn is_victim(used: &UsedFile, thresholds: &Thresholds, mode: GcMode) -> bool {
    if used.file.patches.await_rewrite() {
        return true;
    }
    if mode == GcMode::Economical && used.file.patches.has_outlived_rewrite() {
        return false;
    }
    if is_short(used, thresholds) {
        return true;
    }
    let has_garbage = |divisor: u64| used.garbage_bytes() * divisor >= used.file.len();
    match mode {
        GcMode::Economical => has_garbage(2),
        GcMode::Thorough => STORE_GC.garbage_divisor.record(has_garbage(STORE_GC.garbage_divisor.get())),
    }
}

/// Whether a rewrite should start. `may_convert` says whether all members can read format 2.
pub(super) fn is_due(view: &IndexView, thresholds: &Thresholds, may_convert: bool) -> bool {
    let Some(summary) = &view.summary else { return may_convert };
    if view.is_repair_pending() {
        return true;
    }
    if view.is_fresh {
        return false;
    }
    let victims = view.files().filter(|used| is_victim(used, thresholds, GcMode::Economical));
    let garbage = victims.map(UsedFile::garbage_bytes).sum::<u64>()
        + view.index_file_bytes.saturating_sub(INDEX_BLOAT_MAX * summary.index_bytes);
    let in_use = summary.index_bytes + view.files().map(|used| used.file.len() - used.garbage_bytes()).sum::<u64>();
    if garbage >= thresholds.garbage_bytes_min.max(in_use.min(view.free_bytes) / 2) {
        probe!("rewrite: garbage reaches garbage_bytes_min");
        return true;
    }
    probe!("rewrite: garbage is below garbage_bytes_min", (1..thresholds.garbage_bytes_min).contains(&garbage));
    let can_be_merged = |used: &&UsedFile| is_short(used, thresholds) && !used.file.patches.has_outlived_rewrite();
    STORE_GC.short_files_max.is_reached_by(view.files().filter(can_be_merged).count())
}

/// The plan for one rewrite.
#[derive(Debug)]
pub(super) struct GcPlan {
    pub(super) mode: GcMode,
    /// The tails in these files are copied. The new generation shares all other files with the old one. Each has the
    /// number of patches that were added before the rewrite.
    pub(super) victims: BTreeMap<FileId, u64>,
    /// Whether there is space for all victims. If not, the emptiest files go first and free space for another rewrite.
    pub(super) is_complete: bool,
    /// How much the rewrite may write.
    pub(super) budget_bytes: u64,
}

impl GcPlan {
    /// `None` if there is too little space to gain anything.
    pub(super) fn new(view: &IndexView, thresholds: &Thresholds, mode: GcMode, budget_bytes: u64) -> Option<Self> {
        let index_bytes = view.summary.as_ref().map_or(0, |summary| summary.index_bytes);
        // Concurrent commits get the other half.
        let mut left = budget_bytes.checked_sub(2 * index_bytes)? / 2;
        let mut victims: Vec<_> = view.files().filter(|used| is_victim(used, thresholds, mode)).collect();
        victims.sort_by_key(|used| used.live_bytes.saturating_mul(1_000) / used.file.len().max(1));
        let selected = victims.len();
        victims.retain(|used| left.checked_sub(used.live_bytes).inspect(|rest| left = *rest).is_some());
        let is_complete = victims.len() == selected;
        let gains = victims.iter().any(|used| {
            let frees_space = !is_short(used, thresholds) && !used.file.patches.has_outlived_rewrite();
            frees_space || used.file.patches.await_rewrite()
        });
        let victims = victims.into_iter().map(|used| (used.file.id(), used.file.patches.added())).collect();
        (is_complete || gains).then_some(Self { mode, victims, is_complete, budget_bytes })
    }
}

/// The assumed size of the rows that a commit replaces. Only the commit learns their true size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowSizeEstimate {
    Mean,
    WorstCase,
}

/// Whether committing this many changed rows may free a significant amount of space.
pub(super) fn may_free_much(view: &IndexView, thresholds: &Thresholds, rows: u64, estimate: RowSizeEstimate) -> bool {
    let Some(summary) = &view.summary else { return false };
    let bytes = summary.live_bytes();
    let row_bytes = if estimate == RowSizeEstimate::Mean { bytes / summary.counts.rows().max(1) } else { bytes };
    rows.saturating_mul(row_bytes).min(bytes) >= thresholds.garbage_bytes_min / 4
}
