//! `quorate backup list`: what an archive can restore.

use quorate::archive::{Archive, TimelineSummary, Window};
use quorate_store::inside::util::units;
use serde_json::{Value, json};

use super::point_json;
use crate::cli::common::archive::with_progress;
use crate::cli::common::{CmdResult, OutputFormat, Report, pluralize, table};

#[derive(Clone, Debug)]
pub(crate) struct ListArchive {
    pub(crate) url: String,
    pub(crate) output: OutputFormat,
}

impl ListArchive {
    /// Returns the text to print.
    pub(crate) async fn run(&self) -> CmdResult<String> {
        let archive = Archive::open(&self.url)?;
        let timelines = with_progress(&archive, archive.list()).await?;
        let text = timelines.iter().map(describe).collect::<Vec<_>>().join("\n\n");
        let json = json!({ "timelines": timelines.iter().map(timeline_json).collect::<Vec<_>>() });
        let raw = timelines.iter().map(|timeline| timeline.id.to_string()).collect::<Vec<_>>().join("\n");
        Ok(Report { text, json, raw }.render(self.output))
    }
}

fn describe(timeline: &TimelineSummary) -> String {
    let bases = pluralize(timeline.bases as u64, "base");
    let logs = pluralize(timeline.logs as u64, "log object");
    let mut text = format!("timeline {}: {bases} and {logs}, {}\n", timeline.id, units::bytes(timeline.bytes));
    let row = |Window { start, end }: &Window| {
        [format!("  {}", start.revision), end.revision.to_string(), start.time.to_string(), end.time.to_string()]
    };
    let rows: Vec<_> = timeline.windows.iter().map(row).collect();
    if rows.is_empty() {
        text += "  nothing can be restored until a base is complete\n";
    } else {
        text += &table(&["  FROM REVISION", "TO REVISION", "FROM TIME", "TO TIME"], &rows);
    }
    for gap in &timeline.gaps {
        text += &format!("  gap: {gap}\n");
    }
    text.trim_end().to_owned()
}

fn timeline_json(timeline: &TimelineSummary) -> Value {
    let windows = timeline.windows.iter().map(|it| json!({ "from": point_json(it.start), "to": point_json(it.end) }));
    let gaps = timeline.gaps.iter().map(|gap| json!({ "after": point_json(gap.after), "last_index": gap.last }));
    json!({
        "id": timeline.id.to_string(), "bases": timeline.bases, "logs": timeline.logs, "bytes": timeline.bytes,
        "windows": windows.collect::<Vec<_>>(), "gaps": gaps.collect::<Vec<_>>(),
    })
}
