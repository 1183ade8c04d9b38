//! `quorate slow`.

use clap::Args;
use serde::Deserialize;

use super::report::{agent, fetch, warn_missing};
use crate::cli::common::{AdminError, ClientArgs, Colour, Console, OutputFormat};
use crate::service::{PhaseTime, SlowRequest};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate slow\n  quorate slow --limit 100\n  quorate slow -o json")]
pub(crate) struct Slow {
    /// Show so many, the newest first; JSON has all
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Deserialize)]
struct SlowResponse {
    threshold_ms: u64,
    requests: Vec<SlowRequest>,
    missing: Vec<String>,
}

impl Slow {
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let Some(SlowResponse { threshold_ms, requests, missing }) =
            fetch(&self.args, "/cluster/slow", console).await?
        else {
            return Ok(());
        };
        warn_missing(&missing);
        let shown = &requests[..requests.len().min(self.limit as usize)];
        if self.args.output == OutputFormat::Raw {
            return console.write(shown.iter().map(line).collect::<String>());
        }
        for slow in shown {
            console.line(paragraph(slow, console))?;
        }
        console.line(match requests.len() {
            0 if threshold_ms == 0 => "This node does not note slow requests: set --slow-request-ms.".to_owned(),
            0 => format!("No request has taken {threshold_ms} ms since the nodes started."),
            all => format!("The newest {} of {all} slow requests.", shown.len()),
        })
    }
}

fn paragraph(slow: &SlowRequest, console: &Console) -> String {
    let SlowRequest { time, node, request, client, why, .. } = slow;
    let key = slow.key.as_ref().map_or_else(String::new, |key| format!(", key {key}"));
    let title = console.paint(Colour::Bold, &format!("{request}{key}"));
    let at_leader =
        slow.at_leader.as_ref().map(|leader| format!("; at {}: {}", leader.node, PhaseTime::text(&leader.parts)));
    let at_leader = at_leader.unwrap_or_default();
    format!(
        "{title}\n  {time} at {node}, from {client} ({})\n  {why}\n  ms: {}{at_leader}\n",
        agent(&slow.agent),
        PhaseTime::text(&slow.parts)
    )
}

fn line(slow: &SlowRequest) -> String {
    let SlowRequest { time, node, request, client, total_ms, .. } = slow;
    format!("{time}\t{node}\t{client}\t{total_ms}\t{request}\t{}\n", PhaseTime::text(&slow.parts))
}
