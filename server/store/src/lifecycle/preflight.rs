//! The part of `quorate migrate --check` that reads this host's files. It changes none of them.

use std::path::Path;

use quorate::inside::tokio::RealDisk;
use quorate::inside::{check_peer_security, has_data};
use quorate::{StartError, Storage};
use quorate_core::disk::Disk;
use quorate_kv::etcd::{EtcdDirectory, Survey};

use super::etcd_files::check_sealable;
use super::frontend::Frontend;
use super::settings::Settings;
use crate::migration::voters::Voters;

/// Whether a node with some settings could migrate.
pub struct LocalChecks {
    /// The error with which a start would reject the certificates.
    pub certificates: Result<(), StartError>,
    /// The error says why the directory cannot be migrated.
    pub directory: Result<DirectoryReport, String>,
}

/// A directory that can be migrated.
pub struct DirectoryReport {
    /// Its contents.
    pub survey: Survey,
    /// `None` if the file system does not report it.
    pub free_bytes: Option<u64>,
}

impl LocalChecks {
    /// Reads etcd's whole database, so it blocks.
    pub fn of(mut settings: Settings) -> Self {
        let directory = match settings.node.storage.clone() {
            Storage::Dir(dir) => {
                check_directory(&mut settings, &dir).map_err(|why| format!("{}: {why}", dir.display()))
            }
            Storage::Memory => Err("the node has no data directory".to_owned()),
        };
        // Loading it would generate it.
        #[cfg(feature = "api")]
        settings.tls.take_if(|tls| tls.is_self_signed);
        let certificates = Frontend::new(&settings, None).and_then(|_| check_peer_security(&settings.node));
        Self { certificates, directory }
    }
}

/// Also takes the members from the data, as a start does.
fn check_directory(settings: &mut Settings, dir: &Path) -> Result<DirectoryReport, String> {
    let files = EtcdDirectory::new(RealDisk, dir, settings.migration.wal_dir.as_deref());
    let has_own_data = has_data(dir).unwrap_or(false);
    let has_database = files.has_database().map_err(|error| error.to_string())?;
    let obstacle = match (has_database, has_own_data) {
        (false, true) => Some("it already belongs to Quorate"),
        (false, false) if dir.ends_with("member") => Some("it is a part of the data directory; name the one above it"),
        (false, false) => Some("it has no data of etcd; set --data-dir"),
        // After a rollback, a migration discards Quorate's files itself.
        (true, true) if !files.is_migrating().unwrap_or(false) => {
            Some("it also has earlier data of Quorate; move everything but member/ away")
        }
        (true, _) => None,
    };
    if let Some(why) = obstacle {
        return Err(why.to_owned());
    }
    check_sealable(dir).map_err(|error| format!("this user cannot write to member/snap: {error}"))?;
    let survey = files.survey().map_err(|error| error.to_string())?;
    let Voters { mut list, listed_name, own_addrs } =
        Voters::of(&survey.data, &settings.node.name).map_err(|error| error.to_string())?;
    list.members.retain(|name, _| Some(name) != listed_name.as_ref());
    settings.node.initial_cluster = list;
    settings.node.peer_addrs = own_addrs;
    Ok(DirectoryReport { survey, free_bytes: RealDisk.free_bytes(dir) })
}
