//! `quorate put`: writes one key.

use std::ffi::OsString;

use axum::http::Method;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use quorate_kv::Document;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::conditions::Conditions;
use super::item::key_text;
use super::{input, lease};
use crate::cli::common::{ClientArgs, ClusterClient, CmdResult, Console, OutputFormat, bail, code};
use crate::client::RestRequest;

#[derive(Clone, Debug, Args)]
#[command(after_help = r#"Examples:
  quorate put greeting hello
  quorate put users/ada '{"admin": true}' --json
  quorate put logo < logo.png
  quorate put workers/7 up --ttl 30s
  quorate put counter 8 --if-revision 41
  quorate put report done --fence "$QUORATE_LOCK_FENCE"

Exit codes:
  21  a condition does not hold
  23  no node responded in time, and the write may have been applied
  25  the lock of --fence is no longer held"#)]
pub(crate) struct Put {
    /// The key
    #[arg(value_parser = input::key())]
    key: String,
    /// The value: JSON, text or any bytes [default: standard input]
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Reject a value that is not JSON, and trim the whitespace around it
    #[arg(long)]
    json: bool,
    /// Store the exact bytes, which is the default
    #[arg(id = "bytes", long = "bytes", conflicts_with = "json")]
    _bytes: bool,
    /// Delete the key after this time: 30s, 5m, 2h
    #[arg(long, value_name = "TIME", value_parser = lease::ttl)]
    ttl: Option<u64>,
    /// Delete the key when this lease ends
    #[arg(long, value_name = "ID", value_parser = lease::id, conflicts_with = "ttl")]
    lease: Option<String>,
    #[command(flatten)]
    conditions: Conditions,
    /// Only if the key does not exist
    #[arg(long, conflicts_with_all = ["if_revision", "if_value", "if_exists"], help_heading = "Conditions")]
    if_absent: bool,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Deserialize, Serialize)]
struct PutOutput {
    revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

impl Put {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let given = match self.value.clone().filter(|value| value != "-") {
            Some(value) => value.into_encoded_bytes().into(),
            None => input::read("value", None).await?,
        };
        let value = match self.json.then(|| Document::parse(&given)) {
            Some(Ok(document)) => document.into_bytes(),
            Some(Err(why)) => bail!(code::USAGE, "the value is not JSON: {why}"),
            None => given,
        };
        let mut cluster = self.args.cluster();
        let conditions = self.conditions.clone().if_absent(self.if_absent);
        let written = if conditions.is_empty() {
            let ttl = self.ttl.map(|ttl| format!("?ttl={ttl}"));
            let query = ttl.or(self.lease.as_ref().map(|id| format!("?lease={id}"))).unwrap_or_default();
            let put = RestRequest::idempotent(Method::PUT, format!("/kv/{}{query}", self.key));
            cluster.fetch(&put.body("application/octet-stream", value)).await?
        } else {
            self.put_if(&mut cluster, &conditions, &value).await?
        };
        let lease = written.lease.as_ref().map(|id| format!(", with lease {id}")).unwrap_or_default();
        console.line(match self.args.output {
            OutputFormat::Text => format!("put {} at revision {}{lease}", key_text(&self.key), written.revision),
            OutputFormat::Json => json!(written).to_string(),
            OutputFormat::Raw => written.revision.to_string(),
        })?;
        Ok(code::OK)
    }

    async fn put_if(&self, cluster: &mut ClusterClient, conditions: &Conditions, value: &[u8]) -> CmdResult<PutOutput> {
        let lease = match self.ttl {
            Some(ttl_s) => Some(lease::grant(cluster, ttl_s).await?.id),
            None => self.lease.clone(),
        };
        let mut put = json!({ "key": self.key, "value_base64": BASE64_STANDARD.encode(value) });
        if let Some(id) = &lease {
            put["lease"] = json!(id);
        }
        let done = conditions.write(cluster, &self.key, json!({ "put": put })).await;
        let is_rejected = done.as_ref().is_err_and(|error| [code::CONFLICT, code::FENCED].contains(&error.exit_code()));
        if let Some(id) = lease.as_ref().filter(|_| is_rejected && self.ttl.is_some()) {
            // If this fails, the lease expires anyway.
            let _ = lease::revoke(cluster, id).await;
        }
        Ok(PutOutput { revision: done?.revision, lease })
    }
}
