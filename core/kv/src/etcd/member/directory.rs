//! etcd's files in a data directory, from before a migration until after its cutover.
//!
//! ```text
//!            member/snap/db   `migrating`       Quorate's files
//! etcd       etcd's           none              none
//! migrating  etcd's           the WAL's end     derived from member/. If etcd runs again, they are discarded
//! sealed     a marker         none              the only current data. etcd's database is member/snap/db.migrated
//! ```
//!
//! etcd cannot open the marker, so it fails to start. A node that was never migrated has a marker, too: programs such
//! as k0s take the file as the sign that a member has joined.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::disk::{Disk, File, OpenMode, is_full, read_file, replace_file, write_file};
use quorate_core::probe;

use super::MemberData;
use super::wal::{Wal, WalFile, WalPosition, sequence_of};
use crate::etcd::bolt::BoltReader;
use crate::etcd::error::{EtcdError, EtcdResult, corrupt};
use crate::etcd::schema;

const MIGRATING: &str = "migrating";
const DATABASE: &str = "db";
/// The marker, until it takes the place of the database.
const NEW_MARKER: &str = "db.new";
const MIGRATED_DATABASE: &str = "db.migrated";
/// Every marker starts with this.
const MARKER: &str = "This is not an etcd database. Quorate keeps its data in the directory above member/.\n";
/// Follows it in a sealed directory.
const MIGRATED: &str = "The data was migrated from etcd, and has changed since. etcd's files here are outdated.\n";
/// bbolt takes a short file for a new database, or maps more than the file has.
const MARKER_BYTES: usize = 16 << 10;

/// Whether a file that starts with these bytes is the marker in the place of etcd's database.
pub fn is_marker(start: &[u8]) -> bool {
    start.starts_with(MARKER.as_bytes())
}

/// etcd's files in a data directory. The caller must hold [their locks](Self::locked_files).
#[derive(Clone, Debug)]
pub struct EtcdDirectory<D> {
    disk: D,
    dir: PathBuf,
    wal_dir: PathBuf,
}

/// What a starting node does with etcd's files.
#[derive(Debug)]
pub enum EtcdSetup {
    /// There are none, or they are sealed.
    Nothing,
    /// They are beside the data of a node that was not migrated from them.
    Unrelated,
    /// They are sealed, and the node has lost its data. It must not bootstrap a cluster.
    Wiped,
    /// A migration starts or continues.
    Migrate(Box<MemberData>),
}

/// What the data directory has of Quorate's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnData {
    /// Nothing.
    None,
    /// The files of a node that belongs to no cluster yet.
    Unjoined,
    /// The files of a member.
    Member,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Database {
    Missing,
    Marker,
    MigratedMarker,
    Etcd,
}

impl<D: Disk> EtcdDirectory<D> {
    /// `wal_dir` is the value of etcd's `--wal-dir`.
    pub fn new(disk: D, dir: &Path, wal_dir: Option<&Path>) -> Self {
        let wal_dir = wal_dir.map_or_else(|| dir.join("member/wal"), Path::to_owned);
        Self { disk, dir: dir.to_owned(), wal_dir }
    }

    /// The files that a running etcd has locked: its database, and its WAL files. `None` without etcd's database.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn locked_files(&self) -> io::Result<Option<(PathBuf, Vec<PathBuf>)>> {
        if self.database()? != Database::Etcd {
            return Ok(None);
        }
        Ok(Some((self.snap(DATABASE), self.wal_names()?.iter().map(|name| self.wal_dir.join(name)).collect())))
    }

    /// Decides what to do, and records the start of a migration. `may_migrate` is the operator's consent, which a
    /// directory from `etcdutl snapshot restore` does not need. `discard` removes the node's own data.
    ///
    /// # Errors
    /// See [`EtcdError`]. etcd's files are unchanged.
    pub fn prepare(
        &self,
        may_migrate: bool,
        own: OwnData,
        discard: &dyn Fn() -> io::Result<()>,
    ) -> EtcdResult<EtcdSetup> {
        let database = self.database()?;
        let started = missing_is_none(read_file(&self.disk, &self.dir.join(MIGRATING)))?;
        if database != Database::Etcd {
            return self.prepare_without_database(database, started.is_some(), own);
        }
        let refuse = |why: &str| Err(EtcdError::Unsupported(why.to_owned()));
        if self.exists(&self.snap(MIGRATED_DATABASE))? {
            return refuse(
                "member/snap has both db and db.migrated, the database from before a migration. If etcd has created \
                 db since, and failed to start, remove db. If etcd runs on db, remove db.migrated",
            );
        }
        let data = self.read();
        let may_migrate = may_migrate || data.as_ref().is_ok_and(|data| data.restored.is_some());
        match (own != OwnData::None && started.is_none(), may_migrate) {
            (true, false) => return Ok(EtcdSetup::Unrelated),
            (true, true) => {
                return refuse(
                    "it has both Quorate's data and etcd's (member/). To continue with Quorate's, move member/ away. \
                     To continue with etcd's, move everything else away",
                );
            }
            (false, false) if started.is_none() => {
                return refuse(
                    "it has etcd's data (member/). To convert it in place, stop etcd on all members, and start \
                     Quorate with etcd's flags and --migrate-from-etcd",
                );
            }
            (false, _) => {}
        }
        let data = data?;
        let WalPosition { term, index } = data.position();
        let position = format!("etcd's WAL: {:016x}, term {term}, index {index}\n", data.fingerprint());
        let is_unchanged = started.as_deref() == Some(position.as_bytes());
        if !is_unchanged {
            if !may_migrate {
                return refuse("etcd has run on it since its migration. To convert it again, add --migrate-from-etcd");
            }
            // etcd has had a quorum since, so the earlier migration had no cutover, and its data has no write.
            probe!("migration: etcd has run since an earlier migration", started.is_some());
            discard()?;
        }
        probe!("migration: a restarted node continues its migration", is_unchanged);
        self.write(&self.dir, MIGRATING, position.as_bytes(), is_unchanged)?;
        Ok(EtcdSetup::Migrate(Box::new(data)))
    }

    fn prepare_without_database(&self, database: Database, was_started: bool, own: OwnData) -> EtcdResult<EtcdSetup> {
        let is_sealed = database == Database::MigratedMarker || self.exists(&self.snap(MIGRATED_DATABASE))?;
        if was_started || (is_sealed && database == Database::Missing) {
            probe!("migration: a restarted node completes an interrupted seal");
            self.seal()?;
        } else if !is_sealed && own == OwnData::None && !self.wal_names()?.is_empty() {
            return Err(corrupt("it has etcd's WAL, but no member/snap/db; start etcd on it, or move member/ away"));
        }
        Ok(if (is_sealed || was_started) && own != OwnData::Member { EtcdSetup::Wiped } else { EtcdSetup::Nothing })
    }

    /// Makes etcd unable to start, durably. It can be repeated after a crash.
    ///
    /// # Errors
    /// A disk error. The directory then counts as not sealed.
    pub fn seal(&self) -> io::Result<()> {
        self.disk.create_dir_all(&self.snap_dir())?;
        match self.database()? {
            Database::Etcd => self.replace_database()?,
            // A crash came between the two renames. Completing them needs no space.
            Database::Missing if self.has_new_marker()? => self.install_marker()?,
            database => {
                self.write(&self.snap_dir(), DATABASE, &marker(MIGRATED), database == Database::MigratedMarker)?
            }
        }
        missing_is_none(self.disk.remove(&self.dir.join(MIGRATING)))?;
        self.disk.sync_dir(&self.dir)
    }

    /// Writes the marker of a node that was not migrated, unless the file exists.
    ///
    /// # Errors
    /// A disk error.
    pub fn mark(&self) -> io::Result<()> {
        if self.database()? != Database::Missing {
            return Ok(());
        }
        self.disk.create_dir_all(&self.snap_dir())?;
        replace_file(&self.disk, &self.snap(DATABASE), &marker(""))
    }

    /// The marker is written first. So a full disk leaves the database in its place, and the node can start again.
    fn replace_database(&self) -> io::Result<()> {
        write_file(&self.disk, &self.snap(NEW_MARKER), &marker(MIGRATED))?;
        self.disk.rename(&self.snap(DATABASE), &self.snap(MIGRATED_DATABASE))?;
        self.install_marker()
    }

    /// Whether a complete marker waits to be installed; if so, it is now durable. A failed write leaves a partial one.
    fn has_new_marker(&self) -> io::Result<bool> {
        let path = self.snap(NEW_MARKER);
        if missing_is_none(read_file(&self.disk, &path))?.is_none_or(|content| content[..] != marker(MIGRATED)[..]) {
            return Ok(false);
        }
        self.disk.open(&path, OpenMode::Existing)?.sync()?;
        Ok(true)
    }

    fn install_marker(&self) -> io::Result<()> {
        self.disk.rename(&self.snap(NEW_MARKER), &self.snap(DATABASE))?;
        self.disk.sync_dir(&self.snap_dir())
    }

    /// Replaces a file even if it `is_unchanged`: an earlier process may have failed to sync its name. A full disk must
    /// not prevent a start, so then only the name is synced. The content was synced before it got that name.
    fn write(&self, dir: &Path, name: &str, content: &[u8], is_unchanged: bool) -> io::Result<()> {
        match replace_file(&self.disk, &dir.join(name), content) {
            Err(error) if is_unchanged && is_full(&error) => self.disk.sync_dir(dir),
            result => result,
        }
    }

    fn read(&self) -> EtcdResult<MemberData> {
        let open = |path: &Path| Ok::<Arc<dyn File>, io::Error>(Arc::new(self.disk.open(path, OpenMode::Read)?));
        let file = open(&self.snap(DATABASE))?;
        let db = BoltReader::open(file.clone(), file.len()?)?;
        let [term, index] = [schema::TERM, schema::CONSISTENT_INDEX].map(|key| schema::number(&db, schema::META, key));
        let files =
            self.wal_names()?.into_iter().map(|name| Ok(WalFile { file: open(&self.wal_dir.join(&name))?, name }));
        let wal = Wal::read(files.collect::<io::Result<_>>()?, WalPosition { term: term?, index: index? })?;
        MemberData::new(db, wal, &|name| {
            missing_is_none(read_file(&self.disk, &self.snap(name)))?
                .ok_or_else(|| corrupt(format_args!("member/snap/{name} is missing")))
        })
    }

    fn database(&self) -> io::Result<Database> {
        let Some(file) = missing_is_none(self.disk.open(&self.snap(DATABASE), OpenMode::Read))? else {
            return Ok(Database::Missing);
        };
        let mut start = [0; MARKER.len() + MIGRATED.len()];
        file.read_at(0, &mut start)?;
        Ok(match start.strip_prefix(MARKER.as_bytes()) {
            Some(rest) if rest == MIGRATED.as_bytes() => Database::MigratedMarker,
            Some(_) => Database::Marker,
            None => Database::Etcd,
        })
    }

    fn wal_names(&self) -> io::Result<Vec<String>> {
        let names = missing_is_none(self.disk.list(&self.wal_dir))?.unwrap_or_default();
        Ok(names.into_iter().filter(|name| sequence_of(name).is_some()).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(missing_is_none(self.disk.open(path, OpenMode::Read))?.is_some())
    }

    fn snap_dir(&self) -> PathBuf {
        self.dir.join("member/snap")
    }

    fn snap(&self, name: &str) -> PathBuf {
        self.snap_dir().join(name)
    }
}

fn marker(suffix: &str) -> Vec<u8> {
    let mut marker = [MARKER, suffix].concat().into_bytes();
    marker.resize(MARKER_BYTES, b'\n');
    marker
}

/// A node reports a data directory that is not a directory when it starts.
fn missing_is_none<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}
