//! Writes a staged state as a backup.

use std::io;
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use quorate_core::bootstrap::BootstrapRecord;
use quorate_core::cluster_time::ClusterTime;
use quorate_core::snapshot::{ChunkWriter, Manifest};
use quorate_core::{FEATURE_LEVEL, NodeId, StateMachine, StateRef, StoredMembership, state_keys};

use super::state::StagedState;
use crate::Kv;
use crate::rows::nanos;

/// The parts of a backup. Their concatenation is the file. Each is read from disk when it is requested.
pub struct BackupParts {
    /// `None` after the trailer or an error.
    state: Option<StagedState>,
    manifest: Option<Manifest>,
    chunks: ChunkWriter,
    /// The row of the cluster time, until it is written.
    time: Option<Bytes>,
    last_row: Option<Bytes>,
}

impl StagedState {
    /// The backup of this state.
    pub fn into_backup(self) -> BackupParts {
        // A restore replaces the member, and only reads from it the machine version that the rows need.
        let record = BootstrapRecord::single_node("", "import", NodeId(1), &[]);
        let membership = record.with_versions(Kv.version(), FEATURE_LEVEL).membership();
        let manifest = Manifest { membership: StoredMembership { log_id: None, membership }, ..Manifest::default() };
        let time = (!self.time.is_zero()).then(|| ClusterTime::default().after(0, nanos(self.time)).encode());
        BackupParts {
            state: Some(self),
            manifest: Some(manifest),
            chunks: ChunkWriter::default(),
            time,
            last_row: None,
        }
    }
}

impl BackupParts {
    /// Adds rows until a chunk is full or no row is left.
    fn fill_chunk(&mut self, state: &StagedState) -> io::Result<()> {
        let last_row = self.last_row.clone();
        let mut pushed = Ok(());
        state.range(last_row.as_deref().map_or(Unbounded, Excluded), Unbounded, &mut |row, value| {
            let key = state_keys::stored(row);
            pushed = self.push_time(Some(&key)).and_then(|()| self.chunks.push(&key, value).map_err(io::Error::other));
            self.last_row = Some(row.clone());
            pushed.is_ok() && !self.chunks.is_full()
        });
        state.check()?;
        pushed?;
        if self.chunks.is_full() { Ok(()) } else { self.push_time(None) }
    }

    /// Adds the row of the cluster time, if it precedes `next`.
    fn push_time(&mut self, next: Option<&[u8]>) -> io::Result<()> {
        let time = self.time.take_if(|_| next.is_none_or(|next| *next > state_keys::TIME[..]));
        time.map_or(Ok(()), |time| self.chunks.push(&state_keys::TIME, &time).map_err(io::Error::other))
    }
}

impl Iterator for BackupParts {
    type Item = io::Result<Bytes>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(manifest) = self.manifest.take() {
            return Some(Ok(manifest.encode()));
        }
        let state = self.state.take()?;
        if !self.chunks.is_full()
            && let Err(error) = self.fill_chunk(&state)
        {
            return Some(Err(error));
        }
        let chunk = self.chunks.finish_chunk();
        self.state = chunk.is_some().then_some(state);
        Some(Ok(chunk.unwrap_or_else(|| self.chunks.trailer().encode())))
    }
}
