//! Backups in etcd's format.

use std::io;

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
        let permit = permit.map_err(|_| Error::NotApplied(Reason::Overloaded))?;
        let recorder = self.backup_recorder(&view)?;
        let scratch = self.host().map_or_else(Scratch::in_memory, |host| host.scratch());
        let planned = Runtime::spawn_blocking(move || {
            let applied = view.applied().unwrap_or_default();
            let time = view.time();
            let members = view.membership().members.values().map(|member| member.name.clone()).collect();
            let writer = view.query(|state| SnapshotWriter::new(state, applied, time, members, &scratch))?;
            let writer = writer.map_err(|error| Error::Internal(describe(&error)))?;
            let remaining_bytes = writer.total_bytes();
            Ok(SnapshotPieces { view, writer, ready: Bytes::new(), remaining_bytes, _permit: permit })
        });
        let pieces: Result<_> = planned.await.map_err(|error| Error::Internal(error.to_string()))?;
        Ok((pieces?, recorder))
    }
}

fn describe(error: &EtcdError) -> String {
    format!("cannot write an etcd snapshot: {error}; `quorate backup` needs no space on the node")
}

impl Iterator for SnapshotPieces {
    type Item = io::Result<SnapshotPiece>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.ready.is_empty() {
            let part = self.view.query(|state| self.writer.next_part(state)).map_err(io::Error::other);
            match part.and_then(|part| Ok(part?)).transpose()? {
                Ok(part) => self.ready = part,
                Err(error) => return Some(Err(error)),
            }
        }
        let bytes = self.ready.split_to(CODEC.snapshot_piece_bytes_max.limit(self.ready.len()));
        self.remaining_bytes -= bytes.len() as u64;
        Some(Ok(SnapshotPiece { bytes, remaining_bytes: self.remaining_bytes }))
    }
}
