//! The peer transport: multiplexed RPCs and streams over the byte streams of [`crate::platform::net`].
//!
//! ```text
//!  PeerClient ── slot per (peer, purpose) ── connection ─┐        ┌─ PeerServer ── task per connection ── PeerService
//!    call(request) → response                  reader    │ frames │    reader
//!    open_append_stream(requests)              writer    ├────────┤    writer
//!    open_snapshot_stream()                    keepalive │        │    task per request, task per stream
//! ```
//!
//! One task dials a peer on demand, with exponential backoff; a failed dial fails all waiting callers. `dial` describes
//! the order of addresses. A connection's requests are in flight concurrently, and are matched with responses by id.
//! Ids are never reused on a connection and no request outlives its connection, so a late response cannot be credited
//! to a newer request.
//!
//! [`CallError::NotSent`] means that the request never entered a send queue, so it was not applied. After that, every
//! outcome except a response is [`CallError::Unknown`]. A stream's error applies to all of its requests in flight.

mod append;
mod cert_binding;
mod client;
mod config;
mod connection;
mod dial;
mod frames;
mod handshake;
mod handshake_limit;
mod known_peers;
mod proof;
mod queue;
mod resolver;
mod server;
mod snapshot;
#[cfg(test)]
mod tests;
mod traffic;

use quorate_core::wire::{HandshakeError, RejectCode};

pub(crate) use append::check_response;
pub(crate) use cert_binding::PeerIdentity;
pub(crate) use cert_binding::{CertBindings, NodeNames};
pub use client::{PeerClient, PeerTarget};
pub use config::TransportConfig;
pub use handshake::{LocalIdentity, SharedIdentity};
pub(crate) use proof::{PeerKeys, random_bytes};
pub(crate) use server::{PeerServer, PeerService};
pub(crate) use snapshot::{PullStream, SnapshotStream};

/// Why there is no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request never entered a send queue: it was not applied.
    #[error("not sent: {0}")]
    NotSent(NotSentReason),
    /// The request may have been applied, or may still be.
    #[error("outcome unknown: {0}")]
    Unknown(UnknownReason),
}

impl CallError {
    fn malformed(why: impl ToString) -> Self {
        Self::Unknown(UnknownReason::Malformed(why.to_string()))
    }

    /// Converts the error for a stream whose earlier requests may have arrived.
    fn mid_stream(self) -> Self {
        match self {
            Self::NotSent(NotSentReason::Unreachable(why)) => Self::Unknown(UnknownReason::Disconnected(why)),
            Self::NotSent(why) => Self::Unknown(UnknownReason::Disconnected(why.to_string())),
            unknown => unknown,
        }
    }

    /// Whether the peer reports that this node was removed from the cluster.
    pub(crate) fn is_removal(&self) -> bool {
        self.handshake_error().is_some_and(|error| error.code == RejectCode::Removed)
    }

    /// Whether the caller's timeout expired, before or after the request was sent.
    pub(crate) fn is_timeout(&self) -> bool {
        matches!(self, Self::NotSent(NotSentReason::Timeout) | Self::Unknown(UnknownReason::Timeout))
    }

    /// Whether the peer is reachable, but one side rejects the other.
    pub(crate) fn is_rejection(&self) -> bool {
        matches!(self, Self::NotSent(NotSentReason::Rejected(_) | NotSentReason::AuthFailed(_)))
    }

    /// Why the peer rejected the handshake, if it did.
    pub fn handshake_error(&self) -> Option<&HandshakeError> {
        match self {
            Self::NotSent(NotSentReason::Rejected(error)) => Some(error),
            _ => None,
        }
    }
}

/// Why a request was not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotSentReason {
    /// The peer cannot be dialled, or the connection had just broken.
    #[error("peer unreachable: {0}")]
    Unreachable(String),
    /// The peer rejected the handshake.
    #[error(transparent)]
    Rejected(HandshakeError),
    /// This node rejected the peer's process: see [`quorate_core::process`].
    #[error("the peer's process is {0}")]
    StaleProcess(HandshakeError),
    /// One side rejected the other's certificate, token or secret.
    #[error("{0}")]
    AuthFailed(String),
    /// No connection was established before the request's deadline.
    #[error("timeout while connecting")]
    Timeout,
    /// The send queue is full.
    #[error("send queue full")]
    Overloaded,
    /// The request does not fit into a frame.
    #[error("request of {bytes} bytes where at most {bytes_max} are allowed")]
    TooLarge {
        /// The size of the request.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The transport was shut down.
    #[error("transport is shut down")]
    Stopped,
}

/// Why there is no response to a request that was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownReason {
    /// No response arrived in time.
    #[error("timeout")]
    Timeout,
    /// The connection broke first.
    #[error("disconnected: {0}")]
    Disconnected(String),
    /// The response is invalid.
    #[error("malformed response: {0}")]
    Malformed(String),
}
