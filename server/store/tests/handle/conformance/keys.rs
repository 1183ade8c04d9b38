//! Single keys.

use quorate_store::{Error, Json, Op, Range, Store, Txn};

use super::{assert_compacted, assert_rejected};

pub async fn keys_have_revisions_versions_and_a_history(store: &Store) -> Result<(), Error> {
    assert_eq!(store.get("a").await?, None);
    let first = store.put("a", Json([1, 2])).await?;
    let second = store.put(b"a", vec![0xff]).await?;
    let entry = store.get("a").await?.expect("it exists");
    assert_eq!((entry.create_revision, entry.mod_revision, entry.version), (first, second, 2));
    assert_eq!((&entry.value[..], entry.lease), (&[0xff][..], None));
    assert_eq!(store.stale().get("a").await?, Some(entry));
    assert_eq!(store.get_at("a", first).await?.expect("it existed").json::<[u8; 2]>()?, [1, 2]);
    assert_eq!(store.get_at("a", 0).await?, None);
    assert_rejected(store.get_at("a", u64::MAX).await.err(), "future revision");

    assert!(store.delete("a").await?);
    assert!(!store.delete("a").await?);
    assert_eq!(store.revision().await?, second + 1);
    store.compact(second).await?;
    store.compact(first).await?;
    assert_compacted(store.get_at("a", first).await.err(), second);
    assert_rejected(store.compact(u64::MAX).await.err(), "future revision");
    Ok(())
}

pub async fn invalid_requests_are_rejected(store: &Store) -> Result<(), Error> {
    let before = store.revision().await?;
    assert_rejected(store.put("", "1").await.err(), "key is not provided");
    assert_rejected(store.get("").await.err(), "key is not provided");
    let twice = Txn::new().then(Op::put("a", "1")).then(Op::put("a", "2"));
    assert_rejected(store.txn(twice).await.err(), "duplicate key");
    let limited = Txn::new().then(Op::delete_range(Range::prefix("a").limit(1)));
    assert_rejected(store.txn(limited).await.err(), "limit");
    assert_eq!(store.revision().await?, before);
    Ok(())
}

pub async fn oversized_put_is_rejected(store: &Store) -> Result<(), Error> {
    // The first exceeds the limit of a write, the second also that of a gRPC message.
    for bytes in [1600 << 10, 3 << 20] {
        assert_rejected(store.put("a", vec![0; bytes]).await.err(), "");
    }
    assert_eq!(store.get("a").await?, None);
    Ok(())
}
