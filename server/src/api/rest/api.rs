//! The state that every handler gets.

use std::ops::Deref;
use std::sync::Arc;

use quorate::Node;
use quorate::inside::Platform;
use quorate_kv::Limits;

use crate::service::Store;

/// A node whose state machine is [`quorate_kv::Kv`], with the limits and state of its API.
#[derive(Clone)]
pub(crate) struct RestApi<P: Platform> {
    shared: Arc<ApiState<P>>,
    /// For the caller of the request.
    pub(crate) store: Store<P>,
}

pub(crate) struct ApiState<P: Platform> {
    pub(crate) node: Node<P>,
    pub(crate) limits: Limits,
}

impl<P: Platform> RestApi<P> {
    pub(crate) fn new(store: Store<P>, limits: Limits) -> Self {
        Self { shared: Arc::new(ApiState { node: store.node().clone(), limits }), store }
    }

    pub(super) fn with_store(&self, store: Store<P>) -> Self {
        Self { shared: self.shared.clone(), store }
    }
}

impl<P: Platform> Deref for RestApi<P> {
    type Target = ApiState<P>;

    fn deref(&self) -> &Self::Target {
        &self.shared
    }
}
