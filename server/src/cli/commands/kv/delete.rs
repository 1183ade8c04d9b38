//! `quorate del`: deletes a key or a prefix.

use axum::http::Method;
use clap::Args;
use quorate_store::inside::responses::DeleteJson;
use serde_json::json;

use super::conditions::Conditions;
use super::input;
use super::txn::TxnOpOutput;
use crate::cli::common::{ClientArgs, CmdResult, Console, OutputFormat, code, pluralize};
use crate::client::RestRequest;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate del greeting
  quorate del sessions/ --prefix
  quorate del jobs/7 --if-revision 41

Exit codes:
   0  also if there was nothing to delete; --if-exists makes that a failure
  21  a condition does not hold
  23  no node responded in time, and the keys may have been deleted
  25  the lock of --fence is no longer held")]
pub(crate) struct Delete {
    /// The key
    #[arg(value_parser = input::key(), required_unless_present = "all")]
    key: Option<String>,
    /// Delete all keys that begin with KEY
    #[arg(long, conflicts_with_all = ["if_revision", "if_value", "if_exists"])]
    prefix: bool,
    /// Delete all keys of the store
    #[arg(long, conflicts_with_all = ["key", "prefix", "if_revision", "if_value", "if_exists", "fence"])]
    all: bool,
    #[command(flatten)]
    conditions: Conditions,
    #[command(flatten)]
    args: ClientArgs,
}

impl Delete {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let mut cluster = self.args.cluster();
        let key = self.key.unwrap_or_default();
        let (revision, count) = if self.conditions.is_empty() {
            let target = match (self.all, self.prefix) {
                (true, _) => "/kv?prefix=&all=true".to_owned(),
                (false, true) => format!("/kv?prefix={key}"),
                (false, false) => format!("/kv/{key}"),
            };
            let request = RestRequest::idempotent(Method::DELETE, target);
            let DeleteJson { revision, deleted, count } = cluster.fetch(&request).await?;
            (revision, count.or(deleted.map(u64::from)).unwrap_or(0))
        } else {
            let keys = if self.prefix { json!({ "prefix": key }) } else { json!({ "key": key }) };
            let done = self.conditions.write(&mut cluster, &key, json!({ "delete": keys })).await?;
            (done.revision, if let [TxnOpOutput::Delete { count }] = done.results[..] { count } else { 0 })
        };
        console.line(match self.args.output {
            OutputFormat::Text => format!("deleted {} at revision {revision}", pluralize(count, "key")),
            OutputFormat::Json => json!({ "revision": revision, "count": count }).to_string(),
            OutputFormat::Raw => count.to_string(),
        })?;
        Ok(code::OK)
    }
}
