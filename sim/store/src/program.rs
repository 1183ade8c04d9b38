//! Starts the application in every process of a run, and ends it after the recovery.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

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
use quorate_store::Store;

use crate::application::ErasedApplication;
use crate::instance::{Finished, attach};
use crate::supervisor::Supervisor;

/// The application of one run.
pub(crate) struct Program {
    application: Arc<dyn ErasedApplication>,
    /// The supervisor in the latest process of each node and remote client, by its name.
    supervisors: Mutex<BTreeMap<String, Arc<Supervisor>>>,
    /// The machine of each remote client, by its name.
    remote_clients: Mutex<BTreeMap<String, Machine>>,
    /// Dropping the sender ends the application on all nodes.
    running: Mutex<Option<oneshot::Sender<()>>>,
    finished: Finished,
}

impl Program {
    pub(crate) fn new(application: Arc<dyn ErasedApplication>) -> Self {
        let (running, finished) = oneshot::channel();
        Self {
            application,
            supervisors: Mutex::default(),
            remote_clients: Mutex::default(),
            running: Mutex::new(Some(running)),
            finished: finished.shared(),
        }
    }

    fn start_application(&self, store: &Store, reporter: Reporter) {
        let supervisor = Supervisor::start(self.application.clone(), store, reporter);
        lock(&self.supervisors).insert(store.name().to_owned(), supervisor);
    }
}

impl HostedProgram for Program {
    fn start(&self, node: &Node<SimPlatform>, reporter: Reporter) {
        let (store, background) = attach(node, Some(self.finished.clone()));
        drop(SimRuntime::spawn(background));
        self.start_application(&store, reporter);
    }

    #[cfg(feature = "remote")]
    fn serve_remote_clients(&self, node: &Node<SimPlatform>, net: quorate_sim::platform::SimNet) {
        drop(SimRuntime::spawn(crate::remote::serve(node.clone(), net)));
    }

    #[cfg(feature = "remote")]
    fn run_remote_client(
        self: Arc<Self>,
        client: quorate_sim::hosted::RemoteClient,
        reporter: Reporter,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let store = crate::remote::connect(&client).await;
            lock(&self.remote_clients).insert(client.name, client.machine);
            self.start_application(&store, reporter);
        })
    }

    fn finish(&self, nodes: Vec<(Machine, Node<SimPlatform>)>, reporter: Reporter) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let supervisors = std::mem::take(&mut *lock(&self.supervisors));
            let mut machines = std::mem::take(&mut *lock(&self.remote_clients));
            machines.extend(nodes.iter().map(|(machine, node)| (node.name().to_owned(), machine.clone())));
            let verifying = machines.iter().filter_map(|(name, machine)| {
                let verify = supervisors.get(name)?.clone().verify();
                // The watchdog sees only the tasks that a process spawns itself.
                machine.spawn(async move { SimRuntime::spawn(verify).await.ok()?.err() })
            });
            let failure = join_all(verifying).await.into_iter().find_map(|failure| failure.ok()?);
            // A node that finds corruption only now may take the quorum with it.
            if let Some(why) = failure.filter(|_| nodes.iter().all(|(_, node)| node.health().live.is_ok())) {
                reporter.report(Violation::new(APPLICATION_RECOVERS, why, []));
            }
            lock(&self.running).take();
        })
    }
}
