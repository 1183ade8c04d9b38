//! What the process reports about itself: Prometheus [`metrics`], the [`request_log`] (slow requests, client
//! statistics, the writers of revisions), and [`logging`], which includes the audit log.
//!
//! These modules read the service layer and implement its observer traits; the service does not depend on them.

pub mod logging;
pub(crate) mod metrics;
pub(crate) mod request_log;
