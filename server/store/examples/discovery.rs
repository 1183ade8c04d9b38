//! Service discovery with live configuration. Each process registers its address, and keeps a copy of all addresses and
//! settings that follows every change. Start it three times, as `n1`, `n2` and `n3`, each with its own HTTP address:
//! `discovery n1 127.0.0.1:8081 n1=127.0.0.1:2381 n2=127.0.0.1:2382 n3=127.0.0.1:2383`
//!
//! `GET /directory` shows a process's copy. The store's own API is at the same address, so
//! `quorate put app/config/color amber --api localhost:8081` changes a setting, and `/ui` shows the keys.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use quorate_store::{Error, Mirror, NodeConfig, Store};

/// Services are below `app/services/`, and settings below `app/config/`.
pub const PREFIX: &str = "app/";
/// How long a dead process stays registered.
const TTL: Duration = Duration::from_secs(3);

/// A local copy of the keys. Reading it costs no request, and works without a quorum.
pub type Directory = Mirror<String>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, members @ ..] = &args[..] else {
        return Err("usage: discovery NAME HOST:PORT NAME=HOST:PORT...".into());
    };
    let members = members.iter().filter_map(|member| member.split_once('='));
    let node = NodeConfig::durable(name, format!("data/{name}")).bootstrap(members);

    // The routes are served while the node still waits for its cluster.
    let directory = Arc::new(OnceLock::new());
    let shown = directory.clone();
    let routes = Router::new().route("/directory", get(async move || shown.get().map(show).unwrap_or_default()));
    let store = Store::builder(node).serve(address).routes(routes).start().await?;
    directory.set(follow(&store).await?).expect("it is set only here");
    Ok(register(&store, address).await?)
}

/// Keeps this process registered for as long as it runs and can reach the cluster.
pub async fn register(store: &Store, address: &str) -> Result<(), Error> {
    let key = format!("{PREFIX}services/{}", store.name());
    let stay_registered = async || {
        let lease = store.lease(TTL).await?;
        let revision = store.put_with_lease(&key, address, lease.id()).await?;
        tracing::info!("registered at revision {revision}");
        lease.lost().await;
        Ok(())
    };
    loop {
        if let Err(error) = stay_registered().await {
            recover(store, error).await?;
        }
    }
}

/// Loads the directory, which then follows the store by itself.
pub async fn follow(store: &Store) -> Result<Directory, Error> {
    loop {
        match store.mirror_with(PREFIX, |entry| Ok(entry.value_str().into_owned())).await {
            Ok(directory) => return Ok(directory),
            Err(error) => recover(store, error).await?,
        }
    }
}

fn show(directory: &Directory) -> String {
    directory.read(|keys| keys.iter().map(|(entry, value)| format!("{} = {value}\n", entry.key_str())).collect())
}

/// Pauses after an error that starting over can cure, and returns any other.
async fn recover(store: &Store, error: Error) -> Result<(), Error> {
    if !error.is_transient() && !matches!(error, Error::LeaseExpired | Error::Compacted { .. }) {
        return Err(error);
    }
    tracing::info!("starting over: {error}");
    store.sleep(Duration::from_millis(200)).await;
    Ok(())
}
