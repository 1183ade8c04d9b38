//! `quorate txn`.

use std::path::PathBuf;

use axum::http::Method;
use clap::Args;
use serde::Deserialize;

use super::input;
use super::item::{Item, key_text, one_line};
use crate::client::Question;
use crate::task::frame::{AdminError, Ask, Console, Ended, Format, code, counted, tell};

#[derive(Clone, Debug, Args)]
#[command(after_help = r#"Examples:
  quorate txn move.json
  quorate txn <<'END'
  {"if":   [{"key": "a", "value": 10}, {"key": "b", "exists": false}],
   "then": [{"delete": {"key": "a"}}, {"put": {"key": "b", "value": 10}}],
   "else": [{"get": {"key": "a"}}]}
  END

Exit codes:
  21  a comparison does not hold, so "else" was carried out
  23  no node has answered in time, and the transaction may have been applied"#)]
pub(crate) struct Txn {
    /// A file with the transaction as JSON, the body of POST /txn [default: the standard input]
    file: Option<PathBuf>,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Deserialize)]
struct Done {
    revision: u64,
    succeeded: bool,
    #[serde(default)]
    results: Vec<Outcome>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Get { items: Vec<Item>, count: u64 },
    Put {},
    Delete { count: u64 },
}

impl Txn {
    pub(super) async fn run(self, console: &mut Console) -> Ended {
        let txn = input::read("transaction", self.file.filter(|file| file.as_os_str() != "-")).await?;
        let mut cluster = self.ask.cluster();
        let answer = cluster.send(&Question::once(Method::POST, "/txn").json(txn)).await?;
        if !answer.is_applied() {
            return Err(AdminError::from(&answer));
        }
        // The problem has the revision and the branch, but no results.
        if !answer.is_success() {
            tell(&format!("warning: {}", answer.complaint()));
        }
        let done: Done = cluster.parse(&answer.body)?;
        match self.ask.output {
            Format::Text => console.write(done.text())?,
            Format::Json => console.json(&answer.body)?,
            Format::Raw => {
                done.results.iter().flat_map(Outcome::items).try_for_each(|item| console.line(item.value()))?
            }
        }
        Ok(if done.succeeded { code::OK } else { code::CONFLICT })
    }
}

impl Done {
    fn text(&self) -> String {
        let verdict = if self.succeeded { "succeeded" } else { "a comparison failed" };
        let mut text = format!("{verdict} at revision {}\n", self.revision);
        for outcome in &self.results {
            text += &match outcome {
                Outcome::Get { count, .. } => format!("get: {}\n", counted(*count, "key")),
                Outcome::Put {} => "put\n".to_owned(),
                Outcome::Delete { count } => format!("delete: {}\n", counted(*count, "key")),
            };
            text.extend(
                outcome.items().iter().map(|item| format!("  {}  {}\n", key_text(&item.key), one_line(&item.value()))),
            );
        }
        text
    }
}

impl Outcome {
    fn items(&self) -> &[Item] {
        if let Self::Get { items, .. } = self { items } else { &[] }
    }
}
