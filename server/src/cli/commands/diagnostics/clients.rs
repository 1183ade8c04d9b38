//! `quorate clients`: request rates by client.

use clap::Args;
use quorate_store::inside::responses::ClientRates;
use quorate_store::inside::responses::ClientsResponse;

use super::report::{agent, bytes, fetch, rows, warn_missing};
use crate::cli::common::{ClientArgs, CmdResult, Console};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate clients\n  quorate clients --limit 100\n  quorate clients -o json")]
pub(crate) struct Clients {
    /// Maximum number of clients, busiest first; JSON output has all
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    #[command(flatten)]
    args: ClientArgs,
}

impl Clients {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let Some(response) = fetch::<ClientsResponse>(&self.args, "/cluster/clients", console).await? else {
            return Ok(());
        };
        warn_missing(&response.missing);
        let row = |client: &ClientRates| {
            [
                client.address.clone(),
                client.node.clone(),
                client.connections.to_string(),
                format!("{:.2}", client.requests_per_second),
                format!("{:.2}", client.writes_per_second),
                bytes(&self.args, client.bytes_per_second as u64),
                agent(&client.agent).to_owned(),
            ]
        };
        let shown = Vec::from_iter(response.clients.iter().take(self.limit as usize).map(row));
        let all = response.clients.len();
        let window = response.window_seconds;
        let sentence = format!("The busiest {} of {all} clients, in the last {window} s.", shown.len());
        let head = ["ADDRESS", "NODE", "CONNECTIONS", "REQUESTS/S", "WRITES/S", "BYTES/S", "AGENT"];
        console.write(rows(&self.args, head, &shown, &sentence))
    }
}
