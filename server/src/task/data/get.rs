//! `quorate get`.

use clap::Args;

use super::input::{self, When};
use super::item::{self, Item};
use super::list::Page;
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
        if self.ask.output == Format::Json {
            // Only a listing has the key as an item. A key is the first of those that begin with it.
            let answer = cluster.get(&format!("/kv?prefix={key}&limit=1&{when}")).await?;
            let first = cluster.parse::<Page>(&answer.body)?.items.pop();
            let is_key = |json: &str| cluster.parse(json.as_bytes()).is_ok_and(|item: Item| item.key == *key);
            console.json(first.filter(|json| is_key(json.get())).ok_or_else(|| self.missing())?.get())?;
            return Ok(code::OK);
        }
        let answer = cluster.get(&format!("/kv/{key}?{when}")).await;
        let answer =
            answer.map_err(|error| if error.exit_code() == code::NOT_FOUND { self.missing() } else { error })?;
        let revision =
            answer.headers.get("quorate-mod-revision").ok_or_else(|| cluster.strange("it has no revision"))?;
        if self.with_revision {
            console.write([revision.as_bytes(), b" "].concat())?;
        }
        match self.ask.output {
            Format::Raw => console.write(&answer.body)?,
            _ => console.write(item::lines(&answer.body))?,
        }
        Ok(code::OK)
    }

    fn missing(&self) -> AdminError {
        let when = self.when.revision.map(|revision| format!(" at revision {revision}")).unwrap_or_default();
        AdminError::new(format!("there is no key {}{when}", item::key_text(&self.key))).with_code(code::NOT_FOUND)
    }
}
