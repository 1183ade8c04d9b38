//! `quorate slow`: the slow request log of all nodes.

use clap::Args;
use quorate_store::inside::responses::SlowResponse;
use quorate_store::inside::responses::{PhaseTime, SlowRequest};

use super::report::{agent, fetch, warn_missing};
use crate::cli::common::{ClientArgs, CmdResult, Colour, Console, OutputFormat};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate slow\n  quorate slow --limit 100\n  quorate slow -o json")]
pub(crate) struct Slow {
    /// Maximum number of requests, newest first; JSON output has all
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    #[command(flatten)]
    args: ClientArgs,
}

impl Slow {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let Some(response) = fetch(&self.args, "/cluster/slow", console).await? else { return Ok(()) };
        let SlowResponse { threshold_ms, requests, missing } = response;
        warn_missing(&missing);
        let shown = &requests[..requests.len().min(self.limit as usize)];
        if self.args.output == OutputFormat::Raw {
            return console.write(shown.iter().map(line).collect::<String>());
        }
        for slow in shown {
            console.line(paragraph(slow, console))?;
        }
        console.line(match requests.len() {
            0 if threshold_ms == 0 => {
                "This node does not record slow requests: it runs with --slow-request-ms 0.".to_owned()
            }
            0 => format!("No request has taken {threshold_ms} ms since the nodes started."),
            all => format!("The newest {} of {all} slow requests.", shown.len()),
        })
    }
}

fn paragraph(slow: &SlowRequest, console: &Console) -> String {
    let SlowRequest { time, node, request, client, why, .. } = slow;
    let key = slow.key.as_ref().map_or_else(String::new, |key| format!(", key {key}"));
    let title = console.paint(Colour::Bold, &format!("{request}{key}"));
    let at_leader = slow.at_leader.iter().map(|it| format!("; at {}: {}", it.node, PhaseTime::text(&it.parts)));
    let at_leader: String = at_leader.collect();
    let agent = agent(&slow.agent);
    let phases = PhaseTime::text(&slow.parts);
    format!("{title}\n  {time} at {node}, from {client} ({agent})\n  {why}\n  ms: {phases}{at_leader}\n")
}

fn line(slow: &SlowRequest) -> String {
    let SlowRequest { time, node, request, client, total_ms, .. } = slow;
    format!("{time}\t{node}\t{client}\t{total_ms}\t{request}\t{}\n", PhaseTime::text(&slow.parts))
}
