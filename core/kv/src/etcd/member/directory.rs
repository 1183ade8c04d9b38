//! etcd's files in a data directory, from before a migration until after its cutover.
//!
//! ```text
//!            member/snap/db   `migrating`       Quorate's files
//! etcd       etcd's           none              none
//! migrating  etcd's           the WAL's end     derived from member/. If etcd runs again, they are discarded
//! sealed     a marker         none              the only current data. etcd's database is member/snap/db.migrated
//! ```
//!
//! A sealed WAL has the empty file `migrated` beside it. With `--wal-dir` it can outlast the data directory, and must
//! not be replayed over a restored database.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::disk::{Disk, File, OpenMode, is_full, read_file, replace_file, write_file};
use quorate_core::probe;

use super::MemberData;
use super::marker::{Marker, TEXT_BYTES_MAX};
use super::wal::{Wal, WalFile, WalPosition, sequence_of};
use crate::etcd::bolt::BoltReader;
use crate::etcd::error::{EtcdError, EtcdResult, corrupt};
use crate::etcd::schema;

const MIGRATING: &str = "migrating";
/// The second line of that file, if the migration forces a new cluster.
const FORCED: &str = "forced\n";
/// See [`stamp`](super::stamp).
const STAMP: &str = "member-stamp";
const DATABASE: &str = "db";
/// The marker, until it takes the place of the database.
const NEW_MARKER: &str = "db.new";
const MIGRATED_DATABASE: &str = "db.migrated";
const MIGRATED_WAL: &str = "migrated";

/// Whether this module keeps a file of this name in the data directory.
pub fn is_migration_file(name: &str) -> bool {
    [MIGRATING, STAMP].contains(&name)
}

/// etcd's files in a data directory. The caller must hold [their locks](Self::locked_files).
#[derive(Clone, Debug)]
pub struct EtcdDirectory<D> {
    pub(super) disk: D,
    pub(super) dir: PathBuf,
    wal_dir: PathBuf,
}

/// What the operator has asked for.
#[derive(Clone, Copy, Debug, Default)]
pub struct MigrationMode {
    /// The consent to a migration, which a directory from `etcdutl snapshot restore` does not need.
    pub may_migrate: bool,
    /// `--force-new-cluster`
    pub is_forced: bool,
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

/// The file `member/snap/db`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Database {
    Missing,
    Marker(Marker),
    Etcd,
}

/// The content of the file `migrating`.
pub(super) struct StartedMigration(Vec<u8>);

impl StartedMigration {
    fn new(data: &MemberData, is_forced: bool) -> Self {
        let WalPosition { term, index } = data.position();
        let forced = if is_forced { FORCED } else { "" };
        Self(format!("etcd's WAL: {:016x}, term {term}, index {index}\n{forced}", data.fingerprint()).into_bytes())
    }

    /// Whether the migration was started on these files, and etcd has not run on them since.
    pub(super) fn is_of(&self, data: &MemberData) -> bool {
        self.0 == Self::new(data, self.is_forced()).0
    }

    fn is_forced(&self) -> bool {
        self.0.ends_with(FORCED.as_bytes())
    }
}

impl<D: Disk> EtcdDirectory<D> {
    /// `wal_dir` is the value of etcd's `--wal-dir`.
    pub fn new(disk: D, dir: &Path, wal_dir: Option<&Path>) -> Self {
        let wal_dir = wal_dir.map_or_else(|| dir.join("member/wal"), Path::to_owned);
        Self { disk, dir: dir.to_owned(), wal_dir }
    }

    /// Whether `member/snap/db` exists, and is no marker.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn has_database(&self) -> io::Result<bool> {
        Ok(self.database()? == Database::Etcd)
    }

    /// Whether a migration has started, and has not sealed the files yet.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn is_migrating(&self) -> io::Result<bool> {
        Ok(self.started_migration()?.is_some())
    }

    /// An operator removes this file to continue with the node's data, whatever is in `member/`.
    pub fn stamp_path(&self) -> PathBuf {
        self.dir.join(STAMP)
    }

    /// The files that a running etcd has locked: its database, and its WAL files. `None` without etcd's database.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn locked_files(&self) -> io::Result<Option<(PathBuf, Vec<PathBuf>)>> {
        if !self.has_database()? {
            return Ok(None);
        }
        let wal = self.wal_names(&self.wal_dir)?.iter().map(|name| self.wal_dir.join(name)).collect();
        Ok(Some((self.snap(DATABASE), wal)))
    }

    /// Decides what to do, and records the start of a migration. Before a new one is recorded, `begin` must remove the
    /// node's own data.
    ///
    /// # Errors
    /// See [`EtcdError`]. etcd's files are unchanged.
    pub fn prepare(
        &self,
        mode: MigrationMode,
        own: OwnData,
        begin: &dyn Fn(&MemberData) -> EtcdResult<()>,
    ) -> EtcdResult<EtcdSetup> {
        let database = self.database()?;
        let started = self.started_migration()?;
        if database != Database::Etcd {
            return self.prepare_without_database(database, started.is_some(), own);
        }
        if self.has_migrated_database()? {
            return refuse(
                "member/snap has both db and db.migrated, the database from before a migration. If etcd has created \
                 db since, and failed to start, remove db. If etcd runs on db, remove db.migrated. If db is a \
                 snapshot, restore it with etcdutl",
            );
        }
        let data = self.read();
        let may_migrate = mode.may_migrate || data.as_ref().is_ok_and(MemberData::is_restored);
        match (own != OwnData::None && started.is_none(), may_migrate) {
            (true, false) => return Ok(EtcdSetup::Unrelated),
            (true, true) => {
                return refuse(
                    "it has both Quorate's data and etcd's (member/). To continue with Quorate's, move member/ away. \
                     To continue with etcd's, move everything else away",
                );
            }
            // The consent would not help.
            (false, false) if matches!(data, Err(EtcdError::Unsupported(_))) => {}
            (false, false) if started.is_none() => {
                return refuse(
                    "it has etcd's data (member/). To convert it in place, stop etcd on all members, and start \
                     Quorate with etcd's flags and --migrate-from-etcd",
                );
            }
            (false, _) => {}
        }
        let mut data = data?;
        let was_started = started.is_some();
        let started = started.filter(|started| started.is_of(&data));
        probe!("migration: etcd has run since an earlier migration", was_started && started.is_none());
        if started.is_none() && !may_migrate {
            return refuse("etcd has run on it since its migration. To convert it again, add --migrate-from-etcd");
        }
        // Once the node is a member, forcing a new cluster concerns its own data.
        let continued = started.filter(|started| own == OwnData::Member || started.is_forced() == mode.is_forced);
        let is_forced = continued.as_ref().map_or(mode.is_forced, StartedMigration::is_forced);
        if is_forced {
            data.force();
        }
        if continued.is_none() {
            // Any earlier migration had no cutover, so its data has no write: it formed no cluster, or etcd has had a
            // quorum since.
            begin(&data)?;
        }
        probe!("migration: a restarted node continues its migration", continued.is_some());
        self.write(&self.dir, MIGRATING, &StartedMigration::new(&data, is_forced).0, continued.is_some())?;
        Ok(EtcdSetup::Migrate(Box::new(data)))
    }

    fn prepare_without_database(&self, database: Database, was_started: bool, own: OwnData) -> EtcdResult<EtcdSetup> {
        let has_seal = matches!(database, Database::Marker(Marker { is_migrated: true, .. }));
        let is_sealed = has_seal || self.has_migrated_database()?;
        if own == OwnData::None && (is_sealed || database != Database::Missing) {
            return refuse(
                "member/ comes from a Quorate node, but that node's data is missing: it is in the directory above \
                 member/. Copy the whole data directory, or restore a snapshot. To start without data, remove member/",
            );
        }
        if was_started || (is_sealed && database == Database::Missing) {
            probe!("migration: a restarted node completes an interrupted seal");
            self.seal()?;
        } else if is_sealed {
            // An earlier release has neither done this, nor written a stamp. Later, the WAL may be that of a new etcd.
            if !self.exists(&self.stamp_path())? {
                self.seal_wals();
            }
        } else if own == OwnData::None && self.has_current_wal(&self.wal_dir)? {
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
            Database::Missing => self.write_marker(Marker::SEAL)?,
            Database::Marker(old) => {
                let marker = Marker { is_migrated: true, ..old };
                self.write(&self.snap_dir(), DATABASE, &marker.encode(), old.is_migrated)?;
            }
        }
        self.seal_wals();
        missing_is_none(self.disk.remove(&self.dir.join(MIGRATING)))?;
        self.disk.sync_dir(&self.dir)
    }

    /// The cutover does not depend on this, so an error is ignored.
    fn seal_wals(&self) {
        for dir in [&self.wal_dir, &self.default_wal_dir()] {
            if self.has_current_wal(dir).unwrap_or(false) {
                let created = self.disk.open(&dir.join(MIGRATED_WAL), OpenMode::Create);
                drop(created.and_then(|_| self.disk.sync_dir(dir)));
            }
        }
    }

    pub(super) fn write_marker(&self, marker: Marker) -> io::Result<()> {
        self.disk.create_dir_all(&self.snap_dir())?;
        replace_file(&self.disk, &self.snap(DATABASE), &marker.encode())
    }

    /// The marker is written first. So a full disk leaves the database in its place, and the node can start again.
    fn replace_database(&self) -> io::Result<()> {
        write_file(&self.disk, &self.snap(NEW_MARKER), &Marker::SEAL.encode())?;
        self.disk.rename(&self.snap(DATABASE), &self.snap(MIGRATED_DATABASE))?;
        self.install_marker()
    }

    /// Whether a complete marker waits to be installed; if so, it is now durable. A failed write leaves a partial one.
    fn has_new_marker(&self) -> io::Result<bool> {
        let path = self.snap(NEW_MARKER);
        if missing_is_none(read_file(&self.disk, &path))? != Some(Marker::SEAL.encode()) {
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

    /// Reads the database, and the WAL that belongs to it.
    pub(super) fn read(&self) -> EtcdResult<MemberData> {
        let db = self.open_database()?;
        let default_dir = self.default_wal_dir();
        // Without its own `--wal-dir`, etcdutl writes the WAL there. Any other WAL is from before the restore.
        if self.wal_dir != default_dir
            && let Ok(mut data) = self.read_with(db.clone(), &default_dir)
            && data.is_restored()
        {
            let wal_dir = self.wal_dir.display();
            data.warnings
                .push(format!("the database was restored with member/wal, so the WAL in {wal_dir} is ignored"));
            return Ok(data);
        }
        self.read_with(db, &self.wal_dir).or_else(|error| self.read_received().ok_or(error))
    }

    /// If etcd stops while it installs a snapshot from its leader, its recovery takes the received database.
    fn read_received(&self) -> Option<MemberData> {
        let names = self.disk.list(&self.snap_dir()).ok()?;
        let name = names.iter().rfind(|name| name.ends_with(".snap.db"))?;
        let data = self.read_with(self.open_bolt(name).ok()?, &self.wal_dir).ok()?;
        (*name == format!("{:016x}.snap.db", data.wal.snapshot.index)).then_some(data)
    }

    fn read_with(&self, db: BoltReader, wal_dir: &Path) -> EtcdResult<MemberData> {
        let names = self.wal_names(wal_dir)?;
        if names.is_empty() {
            return refuse(&format!(
                "member/snap/db has no WAL in {}. Give Quorate the same --wal-dir as etcd. If the file is a snapshot, \
                 restore it with etcdutl",
                wal_dir.display()
            ));
        }
        if !self.has_current_wal(wal_dir)? {
            return refuse(&format!(
                "the WAL in {} is from before an earlier migration, and would revert later writes. Move it away, and \
                 restore the snapshot again with the same --wal-dir",
                wal_dir.display()
            ));
        }
        let [term, index] = [schema::TERM, schema::CONSISTENT_INDEX].map(|key| schema::number(&db, schema::META, key));
        let files = names.into_iter().map(|name| Ok(WalFile { file: self.open(&wal_dir.join(&name))?, name }));
        let wal = Wal::read(files.collect::<io::Result<_>>()?, WalPosition { term: term?, index: index? })?;
        MemberData::new(db, wal, &|name| {
            missing_is_none(read_file(&self.disk, &self.snap(name)))?
                .ok_or_else(|| corrupt(format_args!("member/snap/{name} is missing")))
        })
    }

    pub(super) fn open_database(&self) -> EtcdResult<BoltReader> {
        self.open_bolt(DATABASE)
    }

    fn open_bolt(&self, name: &str) -> EtcdResult<BoltReader> {
        let file = self.open(&self.snap(name))?;
        BoltReader::open(file.clone(), file.len()?)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(self.disk.open(path, OpenMode::Read)?))
    }

    pub(super) fn database(&self) -> io::Result<Database> {
        let Some(file) = missing_is_none(self.open(&self.snap(DATABASE)))? else { return Ok(Database::Missing) };
        let mut start = [0; TEXT_BYTES_MAX];
        file.read_at(0, &mut start)?;
        Ok(Marker::decode(&start).map_or(Database::Etcd, Database::Marker))
    }

    pub(super) fn started_migration(&self) -> io::Result<Option<StartedMigration>> {
        Ok(missing_is_none(read_file(&self.disk, &self.dir.join(MIGRATING)))?.map(StartedMigration))
    }

    pub(super) fn has_migrated_database(&self) -> io::Result<bool> {
        self.exists(&self.snap(MIGRATED_DATABASE))
    }

    /// Whether a directory has a WAL that is not sealed.
    fn has_current_wal(&self, dir: &Path) -> io::Result<bool> {
        Ok(!self.wal_names(dir)?.is_empty() && !self.exists(&dir.join(MIGRATED_WAL))?)
    }

    fn wal_names(&self, dir: &Path) -> io::Result<Vec<String>> {
        let names = missing_is_none(self.disk.list(dir))?.unwrap_or_default();
        Ok(names.into_iter().filter(|name| sequence_of(name).is_some()).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(missing_is_none(self.open(path))?.is_some())
    }

    fn default_wal_dir(&self) -> PathBuf {
        self.dir.join("member/wal")
    }

    fn snap_dir(&self) -> PathBuf {
        self.dir.join("member/snap")
    }

    fn snap(&self, name: &str) -> PathBuf {
        self.snap_dir().join(name)
    }
}

fn refuse<T>(why: &str) -> EtcdResult<T> {
    Err(EtcdError::Unsupported(why.to_owned()))
}

/// A node reports a data directory that is not a directory when it starts.
pub(super) fn missing_is_none<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}
