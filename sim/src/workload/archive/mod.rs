//! Continuous backup to a bucket with faults. After the run, the uploads and deletions are checked, and the archive is
//! restored to random points.

mod bucket;
mod objects;
mod restores;

use std::sync::Arc;
use std::time::Duration;

use model::coverage::{Coverage, Goal, PROBE};
use model::timeline::Timeline;
use quorate::BackupConfig;
use quorate_sim::SplitMix;
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::World;
use quorate_sim::subject::{Archived, CheckResult, RunLog};

pub(super) use self::bucket::SimBucket;

const RESTORED_REVISIONS: Goal = ("restores of an archive to a revision", 100);
const RESTORED_TIMES: Goal = ("restores of an archive to a time", 40);
const SECOND_RESTORES: Goal = ("second restores of an archive", 10);
const LEADER_CHANGES: Goal = ("archives that several leaders wrote without a gap", 10);
const OVERLAPS: Goal = ("archives with overlapping objects", 5);
const DELETIONS: Goal = ("expired objects deleted", 30);
const GAPS: Goal = ("archives with a gap", PROBE);

pub(super) const GOALS: &[Goal] =
    &[RESTORED_REVISIONS, RESTORED_TIMES, SECOND_RESTORES, LEADER_CHANGES, OVERLAPS, DELETIONS, GAPS];

/// The archive of a finished run, and what the cluster has done.
struct ArchivedRun<'a> {
    plan: &'a RunPlan,
    log: &'a RunLog,
    model: &'a Timeline,
    bucket: &'a SimBucket,
    archived: Archived,
}

/// A new bucket, and the settings of the nodes that write to it.
pub(super) fn start(plan: &RunPlan) -> (SimBucket, BackupConfig) {
    let bucket = SimBucket::new(plan);
    let mut config = BackupConfig::in_bucket(Arc::new(bucket.clone()));
    config.interval = Duration::from_millis(SplitMix::labelled(plan.seed, "backup interval").skewed(100, 2_000));
    config.retention = retention(plan);
    (bucket, config)
}

pub(super) async fn check(
    plan: &RunPlan,
    world: &World,
    bucket: &SimBucket,
    log: &RunLog,
    model: &Timeline,
) -> CheckResult {
    let Some(archived) = log.cluster.archived else { return CheckResult::default() };
    bucket.settle();
    let run = ArchivedRun { plan, log, model, bucket, archived };
    let mut coverage = Coverage::default();
    let mut checked = run.check_objects(&mut coverage);
    if checked.is_ok() {
        checked = run.check_restores(world, &mut coverage).await;
    }
    CheckResult { violation: checked.err(), reached: coverage.0, ..CheckResult::default() }
}

fn retention(plan: &RunPlan) -> Duration {
    let mut rng = SplitMix::labelled(plan.seed, "backup retention");
    if rng.chance(300) { Duration::ZERO } else { Duration::from_millis(rng.between(200, 4_000)) }
}
