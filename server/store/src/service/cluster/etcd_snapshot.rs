//! Backups in etcd's format.

use std::io;
use std::sync::Arc;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Bytes, Reason, View};
use quorate_kv::etcd::{EtcdError, Scratch, SnapshotWriter};
use tokio::sync::OwnedSemaphorePermit;

use super::backup::BackupRecorder;
use crate::service::{Error, Result, Service};
use crate::tuning::CODEC;

/// How many snapshots a node writes at a time. Each pins a view, and sorts with up to 48 MiB.
pub(crate) const ETCD_SNAPSHOTS_MAX: usize = 4;

/// The pieces of a snapshot. Each is read from disk when it is requested.
pub(crate) struct SnapshotPieces {
    view: View,
    writer: SnapshotWriter,
    ready: Bytes,
    /// The bytes that were not returned yet.
    remaining_bytes: u64,
    _permit: OwnedSemaphorePermit,
}

pub(crate) struct SnapshotPiece {
    pub(crate) bytes: Bytes,
    /// The bytes after this piece. etcd does not count the final hash, but some clients stop reading at 0.
    pub(crate) remaining_bytes: u64,
}

impl Service {
    /// The snapshot of a view. This scans all keys first.
    pub(crate) async fn etcd_snapshot(&self, view: View) -> Result<(SnapshotPieces, BackupRecorder)> {
        self.permissions(&view)?.root()?;
        let permit = self.etcd_snapshots.clone().try_acquire_owned();
        let mut permit = permit.map_err(|_| Error::NotApplied(Reason::Overloaded))?;
        let recorder = self.backup_recorder(&view)?;
        let scratch = self.host().map_or_else(Scratch::in_memory, |host| host.scratch());
        let scratch = Arc::new(scratch);
        let writer = loop {
            let scanned = view.clone();
            let scratch = scratch.clone();
            let planned = Runtime::spawn_blocking(move || {
                let applied = scanned.applied().unwrap_or_default();
                let members =
                    scanned.membership().members.iter().map(|(id, member)| (*id, member.name.clone())).collect();
                // The permit is held until the scan ends, even if the caller is cancelled.
                (scanned.query(|state| SnapshotWriter::new(state, applied, scanned.time(), members, &scratch)), permit)
            });
            let writer;
            (writer, permit) = planned.await.map_err(|error| Error::Internal(error.to_string()))?;
            match writer {
                Ok(writer) => break writer.map_err(|error| Error::Internal(describe(&error)))?,
                Err(error) => view.wait_for_repair(error).await?,
            }
        };
        let remaining_bytes = writer.total_bytes();
        Ok((SnapshotPieces { view, writer, ready: Bytes::new(), remaining_bytes, _permit: permit }, recorder))
    }
}

fn describe(error: &EtcdError) -> String {
    format!("cannot write an etcd snapshot: {error}; `quorate backup` needs no space on the node")
}

impl Iterator for SnapshotPieces {
    type Item = io::Result<SnapshotPiece>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.ready.is_empty() {
            // The writer notices an unreadable value itself, and a part that it has returned must not be discarded.
            let mut part = Ok(None);
            let read = self.view.query(|state| part = self.writer.next_part(state));
            match (part, read) {
                (Ok(part), _) => self.ready = part?,
                (Err(_), Err(cause)) => return Some(Err(io::Error::other(cause))),
                (Err(error), Ok(())) => return Some(Err(error.into())),
            }
        }
        let bytes = self.ready.split_to(CODEC.snapshot_piece_bytes_max.limit(self.ready.len()));
        self.remaining_bytes -= bytes.len() as u64;
        Some(Ok(SnapshotPiece { bytes, remaining_bytes: self.remaining_bytes }))
    }
}
