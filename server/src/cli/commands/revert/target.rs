//! Finds the earlier state: in the cluster's history if it is there, or else in an archive.

use clap::{ArgGroup, Args, value_parser};
use quorate::archive::{Archive, Target, TimelineId, Timestamp};
use quorate_store::inside::responses::NodesResponse;

use super::archived::ArchivedState;
use super::cursor::KeySource;
use super::diff::{DiffOptions, Difference};
use crate::archive_flags::ArchiveFlags;
use crate::cli::commands::maintenance::retention::{HISTORY, HistoryRange};
use crate::cli::common::archive::with_progress;
use crate::cli::common::{ClusterClient, CmdResult, bail, code};
use crate::client::RestRequest;

const FROM_VARIABLE: &str = "QUORATE_BACKUP_TO";
const FROM_HINT: &str = "--from names the cluster's archive";

/// The state to go back to.
#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("point").required(true))]
pub(super) struct RevertTarget {
    /// Go back to the state at this revision
    #[arg(long, group = "point", value_name = "N", value_parser = value_parser!(u64).range(1..))]
    to_revision: Option<u64>,
    /// Go back to the state at this time, such as '2027-01-01 09:30:00Z'; needs an archive
    #[arg(long, group = "point", value_name = "TIME")]
    to_time: Option<Timestamp>,
    /// The cluster's archive, for a time or a compacted revision: s3://bucket/prefix or file:///directory
    #[arg(long, env = FROM_VARIABLE, hide_env_values = true, value_name = "URL")]
    from: Option<String>,
    #[command(flatten)]
    archive: ArchiveFlags,
}

impl RevertTarget {
    /// The difference between this state and the current one.
    pub(super) async fn difference(&self, cluster: &mut ClusterClient, options: &DiffOptions) -> CmdResult<Difference> {
        let target = self.to_time.map(Target::Time).or(self.to_revision.map(Target::Revision));
        let target = target.expect("the parser requires one of the two");
        if let Some(revision) = self.revision_in_history(cluster).await? {
            let history: HistoryRange = cluster.fetch(&RestRequest::get(HISTORY)).await?;
            if revision > history.revision {
                bail!("the store has not reached revision {revision}; it is at {}", history.revision);
            }
            match Difference::compute(cluster, KeySource::History(cluster.clone(), revision), options).await {
                Err(error) if error.exit_code() == code::COMPACTED && self.from.is_some() => {}
                Err(error) if error.exit_code() == code::COMPACTED => {
                    let history: HistoryRange = cluster.fetch(&RestRequest::get(HISTORY)).await?;
                    let kept = history.revisions();
                    bail!(code::COMPACTED, "revision {revision} is compacted: the store has {kept}; {FROM_HINT}");
                }
                result => return result,
            }
        }
        let archive = self.open("--timeline needs an archive")?;
        let state = ArchivedState::replay(&archive, target).await?;
        if self.archive.timeline.is_none() {
            check_is_own(cluster, state.timeline()).await?;
            if self.to_revision.is_some() {
                check_is_last_branch(&archive, state.timeline()).await?;
            }
        }
        Difference::compute(cluster, KeySource::Archive(Box::new(state)), options).await
    }

    /// The target as a revision of the cluster's current timeline. `None` if it may be in another timeline, in which
    /// the same number can stand for another state.
    async fn revision_in_history(&self, cluster: &mut ClusterClient) -> CmdResult<Option<u64>> {
        if self.archive.timeline.is_some() {
            return Ok(None);
        }
        let Some(time) = self.to_time else {
            self.check_archive_has(cluster).await?;
            return Ok(self.to_revision);
        };
        let archive = self.open("the history has no times, so --to-time needs an archive, unlike --to-revision")?;
        let (timeline, point) = with_progress(&archive, archive.point_at(time)).await?;
        check_is_own(cluster, timeline).await?;
        let timelines = with_progress(&archive, archive.list()).await?;
        let is_superseded = timelines.iter().any(|other| other.id.cluster == timeline.cluster && other.id > timeline);
        // The API cannot read the empty store's revision 0.
        Ok((!is_superseded && point.revision > 0).then_some(point.revision))
    }

    /// Whoever names an archive means the revision of its cluster. The variable is only a default, and an unreachable
    /// bucket must not prevent a revert from the history.
    async fn check_archive_has(&self, cluster: &mut ClusterClient) -> CmdResult<()> {
        let Some(url) = self.from.as_ref().filter(|url| std::env::var(FROM_VARIABLE).as_ref() != Ok(url)) else {
            return Ok(());
        };
        let archive = self.archive.open(url)?;
        let timelines = with_progress(&archive, archive.list()).await?;
        let own = cluster_id(cluster).await?;
        match timelines.last() {
            Some(last) if timelines.iter().all(|timeline| timeline.id.cluster.to_string() != own) => {
                check_is_own(cluster, last.id).await
            }
            _ => Ok(()),
        }
    }

    /// `why` is the error if there is no archive.
    fn open(&self, why: &str) -> CmdResult<Archive> {
        let Some(url) = &self.from else { bail!(code::USAGE, "{why}; {FROM_HINT}") };
        Ok(self.archive.open(url)?)
    }
}

/// A wrong URL, or a variable that is left over, must not replace the keys with those of another cluster.
async fn check_is_own(cluster: &mut ClusterClient, timeline: TimelineId) -> CmdResult<()> {
    let cluster_id = cluster_id(cluster).await?;
    if timeline.cluster.to_string() != cluster_id {
        bail!(
            "the archive has this state from the cluster {}, but this is the cluster {cluster_id}; if that is \
             intended, as after a restore, add --timeline {timeline}",
            timeline.cluster
        );
    }
    Ok(())
}

/// After a rollback of its disks, a cluster has used the same revisions for other states.
async fn check_is_last_branch(archive: &Archive, timeline: TimelineId) -> CmdResult<()> {
    let timelines = with_progress(archive, archive.list()).await?;
    let is_later_branch =
        |other: TimelineId| other > timeline && TimelineId { branch: timeline.branch, ..other } == timeline;
    if timelines.iter().any(|other| is_later_branch(other.id)) {
        bail!(
            "the archive has this revision only from before a rollback of the cluster's disks; if that is intended, \
             add --timeline {timeline}"
        );
    }
    Ok(())
}

async fn cluster_id(cluster: &mut ClusterClient) -> CmdResult<String> {
    let NodesResponse { cluster_id, .. } = cluster.fetch(&RestRequest::get("/cluster/nodes")).await?;
    Ok(cluster_id)
}
