//! The handle's tasks and timers.

use std::future::pending;
use std::time::Duration;

use quorate_store::{Error, Store, TaskError};

use super::{LONG, wait_for_count};

pub async fn task_returns_its_result(store: &Store) -> Result<(), Error> {
    let writer = store.clone();
    let task = store.spawn_task(async move { writer.put("a", "1").await });
    assert_eq!(task.await.expect("the task returns")?, store.revision().await?);

    let writer = store.clone();
    drop(store.spawn_task(async move {
        writer.sleep(Duration::from_millis(1)).await;
        writer.put("detached", "1").await
    }));
    wait_for_count(store, "detached", 1).await?;
    assert_eq!(store.timeout(Duration::from_millis(1), pending::<()>()).await, None);
    Ok(())
}

pub async fn aborted_task_releases_its_lock(store: &Store) -> Result<(), Error> {
    let holder = store.clone();
    let task = store.spawn_task(async move {
        let _lock = holder.lock("l", LONG).await.expect("it is free");
        pending::<()>().await;
    });
    wait_for_count(store, "l/", 1).await?;
    task.abort();
    assert_eq!(task.await, Err(TaskError::Cancelled));
    store.lock("l", LONG).await?.unlock().await
}
