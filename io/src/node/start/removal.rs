//! Asks the peers in a data directory whether its node was removed, without starting that node.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::StateMachine;
use quorate_core::disk::Disk;

use super::directory::{Recovery, lock_dir, open_reserve, store_directory};
use crate::disk::jobs::Jobs;
use crate::node::cluster::admission::ClusterRecords;
use crate::node::context::run_io;
use crate::node::{NodeConfig, StartError};
use crate::platform::DynPlatform;
use crate::raft::log_store;

/// Whether a peer reports the removal within `timeout`. The node's data is unchanged.
pub(crate) async fn ask_peers(
    platform: &DynPlatform,
    config: &NodeConfig,
    machine: Arc<dyn StateMachine>,
    timeout: Duration,
) -> Result<bool, StartError> {
    let Some(dir) = config.storage.dir() else { return Ok(false) };
    let readers = Jobs::start(platform.disk(), "log reads");
    let _lock = lock_dir(&readers, dir).await?;
    let names = run_io(&readers, dir, |disk, dir| disk.list(dir)).await?;
    let reserve = open_reserve(&readers, dir, config).await?;
    let records = ClusterRecords::read(&readers, dir, &names, &reserve).await?;
    let store_dir = store_directory(&readers, dir, &reserve, config);
    let recovery = Recovery { platform, config, dir, store_dir, machine, records, readers };
    let Some(log) = log_store::peek(&recovery.readers, dir).await? else { return Ok(false) };
    Ok(recovery.peer_client(&log).is_reported_removed(&recovery.sources(&log), timeout).await)
}
