//! The parts of a node. Each owns its state, and holds the parts that it uses: only such as come before it here.

use std::sync::Arc;

use quorate_core::bootstrap::Announcement;

use super::base::Base;
use super::cluster::OwnCluster;
use super::disk::{Compaction, Space};
use super::disk_watch::DiskWatch;
use super::leadership::Leaders;
use super::lifecycle::Lifecycle;
use super::members::MemberChanges;
use super::peers::PeerWatch;
use super::questions::Questions;
use super::reads::Reads;
use super::requests::Requests;
use super::tracker::Tracker;
use super::writes::Writes;
use crate::own_writes::OwnWrites;
use crate::platform::Platform;
use crate::raft::streams::AppendStreams;

/// See the [module](self).
pub(crate) struct Parts<P: Platform> {
    /// Settings, consensus, log, store and connections.
    pub(crate) base: Arc<Base<P>>,
    /// Whether it runs, and why not.
    pub(crate) life: Arc<Lifecycle<P>>,
    /// What it knows of each peer.
    pub(crate) tracker: Arc<Tracker<P>>,
    /// Whose disk is full.
    pub(crate) space: Arc<Space<P>>,
    /// Keeps the log short.
    pub(crate) compaction: Arc<Compaction<P>>,
    /// Gets it into its cluster.
    pub(crate) cluster: Arc<OwnCluster<P>>,
    /// Who leads; hands over.
    pub(crate) leaders: Arc<Leaders<P>>,
    /// Reads.
    pub(crate) reads: Arc<Reads<P>>,
    /// Writes.
    pub(crate) writes: Arc<Writes<P>>,
    /// Asks the peers how they are.
    pub(crate) peers: Arc<PeerWatch<P>>,
    /// Changes the members.
    pub(crate) members: Arc<MemberChanges<P>>,
    /// Notices a disk that fails.
    pub(crate) disk_watch: Arc<DiskWatch<P>>,
    /// Asks and answers the questions of the program around it.
    pub(crate) questions: Questions<P>,
}

impl<P: Platform> Parts<P> {
    /// `is_new`: no member can know of another process with this node's disk.
    pub(crate) fn new(
        base: Base<P>,
        announcement: Announcement,
        streams: AppendStreams<P::Runtime>,
        own_writes: Arc<OwnWrites>,
        is_new: bool,
    ) -> Self {
        let base = Arc::new(base);
        let life = Arc::new(Lifecycle::new(&base));
        let tracker = Arc::new(Tracker::new(&base, is_new));
        let space = Arc::new(Space::new(&base, &tracker));
        let compaction = Arc::new(Compaction::new(&base, &space, streams));
        let cluster = Arc::new(OwnCluster::new(&base, &life, &tracker, &space, &compaction, announcement));
        let leaders = Arc::new(Leaders::new(&base, &life, &tracker, &space, &cluster));
        let requests = Arc::new(Requests { base: base.clone(), life: life.clone(), cluster: cluster.clone() });
        let reads = Arc::new(Reads::new(&base, &life, &leaders, &requests));
        let writes = Arc::new(Writes::new(&base, &life, &space, &compaction, &leaders, &requests, own_writes));
        let peers = Arc::new(PeerWatch {
            base: base.clone(),
            life: life.clone(),
            tracker: tracker.clone(),
            cluster: cluster.clone(),
            leaders: leaders.clone(),
        });
        let members = Arc::new(MemberChanges {
            base: base.clone(),
            life: life.clone(),
            space: space.clone(),
            cluster: cluster.clone(),
            leaders: leaders.clone(),
            requests,
            reads: reads.clone(),
            writes: writes.clone(),
            peers: peers.clone(),
        });
        let disk_watch = Arc::new(DiskWatch {
            base: base.clone(),
            life: life.clone(),
            compaction: compaction.clone(),
            leaders: leaders.clone(),
        });
        let questions = Questions::new(&base);
        Self {
            base,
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
            disk_watch,
            questions,
        }
    }
}
