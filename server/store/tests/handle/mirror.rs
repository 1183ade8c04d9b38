//! An embedded mirror that falls behind the history.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use quorate_store::{Entry, Error, Store};
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use crate::{single, within};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn embedded_mirror_lists_again_after_a_compaction() -> Result<(), Error> {
    let store = single().await;
    store.put("m/unchanged", "1").await?;
    store.put("m/deleted", "1").await?;
    let listings = Arc::new(AtomicU32::new(0));
    let counter = listings.clone();
    let writer = store.clone();
    let decode = move |entry: &Entry| {
        // Between the first listing and its watch.
        if entry.key == "m/unchanged" && counter.fetch_add(1, Relaxed) == 0 {
            block_in_place(|| Handle::current().block_on(change_and_compact(&writer))).expect("it is written");
        }
        entry.json::<u64>()
    };
    let mirror = store.mirror_with("m/", decode).await?;
    within(mirror.wait_for(store.revision().await?)).await?;
    assert_eq!(["m/unchanged", "m/deleted", "m/new"].map(|key| mirror.get(key)), [Some(1), None, Some(2)]);
    assert_eq!(listings.load(Relaxed), 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn first_listing_starts_again_after_a_compaction() -> Result<(), Error> {
    /// More than one page.
    const KEYS: usize = 300;
    let store = single().await;
    for number in 0..KEYS {
        store.put(format!("m/{number}"), "1").await?;
    }
    let is_compacted = AtomicBool::new(false);
    let writer = store.clone();
    let decode = move |entry: &Entry| {
        if !is_compacted.swap(true, Relaxed) {
            block_in_place(|| Handle::current().block_on(change_and_compact(&writer))).expect("it is written");
        }
        entry.json::<u64>()
    };
    let mirror = within(store.mirror_with("m/", decode)).await?;
    assert_eq!(mirror.get("m/new"), Some(2));
    assert_eq!(mirror.read(|state| state.iter().len()), KEYS + 1);
    Ok(())
}

async fn change_and_compact(store: &Store) -> Result<(), Error> {
    store.delete("m/deleted").await?;
    store.compact(store.put("m/new", "2").await?).await
}
