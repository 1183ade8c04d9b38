//! A watch on the applied index.

use std::marker::PhantomData;

use quorate_core::LogId;

use crate::node::Node;
use crate::platform::{AsyncRuntime, Platform, Runtime, Select2};
use crate::raft::consensus::SoftStateWatch;
use crate::raft::state_machine::AppliedWatch;
use crate::tuning::storage::APPLY;

/// Watches the last entry that a node has applied, so that an application learns of changes without polling.
///
/// ```
/// use quorate::{Bytes, Consistency, Context, Node, NodeConfig, StateMachine, StateMut};
///
/// /// Keeps the last command.
/// struct Last;
///
/// impl StateMachine for Last {
///     fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
///         state.put("last".into(), command.clone());
///         Bytes::new()
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::start(NodeConfig::in_memory("n1"), Last).await?;
/// let mut applied = node.applied();
/// node.write("hello".into()).await?;
/// while applied.changed().await.is_some() {
///     // The view has the entry, and perhaps later ones.
///     let view = node.read(Consistency::Stale).await?;
///     if view.get(b"last")?.is_some() {
///         break;
///     }
/// }
/// # Ok(())
/// # }
/// ```
pub struct Applied<P: Platform> {
    applied: AppliedWatch,
    seen: Option<LogId>,
    /// Closes when consensus stops.
    soft_state: SoftStateWatch,
    platform: PhantomData<fn() -> P>,
}

impl<P: Platform> Applied<P> {
    /// Waits until the last applied entry differs from the previous result. Several entries may have been applied, or a
    /// snapshot installed. `None` once the node has stopped.
    pub async fn changed(&mut self) -> Option<LogId> {
        let seen = self.seen;
        let changed = self.applied.wait_until(|applied| *applied != seen);
        let ended = async { while self.soft_state.changed().await.is_ok() {} };
        match Runtime::select2(changed, ended).await {
            Select2::First(Ok(applied)) => self.seen = applied,
            _ => return None,
        }
        self.seen
    }
}

impl<P: Platform> Node<P> {
    /// Applies the entries that this node has postponed because nobody needed them, so that a stale read sees them.
    #[doc(hidden)]
    pub async fn apply_postponed(&self) {
        let ctx = &self.inner.ctx;
        if ctx.store.is_resting()
            && let Some(committed) = ctx.log.committed()
        {
            // After a timeout, the state machine is slow, which a stale read must not wait for.
            let _ = ctx.wait_applied(committed, APPLY.rest_interval.get()).await;
        }
    }

    /// Watches what this node applies. The first [`Applied::changed`] returns at once if anything was applied.
    pub fn applied(&self) -> Applied<P> {
        Applied {
            applied: self.inner.ctx.store.applied_watch(),
            seen: None,
            soft_state: self.inner.ctx.consensus.watch(),
            platform: PhantomData,
        }
    }
}
