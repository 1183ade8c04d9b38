//! The workloads that each measure one operation of etcd's API. A wrong response counts as an error.

mod connection;
mod kv;
mod lease;
mod watch;

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::{sleep, timeout_at};
use tonic::{Code, Status};

use self::connection::BenchConnection;
use self::kv::{PutClient, RangeClient, TxnClient};
use self::lease::{KeepAliveClient, Renewer};
use self::watch::{FanOut, WatchingClient};
use super::stats::{BenchOp, BenchStats};
use super::{Bench, BenchError, BenchResult, ClientTasks, RETRY_DELAY, WorkloadKind, not_connected, status_text};
use crate::cli::common::{AdminError, CmdResult, WithExitCode, bail, code};
use crate::client::{Endpoint, RpcResult, TIMEOUT, probe};

const CLIENTS_PER_CONNECTION: usize = 16;
/// A client may begin with a write, which takes seconds on a slow disk.
const PREPARED_AT_ONCE: usize = 256;

enum LoadClient {
    Put(PutClient),
    Range(RangeClient),
    Txn(TxnClient),
    Watch(FanOut),
    Watchers(WatchingClient),
    KeepAlive(KeepAliveClient),
    Leases(Renewer),
}

pub(super) async fn start(bench: &Arc<Bench>, api: &[Endpoint]) -> BenchResult<(Arc<BenchStats>, ClientTasks)> {
    check_flags(bench).map_err(|error| WithExitCode::of(&error, BenchError::Nothing))?;
    let connections = connect(bench.clients as usize, api).await?;
    let prepared = match bench.load {
        WorkloadKind::Watch => {
            // The puts must not queue behind events.
            let writer = BenchConnection::open(&api[0]).await.map_err(not_connected)?;
            FanOut::prepare(bench, writer, &connections).await.map(|fan_out| vec![LoadClient::Watch(fan_out)])
        }
        WorkloadKind::Leases => {
            let renewers = Renewer::prepare_all(bench.leases as usize, &connections).await;
            renewers.map(|renewers| renewers.into_iter().map(LoadClient::Leases).collect())
        }
        _ => prepare_each(bench, connections, api.len()).await,
    };
    let clients = match prepared {
        Ok(clients) => clients,
        Err(status) => return Err(explain(&status, &api[0]).await),
    };
    let stats = bench.start_stats();
    let tasks = clients.into_iter().map(|client| client.run(stats.clone())).collect();
    Ok((stats, tasks))
}

fn check_flags(bench: &Bench) -> CmdResult<()> {
    if bench.reads > 0 {
        bail!(code::USAGE, "--reads requires --load rest; to read over gRPC, use --load range");
    }
    if bench.rate.is_some() || bench.compact_every.is_some() || bench.range_stream {
        bail!(code::USAGE, "--rate, --compact-every and --range-stream require --load kubernetes");
    }
    if bench.load == WorkloadKind::Leases && bench.leases < bench.clients {
        bail!(code::USAGE, "each client needs a lease; raise --leases, or lower --clients");
    }
    if bench.load == WorkloadKind::Watchers && bench.keys < bench.clients.into() {
        bail!(code::USAGE, "each client needs a key; raise --keys, or lower --clients");
    }
    Ok(())
}

/// Returns the connection of each client. The clients are assigned to the nodes in turn.
async fn connect(clients: usize, api: &[Endpoint]) -> BenchResult<Vec<BenchConnection>> {
    let mut connections: Vec<BenchConnection> = Vec::new();
    for client in 0..clients {
        let earlier_on_node = client / api.len();
        let connection = if earlier_on_node.is_multiple_of(CLIENTS_PER_CONNECTION) {
            BenchConnection::open(&api[client % api.len()]).await.map_err(not_connected)?
        } else {
            connections[client - api.len()].clone()
        };
        connections.push(connection);
    }
    Ok(connections)
}

/// Prepares independent clients. The first of each node goes alone, so that a node verifies a password only once.
async fn prepare_each(
    bench: &Arc<Bench>,
    connections: Vec<BenchConnection>,
    nodes: usize,
) -> RpcResult<Vec<LoadClient>> {
    let mut first = Vec::from_iter((0..).zip(connections).map(|(number, it)| prepare(bench, number, it)));
    let rest = first.split_off(nodes.min(first.len()));
    let mut clients = try_join_all(first).await?;
    let rest: Vec<_> = stream::iter(rest).buffered(PREPARED_AT_ONCE).try_collect().await?;
    clients.extend(rest);
    Ok(clients)
}

async fn prepare(bench: &Arc<Bench>, number: u64, connection: BenchConnection) -> RpcResult<LoadClient> {
    Ok(match bench.load {
        WorkloadKind::Put => LoadClient::Put(PutClient::prepare(bench, number, connection).await?),
        WorkloadKind::Range => LoadClient::Range(RangeClient::prepare(bench, number, connection).await?),
        WorkloadKind::Txn => LoadClient::Txn(TxnClient::prepare(bench, number, connection).await?),
        WorkloadKind::Watchers => LoadClient::Watchers(WatchingClient::prepare(bench, number, connection).await?),
        WorkloadKind::Keepalive => LoadClient::KeepAlive(KeepAliveClient::prepare(&connection).await?),
        other => unreachable!("{other:?} has its own preparation"),
    })
}

/// The error for a failed preparation.
pub(super) async fn explain(status: &Status, node: &Endpoint) -> WithExitCode<BenchError> {
    if let Some(denial) = AdminError::from_grpc_auth_failure(status) {
        return WithExitCode::of(&denial, BenchError::Nothing);
    }
    if status.code() != Code::Unknown {
        return BenchError::Nothing(status_text(status)).into();
    }
    // An HTTP/2 error does not reveal a rejected certificate, or a port that requires TLS.
    match probe(node).await {
        Err(error) => not_connected(error),
        Ok(()) => BenchError::Unreachable(format!("no gRPC response: {}", status.message())).into(),
    }
}

impl LoadClient {
    /// One deadline for the whole run costs less than a timer for each request.
    async fn run(mut self, stats: Arc<BenchStats>) -> CmdResult<()> {
        let deadline = stats.end + TIMEOUT;
        if let Ok(outcome) = timeout_at(deadline.into(), self.repeat(&stats)).await {
            return outcome;
        }
        stats.add_error(self.operation(), format!("a request had no response {} s after the run", TIMEOUT.as_secs()));
        Ok(())
    }

    async fn repeat(&mut self, stats: &BenchStats) -> CmdResult<()> {
        while Instant::now() < stats.end {
            let Err(status) = self.operate(stats).await else { continue };
            if let Some(denial) = AdminError::from_grpc_auth_failure(&status) {
                return Err(denial);
            }
            // An error counts in the warm-up too, because it may end the client.
            stats.add_error(self.operation(), status_text(&status));
            // The responses on a stream may no longer match its requests.
            if matches!(self, Self::Watch(_) | Self::Watchers(_) | Self::KeepAlive(_) | Self::Leases(_)) {
                break;
            }
            sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    /// Runs one operation, and records it if it succeeds.
    async fn operate(&mut self, stats: &BenchStats) -> RpcResult<()> {
        let start = Instant::now();
        match self {
            Self::Put(client) => client.put().await?,
            Self::Range(client) => client.read().await?,
            Self::Txn(client) => client.update().await?,
            Self::Watchers(client) => client.put_and_receive().await?,
            Self::KeepAlive(client) => client.renew().await?,
            // These record their own latencies.
            Self::Watch(fan_out) => return fan_out.deliver(stats).await,
            Self::Leases(renewer) => return renewer.renew_on_schedule(stats).await,
        }
        stats.record(self.operation(), start, Ok(()));
        Ok(())
    }

    fn operation(&self) -> BenchOp {
        match self {
            Self::Put(_) => BenchOp::Put,
            Self::Range(_) => BenchOp::Range,
            Self::Txn(_) => BenchOp::Txn,
            Self::Watch(_) | Self::Watchers(_) => BenchOp::Watch,
            Self::KeepAlive(_) | Self::Leases(_) => BenchOp::KeepAlive,
        }
    }
}
