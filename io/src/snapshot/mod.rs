//! Snapshot data in transfer: the reader that sends a view in chunks, and the receiver that builds a store file.

pub(crate) mod transfer;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use bytes::Bytes;
use quorate_core::probe;
use quorate_core::snapshot::{ChunkVerifier, ChunkWriter, Manifest, ResumePoint, Trailer};
use quorate_core::state_keys::is_machine_key;
use quorate_core::wire::{CorruptValue, Reason};
use quorate_core::{Digest, Layout};

use crate::request::ReadError;
use crate::store::{
    BaseScan, BaseView, BuiltGeneration, GenerationBuilder, MemoryBase, ReadHooks, StoreDirectory, StoreError,
    layout_for,
};
use crate::sync::lock;

/// The corrupt value that has caused an error, if any.
pub(crate) fn corrupt_value_of(error: &io::Error) -> Option<&CorruptValue> {
    let cause = error.get_ref()?;
    match (cause.downcast_ref(), cause.downcast_ref()) {
        (Some(StoreError::CorruptValue(value)), _) | (_, Some(ReadError(Reason::Corrupt(value)))) => Some(value),
        _ => None,
    }
}

/// openraft's snapshot data: a view to send, or a received snapshot to install.
pub struct SnapshotData(pub(crate) SnapshotSource);

pub(crate) enum SnapshotSource {
    View(BaseView, ReadHooks, Digest),
    Received(ReceivedSnapshot),
}

/// A complete snapshot that can replace the store's base at once.
pub(crate) enum ReceivedSnapshot {
    /// For a store in memory, with its manifest.
    Memory(MemoryBase, Manifest),
    /// A store file that is not current yet. Deleted when dropped.
    File(Box<BuiltGeneration>),
}

impl ReceivedSnapshot {
    pub(crate) fn manifest(&self) -> &Manifest {
        match self {
            Self::Memory(_, manifest) => manifest,
            Self::File(built) => built.manifest(),
        }
    }
}

impl fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match &self.0 {
            SnapshotSource::View(..) => "snapshot to send",
            SnapshotSource::Received(_) => "snapshot received",
        })
    }
}

impl SnapshotData {
    /// The digest of all state changes up to this snapshot.
    pub fn digest(&self) -> Digest {
        match &self.0 {
            SnapshotSource::View(_, _, digest) => *digest,
            SnapshotSource::Received(received) => received.manifest().digest,
        }
    }

    /// Reads the pairs as chunks, for sending.
    ///
    /// # Errors
    /// `Unsupported` for a received snapshot, which cannot be forwarded.
    pub fn chunks(&self) -> io::Result<ChunkReader> {
        match &self.0 {
            SnapshotSource::View(base, hooks, _) => Ok(ChunkReader::new(base.clone(), hooks.clone())),
            SnapshotSource::Received(_) => {
                Err(io::Error::new(io::ErrorKind::Unsupported, "a received snapshot is not sent on"))
            }
        }
    }
}

/// Reads a view incrementally as encoded chunks. Holds the view, so its pairs do not change.
#[derive(Debug)]
pub struct ChunkReader {
    pairs: BaseScan,
    /// What is unreadable for a peer is also unreadable for this node.
    hooks: ReadHooks,
    writer: ChunkWriter,
    /// See [`replace_rows`](Self::replace_rows). Those that are not written yet.
    replaced: BTreeMap<Bytes, Bytes>,
}

impl ChunkReader {
    pub(crate) fn new(base: BaseView, hooks: ReadHooks) -> Self {
        Self { pairs: BaseScan::new(base, None), hooks, writer: ChunkWriter::default(), replaced: BTreeMap::new() }
    }

    /// Adds rows, by their stored keys, or replaces those of the view. Call it before the first chunk.
    pub(crate) fn replace_rows(&mut self, rows: BTreeMap<Bytes, Bytes>) {
        self.replaced = rows;
    }

    pub(crate) fn base(&self) -> &BaseView {
        self.pairs.base()
    }

    /// Skips what the receiver already has, up to `point`.
    pub fn resume_from(&mut self, point: ResumePoint) {
        probe!("snapshot: a sender resumes a transfer");
        self.writer = ChunkWriter::resume(point.tally);
        self.pairs = BaseScan::new(self.base().clone(), Some(point.after));
    }

    /// The next encoded chunk; `None` after the last. Blocks on the disk for about 256 KiB, or for one larger value.
    ///
    /// # Errors
    /// The store is unreadable. After [`StoreError::CorruptValue`] the call can be retried; after any other error the
    /// transfer must be aborted.
    pub fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        // The writer starts out full while a large value continues.
        while !self.writer.is_full() {
            let pair = self.pairs.next_pair(&self.hooks).inspect_err(|error| self.hooks.record_error(error))?;
            while let Some(row) = self.replaced.first_entry()
                && pair.as_ref().is_none_or(|(key, _)| row.key() < key)
            {
                let (key, value) = row.remove_entry();
                self.writer.push(&key, &value).map_err(StoreError::from)?;
            }
            let Some((key, value)) = pair else { break };
            let value = self.replaced.remove(&key).unwrap_or(value);
            self.writer.push(&key, &value).map_err(StoreError::from)?;
        }
        Ok(self.writer.finish_chunk())
    }

    /// The trailer for the chunks so far: send it when [`ChunkReader::next_chunk`] has returned `None`.
    pub fn trailer(&self) -> Trailer {
        self.writer.trailer()
    }
}

/// A snapshot in encoded parts: manifest, chunks, trailer. Their concatenation is a backup.
#[derive(Debug)]
pub struct SnapshotParts {
    manifest: Option<Manifest>,
    chunks: ChunkReader,
    ended: bool,
}

pub(crate) enum EncodedPart {
    Manifest(Bytes),
    Chunk(Bytes),
    Trailer(Bytes),
}

impl SnapshotParts {
    pub(crate) fn new((manifest, chunks): (Manifest, ChunkReader)) -> Self {
        Self { manifest: Some(manifest), chunks, ended: false }
    }

    pub(crate) fn next(&mut self) -> io::Result<Option<EncodedPart>> {
        if let Some(manifest) = self.manifest.take() {
            return Ok(Some(EncodedPart::Manifest(manifest.encode())));
        }
        if self.ended {
            return Ok(None);
        }
        let chunk = self.chunks.next_chunk().inspect_err(|error| self.ended = corrupt_value_of(error).is_none())?;
        Ok(Some(chunk.map(EncodedPart::Chunk).unwrap_or_else(|| {
            self.ended = true;
            EncodedPart::Trailer(self.chunks.trailer().encode())
        })))
    }

    /// The next bytes; `None` after the last. Blocks on the disk for about 256 KiB at a time.
    ///
    /// # Errors
    /// The store is unreadable. The bytes so far are incomplete, and have no trailer. If the cause is
    /// [`StoreError::CorruptValue`], a later call continues, provided that the node has repaired the value by then.
    pub fn next_bytes(&mut self) -> io::Result<Option<Bytes>> {
        Ok(self.next()?.map(|part| match part {
            EncodedPart::Manifest(bytes) | EncodedPart::Chunk(bytes) | EncodedPart::Trailer(bytes) => bytes,
        }))
    }
}

/// The destination of a received snapshot's pairs.
enum Staging {
    Memory(MemoryBase),
    Disk {
        store_dir: StoreDirectory,
        generation: u64,
        layout: Option<Layout>,
        /// Shared with the jobs, so that it survives a cancelled caller.
        file: Arc<Mutex<StagedFile>>,
    },
}

/// The state of a store file that is being received.
enum StagedFile {
    /// The first chunk creates the file.
    Absent,
    /// Lost after an error, possibly unreported, or already handed over. No transfer can resume from it.
    Lost,
    Writing(Box<GenerationBuilder>),
    Complete(Box<BuiltGeneration>),
}

/// Receives a snapshot from a peer, chunk by chunk. Dropping it abandons the transfer.
///
/// The chunks go into a separate store file, or into a map for an in-memory store. The store is unchanged until
/// openraft installs the result of [`SnapshotReceiver::finish`], which needs no further space: a full disk fails the
/// transfer, and leaves nothing behind.
///
/// All its futures are cancel safe: another attempt can continue from [`SnapshotReceiver::resume`].
pub struct SnapshotReceiver {
    staging: Staging,
    verifier: ChunkVerifier,
    manifest: Manifest,
    /// The received data is no longer usable: there was an error, or it was handed over.
    is_consumed: bool,
}

impl fmt::Debug for SnapshotReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReceiver").field("manifest", &self.manifest).finish_non_exhaustive()
    }
}

impl SnapshotReceiver {
    /// Receives a snapshot into a map.
    pub(crate) fn into_memory(manifest: Manifest) -> Self {
        Self::into(Staging::Memory(MemoryBase::default()), manifest)
    }

    /// Receives a snapshot into a new generation. Without a layout it has format 1, which the node converts later.
    pub(crate) fn into_file(
        store_dir: StoreDirectory,
        generation: u64,
        manifest: Manifest,
        layout: Option<Layout>,
    ) -> Self {
        let layout = layout.and_then(|layout| layout_for(&manifest, layout));
        let file = Arc::new(Mutex::new(StagedFile::Absent));
        Self::into(Staging::Disk { store_dir, generation, layout, file }, manifest)
    }

    fn into(staging: Staging, manifest: Manifest) -> Self {
        Self { staging, verifier: ChunkVerifier::default(), manifest, is_consumed: false }
    }

    /// The manifest of the snapshot.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The bytes of chunks received so far.
    pub fn bytes(&self) -> u64 {
        self.verifier.tally().bytes
    }

    /// The point after which the sender must continue, if the received data is usable.
    pub fn resume(&mut self) -> Option<ResumePoint> {
        if self.is_consumed { None } else { self.verifier.resume() }
    }

    /// Verifies and stores the next chunk. After an error the transfer must be aborted.
    ///
    /// # Errors
    /// `InvalidData` if the peer did not send the next chunk, or `StorageFull`. Any other error is a disk failure,
    /// which affects only this transfer.
    pub async fn chunk(&mut self, bytes: Bytes) -> io::Result<()> {
        self.write_chunk(bytes).await?;
        Ok(())
    }

    /// Returns the number of state machine pairs in the chunk.
    pub(crate) async fn write_chunk(&mut self, bytes: Bytes) -> Result<u64, StoreError> {
        // Nothing is awaited before the job is queued, so a chunk that counts as received is always written.
        let pairs = self.verifier.chunk(&bytes).inspect_err(|_| self.is_consumed = true)?;
        let count = pairs.iter().filter(|(key, _)| is_machine_key(key)).count() as u64;
        match &mut self.staging {
            Staging::Memory(map) => map.add(pairs),
            Staging::Disk { store_dir, generation, layout, file } => {
                let file = file.clone();
                let generation = *generation;
                let layout = *layout;
                let added = store_dir.run(move |disk, dir| {
                    let mut file = lock(&file);
                    let mut building = match std::mem::replace(&mut *file, StagedFile::Lost) {
                        StagedFile::Writing(building) => building,
                        StagedFile::Absent => Box::new(GenerationBuilder::start(disk, dir, generation, layout)?),
                        StagedFile::Lost | StagedFile::Complete(_) => return Err(StoreError::Stopped),
                    };
                    building.add(disk, pairs).inspect_err(|error| dir.mark_if_full(error))?;
                    *file = StagedFile::Writing(building);
                    Ok(())
                });
                added.await.inspect_err(|_| self.is_consumed = true)?;
            }
        }
        Ok(count)
    }

    /// Verifies the snapshot against the trailer, and syncs the store file. No more chunks are accepted afterwards.
    ///
    /// # Errors
    /// As [`SnapshotReceiver::chunk`].
    pub async fn finish(&mut self, trailer: Trailer) -> io::Result<SnapshotData> {
        Ok(SnapshotData(SnapshotSource::Received(self.complete(trailer).await?)))
    }

    pub(crate) async fn complete(&mut self, trailer: Trailer) -> Result<ReceivedSnapshot, StoreError> {
        self.verifier.finish(&trailer).inspect_err(|_| self.is_consumed = true)?;
        let manifest = self.manifest.clone();
        let received = match &mut self.staging {
            Staging::Memory(map) => ReceivedSnapshot::Memory(std::mem::take(map), manifest),
            Staging::Disk { store_dir, generation, layout, file } => {
                let shared = file.clone();
                let generation = *generation;
                let layout = *layout;
                let built = store_dir.run(move |disk, dir| {
                    let mut file = lock(&shared);
                    let built = match std::mem::replace(&mut *file, StagedFile::Lost) {
                        StagedFile::Complete(built) => built,
                        StagedFile::Writing(building) => {
                            building.finish(&manifest).inspect_err(|e| dir.mark_if_full(e))?.into()
                        }
                        StagedFile::Absent => {
                            GenerationBuilder::start(disk, dir, generation, layout)?.finish(&manifest)?.into()
                        }
                        StagedFile::Lost => return Err(StoreError::Stopped),
                    };
                    *file = StagedFile::Complete(built);
                    Ok(())
                });
                built.await.inspect_err(|_| self.is_consumed = true)?;
                match std::mem::replace(&mut *lock(file), StagedFile::Lost) {
                    StagedFile::Complete(built) => ReceivedSnapshot::File(built),
                    _ => return Err(StoreError::Stopped),
                }
            }
        };
        self.is_consumed = true;
        Ok(received)
    }
}
