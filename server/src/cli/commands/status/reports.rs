//! Gets the health reports of several nodes, and merges them. A node that is cut off knows less than the others.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_store::inside::responses::{ClusterHealth, HealthStatus, MemberHealth};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::cli::common::{AdminError, CmdResult, bail, code};
use crate::client::{self, ClientError, Endpoint, Endpoints, RestRequest};

/// How long to wait for the other nodes after an incomplete report.
const OTHER_NODES_TIMEOUT: Duration = Duration::from_secs(2);

/// What a member reports about itself. The other fields are the responding node's conclusions.
const MEASURED_FIELDS: [&str; 6] = ["version", "lag_entries", "disk", "sync", "scrub", "round_trips_us"];

pub(super) struct Report {
    pub(super) health: ClusterHealth,
    /// The same, with the fields that this version does not know.
    pub(super) json: Bytes,
}

pub(super) fn exit_code(verdict: HealthStatus) -> u8 {
    match verdict {
        HealthStatus::Healthy => code::OK,
        HealthStatus::Degraded => 10,
        HealthStatus::AtRisk => 11,
        HealthStatus::Down => 12,
    }
}

/// Queries all nodes concurrently. A complete report ends the wait, because it includes what the others know.
pub(super) async fn gather(api: &Endpoints, timeout: Duration) -> CmdResult<Report> {
    let mut pending: FuturesUnordered<_> = api.addresses().iter().map(|node| query_node(node, timeout)).collect();
    let mut failures: Vec<AdminError> = Vec::new();
    let first = loop {
        match pending.next().await {
            Some(Ok(report)) => break report,
            Some(Err(failure)) => failures.push(failure),
            None => return Err(no_report(failures)),
        }
    };
    let mut reports = vec![first];
    let deadline = Instant::now() + OTHER_NODES_TIMEOUT;
    while !reports.iter().any(Report::is_complete)
        && let Ok(Some(response)) = timeout_at(deadline, pending.next()).await
    {
        reports.extend(response.ok());
    }
    Ok(merge(reports))
}

fn no_report(mut failures: Vec<AdminError>) -> AdminError {
    // A node that denies access is not down, and may know better.
    if let Some(at) = failures.iter().position(|it| it.is_auth_failure() || it.exit_code() == code::USAGE) {
        return failures.swap_remove(at);
    }
    let code = failures.iter().map(AdminError::exit_code).min().unwrap_or(code::FAILED);
    let lines: Vec<_> = failures.iter().map(AdminError::to_string).collect();
    AdminError::new(format!("{}; start the nodes, or set --api to one that runs", lines.join("; "))).with_code(code)
}

/// The best-informed report, completed by what only the others know about a member.
fn merge(mut reports: Vec<Report>) -> Report {
    // The sort is stable, so the first of equal reports wins.
    reports.sort_by_key(|report| std::cmp::Reverse(report.rank()));
    let best = reports.remove(0);
    completed(&best, &reports).unwrap_or(best)
}

/// `None` if the others add nothing.
fn completed(best: &Report, others: &[Report]) -> Option<Report> {
    let mut json: Value = serde_json::from_slice(&best.json).ok()?;
    let mut has_changed = false;
    for (at, member) in best.health.members.iter().enumerate().filter(|(_, member)| !has_reported(member)) {
        let mut rows = others.iter().flat_map(|other| &other.health.members);
        let Some(row) = rows.find(|row| row.id == member.id && has_reported(row)) else { continue };
        let row = serde_json::to_value(row).ok()?;
        for field in MEASURED_FIELDS {
            json["members"][at][field] = row[field].clone();
        }
        withdraw_removal(&mut json, &member.name);
        has_changed = true;
    }
    let json = has_changed.then(|| Bytes::from(json.to_string()))?;
    Some(Report { health: serde_json::from_slice(&json).ok()?, json })
}

/// Replaces the advice to start or remove a member that has turned out to run.
fn withdraw_removal(report: &mut Value, name: &str) {
    let withdraw = |finding: &mut Value| {
        let step = finding["next_step"].as_str();
        if step.is_some_and(|step| step.starts_with(&format!("Start {name} again"))) {
            finding["next_step"] = format!("{name} runs. Check the network between it and the other members.").into();
        }
    };
    withdraw(report);
    for finding in report["findings"].as_array_mut().into_iter().flatten() {
        withdraw(finding);
    }
}

/// Only a member itself says which version it runs.
fn has_reported(member: &MemberHealth) -> bool {
    member.version.is_some()
}

impl Report {
    /// Whether the responding node has heard from every member, and is recent enough to know about their disks.
    fn knows_all(&self) -> bool {
        let members = &self.health.members;
        let has_measurements = |member: &MemberHealth| member.sync.is_some() || !member.round_trips_us.is_empty();
        members.iter().all(has_reported) && members.iter().any(has_measurements)
    }

    fn is_complete(&self) -> bool {
        self.health.verdict != HealthStatus::Down && self.knows_all()
    }

    /// Higher for a better-informed report. A node that has lost its data knows nothing about the cluster.
    fn rank(&self) -> (bool, bool, bool, usize) {
        let ClusterHealth { verdict, node, members, .. } = &self.health;
        let is_member = members.iter().any(|member| member.name == *node);
        let reported = members.iter().filter(|member| has_reported(member)).count();
        (is_member && self.knows_all(), *verdict != HealthStatus::Down, is_member, reported)
    }
}

async fn query_node(node: &Endpoint, timeout: Duration) -> CmdResult<Report> {
    let down = |line: String| AdminError::new(line).with_code(exit_code(HealthStatus::Down));
    let response = client::send(node, &RestRequest::get("/cluster/health"), timeout).await;
    let response = response.map_err(|error| match error {
        ClientError::Disconnected(..) => down(format!("{error} ({})", client::PEER_PORT_HINT)),
        _ => AdminError::from_credentials(&error).unwrap_or_else(|| down(error.to_string())),
    })?;
    if let Some(denial) = AdminError::from_auth_failure(&response) {
        return Err(denial);
    }
    match response.status {
        200 => match serde_json::from_slice(&response.body) {
            Ok(health) => Ok(Report { health, json: response.body }),
            Err(error) => bail!("{node} sent a health report that this version cannot parse: {error}"),
        },
        404 => bail!("{node} has no health report: it runs an older version, or is not a Quorate node"),
        500.. => Err(down(format!("{node}: {}", response.detail()))),
        _ => bail!("{node}: {}", response.detail()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The report of `node`, to which these of three members have responded.
    fn report(node: &str, verdict: &str, responded: &[&str]) -> Report {
        let safety = json!({"safe": false, "text": format!("says {node}")});
        let member = |name: &str| {
            let has_responded = responded.contains(&name);
            json!({
                "name": name, "id": name, "role": "follower", "voter": true, "in_memory": false,
                "version": has_responded.then_some("1"), "sync": has_responded.then(|| json!({"latency_us": 700})),
                "if_stopped": safety, "if_lost": safety,
            })
        };
        let members = ["n1", "n2", "n3"].map(member);
        let json = json!({
            "verdict": verdict, "reason": "", "next_step": "Start n1 again. If it is lost, remove it.", "findings": [],
            "node": node, "term": 2, "revision": 1, "tolerates": 0,
            "members": members, "quota": {"quota_bytes": 0}, "certificates": [], "upgrade": safety, "newer": true,
        });
        Report { json: json.to_string().into(), health: serde_json::from_value(json).expect("it is a report") }
    }

    #[test]
    fn node_that_reaches_all_members_is_preferred_to_a_faster_one() {
        let reports = vec![report("n2", "at-risk", &["n2", "n3"]), report("n3", "at-risk", &["n1", "n2", "n3"])];
        assert_eq!(reports.iter().map(Report::is_complete).collect::<Vec<_>>(), [false, true]);
        assert_eq!(merge(reports).health.node, "n3");
    }

    #[test]
    fn older_version_does_not_hide_stalled_disks() {
        let mut older = report("n1", "at-risk", &["n1", "n2", "n3"]);
        for member in &mut older.health.members {
            member.sync = None;
        }
        assert!(!older.is_complete());
        assert_eq!(merge(vec![older, report("n2", "down", &["n1", "n2", "n3"])]).health.node, "n2");
    }

    #[test]
    fn isolated_member_adds_its_measurements_but_not_its_verdict() {
        let merged = merge(vec![report("n1", "down", &["n1"]), report("n2", "at-risk", &["n2", "n3"])]);
        let isolated = &merged.health.members[0];
        assert_eq!((merged.health.verdict, isolated.if_stopped.text.as_str()), (HealthStatus::AtRisk, "says n2"));
        assert!(merged.health.next_step.as_ref().is_some_and(|step| step.starts_with("n1 runs.")));
        assert_eq!(isolated.sync.map(|sync| sync.latency_us), Some(700));
        assert_eq!(serde_json::from_slice::<Value>(&merged.json).expect("it is JSON")["newer"], true);
    }
}
