//! Asks the peers in a data directory whether its node was removed, without starting that node.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::StateMachine;

use super::directory::{DirHandles, Recovery};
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
    let mut handles = DirHandles::default();
    let (recovery, _) = Recovery::begin(platform, config, dir, machine, &mut handles).await?;
    let Some(log) = log_store::peek(&recovery.readers, dir).await? else { return Ok(false) };
    Ok(recovery.peer_client(&log).is_reported_removed(&recovery.sources(&log), timeout).await)
}
