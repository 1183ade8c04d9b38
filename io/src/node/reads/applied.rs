//! Following what a node applies.

use quorate_core::LogId;

use crate::node::Node;
use crate::platform::{AsyncRuntime, Platform, Select2, WatchReceiver};
use crate::raft::consensus::SoftStateWatch;
use crate::raft::state_machine::AppliedWatch;

/// Follows the last entry that a node has applied, so that a program learns of changes without asking for them again and again.
///
/// ```
/// use quorate::{Bytes, Consistency, Context, Node, NodeConfig, StateMachine, StateMut};
///
/// /// Keeps the last command.
/// struct Drain;
///
/// impl StateMachine for Drain {
///     fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
///         state.put("last".into(), command.clone());
///         Bytes::new()
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::start(NodeConfig::in_memory("n1"), Drain).await?;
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
    applied: AppliedWatch<P>,
    seen: Option<LogId>,
    /// Ends when nothing is applied any more.
    soft_state: SoftStateWatch<P>,
}

impl<P: Platform> Applied<P> {
    /// Waits until another entry is the last one than when this was called before. Several may have been applied meanwhile, or the state of
    /// another node may have been installed. `None` once the node has stopped.
    pub async fn changed(&mut self) -> Option<LogId> {
        let seen = self.seen;
        let changed = self.applied.wait_until(|applied| *applied != seen);
        let ended = async { while self.soft_state.changed().await.is_ok() {} };
        match P::Runtime::select2(changed, ended).await {
            Select2::First(Ok(applied)) => self.seen = applied,
            _ => return None,
        }
        self.seen
    }
}

impl<P: Platform> Node<P> {
    /// Follows what this node applies. The first [`Applied::changed`] returns at once if anything was applied.
    pub fn applied(&self) -> Applied<P> {
        Applied {
            applied: self.inner.ctx.store.applied_watch(),
            seen: None,
            soft_state: self.inner.ctx.consensus.watch(),
        }
    }
}
