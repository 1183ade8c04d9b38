//! The store's handle in a simulated process, which has no listeners and no metrics.

use std::io;
use std::sync::Arc;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{self, BoxFuture, Shared};
use openraft_rt::AsyncRuntime;
use quorate::{Node, StopError};
use quorate_sim::platform::{SimPlatform, SimRuntime};
use quorate_store::Store;
use quorate_store::inside::{self, Instance};

/// Completes when the application of a run is finished.
pub(super) type Finished = Shared<oneshot::Receiver<()>>;

struct SimInstance {
    node: Node<SimPlatform>,
    finished: Finished,
}

/// Creates a handle, and starts the store's background tasks. Call it in the node's process.
pub(super) fn attach(node: &Node<SimPlatform>, finished: Finished) -> Store {
    let instance = Arc::new(SimInstance { node: node.clone(), finished });
    let (store, background) = inside::attach(node.clone().erase(), instance);
    drop(SimRuntime::spawn(background));
    store
}

impl Instance for SimInstance {
    fn api_urls(&self) -> &[String] {
        &[]
    }

    fn metrics(&self) -> BoxFuture<'_, io::Result<String>> {
        future::ok(String::new()).boxed()
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), StopError>> {
        unreachable!("only the plan of a run stops nodes")
    }

    fn tasks_end(&self) -> BoxFuture<'_, ()> {
        future::select(self.node.stopped().boxed(), self.finished.clone()).map(drop).boxed()
    }
}
