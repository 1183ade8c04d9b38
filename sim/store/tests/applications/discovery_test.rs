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
        let directory = Directory::default();
        self.0.lock().expect("no panic").insert(store.name().to_owned(), directory.clone());
        let operator = async {
            for _ in 0..5 {
                store.sleep(Duration::from_millis(process.random(3000))).await;
                _ = store.put(format!("{PREFIX}config/{}", process.random(20)), store.name()).await;
            }
            Ok(())
        };
        tokio::try_join!(register(&store, "10.0.0.1:80"), follow(&store, &directory), operator).map(drop)
    }

    async fn verify(&self, store: Store) -> Result<(), String> {
        let listing = store.list(PREFIX).await.map_err(|error| error.to_string())?;
        let copy = self.0.lock().expect("no panic")[store.name()].lock().expect("no panic").clone();
        if let Some(missed) = listing.entries.iter().find(|it| copy.get(&*it.key_str()) != Some(&it.value_str().into()))
        {
            return Err(format!(
                "the directory lacks {}, written at revision {}",
                missed.key_str(),
                missed.mod_revision
            ));
        }
        if copy.len() > listing.entries.len() {
            return Err(format!("the directory has a deleted key: {copy:?}"));
        }
        let own = format!("{PREFIX}services/{}", store.name());
        if copy.contains_key(&own) { Ok(()) } else { Err(format!("{own} is not registered")) }
    }
}

#[test]
fn every_directory_follows_the_store() {
    check::<Directories>(0..10);
}
