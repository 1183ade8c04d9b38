//! The activity `timers`: sleeps, timeouts and spawned tasks.

use std::future::{pending, ready};
use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::Instant;
use quorate::inside::Moment;
use quorate_store::Error;

use super::actor::Actor;

const SLEEPS: &str = "a timer of the handle expires, and not early by the node's clock";
const COMPLETES: &str = "Store::timeout returns the result of a future that completes in time";
const SPAWNS: &str = "a task that the handle spawns runs";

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
    actor.count("calls of Store::sleep");
    actor.must(SLEEPS, "the end of Store::sleep".to_owned(), store.sleep(duration)).await;
    check_elapsed("Store::sleep", began);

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
    Ok(())
}
