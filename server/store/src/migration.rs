//! Migration in place: starts a node on the data directory of a stopped etcd member.
//!
//! ```text
//! each voter reads the end of its WAL ─► bootstrap, which needs all voters ─► the one with the greatest end converts
//!     its copy ─► the others get a snapshot ─► the first write: a majority seals member/ (service/cluster/cutover)
//! ```
//!
//! [`quorate_kv::etcd`] reads the files. This module runs on any platform; the daemon holds etcd's file locks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use openraft_rt::AsyncRuntime;
use quorate::inside::{BackupPieces, DynDisk, InitialData, Jobs, Runtime, discard_data_on, has_data_on};
use quorate::{InitialCluster, InitialState, NodeConfig, StartError, Storage};
use quorate_core::admission;
use quorate_core::bootstrap::{self, DEFAULT_TOKEN, DataCopy};
use quorate_core::disk::Disk;
use quorate_kv::etcd::{EtcdDirectory, EtcdError, EtcdMember, EtcdSetup, MemberData, OwnData, Scratch, WalPosition};
use rand::Rng;

use crate::service::EtcdSeal;
use crate::util::url::Url;

/// The operator's settings for a migration.
#[derive(Clone, Debug, Default)]
pub struct Migration {
    /// `--migrate-from-etcd`
    pub is_enabled: bool,
    /// etcd's `--wal-dir`.
    pub wal_dir: Option<PathBuf>,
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
        let is_enabled = self.is_enabled;
        let job_files = files.clone();
        let job_dir = dir.clone();
        let setup = jobs.run(move |disk| {
            job_files.prepare(is_enabled, own_data(disk, &job_dir)?, &|| discard_data_on(disk, &job_dir))
        });
        let setup = setup.await.unwrap_or_else(|stopped| Err(io::Error::other(stopped).into()));
        let data = match setup.map_err(|error| start_error(&dir, error))? {
            EtcdSetup::Migrate(data) => *data,
            EtcdSetup::Nothing => return Ok(None),
            EtcdSetup::Unrelated => {
                tracing::warn!("{} also has etcd's data (member/), which this node does not use", dir.display());
                return Ok(None);
            }
            EtcdSetup::Wiped => {
                tracing::warn!(
                    "this node was migrated from etcd, and has lost its data. etcd's files are outdated, so it waits \
                     to be added to its cluster. To bootstrap an empty cluster instead, remove member/"
                );
                await_admission(config);
                return Ok(None);
            }
        };
        configure(config, data, disk, &dir).map_err(|why| refusal(&dir, &why))?;
        Ok(Some(Arc::new(move || {
            let jobs = jobs.clone();
            let files = files.clone();
            Box::pin(async move { jobs.run(move |_| files.seal()).await.map_err(io::Error::other)? })
        })))
    }
}

fn own_data(disk: &DynDisk, dir: &Path) -> io::Result<OwnData> {
    if !has_data_on(disk, dir)? {
        return Ok(OwnData::None);
    }
    let is_record = |name: &String| [bootstrap::FILE_NAME, admission::FILE_NAME].contains(&name.as_str());
    Ok(if disk.list(dir)?.iter().any(is_record) { OwnData::Member } else { OwnData::Unjoined })
}

/// etcd's members replace the configured list, which etcd ignores after its first start.
fn configure(config: &mut NodeConfig, data: MemberData, disk: &DynDisk, dir: &Path) -> Result<(), String> {
    let own = data.own().ok_or("etcd has removed this member; move the directory away")?;
    if own.is_learner {
        tracing::info!("this member of etcd is a learner: it joins with an empty store once the voters have migrated");
        await_admission(config);
        return Ok(());
    }
    let list = InitialCluster { token: DEFAULT_TOKEN.to_owned(), members: voters(&data)? };
    if own.name != config.name {
        return Err(format!("it belongs to etcd's member {:?}; start this node with that --name", own.name));
    }
    let WalPosition { term, index } = data.position();
    let voters = list.members.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
    tracing::info!(term, index, voters, "migrating from etcd, once all voters run Quorate; member/ is not changed yet");
    if config.peer_addrs.iter().all(|addr| !list.members[&own.name].contains(addr)) {
        tracing::warn!(
            "etcd knows this member at {}, but this node advertises {}: its peers will use the latter",
            own.peer_urls.join(","),
            config.peer_addrs.join(",")
        );
    }
    let copy = DataCopy { id: data.fingerprint(), term, index };
    let mut secret = [0; 32];
    Runtime::thread_rng().fill_bytes(&mut secret);
    let scratch = Scratch::in_directory(disk.clone(), dir.to_owned(), Runtime::thread_rng().next_u64());
    config.initial_data = Some(InitialData::new(list, copy, move |cluster, membership| {
        let (state, summary, entries) = data.convert(cluster, membership, secret, &scratch)?;
        tracing::info!(
            revision = summary.revision,
            authentication = summary.is_auth_enabled,
            "read etcd's database, and applied {entries} later entries of its WAL"
        );
        Ok(Box::new(state.into_backup()) as BackupPieces)
    }));
    Ok(())
}

/// The peer addresses of the voters, by name.
fn voters(data: &MemberData) -> Result<BTreeMap<String, Vec<String>>, String> {
    let mut voters = BTreeMap::new();
    for EtcdMember { id, name, peer_urls, .. } in data.members().filter(|member| !member.is_learner) {
        if name.is_empty() {
            return Err(format!("etcd's member {id:x} has never started; start etcd again, and start or remove it"));
        }
        let address = |url: &String| match url.parse::<Url>() {
            Ok(url) => Ok(url.address.dialled().to_string()),
            Err(why) => Err(format!("etcd's member {name:?} has the peer URL {url:?}: {why}; update it in etcd")),
        };
        if voters.insert(name.clone(), peer_urls.iter().map(address).collect::<Result<_, _>>()?).is_some() {
            return Err(format!("two members of etcd are named {name:?}; restart one of them with another --name"));
        }
    }
    Ok(voters)
}

/// Without a list the node does not ask to join: as in etcd, its reserved id admits it and decides its role.
fn await_admission(config: &mut NodeConfig) {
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
