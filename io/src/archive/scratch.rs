//! A temporary store, in which a base is loaded and the log is replayed.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use futures_util::stream;
use quorate_core::archive::{BaseName, Mark, ObjectName, Point, TimelineId};
use quorate_core::disk::Disk;
use quorate_core::{Digest, Entry, LogId, StateMachine};

use super::object::LogReader;
use super::{Archive, ArchiveError};
use crate::disk::jobs::Jobs;
use crate::node::{ImportError, receive_backup};
use crate::platform::{OrderedWatch, SenderOf, Watch};
use crate::raft::state_machine::{StateMachineStore, StoreConfig, StoreLocation};
use crate::store::directory::is_store_file;
use crate::store::{StoreDirectory, StoreError, Thresholds};
use crate::sync::lock;

/// A state that the replay must pass through.
#[derive(Clone, Copy, Debug)]
pub(super) struct Checkpoint {
    pub(super) point: Point,
    pub(super) digest: Digest,
    /// The object that says so.
    pub(super) source: ObjectName,
}

/// A store without a log. Its files are removed when it is dropped.
pub(super) struct ScratchStore {
    pub(super) store: StateMachineStore,
    archive: Archive,
    _files: ScratchFiles,
    /// Tells commits that the log, which is the archive, is durable.
    _durable: Mutex<SenderOf<Option<LogId>>>,
}

/// The entries of a part of the log that a [`ScratchStore`] has yet to apply.
pub(super) struct LogCursor {
    reader: LogReader,
    unapplied: VecDeque<Entry>,
}

struct ScratchFiles(StoreDirectory);

impl ScratchStore {
    /// An empty store in `dir`, which must be empty or missing.
    pub(super) async fn in_empty_dir(
        archive: &Archive,
        machine: Arc<dyn StateMachine>,
        dir: &Path,
    ) -> Result<Self, ArchiveError> {
        let jobs = Jobs::start(&archive.disk, "store");
        let path = dir.to_owned();
        let listed = jobs.run(move |disk| disk.create_dir_all(&path).and_then(|()| disk.list(&path))).await;
        let why = match listed.map_err(io::Error::other).flatten() {
            Ok(names) if names.is_empty() => return Self::create(archive, machine, dir, jobs).await,
            Ok(_) => "it is not empty".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(ArchiveError::Config(format!("{} cannot hold the replayed state: {why}", dir.display())))
    }

    /// An empty store in `dir`, which has no files of another store. `jobs` writes and finally removes its files.
    pub(super) async fn create(
        archive: &Archive,
        machine: Arc<dyn StateMachine>,
        dir: &Path,
        jobs: Jobs,
    ) -> Result<Self, ArchiveError> {
        let StoreConfig { cache_bytes, dirty_bytes_max } = StoreConfig::default();
        let thresholds = Thresholds::default();
        let files = ScratchFiles(StoreDirectory { jobs, dir: dir.to_owned(), reserve: None, cache_bytes, thresholds });
        let (durable, durable_watch) = OrderedWatch::channel(Some(LogId::new(u64::MAX, u64::MAX)));
        let applier = Jobs::start(&archive.disk, "apply");
        let location = StoreLocation::Dir(files.0.clone());
        let store = StateMachineStore::open(applier, location, dirty_bytes_max, machine, durable_watch).await?;
        Ok(Self { store, archive: archive.clone(), _files: files, _durable: Mutex::new(durable) })
    }

    /// The index of the last applied entry.
    pub(super) fn applied(&self) -> u64 {
        self.store.applied().map_or(0, |last| last.index)
    }

    pub(super) fn revision(&self) -> Result<u64, ArchiveError> {
        Ok(self.store.revision_of(&self.store.view())?)
    }

    /// Replaces the state with a later base. Unlike a restore, this keeps its membership and its counters, on which
    /// `apply` depends.
    pub(super) async fn load(&self, timeline: TimelineId, base: BaseName) -> Result<(), ArchiveError> {
        let name = ObjectName::Base(timeline, base);
        let (object, _) = self.archive.read_object(name).await?;
        let backup = stream::try_unfold(object, |mut object| async move {
            let block = object.next_block().await.map_err(io::Error::other)?;
            Ok(block.map(|block| (block, object)))
        });
        let received = receive_backup(backup, |manifest| self.store.stage(manifest)).await;
        let (received, _) = received.map_err(|error| match error {
            ImportError::Read(error) => error.downcast().expect("the stream has no other errors"),
            ImportError::Corrupt(error) => self.archive.invalid_object(name, error),
            ImportError::Store(error) => error.into(),
        })?;
        let digest = received.manifest().digest;
        self.store.install_initial(received).await?;
        self.check(Checkpoint { point: base.point, digest, source: name })
    }

    /// Applies the entries of a part of the log up to `index`, which must be within it.
    pub(super) async fn apply_up_to(&self, log: &mut LogCursor, index: u64) -> Result<(), ArchiveError> {
        while self.applied() < index {
            let applied = self.applied();
            let count = log.unapplied.partition_point(|entry| entry.log_id.index <= index);
            if count > 0 {
                self.store.replay(log.unapplied.drain(..count).collect()).await?;
                continue;
            }
            let entries = log.reader.next_entries().await?.expect("a reader returns all entries up to its last");
            log.unapplied.extend(entries.into_iter().filter(|entry| entry.log_id.index > applied));
        }
        Ok(())
    }

    /// Checks that the current state is the expected one.
    pub(super) fn check(&self, Checkpoint { point, digest, source }: Checkpoint) -> Result<(), ArchiveError> {
        let own = self.store.view().digest();
        let lacks_digests = own == Digest::UNKNOWN || digest == Digest::UNKNOWN;
        let is_equal = (own == digest || lacks_digests) && self.revision()? == point.revision;
        if self.applied() != point.index || !(is_equal || self.archive.ignores_digests) {
            let url = self.archive.url.clone();
            return Err(ArchiveError::Diverged { url, object: source.to_string(), index: point.index });
        }
        let mut progress = lock(&self.archive.progress);
        progress.verified = Some(point);
        progress.lacks_digests |= lacks_digests;
        Ok(())
    }
}

impl LogCursor {
    pub(super) fn new(reader: LogReader) -> Self {
        Self { reader, unapplied: VecDeque::new() }
    }

    /// The marks after `index`.
    pub(super) fn checkpoints_after(&self, index: u64) -> Vec<Checkpoint> {
        let source = self.reader.object.name;
        let marks = self.reader.marks.iter().filter(|mark| mark.point.index > index);
        marks.map(|&Mark { point, digest, .. }| Checkpoint { point, digest, source }).collect()
    }

    /// Reads the rest of the object, which verifies its end.
    pub(super) async fn finish(mut self) -> Result<(), ArchiveError> {
        while self.reader.next_entries().await?.is_some() {}
        Ok(())
    }
}

impl Drop for ScratchFiles {
    fn drop(&mut self) {
        let dir = self.0.dir.clone();
        self.0.jobs.post(move |disk| {
            let names = disk.list(&dir).unwrap_or_default();
            for path in names.iter().filter(|name| is_store_file(name)).map(|name| dir.join(name)) {
                match disk.remove(&path) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        tracing::warn!("a temporary file remains: {}", StoreError::io(&path, error).cause());
                    }
                    _ => {}
                }
            }
        });
    }
}
