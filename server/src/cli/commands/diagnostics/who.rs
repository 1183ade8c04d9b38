//! `quorate who`.

use std::ffi::OsString;

use clap::Args;
use serde::Deserialize;

use super::report::{agent, consistency, fetch};
use crate::cli::commands::kv::item::key_text;
use crate::cli::common::{AdminError, ClientArgs, Console, OutputFormat, eprint_line, table};
use crate::service::{RevisionWriter, UnknownWriter};
use crate::util::percent;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate who config/db\n  quorate who config/db -o json")]
pub(crate) struct Who {
    /// The key; it may be deleted, if the history still has that
    key: OsString,
    /// Read the node's own state, which needs no quorum
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Deserialize)]
struct WhoResponse {
    deleted: bool,
    writers: Vec<RevisionWriter>,
    unknown: Vec<UnknownWriter>,
}

impl Who {
    pub(super) async fn run(self, console: &mut Console) -> Result<(), AdminError> {
        let key = percent::encode(self.key.as_encoded_bytes());
        let target = format!("/cluster/writers?key={key}&consistency={}", consistency(self.stale));
        let Some(response) = fetch::<WhoResponse>(&self.args, &target, console).await? else { return Ok(()) };
        let key = key_text(&key);
        let (done, is_raw) =
            (if response.deleted { "deleted" } else { "written" }, self.args.output == OutputFormat::Raw);
        for UnknownWriter { revision, why } in response.unknown {
            let line = format!("{key} was {done} at revision {revision}, by no client that is known: {why}");
            if is_raw { eprint_line(&line) } else { console.line(line)? }
        }
        for writer in response.writers {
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
