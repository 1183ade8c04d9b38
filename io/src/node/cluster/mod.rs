//! How a node gets into its cluster: it bootstraps one, is admitted to one, or finds the one whose data it has lost.

pub(crate) mod admission;
pub(crate) mod bootstrap;
pub(crate) mod predecessor;

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use quorate_core::bootstrap::Announcement;

use predecessor::Predecessor;

/// What a node says and knows of its cluster.
pub(crate) struct OwnCluster {
    /// What this node shows to others that have no cluster.
    pub(crate) announcement: Mutex<Announcement>,
    /// Which member this node may be without its data.
    predecessor: Mutex<Predecessor>,
    /// Whether it is blank, bootstraps nothing, and has not been admitted to a cluster yet.
    waits: AtomicBool,
}

impl OwnCluster {
    pub(crate) fn new(announcement: Announcement) -> Self {
        Self { announcement: Mutex::new(announcement), predecessor: Mutex::default(), waits: AtomicBool::new(false) }
    }
}
