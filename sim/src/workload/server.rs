//! The server of one process: its options, its router and its background tasks.

use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use model::rules::Environment;
use openraft_rt::AsyncRuntime;
use quorate::{Node, Work};
use quorate_kv::Limits;
use quorate_server::StoreOptions;
use quorate_sim::cost::{ApplyCall, Costs};
use quorate_sim::platform::{SimPlatform, SimRuntime};

use super::Setup;
use super::features::Features;

/// The approximate size limit of a REST page. A value has up to 30,000 bytes.
const PAGE_BYTES_MAX: usize = 50_000;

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
        let limits = Limits { page_bytes_max: PAGE_BYTES_MAX, ..Limits::default() };
        let (router, tasks) = quorate_server::app_with_options(node.clone(), limits, StoreOptions::default());
        Self { node, router, setup, tasks: Arc::new(Mutex::new(Some(tasks.boxed()))) }
    }

    /// Starts the background tasks, once. Call it in the node's process.
    pub(super) fn start_tasks(&self) {
        drop(self.tasks.lock().unwrap_or_else(PoisonError::into_inner).take().map(SimRuntime::spawn));
    }
}

pub(super) fn environment(_setup: &Setup) -> Environment {
    Environment {}
}

pub(super) fn costs(_features: &Features) -> Costs {
    Costs::default()
}

pub(super) fn work_max(_call: &ApplyCall<'_>) -> Work {
    Work::UNLIMITED
}
