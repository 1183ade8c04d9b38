//! Whether a write may begin: its size, the node, how many writes are under way, and whether the disk and the state machine keep up. (Whether
//! there is space for it is known only when it is proposed.)

use std::time::Duration;

use quorate_core::wire::{Reason, WriteError};

use super::WritePath;
use super::limit::WritePermit;
use crate::jobs::lock;
use crate::node::requests::RequestRetry;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};

/// How often a node that refuses writes says so in its log.
const OVERLOAD_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The longest delay of a write while the store's commits fall behind. Beyond that, writes wait for the commit.
const DELAY_MAX: Duration = Duration::from_millis(100);

/// Writes that were refused because there were too many.
pub(super) struct OverloadLog<I> {
    /// How many since the last log message about them.
    pub(super) rejected: u64,
    /// When that was logged.
    pub(super) logged_at: Option<I>,
}

impl<P: Platform> WritePath<P> {
    /// Waits until a write of this node's own client may begin. Its time runs from now on.
    pub(crate) async fn admit_local(&self, bytes: usize) -> Result<(WritePermit, RequestRetry<'_, P>), WriteError> {
        self.check_write(bytes)?;
        let mut retry = self.requests.retry()?;
        let permit = self.permit(bytes, retry.left()).await?;
        // A client that is merely faster than the disk waits for it. Its write has a permit by now, so not too many wait.
        while self.is_overloaded() {
            retry.pause(Reason::Overloaded).await?;
        }
        Ok((permit, retry))
    }

    /// Waits until a write that another node has forwarded may begin.
    pub(crate) async fn admit_forwarded(&self, bytes: usize, timeout: Duration) -> Result<WritePermit, WriteError> {
        self.check_write(bytes)?;
        if self.is_overloaded() {
            // The node that forwarded it waits, and tries again.
            return Err(WriteError::NotApplied(Reason::Overloaded));
        }
        self.permit(bytes, timeout).await
    }

    /// Logs that writes are refused, at most once a minute.
    pub(crate) fn log_overload(&self) {
        let now = Moment::<P>::now();
        let mut overload = lock(&self.overload);
        overload.rejected += 1;
        if overload.logged_at.is_none_or(|at| now.saturating_duration_since(at) >= OVERLOAD_LOG_INTERVAL) {
            let refused = std::mem::take(&mut overload.rejected);
            overload.logged_at = Some(now);
            tracing::warn!(
                refused,
                "overloaded: this node refuses writes, since too many wait for a disk, a quorum or the state machine"
            );
        }
    }

    fn check_write(&self, bytes: usize) -> Result<(), WriteError> {
        let bytes_max = self.ctx.config.command_bytes_max;
        if bytes > bytes_max {
            let (bytes, bytes_max) = (bytes as u64, bytes_max as u64);
            return Err(WriteError::NotApplied(Reason::TooLarge { bytes, bytes_max }));
        }
        self.requests.unavailable_reason().map_or(Ok(()), |reason| Err(WriteError::NotApplied(reason)))
    }

    /// Waits until few enough writes are under way, and then for the [delay](commit_delay).
    async fn permit(&self, bytes: usize, timeout: Duration) -> Result<WritePermit, WriteError> {
        let permit = P::Runtime::timeout(timeout, self.limit.acquire(bytes)).await;
        let delay = commit_delay(self.ctx.store.dirty_bytes(), self.ctx.config.store.dirty_bytes_max);
        if permit.is_ok() && !delay.is_zero() {
            P::Runtime::sleep(delay.min(timeout / 8)).await;
        }
        match self.life.is_stopping() {
            true => Err(WriteError::NotApplied(Reason::Stopping)),
            false => permit.map_err(|_| WriteError::NotApplied(Reason::Overloaded)),
        }
    }

    /// Whether the disk does not keep up, or the state machine of a leader. Either three times as many bytes are not durable in the
    /// store as trigger a snapshot; or too many bytes wait for this node's own flush, which others may have committed; or the log grows
    /// faster than it is purged; or too many entries wait to be [applied](super::backlog).
    fn is_overloaded(&self) -> bool {
        let config = &self.ctx.config;
        let (applied, dirty_bytes) = self.ctx.store.progress();
        let load = self.ctx.log.usage(applied);
        dirty_bytes > config.store.dirty_bytes_max.saturating_mul(3)
            || load.unflushed_bytes > config.in_flight_bytes_max()
            || load.bytes > self.compaction.bytes_max().saturating_mul(2)
            || (load.unapplied.exceeds(self.unapplied_max()) && self.ctx.is_leader())
    }
}

/// Slows writers to the speed of the store's commits, so that they seldom have to stop. The delay grows from nothing, when the next commit is due
/// while one is under way, to [`DELAY_MAX`] at the point where the node is overloaded.
fn commit_delay(dirty_bytes: u64, dirty_bytes_max: u64) -> Duration {
    let excess = dirty_bytes.saturating_sub(dirty_bytes_max.saturating_mul(2)).min(dirty_bytes_max);
    DELAY_MAX.mul_f64(excess as f64 / dirty_bytes_max.max(1) as f64)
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
