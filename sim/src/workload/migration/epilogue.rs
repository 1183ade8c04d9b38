//! After a run, a member loses the data of the new cluster. It must not bootstrap another one from the earlier data.

use std::path::Path;

use model::coverage::Coverage;
use quorate::InitialState;
use quorate::inside::{DynDisk, Jobs, Platform, discard_data_on};
use quorate_check::history::Violation;
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::Machine;
use quorate_sim::subject::CheckResult;

use super::backup;
use super::etcd::is_sealed;
use super::history::EarlierHistory;
use super::launcher::MigrationRun;
use super::rules::{BOOTSTRAPS_ONCE, RESTORED_AGAIN, WIPED_AFTER_SEAL};
use super::spec::{MigrationSpec, Variant};
use super::unmonitored::{DATA_DIR, MIGRATION, UnmonitoredCluster, wait_until};

/// Call it when all machines of the run are switched off.
pub(crate) async fn epilogue(run: &MigrationRun, plan: &RunPlan) -> CheckResult {
    let cluster = UnmonitoredCluster::new(run.machines.clone(), plan.setup.segment_kib);
    let intact = run.recovered();
    let mut coverage = Coverage::default();
    let checked = match &intact[..] {
        [restored, others @ ..] if run.spec.has(Variant::Backup) && !others.is_empty() => {
            coverage.count(RESTORED_AGAIN);
            restore_again(&run.spec, &cluster, restored, others).await
        }
        [wiped, ..] if is_sealed(wiped) => {
            coverage.count(WIPED_AFTER_SEAL);
            discard_data(&cluster, wiped).await
        }
        _ => Ok(()),
    };
    cluster.shut_down().await;
    let violation = checked.err().map(|what| Violation::new(BOOTSTRAPS_ONCE, what, []));
    CheckResult { violation, reached: coverage.0, written: Vec::new() }
}

/// The operator restores the backup on one member again, beside the running cluster.
async fn restore_again(
    spec: &MigrationSpec,
    cluster: &UnmonitoredCluster,
    restored: &Machine,
    others: &[Machine],
) -> Result<(), String> {
    for machine in others {
        cluster.boot(machine);
    }
    backup::restore(cluster, restored, &EarlierHistory::of(spec).writes).await;
    cluster.boot(restored);
    if wait_until(|| cluster.error(restored).is_some_and(|error| error.contains("already belongs to cluster"))).await {
        return Ok(());
    }
    Err(format!("n{} was given the backup again, and must be refused, but {}", restored.node(), cluster.describe()))
}

/// The operator deletes Quorate's files, and leaves etcd's.
async fn discard_data(cluster: &UnmonitoredCluster, machine: &Machine) -> Result<(), String> {
    let mut config = cluster.config(machine);
    // Otherwise only the first member would be configured to bootstrap.
    config.initial_state = InitialState::New;
    let process = machine.boot(|platform| async move {
        let disk = DynDisk::new(platform.disk().clone());
        let discarded = Jobs::start(&disk, "operator").run(|disk| discard_data_on(disk, Path::new(DATA_DIR))).await;
        discarded.expect("the worker runs").expect("the disk has no faults");
        match MIGRATION.prepare(&disk, &mut config).await {
            Err(error) if error.to_string().contains("data is missing") => Ok(()),
            Err(error) => Err(format!("fails with another error: {error}")),
            Ok(Some(_)) => Err("migrates them again".to_owned()),
            Ok(None) => Err("bootstraps an empty cluster".to_owned()),
        }
    });
    let prepared = process.await.expect("nothing kills it");
    prepared.map_err(|what| format!("n{} has only etcd's sealed files left, and {what}", machine.node()))
}
