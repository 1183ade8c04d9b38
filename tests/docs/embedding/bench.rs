//! A node that puts load on itself through the handle: the loads `put` and `range` of `quorate bench`.

use std::fmt::Write;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::get;
use quorate_store::{Error, NodeConfig, Op, Store, Txn};
use tokio::task::JoinSet;

const PUT_KEYS: u64 = 10_000;
const VALUE: [u8; 256] = [b'v'; 256];
const WARM_UP: Duration = Duration::from_secs(1);
const DURATION: Duration = Duration::from_secs(3);
const MILLION: u64 = 1_000_000;
const WATCHES: u64 = 10_000;

#[tokio::main(worker_threads = 1)]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, members @ ..] = &args[..] else { return Err("usage: bench NAME ADDRESS MEMBERS...".into()) };
    let members = members.iter().filter_map(|member| member.split_once('='));
    let node = NodeConfig::durable(name, format!("bench/{name}")).bootstrap(members);
    let large = async |State(store)| million(store).await.expect("no request fails");
    let routes = Router::new().route("/load/{load}/{clients}", get(load)).route("/million", get(large));
    Ok(Store::builder(node).serve(address).routes(routes).start().await?.stopped().await?)
}

/// Returns the requests per second, and the 99th percentile of their latency in milliseconds.
async fn load(State(store): State<Store>, Path((load, clients)): Path<(String, u64)>) -> String {
    let from = Instant::now() + WARM_UP;
    let mut tasks = JoinSet::new();
    for client in 0..clients {
        tasks.spawn(run_client(store.clone(), client, load == "put", from));
    }
    let mut latencies = Vec::from_iter(tasks.join_all().await.into_iter().flat_map(|it| it.expect("no request fails")));
    latencies.sort_unstable();
    let rate = latencies.len() as f64 / DURATION.as_secs_f64();
    let p99 = latencies[latencies.len() * 99 / 100];
    format!("{rate:.0} {:.2}", p99.as_secs_f64() * 1e3)
}

async fn run_client(store: Store, client: u64, puts: bool, from: Instant) -> Result<Vec<Duration>, Error> {
    let mut latencies = Vec::new();
    let own_key = bench_key(client);
    store.put(&own_key, &VALUE).await?;
    for round in 0.. {
        let sent = Instant::now();
        if sent >= from + DURATION {
            break;
        }
        if puts {
            store.put(bench_key((client * 4_099 + round * 7_919) % PUT_KEYS), &VALUE).await?;
        } else {
            assert!(store.get(&own_key).await?.is_some_and(|it| it.value.len() == VALUE.len()));
        }
        latencies.extend((sent >= from).then(|| sent.elapsed()));
    }
    Ok(latencies)
}

/// The keys of `quorate bench`.
fn bench_key(number: u64) -> String {
    format!("bench-{number:026}")
}

/// Times the features of the handle on a million keys.
async fn million(store: Store) -> Result<String, Error> {
    let mut report = String::new();
    let mut started = Instant::now();
    let mut lap = |what: &str| {
        _ = writeln!(report, "{what}: {:.3} s", started.elapsed().as_secs_f64());
        started = Instant::now();
    };
    let before = store.revision().await?;
    for first in (0..MILLION).step_by(100) {
        let puts = (first..first + 100).map(|number| Op::put(format!("m/{number:07}"), &VALUE));
        assert!(store.txn(puts.fold(Txn::new(), Txn::then)).await?.succeeded);
    }
    lap("write a million keys, 100 in each transaction");
    let mut scan = store.scan("m/").await?;
    let mut count = 0;
    while scan.next_entry().await?.is_some() {
        count += 1;
    }
    assert_eq!(count, MILLION);
    lap("scan them");
    assert_eq!(store.list("m/05000").await?.entries.len(), 100);
    lap("list 100 of them");
    store.lock("m/lock", Duration::from_secs(10)).await?.unlock().await?;
    lap("lock and unlock");
    let mut changes = store.watch_prefix_after("m/0", before);
    for _ in 0..MILLION {
        changes.next_event().await?;
    }
    lap("watch their history");
    let now = store.revision().await?;
    let key = |number: u64| format!("m/{:07}", number * (MILLION / WATCHES));
    let mut watches = JoinSet::new();
    for number in 0..WATCHES {
        let mut watch = store.watch_after(key(number), now);
        watches.spawn(async move { watch.next_event().await });
    }
    for first in (0..WATCHES).step_by(100) {
        store.txn((first..first + 100).map(|number| Op::put(key(number), &VALUE)).fold(Txn::new(), Txn::then)).await?;
    }
    watches.join_all().await.into_iter().try_for_each(|event| event.map(drop))?;
    lap("start 10,000 watches of one key each, and deliver an event to each");
    assert_eq!(store.delete_prefix("m/").await?, MILLION);
    lap("delete them");
    Ok(report)
}
