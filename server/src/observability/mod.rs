//! Metrics, the request log and logging.

pub mod logging;
pub(crate) mod metrics;
pub(crate) mod request_log;
