//! Snapshots in transfer: a view that is sent, and a store file that is being received.

use std::sync::{Arc, Mutex};
use std::{fmt, io};

use bytes::Bytes;
use quorate_core::disk::Disk;
use quorate_core::snapshot::{ChunkVerifier, ChunkWriter, Manifest, ResumePoint, Trailer};
use quorate_core::state_keys::is_machine_key;
use quorate_core::{Digest, Layout};

use crate::jobs::lock;
use crate::platform::{AsyncRuntime, Platform};
use crate::store::{
    BaseScan, BaseView, BuiltGeneration, GenerationBuilder, MemoryBase, StoreDirectory, StoreError, StoreFault,
    layout_for,
};

/// openraft's snapshot data: a view at the snapshot's entry, to be sent; or what a peer sent, to be installed.
pub struct SnapshotData(pub(crate) SnapshotSource);

pub(crate) enum SnapshotSource {
    View(BaseView, StoreFault, Digest),
    Received(ReceivedSnapshot),
}

/// A complete snapshot, in a form in which it can replace the store's base at once.
pub(crate) enum ReceivedSnapshot {
    /// For a store in memory, with its manifest.
    Memory(MemoryBase, Manifest),
    /// A store file that does not count yet. Removed when dropped.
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
    /// The digest of all changes of the state up to this snapshot.
    pub fn digest(&self) -> Digest {
        match &self.0 {
            SnapshotSource::View(_, _, digest) => *digest,
            SnapshotSource::Received(received) => received.manifest().digest,
        }
    }

    /// Reads the pairs as chunks, for sending.
    ///
    /// # Errors
    /// `Unsupported`: this is a received snapshot, which is not sent on.
    pub fn chunks(&self) -> io::Result<ChunkReader> {
        match &self.0 {
            SnapshotSource::View(base, fault, _) => Ok(ChunkReader::new(base.clone(), fault.clone())),
            SnapshotSource::Received(_) => {
                Err(io::Error::new(io::ErrorKind::Unsupported, "a received snapshot is not sent on"))
            }
        }
    }
}

/// Cuts a view into encoded chunks, reading as it goes. Holds the view, so its pairs stay as they were.
#[derive(Debug)]
pub struct ChunkReader {
    pairs: BaseScan,
    /// Of the store that is read: a page that cannot be read for a peer cannot be read for this node either.
    fault: StoreFault,
    writer: ChunkWriter,
}

impl ChunkReader {
    pub(crate) fn new(base: BaseView, fault: StoreFault) -> Self {
        Self { pairs: BaseScan::new(base, None), fault, writer: ChunkWriter::default() }
    }

    pub(crate) fn base(&self) -> &BaseView {
        self.pairs.base()
    }

    /// Skips what a receiver already has that has got up to this point.
    pub fn resume_from(&mut self, point: ResumePoint) {
        self.writer = ChunkWriter::resume(point.tally);
        self.pairs = BaseScan::new(self.base().clone(), Some(point.after));
    }

    /// The next chunk, encoded; `None` after the last. Reads the disk, synchronously, some 256 KiB at a time, or one
    /// value if that is longer.
    ///
    /// # Errors
    /// The store cannot be read, and must not be used any more; the transfer has to be given up.
    pub fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        // It is full from the start while a long value goes on.
        while !self.writer.is_full()
            && let Some((key, value)) = self.pairs.next_pair().inspect_err(|error| self.fault.set(error.clone()))?
        {
            self.writer.push(&key, &value).map_err(StoreError::from)?;
        }
        Ok(self.writer.finish_chunk())
    }

    /// As [`next_chunk`](Self::next_chunk), on another thread: the caller's sends heartbeats.
    pub(crate) async fn read<R: AsyncRuntime>(mut self) -> io::Result<(Option<Bytes>, Self)> {
        R::spawn_blocking(move || Ok((self.next_chunk()?, self))).await?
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

/// One of them, encoded.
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
        let chunk = self.chunks.next_chunk().inspect_err(|_| self.ended = true)?;
        Ok(Some(chunk.map(EncodedPart::Chunk).unwrap_or_else(|| {
            self.ended = true;
            EncodedPart::Trailer(self.chunks.trailer().encode())
        })))
    }

    /// The next bytes; `None` after the last. Reads the disk, synchronously, some 256 KiB at a time.
    ///
    /// # Errors
    /// The store cannot be read, and must not be used any more. What was returned so far is incomplete, and has no trailer.
    pub fn next_bytes(&mut self) -> io::Result<Option<Bytes>> {
        Ok(self.next()?.map(|part| match part {
            EncodedPart::Manifest(bytes) | EncodedPart::Chunk(bytes) | EncodedPart::Trailer(bytes) => bytes,
        }))
    }
}

/// Where the pairs of a snapshot that is being received go.
enum Staging<P: Platform> {
    Memory(MemoryBase),
    Disk {
        store_dir: StoreDirectory<P::Disk>,
        generation: u64,
        layout: Option<Layout>,
        /// Shared with the jobs: it is not lost if a caller stops waiting for one.
        file: Arc<Mutex<StagedFile<P::Disk>>>,
    },
}

/// The state of a store file that is being received.
enum StagedFile<D: Disk> {
    /// The first chunk creates it.
    Absent,
    /// Lost after an error, which perhaps no caller has seen, or handed over: no transfer can go on from it.
    Lost,
    Writing(Box<GenerationBuilder<D>>),
    Complete(Box<BuiltGeneration>),
}

/// Takes a snapshot from a peer, chunk by chunk. Dropping it abandons the transfer.
///
/// The chunks go into a store file of their own, or into a map if the store is in memory. The store itself is not
/// touched before openraft installs what [`SnapshotReceiver::finish`] returns, and that needs no more space: a full
/// disk refuses the transfer, and leaves nothing behind.
///
/// All of its futures may be dropped: another attempt can go on from [`SnapshotReceiver::resume`].
pub struct SnapshotReceiver<P: Platform> {
    staging: Staging<P>,
    verifier: ChunkVerifier,
    manifest: Manifest,
    /// What was received cannot be used any more: there was an error, or it was handed over.
    is_consumed: bool,
}

impl<P: Platform> fmt::Debug for SnapshotReceiver<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReceiver").field("manifest", &self.manifest).finish_non_exhaustive()
    }
}

impl<P: Platform> SnapshotReceiver<P> {
    /// Begins to receive a snapshot with this manifest into a map.
    pub(crate) fn into_memory(manifest: Manifest) -> Self {
        Self::into(Staging::Memory(MemoryBase::default()), manifest)
    }

    /// Begins to receive a snapshot into a new generation. Without the state machine's layout it gets format 1, which the node converts.
    pub(crate) fn into_file(
        store_dir: StoreDirectory<P::Disk>,
        generation: u64,
        manifest: Manifest,
        layout: Option<Layout>,
    ) -> Self {
        let layout = layout.and_then(|layout| layout_for(&manifest, layout));
        let file = Arc::new(Mutex::new(StagedFile::Absent));
        Self::into(Staging::Disk { store_dir, generation, layout, file }, manifest)
    }

    fn into(staging: Staging<P>, manifest: Manifest) -> Self {
        Self { staging, verifier: ChunkVerifier::default(), manifest, is_consumed: false }
    }

    /// The manifest of the snapshot.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// How many bytes of chunks it has taken.
    pub fn bytes(&self) -> u64 {
        self.verifier.tally().bytes
    }

    /// The point after which the rest has to be sent, if what was received can be used; the next chunk is the first after it.
    pub fn resume(&mut self) -> Option<ResumePoint> {
        if self.is_consumed { None } else { self.verifier.resume() }
    }

    /// Checks and stores the next chunk. After an error the transfer has to be given up.
    ///
    /// # Errors
    /// `InvalidData`: the peer sent something that is not the next chunk. `StorageFull`. Anything else: the disk
    /// failed, which harms nothing but this transfer.
    pub async fn chunk(&mut self, bytes: Bytes) -> io::Result<()> {
        self.write_chunk(bytes).await?;
        Ok(())
    }

    /// Returns how many pairs of the state machine were in it.
    pub(crate) async fn write_chunk(&mut self, bytes: Bytes) -> Result<u64, StoreError> {
        // Nothing is awaited before the job is queued: so a chunk that counts as taken is always written.
        let pairs = self.verifier.chunk(&bytes).inspect_err(|_| self.is_consumed = true)?;
        let count = pairs.iter().filter(|(key, _)| is_machine_key(key)).count() as u64;
        match &mut self.staging {
            Staging::Memory(map) => map.add(pairs),
            Staging::Disk { store_dir, generation, layout, file } => {
                let (file, generation, layout) = (file.clone(), *generation, *layout);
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

    /// Checks the snapshot against the trailer, and makes the store file durable. Takes no more chunks after that.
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
                let (shared, generation, layout) = (file.clone(), *generation, *layout);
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
