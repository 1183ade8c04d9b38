//! `quorate txn`, and the transaction request that conditional writes share.

use std::path::PathBuf;

use axum::http::Method;
use bytes::Bytes;
use clap::Args;
use serde::Deserialize;

use super::input;
use super::item::{KvItem, key_text};
use crate::cli::common::{
    AdminError, ClientArgs, ClusterClient, CmdResult, Console, OutputFormat, code, eprint_line, pluralize,
};
use crate::client::{RestRequest, RestResponse};
use crate::escape::one_line;

#[derive(Clone, Debug, Args)]
#[command(after_help = r#"Examples:
  quorate txn move.json
  quorate txn <<'END'
  {"if":   [{"key": "a", "value": 10}, {"key": "b", "exists": false}],
   "then": [{"delete": {"key": "a"}}, {"put": {"key": "b", "value": 10}}],
   "else": [{"get": {"key": "a"}}]}
  END

Exit codes:
  21  a comparison does not hold, so "else" was executed
  23  no node responded in time, and the transaction may have been applied"#)]
pub(crate) struct Txn {
    /// File with the transaction as JSON, the body of POST /txn [default: standard input]
    file: Option<PathBuf>,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Deserialize)]
pub(crate) struct TxnOutput {
    pub(super) revision: u64,
    pub(super) succeeded: bool,
    #[serde(default)]
    pub(crate) results: Vec<TxnOpOutput>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TxnOpOutput {
    Get { items: Vec<KvItem>, count: u64 },
    Put {},
    Delete { count: u64 },
}

impl Txn {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let txn = input::read("transaction", self.file.filter(|file| file.as_os_str() != "-")).await?;
        let mut cluster = self.args.cluster();
        let response = send(&mut cluster, txn).await?;
        // The problem has the revision and the branch, but no results.
        if !response.is_success() {
            eprint_line(&format!("warning: {}", response.detail()));
        }
        let done: TxnOutput = cluster.parse(&response.body)?;
        match self.args.output {
            OutputFormat::Text => console.write(done.text())?,
            OutputFormat::Json => console.json(&response.body)?,
            OutputFormat::Raw => done
                .results
                .iter()
                .flat_map(TxnOpOutput::items)
                .try_for_each(|item| console.value_line(&item.value()))?,
        }
        Ok(if done.succeeded { code::OK } else { code::CONFLICT })
    }
}

/// Sends a transaction. Fails unless it was applied.
pub(super) async fn send(cluster: &mut ClusterClient, txn: Bytes) -> CmdResult<RestResponse> {
    let response = cluster.send(&RestRequest::idempotent(Method::POST, "/txn").json(txn)).await?;
    if response.is_applied() { Ok(response) } else { Err(AdminError::from(&response)) }
}

impl TxnOutput {
    fn text(&self) -> String {
        let summary = if self.succeeded { "succeeded" } else { "a comparison failed" };
        let mut text = format!("{summary} at revision {}\n", self.revision);
        for outcome in &self.results {
            text += &match outcome {
                TxnOpOutput::Get { count, .. } => format!("get: {}\n", pluralize(*count, "key")),
                TxnOpOutput::Put {} => "put\n".to_owned(),
                TxnOpOutput::Delete { count } => format!("delete: {}\n", pluralize(*count, "key")),
            };
            let line = |item: &KvItem| format!("  {}  {}\n", key_text(&item.key), one_line(&item.value()));
            text.extend(outcome.items().iter().map(line));
        }
        text
    }
}

impl TxnOpOutput {
    pub(crate) fn items(&self) -> &[KvItem] {
        if let Self::Get { items, .. } = self { items } else { &[] }
    }
}
