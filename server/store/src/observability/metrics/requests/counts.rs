//! The counters for all HTTP routes and gRPC methods.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use prometheus_client::metrics::counter::ConstCounter;
use quorate::inside::Histogram;

use super::names::{GRPC_CODES, HTTP_METHODS, KEY, OTHER, ROUTES, SERVICES, grpc_type, pattern, waits_for_clients};
use crate::observability::metrics::page::{Labels, MetricsPage, SecondsHistogram};
use crate::observability::metrics::sampler::LatencyCounts;

/// An exclusive bound for HTTP status codes.
const HTTP_CODES: usize = 600;

pub(crate) struct RequestMetrics {
    /// Path patterns sorted [`by_length`], each with its first series. A route has one for each of [`HTTP_METHODS`].
    patterns: Vec<(String, SeriesId)>,
    series: Vec<RequestSeries>,
}

/// Sums over the requests of clients, for the graphs of the web UI.
#[derive(Default)]
pub(in crate::observability::metrics) struct RequestTotals {
    pub(in crate::observability::metrics) completed: u64,
    /// Those that failed through the server's fault.
    pub(in crate::observability::metrics) failed: u64,
    pub(in crate::observability::metrics) reads: LatencyCounts,
    pub(in crate::observability::metrics) writes: LatencyCounts,
}

/// The series in which a request is counted.
#[derive(Clone, Copy, Debug)]
pub(super) struct SeriesId {
    at: usize,
    pub(super) is_grpc: bool,
}

struct RequestSeries {
    name: SeriesName,
    /// Allocated on the first request: most series never get one.
    counts: OnceLock<Box<SeriesCounts>>,
}

enum SeriesName {
    Http { route: (&'static str, &'static str), method: &'static str },
    Grpc { service: &'static str, method: &'static str },
}

#[derive(Default)]
pub(super) struct SeriesCounts {
    pub(super) started: AtomicU64,
    pub(super) received_bytes: AtomicU64,
    pub(super) sent_bytes: AtomicU64,
    /// Indexed by HTTP status or gRPC code.
    ended: Box<[AtomicU64]>,
    latency: Histogram,
}

impl RequestMetrics {
    pub(crate) fn new() -> Self {
        let mut all = Self { patterns: Vec::new(), series: Vec::new() };
        for (service, method) in pairs(SERVICES) {
            all.add(&format!("/{service}/{method}"), true, [SeriesName::Grpc { service, method }]);
        }
        for route in pairs(ROUTES) {
            all.add(&[route.0, route.1].concat(), false, HTTP_METHODS.map(|method| SeriesName::Http { route, method }));
        }
        all.patterns.sort_by(|(a, _), (b, _)| by_length(a).cmp(&by_length(b)));
        all
    }

    fn add(&mut self, path: &str, is_grpc: bool, names: impl IntoIterator<Item = SeriesName>) {
        self.patterns.push((pattern(path).to_owned(), SeriesId { at: self.series.len(), is_grpc }));
        self.series.extend(names.into_iter().map(|name| RequestSeries { name, counts: OnceLock::new() }));
    }

    pub(super) fn find(&self, method: &str, path: &str) -> SeriesId {
        let search = |wanted| self.patterns.binary_search_by_key(&by_length(wanted), |(known, _)| by_length(known));
        let found = search(pattern(path)).or_else(|_| search(OTHER)).expect("it is among the routes");
        let (_, first) = self.patterns[found];
        if first.is_grpc {
            return first;
        }
        let method = HTTP_METHODS.iter().position(|known| *known == method).unwrap_or(HTTP_METHODS.len() - 1);
        SeriesId { at: first.at + method, ..first }
    }

    pub(super) fn counts(&self, id: SeriesId) -> &SeriesCounts {
        self.series[id.at].counts.get_or_init(|| {
            let codes = if id.is_grpc { GRPC_CODES.len() } else { HTTP_CODES };
            Box::new(SeriesCounts { ended: (0..codes).map(|_| AtomicU64::new(0)).collect(), ..SeriesCounts::default() })
        })
    }

    /// How many reads of a key or a range were served from the state.
    pub(crate) fn reads(&self) -> u64 {
        let ended = |method, path, codes: &[usize]| -> u64 {
            let counts = self.series[self.find(method, path).at].counts.get();
            counts.map_or(0, |counts| codes.iter().map(|code| counts.ended[*code].load(Relaxed)).sum())
        };
        ended("POST", "/etcdserverpb.KV/Range", &[0])
            + ended("POST", "/v3/kv/range", &[200])
            + ended("GET", "/kv", &[200])
            + ended("GET", KEY, &[200, 304, 404, 412])
    }

    pub(in crate::observability::metrics) fn totals(&self) -> RequestTotals {
        let mut totals = RequestTotals::default();
        for RequestSeries { name, counts } in &self.series {
            let Some(counts) = counts.get().filter(|_| !name.is_monitoring()) else { continue };
            for (code, count) in counts.ended.iter().map(|count| count.load(Relaxed)).enumerate() {
                totals.completed += count;
                totals.failed += if name.is_server_error(code) { count } else { 0 };
            }
            let latencies = match *name {
                SeriesName::Grpc { method: "Range", .. }
                | SeriesName::Http { route: ("/v3/kv/", "range"), .. }
                | SeriesName::Http { route: (_, KEY | "kv"), method: "GET" } => &mut totals.reads,
                SeriesName::Grpc { method: "Put" | "DeleteRange" | "Txn", .. }
                | SeriesName::Http { route: ("/v3/kv/", "put" | "deleterange" | "txn"), .. }
                | SeriesName::Http { route: (_, KEY | "kv" | "/txn"), method: "PUT" | "POST" | "DELETE" } => {
                    &mut totals.writes
                }
                _ => continue,
            };
            latencies.add(&counts.latency.timings());
        }
        totals
    }

    pub(in crate::observability::metrics) fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let used = self.series.iter().filter_map(|series| Some((&series.name, &**series.counts.get()?)));
        let (grpc, http) = used.partition(|(name, _)| matches!(name, SeriesName::Grpc { .. }));
        ActiveSeries(http).write_http(page)?;
        ActiveSeries(grpc).write_grpc(page)
    }
}

fn pairs(list: &'static [(&str, &[&str])]) -> impl Iterator<Item = (&'static str, &'static str)> {
    list.iter().flat_map(|(first, seconds)| seconds.iter().map(|second| (*first, *second)))
}

/// An order in which most comparisons need only the length.
fn by_length(text: &str) -> (usize, &str) {
    (text.len(), text)
}

impl SeriesCounts {
    pub(super) fn end(&self, code: usize, latency: Option<Duration>) {
        if let Some(ended) = self.ended.get(code) {
            ended.fetch_add(1, Relaxed);
        }
        if let Some(latency) = latency {
            self.latency.record(latency);
        }
    }
}

impl SeriesName {
    /// Whether it is a probe, a scrape, or a poll of the web UI.
    fn is_monitoring(&self) -> bool {
        matches!(self, Self::Http { route: (_, "metrics" | "health" | "healthz" | "livez" | "readyz" | "ui"), .. })
    }

    fn is_server_error(&self, code: usize) -> bool {
        match self {
            Self::Http { .. } => code >= 500,
            Self::Grpc { .. } => matches!(
                GRPC_CODES[code],
                "Unknown" | "DeadlineExceeded" | "ResourceExhausted" | "Internal" | "Unavailable" | "DataLoss"
            ),
        }
    }

    fn labels(&self) -> Labels {
        match *self {
            Self::Http { route, method } => vec![("method", method.to_owned()), ("route", [route.0, route.1].concat())],
            Self::Grpc { service, method } => vec![
                ("grpc_method", method.to_owned()),
                ("grpc_service", service.to_owned()),
                ("grpc_type", grpc_type(service, method).to_owned()),
            ],
        }
    }

    /// The labels for the requests that ended with `code`, if that series is shown. gRPC's few codes are shown before
    /// they occur, so that a rate includes the first error.
    fn labels_with(&self, code: usize, count: u64) -> Option<Labels> {
        let code = match self {
            Self::Http { .. } if count == 0 => return None,
            Self::Http { .. } => ("code", code.to_string()),
            Self::Grpc { .. } => ("grpc_code", GRPC_CODES[code].to_owned()),
        };
        Some([code].into_iter().chain(self.labels()).collect())
    }
}

/// The series of one protocol that have had a request.
struct ActiveSeries<'a>(Vec<(&'a SeriesName, &'a SeriesCounts)>);

impl ActiveSeries<'_> {
    fn write_http(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        page.family(&["quorate_http_requests_started_total"], "Requests started.", self.started())?;
        page.family(&["quorate_http_requests_total"], "Requests completed; 499: the client left.", self.ended())?;
        page.family(&["quorate_http_request_duration_seconds"], "Time until the response starts.", self.latency())?;
        page.counter(&["quorate_http_received_bytes_total"], "Request bodies.", self.sum(|it| &it.received_bytes))?;
        page.counter(&["quorate_http_sent_bytes_total"], "Response bodies.", self.sum(|it| &it.sent_bytes))
    }

    fn write_grpc(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        page.family(&["grpc_server_started_total"], "Calls started.", self.started())?;
        page.family(&["grpc_server_handled_total"], "Calls completed.", self.ended())?;
        page.family(&["grpc_server_handling_seconds"], "Time until the status is sent.", self.latency())?;
        let names = ["quorate_grpc_received_bytes_total", "etcd_network_client_grpc_received_bytes_total"];
        page.counter(&names, "Messages from clients.", self.sum(|it| &it.received_bytes))?;
        let names = ["quorate_grpc_sent_bytes_total", "etcd_network_client_grpc_sent_bytes_total"];
        page.counter(&names, "Messages to clients.", self.sum(|it| &it.sent_bytes))
    }

    fn started(&self) -> impl Iterator<Item = (Labels, ConstCounter)> {
        self.0.iter().map(|(name, counts)| (name.labels(), ConstCounter::new(counts.started.load(Relaxed))))
    }

    fn ended(&self) -> impl Iterator<Item = (Labels, ConstCounter)> {
        self.0.iter().flat_map(|(name, counts)| {
            let by_code = counts.ended.iter().map(|count| count.load(Relaxed)).enumerate();
            by_code.filter_map(|(code, count)| Some((name.labels_with(code, count)?, ConstCounter::new(count))))
        })
    }

    fn latency(&self) -> impl Iterator<Item = (Labels, SecondsHistogram)> {
        let waits = |name: &SeriesName| matches!(name, SeriesName::Grpc { method, .. } if waits_for_clients(method));
        let timed = self.0.iter().filter(move |(name, _)| !waits(name));
        timed.map(|(name, counts)| (name.labels(), SecondsHistogram(counts.latency.timings())))
    }

    fn sum(&self, counter: fn(&SeriesCounts) -> &AtomicU64) -> u64 {
        self.0.iter().map(|(_, counts)| counter(counts).load(Relaxed)).sum()
    }
}
