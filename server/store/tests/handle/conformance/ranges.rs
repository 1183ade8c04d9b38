//! Ranges and scans.

use std::ops::Bound;

use futures_util::{StreamExt, TryStreamExt};
use quorate_store::{Entry, Error, Op, Range, Store, Txn};

use super::{assert_compacted, text_of};

pub async fn bounds_select_keys(store: &Store) -> Result<(), Error> {
    fill(store).await?;
    for (range, expected) in [
        (Range::new("a".."b"), "a=1 ab=2"),
        (Range::new("a"..="b"), "a=1 ab=2 b=3"),
        (Range::new("ab"..), "ab=2 b=3 c=4"),
        (Range::new(.."ab"), "a=1"),
        (Range::new::<&str>(..), "a=1 ab=2 b=3 c=4"),
        (Range::new::<&str>((Bound::Excluded("a"), Bound::Excluded("c"))), "ab=2 b=3"),
        (Range::new("b".."b"), ""),
        (Range::new("c".."a"), ""),
        (Range::prefix("a"), "a=1 ab=2"),
        (Range::prefix(""), "a=1 ab=2 b=3 c=4"),
        (Range::prefix([0xff]), ""),
        (Range::key("a"), "a=1"),
    ] {
        assert_eq!(text_of(&store.range(range.clone()).await?.entries), expected, "{range:?}");
    }
    assert_eq!(store.txn(Txn::new().then(Op::delete_range(Range::new("c".."a")))).await?.deleted, 0);
    assert_eq!(store.txn(Txn::new().then(Op::delete_range(Range::new("ab"..="b")))).await?.deleted, 2);
    assert_eq!(text_of(&store.list("").await?.entries), "a=1 c=4");
    Ok(())
}

pub async fn limit_order_and_count_combine(store: &Store) -> Result<(), Error> {
    let revision = fill(store).await?;
    let all = || Range::prefix("");
    for (range, expected, more) in [
        (all().limit(2), "a=1 ab=2", true),
        (all().limit(4), "a=1 ab=2 b=3 c=4", false),
        (all().limit(usize::MAX), "a=1 ab=2 b=3 c=4", false),
        (all().limit(0), "", true),
        (all().reverse(), "c=4 b=3 ab=2 a=1", false),
        (all().reverse().limit(1), "c=4", true),
        (all().keys_only().reverse().limit(2), "c= b=", true),
    ] {
        let read = store.range(range.clone()).await?;
        assert_eq!(text_of(&read.entries), expected, "{range:?}");
        assert_eq!((read.count, read.more, read.revision), (4, more, revision), "{range:?}");
    }
    assert_eq!(store.count(Range::prefix("a")).await?, 2);
    Ok(())
}

pub async fn revision_is_readable_until_it_is_compacted(store: &Store) -> Result<(), Error> {
    let old = fill(store).await?;
    store.delete("a").await?;
    let newest = store.put("ab", "5").await?;
    let read = store.range(Range::prefix("a").at(old)).await?;
    assert_eq!((&*text_of(&read.entries), read.revision), ("a=1 ab=2", old));
    assert_eq!(store.count(Range::prefix("a").at(old + 1)).await?, 1);
    assert_eq!(store.count(Range::prefix("a").at(0)).await?, 0);

    store.compact(newest).await?;
    assert_compacted(store.range(Range::prefix("a").at(old)).await.err(), newest);
    assert_compacted(store.range(Range::prefix("a").at(newest - 1)).await.err(), newest);
    assert_compacted(store.txn(Txn::new().then(Op::range(Range::prefix("a").at(old)))).await.err(), newest);
    assert_eq!(text_of(&store.range(Range::prefix("a").at(newest)).await?.entries), "ab=5");
    Ok(())
}

pub async fn scan_reads_every_page_at_one_revision(store: &Store) -> Result<(), Error> {
    // More than the first page of any handle.
    const KEYS: u32 = 300;
    let key = |number: u32| format!("k/{number:03}");
    for first in (0..KEYS).step_by(100) {
        let puts = (first..first + 100).map(|number| Op::put(key(number), "old"));
        assert!(store.txn(puts.fold(Txn::new(), Txn::then)).await?.succeeded);
    }
    let revision = store.put("k0", "follows the prefix").await?;
    let scan = store.scan("k/").await?;
    let overtaken = store.scan("k/").await?;
    store.delete(key(KEYS - 2)).await?;
    let newest = store.put(key(KEYS - 1), "new").await?;
    assert_eq!(scan.revision(), revision);
    let entries: Vec<Entry> = scan.try_collect().await?;
    assert!(entries.iter().map(|entry| entry.key_str().into_owned()).eq((0..KEYS).map(key)));
    assert!(entries.iter().all(|entry| entry.value == "old"));

    store.compact(newest).await?;
    let last = overtaken.collect::<Vec<_>>().await.pop().expect("it has a first page");
    assert_compacted(last.err(), newest);
    Ok(())
}

/// Returns the revision.
async fn fill(store: &Store) -> Result<u64, Error> {
    // Not in the order of the keys.
    let puts = [Op::put("b", "3"), Op::put("a", "1"), Op::put("c", "4"), Op::put("ab", "2")];
    Ok(store.txn(puts.into_iter().fold(Txn::new(), Txn::then)).await?.revision)
}
