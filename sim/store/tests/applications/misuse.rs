//! Code that the simulator cannot run, or cannot replay, fails the test and says why.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "they are the test")]

use std::future::ready;
use std::marker::PhantomData;
use std::time::Duration;

use quorate_sim::property::{APPLICATION_WAITS, APPLICATION_YIELDS};
use quorate_store::{Error, Store};
use quorate_store_sim::{Application, Process, check, find_violation};

/// The main function of an application that needs nothing else.
trait Main: Default + Send + Sync + 'static {
    fn main(store: Store) -> impl Future<Output = ()> + Send;
}

#[derive(Default)]
struct Only<M>(PhantomData<M>);

impl<M: Main> Application for Only<M> {
    async fn run(&self, store: Store, _: Process) -> Result<(), Error> {
        M::main(store).await;
        Ok(())
    }

    async fn verify(&self, _: Store) -> Result<(), String> {
        Ok(())
    }
}

fn assert_fails_with<M: Main>(parts: &[&str]) {
    let panic = std::panic::catch_unwind(|| check::<Only<M>>(0..2)).expect_err("the test fails");
    let text = panic.downcast_ref::<String>().expect("a message");
    for part in parts {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}

fn violated_property<M: Main>() -> Option<&'static str> {
    Some(find_violation::<Only<M>>(0..1)?.violation?.property)
}

#[derive(Default)]
struct TokioSpawn;

impl Main for TokioSpawn {
    async fn main(_: Store) {
        drop(tokio::spawn(async {}));
    }
}

#[derive(Default)]
struct TokioSleepInTask;

impl Main for TokioSleepInTask {
    async fn main(store: Store) {
        _ = store.spawn_task(async { tokio::time::sleep(Duration::from_secs(1)).await }).await;
    }
}

#[test]
fn call_of_tokio_is_reported_with_its_location_and_replacement() {
    assert_fails_with::<TokioSpawn>(&[file!(), "Store::spawn_task"]);
    assert_fails_with::<TokioSleepInTask>(&[file!(), "Store::sleep", "Store::timeout"]);
}

/// Its choices change no request and no timing.
#[derive(Default)]
struct UnbiasedSelect;

impl Main for UnbiasedSelect {
    async fn main(_: Store) {
        for _ in 0..64 {
            let branch = tokio::select! {
                branch = ready("first") => branch,
                branch = ready("second") => branch,
            };
            tracing::info!("takes the {branch} branch");
        }
    }
}

/// Logs nothing, and writes the order in which its tasks wake up.
#[derive(Default)]
struct WatchChannel;

impl Main for WatchChannel {
    async fn main(store: Store) {
        let (sender, receiver) = tokio::sync::watch::channel(());
        for number in 0..32 {
            let mut receiver = receiver.clone();
            let writer = store.clone();
            store.spawn(async move {
                _ = receiver.changed().await;
                _ = writer.put("last", number.to_string()).await;
            });
        }
        store.sleep(Duration::from_secs(3)).await;
        sender.send_replace(());
    }
}

#[test]
fn runs_that_differ_are_reported_with_the_usual_causes() {
    assert_fails_with::<UnbiasedSelect>(&["two runs of seed 0 differ", "takes the first branch", "biased;"]);
    assert_fails_with::<WatchChannel>(&["two runs of seed", "tokio::sync::watch"]);
}

#[derive(Default)]
struct Spins;

impl Main for Spins {
    async fn main(store: Store) {
        loop {
            store.sleep(Duration::ZERO).await;
        }
    }
}

#[test]
fn busy_loop_is_reported() {
    assert_eq!(violated_property::<Spins>(), Some(APPLICATION_WAITS));
}

/// To the watchdog this is a loop that never yields, but the thread that stays behind takes no CPU time.
#[derive(Default)]
struct Blocks;

impl Main for Blocks {
    async fn main(_: Store) {
        loop {
            std::thread::park();
        }
    }
}

#[test]
fn task_that_never_yields_is_reported() {
    assert_eq!(violated_property::<Blocks>(), Some(APPLICATION_YIELDS));
}
