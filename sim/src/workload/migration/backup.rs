//! Restores a backup of the earlier cluster on one of several members.

use std::path::Path;

use futures_util::stream;
use quorate::InitialState;
use quorate::inside::{DynDisk, Platform, restore_copy_on};
use quorate_kv::etcd::{Scratch, StateBuilder};
use quorate_sim::platform::Machine;

use super::history::{EarlierWrite, state_after};
use super::unmonitored::{DATA_DIR, UnmonitoredCluster, addr, name};

/// Replaces a machine's disk by one with a backup that has these writes.
pub(super) async fn restore(cluster: &UnmonitoredCluster, machine: &Machine, writes: &[EarlierWrite]) {
    let members = cluster.machines().iter().map(|member| (name(member.node()), addr(member.node())));
    let mut config = cluster.config(machine).bootstrap(members);
    config.initial_state = InitialState::New;
    let mut rows = StateBuilder::new(&Scratch::in_memory());
    rows.extend(state_after(writes)).expect("it is in memory");
    let backup = stream::iter(rows.finish().expect("it is in memory").into_backup());
    let id = writes.len() as u64;
    machine.wipe();
    let process = machine.boot(move |platform| async move {
        restore_copy_on(&DynDisk::new(platform.disk().clone()), &config, id, backup).await
    });
    process.await.expect("nothing kills it").expect("the disk is empty, and has no faults");
    // A restore that has returned is durable.
    machine.power_loss();
}

/// Whether a machine still has its copy of the backup.
pub(super) fn has_copy(machine: &Machine) -> bool {
    machine.drive().files().contains(&Path::new(DATA_DIR).join("restored.backup"))
}
