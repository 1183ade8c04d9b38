//! Metrics for continuous backup. A node without it has none, which the alerts rely on.

use std::fmt;

use prometheus_client::metrics::gauge::ConstGauge;
use quorate::Node;

use super::page::{MetricsPage, seconds};

pub(super) fn write(page: &mut MetricsPage<'_>, node: &Node) -> fmt::Result {
    let Some(status) = node.backup_status() else { return Ok(()) };
    let help = "The age of the oldest write that is not archived; 0 if there is none.";
    page.one(&["quorate_backup_lag_seconds"], help, ConstGauge::new(seconds(status.lag)))?;
    let help = "How often new writes are uploaded to the archive.";
    page.one(&["quorate_backup_interval_seconds"], help, ConstGauge::new(seconds(status.interval)))?;
    page.counter(&["quorate_backup_uploaded_bytes_total"], "Bytes uploaded to the archive.", status.uploaded_bytes)?;
    page.counter(&["quorate_backup_failures_total"], "Failed listings, uploads and deletions.", status.failures)?;
    page.counter(&["quorate_backup_gaps_total"], "Gaps that this node has left in the archive.", status.gaps)?;
    if let Some(base) = status.newest_base {
        let help = "Unix time of the newest base in the archive; only on the leader.";
        page.gauge(&["quorate_backup_base_timestamp_seconds"], help, base.time.unix_millis() / 1000)?;
    }
    Ok(())
}
