//! Operation counts and latency histograms of a benchmark, and their output.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use quorate::inside::lock;
use serde::Serialize;

use crate::cli::common::eprint_line;

/// Precision of the latencies: 0.1 %.
const SIGNIFICANT_DIGITS: u8 = 3;

/// In the order of the result rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BenchOp {
    Put,
    Get,
    Range,
    Txn,
    /// From sending a put until one of the clients receives its event.
    Watch,
    KeepAlive,
    Update,
    /// From sending an update until a watcher receives it.
    Event,
    /// All pages of a list.
    List,
    Compact,
}

/// The measurements after the warm-up.
pub(super) struct BenchStats {
    pub(super) start: Instant,
    pub(super) warm_up_end: Instant,
    pub(super) end: Instant,
    state: Mutex<BenchState>,
}

#[derive(Default)]
struct BenchState {
    by_op: BTreeMap<BenchOp, OpStats>,
    first_error: Option<String>,
}

struct OpStats {
    /// Latencies of the operations that succeeded, in microseconds.
    latencies: Histogram<u64>,
    errors: u64,
}

/// One row of the result; latencies in milliseconds.
#[derive(Debug, Serialize)]
pub(super) struct BenchRow {
    operation: String,
    clients: u32,
    seconds: f64,
    succeeded: u64,
    errors: u64,
    per_second: f64,
    p50_ms: f64,
    p90_ms: f64,
    p99_ms: f64,
    p999_ms: f64,
    max_ms: f64,
}

impl OpStats {
    fn new() -> Self {
        let latencies = Histogram::new(SIGNIFICANT_DIGITS).expect("a histogram can have this many digits");
        Self { latencies, errors: 0 }
    }

    fn row(&self, operation: String, clients: u32, elapsed: Duration) -> BenchRow {
        let latencies = &self.latencies;
        let seconds = elapsed.as_secs_f64();
        let ms = |micros: u64| micros as f64 / 1_000.0;
        let at = |quantile| ms(latencies.value_at_quantile(quantile));
        BenchRow {
            operation,
            clients,
            seconds,
            succeeded: latencies.len(),
            errors: self.errors,
            per_second: latencies.len() as f64 / seconds,
            p50_ms: at(0.5),
            p90_ms: at(0.9),
            p99_ms: at(0.99),
            p999_ms: at(0.999),
            max_ms: ms(latencies.max()),
        }
    }
}

impl BenchStats {
    pub(super) fn new(warm_up: Duration, measured: Duration) -> Self {
        let start = Instant::now();
        Self { start, warm_up_end: start + warm_up, end: start + warm_up + measured, state: Mutex::default() }
    }

    /// Records an operation that has just ended, unless it started during the warm-up.
    pub(super) fn record(&self, operation: BenchOp, started: Instant, outcome: Result<(), String>) {
        if started >= self.warm_up_end {
            self.add(operation, started.elapsed(), outcome);
        }
    }

    pub(super) fn add(&self, operation: BenchOp, latency: Duration, outcome: Result<(), String>) {
        let state = &mut *lock(&self.state);
        let op = state.by_op.entry(operation).or_insert_with(OpStats::new);
        match outcome {
            // Cannot fail: the histogram resizes automatically.
            Ok(()) => drop(op.latencies.record(latency.as_micros().try_into().unwrap_or(u64::MAX))),
            Err(error) => {
                op.errors += 1;
                state.first_error.get_or_insert(error);
            }
        }
    }

    pub(super) fn add_error(&self, operation: BenchOp, error: String) {
        self.add(operation, Duration::ZERO, Err(error));
    }

    pub(super) fn first_error(&self) -> Option<String> {
        lock(&self.state).first_error.clone()
    }

    /// # Errors
    /// No operation succeeded. The error is the reason.
    pub(super) fn rows(&self, clients: u32) -> Result<Vec<BenchRow>, String> {
        let state = lock(&self.state);
        if state.by_op.values().all(|op| op.latencies.is_empty()) {
            return Err(state.first_error.clone().unwrap_or_else(|| "the time was too short".into()));
        }
        let name = |operation| format!("{operation:?}").to_lowercase();
        let measured = self.end - self.warm_up_end;
        Ok(state.by_op.iter().map(|(operation, op)| op.row(name(*operation), clients, measured)).collect())
    }

    /// Prints one line each second. `tests/lib/harness/load.py` starts to measure at the last line of the warm-up.
    pub(super) async fn show_progress(self: Arc<Self>, warm_up: u64, seconds: u64) {
        let mut before = 0;
        let mut every = tokio::time::interval(Duration::from_secs(1));
        every.tick().await;
        for second in 1..=warm_up + seconds {
            every.tick().await;
            if second <= warm_up {
                eprint_line(&format!("warming up: {second} of {warm_up} s"));
                continue;
            }
            let state = lock(&self.state);
            let done: u64 = state.by_op.range(..BenchOp::Event).map(|(_, op)| op.latencies.len()).sum();
            let errors: u64 = state.by_op.values().map(|op| op.errors).sum();
            let elapsed = second - warm_up;
            let rate = done - before;
            eprint_line(&format!("{elapsed} of {seconds} s: {rate} operations/s, {errors} errors"));
            before = done;
        }
    }
}

/// Each operation and its rate per second, separated by a tab.
pub(super) fn rates(rows: &[BenchRow]) -> String {
    rows.iter().map(|row| format!("{}\t{:.0}\n", row.operation, row.per_second)).collect()
}

pub(super) fn table(rows: &[BenchRow]) -> String {
    let mut text = format!(
        "{:<9} {:>8} {:>10} {:>9} {:>9} {:>9} {:>9} {:>9} {:>7}\n",
        "OPERATION", "CLIENTS", "PER SECOND", "P50 MS", "P90 MS", "P99 MS", "P99.9 MS", "MAX MS", "ERRORS"
    );
    for row in rows {
        let BenchRow { operation, clients, per_second, p50_ms, p90_ms, p99_ms, p999_ms, max_ms, errors, .. } = row;
        text += &format!(
            "{operation:<9} {clients:>8} {per_second:>10.0} {p50_ms:>9.2} {p90_ms:>9.2} {p99_ms:>9.2} {p999_ms:>9.2} \
             {max_ms:>9.2} {errors:>7}\n"
        );
    }
    text
}

#[test]
fn results_exclude_the_warm_up() {
    let stats = BenchStats::new(Duration::from_secs(60), Duration::from_secs(2));
    stats.record(BenchOp::Get, Instant::now(), Ok(()));
    assert_eq!(stats.rows(3).expect_err("there is nothing"), "the time was too short");
    for ms in 1..=100 {
        stats.add(BenchOp::Put, Duration::from_millis(ms), Ok(()));
    }
    stats.add(BenchOp::Put, Duration::from_secs(9), Err("lost".into()));
    let rows = stats.rows(3).expect("there is something");
    let [row] = &rows[..] else { panic!("{rows:?}") };
    assert_eq!((&*row.operation, row.succeeded, row.errors, row.clients, row.per_second), ("put", 100, 1, 3, 50.0));
    assert!((98.9..99.2).contains(&row.p99_ms), "{row:?}");
    assert_eq!(table(&rows).lines().count(), 2);
}
