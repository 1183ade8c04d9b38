//! The limits and timeouts of the peer transport.

use std::time::Duration;

/// The limits and timeouts of the peer transport and of Raft's RPCs. The defaults allow for round trips of 600 ms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransportConfig {
    /// The connect timeout for one address, in milliseconds. Default 1000.
    pub connect_ms: u64,
    /// The handshake timeout on either side, including TLS or the token challenge, in milliseconds. The proof of the
    /// cluster's secret may take as long again. Default 2000.
    pub handshake_ms: u64,
    /// The initial backoff after a failed dial, during which calls fail immediately, in milliseconds. It doubles with
    /// every failure; jitter subtracts up to half. Default 20.
    pub backoff_min_ms: u64,
    /// The maximum dial backoff, in milliseconds. Default 500.
    pub backoff_max_ms: u64,
    /// The idle time after which the dialling side sends a ping, in milliseconds. Default 500.
    pub ping_ms: u64,
    /// How long the dialling side may receive nothing, despite its pings, before it closes the connection, in
    /// milliseconds. Default 1500.
    pub silence_ms_max: u64,
    /// How long the accepting side may receive nothing before it closes the connection, in milliseconds. Default 5000.
    pub idle_ms_max: u64,
    /// How many bytes may wait in the send queue of a connection. Default 32 MiB.
    pub queue_bytes_max: usize,
    /// How many frames may wait in the send queue of a connection. Default 4096.
    pub queue_frames_max: usize,
    /// How many requests of one stream may be in flight. Both sides must agree. Default 64.
    pub stream_requests_max: usize,
    /// How many bytes of one stream may be in flight; one more request may exceed the limit. Default 4 MiB.
    pub stream_bytes_max: usize,
    /// A larger append request is split, down to single entries. Default 1 MiB.
    pub append_bytes_max: usize,
    /// How many streams a peer may have open on one connection. Default 64.
    pub streams_max: usize,
    /// How many requests of one connection are handled concurrently; further ones are rejected, except Raft's. Default
    /// 8192, as many as a node accepts from its own clients.
    pub requests_max: usize,
    /// How many inbound handshakes may be in flight. With TLS or a token, one host gets at most a quarter of them, and
    /// a new handshake evicts the oldest one of the host that has the most. Default 64.
    pub handshakes_max: usize,
    /// How many inbound connections may be open. Default 1024.
    pub connections_max: usize,
    /// How long an append, a heartbeat or a vote request waits for its response, including several syncs of the peer's
    /// log, in milliseconds. A dead peer is detected sooner, by its silence. Default 15 000.
    pub append_idle_ms: u64,
    /// The idle timeout of a snapshot transfer, in milliseconds. A receiver sends a keepalive every
    /// [`ping_ms`](Self::ping_ms), so a slow disk or a large snapshot causes no timeout. Default 10 000.
    pub snapshot_silence_ms: u64,
    /// How many chunks of a snapshot may be unacknowledged. Default 4.
    pub chunks_max: usize,
    /// The initial delay before openraft retries an unreachable peer, in milliseconds; it doubles. Default 50.
    pub retry_min_ms: u64,
    /// The maximum retry delay, in milliseconds. Default 500.
    pub retry_max_ms: u64,
}

impl Default for TransportConfig {
    fn default() -> Self {
        Self {
            connect_ms: 1000,
            handshake_ms: 2000,
            backoff_min_ms: 20,
            backoff_max_ms: 500,
            ping_ms: 500,
            silence_ms_max: 1500,
            idle_ms_max: 5000,
            queue_bytes_max: 32 * 1024 * 1024,
            queue_frames_max: 4096,
            stream_requests_max: 64,
            stream_bytes_max: 4 * 1024 * 1024,
            append_bytes_max: 1024 * 1024,
            streams_max: 64,
            requests_max: 8192,
            handshakes_max: 64,
            connections_max: 1024,
            append_idle_ms: 15_000,
            snapshot_silence_ms: 10_000,
            chunks_max: 4,
            retry_min_ms: 50,
            retry_max_ms: 500,
        }
    }
}

pub(crate) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}
