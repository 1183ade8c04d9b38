//! The components of a node. Each owns its state, and refers only to components that precede it in [`NodeInner`].

use std::sync::{Arc, Mutex};

use quorate_core::bootstrap::Announcement;

use super::archiver::Archiver;
use super::cluster::ClusterFormation;
use super::context::NodeContext;
use super::disk::{LogCompactor, Scrubber, SpaceTracker};
use super::fanout::Fanout;
use super::leadership::LeaderState;
use super::lifecycle::Lifecycle;
use super::members::MemberChanges;
use super::peers::PeerProber;
use super::reads::ReadPath;
use super::requests::RequestContext;
use super::tracker::PeerTracker;
use super::writes::WritePath;
use crate::raft::streams::AppendStreams;
use crate::request::local_writes::LocalWrites;

/// All components of a node.
pub(crate) struct NodeInner {
    /// Configuration, consensus, log, store and transport.
    pub(crate) ctx: Arc<NodeContext>,
    /// Running, stopping or failed.
    pub(crate) life: Arc<Lifecycle>,
    /// The known state of each peer.
    pub(crate) tracker: Arc<PeerTracker>,
    /// Which disks are full.
    pub(crate) space: Arc<SpaceTracker>,
    /// Log compaction.
    pub(crate) compaction: Arc<LogCompactor>,
    /// Bootstrap, join and rejoin.
    pub(crate) cluster: Arc<ClusterFormation>,
    /// Leader contact, leases and leadership transfer.
    pub(crate) leaders: Arc<LeaderState>,
    pub(crate) reads: Arc<ReadPath>,
    pub(crate) writes: Arc<WritePath>,
    /// Pings the peers.
    pub(crate) peers: Arc<PeerProber>,
    /// Membership changes.
    pub(crate) members: Arc<MemberChanges>,
    /// The host application's queries to all members.
    pub(crate) fanout: Fanout,
    pub(crate) scrubber: Scrubber,
    /// Continuous backup, if it is configured.
    pub(crate) archiver: Option<Arc<Archiver>>,
}

impl NodeInner {
    /// `is_new`: no member can know of another process with this node's disk.
    pub(crate) fn new(
        ctx: NodeContext,
        announcement: Announcement,
        streams: AppendStreams,
        local_writes: Arc<LocalWrites>,
        is_new: bool,
    ) -> Self {
        let ctx = Arc::new(ctx);
        let life = Arc::new(Lifecycle::new(&ctx));
        let tracker = Arc::new(PeerTracker::new(&ctx, is_new));
        let space = Arc::new(SpaceTracker::new(&ctx, &tracker));
        let compaction = Arc::new(LogCompactor::new(ctx.clone(), space.clone(), streams));
        let cluster = Arc::new(ClusterFormation::new(&ctx, &life, &tracker, &space, &compaction, announcement));
        let leaders = Arc::new(LeaderState::new(&ctx, &life, &tracker, &space, &cluster));
        let requests = Arc::new(RequestContext { ctx: ctx.clone(), life: life.clone(), cluster: cluster.clone() });
        let reads = Arc::new(ReadPath::new(leaders.clone(), requests.clone()));
        let writes = Arc::new(WritePath::new(&ctx, &life, &space, &compaction, &leaders, &requests, local_writes));
        let peers = Arc::new(PeerProber {
            ctx: ctx.clone(),
            life: life.clone(),
            tracker: tracker.clone(),
            cluster: cluster.clone(),
            leaders: leaders.clone(),
        });
        let members = Arc::new(MemberChanges {
            ctx: ctx.clone(),
            life: life.clone(),
            space: space.clone(),
            cluster: cluster.clone(),
            leaders: leaders.clone(),
            requests,
            reads: reads.clone(),
            writes: writes.clone(),
            peers: peers.clone(),
            replacements: Mutex::default(),
            secret_file: Default::default(),
        });
        let fanout = Fanout::new(&ctx);
        let scrubber = Scrubber::new(&ctx);
        let archiver = Archiver::new(&ctx, &space, &leaders, &reads);
        Self {
            ctx,
            life,
            tracker,
            space,
            compaction,
            cluster,
            leaders,
            reads,
            writes,
            peers,
            members,
            fanout,
            scrubber,
            archiver,
        }
    }
}
