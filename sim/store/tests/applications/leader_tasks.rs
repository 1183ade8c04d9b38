//! A task on the leader that compacts the history and takes backups.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::TryStreamExt;
use quorate_store::{Error, Fence, Store};
use quorate_store_sim::{Application, Process, check};

#[derive(Default)]
struct Maintenance {
    /// The node that got each fence.
    leaders: Mutex<BTreeMap<Fence, String>>,
    backups: AtomicU64,
}

impl Maintenance {
    async fn lead(&self, store: &Store, process: &Process, fence: Fence) {
        let earlier = self.leaders.lock().expect("no panic").insert(fence, store.name().to_owned());
        let other = earlier.filter(|name| name != store.name());
        process.ensure(other.is_none(), || format!("{other:?} also had {fence:?}"));
        loop {
            _ = self.compact_and_back_up(store, process).await;
            store.sleep(Duration::from_millis(500)).await;
        }
    }

    async fn compact_and_back_up(&self, store: &Store, process: &Process) -> Result<(), Error> {
        let revision = store.put("round", "").await?;
        store.compact(revision).await?;
        let before = store.get_at("round", revision - 1).await;
        let is_expected = match &before {
            Err(Error::Compacted { oldest }) => *oldest >= revision,
            Err(error) => matches!(error, Error::NotApplied(_)),
            Ok(_) => false,
        };
        process.ensure(is_expected, || format!("a read before the compacted revision {revision} returns {before:?}"));
        if let Ok(pieces) = store.backup().await?.try_collect::<Vec<_>>().await {
            let has_key = pieces.concat().windows(5).any(|bytes| bytes == b"round");
            process.ensure(has_key, || "a backup lacks the key".to_owned());
            self.backups.fetch_add(1, Relaxed);
        }
        Ok(())
    }
}

impl Application for Maintenance {
    async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
        _ = store.while_leader(|fence| self.lead(&store, &process, fence)).await;
        Ok(())
    }

    async fn verify(&self, store: Store) -> Result<(), String> {
        let before = self.backups.load(Relaxed);
        store.sleep(Duration::from_secs(1)).await;
        if self.backups.load(Relaxed) > before { Ok(()) } else { Err(format!("no backup follows number {before}")) }
    }
}

#[test]
fn fences_are_unique_and_the_task_resumes() {
    check::<Maintenance>(0..10);
}
