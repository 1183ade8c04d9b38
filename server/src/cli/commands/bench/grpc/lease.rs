//! The workloads `keepalive` and `leases`. The cluster chooses the ids. The leases have no keys, and expire afterwards.

use std::time::{Duration, Instant};

use quorate_store::inside::etcd_messages::{LeaseGrantRequest, LeaseGrantResponse, LeaseId, LeaseKeepAliveResponse};
use tokio::time::{sleep_until, timeout_at};

use super::connection::{BenchConnection, ensure, stream_ended};
use crate::cli::commands::bench::stats::{BenchOp, BenchStats};
use crate::cli::common::eprint_line;
use crate::client::{GrpcCall, RpcResult, with_timeout};

const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
/// The TTL in the workload `keepalive`, which outlasts the preparation of the other clients.
const LONG_TTL_S: i64 = 100;
/// The TTL in the workload `leases`.
const SHORT_TTL_S: i64 = 9;
/// etcd's clients renew a lease after a third of its TTL.
const PERIOD: Duration = Duration::from_secs(SHORT_TTL_S as u64 / 3);
/// How many grants or renewals are in flight during the preparation.
const WINDOW: usize = 512;

/// Renews one lease back to back.
pub(super) struct KeepAliveClient {
    lease: Lease,
    stream: GrpcCall,
}

/// Renews its share of many leases, evenly spread over time, whether or not earlier renewals have a response.
pub(super) struct Renewer {
    leases: Vec<Lease>,
    stream: GrpcCall,
    /// The delay of the first renewal, so that the clients take turns.
    offset: Duration,
}

#[derive(Clone, Copy)]
struct Lease {
    id: i64,
    /// As granted: a cluster may have a minimum.
    ttl_s: i64,
}

impl KeepAliveClient {
    pub(super) async fn prepare(connection: &BenchConnection) -> RpcResult<Self> {
        let lease = finish_grant(start_grant(connection, LONG_TTL_S)?).await?;
        Ok(Self { lease, stream: connection.stream(KEEP_ALIVE)? })
    }

    pub(super) async fn renew(&mut self) -> RpcResult<()> {
        self.stream.send(&LeaseId { id: self.lease.id });
        finish_renewal(&mut self.stream, self.lease).await
    }
}

impl Renewer {
    /// Grants `count` leases, at least one for each client. Earlier leases are kept alive meanwhile.
    pub(super) async fn prepare_all(count: usize, clients: &[BenchConnection]) -> RpcResult<Vec<Self>> {
        eprint_line(&format!("granting {count} leases"));
        let mut renewers = Vec::new();
        let mut renewed_at = Instant::now();
        let mut granted = 0;
        while granted < count {
            // The window grows from one request, so that a node does not verify a password many times concurrently.
            let window = granted.clamp(1, WINDOW).min(count - granted);
            let mut grants = Vec::new();
            for number in granted..granted + window {
                grants.push(start_grant(&clients[number % clients.len()], SHORT_TTL_S)?);
            }
            for grant in grants {
                let lease = finish_grant(grant).await?;
                // A client's stream opens with its first lease.
                if let Some(connection) = clients.get(granted) {
                    let offset = PERIOD.mul_f64(granted as f64 / count as f64);
                    renewers.push(Self { leases: Vec::new(), stream: connection.stream(KEEP_ALIVE)?, offset });
                }
                renewers[granted % clients.len()].leases.push(lease);
                granted += 1;
            }
            if renewed_at.elapsed() >= PERIOD || granted == count {
                renewed_at = Instant::now();
                Self::renew_all(&mut renewers).await?;
            }
        }
        Ok(renewers)
    }

    /// Runs until the end of the benchmark. Latency counts from the scheduled time, which avoids coordinated omission.
    pub(super) async fn renew_on_schedule(&mut self, stats: &BenchStats) -> RpcResult<()> {
        let count = self.leases.len();
        let interval = PERIOD.div_f64(count as f64);
        // Responses arrive in the order of the requests, so both follow the same schedule.
        let mut sent = 0;
        let mut received = 0;
        let mut next_due = stats.start + self.offset;
        let mut oldest_due = next_due;
        loop {
            let now = Instant::now();
            // Renewals in flight at the end still count, or a final stall would go unnoticed.
            if oldest_due >= stats.end {
                sleep_until(stats.end.into()).await;
                return Ok(());
            }
            while next_due <= now {
                self.stream.send(&LeaseId { id: self.leases[sent % count].id });
                sent += 1;
                next_due += interval;
            }
            // This also bounds the queue of requests.
            let backlog = now.saturating_duration_since(oldest_due);
            ensure(backlog.as_secs() < SHORT_TTL_S as u64, "a renewal had no response within the TTL; lower --leases")?;
            let renewal = finish_renewal(&mut self.stream, self.leases[received % count]);
            let Ok(outcome) = timeout_at(next_due.into(), renewal).await else { continue };
            outcome?;
            stats.record(BenchOp::KeepAlive, oldest_due, Ok(()));
            received += 1;
            oldest_due += interval;
        }
    }

    /// Renews every lease once, in the order of the grants.
    async fn renew_all(renewers: &mut [Self]) -> RpcResult<()> {
        let clients = renewers.len();
        let count: usize = renewers.iter().map(|renewer| renewer.leases.len()).sum();
        for number in 0..count + WINDOW {
            if let Some(oldest) = number.checked_sub(WINDOW) {
                let Self { leases, stream, .. } = &mut renewers[oldest % clients];
                with_timeout(finish_renewal(stream, leases[oldest / clients])).await?;
            }
            if number < count {
                let Self { leases, stream, .. } = &mut renewers[number % clients];
                stream.send(&LeaseId { id: leases[number / clients].id });
            }
        }
        Ok(())
    }
}

fn start_grant(connection: &BenchConnection, ttl_s: i64) -> RpcResult<GrpcCall> {
    connection.start("/etcdserverpb.Lease/LeaseGrant", &LeaseGrantRequest { ttl: ttl_s, id: 0 })
}

async fn finish_grant(mut call: GrpcCall) -> RpcResult<Lease> {
    let response: LeaseGrantResponse = with_timeout(call.response()).await?;
    Ok(Lease { id: response.id, ttl_s: response.ttl })
}

/// Cancel safe.
async fn finish_renewal(stream: &mut GrpcCall, lease: Lease) -> RpcResult<()> {
    let response: LeaseKeepAliveResponse = stream.message().await?.ok_or_else(stream_ended)?;
    ensure(response.ttl > 0, "a lease expired before its renewal; lower --leases or --clients")?;
    ensure(response.id == lease.id && response.ttl == lease.ttl_s, "a renewal returned another lease or TTL")
}
