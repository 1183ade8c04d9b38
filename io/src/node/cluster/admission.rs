//! Joining a cluster that other nodes have bootstrapped.
//!
//! An uninitialized node that does not bootstrap *waits* for admission. It repeatedly sends join requests to its
//! configured addresses ([`NodeConfig::join`](crate::NodeConfig), or the initial cluster); or an operator adds it, and
//! the leader contacts it. In both cases its membership is committed before the node learns of it. The node persists
//! the [`Admission`], and only then takes part in consensus. It never initializes consensus.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::admission::{Admission, FILE_NAME};
use quorate_core::bootstrap::{
    BootstrapError, BootstrapRecord, PROMISE_FILE_NAME, Promise, RESTORED_FILE_NAME, RestoredCopy,
};
use quorate_core::cluster_secret::{self, SecretRecord};
use quorate_core::log::format::LogIdentity;
use quorate_core::membership::LOST_NAMESAKE;
use quorate_core::wire::{MemberAction, MemberDone, MemberErrorKind, Reason, Request, Response, WriteError};
use quorate_core::{ClusterId, LogId, probe};
use tracing::Level;

use super::bootstrap::{read_bootstrap, read_record};
use super::{ClusterFormation, announced_member};
use crate::disk::jobs::Jobs;
use crate::node::context::{UNEXPECTED_RESPONSE, not_ready};
use crate::node::tracker::missing::call_reason;
use crate::node::{StartError, StopError};
use crate::platform::{AsyncRuntime, Runtime};
use crate::reserve::Reserve;
use crate::sync::lock;
use crate::transport::PeerTarget;
use crate::tuning::node::FORMATION;

/// The interval between rounds of join requests.
pub(crate) const JOIN_INTERVAL: Duration = Duration::from_millis(300);

/// The records in a data directory that identify the node's cluster.
#[derive(Default)]
pub(crate) struct ClusterRecords {
    /// Present if the node was an initial member.
    pub(crate) bootstrap: Option<BootstrapRecord>,
    /// The node's promise in the bootstrap protocol; unused once there is a cluster.
    pub(crate) promise: Option<Promise>,
    /// Present if the node was admitted.
    pub(crate) admission: Option<Admission>,
    /// Present from the restore of a backup on every initial member until the node has the cluster's state.
    pub(crate) restored: Option<RestoredCopy>,
    /// Present once a leader has offered the node a secret.
    pub(crate) secret: Option<SecretRecord>,
}

impl ClusterRecords {
    /// Reads the records, and rewrites them unchanged: see [`read_record`]. `names` lists the directory.
    pub(crate) async fn read(jobs: &Jobs, dir: &Path, names: &[String], reserve: &Reserve) -> Result<Self, StartError> {
        let bootstrap = read_bootstrap(jobs, dir, reserve).await?;
        let admission = read_record(jobs, dir.join(FILE_NAME), reserve, Admission::from_file).await?;
        let secret = read_record(jobs, dir.join(cluster_secret::FILE_NAME), reserve, SecretRecord::from_file).await?;
        let mut records = Self { bootstrap, promise: None, admission, restored: None, secret };
        if names.iter().any(|name| name == RESTORED_FILE_NAME) {
            let path = dir.join(RESTORED_FILE_NAME);
            records.restored = read_record(jobs, path, reserve, RestoredCopy::from_file).await?;
        }
        if records.cluster() == ClusterId::NONE {
            let path = dir.join(PROMISE_FILE_NAME);
            records.promise = read_record(jobs, path, reserve, Promise::from_file).await?;
        }
        Ok(records)
    }

    /// The cluster, once there is one.
    pub(crate) fn cluster(&self) -> ClusterId {
        let bootstrapped =
            self.bootstrap.as_ref().filter(|record| record.bootstrapped).map(BootstrapRecord::cluster_id);
        bootstrapped.or(self.admission.map(|admission| admission.cluster)).unwrap_or_default()
    }

    /// Whether the records describe the node that owns the log.
    pub(crate) fn belong_to(&self, identity: &LogIdentity) -> bool {
        let id = identity.node_id;
        let initial_member = |record: &BootstrapRecord| record.membership().members.contains_key(&id);
        self.bootstrap.as_ref().is_none_or(initial_member)
            && self.promise.as_ref().is_none_or(|promise| promise.node_id == id.0)
            && self.admission.is_none_or(|admission| admission.node == id)
    }
}

impl ClusterFormation {
    /// Sends join requests to `addrs` until one is accepted or permanently rejected. `bootstrapped` names a peer of the
    /// initial cluster that already belongs to a cluster, and that cluster.
    pub(crate) async fn join(self: &Arc<Self>, addrs: Vec<Vec<String>>, bootstrapped: Option<(String, ClusterId)>) {
        let request = self.join_request();
        while self.awaits_admission() && self.try_join_each(&addrs, &request, bootstrapped.as_ref()).await {
            Runtime::sleep(JOIN_INTERVAL).await;
        }
    }

    pub(crate) fn join_request(&self) -> Request {
        let config = &self.ctx.config;
        let mut member = announced_member(lock(&self.announcement).clone());
        member.replaces = config.replace_lost_member.then_some(LOST_NAMESAKE);
        let listed_as = if config.join.is_empty() && !config.begins_alone {
            config.initial_cluster.members.get(&config.name).unwrap_or(&config.peer_addrs).clone()
        } else {
            Vec::new()
        };
        self.ctx.member_request(MemberAction::Join { id: self.ctx.node_id(), member, listed_as })
    }

    /// Sends `request` once to each of `nodes`. Returns whether this node still awaits admission.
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
                    probe!("cluster: a request to join is rejected permanently");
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

    /// Whether this node has no cluster, is not bootstrapping one, and has not been admitted yet.
    pub(crate) fn awaits_admission(&self) -> bool {
        self.awaits_admission.load(Ordering::Acquire) && !self.life.is_stopping()
    }

    /// Starts to wait for admission instead of bootstrapping.
    pub(crate) fn await_admission(&self) {
        lock(&self.announcement).waits = true;
        self.awaits_admission.store(true, Ordering::Release);
    }

    /// Handles a leader's notification that this node is a member.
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
            // One host name may resolve to all nodes, and another of them may have a cluster or a leader.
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

    /// Joins `cluster` if this node awaits admission. Returns when the admission is durable, or after a timeout.
    async fn admit(self: &Arc<Self>, cluster: ClusterId, at: LogId) {
        if self.awaits_admission.swap(false, Ordering::AcqRel) {
            // Spawned, because the caller may be cancelled.
            let this = self.clone();
            self.life.spawn(async move {
                let admission = Admission { cluster, node: this.ctx.node_id(), at };
                if let Err(error) = this.ctx.persist(FILE_NAME, admission.to_file()).await {
                    return this.life.fail(error);
                }
                this.ctx.identity.update_membership(Some(at));
                this.ctx.identity.set_cluster(cluster);
                // Until now anyone could connect as a member, and could even offer this node a secret to prove.
                if let Some(secret) = this.ctx.identity.keys().secret(cluster)
                    && let Some(server) = &*lock(&this.ctx.server)
                {
                    server.disconnect_strangers(&secret);
                }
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
                Runtime::sleep(Duration::from_millis(5)).await;
            }
        };
        // After a timeout the leader repeats its notification.
        let persisted = Runtime::timeout(FORMATION.persist_timeout.get(), persisted).await;
        FORMATION.persist_timeout.record(persisted.is_err());
    }
}

/// The outcome of one join request.
enum JoinOutcome {
    Admitted(MemberDone),
    Retry(String),
    /// Permanent, unless an operator intervenes.
    Rejected(String),
}
