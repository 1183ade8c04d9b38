//! Computes the difference between the earlier and the current keys, by merging both in key order.

use std::cmp::Ordering;

use bytes::Bytes;

use super::change::{Action, Change, SkipReason};
use super::cursor::{KeyCursor, KeySource};
use super::leases::LeaseCache;
use super::report::RevertReport;
use super::spool::ChangeSpool;
use crate::cli::common::{ClusterClient, CmdResult, ProgressLine, pluralize};

/// What to compare, and what to keep of the result.
pub(super) struct DiffOptions {
    pub(super) prefix: Bytes,
    pub(super) only_deleted: bool,
    pub(super) override_leases: bool,
    pub(super) is_dry_run: bool,
    /// How many keys of each kind the report names.
    pub(super) listed_max: usize,
}

/// A complete difference. Writing it needs no history, so a compaction after this point does no harm.
pub(super) struct Difference {
    pub(super) report: RevertReport,
    /// Empty in a dry run.
    pub(super) changes: ChangeSpool,
}

impl Difference {
    /// Fails with the exit code `COMPACTED` if the history of `earlier` is compacted, before or during the comparison.
    pub(super) async fn compute(cluster: &ClusterClient, earlier: KeySource, options: &DiffOptions) -> CmdResult<Self> {
        let mut earlier = KeyCursor::open(earlier, &options.prefix).await?;
        let mut current = KeyCursor::open(KeySource::Current(cluster.clone()), &options.prefix).await?;
        let mut report = RevertReport::new(earlier.revision(), current.revision(), options.listed_max);
        let mut changes = ChangeSpool::new(std::env::temp_dir());
        let mut leases = LeaseCache::new(cluster.clone());
        let mut progress = ProgressLine::new();
        let mut compared = 0;
        loop {
            let order = match (earlier.peek().await?, current.peek().await?) {
                (None, None) => return Ok(Self { report, changes }),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(earlier), Some(current)) => earlier.cmp(current),
            };
            let earlier_kv = if order.is_le() { earlier.take() } else { None };
            let current_kv = if order.is_ge() { current.take() } else { None };
            compared += 1;
            progress.show(|| format!("compared {}", pluralize(compared, "key")));

            let current_lease = current_kv.as_ref().map_or(0, |current| current.lease);
            let Some(change) = Change::between(earlier_kv, current_kv) else { continue };
            if options.only_deleted && change.action() != Action::Create {
                continue;
            }
            if leases.has_ended(change.lease).await? {
                report.add_skipped(&change, SkipReason::LeaseEnded);
                continue;
            }
            let may_be_held = current_lease != 0 && current_lease != change.lease;
            if (may_be_held || change.revives_lock()) && !options.override_leases {
                report.add_skipped(&change, SkipReason::Leased);
                continue;
            }
            report.add_planned(&change);
            if !options.is_dry_run {
                changes.push(&change)?;
            }
        }
    }
}
