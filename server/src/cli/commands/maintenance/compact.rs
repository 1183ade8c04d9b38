//! `quorate compact`: manual compaction of the MVCC history.

use clap::Args;
use serde_json::json;

use super::retention::{HISTORY, HistoryRange};
use crate::cli::common::{ClientArgs, ClusterClient, CmdResult, Console, Report, bail, code};
use crate::client::RestRequest;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate compact
  quorate compact 41000
  quorate compact now
  quorate compact --keep 1000")]
pub(crate) struct Compact {
    /// Discard the history before this revision, permanently; `now` is the current one [default: change nothing]
    #[arg(value_parser = target)]
    revision: Option<CompactTarget>,
    /// Compact to N revisions before the current one
    #[arg(long, value_name = "N", conflicts_with = "revision")]
    keep: Option<u64>,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Clone, Copy, Debug)]
enum CompactTarget {
    Revision(u64),
    /// This many revisions before the current one.
    Behind(u64),
}

impl Compact {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let mut cluster = self.args.cluster();
        let mut history: HistoryRange = cluster.fetch(&RestRequest::get(HISTORY)).await?;
        let text = match self.revision.or(self.keep.map(CompactTarget::Behind)) {
            None if history.begins.is_none() => format!("the store has {}", history.revisions()),
            None => format!(
                "the store has {}\nNothing was changed. `quorate compact now` discards the history.",
                history.revisions()
            ),
            Some(target) => {
                let is_changed = compact(&mut cluster, &mut history, target).await?;
                let outcome = if is_changed { "compacted" } else { "nothing to compact" };
                format!("{outcome}: the store has {}", history.revisions())
            }
        };
        let json = json!({ "begins": history.begins, "revision": history.revision });
        let raw = history.begins.unwrap_or(history.revision).to_string();
        console.write(Report { text, json, raw }.render(self.args.output))
    }
}

/// Updates `history`, and returns whether it had revisions before the target.
async fn compact(cluster: &mut ClusterClient, history: &mut HistoryRange, target: CompactTarget) -> CmdResult<bool> {
    let revision = match target {
        CompactTarget::Revision(revision) => revision,
        CompactTarget::Behind(count) => history.revision.saturating_sub(count),
    };
    if revision > history.revision {
        bail!("the store has not reached revision {revision}; it is at {}", history.revision);
    }
    if history.begins.is_none_or(|begins| revision <= begins) {
        return Ok(false);
    }
    match cluster.call(&RestRequest::gateway("kv/compaction", &json!({ "revision": revision.to_string() }))).await {
        // An earlier attempt, the retention or another client has done it.
        Err(error) if error.exit_code() == code::COMPACTED => {}
        result => drop(result?),
    }
    *history = cluster.fetch(&RestRequest::get(HISTORY)).await?;
    Ok(true)
}

fn target(text: &str) -> Result<CompactTarget, &'static str> {
    match text.parse() {
        _ if text == "now" => Ok(CompactTarget::Behind(0)),
        Ok(revision @ 1..) => Ok(CompactTarget::Revision(revision)),
        _ => Err("write a revision of at least 1, or now"),
    }
}
