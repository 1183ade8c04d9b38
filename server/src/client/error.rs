//! Why a request got no response.

use std::io;
use std::time::Duration;

use quorate_store::inside::util::address::Address;

/// The request may have been applied only after `Disconnected` or `Timeout`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientError {
    /// The request is malformed, so trying another node is pointless.
    #[error("the request cannot be sent: {0}; a key can have {max} bytes at most", max = quorate_kv::KEY_BYTES_MAX)]
    InvalidRequest(axum::http::Error),
    /// A password or a token cannot be read.
    #[error("{0}")]
    Credentials(String),
    #[error("cannot connect to {0}: {1}")]
    Connect(Address, io::Error),
    /// A certificate is rejected, the TLS settings mismatch, or the TLS files are invalid. The text names the remedy.
    #[error("{0}: {1}")]
    Tls(Address, String),
    #[error("no response from {0}: {1}")]
    Disconnected(Address, String),
    #[error("no response from {0} within {seconds} s", seconds = tenths(.1))]
    Timeout(Address, Duration),
}

fn tenths(time: &Duration) -> f64 {
    (time.as_secs_f64() * 10.0).round() / 10.0
}
