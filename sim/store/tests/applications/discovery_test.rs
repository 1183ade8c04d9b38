//! Service discovery in the simulator.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use quorate_store::{Error, Store};
use quorate_store_sim::{Application, Process, check};

use crate::{Directory, PREFIX, follow, register};

/// The directory of each node's latest process.
#[derive(Default)]
struct Directories(Mutex<BTreeMap<String, Directory>>);

impl Application for Directories {
    async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
        let directory = follow(&store).await?;
        self.0.lock().expect("no panic").insert(store.name().to_owned(), directory);
        let operator = async {
            for _ in 0..5 {
                store.sleep(Duration::from_millis(process.random(3000))).await;
                _ = store.put(format!("{PREFIX}config/{}", process.random(20)), store.name()).await;
            }
            Ok(())
        };
        tokio::try_join!(register(&store, "10.0.0.1:80"), operator).map(drop)
    }

    async fn verify(&self, store: Store) -> Result<(), String> {
        let listing = store.list(PREFIX).await.map_err(|error| error.to_string())?;
        let directory = self.0.lock().expect("no panic").get(store.name()).cloned().ok_or("no directory is loaded")?;
        let copy = directory.read(|keys| Vec::from_iter(keys.iter().map(|(entry, _)| entry.clone())));
        if copy != listing.entries {
            return Err(format!("the directory has {copy:?}, and the store has {:?}", listing.entries));
        }
        let own = format!("{PREFIX}services/{}", store.name());
        if directory.get(&own).is_some() { Ok(()) } else { Err(format!("{own} is not registered")) }
    }
}

#[test]
fn every_directory_follows_the_store() {
    check::<Directories>(0..10);
}
