//! The wait for the applied state to become durable, which precedes a backup, a defragmentation and a stop.

use std::time::Duration;

use quorate_core::LogId;
use quorate_core::snapshot::Manifest;
use quorate_core::wire::Reason;

use super::SpaceTracker;
use crate::node::context::NodeContext;
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::request::ReadError;
use crate::snapshot::ChunkReader;
use crate::tuning::node::DURABLE_WAIT;

/// The interval between snapshot requests while the durable state is too old.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until the durable state includes the applied entry `wanted`.
pub(crate) async fn durable_state(
    ctx: &NodeContext,
    space: &SpaceTracker,
    wanted: Option<LogId>,
) -> Result<(Manifest, ChunkReader), ReadError> {
    let mut snapshots = ctx.consensus.snapshots();
    let started = Moment::now();
    loop {
        let state = ctx.store.durable_state();
        if state.0.applied >= wanted {
            return Ok(state);
        }
        let waited = started.elapsed();
        if space.disk_full() && DURABLE_WAIT.disk_full_timeout.is_reached_by(waited) {
            return Err(ReadError(Reason::DiskFull(ctx.display_name(ctx.node_id()))));
        }
        if DURABLE_WAIT.timeout.is_reached_by(waited) {
            return Err(ReadError(Reason::Timeout));
        }
        ctx.consensus.trigger_snapshot().await.map_err(|_| ReadError(Reason::Stopping))?;
        let built = snapshots.wait_for(wanted.map(|id| id.index));
        if let Ok(Err(_)) = Runtime::timeout(RETRY_INTERVAL, built).await {
            return Err(ReadError(Reason::Stopping));
        }
    }
}
