//! Continuous backup in the health report. Its findings are never worse than *degraded*: no write waits for an archive.

use std::time::Duration;

use super::facts::{ArchiveReport, ClusterFacts, MemberFacts, names};
use super::response::HealthStatus::{Degraded, Healthy};
use super::response::{ArchiveStatus, HealthFinding, finding};
use crate::util::units::age;

/// How far the lag may exceed the interval. An election and a few failed uploads fit in it.
const LAG_ALLOWANCE: Duration = Duration::from_secs(60);
const SEE_BACKUP: &str = "see \"Continuous backup\" in the manual, and check with `quorate status`";

/// `None` if no member has reported an archive.
pub(super) fn status(facts: &ClusterFacts) -> Option<ArchiveStatus> {
    let leaders = facts.leader().and_then(|leader| leader.archive.as_ref());
    let archive = leaders.or_else(|| reports(facts).next())?;
    Some(ArchiveStatus {
        url: facts.is_for_root.then(|| archive.url.clone()),
        encrypted: reports(facts).all(|report| !report.recipients.is_empty()),
        // Rounded up, so that 0 means that every write is archived.
        lag_seconds: facts.leader().map(|leader| lag_ms(facts, leader).div_ceil(1000)),
        newest_base: archive.newest_base.clone(),
        error: leaders.and_then(|archive| error(facts, archive)),
    })
}

pub(super) fn findings(facts: &ClusterFacts) -> Vec<HealthFinding> {
    let mut all = Vec::new();
    all.extend(unconfigured_members(facts));
    all.extend(different_settings(facts));
    all.extend(uploads(facts));
    all.extend(facts.members.iter().filter_map(gaps));
    all
}

fn reports(facts: &ClusterFacts) -> impl Iterator<Item = &ArchiveReport> {
    facts.members.iter().filter_map(|member| member.archive.as_ref())
}

/// The largest lag, because a member knows of no write before its own start. Without a leader the lag is unknown: the
/// members that respond may lack the last writes themselves.
fn lag_ms(facts: &ClusterFacts, leader: &MemberFacts) -> u64 {
    // A member that is cut off does not learn of uploads.
    let is_informed =
        |member: &&MemberFacts| member.id == leader.id || !member.is_behind && member.is_linked_to(leader);
    let informed = facts.members.iter().filter(is_informed).filter_map(|member| member.archive.as_ref());
    let lag_ms = informed.map(|report| report.lag_ms).max();
    lag_ms.or_else(|| reports(facts).map(|report| report.lag_ms).min()).unwrap_or(0)
}

/// The text can name the bucket, its server and the files with credentials.
fn error(facts: &ClusterFacts, archive: &ArchiveReport) -> Option<String> {
    let error = archive.error.as_deref()?;
    let shown = if facts.is_for_root { error } else { "cannot update the archive; only root can see why" };
    Some(shown.to_owned())
}

fn unconfigured_members(facts: &ClusterFacts) -> Option<HealthFinding> {
    let lacks_archive = |member: &&MemberFacts| member.has_reported() && member.archive.is_none();
    let members: Vec<_> = facts.members.iter().filter(lacks_archive).collect();
    if members.is_empty() || !facts.has_archive() {
        return None;
    }
    let effect = match facts.leader().filter(lacks_archive) {
        Some(leader) => format!("Nothing is archived, because {} leads.", leader.name),
        None => "Nothing is archived while such a member leads.".to_owned(),
    };
    let reason = format!("Continuous backup is not configured on {}. {effect}", names(&members));
    let step = format!("Give all members the same version and backup settings, one at a time: {SEE_BACKUP}.");
    Some(finding(Degraded, reason, step))
}

fn different_settings(facts: &ClusterFacts) -> Option<HealthFinding> {
    let mut configured = facts.members.iter().filter_map(|member| Some((&member.name, member.archive.as_ref()?)));
    let (first_name, first) = configured.next()?;
    let differs = |other: &ArchiveReport| other.location() != first.location() || other.recipients != first.recipients;
    let (other_name, other) = configured.find(|(_, other)| differs(other))?;
    let is_same_location = other.location() == first.location();
    let reason = if is_same_location && (first.recipients.is_empty() || other.recipients.is_empty()) {
        format!("Only one of {first_name} and {other_name} encrypts the archive.")
    } else if is_same_location {
        format!("{first_name} and {other_name} encrypt the archive to different keys.")
    } else if facts.is_for_root {
        format!("{first_name} archives to {}, but {other_name} to {}.", first.location(), other.location())
    } else {
        format!("{first_name} and {other_name} archive to different URLs.")
    };
    Some(finding(Degraded, reason, format!("Give all members the same backup settings: {SEE_BACKUP}.")))
}

/// Only the leader knows why the archive lags. Without its report, another finding names the cause.
fn uploads(facts: &ClusterFacts) -> Option<HealthFinding> {
    let leader = facts.leader()?;
    let archive = leader.archive.as_ref()?;
    let name = &leader.name;
    let lag = Duration::from_millis(lag_ms(facts, leader));
    let is_late = lag > Duration::from_millis(archive.interval_ms) + LAG_ALLOWANCE;
    let lacks = format!("The archive lacks the writes of the last {}.", age(lag.as_secs()));
    if let Some(error) = error(facts, archive) {
        let failure = format!("The leader, {name}, {error}.");
        let step = format!(
            "Check the bucket and the credentials of {name}, for example with `quorate backup list URL`. The leader \
             retries without a restart."
        );
        if is_late {
            Some(finding(Degraded, format!("{lacks} {failure}"), step))
        } else {
            Some(finding(Healthy, failure, step))
        }
    } else if archive.is_uploading_first_base {
        // The leader cancels an upload that is too slow for the size of the store, and then reports an error.
        let reason = format!("The archive cannot restore anything until {name} has uploaded the first base.");
        Some(finding(Healthy, reason, "A large store takes minutes. Run `quorate status` again."))
    } else if is_late {
        let step = format!(
            "Read the log of {name}, and check its connection to the bucket. After a gap, wait for the next base: \
             `quorate backup list URL` shows it."
        );
        Some(finding(Degraded, lacks, step))
    } else {
        None
    }
}

/// Only a hint, because nothing can fill a gap.
fn gaps(member: &MemberFacts) -> Option<HealthFinding> {
    member.archive.as_ref().filter(|archive| archive.gaps > 0)?;
    let reason = format!("{} has left a gap in the archive, because its WAL no longer had the entries.", member.name);
    Some(finding(Healthy, reason, "`quorate backup list URL` shows which states can be restored."))
}
