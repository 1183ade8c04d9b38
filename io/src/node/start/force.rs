//! Implements [`NodeConfig::force_new_cluster`]. [`quorate_core::bootstrap::forcing`] has the decisions, and explains
//! why they are crash safe.
//!
//! If an operator forgets to remove the setting, it applies to every start, even in a healthy cluster. So the node
//! first starts as a member of its old cluster and probes the other members: if a quorum is reachable, nothing is
//! forced. Meanwhile it responds to the probes of other members.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use quorate_core::bootstrap::{self, BootstrapRecord, Forcing, forcing};
use quorate_core::disk::Disk;
use quorate_core::wire::{HandshakeError, RejectCode};
use quorate_core::{ClusterId, Membership, NodeId, admission, probe};
use rand::Rng;

use super::directory::OpenedStorage;
use crate::node::cluster::admission::ClusterRecords;
use crate::node::context::run_io;
use crate::node::{Node, NodeConfig, StartError, Storage};
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::reserve::replace_file_reserved;

fn decide(config: &NodeConfig, records: &ClusterRecords) -> Forcing {
    // Initial data that has no cluster yet was prepared for this setting, so its bootstrap is all that is needed.
    let is_bootstrap = config.initial_data.is_some() && records.cluster() == ClusterId::NONE;
    forcing(config.force_new_cluster && !is_bootstrap, records.bootstrap.as_ref(), records.cluster())
}

/// Whether this node is already the only member of a forced cluster, so that no other node has its data.
pub(crate) fn is_sole_member(config: &NodeConfig, records: &ClusterRecords) -> bool {
    matches!(decide(config, records), Forcing::Finish(_))
}

/// Whether a start would force a new cluster.
pub(crate) fn is_pending(config: &NodeConfig, records: &ClusterRecords) -> bool {
    decide(config, records) == Forcing::Begin
}

/// Rejects a directory without a cluster's data, before anything is written to it.
pub(crate) fn check(config: &NodeConfig, dir: &Path, records: &ClusterRecords) -> Result<(), StartError> {
    match decide(config, records) {
        Forcing::NoCluster => Err(StartError::NothingToForce(dir.to_owned())),
        _ => Ok(()),
    }
}

/// Makes this node the only member of a new cluster. Consensus must not have started.
pub(crate) async fn apply(config: &NodeConfig, opened: &mut OpenedStorage) -> Result<(), StartError> {
    let Storage::Dir(dir) = &config.storage else { return Ok(()) };
    let from = opened.records.cluster();
    let node = opened.identity.node_id;
    let record = match decide(config, &opened.records) {
        Forcing::No | Forcing::NoCluster => return Ok(()),
        // This very start has done it, by installing its initial data.
        Forcing::DoneBefore if !opened.has_history => return Ok(()),
        Forcing::DoneBefore => {
            tracing::warn!(
                cluster = %from,
                "force a new cluster: an earlier start has done it, so this start changes nothing. Remove the setting: \
                 it works again after a start without it"
            );
            return Ok(());
        }
        Forcing::Arm(record) => return persist(dir, opened, record).await,
        Forcing::Begin => {
            let token = &config.initial_cluster.token;
            let nonce = Runtime::thread_rng().next_u64();
            let record = BootstrapRecord::forced(from, nonce, token, &config.name, node, &config.peer_addrs);
            let record = record.with_versions(opened.store.machine_version(), config.feature_level);
            persist(dir, opened, record.clone()).await?;
            record
        }
        Forcing::Finish(record) => record,
    };
    let last = opened.log.force_new_cluster(node, record.membership()).await;
    let last = last.map_err(|error| StartError::Io { path: dir.clone(), error })?;
    persist(dir, opened, record.done()).await?;
    let from = record.forced_from().unwrap_or_default();
    let cluster = record.cluster_id();
    tracing::warn!(
        %from, %cluster, %node, %last,
        "force a new cluster: this node is now the only member of a new cluster, with the data that it had of the old \
         one. Writes that the other members acknowledged and this node had not received are lost. Never start the \
         other members with their old data again: delete their data directories, and let them join"
    );
    Ok(())
}

/// Persists the record. It supersedes an admission record of the old cluster, which is then deleted.
async fn persist(dir: &Path, opened: &mut OpenedStorage, record: BootstrapRecord) -> Result<(), StartError> {
    let Some(jobs) = &opened.dir.jobs else { return Ok(()) };
    let admitted = opened.records.admission.is_some().then(|| dir.join(admission::FILE_NAME));
    let path = dir.join(bootstrap::FILE_NAME);
    let bytes = record.to_file();
    let reserve = opened.dir.reserve.clone();
    let persisted = run_io(jobs, &path, move |disk, path| {
        replace_file_reserved(disk, reserve.as_ref(), path, &bytes)?;
        admitted.map_or(Ok(()), |path| disk.remove(&path))
    });
    persisted.await?;
    let secret = opened.records.secret.take();
    opened.records = ClusterRecords { bootstrap: Some(record), secret, ..ClusterRecords::default() };
    Ok(())
}

/// The interval between probes of the old cluster's members.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Node {
    /// Whether the old cluster, including this node, has a quorum. Probes for as long as all its members may need to
    /// start ([`NodeConfig::bootstrap_grace`]).
    pub(crate) async fn should_skip_force(&self) -> Result<bool, StartError> {
        let grace = self.inner.ctx.config.bootstrap_grace;
        let until = Moment::now() + grace;
        let seconds = grace.as_secs();
        tracing::warn!("force a new cluster: probing the members of the old cluster first, for {seconds} s");
        loop {
            if let Some(error) = self.inner.life.failure() {
                // `stop` returns the same error.
                let _ = self.stop().await;
                return Err(StartError::Consensus(error));
            }
            let membership = self.inner.ctx.consensus.members().membership();
            let reachable = self.inner.peers.reachable_members().await;
            let is_quorum = |voters: &BTreeSet<NodeId>| voters.intersection(&reachable).count() > voters.len() / 2;
            // The membership is empty until consensus has loaded it.
            if !membership.configs.is_empty() && membership.configs.iter().all(is_quorum) {
                tracing::error!(
                    cluster = %self.inner.ctx.identity.cluster(),
                    "force a new cluster: nothing is forced, since the cluster has a quorum. This node continues as a \
                     member of it. Remove the setting"
                );
                probe!("start: nothing is forced because the old cluster has a quorum");
                return Ok(true);
            }
            if let Some(name) = self.member_in_other_cluster(&membership) {
                let _ = self.stop().await;
                return Err(StartError::ForcedBefore(name));
            }
            if Moment::now() >= until {
                let is_empty = self.inner.ctx.log.last_index().is_none() && self.inner.ctx.store.durable().is_none();
                if is_empty {
                    tracing::error!(
                        "force a new cluster: nothing is forced, since this node was admitted to its cluster and has \
                         no data of it yet. It waits for the other members. Use the setting on a member that has the \
                         data or, if this node was migrated, on the files from before its migration"
                    );
                }
                return Ok(is_empty);
            }
            Runtime::sleep(POLL_INTERVAL).await;
        }
    }

    /// The name of a member that now belongs to another cluster.
    fn member_in_other_cluster(&self, membership: &Membership) -> Option<String> {
        let peers = self.inner.tracker.members();
        let is_foreign = |error: &HandshakeError| error.code == RejectCode::OtherCluster;
        let (id, _) = peers.iter().find(|(_, peer)| peer.handshake_error.as_ref().is_some_and(is_foreign))?;
        membership.members.get(id).map(|member| member.name.clone())
    }
}
