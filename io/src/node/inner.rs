//! The parts of a node. Each owns its state, and holds the parts that it uses: only such as come before it here.

use std::sync::Arc;

use quorate_core::bootstrap::Announcement;

use super::cluster::ClusterFormation;
use super::context::NodeContext;
use super::disk::{LogCompactor, SpaceTracker};
use super::fanout::Fanout;
use super::leadership::LeaderState;
use super::lifecycle::Lifecycle;
use super::members::MemberChanges;
use super::peers::PeerProber;
use super::reads::ReadPath;
use super::requests::RequestContext;
use super::tracker::PeerTracker;
use super::writes::WritePath;
use crate::local_writes::LocalWrites;
use crate::platform::Platform;
use crate::raft::streams::AppendStreams;

/// See the [module](self).
pub(crate) struct NodeInner<P: Platform> {
    /// Settings, consensus, log, store and connections.
    pub(crate) ctx: Arc<NodeContext<P>>,
    /// Whether it runs, and why not.
    pub(crate) life: Arc<Lifecycle<P>>,
    /// What it knows of each peer.
    pub(crate) tracker: Arc<PeerTracker<P>>,
    /// Whose disk is full.
    pub(crate) space: Arc<SpaceTracker<P>>,
    /// Keeps the log short.
    pub(crate) compaction: Arc<LogCompactor<P>>,
    /// Gets it into its cluster.
    pub(crate) cluster: Arc<ClusterFormation<P>>,
    /// Who leads; hands over.
    pub(crate) leaders: Arc<LeaderState<P>>,
    /// Reads.
    pub(crate) reads: Arc<ReadPath<P>>,
    /// Writes.
    pub(crate) writes: Arc<WritePath<P>>,
    /// Asks the peers how they are.
    pub(crate) peers: Arc<PeerProber<P>>,
    /// Changes the members.
    pub(crate) members: Arc<MemberChanges<P>>,
    /// Asks and answers the questions of the program around it.
    pub(crate) fanout: Fanout<P>,
}

impl<P: Platform> NodeInner<P> {
    /// `is_new`: no member can know of another process with this node's disk.
    pub(crate) fn new(
        ctx: NodeContext<P>,
        announcement: Announcement,
        streams: AppendStreams<P::Runtime>,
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
        });
        let fanout = Fanout::new(&ctx);
        Self { ctx, life, tracker, space, compaction, cluster, leaders, reads, writes, peers, members, fanout }
    }
}
