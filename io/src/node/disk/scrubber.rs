//! The scrubber: reads the log and the store again and again, so that corruption is found while it can be repaired.
//!
//! A pass verifies the log, the blocks of the index, and then the values in key order. Each step takes the newest
//! durable state, so a pass pins no file, and may skip or repeat what is written meanwhile.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use quorate_core::probe;

use crate::node::context::NodeContext;
use crate::platform::{
    AsyncRuntime, Instant, Moment, OrderedWatch, Runtime, SenderOf, Watch, WatchReceiver, WatchSender,
};
use crate::raft::log_store::LogScrubStep;
use crate::raft::state_machine::{BackgroundJob, BackgroundKind};
use crate::store::{Result, StoreError};
use crate::sync::lock;
use crate::tuning::storage::SCRUB;

/// What a node's [scrubber](crate::NodeConfig::scrub_bytes_per_second) has done since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubProgress {
    /// The completed passes.
    pub passes: u64,
    /// The verified bytes of all passes.
    pub bytes: u64,
    /// The verified bytes of the current pass; `None` between two passes.
    pub pass_bytes: Option<u64>,
    /// The time since the last pass ended.
    pub last_pass_age: Option<Duration>,
    /// Whether passes also begin without a request.
    pub is_periodic: bool,
    /// Whether a pass that [`Node::start_scrub`](crate::Node::start_scrub) has requested has yet to end.
    pub is_requested: bool,
}

/// A node's scrubber.
pub(crate) struct Scrubber {
    ctx: Arc<NodeContext>,
    state: Mutex<ScrubberState>,
    /// Counts the requests for a pass.
    requests: Mutex<SenderOf<u64>>,
}

#[derive(Default)]
struct ScrubberState {
    progress: ScrubProgress,
    last_pass_at: Option<Moment>,
    /// The number of requests when the last completed pass began.
    served: u64,
}

impl Scrubber {
    pub(crate) fn new(ctx: &Arc<NodeContext>) -> Self {
        Self { ctx: ctx.clone(), state: Mutex::default(), requests: Mutex::new(OrderedWatch::channel(0).0) }
    }

    pub(crate) fn progress(&self) -> ScrubProgress {
        let requests = *lock(&self.requests).borrow_watched();
        let state = lock(&self.state);
        let last_pass_age = state.last_pass_at.map(|at| at.elapsed());
        let is_periodic = self.ctx.config.scrub_bytes_per_second > 0;
        ScrubProgress { last_pass_age, is_periodic, is_requested: requests > state.served, ..state.progress }
    }

    /// Requests a pass that only the background budget slows down. It replaces a periodic pass in progress, and follows
    /// a requested one, so that requests cannot keep every pass from its end.
    pub(crate) fn request_pass(&self) {
        lock(&self.requests).send_if_modified(|requests| {
            *requests += 1;
            true
        });
    }

    /// Scrubs until the store stops.
    pub(crate) async fn run(&self) {
        let mut requests = lock(&self.requests).subscribe();
        // A node that has just started has more urgent work.
        let mut pause = SCRUB.first_pass_after.get();
        loop {
            let served = lock(&self.state).served;
            let requested = pin!(requests.wait_until(|count| *count > served));
            let took = match select(requested, Box::pin(self.periodic_pass(pause, served))).await {
                Either::Left((Ok(count), periodic)) => {
                    probe!("scrubber: a pass is requested");
                    drop(periodic);
                    self.pass(u64::MAX, count).await
                }
                Either::Left((Err(_), _)) => return,
                Either::Right((took, _)) => took,
            };
            let Ok(took) = took else { return };
            SCRUB.first_pass_after.record(lock(&self.state).progress.passes > 1);
            pause = SCRUB.pass_interval_min.get() - SCRUB.pass_interval_min.limit(took);
        }
    }

    async fn periodic_pass(&self, after: Duration, served: u64) -> Result<Duration> {
        let bytes_per_second = self.ctx.config.scrub_bytes_per_second;
        if bytes_per_second == 0 {
            return std::future::pending().await;
        }
        Runtime::sleep(after).await;
        self.pass(bytes_per_second, served).await
    }

    /// Makes a pass that serves this many requests, and returns its duration. The repairs that it starts may outlast
    /// it.
    async fn pass(&self, bytes_per_second: u64, requests: u64) -> Result<Duration> {
        let started = Moment::now();
        lock(&self.state).progress.pass_bytes = Some(0);
        let job = self.ctx.store.background_job(BackgroundKind::Scrub);
        let mut pass = ScrubPass { scrubber: self, job, bytes_per_second };
        pass.scrub_log().await;
        pass.scrub_index().await?;
        pass.scrub_values().await?;
        probe!("scrubber: a pass ends");
        let mut state = lock(&self.state);
        state.progress.passes += 1;
        state.progress.pass_bytes = None;
        state.last_pass_at = Some(Moment::now());
        state.served = requests;
        Ok(started.elapsed())
    }
}

struct ScrubPass<'a> {
    scrubber: &'a Scrubber,
    job: BackgroundJob,
    bytes_per_second: u64,
}

impl ScrubPass<'_> {
    async fn scrub_log(&mut self) {
        let log = &self.scrubber.ctx.log;
        let Some(mut scrub) = log.begin_scrub() else { return };
        loop {
            let started = Moment::now();
            let bytes = match log.scrub_step(&mut scrub).await {
                Ok(LogScrubStep::Verified(bytes)) => bytes,
                Ok(LogScrubStep::End | LogScrubStep::Corrupt) => return,
                Err(error) => return tracing::warn!(%error, "the scrubber skips the rest of the log in this pass"),
            };
            self.job.pause_after(started.elapsed()).await;
            self.finish_step(bytes, bytes).await;
        }
    }

    async fn scrub_index(&mut self) -> Result<()> {
        let mut group = 0;
        while let Some((bytes, took)) = self.scrubber.ctx.store.scrub_index(group).await? {
            self.job.pause_after(took).await;
            self.finish_step(bytes, bytes).await;
            group += 1;
        }
        Ok(())
    }

    async fn scrub_values(&mut self) -> Result<()> {
        let mut after: Option<Bytes> = None;
        loop {
            let store = self.scrubber.ctx.store.clone();
            // A bad region of the disk can have more values than the node remembers.
            store.corrupt_values().wait_for_room().await;
            let step = self.job.run(move || store.view().scrub_values(after.as_deref())).await;
            let step = step.map_err(|_| StoreError::Stopped)??;
            self.finish_step(step.bytes, step.cost_bytes).await;
            after = step.last_key;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Records a step, and keeps to the rate.
    async fn finish_step(&self, bytes: u64, cost_bytes: u64) {
        {
            let progress = &mut lock(&self.scrubber.state).progress;
            progress.bytes += bytes;
            *progress.pass_bytes.get_or_insert(0) += bytes;
        }
        Runtime::sleep(Duration::from_secs_f64(cost_bytes as f64 / self.bytes_per_second as f64)).await;
    }
}
