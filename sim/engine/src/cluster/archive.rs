//! Continuous backup in a run: the subject brings the bucket, and checks its content afterwards.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::{BackupConfig, BackupStatus};
use quorate_check::history::Violation;

use super::SimCluster;
use crate::platform::{SimRuntime, global_now};
use crate::property::ARCHIVE_CATCHES_UP;
use crate::subject::Archived;

/// Enough for the longest backoff, and a base.
const CATCHES_UP_WITHIN_NS: u64 = 90_000_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl SimCluster {
    /// Call it before the first start. Foreign clusters inherit the setting.
    pub(crate) fn set_backup(&mut self, backup: Option<&BackupConfig>) {
        for member in &mut self.members {
            member.config.backup = backup.cloned();
        }
    }

    /// Waits until the archive has all that is applied now. Call it once the cluster and the bucket have recovered.
    /// `None` without a backup, or if the leader has stopped or cannot read its store, which other rules check.
    pub(crate) async fn await_archive(&self) -> Option<Archived> {
        let index = self.monitor.furthest_applied()?;
        let due_ns = global_now() + CATCHES_UP_WITHIN_NS;
        loop {
            let status = self.status_of_archiver()?;
            if let Some(timeline) = status.timeline.filter(|_| status.archived_index >= Some(index)) {
                return Some(Archived { timeline, index, has_installed_snapshot: self.monitor.stats().installed > 0 });
            }
            if global_now() >= due_ns {
                let what = format!("the archive lacks entry {index}; the leader reports {status:?}");
                self.monitor.report(Violation::new(ARCHIVE_CATCHES_UP, what, []));
                return None;
            }
            SimRuntime::sleep(POLL_INTERVAL).await;
        }
    }

    fn status_of_archiver(&self) -> Option<BackupStatus> {
        let mut nodes = self.healthy().filter_map(|member| Some(member.live()?.node));
        let leader = nodes.find(|node| node.leadership().current().is_local)?;
        let status = leader.backup_status()?;
        (leader.store().fault().is_none() && leader.metrics().corrupt_values == 0).then_some(status)
    }
}
