//! The state that every handler gets.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use quorate::Node;
use quorate::inside::Platform;
use quorate_kv::Limits;

use crate::service::Store;

/// A node whose state machine is [`quorate_kv::Kv`], with the limits and state of its API.
///
/// It is one pointer, because the router clones it several times for each request.
#[derive(Clone)]
pub(crate) struct Api<P: Platform>(Arc<ApiState<P>>);

pub(crate) struct ApiState<P: Platform> {
    pub(crate) node: Node<P>,
    pub(crate) store: Store<P>,
    pub(crate) limits: Limits,
    /// Whether this process has answered a linearizable read. If so, it has caught up with the others.
    pub(crate) caught_up: AtomicBool,
}

impl<P: Platform> Api<P> {
    pub(crate) fn new(store: Store<P>, limits: Limits) -> Self {
        Self(Arc::new(ApiState { node: store.node().clone(), store, limits, caught_up: AtomicBool::new(false) }))
    }
}

impl<P: Platform> Deref for Api<P> {
    type Target = ApiState<P>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
