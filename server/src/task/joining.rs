//! `quorate member add --wait`: follows a new member until it has caught up.

use std::time::Duration;

use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::frame::{AdminError, Cluster, Progress};
use crate::units;

const LOOK_EVERY: Duration = Duration::from_millis(200);
/// For so long a member may be missing, or not answer.
const ABSENT_MAX: Duration = Duration::from_secs(30);
/// Under writes no member is ever level with the leader.
const LAG_OF_LEARNER_MAX: u64 = 100;

#[derive(Deserialize)]
struct Health {
    members: Vec<Member>,
}

#[derive(Deserialize)]
struct Member {
    name: String,
    role: String,
    voter: bool,
    lag_entries: Option<u64>,
    disk: Option<Disk>,
}

#[derive(Deserialize)]
struct Disk {
    data_bytes: u64,
}

/// Returns what to print.
pub(super) async fn wait(mut cluster: Cluster, name: &str, stays_learner: bool) -> Result<String, AdminError> {
    let (mut progress, mut seen) = (Progress::new(), Instant::now());
    while seen.elapsed() < ABSENT_MAX {
        let answer = cluster.get("/cluster/health").await;
        let answer = answer
            .map_err(|error| AdminError::new(format!("{name} is added, but its progress is unknown: {error}")))?;
        let Health { members } = cluster.parse(&answer.body)?;
        match members.iter().find(|member| member.name == name && member.role != "unreachable") {
            Some(member) if member.voter => return Ok(format!("{name} has caught up, and votes\n")),
            Some(member) if stays_learner && member.lag_entries.is_some_and(|lag| lag <= LAG_OF_LEARNER_MAX) => {
                return Ok(format!("{name} has caught up\n"));
            }
            Some(Member { lag_entries, disk, .. }) => {
                seen = Instant::now();
                let lag = lag_entries.map(|lag| format!(", {lag} entries behind")).unwrap_or_default();
                let data = disk
                    .as_ref()
                    .map(|disk| format!(", {} on its disk", units::bytes(disk.data_bytes)))
                    .unwrap_or_default();
                progress.show(|| format!("{name} is catching up{lag}{data}"));
            }
            None => progress.show(|| format!("{name} does not answer")),
        }
        sleep(LOOK_EVERY).await;
    }
    Err(AdminError::new(format!("{name} is added, but has not answered for {} s: read its log", ABSENT_MAX.as_secs())))
}
