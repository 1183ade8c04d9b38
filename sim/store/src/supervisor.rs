//! Runs the application in one process, restarts it after an error, and verifies it after the recovery.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::inside::lock;
use quorate_sim::hosted::Reporter;
use quorate_sim::platform::global_now;
use quorate_store::Store;

use crate::application::ErasedApplication;
use crate::process::Process;
use crate::summary;

/// How long the supervisor waits before it calls the application again.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// An application has recovered from an error once its next call has lasted this much longer than the failed one.
const STABILITY_MARGIN: Duration = Duration::from_secs(10);
/// How long the application may take to recover, and the pause between two checks.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(60);
const VERIFY_INTERVAL: Duration = Duration::from_millis(47);

pub(crate) struct Supervisor {
    application: Arc<dyn ErasedApplication>,
    store: Store,
    /// `None` if the application has not failed in this process, or has since returned successfully.
    failures: Mutex<Option<Failures>>,
}

#[derive(Clone)]
struct Failures {
    count: u64,
    last_ns: u64,
    /// How long the last failed call had run.
    last_duration: Duration,
    last_error: String,
}

impl Supervisor {
    /// Starts the application in the current process.
    pub(crate) fn start(application: Arc<dyn ErasedApplication>, store: &Store, reporter: Reporter) -> Arc<Self> {
        let counter = reporter.clone();
        store.set_observer(Arc::new(move |observation| summary::count_observation(&counter, observation)));
        let supervisor = Arc::new(Self { application, store: store.clone(), failures: Mutex::default() });
        store.spawn(supervisor.clone().supervise(reporter));
        supervisor
    }

    /// Waits until the application has recovered.
    pub(crate) async fn verify(self: Arc<Self>) -> Result<(), String> {
        let healed_ns = global_now();
        let verified = self.wait_until_verified().await;
        // Its error comes first, because it is the likely cause if the application's own check has failed as well.
        let recovered = self.wait_until_stable(healed_ns).await.and(verified);
        let name = self.store.name();
        recovered.map_err(|why| format!("{name}, {} s after the recovery: {why}", VERIFY_TIMEOUT.as_secs()))
    }

    async fn supervise(self: Arc<Self>, reporter: Reporter) {
        let process = Process::new(&self.store, reporter.clone());
        loop {
            let started_ns = global_now();
            let Err(error) = self.application.run(self.store.clone(), process.clone()).await else { break };
            tracing::info!(target: "application", %error, "the application has failed, and starts again in a second");
            reporter.count(summary::APPLICATION_ERRORS);
            self.record_failure(error, since(started_ns));
            self.store.sleep(RESTART_DELAY).await;
        }
        *lock(&self.failures) = None;
    }

    fn record_failure(&self, error: String, duration: Duration) {
        let mut failures = lock(&self.failures);
        let count = failures.as_ref().map_or(0, |failures| failures.count) + 1;
        *failures = Some(Failures { count, last_ns: global_now(), last_duration: duration, last_error: error });
    }

    async fn wait_until_verified(&self) -> Result<(), String> {
        let mut last = "the check does not return".to_owned();
        let checks = async {
            while let Err(why) = self.application.verify(self.store.clone()).await {
                last = why;
                self.store.sleep(VERIFY_INTERVAL).await;
            }
        };
        let verified = self.store.timeout(VERIFY_TIMEOUT, checks).await;
        verified.ok_or(last)
    }

    /// No fixed time would do: an application can fail at every start, but only after a long timeout.
    async fn wait_until_stable(&self, healed_ns: u64) -> Result<(), String> {
        loop {
            let failures = lock(&self.failures).clone();
            let Some(Failures { count, last_ns, last_duration, last_error }) = failures else { return Ok(()) };
            if since(last_ns) > RESTART_DELAY + last_duration + STABILITY_MARGIN {
                return Ok(());
            }
            if count > 1 && Duration::from_nanos(last_ns.saturating_sub(healed_ns)) > VERIFY_TIMEOUT {
                return Err(format!("`run` keeps failing, {count} times so far: {last_error}"));
            }
            self.store.sleep(VERIFY_INTERVAL).await;
        }
    }
}

fn since(earlier_ns: u64) -> Duration {
    Duration::from_nanos(global_now() - earlier_ns)
}
