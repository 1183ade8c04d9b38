//! The server of one process: its router and its background tasks.

use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use futures_util::future::BoxFuture;
use model::api::cluster::member_id;
use openraft_rt::AsyncRuntime;
use quorate::Node;
use quorate_sim::platform::{SimPlatform, SimRuntime};
use quorate_store::inside::EtcdSeal;

use super::{Setup, options};

#[derive(Clone)]
pub struct Server {
    pub(super) node: Node<SimPlatform>,
    pub(super) router: Router,
    pub(super) setup: Arc<Setup>,
    /// The ids that the node has taken over from etcd.
    pub(super) etcd_ids: Option<PublicIds>,
    /// The background tasks, until they are started.
    tasks: Arc<Mutex<Option<BoxFuture<'static, ()>>>>,
}

/// The ids in the header of a response of etcd's API.
#[derive(Clone, Copy, Debug)]
pub(super) struct PublicIds {
    pub(super) cluster: u64,
    pub(super) member: u64,
}

impl Server {
    pub(super) fn new(node: Node<SimPlatform>, setup: Arc<Setup>) -> Self {
        Self::with_seal(node, setup, None)
    }

    /// The server of a node that may have etcd's files to seal.
    pub(super) fn with_seal(node: Node<SimPlatform>, setup: Arc<Setup>, seal: Option<EtcdSeal>) -> Self {
        let (limits, options) = options::of_node(&setup, node.node_id().0);
        let (router, tasks) = quorate_store::api::app_with_seal(node.clone().erase(), limits, options, seal);
        Self { node, router, setup, etcd_ids: None, tasks: Arc::new(Mutex::new(Some(tasks))) }
    }

    pub(super) fn public_ids(&self) -> PublicIds {
        self.etcd_ids
            .unwrap_or(PublicIds { cluster: self.node.cluster_id().0, member: member_id(self.node.node_id().0) })
    }

    /// Starts the background tasks, once. Call it in the node's process.
    pub(super) fn start_tasks(&self) {
        drop(self.tasks.lock().unwrap_or_else(PoisonError::into_inner).take().map(SimRuntime::spawn));
    }
}
