//! Service discovery with live configuration. Each process registers its address, and keeps a copy of all addresses and
//! settings that follows every change. Start it three times, as `n1`, `n2` and `n3`, each with its own HTTP address:
//! `discovery n1 127.0.0.1:8081 n1=127.0.0.1:2381 n2=127.0.0.1:2382 n3=127.0.0.1:2383`
//!
//! `GET /directory` shows a process's copy. The store's own API is at the same address, so
//! `quorate put app/config/color amber --api localhost:8081` changes a setting, and `/ui` shows the keys.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use quorate_store::{Entry, Error, Event, NodeConfig, Store};

/// Services are below `app/services/`, and settings below `app/config/`.
pub const PREFIX: &str = "app/";
/// How long a dead process stays registered.
const TTL: Duration = Duration::from_secs(3);

/// A local copy of the keys. Reading it costs no request, and works without a quorum.
pub type Directory = Arc<Mutex<BTreeMap<String, String>>>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, members @ ..] = &args[..] else {
        return Err("usage: discovery NAME HOST:PORT NAME=HOST:PORT...".into());
    };
    let members = members.iter().filter_map(|member| member.split_once('='));
    let node = NodeConfig::durable(name, format!("data/{name}")).bootstrap(members);

    let directory = Directory::default();
    let shown = directory.clone();
    let show = async move || {
        let keys = shown.lock().expect("no panic");
        keys.iter().map(|(key, value)| format!("{key} = {value}\n")).collect::<String>()
    };
    let routes = Router::new().route("/directory", get(show));
    let store = Store::builder(node).serve(address).routes(routes).start().await?;
    tokio::try_join!(register(&store, address), follow(&store, &directory))?;
    Ok(())
}

/// Keeps this process registered for as long as it runs and can reach the cluster.
pub async fn register(store: &Store, address: &str) -> Result<(), Error> {
    let key = format!("{PREFIX}services/{}", store.name());
    let stay_registered = async || {
        let lease = store.lease(TTL).await?;
        let revision = lease.put(&key, address).await?;
        tracing::info!("registered at revision {revision}");
        lease.lost().await;
        Err(Error::LeaseExpired)
    };
    loop {
        recover(store, stay_registered().await).await?;
    }
}

/// Keeps the directory equal to the store.
pub async fn follow(store: &Store, directory: &Directory) -> Result<(), Error> {
    loop {
        recover(store, list_and_watch(store, directory).await).await?;
    }
}

/// Reads all keys at one revision, and then applies every change after that revision.
async fn list_and_watch(store: &Store, directory: &Directory) -> Result<(), Error> {
    let pair = |entry: &Entry| (entry.key_str().into_owned(), entry.value_str().into_owned());
    let listing = store.list(PREFIX).await?;
    tracing::info!("listed {} keys at revision {}", listing.entries.len(), listing.revision);
    *directory.lock().expect("no panic") = listing.entries.iter().map(pair).collect();

    let mut changes = store.watch_prefix_after(PREFIX, listing.revision);
    loop {
        let event = changes.next_event().await?;
        tracing::info!("saw the change at revision {}", event.revision());
        let mut keys = directory.lock().expect("no panic");
        match &event {
            Event::Put(entry) => keys.extend([pair(entry)]),
            Event::Delete { .. } => _ = keys.remove(&*event.key_str()),
        }
    }
}

/// Pauses after an error that starting over can cure, and returns any other.
async fn recover(store: &Store, result: Result<(), Error>) -> Result<(), Error> {
    match result {
        Err(error) if error.is_transient() || matches!(error, Error::LeaseExpired | Error::Compacted { .. }) => {
            tracing::info!("starting over: {error}");
            store.sleep(Duration::from_millis(200)).await;
            Ok(())
        }
        other => other,
    }
}
