//! `quorate who`.

use std::ffi::OsString;

use clap::Args;
use serde::Deserialize;

use super::report::{agent, consistency, fetch};
use crate::percent;
use crate::service::{Unknown, Writer};
use crate::task::data::item::key_text;
use crate::task::frame::{AdminError, Ask, Console, Format, table, tell};

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate who config/db\n  quorate who config/db -o json")]
pub(crate) struct Who {
    /// The key; it may be deleted, if the history still has that
    key: OsString,
    /// Read the node's own state, which needs no quorum
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Deserialize)]
struct Answer {
    deleted: bool,
    writers: Vec<Writer>,
    unknown: Vec<Unknown>,
}

impl Who {
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let key = percent::encode(self.key.as_encoded_bytes());
        let target = format!("/cluster/writers?key={key}&consistency={}", consistency(self.stale));
        let Some(answer) = fetch::<Answer>(&self.ask, &target, console).await? else { return Ok(()) };
        let key = key_text(&key);
        let (done, is_raw) = (if answer.deleted { "deleted" } else { "written" }, self.ask.output == Format::Raw);
        for Unknown { revision, why } in answer.unknown {
            let line = format!("{key} was {done} at revision {revision}, by no client that is known: {why}");
            if is_raw { tell(&line) } else { console.line(line)? }
        }
        for writer in answer.writers {
            if is_raw {
                console.line(&writer.client)?;
                continue;
            }
            let how = writer.revoked.map_or_else(String::new, |lease| format!(", when its lease {lease} was revoked"));
            console.line(format!("{key} was {done} at revision {}{how}", writer.revision))?;
            let facts = [
                ("time", &*writer.time),
                ("client", &writer.client),
                ("agent", agent(&writer.agent)),
                ("node", &writer.node),
            ];
            console.write(table(&[], &facts.map(|(name, fact)| [format!("  {name}"), fact.to_owned()])))?;
        }
        Ok(())
    }
}
