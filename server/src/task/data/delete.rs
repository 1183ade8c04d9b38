//! `quorate del`.

use axum::http::Method;
use clap::Args;
use serde::Deserialize;
use serde_json::json;

use super::guard::Guard;
use super::input;
use crate::client::Question;
use crate::task::frame::{Ask, Console, Ended, Format, code, counted};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate del greeting
  quorate del sessions/ --prefix
  quorate del jobs/7 --if-revision 41

Exit codes:
   0  also if there was nothing to delete; --if-exists makes that a failure
  21  a condition does not hold
  23  no node has answered in time, and the keys may have been deleted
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
    guard: Guard,
    #[command(flatten)]
    ask: Ask,
}

/// The answer for one key has `deleted`, that for a prefix has `count`.
#[derive(Deserialize)]
struct Deleted {
    revision: u64,
    #[serde(default)]
    deleted: bool,
    count: Option<u64>,
}

impl Delete {
    pub(super) async fn run(self, console: &mut Console) -> Ended {
        let (mut cluster, key) = (self.ask.cluster(), self.key.unwrap_or_default());
        let (revision, count) = if self.guard.is_empty() {
            let target = match (self.all, self.prefix) {
                (true, _) => "/kv?prefix=&all=true".to_owned(),
                (false, true) => format!("/kv?prefix={key}"),
                (false, false) => format!("/kv/{key}"),
            };
            let answer = cluster.ask(&Question::once(Method::DELETE, target)).await?;
            let Deleted { revision, deleted, count } = cluster.parse(&answer.body)?;
            (revision, count.unwrap_or(deleted.into()))
        } else {
            let keys = if self.prefix { json!({ "prefix": key }) } else { json!({ "key": key }) };
            let done = self.guard.write(&mut cluster, &key, json!({ "delete": keys })).await?;
            (done.revision, done.results.iter().map(|result| result.delete.count).sum())
        };
        console.line(match self.ask.output {
            Format::Text => format!("deleted {} at revision {revision}", counted(count, "key")),
            Format::Json => json!({ "revision": revision, "count": count }).to_string(),
            Format::Raw => count.to_string(),
        })?;
        Ok(code::OK)
    }
}
