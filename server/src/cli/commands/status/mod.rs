//! `quorate status`: the health of a cluster on one screen.

mod reports;

use std::time::Duration;

use clap::Args;
use quorate_store::inside::responses::{
    ArchiveStatus, BackupStatus, ClusterHealth, HealthStatus, MemberHealth, Safety,
};
use quorate_store::inside::util::units::{age, bytes, latency};

use self::reports::{Report, exit_code};
use crate::cli::common::{ClientArgs, CmdResult, Colour, Console, OutputFormat, bail, code, scrub_text, table};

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
        let Report { health, json } = reports::gather(&self.args.api.clone().into(), self.args.timeout).await?;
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
        let head = ["NAME", "ROLE", "LAG", "DATA", "DISK FREE", "SYNC", "VERSION", "TO STOP", "TO LOSE", "API"];
        parts.push(table(&head, &health.members.iter().map(|member| row(member, console)).collect::<Vec<_>>()));
        parts.push(table(&[], &round_trip_rows(health, console)));
        parts.push(table(&[], &scrubber_rows(health, console)));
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

fn row(member: &MemberHealth, console: &Console) -> [String; 10] {
    let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    let free = member.disk.as_ref().map(|disk| {
        if disk.full {
            console.paint(Colour::Red, "full")
        } else {
            format!("{} of {}", bytes(disk.space.free_bytes), bytes(disk.space.total_bytes))
        }
    });
    let data = member.disk.as_ref().map(|disk| bytes(disk.space.data_bytes));
    let sync = member.sync.map(|sync| {
        let took = latency(sync.expected());
        if sync.stalled { console.paint(Colour::Red, &format!("stalled for {took}")) } else { took }
    });
    [
        member.name.clone(),
        if member.role == "unreachable" { console.paint(Colour::Red, &member.role) } else { member.role.clone() },
        or_dash(member.lag_entries.map(|entries| entries.to_string())),
        or_dash(data.or_else(|| member.in_memory.then(|| "in memory".to_owned()))),
        or_dash(free),
        or_dash(sync),
        or_dash(member.version.clone()),
        safety_label(&member.if_stopped, console),
        safety_label(&member.if_lost, console),
        or_dash(member.api_url.clone()),
    ]
}

/// One row for each member that has measured a round trip. A member that has not responded to it has a dash.
fn round_trip_rows(health: &ClusterHealth, console: &Console) -> Vec<[String; 2]> {
    let row = |from: &MemberHealth| {
        let others = health.members.iter().filter(|to| to.id != from.id).map(|to| {
            let round_trip = from.round_trips_us.get(&to.name).map(|us| latency(Duration::from_micros(*us)));
            format!("{} {}", to.name, round_trip.as_deref().unwrap_or("-"))
        });
        [console.paint(Colour::Bold, &format!("Round trips from {}", from.name)), others.collect::<Vec<_>>().join(", ")]
    };
    health.members.iter().filter(|member| !member.round_trips_us.is_empty()).map(row).collect()
}

fn scrubber_rows(health: &ClusterHealth, console: &Console) -> Vec<[String; 2]> {
    let row = |member: &MemberHealth| {
        let scrub = member.scrub.as_ref()?;
        let text = format!("{}; {}", scrub_text::pass(scrub), scrub_text::findings(scrub));
        Some([console.paint(Colour::Bold, &format!("Scrubber of {}", member.name)), text])
    };
    health.members.iter().filter_map(row).collect()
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
    lines.push(line("To upgrade", describe(&health.upgrade)));
    lines.extend(health.archive.as_ref().map(|status| line("Archive", archive(status))));
    lines.extend([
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

/// The findings show the leader's error.
fn archive(status: &ArchiveStatus) -> String {
    let url = status.url.as_deref().unwrap_or("only root can see the URL");
    let encryption = if status.encrypted { "encrypted" } else { "not encrypted" };
    let lag = match status.lag_seconds {
        None => "the lag is unknown without a leader".to_owned(),
        Some(0) => "every write is archived".to_owned(),
        Some(seconds) => format!("lacks the writes of the last {}", age(seconds)),
    };
    format!("{url}, {encryption}; {lag}")
}

fn backup(BackupStatus { time, age_seconds, revision, node }: &BackupStatus) -> String {
    let ago = age_seconds.map_or_else(String::new, |seconds| format!("{} ago: ", age(seconds)));
    format!("{ago}{time}, at revision {revision}, from {node}")
}
