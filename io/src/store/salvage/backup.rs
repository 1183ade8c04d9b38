//! Writes the pairs of a salvaged state as a backup.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::bootstrap::BootstrapRecord;
use quorate_core::cluster_time::ClusterTime;
use quorate_core::snapshot::{ChunkWriter, Manifest};
use quorate_core::state_keys::{INTERNAL_KEYS, stored};
use quorate_core::{Digest, FEATURE_LEVEL, NodeId, StateMachine};

use super::state::SalvagedState;
use crate::store::system_state::SystemState;

/// Takes the state machine's pairs in key order, and adds Quorate's own rows.
pub struct BackupWriter<W> {
    out: W,
    chunks: ChunkWriter,
    /// Those that are not written yet.
    system_rows: BTreeMap<Bytes, Bytes>,
}

impl<W: Write> BackupWriter<W> {
    /// Starts the backup of a state. `time_min` is a cluster time that the pairs prove to have passed; it replaces the
    /// state's time if that is lost.
    ///
    /// # Errors
    /// `out` fails.
    pub fn start(
        mut out: W,
        state: &SalvagedState,
        machine: &dyn StateMachine,
        time_min: Duration,
    ) -> io::Result<Self> {
        // The pairs are not the result of the old cluster's changes, so their digest starts anew.
        let mut manifest = Manifest { digest: Digest::NOTHING, ..Manifest::from(&state.position) };
        if manifest.membership.membership.members.is_empty() {
            // A restore reads only the versions from the membership. The newest ones can read all older rows.
            let record = BootstrapRecord::single_node("", "repair", NodeId(1), &[]);
            manifest.membership.membership = record.with_versions(machine.version(), FEATURE_LEVEL).membership();
        }
        out.write_all(&manifest.encode())?;
        let mut system = state.system.clone();
        if system.time.now() < time_min {
            system.time = ClusterTime::default().after(0, u64::try_from(time_min.as_nanos()).unwrap_or(u64::MAX));
        }
        let rows = system.changes(&SystemState::default()).into_iter();
        let system_rows = rows.filter_map(|(key, row)| Some((key, row?))).collect();
        Ok(Self { out, chunks: ChunkWriter::default(), system_rows })
    }

    /// Adds the next pair.
    ///
    /// # Errors
    /// The output fails.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let key = stored(key);
        if key[..] >= INTERNAL_KEYS.end[..] {
            self.push_system_rows()?;
        }
        self.push_row(&key, value)
    }

    /// Completes the backup.
    ///
    /// # Errors
    /// The output fails.
    pub fn finish(mut self) -> io::Result<()> {
        self.push_system_rows()?;
        if let Some(chunk) = self.chunks.finish_chunk() {
            self.out.write_all(&chunk)?;
        }
        self.out.write_all(&self.chunks.trailer().encode())?;
        self.out.flush()
    }

    fn push_system_rows(&mut self) -> io::Result<()> {
        std::mem::take(&mut self.system_rows).iter().try_for_each(|(key, row)| self.push_row(key, row))
    }

    fn push_row(&mut self, key: &[u8], row: &[u8]) -> io::Result<()> {
        self.chunks.push(key, row).map_err(io::Error::other)?;
        while self.chunks.is_full()
            && let Some(chunk) = self.chunks.finish_chunk()
        {
            self.out.write_all(&chunk)?;
        }
        Ok(())
    }
}
