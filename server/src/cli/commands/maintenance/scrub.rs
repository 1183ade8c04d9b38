//! `quorate scrub`: shows the progress of the scrubbers, or makes a pass on all members and reports its findings.

use std::time::Duration;

use axum::http::Method;
use clap::{Args, ValueEnum};
use quorate_store::inside::responses::{ClusterHealth, MemberHealth, ScrubResponse, ScrubStatus};
use serde_json::json;
use tokio::time::Instant;

use crate::cli::common::{
    ClientArgs, ClusterClient, CmdResult, Console, OutputFormat, ProgressLine, Report, bail, code, scrub_text, table,
};
use crate::client::RestRequest;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the command waits for a member that does not respond, or for repairs that make no progress.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate scrub
  quorate scrub now

Exit codes of `quorate scrub now`:
  1   a member has corruption that it could not repair
  22  a member did not complete its pass")]
pub(crate) struct Scrub {
    /// Start a pass on all members, and wait for it and its repairs [default: change nothing]
    #[arg(value_enum)]
    when: Option<When>,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum When {
    Now,
}

impl Scrub {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let mut cluster = self.args.cluster();
        if self.when.is_none() {
            console.write(render(&members(&mut cluster).await?, self.args.output))?;
            if self.args.output == OutputFormat::Text {
                console.line("\nNothing was changed. `quorate scrub now` starts a pass on all members.")?;
            }
            return Ok(());
        }
        let started_at = Instant::now();
        let ScrubResponse { started, missing } =
            cluster.fetch(&RestRequest::new(Method::POST, "/cluster/scrub").read_only()).await?;
        let members = wait_for_passes(&mut cluster, &started).await?;
        console.write(render(&members, self.args.output))?;
        let corrupt = names(&members, |member| member.scrub.as_ref().is_some_and(is_corrupt));
        if !corrupt.is_empty() {
            bail!("corruption remains on {corrupt}; see `quorate status`");
        }
        // A restart resets the scrubber, and ends its pass.
        let has_ended = |scrub: ScrubStatus| {
            !scrub.requested && scrub.last_pass_age_seconds.is_some_and(|age| age <= started_at.elapsed().as_secs())
        };
        let is_complete =
            |member: &MemberHealth| !missing.contains(&member.name) && member.scrub.is_some_and(has_ended);
        let incomplete = names(&members, |member| !member.in_memory && !is_complete(member));
        if !incomplete.is_empty() {
            bail!(
                code::UNAVAILABLE,
                "no complete pass on {incomplete}; see `quorate status`. A node that has stopped logs why"
            );
        }
        Ok(())
    }
}

async fn members(cluster: &mut ClusterClient) -> CmdResult<Vec<MemberHealth>> {
    let health: ClusterHealth = cluster.fetch(&RestRequest::get("/cluster/health")).await?;
    if health.members.is_empty() {
        bail!(code::UNAVAILABLE, "the node is in no cluster yet; see `quorate status`");
    }
    Ok(health.members)
}

/// Waits for the passes of these members, and then for the repairs that they have started.
async fn wait_for_passes(cluster: &mut ClusterClient, started: &[String]) -> CmdResult<Vec<MemberHealth>> {
    let mut progress = ProgressLine::new();
    let mut active_at = Instant::now();
    let mut repaired_before = 0;
    loop {
        let members = members(cluster).await?;
        let awaited = || members.iter().filter(|member| !member.in_memory && started.contains(&member.name));
        let scrubs = || awaited().filter_map(|member| member.scrub);
        let repaired: u64 = scrubs().map(|scrub| scrub.values_repaired).sum();
        let is_active = |scrub: ScrubStatus| scrub.requested || (scrub.repair_pending && scrub.defragmenting);
        if scrubs().any(is_active) || repaired != repaired_before {
            active_at = Instant::now();
        }
        repaired_before = repaired;
        let is_done = awaited().all(|member| member.scrub.is_some_and(|it| !it.requested && !is_corrupt(&it)));
        if is_done || active_at.elapsed() >= PATIENCE {
            return Ok(members);
        }
        let line = |member: &MemberHealth| {
            let scrub = member.scrub?;
            let text = if scrub.requested { scrub_text::pass(&scrub) } else { scrub_text::findings(&scrub) };
            Some(format!("{}: {text}", member.name))
        };
        progress.show(|| awaited().filter_map(line).collect::<Vec<_>>().join("; "));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn is_corrupt(scrub: &ScrubStatus) -> bool {
    scrub.corrupt_values > 0 || scrub.repair_pending || scrub.log_corrupt
}

fn names(members: &[MemberHealth], is_wanted: impl Fn(&MemberHealth) -> bool) -> String {
    let wanted = members.iter().filter(|member| is_wanted(member));
    wanted.map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn render(members: &[MemberHealth], format: OutputFormat) -> String {
    if format == OutputFormat::Text {
        let row = |member: &MemberHealth| match &member.scrub {
            Some(scrub) => [member.name.clone(), scrub_text::pass(scrub), scrub_text::findings(scrub)],
            None => [member.name.clone(), if member.in_memory { "in memory" } else { "unknown" }.into(), "-".into()],
        };
        return table(&["NAME", "SCRUBBER", "SINCE THE START"], &Vec::from_iter(members.iter().map(row)));
    }
    let line = |MemberHealth { name, scrub, .. }: &MemberHealth| {
        let counts = scrub.map(|it| {
            let unrepaired = it.corrupt_values + u64::from(it.repair_pending) + u64::from(it.log_corrupt);
            format!("{}\t{}\t{unrepaired}", it.passes, it.values_repaired + it.log_repairs)
        });
        let raw = format!("{name}\t{}", counts.as_deref().unwrap_or("-\t-\t-"));
        Report { text: String::new(), json: json!({ "member": name, "scrub": scrub }), raw }.render(format)
    };
    members.iter().map(line).collect()
}
