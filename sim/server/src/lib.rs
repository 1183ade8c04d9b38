//! Compiles the server, which is generic over its platform, for the simulator. That takes minutes: in a crate of its
//! own, it is not repeated after every change to the workload.

use axum::Router;
use futures_util::future::BoxFuture;
use quorate::Node;
use quorate_kv::Limits;
use quorate_sim::platform::SimPlatform;
use quorate_store::inside::{EtcdSeal, StoreOptions};

/// The production router of a node, and its background tasks.
#[inline(never)]
pub fn app(
    node: Node<SimPlatform>,
    limits: Limits,
    options: StoreOptions,
    seal: Option<EtcdSeal>,
) -> (Router, BoxFuture<'static, ()>) {
    let (router, tasks) = quorate_store::api::app_with_seal(node, limits, options, seal);
    (router, Box::pin(tasks))
}
