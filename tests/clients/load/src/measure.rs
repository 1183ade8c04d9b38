//! Runs the clients for a fixed time, and measures throughput, latency and CPU time.

use std::fmt;
use std::time::{Duration, Instant};

use crate::Result;
use crate::loads::Client;

/// The unit of times in `/proc`, regardless of the kernel's tick rate.
const TICK: Duration = Duration::from_millis(10);

pub(crate) struct Measurement {
    operations: usize,
    took: Duration,
    p99: Duration,
    server_cpu: Duration,
    client_cpu: Duration,
}

impl fmt::Display for Measurement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let each_us = |cpu: Duration| cpu.as_secs_f64() * 1e6 / self.operations as f64;
        let (per_second, p99_ms) = (self.operations as f64 / self.took.as_secs_f64(), self.p99.as_secs_f64() * 1e3);
        write!(out, "{per_second:.3} {p99_ms:.3} {:.1} {:.1}", each_us(self.server_cpu), each_us(self.client_cpu))
    }
}

/// Operations still in flight at the end are awaited and counted, so that a final stall is measured too.
pub(crate) async fn measure(clients: &mut Vec<Client>, time: Duration, servers: &[u32]) -> Result<Measurement> {
    let own = [std::process::id()];
    let (servers_before, own_before, started) = (cpu(servers)?, cpu(&own)?, Instant::now());
    let tasks: Vec<_> = clients.drain(..).map(|client| tokio::spawn(work(client, started + time))).collect();
    let mut latencies = Vec::new();
    for task in tasks {
        let (client, client_latencies) = task.await??;
        clients.push(client);
        latencies.extend(client_latencies);
    }
    let (took, server_cpu, client_cpu) = (started.elapsed(), cpu(servers)? - servers_before, cpu(&own)? - own_before);
    latencies.sort_unstable();
    let p99 = *latencies.get(latencies.len() * 99 / 100).ok_or("no operation was done")?;
    Ok(Measurement { operations: latencies.len(), took, p99, server_cpu, client_cpu })
}

async fn work(mut client: Client, until: Instant) -> Result<(Client, Vec<Duration>)> {
    let mut latencies = Vec::new();
    while Instant::now() < until {
        client.operate(&mut latencies).await?;
    }
    Ok((client, latencies))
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
