//! Restores the archive of a run on a new machine, and compares each state with the reference model.

use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::coverage::Coverage;
use model::rules::difference_from;
use openraft_rt::AsyncRuntime;
use quorate::archive::{Archive, ArchiveError, PlanError, Point, Target, Timestamp, VerifyScope, Window};
use quorate::inside::runtime::SIMULATED_EPOCH_MS;
use quorate::inside::{DynDisk, Platform};
use quorate_check::history::Violation;
use quorate_core::{Context, LogId, StateMachine, StateRef};
use quorate_kv::auth::Caller;
use quorate_kv::{Kv, KvCommand};
use quorate_sim::SplitMix;
use quorate_sim::platform::{Machine, SimRuntime, World, global_now};

use super::{ArchivedRun, RESTORED_REVISIONS, RESTORED_TIMES, SECOND_RESTORES};
use crate::workload::client::backup::contents;
use crate::workload::restore::{Recorder, boot, config};

const RESTORES: &str = "an archive restores every point that it lists";
const EQUALS_MODEL: &str = "a restored state is the one that the cluster had at the target";
const NEVER_REPEATS: &str = "revisions and fencing tokens do not repeat after restores";

/// The name of the machine that restores.
const NAME: &str = "replayed";
/// A restore to a time promises the writes until a second before it. A node may learn of a write this much later.
const LAG_NS_MAX: u64 = 4_000_000_000;
const SECOND_RESTORE_PER_MILLE: u32 = 200;
const VERIFY_PER_MILLE: u32 = 300;

type Rows = BTreeMap<Bytes, Bytes>;

/// The time of an exact wall clock.
pub(super) fn wall_time(global_ns: u64) -> Timestamp {
    Timestamp::from_unix_millis(SIMULATED_EPOCH_MS + global_ns / 1_000_000)
}

impl ArchivedRun<'_> {
    pub(super) async fn check_restores(&self, world: &World, coverage: &mut Coverage) -> Result<(), Violation> {
        let machine = world.machine(NAME);
        let checked = self.check_restores_on(&machine, coverage).await;
        machine.kill();
        // Lets the tasks of the process end.
        SimRuntime::sleep(Duration::from_millis(2)).await;
        checked
    }

    async fn check_restores_on(&self, machine: &Machine, coverage: &mut Coverage) -> Result<(), Violation> {
        let rng = &mut SplitMix::labelled(self.plan.seed, "archive restores");
        let timelines = self.on(machine, async |archive| archive.list().await).await;
        let timelines = timelines.map_err(|error| failed(Target::Newest, &error))?;
        let own = timelines.iter().find(|timeline| timeline.id == self.archived.timeline);
        let Some(own) = own.filter(|own| !own.windows.is_empty()) else {
            return Err(Violation::new(RESTORES, format!("{} has no base", self.archived.timeline), []));
        };
        for target in [Target::Newest, draw_revision(&own.windows, rng), draw_revision(&own.windows, rng)] {
            self.check_target(machine, target, coverage).await?;
        }
        let Window { start, end } = own.windows[rng.below(own.windows.len() as u64) as usize];
        let time = Timestamp::from_unix_millis(rng.between(start.time.unix_millis(), end.time.unix_millis()));
        self.check_target(machine, Target::Time(time), coverage).await?;
        if rng.chance(VERIFY_PER_MILLE) {
            let verify = async |archive: Archive| archive.verify(any_version(), VerifyScope::All, &scratch()).await;
            match self.on(machine, verify).await {
                Ok(_) if own.gaps.is_empty() => {}
                Err(ArchiveError::Unavailable { error: PlanError::Missing(_), .. }) if !own.gaps.is_empty() => {}
                verified => return Err(Violation::new(RESTORES, format!("its verification yields {verified:?}"), [])),
            }
        }
        if rng.chance(SECOND_RESTORE_PER_MILLE) {
            self.check_two_restores(machine, Target::Revision(own.windows[0].start.revision)).await?;
            coverage.count(SECOND_RESTORES);
        }
        Ok(())
    }

    async fn check_target(&self, machine: &Machine, target: Target, coverage: &mut Coverage) -> Result<(), Violation> {
        let replay = move |archive: Archive| async move {
            let replayed = archive.replay(any_version(), target, &scratch()).await?;
            Ok((replayed.point(), replayed.query(rows_of)?))
        };
        let (point, rows) = match self.on(machine, replay).await {
            Ok(replayed) => replayed,
            Err(ArchiveError::Unavailable { error, .. }) if self.explains(&error) => return Ok(()),
            Err(error) => return Err(failed(target, &error)),
        };
        let violation =
            |why: String| Violation::new(EQUALS_MODEL, format!("{target} yields entry {}: {why}", point.index), []);
        let contents = contents(&rows).map_err(|error| violation(error.to_string()))?;
        let state = &self.model.steps[self.model.at_index(point.index)].state;
        if let Some(difference) = difference_from(state, &contents) {
            return Err(violation(difference));
        }
        if point.revision.cast_signed() != contents.revision {
            return Err(violation(format!("it has revision {}, but is reported as {point}", contents.revision)));
        }
        match target {
            Target::Revision(revision) if revision != point.revision => Err(violation(format!("it has {point}"))),
            Target::Revision(_) => {
                coverage.count(RESTORED_REVISIONS);
                Ok(())
            }
            Target::Time(time) => {
                coverage.count(RESTORED_TIMES);
                self.check_time(time, point).map_err(violation)
            }
            _ if contents.revision < self.revision_at(self.archived.index) => {
                Err(violation(format!("the leader has reported that entry {} is archived", self.archived.index)))
            }
            _ => Ok(()),
        }
    }

    /// Whether the target does not exist, or the archive may be unable to tell.
    fn explains(&self, error: &PlanError) -> bool {
        match error {
            PlanError::SkippedRevision { revision, .. } => {
                self.model.steps.iter().all(|step| self.revision_at(step.index) != revision.cast_signed())
            }
            PlanError::UnknownTime { .. } => true,
            _ => false,
        }
    }

    fn check_time(&self, time: Timestamp, point: Point) -> Result<(), String> {
        if self.plan.has_clocks() {
            return Ok(());
        }
        let time_ns = (time.unix_millis() - SIMULATED_EPOCH_MS) * 1_000_000;
        let revision_by = |time_ns| self.model.steps[self.model.until(time_ns)].state.mvcc.revision.cast_unsigned();
        // Times are truncated to milliseconds.
        let latest = revision_by(time_ns + 1_000_000);
        let earliest = revision_by(time_ns.saturating_sub(LAG_NS_MAX));
        if (earliest..=latest).contains(&point.revision) {
            return Ok(());
        }
        Err(format!("it has {point}, but the cluster then had a revision from {earliest} to {latest}"))
    }

    /// Restores the newest state, and then an earlier one. The first new cluster archives nothing.
    async fn check_two_restores(&self, machine: &Machine, earlier: Target) -> Result<(), Violation> {
        let mut used = (self.revision_at(self.archived.index).cast_unsigned(), 0);
        for target in [Target::Newest, earlier] {
            machine.wipe();
            let restore =
                move |archive: Archive| async move { archive.restore(&config(NAME), any_version(), target).await };
            self.on(machine, restore).await.map_err(|error| failed(target, &error))?;
            // A restore that has returned is durable.
            machine.power_loss();
            let node = boot(machine, NAME, any_version()).await.map_err(|why| Violation::new(RESTORES, why, []))?;
            let view = node.store().view();
            let mut rows = view.query(|state| rows_of(state)).expect("this disk has no faults");
            // The server does this before its first write to a history.
            let context = Context::new(LogId::default()).as_version(node.machine_version());
            let claim = Caller::Node.sign(KvCommand::Init { cluster: node.cluster_id().0 }.encode());
            Kv.apply(&context.after_restores(view.restores()), &claim, &mut rows);
            let first = (quorate_kv::revision(&rows), view.restores());
            if first.0 < used.0 + quorate_kv::SKIPPED_BY_NEW_CLUSTER || first.1 <= used.1 {
                let what = format!("{target} starts at (revision, restores) {first:?}, after {used:?}");
                return Err(Violation::new(NEVER_REPEATS, what, []));
            }
            used = first;
        }
        Ok(())
    }

    fn revision_at(&self, index: u64) -> i64 {
        self.model.steps[self.model.at_index(index)].state.mvcc.revision
    }

    /// Runs an operation in a new process.
    async fn on<T: Send + 'static, F: Future<Output = Result<T, ArchiveError>> + Send + 'static>(
        &self,
        machine: &Machine,
        operation: impl FnOnce(Archive) -> F + Send + 'static,
    ) -> Result<T, ArchiveError> {
        let bucket = Arc::new(self.bucket.clone());
        let timeline = self.archived.timeline;
        machine.kill();
        let process = machine.boot(move |platform| {
            operation(Archive::in_bucket(bucket, DynDisk::new(platform.disk().clone())).timeline(timeline))
        });
        process.await.expect("nothing kills it")
    }
}

/// Draws among the revisions near either end of a window, because a new cluster's revision may jump between them.
fn draw_revision(windows: &[Window], rng: &mut SplitMix) -> Target {
    let Window { start, end } = windows[rng.below(windows.len() as u64) as usize];
    let offset = rng.between(0, (end.revision - start.revision).min(1_000));
    Target::Revision(if rng.chance(500) { start.revision + offset } else { end.revision - offset })
}

fn failed(target: Target, error: &ArchiveError) -> Violation {
    Violation::new(RESTORES, format!("{target}: {error}"), [])
}

fn any_version() -> Recorder {
    Recorder::default()
}

/// A killed process leaves its files, so each gets a directory of its own.
fn scratch() -> PathBuf {
    format!("/replay-{}", global_now()).into()
}

fn rows_of(state: &dyn StateRef) -> Rows {
    let mut rows = Rows::new();
    state.range(Unbounded, Unbounded, &mut |key, value| rows.insert(key.clone(), value.clone()).is_none());
    rows
}
