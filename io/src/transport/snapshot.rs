//! The dialling side of snapshot streams.

use std::marker::PhantomData;

use openraft_rt::AsyncRuntime;
use quorate_core::wire::{PullProgress, PullRequest, PulledPart, SnapshotPart, SnapshotReply, WriteError};
use quorate_core::{LogId, Vote};

use super::config::{TransportConfig, ms};
use super::connection::OutboundStream;
use super::{CallError, UnknownReason};

/// Sends one snapshot: see [`Peers::open_snapshot_stream`](super::Peers::open_snapshot_stream). First
/// [`SnapshotStream::begin`]; then send the chunks and [`SnapshotPart::End`]; then [`SnapshotStream::finish`]. A few
/// chunks are under way at a time; the peer acknowledges one when it has taken it.
///
/// There is no time limit: the peer regularly reports that it is at work. Every wait ends with an error when
/// nothing was heard for [`TransportConfig::snapshot_silence_ms`], or when the connection breaks.
pub(crate) struct SnapshotStream<R: AsyncRuntime> {
    outbound: OutboundStream,
    unacknowledged: usize,
    config: TransportConfig,
    runtime: PhantomData<fn() -> R>,
}

impl<R: AsyncRuntime> SnapshotStream<R> {
    pub(super) fn new(outbound: OutboundStream, config: &TransportConfig) -> Self {
        Self { outbound, unacknowledged: 0, config: config.clone(), runtime: PhantomData }
    }

    /// Sends [`SnapshotPart::Begin`], and waits for the answer. After [`SnapshotReply::Taken`] send all chunks; after
    /// [`SnapshotReply::GoOn`] those after that point; any other answer is the last.
    ///
    /// # Errors
    /// Silence, or the connection broke.
    pub(crate) async fn begin(&mut self, part: &SnapshotPart) -> Result<SnapshotReply, CallError> {
        self.push(part)?;
        self.reply().await
    }

    /// Sends a part, once there is room for it. `Some` is the peer's last answer, before the end: send no more.
    ///
    /// # Errors
    /// Silence, or the connection broke.
    pub(crate) async fn send(&mut self, part: &SnapshotPart) -> Result<Option<SnapshotReply>, CallError> {
        while self.unacknowledged >= self.config.chunks_max {
            match self.reply().await? {
                SnapshotReply::Taken => {}
                last => return Ok(Some(last)),
            }
        }
        self.push(part)?;
        Ok(None)
    }

    fn push(&mut self, part: &SnapshotPart) -> Result<(), CallError> {
        let (what, payload) = part.encode();
        self.outbound.send(what, payload)?;
        self.unacknowledged += 1;
        Ok(())
    }

    /// Waits until the peer has installed what was sent; the vote is the greatest it has promised.
    ///
    /// # Errors
    /// Silence, or the connection broke.
    pub(crate) async fn finish(mut self) -> Result<Result<Vote, WriteError>, CallError> {
        loop {
            match self.reply().await? {
                SnapshotReply::Installed(vote) => return Ok(Ok(vote)),
                SnapshotReply::Failed(failure) => return Ok(Err(failure)),
                SnapshotReply::Taken | SnapshotReply::GoOn(_) | SnapshotReply::Working => {}
            }
        }
    }

    /// The next answer that is not only a sign of life.
    async fn reply(&mut self) -> Result<SnapshotReply, CallError> {
        loop {
            let received = R::timeout(ms(self.config.snapshot_silence_ms), self.outbound.recv()).await;
            let (what, payload) = received.map_err(|_| CallError::Unknown(UnknownReason::Timeout))??;
            let reply = SnapshotReply::decode(what, payload).map_err(CallError::malformed)?;
            match &reply {
                SnapshotReply::Working => continue,
                SnapshotReply::Taken | SnapshotReply::GoOn(_) => {
                    let left = self.unacknowledged.checked_sub(1);
                    self.unacknowledged =
                        left.ok_or_else(|| CallError::malformed("more acknowledgements than chunks"))?;
                }
                SnapshotReply::Installed(_) | SnapshotReply::Failed(_) => {}
            }
            return Ok(reply);
        }
    }
}

/// Pulls one snapshot: see [`Peers::open_pull_stream`](super::Peers::open_pull_stream). A few parts are under way at a
/// time.
pub(crate) struct PullStream<R: AsyncRuntime> {
    outbound: OutboundStream,
    part_ms: u64,
    runtime: PhantomData<fn() -> R>,
}

impl<R: AsyncRuntime> PullStream<R> {
    pub(super) fn begin(
        outbound: OutboundStream,
        config: &TransportConfig,
        at_least: LogId,
        resume: Option<PullProgress>,
    ) -> Result<Self, CallError> {
        let mut stream = Self { outbound, part_ms: config.snapshot_silence_ms, runtime: PhantomData };
        stream.send(PullRequest::Begin { at_least, begun: resume })?;
        for _ in 1..config.chunks_max {
            stream.send(PullRequest::Next)?;
        }
        Ok(stream)
    }

    fn send(&mut self, request: PullRequest) -> Result<(), CallError> {
        let (what, payload) = request.encode();
        self.outbound.send(what, payload)
    }

    /// The next part.
    ///
    /// # Errors
    /// It did not come within [`TransportConfig::snapshot_silence_ms`], or the connection broke.
    pub(crate) async fn next(&mut self) -> Result<PulledPart, CallError> {
        let received = R::timeout(ms(self.part_ms), self.outbound.recv()).await;
        let (what, payload) = received.map_err(|_| CallError::Unknown(UnknownReason::Timeout))??;
        let part = PulledPart::decode(what, payload).map_err(CallError::malformed)?;
        if !part.is_last() {
            self.send(PullRequest::Next)?;
        }
        Ok(part)
    }
}
