//! `quorate backup DIR --keep N`: rotation of timestamped backups, for timers and for images without a shell.

use std::fs;
use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_store::inside::util::units::date;

use super::backup::{BackupResult, BackupSource, file_error, stdout_text};
use crate::cli::common::{OutputFormat, Report};

/// The file name pattern, with 0 for each digit. Names sort by time. No other file is ever removed.
const NAME: &str = "quorate-0000-00-00T000000Z.backup";
/// A partial file that has not grown for this long was left by a killed process.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug)]
pub(crate) struct BackupJob {
    /// A directory with `keep`, and otherwise a file.
    pub(crate) path: PathBuf,
    pub(crate) keep: Option<NonZeroUsize>,
    pub(crate) source: BackupSource,
    pub(crate) output: OutputFormat,
}

impl BackupJob {
    /// Returns the text to print.
    pub(crate) async fn run(&self) -> BackupResult<String> {
        Ok(match self.keep {
            Some(keep) => self.rotate(keep).await?.render(self.output),
            None => stdout_text(&self.source.save(&self.path).await?, self.output, &self.path),
        })
    }

    /// Adds a backup, and removes old ones only when it is complete and durable.
    async fn rotate(&self, keep: NonZeroUsize) -> BackupResult<Report> {
        let failed = file_error(&self.path);
        if !self.path.is_dir() {
            let why = "with --keep this must be a directory; create it, or mount its volume";
            return Err(failed(io::Error::other(why)).into());
        }
        // Partial files go first, because they may have filled the disk.
        remove_abandoned(&self.path).map_err(failed)?;
        if self.path.join(name_now()).exists() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let name = name_now();
        let mut report = self.source.save(&self.path.join(&name)).await?;
        let mut removed = Vec::new();
        for old in expired(names_in(&self.path).map_err(failed)?, &name, keep) {
            let path = self.path.join(old);
            let explain = |error| format!("{name} is complete, but this old backup cannot be removed: {error}");
            remove(&path).map_err(explain).map_err(io::Error::other).map_err(file_error(&path))?;
            report.text += &format!("\nremoved {}", path.display());
            removed.push(path.display().to_string());
        }
        report.json["removed"] = removed.into();
        Ok(report)
    }
}

fn name_now() -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    format!("quorate-{}.backup", date(now.as_secs()).replace(':', ""))
}

fn is_rotated_name(name: &str) -> bool {
    name.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(NAME.bytes())
}

/// The backups to remove. `new` is always kept, even if the clock was set back.
fn expired(mut names: Vec<String>, new: &str, keep: NonZeroUsize) -> Vec<String> {
    names.retain(|name| is_rotated_name(name) && name != new);
    names.sort();
    names.truncate(names.len().saturating_sub(keep.get() - 1));
    names
}

fn remove_abandoned(dir: &Path) -> io::Result<()> {
    let is_part = |name: &String| name.ends_with(".part") && name.get(..NAME.len()).is_some_and(is_rotated_name);
    for path in names_in(dir)?.into_iter().filter(is_part).map(|name| dir.join(name)) {
        let idle = path.metadata().and_then(|file| file.modified()).ok().and_then(|time| time.elapsed().ok());
        if idle.is_some_and(|idle| idle > ABANDONED_AFTER) {
            remove(&path)?;
        }
    }
    Ok(())
}

fn names_in(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// A concurrent rotation may already have removed the file.
fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_removes_oldest_backups_and_keeps_the_new_one() {
        assert!(is_rotated_name(&name_now()), "{}", name_now());
        let of = |year| format!("quorate-{year}-01-01T000000Z.backup");
        let others = ["monday.backup".to_owned(), of(2000) + ".part", of(200)];
        let names = [[2003, 2001, 2002].map(of), others].concat();
        for (new, keep, gone) in
            [(2003, 1, &[2001, 2002][..]), (2003, 2, &[2001]), (2003, 3, &[]), (2003, 9, &[]), (2001, 2, &[2002])]
        {
            let gone: Vec<_> = gone.iter().copied().map(of).collect();
            assert_eq!(expired(names.clone(), &of(new), NonZeroUsize::new(keep).expect("not 0")), gone);
        }
    }
}
