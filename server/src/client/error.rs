//! Why a request has no answer.

use std::io;
use std::time::Duration;

use crate::util::address::Address;

/// Only after `Disconnected`, `Timeout` and `Sink` may the request have been carried out.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientError {
    /// No other node would get it either.
    #[error("the request cannot be sent: {0}; a key can have {max} bytes at most", max = quorate_kv::KEY_BYTES_MAX)]
    InvalidRequest(axum::http::Error),
    /// A password or a token cannot be read.
    #[error("{0}")]
    Credentials(String),
    #[error("cannot connect to {0}: {1}")]
    Connect(Address, io::Error),
    /// One side does not accept the other, speaks no TLS, or has bad files for it. The text has the way out.
    #[error("{0}: {1}")]
    Tls(Address, String),
    #[error("no answer from {0}: {1}")]
    Disconnected(Address, String),
    #[error("no answer from {0} within {seconds} s", seconds = tenths(.1))]
    Timeout(Address, Duration),
}

fn tenths(time: &Duration) -> f64 {
    (time.as_secs_f64() * 10.0).round() / 10.0
}
