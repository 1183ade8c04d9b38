//! `quorate status`: the health of a cluster on one screen.

use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_store::inside::responses::{BackupStatus, ClusterHealth, HealthStatus, MemberHealth, Safety};
use quorate_store::inside::util::units::{age, bytes};
use tokio::time::{Instant, timeout_at};

use crate::cli::common::{AdminError, ClientArgs, CmdResult, Colour, Console, OutputFormat, bail, code, table};
use crate::client::{self, ClientError, Endpoint, Endpoints, RestRequest};

/// How long to wait for the other nodes after one reports "down": that node may be partitioned.
const OTHER_NODES_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit codes: 0 healthy, 10 degraded, 11 at risk, 12 down or no node responds.

Examples:
  quorate status
  quorate status n2 --api 10.0.0.1:8080,10.0.0.2:8080
  quorate status -o json")]
pub(crate) struct Status {
    /// Show what happens if this member stops or is lost: a name or an id [default: the responding node]
    member: Option<String>,
    #[command(flatten)]
    args: ClientArgs,
}

impl Status {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let (health, json) = best_response(&self.args.api.clone().into(), self.args.timeout).await?;
        let wanted = self.member.as_ref().unwrap_or(&health.node);
        let member = health.members.iter().find(|member| member.name == *wanted || member.id == *wanted);
        if member.is_none() && self.member.is_some() && !health.members.is_empty() {
            let names: Vec<_> = health.members.iter().map(|member| member.name.as_str()).collect();
            bail!(code::NOT_FOUND, "there is no member {wanted:?}; the members are {}", names.join(", "));
        }
        match self.args.output {
            OutputFormat::Json => console.json(json)?,
            OutputFormat::Raw => console.line(label(health.verdict).replace(' ', "-"))?,
            OutputFormat::Text => console.write(render(&health, member, console))?,
        }
        Ok(exit_code(health.verdict))
    }
}

fn exit_code(verdict: HealthStatus) -> u8 {
    match verdict {
        HealthStatus::Healthy => code::OK,
        HealthStatus::Degraded => 10,
        HealthStatus::AtRisk => 11,
        HealthStatus::Down => 12,
    }
}

/// Queries all nodes concurrently, so that a hung node causes no delay.
async fn best_response(api: &Endpoints, timeout: Duration) -> CmdResult<(ClusterHealth, Bytes)> {
    let mut pending: FuturesUnordered<_> = api.addresses().iter().map(|node| query_node(node, timeout)).collect();
    let mut failures: Vec<AdminError> = Vec::new();
    let mut down = loop {
        match pending.next().await {
            Some(Ok(response)) if response.0.verdict == HealthStatus::Down => break response,
            Some(Ok(response)) => return Ok(response),
            Some(Err(failure)) => failures.push(failure),
            None => {
                // A node that denies access is not down, and may know better.
                if let Some(at) = failures.iter().position(|it| it.is_auth_failure() || it.exit_code() == code::USAGE) {
                    return Err(failures.swap_remove(at));
                }
                let code = failures.iter().map(AdminError::exit_code).min().unwrap_or(code::FAILED);
                let lines: Vec<_> = failures.iter().map(AdminError::to_string).collect();
                bail!(code, "{}; start the nodes, or set --api to one that runs", lines.join("; "));
            }
        }
    };
    let deadline = Instant::now() + OTHER_NODES_TIMEOUT;
    while let Ok(Some(response)) = timeout_at(deadline, pending.next()).await {
        match response {
            Ok(better) if better.0.verdict != HealthStatus::Down => return Ok(better),
            Ok(better) if is_from_member(&better.0) && !is_from_member(&down.0) => down = better,
            _ => {}
        }
    }
    Ok(down)
}

/// A node that has lost its data knows nothing about the cluster.
fn is_from_member(health: &ClusterHealth) -> bool {
    health.members.iter().any(|member| member.name == health.node)
}

async fn query_node(node: &Endpoint, timeout: Duration) -> CmdResult<(ClusterHealth, Bytes)> {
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
            Ok(health) => Ok((health, response.body)),
            Err(error) => bail!("{node} sent a health report that this version cannot parse: {error}"),
        },
        404 => bail!("{node} has no health report: it runs an older version, or is not a Quorate node"),
        500.. => Err(down(format!("{node}: {}", response.detail()))),
        _ => bail!("{node}: {}", response.detail()),
    }
}

fn label(verdict: HealthStatus) -> &'static str {
    match verdict {
        HealthStatus::Healthy => "healthy",
        HealthStatus::Degraded => "degraded",
        HealthStatus::AtRisk => "at risk",
        HealthStatus::Down => "down",
    }
}

fn painted(verdict: HealthStatus, console: &Console) -> String {
    let colour = match verdict {
        HealthStatus::Healthy => Colour::Green,
        HealthStatus::Degraded => Colour::Yellow,
        HealthStatus::AtRisk | HealthStatus::Down => Colour::Red,
    };
    console.paint(colour, label(verdict))
}

/// Renders the verdict, the members, the summary and the remaining findings.
fn render(health: &ClusterHealth, member: Option<&MemberHealth>, console: &Console) -> String {
    let next = health.next_step.as_ref().map_or_else(String::new, |step| format!("Next: {step}\n"));
    let mut parts = vec![format!("{}: {}\n{next}", painted(health.verdict, console), health.reason)];
    if !health.members.is_empty() {
        let head = ["NAME", "ROLE", "LAG", "DATA", "DISK FREE", "VERSION", "TO STOP", "TO LOSE", "API"];
        parts.push(table(&head, &health.members.iter().map(|member| row(member, console)).collect::<Vec<_>>()));
        parts.push(table(&[], &summary_rows(health, member, console)));
    }
    let others = health.findings.iter().filter(|finding| finding.reason != health.reason).flat_map(|finding| {
        let is_hint = finding.verdict == HealthStatus::Healthy;
        let tag = if is_hint { "hint".to_owned() } else { painted(finding.verdict, console) };
        [[tag, finding.reason.clone()], [String::new(), console.paint(Colour::Dim, &finding.next_step)]]
    });
    parts.push(table(&[], &others.collect::<Vec<_>>()));
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

fn safety_label(safety: &Safety, console: &Console) -> String {
    if safety.safe { console.paint(Colour::Green, "safe") } else { console.paint(Colour::Red, "not safe") }
}

fn row(member: &MemberHealth, console: &Console) -> [String; 9] {
    let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    let free = member.disk.as_ref().map(|disk| {
        if disk.full {
            console.paint(Colour::Red, "full")
        } else {
            format!("{} of {}", bytes(disk.space.free_bytes), bytes(disk.space.total_bytes))
        }
    });
    let data = member.disk.as_ref().map(|disk| bytes(disk.space.data_bytes));
    [
        member.name.clone(),
        if member.role == "unreachable" { console.paint(Colour::Red, &member.role) } else { member.role.clone() },
        or_dash(member.lag_entries.map(|entries| entries.to_string())),
        or_dash(data.or_else(|| member.in_memory.then(|| "in memory".to_owned()))),
        or_dash(free),
        or_dash(member.version.clone()),
        safety_label(&member.if_stopped, console),
        safety_label(&member.if_lost, console),
        or_dash(member.api_url.clone()),
    ]
}

fn summary_rows(health: &ClusterHealth, member: Option<&MemberHealth>, console: &Console) -> Vec<[String; 2]> {
    let line = |name: &str, text: String| [console.paint(Colour::Bold, name), text];
    let describe = |safety: &Safety| format!("{}: {}", safety_label(safety, console), safety.text);
    let ClusterHealth { node, term, revision, tolerates, quota, .. } = health;
    let leader = health.leader.as_deref().unwrap_or("none");
    let voters = health.members.iter().filter(|member| member.voter).count();
    let mut lines = vec![
        line("Leader", format!("{leader}, in term {term}; {node} responds, at revision {revision}")),
        line("Tolerates", format!("the failure of {tolerates} of {voters} voters")),
    ];
    if let Some(MemberHealth { name, if_stopped, if_lost, .. }) = member {
        lines.push(line(&format!("To stop {name}"), describe(if_stopped)));
        lines.push(line(&format!("To lose {name}"), describe(if_lost)));
    }
    let used = quota.used_bytes.map_or_else(String::new, |used| format!("; {} are used", bytes(used)));
    let limit = if quota.quota_bytes == 0 { "none".to_owned() } else { bytes(quota.quota_bytes) };
    lines.extend([
        line("To upgrade", describe(&health.upgrade)),
        line("Last backup", health.last_backup.as_ref().map_or_else(|| "none is known".to_owned(), backup)),
        line("Quota", limit + &used),
        line("Certificates", certificates(health)),
    ]);
    lines
}

/// Each member's earliest certificate expiry.
fn certificates(health: &ClusterHealth) -> String {
    let first = |member: &MemberHealth| health.certificates.iter().find(|one| one.node == member.name);
    let ends = health.members.iter().filter_map(first).map(|one| {
        let day = one.expires.split('T').next().unwrap_or_default();
        match one.seconds_left {
            0 => format!("{} expired on {day}", one.node),
            left => format!("{} until {day} ({})", one.node, age(left)),
        }
    });
    Some(ends.collect::<Vec<_>>().join(", ")).filter(|ends| !ends.is_empty()).unwrap_or_else(|| "none".to_owned())
}

fn backup(BackupStatus { time, age_seconds, revision, node }: &BackupStatus) -> String {
    let ago = age_seconds.map_or_else(String::new, |seconds| format!("{} ago: ", age(seconds)));
    format!("{ago}{time}, at revision {revision}, from {node}")
}
