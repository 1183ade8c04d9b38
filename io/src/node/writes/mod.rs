//! The write path: a leader proposes a write, and any other node forwards it to the leader.
//!
//! A write is retried until its deadline. A retry after an unknown outcome carries the same
//! [stamp](quorate_core::exactly_once), so the write is applied once. The result is *unknown* if the deadline passes
//! first, or if this node received a snapshot instead of the entry (design: FoundationDB's `commit_unknown_result` and
//! idempotency ids).

pub(crate) mod backlog;
mod backpressure;
mod batcher;
mod limit;
mod slow_forwarded;
mod stopwatch;
mod ticks;

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorate_core::wire::{ForwardWrite, Reason, Request, Response, WriteError};
use quorate_core::{Command, probe};

use super::Node;
use super::context::{NodeContext, UNEXPECTED_RESPONSE};
use super::disk::{LogCompactor, SpaceTracker};
use super::leadership::LeaderState;
use super::lifecycle::Lifecycle;
use super::requests::{RequestContext, RequestRetry};
use crate::platform::{AsyncRuntime, Instant, Moment, Platform, Runtime, Select2};
use crate::raft::consensus::{AppliedCommand, AttemptResult, Consensus};
use crate::request::Written;
use crate::request::local_writes::{LocalWrite, LocalWrites};
use crate::transport::CallError;
use crate::tuning::node::STOP;
use backpressure::OverloadLog;
use batcher::Batcher;
use limit::WriteLimit;
pub use slow_forwarded::SlowForwarded;
pub use stopwatch::{Stopwatch, WriteTimes};

/// The [feature level](quorate_core::FEATURE_LEVEL) from which all members support stamps.
const STAMP_LEVEL: u32 = 1;

/// The writes in flight.
pub(crate) struct WritePath {
    /// Limits both local and forwarded writes.
    limit: Arc<WriteLimit>,
    batcher: Arc<Batcher>,
    /// The writes of this node's own clients.
    local: Arc<LocalWrites>,
    /// How many local writes have failed.
    failed: AtomicU64,
    slow_forwarded: SlowForwarded,
    overload: Mutex<OverloadLog<Moment>>,
    /// Whether a tick is in flight. There is at most one, however slowly it is applied.
    is_ticking: AtomicBool,
    ctx: Arc<NodeContext>,
    life: Arc<Lifecycle>,
    space: Arc<SpaceTracker>,
    compaction: Arc<LogCompactor>,
    leaders: Arc<LeaderState>,
    requests: Arc<RequestContext>,
}

impl<P: Platform> Node<P> {
    /// Commits a command and returns the state machine's response. Works on any node.
    ///
    /// The command is applied at most once, however often the leader changes meanwhile.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// use quorate::WriteError;
    ///
    /// match node.write("hello".into()).await {
    ///     Ok(written) => println!("entry {}: {:?}", written.log_id, written.response),
    ///     Err(WriteError::NotApplied(why)) => println!("send it again: {why}"),
    ///     Err(WriteError::Unknown(why)) => println!("read first whether it was applied: {why}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`WriteError::NotApplied`] a retry is safe; after [`WriteError::Unknown`] a retry may apply the command
    /// twice.
    pub async fn write(&self, command: Bytes) -> Result<Written, WriteError> {
        self.inner.writes.write(command, &mut Stopwatch::default()).await
    }

    /// Like [`Node::write`]. [`Node::write_times`] then returns the latency breakdown, even if the future is dropped.
    #[doc(hidden)]
    pub async fn write_timed(&self, command: Bytes, stopwatch: &mut Stopwatch) -> Result<Written, WriteError> {
        self.inner.writes.write(command, stopwatch).await
    }

    /// Reads a stopwatch. Takes locks.
    #[doc(hidden)]
    pub fn write_times(&self, stopwatch: &Stopwatch) -> WriteTimes {
        stopwatch.read(&self.inner.ctx)
    }

    /// The slow writes that were forwarded to this node.
    #[doc(hidden)]
    pub fn slow_forwarded(&self) -> &SlowForwarded {
        &self.inner.writes.slow_forwarded
    }
}

impl WritePath {
    pub(crate) fn new(
        ctx: &Arc<NodeContext>,
        life: &Arc<Lifecycle>,
        space: &Arc<SpaceTracker>,
        compaction: &Arc<LogCompactor>,
        leaders: &Arc<LeaderState>,
        requests: &Arc<RequestContext>,
        local: Arc<LocalWrites>,
    ) -> Self {
        Self {
            limit: WriteLimit::new(ctx.config.writes_in_flight_max, ctx.config.in_flight_bytes_max()),
            batcher: Batcher::new(ctx.clone()),
            local,
            failed: AtomicU64::new(0),
            slow_forwarded: SlowForwarded::default(),
            overload: Mutex::new(OverloadLog { rejected: 0, logged_at: None }),
            is_ticking: AtomicBool::new(false),
            ctx: ctx.clone(),
            life: life.clone(),
            space: space.clone(),
            compaction: compaction.clone(),
            leaders: leaders.clone(),
            requests: requests.clone(),
        }
    }

    /// See [`Node::write`].
    pub(crate) fn write<'a>(
        &'a self,
        command: Bytes,
        stopwatch: &'a mut Stopwatch,
    ) -> BoxFuture<'a, Result<Written, WriteError>> {
        Box::pin(async move {
            let written = self.write_with_retries(command, stopwatch).await;
            if let Err(WriteError::NotApplied(Reason::Overloaded)) = written {
                self.log_overload();
            }
            if written.is_err() {
                self.failed.fetch_add(1, Ordering::Relaxed);
            }
            written
        })
    }

    /// The number of writes in flight.
    pub(crate) fn pending(&self) -> usize {
        self.limit.writes()
    }

    /// How many local writes have failed.
    pub(crate) fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Handles a write that another node forwarded. It is not forwarded again.
    pub(crate) async fn handle_write(&self, forwarded: ForwardWrite) -> Response {
        let timeout = Duration::from_millis(forwarded.deadline_ms).min(self.ctx.config.request_timeout);
        let started = Moment::now();
        // Half of the timeout, so that the sender learns of a rejection before its own deadline.
        let _permit = match self.admit_forwarded(forwarded.command.bytes.len(), timeout / 2).await {
            Ok(permit) => permit,
            Err(error) => return Response::Failed(error),
        };
        let timeout = timeout.saturating_sub(started.elapsed());
        let Some(term) = self.ctx.leader_term() else { return Response::NotLeader(self.ctx.leader_hint()) };
        let threshold = self.slow_forwarded.threshold();
        let mut stopwatch = threshold.map_or_else(Stopwatch::default, |_| Stopwatch::since(started));
        stopwatch.start_attempt(true);
        let attempt = self.propose(term, forwarded.command, timeout).await;
        stopwatch.end_attempt(&attempt);
        match attempt {
            AttemptResult::Done((log_id, response)) => {
                if threshold.is_some_and(|from| started.elapsed() >= from) {
                    self.slow_forwarded.add(log_id.index, stopwatch.read(&self.ctx));
                }
                Response::Written { log_id, response }
            }
            AttemptResult::Retry(_) => Response::NotLeader(self.ctx.leader_hint()),
            AttemptResult::Failed(e) => Response::Failed(e),
        }
    }

    /// Commits and applies a command, if this node leads in `term`: the command's time is valid only in that term.
    pub(crate) async fn propose(
        &self,
        term: u64,
        command: Command,
        timeout: Duration,
    ) -> AttemptResult<AppliedCommand> {
        // Checked before consensus sees the entry, because a proposed entry must be written.
        if self.space.no_space_to_commit() {
            return AttemptResult::Failed(WriteError::NotApplied(Reason::DiskFull(self.space.full_member_names())));
        }
        if self.leaders.is_unconfirmed(term) {
            return AttemptResult::Retry(Reason::NoLeader);
        }
        // A tick is also safe to retry.
        let is_retryable = command.stamp.is_some() || command.is_tick;
        let (proposed, pending) = Consensus::prepare(term, self.leaders.with_leader_time(term, command));
        self.ctx.store.signal_demand();
        self.batcher.add(proposed);
        let proposal = pin!(self.ctx.consensus.outcome(pending));
        let response = self.requests.await_response(self.ctx.node_id(), is_retryable, timeout, proposal).await;
        response.unwrap_or_else(|reason| AttemptResult::Failed(WriteError::Unknown(reason)))
    }

    pub(crate) async fn drain(&self) {
        let drained = Runtime::timeout(STOP.drain_timeout.get(), self.idle()).await;
        if STOP.drain_timeout.record(drained.is_err()) {
            tracing::warn!("this node stops while writes are in flight: their clients do not learn the outcome");
        }
    }

    /// Returns when no write is in flight.
    pub(crate) async fn idle(&self) {
        while self.limit.writes() > 0 {
            Runtime::sleep(Duration::from_millis(5)).await;
        }
    }

    async fn write_with_retries(&self, command: Bytes, stopwatch: &mut Stopwatch) -> Result<Written, WriteError> {
        let (_permit, mut retry) = self.admit_local(command.len()).await?;
        // While a member does not support stamps, an unknown outcome is not retried.
        let local = (self.ctx.store.feature_level() >= STAMP_LEVEL).then(|| self.local.register());
        let command = Command { stamp: local.as_ref().map(LocalWrite::stamp), ..command.into() };
        loop {
            match self.attempt_write(&command, &retry, stopwatch).await {
                AttemptResult::Done((log_id, Some(response))) => return Ok(Written { log_id, response }),
                // No earlier attempt can have been applied, so the sequence number was reused, or the replicas know no
                // member with this id.
                AttemptResult::Done((_, None)) => {
                    let why =
                        "it was removed, or its disk was rolled back to an older state: restart it, and check its log";
                    return Err(WriteError::NotApplied(Reason::NotAdmitted(why.to_owned())));
                }
                AttemptResult::Failed(error) => {
                    return match (error, &local) {
                        (WriteError::Unknown(reason), Some(local)) => {
                            self.retry_unknown(local, command, retry, reason, stopwatch).boxed().await
                        }
                        (error, _) => Err(error),
                    };
                }
                AttemptResult::Retry(reason) => retry.pause(reason).await?,
            }
        }
    }

    /// After an unknown outcome: waits until this node has applied the write, and retries `command` until the leader is
    /// known to have applied it.
    async fn retry_unknown(
        &self,
        local: &LocalWrite,
        command: Command,
        mut retry: RequestRetry<'_>,
        uncertain: Reason,
        stopwatch: &mut Stopwatch,
    ) -> Result<Written, WriteError> {
        let propose = async {
            let mut reason = uncertain.clone();
            while retry.pause(reason).await.is_ok() {
                probe!("writes: a write with an unknown outcome is proposed again");
                reason = match self.attempt_write(&command, &retry, stopwatch).await {
                    AttemptResult::Done((log_id, Some(response))) => return Some(Written { log_id, response }),
                    // This attempt was a duplicate. Once this node has applied it, the original's response is known,
                    // unless a snapshot replaced the original: then the response is lost.
                    AttemptResult::Done((log_id, None)) => {
                        probe!("writes: a retry is applied as a duplicate");
                        let _ = self.ctx.wait_applied(log_id, retry.left()).await;
                        return None;
                    }
                    AttemptResult::Failed(error) => error.reason().clone(),
                    AttemptResult::Retry(reason) => reason,
                };
            }
            None
        };
        match Runtime::select2(local.wait_applied(), propose).await {
            Select2::First(written) | Select2::Second(Some(written)) => Ok(written),
            // The write may have been applied at the last moment.
            Select2::Second(None) => {
                probe!("writes: the retries of an unknown outcome end without a response");
                let written = local.wait_applied().now_or_never();
                written.ok_or_else(|| WriteError::Unknown(self.space.uncommitted_reason(uncertain)))
            }
        }
    }

    /// One attempt: local if this node leads, else forwarded.
    async fn attempt_write(
        &self,
        command: &Command,
        retry: &RequestRetry<'_>,
        stopwatch: &mut Stopwatch,
    ) -> AttemptResult<AppliedCommand> {
        let leads_in = self.ctx.leader_term();
        stopwatch.start_attempt(leads_in.is_some());
        let attempt = match leads_in {
            Some(term) => self.propose(term, command.clone(), retry.left()).await,
            None => self.forward_write(command.clone(), retry.left()).boxed().await,
        };
        stopwatch.end_attempt(&attempt);
        attempt
    }

    async fn forward_write(&self, command: Command, left: Duration) -> AttemptResult<AppliedCommand> {
        let Some((leader, target)) = self.ctx.other_leader() else { return AttemptResult::Retry(Reason::NoLeader) };
        let deadline_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        let has_stamp = command.stamp.is_some();
        let request = Request::Write(ForwardWrite { origin: self.ctx.node_id(), hops: 1, deadline_ms, command });
        let call = pin!(self.ctx.transport.call(&target, &request, left));
        let unknown = |reason| AttemptResult::Failed(WriteError::Unknown(reason));
        let response = self.requests.await_response(leader, has_stamp, left, call).await;
        match response.unwrap_or_else(|reason| Ok(Response::Failed(WriteError::Unknown(reason)))) {
            Ok(Response::Written { log_id, response }) => AttemptResult::Done((log_id, response)),
            Ok(Response::NotLeader(_)) => AttemptResult::Retry(Reason::NoLeader),
            Ok(Response::Failed(WriteError::NotApplied(reason))) => match reason {
                Reason::TooLarge { .. } | Reason::Invalid(_) | Reason::DiskFull(_) => {
                    AttemptResult::Failed(WriteError::NotApplied(reason))
                }
                reason => AttemptResult::Retry(reason.of_peer()),
            },
            Ok(Response::Failed(error)) => AttemptResult::Failed(error),
            Ok(_) => unknown(Reason::Invalid(UNEXPECTED_RESPONSE.into())),
            Err(CallError::NotSent(e)) => AttemptResult::Retry(Reason::Unreachable(e.to_string())),
            Err(CallError::Unknown(e)) => unknown(Reason::Unreachable(e.to_string())),
        }
    }
}
