//! Read-modify-write of one key.

use futures_util::future::try_join_all;
use quorate_store::{Entry, Error, Json, Store, Update};

use super::{LONG, assert_rejected};

pub async fn key_is_created_kept_and_deleted(store: &Store) -> Result<(), Error> {
    let created = store.update("n", increment).await?;
    assert_eq!((created.previous, created.value), (None, Some("1".into())));

    let lease = store.lease(LONG).await?;
    store.put_with_lease("n", "5", lease.id()).await?;
    let updated = store.update("n", increment).await?;
    let entry = store.get("n").await?.expect("it exists");
    assert_eq!((entry.json::<u64>()?, entry.mod_revision, entry.lease), (6, updated.revision, Some(lease.id())));

    let kept = store.update("n", |_| Ok(Update::keep())).await?;
    assert_eq!((kept.previous, kept.value, kept.revision), (Some(entry), None, updated.revision));
    assert_rejected(store.update("n", |_| Err(Error::Rejected("my own".into()))).await.err(), "my own");
    for _ in 0..2 {
        assert_eq!(store.update("n", |_| Ok(Update::delete())).await?.revision, updated.revision + 1);
    }
    assert_eq!(store.get("n").await?, None);
    lease.revoke().await
}

pub async fn concurrent_increments_all_count(store: &Store) -> Result<(), Error> {
    let updates = try_join_all((0..12).map(|_| store.update("n", increment))).await?;
    let entry = store.get("n").await?.expect("it exists");
    assert_eq!((entry.json::<u64>()?, entry.version), (12, 12));
    let mut revisions = Vec::from_iter(updates.iter().map(|updated| updated.revision));
    revisions.sort_unstable();
    assert_eq!(revisions, Vec::from_iter(entry.create_revision..=entry.mod_revision));
    Ok(())
}

fn increment(entry: Option<&Entry>) -> Result<Update, Error> {
    let count: u64 = entry.map_or(Ok(0), Entry::json)?;
    Ok(Update::put(Json(count + 1)))
}
