//! The REST workload: puts and gets.

use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::http::{HeaderValue, Method, Request};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use super::stats::{BenchOp, BenchStats};
use super::{Bench, BenchError, BenchResult, ClientTasks, RETRY_DELAY, ReadConsistency, not_connected};
use crate::cli::common::{AdminError, CmdResult, WithExitCode, bail, eprint_line};
use crate::client::{ClientError, Connection, Endpoint, TIMEOUT};

pub(super) async fn start(bench: &Arc<Bench>, api: &[Endpoint]) -> BenchResult<(Arc<BenchStats>, ClientTasks)> {
    let mut connections = Vec::new();
    for client in 0..bench.clients as usize {
        let mut opened = BenchClient::open(&api[client % api.len()]).await.map_err(not_connected)?;
        // Let each node verify the password once, instead of for all clients concurrently.
        if client < api.len() && opened.authorization.is_some() {
            let denial =
                opened.exchange(&Method::GET, "/auth/me", None).await.err().filter(AdminError::is_auth_failure);
            denial.map_or(Ok(()), |denial| Err(WithExitCode::of(&denial, BenchError::Nothing)))?;
        }
        connections.push(opened);
    }
    if bench.reads > 0 {
        eprint_line(&format!("writing {} keys", bench.keys));
        connections = fill(bench, connections).await.map_err(|error| WithExitCode::of(&error, BenchError::Nothing))?;
    }
    let stats = bench.start_stats();
    let clients = (0..).zip(connections).map(|(number, client)| work(bench.clone(), number, client, stats.clone()));
    Ok((stats.clone(), clients.collect()))
}

/// Writes every key once.
async fn fill(bench: &Arc<Bench>, connections: Vec<BenchClient>) -> CmdResult<Vec<BenchClient>> {
    let mut clients = JoinSet::new();
    for (number, mut connection) in (0..).zip(connections) {
        let value = bench.value();
        let bench = bench.clone();
        clients.spawn(async move {
            for key in (number..bench.keys).step_by(bench.clients as usize) {
                connection.exchange(&Method::PUT, &format!("/kv/{}", bench.key(key)), Some(&value)).await?;
            }
            Ok(connection)
        });
    }
    clients.join_all().await.into_iter().collect()
}

async fn work(bench: Arc<Bench>, number: u64, mut client: BenchClient, stats: Arc<BenchStats>) -> CmdResult<()> {
    let mut rng = SmallRng::seed_from_u64(number);
    let value = bench.value();
    let read_query = if bench.consistency == ReadConsistency::Stale { "?consistency=stale" } else { "" };
    while Instant::now() < stats.end {
        let (operation, method, query, body) = if rng.random_range(0..100) < bench.reads {
            (BenchOp::Get, Method::GET, read_query, None)
        } else {
            (BenchOp::Put, Method::PUT, "", Some(&*value))
        };
        let target = format!("/kv/{}{query}", bench.key(rng.random_range(0..bench.keys)));
        let start = Instant::now();
        let outcome = client.exchange_or_reopen(&method, &target, body).await;
        if outcome.as_ref().is_err_and(AdminError::is_auth_failure) {
            return outcome;
        }
        stats.record(operation, start, outcome.map_err(|error| error.to_string()));
    }
    Ok(())
}

/// One client's connection.
struct BenchClient {
    to: Endpoint,
    connection: Connection,
    authorization: Option<HeaderValue>,
}

impl BenchClient {
    async fn open(to: &Endpoint) -> Result<Self, ClientError> {
        let authorization = to.authorization().await?;
        Ok(Self { to: to.clone(), connection: Connection::open(to).await?, authorization })
    }

    /// Sends a request and reads the whole response.
    async fn exchange(&mut self, method: &Method, target: &str, body: Option<&str>) -> CmdResult<()> {
        let body = body.map_or_else(Body::empty, |body| Body::from(body.to_owned()));
        let request = Request::builder().method(method).uri(target).header("host", self.to.to_string());
        let request = self.authorization.iter().fold(request, |request, value| request.header("authorization", value));
        let request = request.header("content-type", "application/json").body(body).map_err(AdminError::new)?;
        let Ok(response) = tokio::time::timeout(TIMEOUT, self.connection.exchange(request, false)).await else {
            bail!("{} did not respond within {} s", self.to, TIMEOUT.as_secs());
        };
        let response = response.map_err(AdminError::from_client)?;
        match AdminError::from_auth_failure(&response) {
            Some(denial) => Err(denial),
            None if response.is_success() => Ok(()),
            None => bail!("{}: {} ({})", self.to, response.detail(), response.status),
        }
    }

    /// Like `exchange`, but opens a new connection after an error.
    async fn exchange_or_reopen(&mut self, method: &Method, target: &str, body: Option<&str>) -> CmdResult<()> {
        let outcome = self.exchange(method, target, body).await;
        if outcome.is_err() {
            tokio::time::sleep(RETRY_DELAY).await;
            if let Ok(opened) = Self::open(&self.to).await {
                *self = opened;
            }
        }
        outcome
    }
}
