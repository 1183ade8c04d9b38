//! The scrubber: reads the whole store again and again, so that corruption is found while good copies still exist.
//!
//! A pass verifies the blocks of the index, and then the values in key order. Each step takes the newest durable state,
//! so a pass pins no file, and may skip or repeat what is written meanwhile.

use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::probe;

use crate::node::context::NodeContext;
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::raft::state_machine::{BackgroundJob, BackgroundKind};
use crate::store::{Result, StoreError};
use crate::sync::lock;
use crate::tuning::storage::SCRUB;

/// What a node's scrubber has done.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ScrubProgress {
    /// The completed passes.
    pub(crate) passes: u64,
    /// The bytes of all passes.
    pub(crate) bytes: u64,
    /// The bytes of the current pass.
    pub(crate) pass_bytes: u64,
}

/// Scrubs at the configured rate until the store stops.
pub(crate) async fn scrub(ctx: &NodeContext, progress: &Mutex<ScrubProgress>) {
    let bytes_per_second = ctx.config.scrub_bytes_per_second;
    if bytes_per_second == 0 {
        return;
    }
    // A node that has just started has more urgent work.
    Runtime::sleep(SCRUB.first_pass_after.get()).await;
    loop {
        let started = Moment::now();
        if scrub_once(ctx, progress, bytes_per_second).await.is_err() {
            return;
        }
        let took = started.elapsed();
        SCRUB.first_pass_after.record(lock(progress).passes > 1);
        if !SCRUB.pass_interval_min.is_reached_by(took) {
            Runtime::sleep(SCRUB.pass_interval_min.get() - took).await;
        }
    }
}

/// Makes one pass. The repairs that it starts may outlast it.
pub(crate) async fn scrub_once(
    ctx: &NodeContext,
    progress: &Mutex<ScrubProgress>,
    bytes_per_second: u64,
) -> Result<()> {
    let job = ctx.store.background_job(BackgroundKind::Scrub);
    let mut scrubber = Scrubber { ctx, progress, job, bytes_per_second };
    scrubber.scrub_index().await?;
    scrubber.scrub_values().await?;
    probe!("scrubber: a pass ends");
    let mut progress = lock(progress);
    progress.passes += 1;
    progress.pass_bytes = 0;
    Ok(())
}

struct Scrubber<'a> {
    ctx: &'a NodeContext,
    progress: &'a Mutex<ScrubProgress>,
    job: BackgroundJob,
    bytes_per_second: u64,
}

impl Scrubber<'_> {
    async fn scrub_index(&mut self) -> Result<()> {
        let mut group = 0;
        while let Some((bytes, took)) = self.ctx.store.scrub_index(group).await? {
            self.job.pause_after(took).await;
            self.finish_step(bytes, bytes).await;
            group += 1;
        }
        Ok(())
    }

    async fn scrub_values(&mut self) -> Result<()> {
        let mut after: Option<Bytes> = None;
        loop {
            let store = self.ctx.store.clone();
            let step = self.job.run(move || store.view().scrub_values(after.as_deref())).await;
            let step = step.map_err(|_| StoreError::Stopped)??;
            self.finish_step(step.bytes, step.cost_bytes).await;
            after = step.last_key;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Records a step, and keeps to the configured rate.
    async fn finish_step(&self, bytes: u64, cost_bytes: u64) {
        {
            let mut progress = lock(self.progress);
            progress.bytes += bytes;
            progress.pass_bytes += bytes;
        }
        Runtime::sleep(Duration::from_secs_f64(cost_bytes as f64 / self.bytes_per_second as f64)).await;
    }
}
