//! Runs the application in every process of a run, and verifies it after the recovery.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use openraft_rt::AsyncRuntime;
use quorate::Node;
use quorate::inside::lock;
use quorate_check::history::Violation;
use quorate_sim::hosted::{HostedProgram, Reporter};
use quorate_sim::platform::{Machine, SimPlatform, SimRuntime};
use quorate_sim::property::APPLICATION_RECOVERS;
use quorate_store::{Error, Store};

use crate::instance::{Finished, attach};
use crate::{Application, Process};

/// How long a supervisor waits before it calls the application again.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// How long the application may take to recover, and the pause between two checks.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(60);
const VERIFY_INTERVAL: Duration = Duration::from_millis(47);

/// An [`Application`] without its type.
pub(crate) trait ErasedApplication: Send + Sync {
    fn run(&self, store: Store, process: Process) -> BoxFuture<'_, Result<(), Error>>;
    fn verify(&self, store: Store) -> BoxFuture<'_, Result<(), String>>;
}

impl<A: Application> ErasedApplication for A {
    fn run(&self, store: Store, process: Process) -> BoxFuture<'_, Result<(), Error>> {
        Application::run(self, store, process).boxed()
    }

    fn verify(&self, store: Store) -> BoxFuture<'_, Result<(), String>> {
        Application::verify(self, store).boxed()
    }
}

/// The application of one run.
pub(crate) struct Program {
    application: Arc<dyn ErasedApplication>,
    /// The handle of each node's latest process, by its name.
    stores: Mutex<BTreeMap<String, Store>>,
    /// Dropping the sender ends the application in all processes.
    running: Mutex<Option<oneshot::Sender<()>>>,
    finished: Finished,
}

impl Program {
    pub(crate) fn new(application: Arc<dyn ErasedApplication>) -> Self {
        let (running, finished) = oneshot::channel();
        Self { application, stores: Mutex::default(), running: Mutex::new(Some(running)), finished: finished.shared() }
    }
}

impl HostedProgram for Program {
    fn start(&self, node: &Node<SimPlatform>, reporter: Reporter) {
        let (store, background) = attach(node, Some(self.finished.clone()));
        lock(&self.stores).insert(store.name().to_owned(), store.clone());
        drop(SimRuntime::spawn(background));
        store.spawn(supervise(self.application.clone(), store.clone(), Process::new(store.name(), reporter)));
    }

    fn finish(&self, nodes: Vec<(Machine, Node<SimPlatform>)>, reporter: Reporter) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let stores = std::mem::take(&mut *lock(&self.stores));
            let verifying = nodes.iter().filter_map(|(machine, node)| {
                machine.spawn(verify(self.application.clone(), stores.get(node.name())?.clone()))
            });
            let failure = join_all(verifying).await.into_iter().find_map(|verified| verified.ok()?.err());
            // A node that finds corruption only now may take the quorum with it.
            if let Some(why) = failure.filter(|_| nodes.iter().all(|(_, node)| node.health().live.is_ok())) {
                reporter.report(Violation::new(APPLICATION_RECOVERS, why, []));
            }
            lock(&self.running).take();
        })
    }
}

async fn supervise(application: Arc<dyn ErasedApplication>, store: Store, process: Process) {
    while let Err(error) = application.run(store.clone(), process.clone()).await {
        tracing::info!(target: "application", %error, "the application has failed, and starts again in a second");
        store.sleep(RESTART_DELAY).await;
    }
}

async fn verify(application: Arc<dyn ErasedApplication>, store: Store) -> Result<(), String> {
    let mut last = "the check does not return".to_owned();
    let checks = async {
        while let Err(why) = application.verify(store.clone()).await {
            last = why;
            store.sleep(VERIFY_INTERVAL).await;
        }
    };
    let verified = store.timeout(VERIFY_TIMEOUT, checks).await;
    verified.ok_or_else(|| format!("{}, {} s after the recovery: {last}", store.name(), VERIFY_TIMEOUT.as_secs()))
}
