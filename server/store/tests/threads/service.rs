//! The production files under test, and the part of `Service` that they use, on a [stand-in for the node](crate::node).

#[path = "../../src/service/error.rs"]
mod error;
#[path = "../../src/service/memory/pool/mod.rs"]
pub(crate) mod memory;
#[path = "../../src/service/options.rs"]
mod options;
#[path = "../../src/service/origin.rs"]
pub(crate) mod origin;
#[path = "../../src/service/watch/mod.rs"]
pub(crate) mod watch;

use std::sync::Arc;

use library::{Consistency, StateRef, Work};
use quorate_kv::Reserve;
use quorate_kv::api::ResponseHeader;
use quorate_kv::auth::{Caller, PermissionError, Permissions};

use self::error::Result;
pub(crate) use self::error::{Error, ServiceError};
use self::memory::{MemoryAccount, MemoryPool, Reserved};
use self::options::{Budgets, StoreOptions};
use self::watch::WatchHub;
use crate::node::{Node, View};

mod kv {
    use crate::node::View;

    /// No scan waits here, so each keeps its view.
    pub(super) struct ScanView(pub(super) View);

    impl ScanView {
        pub(super) fn pinned(view: &View) -> Self {
            Self(view.clone())
        }
    }

    impl From<View> for ScanView {
        fn from(view: View) -> Self {
            Self(view)
        }
    }
}

#[derive(Clone)]
pub(crate) struct Service {
    node: Arc<Node>,
    hub: Arc<WatchHub>,
    memory: MemoryAccount,
    options: StoreOptions,
    caller: Caller,
}

impl Service {
    pub(crate) fn new(view: View, caller: Caller, step_rows: u64, pool_bytes: usize) -> Self {
        let budgets = Budgets { step: Work { rows: step_rows, bytes: 1 << 20 }, ..Budgets::default() };
        let node = Arc::new(Node::new(view));
        let pool = MemoryPool::new(pool_bytes);
        let hub = Arc::new(WatchHub::new(&pool));
        Self { node, hub, memory: pool.account(), options: StoreOptions { budgets, ..StoreOptions::default() }, caller }
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    fn memory(&self) -> &MemoryAccount {
        &self.memory
    }

    fn options(&self) -> &StoreOptions {
        &self.options
    }

    async fn view(&self, consistency: Consistency) -> Result<View> {
        Ok(self.node.read(consistency).await?)
    }

    fn observe_cutover(&self, _: &View) -> Result<()> {
        Ok(())
    }

    fn header(&self, revision: u64) -> ResponseHeader {
        ResponseHeader { revision: revision.cast_signed(), ..ResponseHeader::default() }
    }

    fn header_of(&self, view: &View) -> Result<ResponseHeader> {
        Ok(self.header(view.revision()))
    }

    async fn current_header(&self) -> Result<ResponseHeader> {
        self.header_of(&self.view(Consistency::Stale).await?)
    }

    fn permissions(&self, view: &View) -> Result<Permissions> {
        Ok(view.query(|state| Permissions::of(state, &self.caller))??)
    }

    async fn check_permission(
        &self,
        view: &View,
        check: impl Fn(Permissions) -> Result<(), PermissionError>,
    ) -> Result<()> {
        Ok(check(self.permissions(view)?)?)
    }

    async fn query_pinned<T>(&self, view: &View, read: impl Fn(&dyn StateRef) -> T) -> Result<T> {
        Ok(view.query(read)?)
    }

    async fn query_reserving<T>(
        &self,
        kv::ScanView(view): kv::ScanView,
        _: Work,
        read: impl Fn(&View, &dyn StateRef, Reserve<'_>) -> Result<T>,
    ) -> Result<Reserved<T>> {
        view.query(|state| read(&view, state, &mut |_| true))?.map(Reserved::from)
    }
}
