//! Becoming a member of a cluster that others have bootstrapped.
//!
//! A blank node that bootstraps nothing *waits*. It repeatedly asks the addresses in its configuration to be admitted
//! ([`NodeConfig::join`](crate::NodeConfig), or the list of the initial cluster); or an operator tells the cluster to add it, and
//! the leader contacts it. Either way the leader has put it into a committed membership by the time it learns of that. It
//! then makes the [`Admission`] durable, and only then takes part in consensus. It never initializes consensus.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::admission::{Admission, FILE_NAME};
use quorate_core::bootstrap::{BootstrapError, BootstrapRecord, PROMISE_FILE_NAME, Promise};
use quorate_core::log::format::LogIdentity;
use quorate_core::wire::{MemberAction, MemberDone, MemberErrorKind, Reason, Request, Response, WriteError};
use quorate_core::{ClusterId, LogId};
use tracing::Level;

use super::bootstrap::{read_bootstrap, read_record};
use super::{ClusterFormation, announced_member};
use crate::jobs::{Jobs, lock};
use crate::node::context::{UNEXPECTED_RESPONSE, not_ready};
use crate::node::tracker::missing::call_reason;
use crate::node::{StartError, StopError};
use crate::platform::{AsyncRuntime, Platform};
use crate::reserve::Reserve;
use crate::transport::PeerTarget;

/// Between two rounds of asking all addresses.
pub(crate) const JOIN_INTERVAL: Duration = Duration::from_millis(300);
/// How long a node may take to make its admission durable before it answers the leader "not yet".
const PERSIST_TIMEOUT: Duration = Duration::from_secs(5);

/// What a data directory says of the cluster that its node belongs to.
#[derive(Default)]
pub(crate) struct ClusterRecords {
    /// Of a node that was among the initial members.
    pub(crate) bootstrap: Option<BootstrapRecord>,
    /// What it has promised to the nodes that it is to bootstrap a cluster with; unused once there is a cluster.
    pub(crate) promise: Option<Promise>,
    /// Of a node that was admitted.
    pub(crate) admission: Option<Admission>,
}

impl ClusterRecords {
    /// Reads them, and writes them again as they are.
    pub(crate) async fn read<P: Platform>(
        jobs: &Jobs<P::Disk>,
        dir: &Path,
        reserve: &Reserve<P::Disk>,
    ) -> Result<Self, StartError> {
        let bootstrap = read_bootstrap::<P>(jobs, dir, reserve).await?;
        let admission = read_record::<P, _>(jobs, dir.join(FILE_NAME), reserve, Admission::from_file).await?;
        let mut records = Self { bootstrap, promise: None, admission };
        if records.cluster() == ClusterId::NONE {
            let path = dir.join(PROMISE_FILE_NAME);
            records.promise = read_record::<P, _>(jobs, path, reserve, Promise::from_file).await?;
        }
        Ok(records)
    }

    /// The cluster, once there is one.
    pub(crate) fn cluster(&self) -> ClusterId {
        let bootstrapped =
            self.bootstrap.as_ref().filter(|record| record.bootstrapped).map(BootstrapRecord::cluster_id);
        bootstrapped.or(self.admission.map(|admission| admission.cluster)).unwrap_or_default()
    }

    /// Whether they are about the node that the log belongs to.
    pub(crate) fn belong_to(&self, identity: &LogIdentity) -> bool {
        let id = identity.node_id;
        let initial_member = |record: &BootstrapRecord| record.membership().members.contains_key(&id);
        self.bootstrap.as_ref().is_none_or(initial_member)
            && self.promise.as_ref().is_none_or(|promise| promise.node_id == id.0)
            && self.admission.is_none_or(|admission| admission.node == id)
    }
}

impl<P: Platform> ClusterFormation<P> {
    /// Asks the nodes at these addresses to be admitted, until one of them confirms it, or refuses permanently. `bootstrapped` is a
    /// peer of the initial cluster that belongs to a cluster already, and that cluster.
    pub(crate) async fn join(self: &Arc<Self>, addrs: Vec<Vec<String>>, bootstrapped: Option<(String, ClusterId)>) {
        let request = self.join_request();
        while self.awaits_admission() && self.try_join_each(&addrs, &request, bootstrapped.as_ref()).await {
            P::Runtime::sleep(JOIN_INTERVAL).await;
        }
    }

    /// Asks to be admitted.
    pub(crate) fn join_request(&self) -> Request {
        let member = announced_member(lock(&self.announcement).clone());
        let config = &self.ctx.config;
        let listed_as = match config.join.is_empty() && !config.begins_alone {
            true => config.initial_cluster.members.get(&config.name).unwrap_or(&config.peer_addrs).clone(),
            false => Vec::new(),
        };
        self.ctx.member_request(MemberAction::Join { id: self.ctx.node_id(), member, listed_as })
    }

    /// Sends this request once to each of the nodes. Returns whether this node still waits.
    pub(crate) async fn try_join_each(
        self: &Arc<Self>,
        nodes: &[Vec<String>],
        request: &Request,
        bootstrapped: Option<&(String, ClusterId)>,
    ) -> bool {
        for addrs in nodes {
            let why = match self.request_join(addrs, request).await {
                JoinOutcome::Admitted(done) => {
                    self.admit(done.cluster, done.at).await;
                    return false;
                }
                JoinOutcome::Rejected(text) => {
                    let error = match bootstrapped.cloned() {
                        Some((peer, cluster)) => BootstrapError::AlreadyBootstrapped { peer, cluster },
                        None => BootstrapError::NotAdmitted(text),
                    };
                    self.life.fail(StopError::Bootstrap(error));
                    return false;
                }
                JoinOutcome::Retry(why) => why,
            };
            let why = format!("it does not admit this node to a cluster yet: {why}");
            self.tracker.mark_missing(addrs, why, Some(Level::INFO));
            if !self.awaits_admission() {
                return false;
            }
        }
        true
    }

    /// Whether this node has no cluster, bootstraps none, and has not been admitted yet.
    pub(crate) fn awaits_admission(&self) -> bool {
        self.awaits_admission.load(Ordering::Acquire) && !self.life.is_stopping()
    }

    /// This node is blank and bootstraps nothing.
    pub(crate) fn await_admission(&self) {
        lock(&self.announcement).waits = true;
        self.awaits_admission.store(true, Ordering::Release);
    }

    /// The leader of a cluster says that this node is a member.
    pub(crate) async fn handle_admit(self: &Arc<Self>, cluster: ClusterId, at: LogId) -> Response {
        self.admit(cluster, at).await;
        if self.ctx.identity.cluster() == cluster {
            return Response::Member(Ok(MemberDone { cluster, node: self.ctx.node_id(), at }));
        }
        Response::Failed(not_ready("this node does not wait to be admitted, or could not make its admission durable"))
    }

    async fn request_join(&self, addrs: &[String], request: &Request) -> JoinOutcome {
        let target = PeerTarget { node: None, addrs: addrs.to_vec() };
        let response = self.ctx.transport.call(&target, request, self.ctx.config.request_timeout).await;
        if matches!(response, Ok(Response::Failed(_) | Response::NotLeader(_))) {
            // One name may stand for all nodes, and others of them may have a cluster, or a leader.
            self.ctx.transport.avoid_last_addr(&target);
        }
        match response {
            Ok(Response::Member(Ok(done))) => JoinOutcome::Admitted(done),
            Ok(Response::Member(Err(error))) => match error.kind {
                MemberErrorKind::Taken | MemberErrorKind::OtherToken => JoinOutcome::Rejected(error.text),
                _ => JoinOutcome::Retry(error.text),
            },
            Ok(Response::Failed(WriteError::NotApplied(Reason::NotReady(why)))) => JoinOutcome::Retry(why),
            Ok(Response::Failed(failure)) => JoinOutcome::Retry(failure.to_string()),
            Ok(Response::NotLeader(_)) => JoinOutcome::Retry("no leader is known there".to_owned()),
            Ok(_) => JoinOutcome::Retry(UNEXPECTED_RESPONSE.to_owned()),
            Err(error) => JoinOutcome::Retry(call_reason(&error)),
        }
    }

    /// Belongs to the cluster from now on, if it waited for one. Returns when that is durable, or after a while.
    async fn admit(self: &Arc<Self>, cluster: ClusterId, at: LogId) {
        if self.awaits_admission.swap(false, Ordering::AcqRel) {
            // In a task of its own: the caller may stop waiting.
            let this = self.clone();
            self.life.spawn(async move {
                let admission = Admission { cluster, node: this.ctx.node_id(), at };
                if let Err(error) = this.ctx.persist(FILE_NAME, admission.to_file()).await {
                    return this.life.fail(error);
                }
                this.ctx.identity.update_membership(Some(at));
                this.ctx.identity.set_cluster(cluster);
                {
                    let mut announcement = lock(&this.announcement);
                    announcement.cluster = cluster.0;
                    announcement.waits = false;
                }
                this.tracker.retain_missing(|_| false);
                let name = this.ctx.display_name(this.ctx.node_id());
                tracing::info!("this node, {name}, was admitted to cluster {cluster}");
            });
        }
        let persisted = async {
            while self.ctx.identity.cluster() == ClusterId::NONE && self.life.failure().is_none() {
                P::Runtime::sleep(Duration::from_millis(5)).await;
            }
        };
        // If it takes longer, the leader tells this node again.
        let _ = P::Runtime::timeout(PERSIST_TIMEOUT, persisted).await;
    }
}

/// The outcome of asking once.
enum JoinOutcome {
    Admitted(MemberDone),
    Retry(String),
    /// It will not be admitted, unless an operator acts.
    Rejected(String),
}
