//! `quorate backup DIR --keep N`: rotation of timestamped backups, for timers and for images without a shell.
//!
//! A backup is removed only if N newer ones stand in for it. They must be of the same cluster, and have keys if it has.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_store::inside::util::units::date;

use super::backup::{BackupResult, BackupSource, file_error, stdout_text};
use super::backup_file::{BackupFile, Origin, blocking};
use crate::cli::common::{OutputFormat, Report, pluralize};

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

/// What becomes of the earlier backups, oldest first. Those that are not listed stay.
#[derive(Debug, Default, PartialEq, Eq)]
struct Rotation {
    expired: Vec<String>,
    /// Those of other clusters, or of an unknown one.
    unrelated: Vec<String>,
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
        let dir = self.path.clone();
        let new_name = name.clone();
        let (mut new, earlier) = blocking(move || origins(&dir, &new_name)).await.map_err(failed)?;
        // The download has counted exactly.
        new.has_keys &= report.json["keys"] != 0;
        let Rotation { expired, unrelated } = plan(new, earlier, keep);
        let mut removed = Vec::new();
        for old in expired {
            let path = self.path.join(old);
            let explain = |error| format!("{name} is complete, but this old backup cannot be removed: {error}");
            remove(&path).map_err(explain).map_err(io::Error::other).map_err(file_error(&path))?;
            report.text += &format!("\nremoved {}", path.display());
            removed.push(path.display().to_string());
        }
        report.json["removed"] = removed.into();
        if !unrelated.is_empty() {
            let count = pluralize(unrelated.len() as u64, "backup");
            report.text += &format!(
                "\nkept {count} of another or an unknown cluster; delete what you no longer need: {}",
                unrelated.join(" ")
            );
        }
        report.json["kept"] = unrelated.iter().map(|name| self.path.join(name).display().to_string()).collect();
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

/// The origin of the backup `new`, and those of the others by name. An unreadable one is of no known cluster.
fn origins(dir: &Path, new: &str) -> io::Result<(Origin, BTreeMap<String, Origin>)> {
    let origin = |name: &str| BackupFile::open(&dir.join(name)).and_then(BackupFile::origin);
    let mut earlier = BTreeMap::new();
    for name in names_in(dir)?.into_iter().filter(|name| is_rotated_name(name) && name != new) {
        let found = origin(&name).unwrap_or_default();
        earlier.insert(name, found);
    }
    Ok((origin(new)?, earlier))
}

/// `new` counts as the newest backup, even if the clock was set back.
fn plan(new: Origin, earlier: BTreeMap<String, Origin>, keep: NonZeroUsize) -> Rotation {
    let mut rotation = Rotation::default();
    let mut nodes = new.nodes;
    let mut newer = 1;
    let mut newer_with_keys = usize::from(new.has_keys);
    for (name, old) in earlier.into_iter().rev() {
        if nodes.is_disjoint(&old.nodes) {
            rotation.unrelated.push(name);
            continue;
        }
        // Over time, all members may have been replaced.
        nodes.extend(old.nodes);
        let is_expired = if old.has_keys { new.has_keys && newer_with_keys >= keep.get() } else { newer >= keep.get() };
        if is_expired {
            rotation.expired.push(name);
        }
        newer += 1;
        newer_with_keys += usize::from(old.has_keys);
    }
    rotation.expired.reverse();
    rotation.unrelated.reverse();
    rotation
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
    use quorate_core::NodeId;

    use super::*;

    #[test]
    fn only_files_with_the_name_of_a_backup_are_rotated() {
        assert!(is_rotated_name(&name_now()), "{}", name_now());
        for name in ["monday.backup", "quorate-2000-01-01T000000Z.backup.part", "quorate-200-01-01T000000Z.backup"] {
            assert!(!is_rotated_name(name), "{name}");
        }
    }

    #[test]
    fn a_backup_expires_when_enough_newer_ones_stand_in_for_it() {
        // A backup is written as its members' ids, with a `-` if it has no keys. The last one is the new one.
        let origin = |text: &str| Origin {
            nodes: text.chars().filter_map(|id| id.to_digit(10)).map(|id| NodeId(id.into())).collect(),
            has_keys: !text.contains('-'),
        };
        for (backups, keep, expired, unrelated) in [
            ("1 1 1", 1, "01", ""),
            ("1 1 1", 2, "0", ""),
            ("1 1 1", 3, "", ""),
            ("1 12 23 3", 1, "012", ""),
            ("1 2 1 2", 1, "1", "02"),
            ("1 ? 1", 1, "0", "1"),
            ("? ?", 1, "", "0"),
            ("1 1 1- 1-", 1, "2", ""),
            ("1 1 1- 1- 1", 2, "02", ""),
        ] {
            let (earlier, new) = backups.rsplit_once(' ').expect("there are two");
            let earlier = earlier.split(' ').enumerate().map(|(day, text)| (day.to_string(), origin(text))).collect();
            let days = |text: &str| text.chars().map(String::from).collect();
            let rotation = plan(origin(new), earlier, NonZeroUsize::new(keep).expect("not 0"));
            assert_eq!(rotation, Rotation { expired: days(expired), unrelated: days(unrelated) }, "{backups}");
        }
    }
}
