//! The store's metrics that need no scan: revisions, sizes and watchers.

use std::fmt;

use prometheus_client::metrics::gauge::ConstGauge;

use super::page::MetricsPage;
use crate::service::{Service, StoreSizes, WatchStats};

pub(super) fn write(page: &mut MetricsPage<'_>, store: &Service) -> fmt::Result {
    revisions(page, store)?;
    sizes(page, store.sizes())?;
    watches(page, store.watch_stats())
}

fn revisions(page: &mut MetricsPage<'_>, store: &Service) -> fmt::Result {
    // Not `Service::view`, which starts the history.
    let read = store.node().store().view().query(|state| (quorate_kv::revision(state), quorate_kv::compacted(state)));
    let Ok((revision, compacted)) = read else {
        // The node logs why. The other metrics are still valid.
        return Ok(());
    };
    page.gauge(&["quorate_revision", "etcd_debugging_mvcc_current_revision"], "The store's revision.", revision)?;
    let names = ["quorate_compacted_revision", "etcd_debugging_mvcc_compact_revision"];
    page.gauge(&names, "No older revision can be read.", compacted)
}

fn sizes(page: &mut MetricsPage<'_>, sizes: StoreSizes) -> fmt::Result {
    let StoreSizes { file_bytes, total_bytes, in_use_bytes, used_bytes, quota_bytes } = sizes;
    page.gauge(&["quorate_store_file_bytes"], "The state's files.", file_bytes)?;
    page.gauge(&["quorate_store_used_bytes"], "What counts against the quota.", used_bytes)?;
    page.gauge(&["etcd_mvcc_db_total_size_in_bytes"], "The space that the state has allocated.", total_bytes)?;
    page.gauge(&["etcd_mvcc_db_total_size_in_use_in_bytes"], "The part of that which is in use.", in_use_bytes)?;
    let names = ["quorate_store_quota_bytes", "etcd_server_quota_backend_bytes"];
    let help = "What the state may use.";
    match quota_bytes {
        // Alerts divide the size by the quota: with 0 they would always fire.
        0 => page.one(&names, help, ConstGauge::new(f64::INFINITY)),
        bytes => page.gauge(&names, help, bytes),
    }
}

fn watches(page: &mut MetricsPage<'_>, WatchStats { streams, watchers, slow }: WatchStats) -> fmt::Result {
    let names = ["quorate_watch_streams", "etcd_debugging_mvcc_watch_stream_total"];
    page.gauge(&names, "Streams on which clients watch.", streams as u64)?;
    page.gauge(&["quorate_watchers", "etcd_debugging_mvcc_watcher_total"], "Watched ranges.", watchers as u64)?;
    let names = ["quorate_slow_watchers", "etcd_debugging_mvcc_slow_watcher_total"];
    page.gauge(&names, "Watchers that are behind the recent events, and read the history.", slow as u64)
}
