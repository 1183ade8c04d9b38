//! What the store knows without a pass over its keys: revisions, sizes, watchers.

use std::fmt;

use prometheus_client::metrics::gauge::ConstGauge;
use quorate::inside::Platform;

use super::page::Page;
use crate::service::{Sizes, Store, Watching};

pub(super) fn write<P: Platform>(page: &mut Page<'_>, store: &Store<P>) -> fmt::Result {
    revisions(page, store)?;
    sizes(page, store.sizes())?;
    watches(page, store.watching())
}

fn revisions<P: Platform>(page: &mut Page<'_>, store: &Store<P>) -> fmt::Result {
    // Not `Store::view`, which begins the history.
    let state = store.node().store().view();
    let (revision, compacted) = (quorate_kv::revision(&state), quorate_kv::compacted(&state));
    if state.check().is_err() {
        // The node stops and says why. The rest of the page is still true.
        return Ok(());
    }
    page.gauge(&["quorate_revision", "etcd_debugging_mvcc_current_revision"], "The store's revision.", revision)?;
    let names = ["quorate_compacted_revision", "etcd_debugging_mvcc_compact_revision"];
    page.gauge(&names, "No older revision can be read.", compacted)
}

fn sizes(page: &mut Page<'_>, Sizes { file_bytes, used_bytes, quota_bytes }: Sizes) -> fmt::Result {
    page.gauge(&["quorate_store_file_bytes"], "The state's file.", file_bytes)?;
    // etcd's alerts compare the total size with the quota, and ask for a defragmentation if it is much more than is in use.
    let names =
        ["quorate_store_used_bytes", "etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"];
    page.gauge(&names, "What the state uses.", used_bytes)?;
    let names = ["quorate_store_quota_bytes", "etcd_server_quota_backend_bytes"];
    let help = "What the state may use.";
    match quota_bytes {
        // Alerts divide the size by it: with 0 they would always fire.
        0 => page.one(&names, help, ConstGauge::new(f64::INFINITY)),
        bytes => page.gauge(&names, help, bytes),
    }
}

fn watches(page: &mut Page<'_>, Watching { streams, watchers, slow }: Watching) -> fmt::Result {
    let names = ["quorate_watch_streams", "etcd_debugging_mvcc_watch_stream_total"];
    page.gauge(&names, "Streams on which clients watch.", streams as u64)?;
    page.gauge(&["quorate_watchers", "etcd_debugging_mvcc_watcher_total"], "Watched ranges.", watchers as u64)?;
    let names = ["quorate_slow_watchers", "etcd_debugging_mvcc_slow_watcher_total"];
    page.gauge(&names, "Watchers that are behind the recent events, and read the history.", slow as u64)
}
