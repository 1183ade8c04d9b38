//! A scheduler whose jobs run on one node at a time. Start it three times, as `n1`, `n2` and `n3`:
//! `scheduler n1 n1=127.0.0.1:2381 n2=127.0.0.1:2382 n3=127.0.0.1:2383`

use std::time::Duration;

use quorate_store::{Error, Json, Lock, NodeConfig, Op, Store, Txn};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (name, members) = args.split_first().ok_or("usage: scheduler NAME NAME=HOST:PORT...")?;
    let members = members.iter().filter_map(|member| member.split_once('='));
    let node = NodeConfig::durable(name, format!("data/{name}")).bootstrap(members);
    let store = Store::builder(node).start().await?;
    let work = |job: &str, run| println!("{job} {run}");
    tokio::try_join!(schedule(&store, "report", 500, work), schedule(&store, "cleanup", 2000, work))?;
    Ok(())
}

/// Runs a job periodically while this node holds its lock. If the node dies, another takes over.
pub async fn schedule(store: &Store, job: &str, every_ms: u64, work: impl Fn(&str, u64)) -> Result<(), Error> {
    loop {
        let lock = store.lock(format!("locks/{job}"), Duration::from_secs(2)).await?;
        let error = loop {
            store.sleep(Duration::from_millis(every_ms)).await;
            match claim_run(store, job, &lock).await {
                Ok(run) => work(job, run),
                Err(error) => break error,
            }
        };
        tracing::info!("{job}: giving up the lock: {error}");
    }
}

/// Takes the next run number. No two nodes get the same one, even if this node has lost the lock without noticing.
async fn claim_run(store: &Store, job: &str, lock: &Lock) -> Result<u64, Error> {
    let key = format!("runs/{job}");
    let run = store.get(&key).await?.map_or(Ok(0), |entry| entry.json())? + 1;
    tracing::info!("{job}: claiming run {run} with token {}", lock.token());
    let claim = Txn::new().when(lock.held()).then(Op::put(&key, Json(run)));
    if store.txn(claim).await?.succeeded { Ok(run) } else { Err(Error::LockLost) }
}
