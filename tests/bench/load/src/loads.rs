//! The workloads. Each client checks its responses. Except with [`leases`], it has one operation in flight.

use std::str::FromStr;
use std::time::{Duration, Instant};

use crate::endpoint::Endpoint;
use crate::grpc::{Connection, Stream};
use crate::leases::{self, Renewer, await_renewal};
use crate::{Result, etcd};

const CLIENTS_PER_CONNECTION: u64 = 16;
const PUT_KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 256;
const LEASE_TTL_S: u64 = 100;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Load {
    Put,
    Range,
    Txn,
    Watch,
    KeepAlive,
    Leases,
}

impl FromStr for Load {
    type Err = &'static str;

    fn from_str(name: &str) -> std::result::Result<Self, Self::Err> {
        match name {
            "put" => Ok(Self::Put),
            "range" => Ok(Self::Range),
            "txn" => Ok(Self::Txn),
            "watch" => Ok(Self::Watch),
            "keepalive" => Ok(Self::KeepAlive),
            "leases" => Ok(Self::Leases),
            _ => Err("the loads are put, range, txn, watch, keepalive and leases"),
        }
    }
}

pub(crate) struct Client {
    connection: Connection,
    number: u64,
    round: u64,
    work: Work,
}

enum Work {
    Put { revision: u64 },
    Range,
    Txn { revision: u64 },
    FanOut { watchers: Vec<Stream> },
    KeepAlive { lease: u64, stream: Stream },
    Leases(Renewer),
}

/// Connects the clients, and creates their keys, leases or watchers.
pub(crate) async fn prepare(load: Load, count: u64, endpoint: &Endpoint<'_>) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    let mut watchers = Vec::new();
    let mut renewing = Vec::new();
    let mut connection = endpoint.connect().await?;
    for number in 0..count {
        if number > 0 && number.is_multiple_of(CLIENTS_PER_CONNECTION) {
            connection = endpoint.connect().await?;
        }
        let work = match load {
            Load::Put => Work::Put { revision: 0 },
            Load::Range => create_key(&mut connection, number).await.map(|_| Work::Range)?,
            Load::Txn => Work::Txn { revision: create_key(&mut connection, number).await? },
            Load::KeepAlive => create_lease(&mut connection).await?,
            Load::Leases => {
                renewing.push(connection.clone());
                continue;
            }
            Load::Watch => {
                watchers.push(create_watcher(&mut connection).await?);
                continue;
            }
        };
        clients.push(Client { connection: connection.clone(), number, round: 0, work });
    }
    if load == Load::Watch {
        let connection = endpoint.connect().await?;
        clients.push(Client { connection, number: 0, round: 0, work: Work::FanOut { watchers } });
    }
    if load == Load::Leases {
        for (renewer, connection) in leases::prepare(&mut renewing).await?.into_iter().zip(renewing) {
            clients.push(Client { connection, number: 0, round: 0, work: Work::Leases(renewer) });
        }
    }
    Ok(clients)
}

impl Client {
    /// Runs one operation and records its latency. The watch workload runs one put and records a latency per event.
    pub(crate) async fn operate(&mut self, latencies: &mut Vec<Duration>) -> Result<()> {
        self.round += 1;
        let started = Instant::now();
        let own_key = key(self.number);
        let new_value = value(self.round);
        match &mut self.work {
            Work::Put { revision } => {
                // Two primes: each client strides through all keys from its own offset.
                let key = key((self.number * 4_099 + self.round * 7_919) % PUT_KEYS);
                let response = self.connection.call(etcd::PUT, &etcd::put(&key, &new_value)).await?;
                let before = std::mem::replace(revision, response.number(etcd::HEADER_REVISION)?);
                response.ensure(*revision > before, "a new revision")?;
            }
            Work::Range => {
                let response = self.connection.call(etcd::RANGE, &etcd::range(&own_key)).await?;
                response.ensure(response.bytes(etcd::RANGE_VALUE)? == value(self.number), "the value of the key")?;
            }
            Work::Txn { revision } => {
                let request = etcd::put_if_unchanged(&own_key, *revision, &new_value);
                let response = self.connection.call(etcd::TXN, &request).await?;
                let before = std::mem::replace(revision, response.number(etcd::HEADER_REVISION)?);
                response.ensure(response.number(etcd::TXN_SUCCEEDED)? == 1 && *revision > before, "success")?;
            }
            Work::KeepAlive { lease, stream } => {
                stream.send(&etcd::keep_alive(*lease))?;
                await_renewal(stream, *lease, LEASE_TTL_S).await?;
            }
            Work::Leases(renewer) => return renewer.operate().await.map(|latency| latencies.push(latency)),
            Work::FanOut { watchers } => {
                let put = self.connection.start(etcd::PUT, &etcd::put(&own_key, &new_value)).await?;
                for watcher in watchers {
                    let response = watcher.response().await?;
                    response.ensure(response.bytes(etcd::EVENT_VALUE)? == new_value, "the event of the last put")?;
                    latencies.push(started.elapsed());
                }
                return put.response().await.map(drop);
            }
        }
        latencies.push(started.elapsed());
        Ok(())
    }
}

async fn create_key(connection: &mut Connection, number: u64) -> Result<u64> {
    connection.call(etcd::PUT, &etcd::put(&key(number), &value(number))).await?.number(etcd::HEADER_REVISION)
}

async fn create_lease(connection: &mut Connection) -> Result<Work> {
    let lease = connection.call(etcd::GRANT, &etcd::grant(LEASE_TTL_S)).await?.number(etcd::LEASE_ID)?;
    let mut stream = connection.stream(etcd::KEEP_ALIVE, &etcd::keep_alive(lease)).await?;
    await_renewal(&mut stream, lease, LEASE_TTL_S).await?;
    Ok(Work::KeepAlive { lease, stream })
}

async fn create_watcher(connection: &mut Connection) -> Result<Stream> {
    let mut stream = connection.stream(etcd::WATCH, &etcd::watch(&key(0))).await?;
    let response = stream.response().await?;
    response.ensure(
        response.number(etcd::WATCH_CREATED)? == 1 && response.number(etcd::WATCH_CANCELED)? == 0,
        "a watcher",
    )?;
    Ok(stream)
}

fn key(number: u64) -> [u8; 8] {
    number.to_be_bytes()
}

fn value(number: u64) -> [u8; VALUE_BYTES] {
    std::array::from_fn(|at| number.to_be_bytes()[at % 8])
}
