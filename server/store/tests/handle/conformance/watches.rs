//! Watches of events and of whole revisions.

use std::time::Duration;

use futures_util::StreamExt;
use quorate_store::{Change, Error, Event, Op, Range, Store, Txn};

use super::{assert_compacted, assert_rejected};

pub async fn only_later_changes_of_the_keys_are_reported(store: &Store) -> Result<(), Error> {
    let before = store.put("a/1", "before").await?;
    let mut prefix = store.watch_prefix("a/").await?;
    let mut key = store.watch("a/1").await?;
    assert!(store.txn(Txn::new().then(Op::put("a/10", "x")).then(Op::delete("a/1"))).await?.succeeded);
    store.put("b", "other").await?;
    store.put("a/2", "last").await?;
    assert_eq!(key.next_event().await?, Event::Delete { key: "a/1".into(), revision: before + 1 });
    for (key, later) in [("a/10", 1), ("a/1", 1), ("a/2", 3)] {
        let event = prefix.next_event().await?;
        assert_eq!((&*event.key_str(), event.revision()), (key, before + later));
    }
    assert_rejected(store.watch_after("", before).next_event().await.err(), "no key");
    assert_rejected(store.watch_revisions(Range::new("b".."a"), before).next_revision().await.err(), "no key");
    Ok(())
}

pub async fn revisions_are_whole_and_have_previous_values(store: &Store) -> Result<(), Error> {
    let start = store.put("w/a", "1").await?;
    let mut with_previous = store.watch_revisions(Range::prefix("w/"), start).with_previous();
    let mut plain = store.watch_revisions(Range::new("w/a".."w/b"), start);
    let puts = Txn::new().then(Op::put("w/a", "2")).then(Op::put("other", "")).then(Op::put("w/b", "3"));
    assert!(store.txn(puts).await?.succeeded);
    store.delete_prefix("w/").await?;

    for (later, expected) in [(1, ["w/a: 1 > 2", "w/b: none > 3"]), (2, ["w/a: 2 > none", "w/b: 3 > none"])] {
        let changes = with_previous.next_revision().await?;
        assert_eq!(changes.revision, start + later);
        assert_eq!(Vec::from_iter(changes.changes.iter().map(describe)), expected);
    }
    assert_eq!(Vec::from_iter(plain.next_revision().await?.changes.iter().map(describe)), ["w/a: none > 2"]);
    Ok(())
}

pub async fn progress_follows_other_keys(store: &Store) -> Result<(), Error> {
    let start = store.revision().await?;
    let mut watch = store.watch_revisions(Range::prefix("w/"), start).with_progress(Duration::from_millis(20));
    for key in ["other", "w/a", "other"] {
        let revision = store.put(key, "").await?;
        let changes = watch.next_revision().await?;
        assert_eq!((changes.revision, changes.changes.len()), (revision, usize::from(key == "w/a")));
    }
    Ok(())
}

pub async fn get_and_watch_misses_nothing(store: &Store) -> Result<(), Error> {
    let (absent, mut from_absent) = store.get_and_watch("a").await?;
    let first = store.put("a", "1").await?;
    store.put("other", "").await?;
    store.compact(first).await?;
    let (entry, mut from_first) = store.get_and_watch("a").await?;
    let second = store.put("a", "2").await?;
    assert_eq!((absent, entry.map(|entry| entry.mod_revision)), (None, Some(first)));
    assert_eq!(from_absent.next_event().await?.revision(), first);
    assert_eq!(from_first.next_event().await?.revision(), second);
    Ok(())
}

pub async fn unchanged_key_can_be_watched_after_a_compaction(store: &Store) -> Result<(), Error> {
    let written = store.put("a", "1").await?;
    store.put("other", "1").await?;
    store.compact(store.put("other", "2").await?).await?;

    // The watch begins while the key is still unchanged.
    let mut early = store.watch_after("a", written);
    assert_eq!(store.timeout(Duration::from_millis(300), early.next_event()).await.transpose()?, None);
    let changed = store.put("a", "2").await?;
    assert_eq!(early.next_event().await?.revision(), changed);
    // The key has changed since, but the history has that change.
    assert_eq!(store.watch_after("a", written).next_event().await?.revision(), changed);
    Ok(())
}

pub async fn compacted_changes_end_a_watch(store: &Store) -> Result<(), Error> {
    let first = store.put("a", "1").await?;
    store.put("a", "2").await?;
    let newest = store.put("a", "3").await?;
    store.compact(newest).await?;
    for mut watch in [store.watch_after("a", first), store.watch_prefix_after("a", first)] {
        assert_compacted(watch.next_event().await.err(), newest);
        assert!(watch.next().await.is_none());
    }
    assert_eq!(store.watch_prefix_after("a", newest - 1).next_event().await?.revision(), newest);
    Ok(())
}

/// As `key: previous > new`.
fn describe(change: &Change) -> String {
    let previous = change.previous.as_ref().map_or("none".into(), |entry| entry.value_str());
    let new = match &change.event {
        Event::Put(entry) => entry.value_str(),
        Event::Delete { .. } => "none".into(),
    };
    format!("{}: {previous} > {new}", change.event.key_str())
}
