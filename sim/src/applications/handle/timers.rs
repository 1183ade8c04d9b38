//! The activity `timers`: clocks, sleeps, timeouts and spawned tasks.

use std::future::{pending, ready};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::FutureExt;
use openraft_rt::Instant;
use quorate::inside::Moment;
use quorate_store::{Error, TaskError};

use super::actor::Actor;

const SLEEPS: &str = "a timer of the handle expires, and not early by the node's clock";
const COMPLETES: &str = "Store::timeout returns the result of a future that completes in time";
const SPAWNS: &str = "a task that the handle spawns runs";
const RESULT: &str = "a task of the handle returns its result, unless it is aborted";
const WALL_CLOCK: &str = "the wall clock of the handle advances during a sleep";

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    let store = &actor.store;
    let duration = actor.duration(200);
    let check_elapsed = |method: &str, began: Moment| {
        let elapsed = began.elapsed();
        actor.ensure(SLEEPS, elapsed >= duration, || {
            format!("{method} for {} µs ends after {} µs", duration.as_micros(), elapsed.as_micros())
        });
    };

    let began = Moment::now();
    actor.count("calls of Store::now");
    let wall_time = store.now();
    actor.count("calls of Store::sleep");
    actor.must(SLEEPS, "the end of Store::sleep".to_owned(), store.sleep(duration)).await;
    check_elapsed("Store::sleep", began);
    // It counts whole milliseconds.
    let has_advanced = store.now() + Duration::from_millis(1) >= wall_time + duration;
    actor.ensure(WALL_CLOCK, has_advanced, || format!("it lags after {} µs", duration.as_micros()));

    let began = Moment::now();
    actor.count("calls of Store::timeout");
    actor.must(SLEEPS, "the end of Store::timeout".to_owned(), store.timeout(duration, pending::<()>())).await;
    check_elapsed("Store::timeout", began);

    let is_woken = store.timeout(duration, store.sleep(Duration::MAX)).await.is_some();
    actor.ensure(SLEEPS, !is_woken, || "Store::sleep for the longest duration ends".to_owned());
    let is_completed = store.timeout(Duration::ZERO, ready(())).await.is_some();
    actor.ensure(COMPLETES, is_completed, || "a future that is ready times out".to_owned());

    let (sender, receiver) = oneshot::channel();
    actor.count("calls of Store::spawn");
    store.spawn(async move { _ = sender.send(()) });
    let has_run = actor.must(SPAWNS, "a spawned task".to_owned(), receiver).await.is_ok();
    actor.ensure(SPAWNS, has_run || actor.process.node.is_ending(), || "a task is dropped before it runs".to_owned());
    await_tasks(actor).await;
    Ok(())
}

async fn await_tasks(actor: &Actor) {
    let serial = actor.records().serial();
    actor.count("calls of Store::spawn_task");
    let result = actor.must(RESULT, "the result of a task".to_owned(), actor.store.spawn_task(ready(serial))).await;
    actor.ensure(RESULT, result == Ok(serial) || actor.process.node.is_ending(), || format!("it returns {result:?}"));

    let (sender, dropped) = oneshot::channel::<()>();
    let task = actor.store.spawn_task(async move {
        let _sender = sender;
        pending::<()>().await;
    });
    actor.pause(10).await;
    actor.count("calls of Task::abort");
    task.abort();
    let result = actor.must(RESULT, "the end of an aborted task".to_owned(), task).await;
    let is_cancelled = result == Err(TaskError::Cancelled) && dropped.now_or_never().is_some();
    actor.ensure(RESULT, is_cancelled, || format!("an aborted task returns {result:?}, or still exists"));

    // A panic would fail the run, so only its absence can be checked.
    actor.count("calls of Store::panicked");
    let panic = actor.store.panicked().now_or_never();
    actor.ensure(RESULT, panic.is_none(), || format!("Store::panicked reports {panic:?}"));
}
