//! When a rewrite is worth its cost, and which value files it empties.
//!
//! A value file without live bytes is removed by the commit that finds it so. All other space comes back by a rewrite, which copies the index and
//! the live tails of its *victims*: the files that are at least half garbage. It starts when it would free half as much as is in use. So it writes
//! a bounded multiple of what it frees, and the value files stay below about 2.5 times their live bytes. On a volume with less free space than
//! is in use it starts earlier, while there is still room for it.

use std::collections::BTreeSet;

use quorate_core::store_index::FileId;

use super::index::{IndexView, UsedFile};
use super::thresholds::Thresholds;

/// An index under random updates is up to so many times longer than its rows: pages are half full, and a commit copies each one that it changes.
const INDEX_BLOAT_MAX: u64 = 4;
/// Each start of a node leaves a short value file. With so many of them they are merged.
const SHORT_FILES_MAX: usize = 64;
/// A defragmentation leaves a file alone if less than one part in so many is garbage.
const GARBAGE_PART: u64 = 16;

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
    let part = if mode == GcMode::Thorough { GARBAGE_PART } else { 2 };
    is_short(used, thresholds) || used.garbage_bytes() * part >= used.file.len()
}

/// Whether a rewrite should start. `may_convert` says whether all members can read format 2.
pub(super) fn is_due(view: &IndexView, thresholds: &Thresholds, may_convert: bool) -> bool {
    let Some(summary) = &view.summary else { return may_convert };
    if view.is_fresh {
        return false;
    }
    let victims = view.files().filter(|used| is_victim(used, thresholds, GcMode::Economical));
    let garbage = victims.map(UsedFile::garbage_bytes).sum::<u64>()
        + view.index_file_bytes.saturating_sub(INDEX_BLOAT_MAX * summary.index_bytes);
    let in_use = summary.index_bytes + view.files().map(|used| used.file.len() - used.garbage_bytes()).sum::<u64>();
    garbage >= thresholds.garbage_bytes_min.max(in_use.min(view.free_bytes) / 2)
        || view.files().filter(|used| is_short(used, thresholds)).count() >= SHORT_FILES_MAX
}

/// What a rewrite will do.
#[derive(Debug)]
pub(super) struct GcPlan {
    pub(super) mode: GcMode,
    /// The tails in these files are copied. The new generation shares all other files with the old one.
    pub(super) victims: BTreeSet<FileId>,
    /// Whether there is room for all that this effort selects. If not, the emptiest files go first, and make room for another rewrite.
    pub(super) is_complete: bool,
    /// How much it may write.
    pub(super) budget_bytes: u64,
}

impl GcPlan {
    /// `None` if the room is too little to gain anything.
    pub(super) fn new(view: &IndexView, thresholds: &Thresholds, mode: GcMode, budget_bytes: u64) -> Option<Self> {
        let index_bytes = view.summary.as_ref().map_or(0, |summary| summary.index_bytes);
        // Commits go on meanwhile, and get the other half.
        let mut left = budget_bytes.checked_sub(2 * index_bytes)? / 2;
        let mut victims: Vec<_> = view.files().filter(|used| is_victim(used, thresholds, mode)).collect();
        victims.sort_by_key(|used| used.live_bytes.saturating_mul(1_000) / used.file.len().max(1));
        let selected = victims.len();
        victims.retain(|used| left.checked_sub(used.live_bytes).inspect(|rest| left = *rest).is_some());
        let is_complete = victims.len() == selected;
        let gains = victims.iter().any(|used| !is_short(used, thresholds));
        let victims = victims.into_iter().map(|used| used.file.id()).collect();
        (is_complete || gains).then_some(Self { mode, victims, is_complete, budget_bytes })
    }
}

/// The size that is assumed for the rows that a commit replaces. Only the commit finds out their true size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowSizeEstimate {
    Mean,
    WorstCase,
}

/// Whether so many changed rows may be what keeps a noticeable amount of space in use. They free it only when they are committed.
pub(super) fn may_free_much(view: &IndexView, thresholds: &Thresholds, rows: u64, estimate: RowSizeEstimate) -> bool {
    let Some(summary) = &view.summary else { return false };
    let bytes = summary.live_bytes();
    let row_bytes = if estimate == RowSizeEstimate::Mean { bytes / summary.counts.rows().max(1) } else { bytes };
    rows.saturating_mul(row_bytes).min(bytes) >= thresholds.garbage_bytes_min / 4
}
