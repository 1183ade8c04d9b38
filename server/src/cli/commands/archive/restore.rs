//! `quorate restore URL`: creates a data directory, or a backup file, from an archive.

use std::io::{self, IsTerminal, Write};
use std::path::Path;

use futures_util::TryStreamExt;
use quorate::archive::{Archive, ArchiveBackup, ArchiveRestored, Point, TimelineId};
use quorate_kv::Kv;
use serde_json::Value;

use super::point_json;
use crate::cli::commands::atomic_file::AtomicFile;
use crate::cli::commands::backup::{BackupKeyCounter, stdout_text};
use crate::cli::commands::restore::only_member;
use crate::cli::common::archive::{ScratchDir, with_progress};
use crate::cli::common::{AdminError, CmdResult, Report, eprint_line};
use crate::config::ServerConfig;
use crate::terminal;

#[derive(Clone, Debug)]
pub(crate) struct RestoreArchive {
    pub(crate) url: String,
    pub(crate) config: Box<ServerConfig>,
}

impl RestoreArchive {
    /// Returns the text to print.
    pub(crate) async fn run(&self) -> CmdResult<String> {
        let options = &self.config.restore;
        let mut archive = options.archive.open(&self.url)?;
        if options.allow_open {
            archive = archive.allow_open();
        }
        match &options.to_file {
            Some(file) => Ok(stdout_text(&self.write_file(&archive, file).await?, options.output.format, file)),
            None => Ok(self.create_directory(&archive).await?.render(options.output.format)),
        }
    }

    async fn create_directory(&self, archive: &Archive) -> CmdResult<Report> {
        let config = self.config.node_config(&[]);
        let target = self.config.restore.target.target();
        let ArchiveRestored { restored, timeline, point, unrecorded, enabled_authentication, .. } =
            with_progress(archive, archive.restore(&config, Kv, target)).await?;
        warn(unrecorded, enabled_authentication);
        let quorate::Storage::Dir(dir) = &config.storage else { unreachable!("a restore needs a directory") };
        let mut json = source_json(timeline, point);
        json["data_dir"] = dir.to_string_lossy().into();
        let outcome = only_member(restored, &config.name, dir, &mut json);
        Ok(Report {
            text: format!("restored {point} of timeline {timeline} {outcome}"),
            json,
            raw: dir.display().to_string(),
        })
    }

    async fn write_file(&self, archive: &Archive, path: &Path) -> CmdResult<Report> {
        let failed = |error: io::Error| AdminError::new(format!("{}: {error}", path.display()));
        if path == Path::new("-") {
            if io::stdout().is_terminal() {
                return Err(failed(io::Error::other(terminal::BINARY_TO_TERMINAL)));
            }
            return self.write_backup(archive, &ScratchDir::temporary()?, &mut io::stdout(), path).await;
        }
        let mut new = AtomicFile::create(path).map_err(failed)?;
        // A file system with room for the backup is likelier than TMPDIR to have room for its state.
        let scratch = ScratchDir::create_in(path.parent().unwrap_or(Path::new(".")))?;
        let report = self.write_backup(archive, &scratch, &mut new.file, path).await?;
        new.commit().map_err(failed)?;
        Ok(Report { text: format!("{}: {}", path.display(), report.text), ..report })
    }

    async fn write_backup(
        &self,
        archive: &Archive,
        scratch: &ScratchDir,
        out: &mut (impl Write + Send),
        path: &Path,
    ) -> CmdResult<Report> {
        let failed = |error: io::Error| AdminError::new(format!("{}: {error}", path.display()));
        let writing = async {
            let replayed = archive.replay(Kv, self.config.restore.target.target(), scratch.path()).await?;
            let timeline = replayed.timeline();
            let point = replayed.point();
            let ArchiveBackup { mut pieces, unrecorded, enabled_authentication, .. } = replayed.into_backup().await?;
            let mut count = BackupKeyCounter::default();
            while let Some(piece) = pieces.try_next().await.map_err(failed)? {
                count.push(&piece).map_err(io::Error::other).map_err(failed)?;
                out.write_all(&piece).map_err(failed)?;
            }
            out.flush().map_err(failed)?;
            warn(unrecorded, enabled_authentication);
            let mut json = source_json(timeline, point);
            json["file"] = path.to_string_lossy().into();
            json["keys"] = count.contents.keys.into();
            json["users"] = count.contents.users.into();
            let text = format!("{} at {point} of timeline {timeline}", count.describe());
            CmdResult::Ok(Report { text, json, raw: path.display().to_string() })
        };
        with_progress(archive, writing).await
    }
}

fn source_json(timeline: TimelineId, point: Point) -> Value {
    let mut json = point_json(point);
    json["timeline"] = timeline.to_string().into();
    json
}

fn warn(unrecorded: Option<io::Error>, enabled_authentication: bool) {
    if enabled_authentication {
        eprint_line(
            "warning: this state is from before authentication was enabled. It is enabled all the same, unless you \
             restore with --allow-open. If the state has no root, start the nodes with --root-password-file",
        );
    }
    if let Some(error) = unrecorded {
        eprint_line(&format!(
            "warning: the archive has no record of this restore: {error}. Start the new cluster with the same \
             --backup-to before you restore again, or revisions and fencing tokens may repeat"
        ));
    }
}
