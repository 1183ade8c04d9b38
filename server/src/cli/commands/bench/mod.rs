//! `quorate bench`: measures the throughput and latency of a running cluster.

mod grpc;
mod kubernetes;
mod rest;
mod stats;

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum, value_parser};
use quorate_store::inside::util::comma_list::{CommaList, items};
use quorate_store::inside::util::url::Url;
use tokio::task::JoinSet;
use tonic::Status;

use self::stats::{BenchStats, rates, table};
use crate::cli::common::{AuthFlags, CmdResult, OutputFlag, OutputFormat, WithExitCode, eprint_line};
use crate::client::{ClientError, Endpoints};

/// How long a client waits after an error.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The prefix of every key.
const PREFIX: &str = "bench-";

/// The client tasks. An authentication, permission or TLS failure aborts the benchmark.
type ClientTasks = JoinSet<CmdResult<()>>;
type BenchResult<T> = Result<T, WithExitCode<BenchError>>;

/// The options of a benchmark: the workload and the target nodes.
#[derive(Clone, Debug, Args)]
pub struct Bench {
    /// Comma-separated API addresses; the clients are spread over them
    #[arg(long, env = "QUORATE_API", value_name = "ADDR,…", default_value = "127.0.0.1:8080")]
    api: Vec<CommaList<Url>>,
    /// The workload
    #[arg(long, value_enum, default_value_t = WorkloadKind::Rest)]
    load: WorkloadKind,
    /// Number of clients, each with one request in flight, except with --load leases
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = value_parser!(u32).range(1..=10_000))]
    clients: u32,
    /// How long to measure, in seconds
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// Warm-up time before the measurement, in seconds
    #[arg(long, value_name = "S", default_value_t = 2, value_parser = value_parser!(u64).range(0..=3_600))]
    warm_up: u64,
    /// With --load rest: percentage of reads; if not 0, all keys are written first
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = value_parser!(u32).range(0..=100))]
    reads: u32,
    /// Consistency of the reads
    #[arg(long, value_enum, default_value_t = ReadConsistency::Linearizable)]
    consistency: ReadConsistency,
    /// Number of keys, chosen uniformly; they are named bench-… and remain in the store
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = value_parser!(u64).range(1..))]
    keys: u64,
    /// Size of a key, in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 32, value_parser = value_parser!(u32).range(26..=1_024))]
    key_bytes: u32,
    /// Size of a value, in bytes; with --load rest it is a JSON string
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = value_parser!(u32).range(2..=(64 << 20)))]
    value_bytes: u32,
    /// With etcd's API: random values, which an archive cannot compress
    #[arg(long)]
    random_values: bool,
    /// With --load kubernetes: updates per second, instead of as many as possible
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// With --load kubernetes: pause between lists, in seconds; 0 disables lists
    #[arg(long, value_name = "S", default_value_t = 10)]
    list_every: u16,
    /// With --load kubernetes: list with RangeStream instead of in pages; needs Quorate or etcd 3.7
    #[arg(long)]
    range_stream: bool,
    /// With --load kubernetes: interval between compactions, in seconds; needs a store without other keys
    #[arg(long, value_name = "S", value_parser = value_parser!(u16).range(1..))]
    compact_every: Option<u16>,
    /// With --load leases: number of leases
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=10_000_000))]
    #[arg(requires = "load")]
    leases: u32,
    /// The same as -o json
    #[arg(long, hide = true)]
    json: bool,
    #[command(flatten)]
    output: OutputFlag,
    #[command(flatten)]
    auth: Box<AuthFlags>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum WorkloadKind {
    /// REST puts and gets, with one connection per client
    Rest,
    /// etcd's API as Kubernetes uses it: conditional updates, one watcher per node, full lists in pages of 500
    Kubernetes,
    /// etcd's API: puts of random keys
    Put,
    /// etcd's API: each client reads its own key
    Range,
    /// etcd's API: each client puts its own key if its revision is unchanged
    Txn,
    /// etcd's API: all clients watch one key, which is put again when all have the event
    Watch,
    /// etcd's API: each key has a watcher; a client puts one of its keys, and waits for the event
    Watchers,
    /// etcd's API: each client renews its own lease back to back
    Keepalive,
    /// etcd's API: many leases with a TTL of 9 s, each renewed every 3 s
    Leases,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ReadConsistency {
    Linearizable,
    Stale,
}

/// Why a benchmark has no result.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// A node cannot be reached.
    #[error("{0}; set --api to the API of running nodes")]
    Unreachable(String),
    /// No operation succeeded. Holds the first error.
    #[error("no operation succeeded: {0}")]
    Nothing(String),
}

impl Bench {
    /// Runs the benchmark, prints its progress on stderr, and returns the result table or JSON.
    ///
    /// # Errors
    /// See [`BenchError`].
    pub async fn run(self) -> Result<String, BenchError> {
        self.measure().await.map_err(|coded| coded.error)
    }

    /// [`Self::run`], with an exit code.
    pub(crate) async fn measure(self) -> Result<String, WithExitCode<BenchError>> {
        let api = Endpoints::new(items(self.api.clone()), self.auth.credentials());
        let api = api.expect("no list is empty").reachable().await;
        let bench = Arc::new(self);
        let (stats, mut clients) = match bench.load {
            WorkloadKind::Rest => rest::start(&bench, &api).await?,
            WorkloadKind::Kubernetes => kubernetes::start(&bench, &api).await?,
            _ => grpc::start(&bench, &api).await?,
        };
        let progress = tokio::spawn(stats.clone().show_progress(bench.warm_up, bench.seconds));
        let mut denial = None;
        while denial.is_none()
            && let Some(ended) = clients.join_next().await
        {
            denial = ended.expect("no client panics").err();
        }
        progress.abort();
        denial.map_or(Ok(()), |denial| Err(WithExitCode::of(&denial, BenchError::Nothing)))?;
        let rows = stats.rows(bench.clients).map_err(BenchError::Nothing)?;
        if let Some(error) = stats.first_error() {
            eprint_line(&format!("the first error: {error}"));
            if Instant::now() < stats.end {
                eprint_line("the run ended early, so its rates are too low");
            }
        }
        Ok(match if bench.json { OutputFormat::Json } else { bench.output.format } {
            OutputFormat::Text => table(&rows),
            OutputFormat::Json => serde_json::to_string(&rows).expect("rows are JSON") + "\n",
            OutputFormat::Raw => rates(&rows),
        })
    }

    /// Starts the warm-up.
    fn start_stats(&self) -> Arc<BenchStats> {
        Arc::new(BenchStats::new(Duration::from_secs(self.warm_up), Duration::from_secs(self.seconds)))
    }

    fn key(&self, number: u64) -> String {
        format!("{PREFIX}{number:0width$}", width = self.key_bytes as usize - PREFIX.len())
    }

    /// A value for etcd's API.
    fn binary_value(&self) -> Vec<u8> {
        let mut value = vec![b'x'; self.value_bytes as usize];
        if self.random_values {
            rand::fill(&mut value[..]);
        }
        value
    }

    fn value(&self) -> String {
        format!("\"{}\"", "x".repeat(self.value_bytes as usize - 2))
    }
}

fn not_connected(error: ClientError) -> WithExitCode<BenchError> {
    WithExitCode::from_client(error, BenchError::Nothing, BenchError::Unreachable)
}

fn status_text(error: &Status) -> String {
    format!("{} ({:?})", error.message(), error.code())
}

#[test]
fn keys_and_values_have_the_configured_size() {
    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        bench: Bench,
    }
    let Line { bench } = clap::Parser::parse_from(["bench", "--key-bytes", "26", "--value-bytes", "9"]);
    assert_eq!(bench.value(), "\"xxxxxxx\"");
    assert_eq!(
        [7, u64::MAX].map(|number| bench.key(number)),
        ["bench-00000000000000000007", "bench-18446744073709551615"]
    );
}
