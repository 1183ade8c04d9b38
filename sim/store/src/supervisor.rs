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
/// An application that has failed repeatedly has recovered once it has not failed for this long.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// How long the application may take to recover, and the pause between two checks.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(60);
const VERIFY_INTERVAL: Duration = Duration::from_millis(47);

pub(crate) struct Supervisor {
    application: Arc<dyn ErasedApplication>,
    store: Store,
    /// `None` if the application has not failed in this process, or has since returned successfully.
    failures: Mutex<Option<Failures>>,
}

struct Failures {
    count: u64,
    last_ns: u64,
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
        let mut last = "the check does not return".to_owned();
        let checks = async {
            while let Err(why) = self.check_once().await {
                last = why;
                self.store.sleep(VERIFY_INTERVAL).await;
            }
        };
        let verified = self.store.timeout(VERIFY_TIMEOUT, checks).await;
        let name = self.store.name();
        verified.ok_or_else(|| format!("{name}, {} s after the recovery: {last}", VERIFY_TIMEOUT.as_secs()))
    }

    async fn supervise(self: Arc<Self>, reporter: Reporter) {
        let process = Process::new(&self.store, reporter.clone());
        while let Err(error) = self.application.run(self.store.clone(), process.clone()).await {
            tracing::info!(target: "application", %error, "the application has failed, and starts again in a second");
            reporter.count(summary::APPLICATION_ERRORS);
            self.record_failure(error);
            self.store.sleep(RESTART_DELAY).await;
        }
        *lock(&self.failures) = None;
    }

    fn record_failure(&self, error: String) {
        let mut failures = lock(&self.failures);
        let count = failures.as_ref().map_or(0, |failures| failures.count) + 1;
        *failures = Some(Failures { count, last_ns: global_now(), last_error: error });
    }

    async fn check_once(&self) -> Result<(), String> {
        // First, because it is the likely cause if the application's own check fails as well.
        self.check_stable()?;
        self.application.verify(self.store.clone()).await
    }

    fn check_stable(&self) -> Result<(), String> {
        let failures = lock(&self.failures);
        let Some(Failures { count, last_ns, last_error }) = &*failures else { return Ok(()) };
        if *count > 1 && Duration::from_nanos(global_now() - last_ns) < STABLE_AFTER {
            return Err(format!("`run` keeps failing, {count} times so far: {last_error}"));
        }
        Ok(())
    }
}
