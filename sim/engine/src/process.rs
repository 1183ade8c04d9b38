//! The process on a machine, as clients and operators see it.

use std::sync::Arc;

use quorate::Node;

use crate::platform::{Machine, SimPlatform};

/// A process that is up.
#[derive(Clone)]
pub struct LiveNode {
    /// The production node.
    pub node: Node<SimPlatform>,
    /// The number of this process on its machine, from 1.
    pub incarnation: u64,
}

/// A machine, and the process that is up on it, if any.
pub type ProcessHandle = (Machine, Arc<dyn Fn() -> Option<LiveNode> + Send + Sync>);
