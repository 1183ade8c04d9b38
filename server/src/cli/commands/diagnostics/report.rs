//! Requests and output shared by the diagnostics commands.

use quorate_store::inside::util::units;
use serde::de::DeserializeOwned;

use crate::cli::common::{ClientArgs, CmdResult, Console, OutputFormat, eprint_line, table};

/// The response of a route, or `None` if it was printed as JSON.
pub(super) async fn fetch<T: DeserializeOwned>(
    args: &ClientArgs,
    target: &str,
    console: &mut Console,
) -> CmdResult<Option<T>> {
    let mut cluster = args.cluster();
    let response = cluster.get(target).await?;
    match args.output {
        OutputFormat::Json => console.json(&response.body).map(|()| None),
        OutputFormat::Text | OutputFormat::Raw => cluster.parse(&response.body).map(Some),
    }
}

/// A table followed by `sentence`, or only tab-separated rows in raw output.
pub(super) fn rows<const N: usize>(args: &ClientArgs, head: [&str; N], rows: &[[String; N]], sentence: &str) -> String {
    match args.output {
        OutputFormat::Raw => rows.iter().map(|row| row.join("\t") + "\n").collect(),
        _ => format!("{}\n{sentence}\n", table(&head, rows)),
    }
}

pub(super) fn warn_missing(missing: &[String]) {
    if !missing.is_empty() {
        eprint_line(&format!("quorate: no response from {}: its requests are omitted", missing.join(", ")));
    }
}

/// A size with a unit, or a plain number in raw output.
pub(super) fn bytes(args: &ClientArgs, bytes: u64) -> String {
    if args.output == OutputFormat::Raw { bytes.to_string() } else { units::bytes(bytes) }
}

/// A client need not send a `User-Agent`.
pub(super) fn agent(agent: &str) -> &str {
    if agent.is_empty() { "-" } else { agent }
}
