//! `quorate who`: the client that last changed a key.

use std::ffi::OsString;

use clap::Args;
use quorate_store::inside::responses::{RevisionWriter, UnknownWriter};
use quorate_store::inside::util::percent;
use serde::Deserialize;

use super::report::{agent, fetch};
use crate::cli::commands::kv::input::consistency;
use crate::cli::commands::kv::item::key_text;
use crate::cli::common::{ClientArgs, CmdResult, Console, OutputFormat, eprint_line, table};
use crate::escape;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate who config/db\n  quorate who config/db -o json")]
pub(crate) struct Who {
    /// The key; a deleted key works while its deletion is in the history
    key: OsString,
    /// Read the node's local state, which needs no quorum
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
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let key = percent::encode(self.key.as_encoded_bytes());
        let target = format!("/cluster/writers?key={key}&consistency={}", consistency(self.stale));
        let Some(response) = fetch::<WhoResponse>(&self.args, &target, console).await? else { return Ok(()) };
        let key = key_text(&key);
        let verb = if response.deleted { "deleted" } else { "written" };
        let is_raw = self.args.output == OutputFormat::Raw;
        for UnknownWriter { revision, why } in response.unknown {
            let line = format!("{key} was {verb} at revision {revision}, by an unknown client: {why}");
            if is_raw { eprint_line(&line) } else { console.line(line)? }
        }
        for writer in response.writers {
            if is_raw {
                console.line(&writer.client)?;
                continue;
            }
            let how =
                writer.revoked.as_ref().map_or_else(String::new, |id| format!(", when its lease {id} was revoked"));
            console.line(format!("{key} was {verb} at revision {}{how}", writer.revision))?;
            let RevisionWriter { time, client, node, .. } = &writer;
            let facts = [("time", &**time), ("client", client), ("agent", agent(&writer.agent)), ("node", node)];
            let facts = facts.into_iter().chain(writer.user.as_deref().map(|user| ("user", user)));
            let rows =
                Vec::from_iter(facts.map(|(name, fact)| [format!("  {name}"), escape::one_line(fact.as_bytes())]));
            console.write(table(&[], &rows))?;
        }
        Ok(())
    }
}
