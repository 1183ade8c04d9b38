//! The metrics of admission control: what each kind of load holds, who waits, and who was rejected.

use std::fmt;

use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::page::{MetricsPage, SecondsHistogram};
use crate::service::memory::{MemoryKind, MemoryPool, MemoryStats, Shortage};

pub(super) fn write(page: &mut MetricsPage<'_>, pool: &MemoryPool) -> fmt::Result {
    let kinds = MemoryKind::ALL.map(|kind| (vec![("kind", kind.name().to_owned())], pool.stats(kind)));
    let gauges = |value: fn(&MemoryStats) -> usize| {
        kinds.iter().map(move |(labels, stats)| (labels.clone(), ConstGauge::new(value(stats) as u64)))
    };
    page.family(&["quorate_memory_reserved_bytes"], "What clients hold.", gauges(|stats| stats.used_bytes))?;
    let help = "What they can hold beside the other kinds.";
    page.family(&["quorate_memory_limit_bytes"], help, gauges(|stats| stats.limit_bytes))?;
    page.family(&["quorate_memory_waiting_requests"], "Requests that wait for memory.", gauges(|stats| stats.waiting))?;
    let waits = kinds.iter().map(|(labels, stats)| (labels.clone(), SecondsHistogram(stats.waits.clone())));
    page.family(&["quorate_memory_wait_seconds"], "How long requests have waited for memory.", waits)?;
    let shortages = kinds.iter().flat_map(|(labels, stats)| {
        Shortage::ALL.into_iter().zip(stats.shortages).map(|(shortage, count)| {
            let effect = ("effect", shortage.name().to_owned());
            ([&[effect][..], labels].concat(), ConstCounter::new(count))
        })
    });
    page.family(
        &["quorate_memory_shortages_total"],
        "Long waits, rejections and evictions for lack of memory.",
        shortages,
    )
}
