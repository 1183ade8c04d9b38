//! `quorate get`: reads one key.

use clap::Args;
use quorate_kv::api::KeyValue;
use quorate_store::inside::responses::{KvJson, lease_id};

use super::input::{self, ReadArgs};
use super::item;
use crate::cli::common::{AdminError, ClientArgs, CmdResult, Console, OutputFormat, code};
use crate::client::RestResponse;
use crate::escape::lines;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate get config/mode
  quorate get config/mode --revision 41
  quorate get logo > logo.png
  quorate get counter --with-revision --api n1:8080,n2:8080,n3:8080

Exit codes:
  20  the key does not exist
  24  the history no longer has the revision")]
pub(crate) struct Get {
    /// The key
    #[arg(value_parser = input::key())]
    key: String,
    #[command(flatten)]
    read: ReadArgs,
    /// Print the revision of the last change and a space before the value, for `put --if-revision`
    #[arg(long)]
    with_revision: bool,
    #[command(flatten)]
    args: ClientArgs,
}

impl Get {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let mut cluster = self.args.cluster();
        let key = &self.key;
        let query = self.read.query();
        let response = cluster.get(&format!("/kv/{key}?{query}")).await;
        let response = response.map_err(|error| if error.is_not_found() { self.not_found() } else { error })?;
        let found =
            self.key_value(&response).ok_or_else(|| AdminError::bad_response(cluster.node(), "it has no revision"))?;
        if self.with_revision && self.args.output != OutputFormat::Json {
            console.write(format!("{} ", found.mod_revision))?;
        }
        match self.args.output {
            OutputFormat::Text if console.is_terminal() => console.write(lines(&found.value))?,
            // The shell's `read` needs the end of a line.
            OutputFormat::Text if self.with_revision => console.value_line(&found.value)?,
            OutputFormat::Text | OutputFormat::Raw => console.write(&found.value)?,
            // The format of a listing. Requesting a listing would need permission for the whole prefix.
            OutputFormat::Json => console.json(serde_json::to_vec(&KvJson::of(&found)).expect("an item is JSON"))?,
        }
        Ok(code::OK)
    }

    fn key_value(&self, response: &RestResponse) -> Option<KeyValue> {
        let header = |name: &str| response.headers.get(name)?.to_str().ok();
        let number = |name: &str| header(name)?.parse().ok();
        Some(KeyValue {
            key: item::key_bytes(&self.key).into(),
            value: response.body.clone(),
            create_revision: number("quorate-create-revision")?,
            mod_revision: number("quorate-mod-revision")?,
            version: number("quorate-version")?,
            lease: header("quorate-lease").map_or(Ok(0), lease_id).ok()?,
        })
    }

    fn not_found(&self) -> AdminError {
        let when = self.read.revision.map(|revision| format!(" at revision {revision}")).unwrap_or_default();
        AdminError::new(format!("there is no key {}{when}", item::key_text(&self.key))).with_code(code::NOT_FOUND)
    }
}
