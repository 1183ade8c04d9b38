//! Migration in place: starts a node on the data directory of a stopped etcd member.
//!
//! ```text
//! each voter converts its copy ─► the voters compare their states, and bootstrap ─► the one whose WAL has the greatest
//!     end installs its copy ─► the others get a snapshot ─► the first write: a majority seals member/
//! ```
//!
//! [`quorate_kv::etcd`] reads the files, and `service/cluster/cutover.rs` seals them. This module runs on any platform;
//! the daemon holds etcd's file locks.

mod copy;
pub(crate) mod peer_addresses;
pub(crate) mod voters;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use quorate::inside::tokio::RealDisk;
use quorate::inside::{DynDisk, InitialData, Jobs, discard_data_on, has_data_on};
use quorate::{InitialCluster, InitialState, NodeConfig, StartError, Storage};
use quorate_core::admission;
use quorate_core::bootstrap::{self, DEFAULT_TOKEN, DataCopy};
use quorate_core::disk::Disk;
use quorate_kv::etcd::{
    EtcdDirectory, EtcdError, EtcdResult, EtcdSetup, MemberData, MigrationMode, OwnData, WalPosition,
};

use self::copy::EtcdCopy;
use self::voters::Voters;
use crate::service::EtcdSeal;

/// The operator's settings for a migration.
#[derive(Clone, Debug, Default)]
pub struct Migration {
    /// `--migrate-from-etcd`
    pub is_enabled: bool,
    /// etcd's `--wal-dir`.
    pub wal_dir: Option<PathBuf>,
}

/// What a start has found in the data directory.
struct Found {
    setup: EtcdSetup,
    /// See [`peer_addresses`].
    peer_addrs: Option<Vec<String>>,
}

impl Migration {
    /// Examines etcd's files in the node's data directory, and adapts its configuration. Returns how to seal those
    /// files, if that is still to be done.
    ///
    /// # Errors
    /// The files cannot be migrated, or not without the operator's consent. They are unchanged.
    pub async fn prepare(&self, disk: &DynDisk, config: &mut NodeConfig) -> Result<Option<EtcdSeal>, StartError> {
        let Storage::Dir(dir) = config.storage.clone() else { return Ok(None) };
        let files = EtcdDirectory::new(disk.clone(), &dir, self.wal_dir.as_deref());
        let jobs = Jobs::start(disk, "migration");
        let mode = MigrationMode { may_migrate: self.is_enabled, is_forced: config.force_new_cluster };
        let found = {
            let files = files.clone();
            let dir = dir.clone();
            let name = config.name.clone();
            jobs.run(move |disk| examine(disk, &dir, &files, mode, &name)).await
        };
        let found = found.unwrap_or_else(|stopped| Err(io::Error::other(stopped).into()));
        let Found { setup, peer_addrs } = found.map_err(|error| start_error(&dir, error))?;
        if let Some(peer_addrs) = peer_addrs {
            advertise(config, peer_addrs, &dir);
        }
        let data = match setup {
            EtcdSetup::Migrate(data) => *data,
            EtcdSetup::Nothing => return Ok(None),
            EtcdSetup::Unrelated => {
                tracing::warn!("{} also has etcd's data (member/), which this node does not use", dir.display());
                return Ok(None);
            }
            EtcdSetup::Wiped => {
                tracing::warn!(
                    "this node was migrated from etcd, and has lost its data. etcd's files are outdated, so it waits \
                     to be added to its cluster. To bootstrap an empty cluster instead, empty the data directory"
                );
                await_admission(config);
                return Ok(None);
            }
        };
        configure(config, data, disk, &dir).map_err(|error| start_error(&dir, error))?;
        Ok(Some(Arc::new(move || {
            let jobs = jobs.clone();
            let files = files.clone();
            Box::pin(async move { jobs.run(move |_| files.seal()).await.map_err(io::Error::other)? })
        })))
    }

    /// Whether etcd or etcdutl has written this directory, so that its members and addresses are those of the data.
    pub fn is_etcd_directory(dir: &Path) -> bool {
        let has_database = EtcdDirectory::new(RealDisk, dir, None).has_database().unwrap_or(false);
        has_database || dir.join(peer_addresses::FILE_NAME).exists()
    }
}

fn examine(
    disk: &DynDisk,
    dir: &Path,
    files: &EtcdDirectory<DynDisk>,
    mode: MigrationMode,
    name: &str,
) -> EtcdResult<Found> {
    let begin = |data: &MemberData| {
        let voters = Voters::of(data, name)?;
        discard_data_on(disk, dir)?;
        Ok(peer_addresses::write(disk, dir, &voters.own_addrs)?)
    };
    let setup = files.prepare(mode, own_data(disk, dir)?, &begin)?;
    Ok(Found { setup, peer_addrs: peer_addresses::read(disk, dir)? })
}

fn own_data(disk: &DynDisk, dir: &Path) -> io::Result<OwnData> {
    if !has_data_on(disk, dir)? {
        return Ok(OwnData::None);
    }
    let is_record = |name: &String| [bootstrap::FILE_NAME, admission::FILE_NAME].contains(&name.as_str());
    Ok(if disk.list(dir)?.iter().any(is_record) { OwnData::Member } else { OwnData::Unjoined })
}

fn advertise(config: &mut NodeConfig, peer_addrs: Vec<String>, dir: &Path) {
    if config.peer_addrs != peer_addrs {
        tracing::warn!(
            "as in etcd, this member keeps the peer address {}, although its flags say {}. To move it, use `etcdctl \
             member update`; to let the flags apply, remove {}",
            peer_addrs.join(","),
            config.peer_addrs.join(","),
            dir.join(peer_addresses::FILE_NAME).display()
        );
    }
    config.peer_addrs = peer_addrs;
}

/// etcd's members replace the configured list, which etcd ignores after its first start.
fn configure(config: &mut NodeConfig, data: MemberData, disk: &DynDisk, dir: &Path) -> EtcdResult<()> {
    let Voters { list, listed_name, .. } = Voters::of(&data, &config.name)?;
    let Some(listed_name) = listed_name else {
        tracing::info!("this member of etcd is a learner: it joins with an empty store once the voters have migrated");
        await_admission(config);
        return Ok(());
    };
    let WalPosition { term, index } = data.position();
    let voters = list.members.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
    tracing::info!(term, index, voters, "migrating from etcd, once all voters run Quorate; member/ is not changed yet");
    for warning in data.warnings() {
        tracing::warn!("{warning}");
    }
    let copy = DataCopy { id: data.fingerprint(), term, index };
    config.initial_data = Some(InitialData::new(list, &listed_name, copy, EtcdCopy::new(data, disk, dir)));
    Ok(())
}

/// Without a list the node does not ask to join: as in etcd, its reserved id admits it and decides its role.
pub(crate) fn await_admission(config: &mut NodeConfig) {
    config.initial_state = InitialState::Existing;
    config.begins_alone = false;
    config.initial_cluster = InitialCluster { token: DEFAULT_TOKEN.to_owned(), members: BTreeMap::new() };
}

fn start_error(dir: &Path, error: EtcdError) -> StartError {
    match error {
        EtcdError::Io(error) | EtcdError::Scratch(error) => StartError::Io { path: dir.to_owned(), error },
        EtcdError::Unsupported(why) => refusal(dir, &why),
        EtcdError::Corrupt(why) => StartError::InitialData(format!(
            "{}: {why}. Nothing was changed. Start etcd again, and replace this member if etcd rejects it, too",
            dir.display()
        )),
    }
}

fn refusal(dir: &Path, why: &dyn fmt::Display) -> StartError {
    StartError::Config(format!("{}: {why}. etcd's files are unchanged", dir.display()))
}
