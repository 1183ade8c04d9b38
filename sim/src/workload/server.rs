//! The server of one process: its router and its background tasks.

use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use futures_util::future::BoxFuture;
use openraft_rt::AsyncRuntime;
use quorate::Node;
use quorate_sim::platform::{SimPlatform, SimRuntime};

use super::{Setup, options};

#[derive(Clone)]
pub struct Server {
    pub(super) node: Node<SimPlatform>,
    pub(super) router: Router,
    pub(super) setup: Arc<Setup>,
    /// The background tasks, until they are started.
    tasks: Arc<Mutex<Option<BoxFuture<'static, ()>>>>,
}

impl Server {
    pub(super) fn new(node: Node<SimPlatform>, setup: Arc<Setup>) -> Self {
        let (limits, options) = options::of_node(&setup, node.node_id().0);
        let (router, tasks) = quorate_store::api::app_with_seal(node.clone().erase(), limits, options, None);
        Self { node, router, setup, tasks: Arc::new(Mutex::new(Some(tasks))) }
    }

    /// Starts the background tasks, once. Call it in the node's process.
    pub(super) fn start_tasks(&self) {
        drop(self.tasks.lock().unwrap_or_else(PoisonError::into_inner).take().map(SimRuntime::spawn));
    }
}
