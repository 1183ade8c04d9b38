//! Detects that an operator has deleted or replaced `member/`, which to etcd's operators is the data.
//!
//! At every start and graceful stop, the [marker](super::marker) in `member/` gets a new random generation. The
//! *stamp*, a file beside the node's own data, lists the generation that belongs to that data, or both while the marker
//! is rewritten. The directory of an earlier release has no stamp, and is not checked until it has one.

use std::io;

use quorate_core::disk::{Disk, read_file, replace_file};

use super::directory::{Database, EtcdDirectory, missing_is_none};
use super::marker::Marker;

const HEADING: &str = "Quorate refuses to start if member/snap/db has none of these generations.\n";

/// What has happened to `member/` since the node last ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// It has no database and no marker.
    Deleted,
    /// It is the output of `etcdutl snapshot restore`.
    Restored,
    /// It has a database of etcd, or a snapshot.
    Database,
    /// It is an earlier copy, or that of another node.
    Copy,
}

impl<D: Disk> EtcdDirectory<D> {
    /// Compares `member/` with the stamp. `None` if they belong together, or if there is no stamp.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn member_change(&self) -> io::Result<Option<MemberChange>> {
        let Some(stamp) = missing_is_none(read_file(&self.disk, &self.stamp_path()))? else { return Ok(None) };
        let has_migrated_database = self.has_migrated_database()?;
        Ok(match self.database()? {
            // The start completes an interrupted seal.
            Database::Missing if has_migrated_database => None,
            Database::Missing => Some(MemberChange::Deleted),
            Database::Marker(marker) => {
                // The previous process may still be stopping, and renew both files meanwhile.
                let stamps = [stamp, read_file(&self.disk, &self.stamp_path())?].concat();
                let is_listed = String::from_utf8_lossy(&stamps).contains(&line(marker.generation));
                (!is_listed).then_some(MemberChange::Copy)
            }
            Database::Etcd => {
                let started = self.started_migration()?;
                let restored = self.read().ok().filter(|data| data.is_restored() && !has_migrated_database);
                match (restored, started) {
                    (Some(data), Some(started)) if started.is_of(&data) => None,
                    (Some(_), _) => Some(MemberChange::Restored),
                    (None, Some(_)) => None,
                    (None, None) => Some(MemberChange::Database),
                }
            }
        })
    }

    /// Gives the marker this generation, and writes the stamp. A missing marker is created. After an error or a crash,
    /// both files still belong together.
    ///
    /// # Errors
    /// A disk error.
    pub fn mark(&self, generation: u64) -> io::Result<()> {
        let is_migrated = match self.database()? {
            Database::Etcd if self.is_migrating()? => {
                return self.write_stamp(&[Marker::SEAL.generation]);
            }
            // An earlier release has run beside these files.
            Database::Etcd => return Ok(()),
            Database::Marker(old) => {
                self.write_stamp(&[old.generation, generation])?;
                old.is_migrated
            }
            Database::Missing => false,
        };
        self.write_marker(Marker { is_migrated, generation })?;
        self.write_stamp(&[generation])
    }

    /// Removes the stamp of data that no longer exists.
    ///
    /// # Errors
    /// A disk error.
    pub fn remove_stamp(&self) -> io::Result<()> {
        match missing_is_none(self.disk.remove(&self.stamp_path()))? {
            Some(()) => self.disk.sync_dir(&self.dir),
            None => Ok(()),
        }
    }

    fn write_stamp(&self, generations: &[u64]) -> io::Result<()> {
        let mut text = HEADING.to_owned();
        text.extend(generations.iter().copied().map(line));
        replace_file(&self.disk, &self.stamp_path(), text.as_bytes())
    }
}

fn line(generation: u64) -> String {
    format!("{generation:016x}\n")
}
