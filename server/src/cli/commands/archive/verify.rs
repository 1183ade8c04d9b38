//! `quorate verify URL`: replays an archive.

use quorate::archive::{Verified, VerifyScope};
use quorate_kv::Kv;
use quorate_store::inside::util::units;
use serde_json::json;

use super::point_json;
use crate::archive_flags::ArchiveFlags;
use crate::cli::common::archive::{ScratchDir, with_progress};
use crate::cli::common::{CmdResult, Report, table};

pub(crate) async fn verify_archive(url: &str, flags: &ArchiveFlags, scope: VerifyScope) -> CmdResult<Report> {
    let archive = flags.open(url)?;
    let scratch = ScratchDir::temporary()?;
    let Verified { timeline, window, objects, bytes, .. } =
        with_progress(&archive, archive.verify(Kv, scope, scratch.path())).await?;
    let rows = [
        ("timeline", timeline.to_string()),
        ("from", window.start.to_string()),
        ("to", window.end.to_string()),
        ("objects", format!("{objects}, {}", units::bytes(bytes))),
    ];
    let rows = rows.map(|(name, value)| [format!("  {name}"), value]);
    let text = format!("{url}: the archive is intact\n{}", table(&[], &rows).trim_end());
    let json = json!({
        "timeline": timeline.to_string(), "from": point_json(window.start), "to": point_json(window.end),
        "objects": objects, "bytes": bytes,
    });
    Ok(Report { text, json, raw: window.end.revision.to_string() })
}
