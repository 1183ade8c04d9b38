//! `quorate get`.

use clap::Args;
use quorate_kv::api::KeyValue;

use super::input::{self, When};
use super::item;
use crate::client::Answer;
use crate::rest::item::{Item, lease_id};
use crate::task::frame::{AdminError, Ask, Console, Ended, Format, code};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate get config/mode
  quorate get config/mode --revision 41
  quorate get logo -o raw > logo.png
  quorate get counter --with-revision --api n1:8080,n2:8080,n3:8080

Exit codes:
  20  the key does not exist
  24  the history no longer has the revision")]
pub(crate) struct Get {
    /// The key
    #[arg(value_parser = input::key())]
    key: String,
    #[command(flatten)]
    when: When,
    /// Print the revision of the last change and a blank before the value, for `put --if-revision`
    #[arg(long)]
    with_revision: bool,
    #[command(flatten)]
    ask: Ask,
}

impl Get {
    pub(super) async fn run(self, console: &mut Console) -> Ended {
        let (mut cluster, key, when) = (self.ask.cluster(), &self.key, self.when.query());
        let answer = cluster.get(&format!("/kv/{key}?{when}")).await;
        let answer =
            answer.map_err(|error| if error.exit_code() == code::NOT_FOUND { self.missing() } else { error })?;
        let found = self.found(&answer).ok_or_else(|| cluster.strange("it has no revision"))?;
        if self.with_revision && self.ask.output != Format::Json {
            console.write(format!("{} ", found.mod_revision))?;
        }
        match self.ask.output {
            Format::Raw => console.write(&found.value)?,
            Format::Text => console.write(item::lines(&found.value))?,
            // As a listing shows it. To ask for one would need the right to all keys that begin with this one.
            Format::Json => console.json(serde_json::to_vec(&Item::of(&found)).expect("an item is JSON"))?,
        }
        Ok(code::OK)
    }

    fn found(&self, answer: &Answer) -> Option<KeyValue> {
        let header = |name: &str| answer.headers.get(name)?.to_str().ok();
        let number = |name: &str| header(name)?.parse().ok();
        Some(KeyValue {
            key: item::key_bytes(&self.key).into(),
            value: answer.body.clone(),
            create_revision: number("quorate-create-revision")?,
            mod_revision: number("quorate-mod-revision")?,
            version: number("quorate-version")?,
            lease: header("quorate-lease").map_or(Ok(0), lease_id).ok()?,
        })
    }

    fn missing(&self) -> AdminError {
        let when = self.when.revision.map(|revision| format!(" at revision {revision}")).unwrap_or_default();
        AdminError::new(format!("there is no key {}{when}", item::key_text(&self.key))).with_code(code::NOT_FOUND)
    }
}
