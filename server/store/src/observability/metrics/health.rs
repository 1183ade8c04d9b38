//! Metrics for the health status, the disk, the certificates and the last backup. No other member is queried.

use std::fmt;

use prometheus_client::metrics::gauge::ConstGauge;
use quorate_kv::LastBackup;

use super::page::MetricsPage;
use crate::service::Service;

pub(super) fn write(page: &mut MetricsPage<'_>, store: &Service) -> fmt::Result {
    let space = store.host().and_then(|host| host.disk_space());
    let certificates = store.host().map(|host| host.certificates()).unwrap_or_default();
    let ends = certificates.iter().map(|one| (vec![("kind", one.kind.clone())], ConstGauge::new(one.until_s)));
    page.family(&["quorate_certificate_expiry_timestamp_seconds"], "Unix time at which a certificate expires.", ends)?;
    let help = "Health as this node sees it: 0 healthy, 1 degraded, 2 at risk, 3 down.";
    page.gauge(&["quorate_health"], help, store.local_health(space, certificates) as u64)?;
    if let Some(space) = space {
        page.gauge(&["quorate_disk_free_bytes"], "Free space for the data directory.", space.free_bytes)?;
        page.gauge(&["quorate_disk_total_bytes"], "The size of its file system.", space.total_bytes)?;
    }
    let time_s = LastBackup::read(&store.node().store().view()).map_or(0, |backup| backup.time_s);
    let help = "Unix time at which the last complete backup started; 0 if none is known.";
    page.gauge(&["quorate_last_backup_timestamp_seconds"], help, time_s)
}
