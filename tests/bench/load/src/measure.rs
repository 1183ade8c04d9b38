//! Runs the clients for a fixed time, and measures throughput, latency and CPU time.

use std::fmt;
use std::time::{Duration, Instant};

use crate::Result;
use crate::loads::Client;

/// The unit of times in `/proc`, regardless of the kernel's tick rate.
const TICK: Duration = Duration::from_millis(10);

pub(crate) struct Measurement {
    pub(crate) operations: usize,
    took: Duration,
    p99: Duration,
    server_cpu: Duration,
    client_cpu: Duration,
    resident_mb: u64,
}

impl fmt::Display for Measurement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let each_us = |cpu: Duration| cpu.as_secs_f64() * 1e6 / self.operations as f64;
        let per_second = self.operations as f64 / self.took.as_secs_f64();
        let p99_ms = self.p99.as_secs_f64() * 1e3;
        let server_us = each_us(self.server_cpu);
        let client_us = each_us(self.client_cpu);
        write!(out, "{per_second:.3} {p99_ms:.3} {server_us:.1} {client_us:.1} {}", self.resident_mb)
    }
}

/// Operations still in flight at the end are awaited and counted, so that a final stall is measured too.
pub(crate) async fn measure(clients: &mut Vec<Client>, time: Duration, servers: &[u32]) -> Result<Measurement> {
    let own = [std::process::id()];
    let servers_before = cpu(servers)?;
    let own_before = cpu(&own)?;
    let started = Instant::now();
    let tasks: Vec<_> = clients.drain(..).map(|client| tokio::spawn(work(client, started + time))).collect();
    let mut latencies = Vec::new();
    for task in tasks {
        let (client, client_latencies) = task.await??;
        clients.push(client);
        latencies.extend(client_latencies);
    }
    let took = started.elapsed();
    let server_cpu = cpu(servers)? - servers_before;
    let client_cpu = cpu(&own)? - own_before;
    latencies.sort_unstable();
    let p99 = *latencies.get(latencies.len() * 99 / 100).ok_or("no operation was done")?;
    Ok(Measurement {
        operations: latencies.len(),
        took,
        p99,
        server_cpu,
        client_cpu,
        resident_mb: resident_mb(servers)?,
    })
}

async fn work(mut client: Client, until: Instant) -> Result<(Client, Vec<Duration>)> {
    let mut latencies = Vec::new();
    while Instant::now() < until {
        client.operate(&mut latencies).await?;
    }
    Ok((client, latencies))
}

/// The resident memory of these processes.
fn resident_mb(pids: &[u32]) -> Result<u64> {
    let mut kib = 0;
    for pid in pids {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).ok_or("a node has exited")?;
        kib += resident.trim_end_matches("kB").trim().parse::<u64>()?;
    }
    Ok(kib * 1024 / 1_000_000)
}

/// User and system time of these processes.
fn cpu(pids: &[u32]) -> Result<Duration> {
    let mut sum = Duration::ZERO;
    for pid in pids {
        let path = format!("/proc/{pid}/stat");
        let stat = std::fs::read_to_string(&path).map_err(|error| format!("cannot read {path}: {error}"))?;
        let after_name = stat.rsplit(')').next().unwrap_or_default();
        for ticks in after_name.split_whitespace().skip(11).take(2) {
            sum += TICK * ticks.parse::<u32>()?;
        }
    }
    Ok(sum)
}
