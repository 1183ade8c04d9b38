//! The harness finds what it promises to find.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use quorate_sim::property::{APPLICATION_INVARIANT, APPLICATION_RECOVERS};
use quorate_store::{Error, Store};
use quorate_store_sim::{Application, ApplicationWithError, Process, check, find_violation};

/// Assumes that a lock excludes others for as long as its holder believes so.
#[derive(Default)]
struct Unfenced {
    newest_token: AtomicU64,
}

impl Application for Unfenced {
    async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
        loop {
            let lock = store.lock("disk", Duration::from_secs(10)).await?;
            self.newest_token.fetch_max(lock.token(), Relaxed);
            tracing::info!("holds the lock with token {}", lock.token());
            store.sleep(Duration::from_secs(2)).await;
            process.ensure(self.newest_token.load(Relaxed) == lock.token(), || "two holders".to_owned());
        }
    }

    async fn verify(&self, _: Store) -> Result<(), String> {
        Ok(())
    }
}

#[test]
fn fault_outlasts_the_ttl_and_is_replayed() {
    let found = find_violation::<Unfenced>(0..20).expect("some holder is paused");
    assert!(found.plan.faults.iter().any(|fault| fault.for_ms > 10_000), "{}", found.plan);
    assert_eq!(found.violation.as_ref().map(|violation| violation.property), Some(APPLICATION_INVARIANT));
    let seed = found.seed..found.seed + 1;
    assert_eq!(find_violation::<Unfenced>(seed).map(|again| again.hash), Some(found.hash));
}

#[test]
#[ignore = "shrinking and rewinding take hundreds of runs"]
fn violated_invariant_is_explained_with_the_log() {
    let panic = std::panic::catch_unwind(|| check::<Unfenced>(0..100)).expect_err("a seed fails");
    let text = panic.downcast_ref::<String>().expect("a message");
    for part in ["two holders", "holds the lock with token", "FAULT", "SIM_PLAN="] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}

/// Keeps writing in a task of its own, and never recovers.
#[derive(Default)]
struct Stuck<const IS_STUCK: bool>;

impl<const IS_STUCK: bool> Application for Stuck<IS_STUCK> {
    async fn run(&self, store: Store, _: Process) -> Result<(), Error> {
        let writer = store.clone();
        store.spawn(async move {
            loop {
                _ = writer.put("busy", "").await;
                writer.sleep(Duration::from_millis(if IS_STUCK { 1000 } else { 20 })).await;
            }
        });
        Ok(())
    }

    async fn verify(&self, _: Store) -> Result<(), String> {
        if IS_STUCK { Err("still stuck".to_owned()) } else { Ok(()) }
    }
}

#[test]
fn application_that_does_not_recover_is_reported() {
    let violation = find_violation::<Stuck<true>>(0..1).and_then(|report| report.violation).expect("it is found");
    assert!(violation.property == APPLICATION_RECOVERS && violation.explanation.ends_with("still stuck"));
}

#[test]
fn application_that_never_idles_is_no_violation() {
    check::<Stuck<false>>(0..2);
}

/// Assumes that the clocks of all machines agree within a minute.
#[derive(Default)]
struct TrustsClocks {
    latest: Mutex<Option<SystemTime>>,
}

impl Application for TrustsClocks {
    async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
        let now = store.now();
        let earlier = self.latest.lock().expect("no panic").replace(now);
        let deadline = now + Duration::from_secs(60);
        process.ensure(earlier.is_none_or(|earlier| earlier < deadline), || "time has gone back".to_owned());
        Ok(())
    }

    async fn verify(&self, _: Store) -> Result<(), String> {
        Ok(())
    }
}

#[test]
fn wall_clocks_differ_between_machines() {
    let violation = find_violation::<TrustsClocks>(0..20).and_then(|report| report.violation).expect("it is found");
    assert!(violation.explanation.ends_with("time has gone back"), "{violation}");
}

/// Fails this long after every start, with an error that is not the store's.
#[derive(Default)]
struct Misconfigured<const AFTER_S: u64>;

impl<const AFTER_S: u64> ApplicationWithError for Misconfigured<AFTER_S> {
    type Error = std::num::ParseIntError;

    const TIMEOUTS: &'static [Duration] = &[Duration::from_secs(AFTER_S)];

    async fn run(&self, store: Store, _: Process) -> Result<(), Self::Error> {
        store.sleep(Duration::from_secs(AFTER_S)).await;
        "http".parse::<u16>().map(drop)
    }

    async fn verify(&self, _: Store) -> Result<(), String> {
        Ok(())
    }
}

#[test]
fn application_that_fails_at_every_start_is_reported_with_its_error() {
    let violation = find_violation::<Misconfigured<2>>(0..1).and_then(|report| report.violation).expect("it is found");
    assert_eq!(violation.property, APPLICATION_RECOVERS);
    assert!(violation.explanation.contains("keeps failing"), "{violation}");
    assert!(violation.explanation.ends_with("invalid digit found in string"), "{violation}");
}

#[test]
fn application_that_fails_long_after_every_start_is_reported() {
    let violation = find_violation::<Misconfigured<15>>(0..5).and_then(|report| report.violation).expect("it is found");
    assert!(violation.explanation.contains("keeps failing"), "{violation}");
}
