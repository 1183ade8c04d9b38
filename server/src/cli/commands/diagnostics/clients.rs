//! `quorate clients`.

use clap::Args;
use serde::Deserialize;

use super::report::{agent, fetch, rows, warn_missing};
use crate::cli::common::{AdminError, ClientArgs, Console, OutputFormat};
use crate::service::ClientRates;
use crate::util::units;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate clients\n  quorate clients --limit 100\n  quorate clients -o json")]
pub(crate) struct Clients {
    /// Show so many, the loudest first; JSON has all
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Deserialize)]
struct ClientsResponse {
    window_seconds: u64,
    clients: Vec<ClientRates>,
    missing: Vec<String>,
}

impl Clients {
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let Some(response) = fetch::<ClientsResponse>(&self.args, "/cluster/clients", console).await? else {
            return Ok(());
        };
        warn_missing(&response.missing);
        let bytes =
            |bytes: u64| if self.args.output == OutputFormat::Raw { bytes.to_string() } else { units::bytes(bytes) };
        let row = |client: &ClientRates| {
            [
                client.address.clone(),
                client.node.clone(),
                client.connections.to_string(),
                format!("{:.2}", client.requests_per_second),
                format!("{:.2}", client.writes_per_second),
                bytes(client.bytes_per_second as u64),
                agent(&client.agent).to_owned(),
            ]
        };
        let shown = Vec::from_iter(response.clients.iter().take(self.limit as usize).map(row));
        let (all, window) = (response.clients.len(), response.window_seconds);
        let sentence = format!("The loudest {} of {all} clients, in the last {window} s.", shown.len());
        let head = ["ADDRESS", "NODE", "CONNECTIONS", "REQUESTS/S", "WRITES/S", "BYTES/S", "AGENT"];
        console.write(rows(&self.args, head, &shown, &sentence))
    }
}
