//! Many leases, each renewed at a third of its time to live, as etcd's clients do. The renewals are spread evenly over
//! time, and are sent whether or not earlier ones have a response.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::grpc::{Connection, Stream};
use crate::{Result, etcd};

const LEASES: usize = 100_000;
const TTL_S: u64 = 9;
const PERIOD: Duration = Duration::from_secs(TTL_S / 3);
/// How many grants or renewals are in flight during the preparation.
const WINDOW: usize = 512;

/// The leases of one client.
pub(crate) struct Renewer {
    leases: Vec<u64>,
    stream: Stream,
    /// The position of the next lease, and when it is due; `None` until the first renewal.
    next: Option<(usize, Instant)>,
    /// The renewals without a response: the lease, and when it was due.
    pending: VecDeque<(u64, Instant)>,
}

/// Grants all leases, and returns a renewer for each connection. Earlier leases are kept alive meanwhile.
pub(crate) async fn prepare(connections: &mut [Connection]) -> Result<Vec<Renewer>> {
    let mut renewers = Vec::new();
    for connection in connections.iter_mut() {
        let lease = connection.call(etcd::GRANT, &etcd::grant(TTL_S)).await?.number(etcd::LEASE_ID)?;
        let mut stream = connection.stream(etcd::KEEP_ALIVE, &etcd::keep_alive(lease)).await?;
        await_renewal(&mut stream, lease, TTL_S).await?;
        renewers.push(Renewer { leases: vec![lease], stream, next: None, pending: VecDeque::new() });
    }
    let mut renewed_at = Instant::now();
    let clients = connections.len();
    for first in (clients..LEASES).step_by(WINDOW) {
        let mut grants = Vec::new();
        for client in (first..LEASES.min(first + WINDOW)).map(|number| number % clients) {
            grants.push((client, connections[client].start(etcd::GRANT, &etcd::grant(TTL_S)).await?));
        }
        for (client, grant) in grants {
            renewers[client].leases.push(grant.response().await?.number(etcd::LEASE_ID)?);
        }
        if renewed_at.elapsed() >= PERIOD || first + WINDOW >= LEASES {
            renewed_at = Instant::now();
            for renewer in &mut renewers {
                renewer.renew_all().await?;
            }
        }
    }
    Ok(renewers)
}

impl Renewer {
    /// Sends the renewals that become due until a response arrives. Returns the latency of that renewal.
    pub(crate) async fn operate(&mut self) -> Result<Duration> {
        let interval = PERIOD / u32::try_from(self.leases.len())?;
        // Clients start at different times.
        let offset = interval * (self.leases[0] % 997) as u32 / 997;
        let (position, due) = self.next.get_or_insert_with(|| (0, Instant::now() + offset));
        loop {
            while *due <= Instant::now() {
                self.stream.send(&etcd::keep_alive(self.leases[*position]))?;
                self.pending.push_back((self.leases[*position], *due));
                *position = (*position + 1) % self.leases.len();
                *due += interval;
            }
            let Some(&(lease, was_due)) = self.pending.front() else {
                tokio::time::sleep_until((*due).into()).await;
                continue;
            };
            if let Ok(renewed) =
                tokio::time::timeout_at((*due).into(), await_renewal(&mut self.stream, lease, TTL_S)).await
            {
                self.pending.pop_front();
                return renewed.map(|()| was_due.elapsed());
            }
        }
    }

    async fn renew_all(&mut self) -> Result<()> {
        for leases in self.leases.chunks(WINDOW) {
            leases.iter().try_for_each(|lease| self.stream.send(&etcd::keep_alive(*lease)))?;
            for lease in leases {
                await_renewal(&mut self.stream, *lease, TTL_S).await?;
            }
        }
        Ok(())
    }
}

/// Cancel safe.
pub(crate) async fn await_renewal(stream: &mut Stream, lease: u64, ttl_s: u64) -> Result<()> {
    let response = stream.response().await?;
    let is_renewed = response.number(etcd::LEASE_ID)? == lease && response.number(etcd::LEASE_TTL)? == ttl_s;
    response.ensure(is_renewed, "the lease with its full TTL")
}
