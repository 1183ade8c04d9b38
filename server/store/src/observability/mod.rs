//! What a node reports about itself: Prometheus [`metrics`], and the [`request_log`] (slow requests, client
//! statistics, the writers of revisions).
//!
//! These modules read the service layer and implement its observer traits; the service does not depend on them.

pub(crate) mod log_level;
pub(crate) mod metrics;
#[cfg(feature = "api")]
pub(crate) mod request_log;
