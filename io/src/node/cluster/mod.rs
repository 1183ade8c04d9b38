//! How a node gets into its cluster: it bootstraps one, is admitted to one, or finds the one whose data it has lost.

pub(crate) mod admission;
pub(crate) mod bootstrap;
pub(crate) mod predecessor;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use quorate_core::bootstrap::Announcement;

use super::base::Base;
use super::disk::{Compaction, Space};
use super::lifecycle::Lifecycle;
use super::tracker::Tracker;
use crate::platform::Platform;
use predecessor::Predecessor;

/// What a node says and knows of its cluster.
pub(crate) struct OwnCluster<P: Platform> {
    /// What this node shows to others that have no cluster.
    pub(crate) announcement: Mutex<Announcement>,
    /// Which member this node may be without its data.
    predecessor: Mutex<Predecessor>,
    /// Whether it is blank, bootstraps nothing, and has not been admitted to a cluster yet.
    waits: AtomicBool,
    base: Arc<Base<P>>,
    life: Arc<Lifecycle<P>>,
    tracker: Arc<Tracker<P>>,
    space: Arc<Space<P>>,
    compaction: Arc<Compaction<P>>,
}

impl<P: Platform> OwnCluster<P> {
    pub(crate) fn new(
        base: &Arc<Base<P>>,
        life: &Arc<Lifecycle<P>>,
        tracker: &Arc<Tracker<P>>,
        space: &Arc<Space<P>>,
        compaction: &Arc<Compaction<P>>,
        announcement: Announcement,
    ) -> Self {
        Self {
            announcement: Mutex::new(announcement),
            predecessor: Mutex::default(),
            waits: AtomicBool::new(false),
            base: base.clone(),
            life: life.clone(),
            tracker: tracker.clone(),
            space: space.clone(),
            compaction: compaction.clone(),
        }
    }
}
