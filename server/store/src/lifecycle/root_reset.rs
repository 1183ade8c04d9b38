//! Makes `--reset-root-password` take effect once, so that a forgotten flag does not undo a later change of the
//! password.
//!
//! An empty file in the data directory records that the flag is spent. A start without the flag removes that file.

use std::io;
use std::path::PathBuf;

use quorate::inside::has_data;
use quorate::inside::tokio::RealDisk;
use quorate::{StartError, Storage};
use quorate_core::disk::{Disk, replace_file};

use super::settings::Settings;

const FILE_NAME: &str = "root-reset";

/// A start with the flag, of a node that has a data directory.
pub(super) struct RootReset {
    marker: PathBuf,
    /// Whether this start resets the password.
    pub(super) is_due: bool,
}

impl RootReset {
    /// Disables the reset in `settings` unless it is due. Call it before the node starts. `has_etcd_data` tells that
    /// the directory is not new, even if it has no data of Quorate yet.
    pub(super) fn decide(settings: &mut Settings, has_etcd_data: bool) -> Result<Option<Self>, StartError> {
        let Storage::Dir(dir) = &settings.node.storage else { return Ok(None) };
        let marker = dir.join(FILE_NAME);
        let Some(root) = settings.root_password.as_mut().filter(|root| root.resets) else {
            if marker.exists() {
                let removed = RealDisk.remove(&marker).and_then(|()| RealDisk.sync_dir(dir));
                removed.map_err(|error| StartError::Io { path: marker, error })?;
            }
            return Ok(None);
        };
        // A node that has lost its volume has lost the marker, too. An unreadable directory fails the start anyway.
        let is_new = !has_etcd_data && !has_data(dir).unwrap_or(true);
        if is_new || marker.exists() {
            root.resets = false;
            tracing::warn!(
                "--reset-root-password has no effect: it works once, and not at a node's first start. Remove it; to \
                 reset the password, start the node once without the flag, and then with it"
            );
        }
        Ok(Some(Self { marker, is_due: root.resets }))
    }

    /// Records that the flag is spent, if the node was started with it.
    pub(super) async fn finish(reset: Option<Self>) {
        let Some(Self { marker, .. }) = reset else { return };
        let path = marker.clone();
        let written = tokio::task::spawn_blocking(move || replace_file(&RealDisk, &path, &[])).await;
        if let Err(error) = written.map_err(io::Error::other).flatten() {
            let marker = marker.display();
            tracing::error!("cannot write {marker}: {error}; remove --reset-root-password, or it applies again");
        }
    }
}
