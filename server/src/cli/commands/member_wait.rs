//! `quorate member add --wait`: polls a new member until it has caught up.

use std::time::Duration;

use quorate_store::inside::responses::{ClusterHealth, MemberHealth};
use quorate_store::inside::util::units;
use tokio::time::{Instant, sleep};

use crate::cli::common::{AdminError, ClusterClient, CmdResult, ProgressLine, bail};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the member may be missing or unreachable.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Under a write load, no member is ever level with the leader.
const LEARNER_LAG_MAX: u64 = 100;

/// Returns the text to print.
pub(super) async fn wait(mut cluster: ClusterClient, name: &str, stays_learner: bool) -> CmdResult<String> {
    let mut progress = ProgressLine::new();
    let mut seen = Instant::now();
    while seen.elapsed() < UNREACHABLE_TIMEOUT {
        let response = cluster.get("/cluster/health").await;
        let response = response
            .map_err(|error| AdminError::new(format!("{name} is added, but its progress is unknown: {error}")))?;
        let ClusterHealth { members, .. } = cluster.parse(&response.body)?;
        match members.iter().find(|member| member.name == name && member.role != "unreachable") {
            Some(member) if member.voter => return Ok(format!("{name} has caught up, and votes\n")),
            Some(member) if stays_learner && member.lag_entries.is_some_and(|lag| lag <= LEARNER_LAG_MAX) => {
                return Ok(format!("{name} has caught up\n"));
            }
            Some(MemberHealth { lag_entries, disk, .. }) => {
                seen = Instant::now();
                let lag = lag_entries.map(|lag| format!(", {lag} entries behind")).unwrap_or_default();
                let data = disk.as_ref().map(|disk| format!(", {} on its disk", units::bytes(disk.space.data_bytes)));
                let data = data.unwrap_or_default();
                progress.show(|| format!("{name} is catching up{lag}{data}"));
            }
            None => progress.show(|| format!("{name} does not respond")),
        }
        sleep(POLL_INTERVAL).await;
    }
    bail!("{name} is added, but has not responded for {} s: read its log", UNREACHABLE_TIMEOUT.as_secs())
}
