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
    let mut previous_lag = None;
    while seen.elapsed() < UNREACHABLE_TIMEOUT {
        let response = cluster.get("/cluster/health").await;
        let response = response
            .map_err(|error| AdminError::new(format!("{name} is added, but its progress is unknown: {error}")))?;
        let ClusterHealth { members, .. } = cluster.parse(&response.body)?;
        match members.iter().find(|member| member.name == name && member.role != "unreachable") {
            Some(member) if member.voter => return Ok(format!("{name} has caught up, and votes\n")),
            Some(member) if stays_learner && has_caught_up(member.lag_entries, previous_lag) => {
                return Ok(format!("{name} has caught up\n"));
            }
            Some(MemberHealth { lag_entries, disk, .. }) => {
                seen = Instant::now();
                previous_lag = *lag_entries;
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

/// A small lag is not enough: the whole log may be that short. Only a learner that receives entries reduces its lag.
fn has_caught_up(lag: Option<u64>, previous_lag: Option<u64>) -> bool {
    let Some(lag) = lag else { return false };
    let has_progressed = previous_lag.is_some_and(|previous| lag < previous);
    lag == 0 || (has_progressed && lag <= LEARNER_LAG_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn learner_that_lacks_all_of_a_short_log_has_not_caught_up() {
        assert!(!has_caught_up(Some(30), None));
        assert!(!has_caught_up(Some(30), Some(30)));
        assert!(!has_caught_up(None, Some(30)));
        assert!(has_caught_up(Some(0), None));
    }

    #[test]
    fn learner_under_load_has_caught_up_once_its_lag_has_become_small() {
        assert!(!has_caught_up(Some(LEARNER_LAG_MAX + 1), Some(5_000)));
        assert!(has_caught_up(Some(LEARNER_LAG_MAX), Some(5_000)));
    }
}
