//! Cluster formation: a node bootstraps a cluster, joins one, or rejoins the one whose data it has lost.

pub(crate) mod admission;
pub(crate) mod bootstrap;
pub(crate) mod rejoin;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use quorate_core::Member;
use quorate_core::bootstrap::Announcement;

use super::context::NodeContext;
use super::disk::{LogCompactor, SpaceTracker};
use super::lifecycle::Lifecycle;
use super::tracker::PeerTracker;
use rejoin::RejoinState;

/// A node's state for bootstrapping, joining and rejoining.
pub(crate) struct ClusterFormation {
    /// What this node tells peers about itself in pings.
    pub(crate) announcement: Mutex<Announcement>,
    /// Whether the token in the announcement is from an initial member. It changes under the announcement's lock.
    is_token_confirmed: AtomicBool,
    /// Evidence that this node is a member that has lost its data.
    rejoin: Mutex<RejoinState>,
    /// Whether the node is uninitialized, is not bootstrapping, and has not been admitted yet.
    awaits_admission: AtomicBool,
    /// Whether most nodes of this node's list were in another cluster at the last probe. It then accepts no writes.
    pub(crate) is_in_wrong_cluster: AtomicBool,
    ctx: Arc<NodeContext>,
    life: Arc<Lifecycle>,
    tracker: Arc<PeerTracker>,
    space: Arc<SpaceTracker>,
    compaction: Arc<LogCompactor>,
}

impl ClusterFormation {
    pub(crate) fn new(
        ctx: &Arc<NodeContext>,
        life: &Arc<Lifecycle>,
        tracker: &Arc<PeerTracker>,
        space: &Arc<SpaceTracker>,
        compaction: &Arc<LogCompactor>,
        announcement: Announcement,
    ) -> Self {
        Self {
            announcement: Mutex::new(announcement),
            rejoin: Mutex::default(),
            is_token_confirmed: AtomicBool::new(false),
            awaits_admission: AtomicBool::new(false),
            is_in_wrong_cluster: AtomicBool::new(false),
            ctx: ctx.clone(),
            life: life.clone(),
            tracker: tracker.clone(),
            space: space.clone(),
            compaction: compaction.clone(),
        }
    }
}

/// The member record of the node that sent `announcement`.
pub(crate) fn announced_member(announcement: Announcement) -> Member {
    let Announcement { name, peer_addrs, api_addrs, in_memory, machine_version, feature_level, .. } = announcement;
    Member { name, peer_addrs, api_addrs, in_memory, machine_version, feature_level, ..Member::default() }
}
