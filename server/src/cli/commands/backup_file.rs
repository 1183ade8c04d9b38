//! A backup as the input of a command: a file or a pipe, in Quorate's format or in etcd's.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate::inside::tokio::RealDisk;
use quorate::inside::{BackupPieces, read_pieces};
use quorate_core::NodeId;
use quorate_core::disk::{self, Disk, OpenMode};
use quorate_core::snapshot::BackupVerifier;
use quorate_kv::Contents;
use quorate_kv::etcd::{
    EtcdResult, EtcdSnapshot, Revisions, Scratch, SnapshotHash, StagedState, Summary, is_etcd_snapshot, is_marker,
};
use sha2::{Digest, Sha256};

use crate::cli::common::pluralize;

const PIECE_BYTES: usize = 1 << 20;

/// An open backup. All methods block.
pub(super) struct BackupFile {
    file: File,
    /// The first piece, which tells the format.
    start: Bytes,
    /// The same file for reads at any position; `None` for a pipe.
    seekable: Option<Arc<dyn disk::File>>,
}

/// What a backup tells about its cluster. It has no cluster id.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    /// The members, if they are known. Node ids are random and never used again, so they identify the cluster.
    pub(super) nodes: BTreeSet<NodeId>,
    pub(super) has_keys: bool,
}

/// A converted etcd snapshot.
pub(super) struct Converted {
    pub(super) state: StagedState,
    pub(super) summary: Summary,
    pub(super) has_hash: bool,
    pub(super) bytes: u64,
}

/// Temporary files in `dir`.
pub(super) fn scratch_in(dir: &Path) -> Scratch {
    Scratch::in_directory(RealDisk, dir.to_owned(), rand::random())
}

/// Runs blocking work on a thread, so that a signal can end the command.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

impl BackupFile {
    /// `-` is standard input.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let moved = quorate_store::inside::node_files_in(path);
        if moved != path {
            let why = format!("its member was removed, and the data is in {}; name that directory", moved.display());
            return Err(io::Error::other(why));
        }
        if path.join("member/snap/db").exists() && !quorate::inside::has_data(path)? {
            let why =
                "this is a data directory of etcd; start a node on it with --migrate-from-etcd, or name a snapshot";
            return Err(io::Error::other(why));
        }
        if path.is_dir() && !quorate::inside::has_data(path)? {
            return Err(io::Error::other("this is a directory; name a file, or an archive as file:///directory"));
        }
        let path = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
        let file = File::open(path)?;
        let seekable = file.metadata()?.is_file().then(|| RealDisk.open(path, OpenMode::Read)).transpose()?;
        let start = read_piece(&file)?;
        if is_marker(&start) {
            let why = "this is Quorate's marker member/snap/db, which has no data; use `etcdctl snapshot save`";
            return Err(io::Error::other(why));
        }
        Ok(Self { file, start, seekable: seekable.map(|file| Arc::new(file) as _) })
    }

    pub(super) fn is_etcd_snapshot(&self) -> bool {
        is_etcd_snapshot(&self.start)
    }

    /// 0 for a pipe.
    pub(super) fn len(&self) -> u64 {
        self.seekable.as_ref().and_then(|file| file.len().ok()).unwrap_or(0)
    }

    pub(super) fn into_pieces(self) -> BackupPieces {
        if let Some(file) = self.seekable {
            return read_pieces(file);
        }
        let rest = std::iter::repeat_with(move || read_piece(&self.file));
        Box::new(
            std::iter::once(Ok(self.start)).chain(rest).take_while(|piece| !piece.as_ref().is_ok_and(Bytes::is_empty)),
        )
    }

    /// Reads only as much as it needs. So a key counts even if a large delete has yet to sweep it.
    pub(super) fn origin(self) -> io::Result<Origin> {
        if let Some(file) = self.seekable.clone().filter(|_| self.is_etcd_snapshot()) {
            let origin = EtcdSnapshot::open_unchecked(file).and_then(|snapshot| snapshot.origin());
            let (nodes, has_keys) = origin.map_err(io::Error::other)?;
            return Ok(Origin { nodes: nodes.into_iter().collect(), has_keys });
        }
        let mut verifier = BackupVerifier::default();
        let mut contents = Contents::default();
        let mut pieces = self.into_pieces();
        // The history follows the keys.
        while contents.keys == 0 && contents.changes == 0 {
            let Some(piece) = pieces.next() else {
                verifier.finish().map_err(io::Error::other)?;
                break;
            };
            verifier.push_and_visit_pairs(&piece?, |row, value| contents.add(row, value)).map_err(io::Error::other)?;
        }
        let members =
            verifier.manifest().into_iter().flat_map(|manifest| manifest.membership.membership.members.keys());
        Ok(Origin { nodes: members.copied().collect(), has_keys: contents.keys > 0 })
    }

    /// Identifies the content.
    pub(super) fn id(&mut self, scratch: &Scratch) -> io::Result<u64> {
        let mut hash = Sha256::new();
        read_pieces(self.seekable(scratch)?).try_for_each(|piece| piece.map(|piece| hash.update(piece)))?;
        Ok(u64::from_le_bytes(*hash.finalize().first_chunk().expect("a SHA-256 has 32 bytes")))
    }

    pub(super) fn convert(mut self, revisions: Revisions, scratch: &Scratch) -> EtcdResult<Converted> {
        Converted::new(self.seekable(scratch)?, revisions, scratch)
    }

    /// Copies a pipe to a temporary file.
    fn seekable(&mut self, scratch: &Scratch) -> io::Result<Arc<dyn disk::File>> {
        if let Some(file) = &self.seekable {
            return Ok(file.clone());
        }
        let copy = scratch.file()?;
        let mut piece = self.start.clone();
        let mut len = 0;
        while !piece.is_empty() {
            copy.write_at(len, &piece)?;
            len += piece.len() as u64;
            piece = read_piece(&self.file)?;
        }
        Ok(self.seekable.insert(copy.into()).clone())
    }
}

impl Converted {
    pub(super) fn new(file: Arc<dyn disk::File>, revisions: Revisions, scratch: &Scratch) -> EtcdResult<Self> {
        let bytes = file.len()?;
        // Hashing takes half as long as converting, so they run side by side.
        let (hashed, converted) = std::thread::scope(|threads| {
            let hashing = threads.spawn(|| SnapshotHash::check(&*file));
            let snapshot = EtcdSnapshot::open_unchecked(file.clone());
            let converted = snapshot.and_then(|snapshot| snapshot.convert(revisions, rand::random(), scratch));
            (hashing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), converted)
        });
        // A wrong hash is the cause of any other error.
        let has_hash = hashed?;
        let (state, summary) = converted?;
        Ok(Self { state, summary, has_hash, bytes })
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let unverified = "the file has no SHA-256 at its end, so corrupt values cannot be detected. If it is a copy of \
                          member/snap/db, it lacks the writes that were only in etcd's WAL";
        let unverified = (!self.has_hash).then(|| unverified.to_owned());
        let large_values = large_values_warning(self.summary.large_keys);
        [unverified, large_values, self.summary.renaming()].into_iter().flatten().collect()
    }
}

pub(super) fn large_values_warning(count: u64) -> Option<String> {
    (count > 0).then(|| {
        format!(
            "the store has {} of more than 1.5 MiB: clients can read such a value, but writing it needs nodes \
             that run with --dialect etcd and a greater --max-request-bytes",
            pluralize(count, "value")
        )
    })
}

fn read_piece(file: &File) -> io::Result<Bytes> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    file.take(PIECE_BYTES as u64).read_to_end(&mut piece).map(|_| piece.into())
}
