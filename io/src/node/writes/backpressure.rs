//! Admission control and backpressure for writes: checks the size, the node's availability, the writes in flight, and
//! whether the disk and the state machine keep up. (Disk space is checked when the write is proposed.)

use std::time::Duration;

use quorate_core::probe;
use quorate_core::wire::{Reason, WriteError};

use super::WritePath;
use super::limit::WritePermit;
use crate::node::requests::RequestRetry;
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::sync::lock;
use crate::tuning::node::PROPOSALS;

/// How often an overloaded node logs that it rejects writes.
const OVERLOAD_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Rate-limits the log message about overload.
pub(super) struct OverloadLog<I> {
    /// Writes rejected since the last message.
    pub(super) rejected: u64,
    pub(super) logged_at: Option<I>,
}

impl WritePath {
    /// Admits a local client's write. Its request timeout starts now.
    pub(crate) async fn admit_local(&self, bytes: usize) -> Result<(WritePermit, RequestRetry<'_>), WriteError> {
        self.check_write(bytes)?;
        let mut retry = self.requests.retry()?;
        let permit = self.permit(bytes, retry.left()).await?;
        // A client that is only faster than the disk waits. The permit bounds the number of waiters.
        while self.is_overloaded() {
            retry.pause(Reason::Overloaded).await?;
        }
        Ok((permit, retry))
    }

    /// Admits a write that another node has forwarded.
    pub(crate) async fn admit_forwarded(&self, bytes: usize, timeout: Duration) -> Result<WritePermit, WriteError> {
        self.check_write(bytes)?;
        if self.is_overloaded() {
            probe!("writes: an overloaded node rejects a forwarded write");
            // The forwarding node backs off and retries.
            return Err(WriteError::NotApplied(Reason::Overloaded));
        }
        self.permit(bytes, timeout).await
    }

    /// Logs rejected writes, at most once a minute.
    pub(crate) fn log_overload(&self) {
        let now = Moment::now();
        let mut overload = lock(&self.overload);
        overload.rejected += 1;
        if overload.logged_at.is_none_or(|at| now.saturating_duration_since(at) >= OVERLOAD_LOG_INTERVAL) {
            let refused = std::mem::take(&mut overload.rejected);
            overload.logged_at = Some(now);
            tracing::warn!(
                refused,
                "overloaded: this node rejects writes, since too many wait for a disk, a quorum or the state machine"
            );
        }
    }

    fn check_write(&self, bytes: usize) -> Result<(), WriteError> {
        let bytes_max = self.ctx.config.command_bytes_max;
        if bytes > bytes_max {
            return Err(WriteError::NotApplied(Reason::TooLarge { bytes: bytes as u64, bytes_max: bytes_max as u64 }));
        }
        self.requests.read_only_reason().map_or(Ok(()), |reason| Err(WriteError::NotApplied(reason)))
    }

    /// Waits for a permit, and then for the [delay](commit_delay).
    async fn permit(&self, bytes: usize, timeout: Duration) -> Result<WritePermit, WriteError> {
        let permit = match self.limit.try_acquire(bytes) {
            Some(permit) => Ok(permit),
            None => {
                probe!("writes: a write waits because too many are in flight");
                Box::pin(Runtime::timeout(timeout, self.limit.acquire(bytes))).await
            }
        };
        probe!("writes: a write gets no permit in time", permit.is_err());
        let delay = commit_delay(self.ctx.store.dirty_bytes(), self.ctx.config.store.dirty_bytes_max);
        if permit.is_ok() && !delay.is_zero() {
            probe!("writes: a write is delayed because the store's commits lag");
            Runtime::sleep(delay.min(timeout / 8)).await;
        }
        if self.life.is_stopping() {
            Err(WriteError::NotApplied(Reason::Stopping))
        } else {
            permit.map_err(|_| WriteError::NotApplied(Reason::Overloaded))
        }
    }

    /// Whether the disk, or a leader's state machine, is falling behind: the store's dirty bytes exceed three times the
    /// snapshot threshold; too many bytes await this node's flush, even if others have committed them; the log grows
    /// faster than it is purged; or the [apply backlog](super::backlog) is too long.
    fn is_overloaded(&self) -> bool {
        let config = &self.ctx.config;
        let (applied, dirty_bytes) = self.ctx.store.progress();
        let load = self.ctx.log.usage(applied);
        let commits_lag = dirty_bytes > config.store.dirty_bytes_max.saturating_mul(3);
        let flushes_lag = load.unflushed_bytes > config.in_flight_bytes_max();
        let purges_lag = load.bytes > self.compaction.bytes_max().saturating_mul(2);
        let applies_lag = load.unapplied.exceeds(self.unapplied_max()) && self.ctx.is_leader();
        probe!("writes: overload from dirty bytes in the store", commits_lag);
        probe!("writes: overload from unflushed bytes in the log", flushes_lag);
        probe!("writes: overload from the size of the log", purges_lag);
        probe!("writes: overload from a leader's apply backlog", applies_lag);
        commits_lag || flushes_lag || purges_lag || applies_lag
    }
}

/// Throttles writers to the store's commit rate, so that they rarely stall. The delay grows from zero, when the next
/// commit is due while one is running, to its maximum at the overload threshold.
fn commit_delay(dirty_bytes: u64, dirty_bytes_max: u64) -> Duration {
    let excess = dirty_bytes.saturating_sub(dirty_bytes_max.saturating_mul(2)).min(dirty_bytes_max);
    PROPOSALS.throttle_delay_max.record(excess == dirty_bytes_max);
    PROPOSALS.throttle_delay_max.get().mul_f64(excess as f64 / dirty_bytes_max.max(1) as f64)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::super::limit::WriteLimit;
    use crate::NodeConfig;

    #[test]
    fn commit_delay_grows_between_two_and_three_times_the_dirty_limit() {
        let delays = [0, 200, 250, 300, u64::MAX].map(|dirty_bytes| super::commit_delay(dirty_bytes, 100).as_millis());
        assert_eq!(delays, [0, 0, 50, 100, 100]);
    }

    #[test]
    fn by_default_8192_writes_or_40_mib_are_in_flight_and_the_next_one_waits() {
        let config = NodeConfig::durable("n1", "data");
        for (writes, bytes) in [(8_192, 1), (40, 1 << 20)] {
            let limit = WriteLimit::new(config.writes_in_flight_max, config.in_flight_bytes_max());
            let mut permits = Vec::from_iter((0..writes).map(|_| limit.acquire(bytes).now_or_never().unwrap()));
            let mut next = pin!(limit.acquire(1));
            assert!(next.as_mut().now_or_never().is_none(), "{writes} writes of {bytes} bytes");
            permits.pop();
            assert!(next.now_or_never().is_some());
        }
    }
}
