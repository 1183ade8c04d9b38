//! A load generator for the leader of an etcd-compatible cluster. Single-threaded: it shares the cores with the nodes.
//!
//! Prints six numbers: operations per second, p99 latency in ms, the CPU time per operation in µs of all nodes and of
//! this process, the nodes' resident memory in MB, and the number of operations including the warm-up.

mod endpoint;
mod etcd;
mod grpc;
mod leases;
mod loads;
mod measure;
mod protobuf;

use std::fmt::Display;
use std::num::NonZeroU16;
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use crate::endpoint::Endpoint;
use crate::measure::measure;
use crate::protobuf::Message;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const USAGE: &str = "usage: load LOAD CLIENTS SECONDS HOST:PORT,… PID,… [FOLDER WITH CERTIFICATES]";
const WARM_UP: Duration = Duration::from_secs(1);
/// How far a run may exceed its planned duration.
const GRACE_PERIOD: Duration = Duration::from_secs(60);
/// The same for the load that first grants 100,000 leases.
const LEASES_GRACE_PERIOD: Duration = Duration::from_secs(180);

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).map(|one| one.to_string_lossy().into_owned()).collect();
    match run(&arguments) {
        Ok(measurement) => {
            println!("{measurement}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("load: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> Result<String> {
    let [load, clients, seconds, addresses, pids, tls_dir @ ..] = arguments else {
        return Err(USAGE.into());
    };
    let tls = match tls_dir {
        [] => None,
        [dir] => Some(endpoint::tls(dir.as_ref())?),
        _ => return Err(USAGE.into()),
    };
    let endpoints: Vec<_> = addresses.split(',').map(|address| Endpoint { address, tls: tls.as_ref() }).collect();
    let grace_period = if load == "leases" { LEASES_GRACE_PERIOD } else { GRACE_PERIOD };
    let load = parse("a load", load)?;
    let clients: NonZeroU16 = parse("a number of clients", clients)?;
    let time = Duration::from_secs(parse::<NonZeroU16>("a number of seconds", seconds)?.get().into());
    let pids = pids.split(',').map(|pid| parse("the id of a process", pid)).collect::<Result<Vec<u32>>>()?;
    let point = async {
        let leader = find_leader(&endpoints).await?;
        let mut clients = loads::prepare(load, clients.get().into(), &endpoints[leader.index]).await?;
        let warm_up = measure(&mut clients, WARM_UP, &pids).await?;
        let measurement = measure(&mut clients, time, &pids).await?;
        if find_leader(&endpoints).await? != leader {
            return Err("there was an election meanwhile: measure again on a quiet machine".into());
        }
        Ok(format!("{measurement} {}", warm_up.operations + measurement.operations))
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime
        .block_on(async { tokio::time::timeout(time + grace_period, point).await.map_err(|_| "a response timed out")? })
}

#[derive(PartialEq)]
struct Leader {
    index: usize,
    term: u64,
}

async fn find_leader(endpoints: &[Endpoint<'_>]) -> Result<Leader> {
    for (index, endpoint) in endpoints.iter().enumerate() {
        let status = endpoint.connect().await?.call(etcd::STATUS, &Message::default()).await?;
        if status.number(etcd::STATUS_LEADER)? == status.number(etcd::HEADER_MEMBER)? {
            return Ok(Leader { index, term: status.number(etcd::STATUS_TERM)? });
        }
    }
    Err("none of the nodes is the leader".into())
}

fn parse<T: FromStr<Err: Display>>(what: &str, text: &str) -> Result<T> {
    text.parse().map_err(|error| format!("`{text}` is not {what}: {error}").into())
}
