//! `quorate repair`: writes what is readable in the data directory of a stopped node to a backup.

use std::fs::{File, TryLockError};
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};

use clap::Args;
use quorate::StoreError;
use quorate::exit_code::DAMAGED;
use quorate::inside::store::salvage::{
    BackupWriter, LostEntry, ReplayRules, Replayed, SalvagedState, SalvagedWal, replay,
};
use quorate::inside::tokio::RealDisk;
use quorate::inside::{DynDisk, has_data};
use quorate_kv::auth::{AuthCommand, AuthStatus, has_root, shows_auth_enabled};
use quorate_kv::salvage::{self, GivenUp, Loss};
use quorate_kv::{Contents, Kv};
use quorate_store::inside::util::units;

use super::atomic_file::AtomicFile;
use super::backup_file::blocking;
use super::repair_report::RepairReport;
use crate::cli::common::{AdminError, CmdResult, Console, OutputFlag, ProgressLine, bail, code};

const RULES: ReplayRules<'static> =
    ReplayRules { machine: &Kv, depends_on: salvage::depends_on, describe: salvage::describe };

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate repair /var/lib/quorate salvaged.backup
  quorate repair /var/lib/quorate salvaged.backup -o json

Exit codes:
  0   the backup is written, and nothing is lost
  3   no backup is written: nothing is readable, a newer version wrote the data, or the user root is lost
  29  the backup is written, and lacks what the output lists")]
pub(crate) struct Repair {
    /// The data directory, which is only read
    dir: PathBuf,
    /// The backup to create, for `quorate restore`
    file: PathBuf,
    /// Disable authentication in the backup, for when the user root is lost
    #[arg(long)]
    disable_auth: bool,
    #[command(flatten)]
    output: OutputFlag,
}

/// A consistent store, and what it lacks.
struct Salvaged {
    state: SalvagedState,
    replayed: Replayed,
    given_up: GivenUp,
}

impl Repair {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let _locks = lock_stopped(&self.dir)?;
        self.check_output_is_outside()?;
        let backup = AtomicFile::create(&self.file).map_err(at(&self.file))?;
        let out = backup.file.try_clone().map_err(at(&self.file))?;
        let command = self.clone();
        let work = blocking(move || command.write_backup(out));
        let progress = || match backup.file.metadata().map_or(0, |file| file.len()) {
            0 => "reading the WAL and checking every value".to_owned(),
            bytes => format!("wrote {}", units::bytes(bytes)),
        };
        let report = ProgressLine::during(work, progress).await?;
        backup.commit().map_err(at(&self.file))?;
        console.write(report.render(&self.file, self.output.format))?;
        Ok(if report.is_complete() { code::OK } else { code::INCOMPLETE })
    }

    fn check_output_is_outside(&self) -> CmdResult<()> {
        if self.file == Path::new("-") {
            bail!(code::USAGE, "name a file for the backup: the standard output lists what is lost");
        }
        let parent = self.file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let parent = parent.canonicalize().map_err(at(parent))?;
        // `store` may be a link to another volume.
        let mut inputs = [self.dir.clone(), self.dir.join("store")].into_iter().flat_map(|dir| dir.canonicalize());
        if inputs.any(|dir| parent.starts_with(dir)) {
            let file = self.file.display();
            bail!(code::USAGE, "{file} is inside the data directory, which must not change; choose another place");
        }
        Ok(())
    }

    fn write_backup(&self, out: File) -> CmdResult<RepairReport> {
        let disk = DynDisk::new(RealDisk);
        let wal = SalvagedWal::scan(&disk, &self.dir).map_err(unusable)?;
        let Salvaged { mut state, replayed, given_up } = best_state(&disk, &self.dir, &wal).map_err(unusable)?;
        if self.disable_auth {
            salvage::disable_auth(&mut state);
        } else if salvage::is_locked_out(&state) {
            bail!(
                DAMAGED,
                "the user root is lost and authentication may be enabled, so nobody could administer the restored \
                 cluster. Repeat with --disable-auth, and start the restored nodes with --root-password-file"
            );
        }
        let written = write_rows(&state, &given_up, out);
        state.check().map_err(unusable)?;
        Ok(RepairReport {
            contents: written.map_err(at(&self.file))?,
            is_auth_enabled: AuthStatus::read(&state).is_required,
            is_wal_torn: wal.is_torn(),
            replayed,
            given_up,
        })
    }
}

/// Takes shared locks on what a node locks, so that none starts meanwhile. Unlike a node, it creates no file.
fn lock_stopped(dir: &Path) -> CmdResult<Vec<File>> {
    let name = dir.display();
    let mut files = vec![File::open(dir).map_err(at(dir))?];
    let moved = quorate_store::inside::node_files_in(dir);
    if moved != dir {
        bail!("the member of {name} was removed, and its data is in {}; name that directory", moved.display());
    }
    if !has_data(dir).map_err(at(dir))? && !dir.join("store").exists() {
        bail!("{name} contains no node data; name the directory of --data-dir");
    }
    files.extend(File::open(dir.join("lock")));
    if files.iter().any(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))) {
        bail!("{name} is in use by a running node; stop it first, or use `quorate backup`");
    }
    Ok(files)
}

/// The store with the entries after it. If that lacks something, a WAL that reaches back to the start replaces it.
fn best_state(disk: &DynDisk, dir: &Path, wal: &SalvagedWal) -> Result<Salvaged, StoreError> {
    match SalvagedState::open(disk, dir) {
        Ok(state) => {
            // A store whose position is lost may have any of the entries.
            let has_alternative = wal.is_complete_to(state.applied().or(wal.last()));
            let salvaged = complete(state, wal)?;
            if !has_alternative || (salvaged.given_up.losses.is_empty() && salvaged.replayed.lost.is_empty()) {
                return Ok(salvaged);
            }
        }
        Err(StoreError::Damaged { .. }) if wal.is_complete_to(None) => {}
        Err(error) => return Err(error),
    }
    complete(SalvagedState::default(), wal)
}

fn complete(mut state: SalvagedState, wal: &SalvagedWal) -> Result<Salvaged, StoreError> {
    let replayed = replay(&mut state, wal, RULES)?;
    let gaps = state.gaps();
    let mut given_up = salvage::give_up(&mut state, &gaps, !replayed.lost.is_empty());
    given_up.losses.extend(state.is_time_lost().then_some(Loss::Metadata("the cluster time; leases may expire late")));
    if !AuthStatus::read(&state).is_required && may_enable_auth(&state, &replayed.lost, wal)? {
        salvage::enable_auth(&mut state);
        given_up.losses.push(Loss::Metadata("whether the lost entries have enabled authentication; that is assumed"));
    }
    state.check()?;
    Ok(Salvaged { state, replayed, given_up })
}

/// Whether the entries that a state lacks may have enabled authentication. That needs the user root.
fn may_enable_auth(state: &SalvagedState, lost: &[LostEntry], wal: &SalvagedWal) -> Result<bool, StoreError> {
    let mut may_have_root = has_root(state);
    let mut has_unreadable = false;
    for entry in lost {
        let LostEntry::NotApplied { index, .. } = entry else {
            has_unreadable = true;
            continue;
        };
        let Some(command) = wal.command(*index)? else { continue };
        if shows_auth_enabled(&command) {
            return Ok(true);
        }
        may_have_root |= AuthCommand::from_command(&command).is_ok();
    }
    Ok(has_unreadable && may_have_root)
}

fn write_rows(state: &SalvagedState, given_up: &GivenUp, out: File) -> io::Result<Contents> {
    let mut writer = BackupWriter::start(BufWriter::new(out), state, &Kv, given_up.time_min)?;
    let mut contents = Contents::default();
    let mut written = Ok(());
    salvage::each_row(state, given_up, &mut |row, value| {
        let changed = || io::Error::other("two reads of a value differ: copy the data directory to another disk");
        written = value.read().ok_or_else(changed).and_then(|value| {
            contents.add(row, &value);
            writer.push(row, &value)
        });
        written.is_ok()
    });
    written?;
    writer.finish()?;
    Ok(contents)
}

fn at(path: &Path) -> impl Fn(io::Error) -> AdminError {
    move |error| AdminError::new(format!("{}: {error}", path.display()))
}

/// The texts of [`StoreError`] give advice for a node.
fn unusable(error: StoreError) -> AdminError {
    let line = match error {
        StoreError::Io { file, source } => return AdminError::new(format!("{}: {source}", file.display())),
        StoreError::Damaged { .. } => format!(
            "{error}, and the WAL does not reach back to the first write, so nothing can be salvaged; use another \
             member's data directory, or restore a backup"
        ),
        StoreError::OldProgram { what, needed, has } => {
            format!("the data needs {what} {needed}, but this binary has {has}; use a newer binary")
        }
        StoreError::Refused(why) => why,
        error => error.to_string(),
    };
    AdminError::new(line).with_code(DAMAGED)
}
