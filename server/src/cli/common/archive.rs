//! What the commands that read an archive share: temporary space, progress and errors.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use quorate::archive::{Archive, ArchiveError, PlanError, Progress};
use quorate_store::inside::util::units;

use super::eprint_line;
use super::error::{AdminError, CmdResult};
use super::progress::{ProgressLine, bytes_progress};

/// A private directory for a replayed state. Dropping it removes it.
pub(crate) struct ScratchDir(PathBuf);

impl ScratchDir {
    /// In `TMPDIR`.
    pub(crate) fn temporary() -> CmdResult<Self> {
        let advice = |error| AdminError::new(format!("{error}; set TMPDIR to a directory with room for the store"));
        Self::create_in(&std::env::temp_dir()).map_err(advice)
    }

    pub(crate) fn create_in(parent: &Path) -> CmdResult<Self> {
        let path = parent.join(format!(".quorate-replay-{:016x}", rand::random::<u64>()));
        let failed = |error| AdminError::new(format!("cannot create a directory in {}: {error}", parent.display()));
        DirBuilder::new().mode(0o700).create(&path).map_err(failed)?;
        Ok(Self(path))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // After a signal, the store's thread may create one more file.
        let _ = fs::remove_dir_all(&self.0).or_else(|_| fs::remove_dir_all(&self.0));
    }
}

/// Runs an operation of `archive`, and shows its progress.
pub(crate) async fn with_progress<T, E>(archive: &Archive, work: impl Future<Output = Result<T, E>>) -> CmdResult<T>
where
    AdminError: From<E>,
{
    let output = ProgressLine::during(work, || progress_line(archive.progress())).await?;
    if archive.progress().lacks_digests {
        eprint_line("warning: the cluster has no digest, so only checksums and revisions were verified");
    }
    Ok(output)
}

fn progress_line(progress: Progress) -> String {
    let read = bytes_progress(progress.read_bytes.min(progress.total_bytes), progress.total_bytes);
    match progress.verified {
        _ if progress.total_bytes == 0 => "listing the archive".to_owned(),
        _ if progress.written_bytes > 0 => {
            format!("wrote {} of the restored state", units::bytes(progress.written_bytes))
        }
        None => format!("loading the base; read {read}"),
        Some(point) => format!("replayed up to {point}; read {read}"),
    }
}

impl From<ArchiveError> for AdminError {
    /// Adds the flag that is the way out.
    fn from(error: ArchiveError) -> Self {
        let advice = match &error {
            ArchiveError::Unavailable { error: PlanError::Ambiguous(_) | PlanError::NoSuchTimeline(_), .. } => {
                "; `quorate backup list` shows the timelines, and --timeline selects one"
            }
            ArchiveError::Unavailable { error: PlanError::Missing(_), .. } => {
                "; `quorate backup list` shows what --to-revision can restore"
            }
            ArchiveError::Unavailable { error: PlanError::TooNew { .. }, .. } => {
                "; later writes may not have been uploaded yet"
            }
            ArchiveError::Object { object, .. } if object.contains("/base/") => {
                "; if you move this base away, a restore uses an earlier one, if there is any"
            }
            ArchiveError::Object { .. } => "; a restore to an earlier revision, or from a later base, does not need it",
            ArchiveError::Diverged { .. } => "; use the version of quorate that the cluster ran, or --ignore-digests",
            ArchiveError::AuthenticationUnknown(_) => {
                ". To restore it all the same, add --allow-open, and start the nodes with --root-password-file if it \
                 needs protection"
            }
            _ => "",
        };
        Self::new(format!("{error}{advice}")).with_code(error.exit_code())
    }
}
