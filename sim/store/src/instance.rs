//! The store's handle in a simulated process, which has no listeners and no metrics.

use std::io;
use std::sync::Arc;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{self, BoxFuture, Shared};
use quorate::{Node, StopError};
use quorate_sim::platform::SimPlatform;
use quorate_store::Store;
use quorate_store::inside::{self, Instance};

/// Completes when the application of a run is finished.
pub(crate) type Finished = Shared<oneshot::Receiver<()>>;

struct SimInstance {
    node: Node<SimPlatform>,
    finished: Option<Finished>,
}

/// A handle, and the store's background tasks.
pub(crate) fn attach(node: &Node<SimPlatform>, finished: Option<Finished>) -> (Store, BoxFuture<'static, ()>) {
    inside::attach(node.clone().erase(), Arc::new(SimInstance { node: node.clone(), finished }))
}

impl Instance for SimInstance {
    fn api_urls(&self) -> &[String] {
        &[]
    }

    fn metrics(&self) -> BoxFuture<'_, io::Result<String>> {
        future::ok(String::new()).boxed()
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), StopError>> {
        panic!("the application has called Store::stop; in the simulator, only the plan of a run stops nodes")
    }

    fn tasks_end(&self) -> BoxFuture<'_, ()> {
        let stopped = self.node.stopped().map(drop).boxed();
        match self.finished.clone() {
            Some(finished) => future::select(stopped, finished).map(drop).boxed(),
            None => stopped,
        }
    }
}
