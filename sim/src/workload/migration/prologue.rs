//! Makes the disks with which a run begins. That is a simulation of its own, so the times of the plan count from the
//! first start of the cluster under test.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate_check::history::Violation;
use quorate_core::tuning::TunedThread;
use quorate_sim::SplitMix;
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::{Machine, SimRuntime, Snapshot, World, WorldConfig, run};

use super::backup;
use super::etcd::{CLUSTER_ID, Etcd, is_sealed};
use super::history::{EarlierHistory, EarlierWrite, state_after};
use super::rules::{FORCED_JUMPS, KEEPS_ETCD_USABLE, NEEDS_EQUAL_STATES, NEEDS_ONE_BACKUP, SERVES_EARLIER_DATA};
use super::spec::{MigrationSpec, Variant};
use super::unmonitored::{UnmonitoredCluster, name, post, wait_for, wait_until};

/// The share of the first migrations that serve a read on every node before the operator goes back to etcd.
const SERVED_PER_MILLE: u32 = 600;

/// The disk of each member. Call it outside of a simulation.
///
/// # Errors
/// An earlier attempt to start the cluster has violated a property.
pub(crate) fn disks(plan: &RunPlan) -> Result<Vec<Snapshot>, Violation> {
    let spec = MigrationSpec::of(plan);
    let segment_kib = plan.setup.segment_kib;
    let knobs = plan.knobs.clone();
    // With the seed of the run itself, a node could draw an id there that another one has drawn here.
    let seed = SplitMix::labelled(spec.seed, "random numbers of the prologue").next();
    run(seed, move || async move {
        // The rows of a state depend on the knobs of `apply`.
        let _thread = TunedThread::new(&knobs);
        let world = World::new(WorldConfig { seed: spec.seed, ..WorldConfig::default() });
        let machines = (1..=spec.members).map(|number| world.machine(&name(number))).collect();
        let cluster = UnmonitoredCluster::new(machines, segment_kib);
        let rng = &mut SplitMix::labelled(spec.seed, "prologue");
        let filled = if spec.has(Variant::Backup) {
            restore_backups(&spec, &cluster, rng).await
        } else {
            run_etcd(&spec, &cluster, rng).await
        };
        cluster.shut_down().await;
        filled.map(|()| cluster.machines().iter().map(|machine| machine.drive().snapshot()).collect())
    })
}

async fn run_etcd(spec: &MigrationSpec, cluster: &UnmonitoredCluster, rng: &mut SplitMix) -> Result<(), Violation> {
    let history = EarlierHistory::of(spec);
    let mut etcd = Etcd::new(spec.members);
    let first = &history.writes[..history.before_rollback];
    if spec.has(Variant::Diverged) {
        migrate_diverged(cluster, first, rng).await?;
    }
    etcd.run(first, cluster.machines(), rng).await;
    if spec.has(Variant::Rollback) {
        if spec.has(Variant::Forced) {
            force_and_go_back(cluster, rng).await?;
        } else {
            migrate_and_go_back(cluster, first, rng).await?;
        }
        etcd.run(&history.writes, cluster.machines(), rng).await;
    }
    Ok(())
}

/// Leaves the files of nodes that have formed no cluster.
async fn migrate_diverged(
    cluster: &UnmonitoredCluster,
    writes: &[EarlierWrite],
    rng: &mut SplitMix,
) -> Result<(), Violation> {
    let odd = one_of(cluster, rng);
    Etcd::diverge(writes, cluster.machines(), odd, rng).await;
    for machine in cluster.machines() {
        cluster.boot(machine);
    }
    for _ in 0..rng.below(3) {
        pause(rng).await;
        let machine = one_of(cluster, rng);
        machine.power_loss();
        cluster.boot(machine);
    }
    if !is_refused(cluster, "have diverged").await {
        let what = format!("n{} has other keys than the others, but {}", odd.node(), cluster.describe());
        return Err(Violation::new(NEEDS_EQUAL_STATES, what, []));
    }
    cluster.shut_down().await;
    Ok(())
}

/// Whether a node stops with this text, and none has started.
async fn is_refused(cluster: &UnmonitoredCluster, text: &str) -> bool {
    let has_refused = |machine| cluster.error(machine).is_some_and(|error| error.contains(text));
    wait_until(|| cluster.machines().iter().any(has_refused)).await
        && cluster.machines().iter().all(|machine| cluster.router(machine).is_none())
}

/// One member waits for the others, and is then forced. It accepts no write.
async fn force_and_go_back(cluster: &UnmonitoredCluster, rng: &mut SplitMix) -> Result<(), Violation> {
    let survivor = one_of(cluster, rng);
    if cluster.machines().len() > 1 {
        cluster.boot(survivor);
    }
    for _ in 0..=rng.below(6) {
        pause(rng).await;
        survivor.power_loss();
        cluster.boot_forced(survivor);
    }
    let read = || async { post(survivor, cluster.router(survivor)?, "kv/range", r#"{"key":"AA=="}"#).await };
    let header = wait_for(read).await.map(|response| response["header"].clone()).unwrap_or_default();
    let number = |field| header[field].as_str().and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
    if number("revision") <= quorate_kv::SKIPPED_BY_NEW_CLUSTER || number("cluster_id") == CLUSTER_ID {
        let what = format!("n{} was forced, and responds with {header} ({})", survivor.node(), cluster.describe());
        return Err(Violation::new(FORCED_JUMPS, what, []));
    }
    survivor.power_loss();
    Ok(())
}

/// Leaves the files of a cluster that has accepted no write, at any stage of its start.
async fn migrate_and_go_back(
    cluster: &UnmonitoredCluster,
    writes: &[EarlierWrite],
    rng: &mut SplitMix,
) -> Result<(), Violation> {
    for machine in cluster.machines() {
        cluster.boot(machine);
    }
    for _ in 0..rng.below(6) {
        pause(rng).await;
        let machine = one_of(cluster, rng);
        machine.power_loss();
        cluster.boot(machine);
    }
    pause(rng).await;
    if rng.chance(SERVED_PER_MILLE) {
        for machine in cluster.machines() {
            check_revision(cluster, machine, quorate_kv::revision(&state_after(writes))).await?;
        }
    }
    for machine in cluster.machines() {
        machine.power_loss();
    }
    match cluster.machines().iter().find(|machine| is_sealed(machine)) {
        Some(machine) => {
            let what = format!("n{} has sealed etcd's files in the migration before the rollback", machine.node());
            Err(Violation::new(KEEPS_ETCD_USABLE, what, []))
        }
        None => Ok(()),
    }
}

async fn check_revision(cluster: &UnmonitoredCluster, machine: &Machine, revision: u64) -> Result<(), Violation> {
    let read = || async { post(machine, cluster.router(machine)?, "kv/range", r#"{"key":"AA=="}"#).await };
    let what = match wait_for(read).await {
        Some(response) if response["header"]["revision"].as_str() == Some(&revision.to_string()) => return Ok(()),
        Some(response) => format!("has the revision {}, and etcd had {revision}", response["header"]["revision"]),
        None => format!("serves no read ({})", cluster.describe()),
    };
    let what = format!("in the migration before the rollback, n{} {what}", machine.node());
    Err(Violation::new(SERVES_EARLIER_DATA, what, []))
}

async fn restore_backups(
    spec: &MigrationSpec,
    cluster: &UnmonitoredCluster,
    rng: &mut SplitMix,
) -> Result<(), Violation> {
    let writes = EarlierHistory::of(spec).writes;
    for machine in cluster.machines() {
        backup::restore(cluster, machine, &writes).await;
    }
    if !spec.has(Variant::OtherBackup) {
        return Ok(());
    }
    let odd = one_of(cluster, rng);
    backup::restore(cluster, odd, &writes[..writes.len() - 1]).await;
    for machine in cluster.machines() {
        cluster.boot(machine);
    }
    if !is_refused(cluster, "starts with other data").await {
        let what = format!("n{} has an older backup than the others, but {}", odd.node(), cluster.describe());
        return Err(Violation::new(NEEDS_ONE_BACKUP, what, []));
    }
    cluster.shut_down().await;
    backup::restore(cluster, odd, &writes).await;
    Ok(())
}

fn one_of<'a>(cluster: &'a UnmonitoredCluster, rng: &mut SplitMix) -> &'a Machine {
    &cluster.machines()[rng.below(cluster.machines().len() as u64) as usize]
}

/// Waits for a time between that of a sync and that of an election.
async fn pause(rng: &mut SplitMix) {
    SimRuntime::sleep(Duration::from_micros(rng.skewed(100, 300_000))).await;
}
