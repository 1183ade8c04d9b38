//! The dialling side of snapshot transfers: pushing and pulling.

use openraft_rt::AsyncRuntime;
use quorate_core::wire::{PullProgress, PullRequest, PulledPart, SnapshotPart, SnapshotReply, WriteError};
use quorate_core::{LogId, Vote, probe};

use super::config::{TransportConfig, ms};
use super::connection::OutboundStream;
use super::{CallError, UnknownReason};
use crate::platform::Runtime;

/// Sends one snapshot: see [`PeerClient::open_snapshot_stream`](super::PeerClient::open_snapshot_stream). Call
/// [`SnapshotStream::begin`], send the chunks and [`SnapshotPart::End`], then call [`SnapshotStream::finish`]. A few
/// chunks are in flight at a time; the peer acknowledges each when it consumes it.
///
/// There is no overall time limit, because the peer sends keepalives. Every wait fails after
/// [`TransportConfig::snapshot_silence_ms`] of silence, or when the connection breaks.
pub(crate) struct SnapshotStream {
    outbound: OutboundStream,
    unacknowledged: usize,
    config: TransportConfig,
}

impl SnapshotStream {
    pub(super) fn new(outbound: OutboundStream, config: &TransportConfig) -> Self {
        Self { outbound, unacknowledged: 0, config: config.clone() }
    }

    /// Sends [`SnapshotPart::Begin`] and waits for the reply. After [`SnapshotReply::Taken`] send all chunks, after
    /// [`SnapshotReply::GoOn`] those after that point; any other reply is final.
    ///
    /// # Errors
    /// The peer timed out, or the connection broke.
    pub(crate) async fn begin(&mut self, part: &SnapshotPart) -> Result<SnapshotReply, CallError> {
        self.push(part)?;
        self.reply().await
    }

    /// Sends a part once the window has capacity. `Some` is an early final reply: send no more.
    ///
    /// # Errors
    /// The peer timed out, or the connection broke.
    pub(crate) async fn send(&mut self, part: &SnapshotPart) -> Result<Option<SnapshotReply>, CallError> {
        while self.unacknowledged >= self.config.chunks_max {
            probe!("transport: the window of snapshot chunks is full");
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

    /// Waits until the peer has installed the snapshot, and returns its highest vote.
    ///
    /// # Errors
    /// The peer timed out, or the connection broke.
    pub(crate) async fn finish(mut self) -> Result<Result<Vote, WriteError>, CallError> {
        loop {
            match self.reply().await? {
                SnapshotReply::Installed(vote) => return Ok(Ok(vote)),
                SnapshotReply::Failed(failure) => return Ok(Err(failure)),
                SnapshotReply::Taken | SnapshotReply::GoOn(_) | SnapshotReply::Working => {}
            }
        }
    }

    /// The next reply other than a keepalive.
    async fn reply(&mut self) -> Result<SnapshotReply, CallError> {
        loop {
            let received = Runtime::timeout(ms(self.config.snapshot_silence_ms), self.outbound.recv()).await;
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

/// Pulls one snapshot: see [`PeerClient::open_pull_stream`](super::PeerClient::open_pull_stream). A few parts are in
/// flight at a time.
pub(crate) struct PullStream {
    outbound: OutboundStream,
    part_ms: u64,
}

impl PullStream {
    pub(super) fn begin(
        outbound: OutboundStream,
        config: &TransportConfig,
        at_least: LogId,
        resume: Option<PullProgress>,
    ) -> Result<Self, CallError> {
        let mut stream = Self { outbound, part_ms: config.snapshot_silence_ms };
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
    /// No part arrived within [`TransportConfig::snapshot_silence_ms`], or the connection broke.
    pub(crate) async fn next(&mut self) -> Result<PulledPart, CallError> {
        let received = Runtime::timeout(ms(self.part_ms), self.outbound.recv()).await;
        probe!("transport: the next part of a snapshot does not arrive in time", received.is_err());
        let (what, payload) = received.map_err(|_| CallError::Unknown(UnknownReason::Timeout))??;
        let part = PulledPart::decode(what, payload).map_err(CallError::malformed)?;
        if !part.is_last() {
            self.send(PullRequest::Next)?;
        }
        Ok(part)
    }
}
