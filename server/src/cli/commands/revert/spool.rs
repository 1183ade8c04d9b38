//! Keeps the changes until they are confirmed: in memory while they are few, and then in an unlinked file.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use prost::Message;
use quorate_core::disk::File;

use super::change::Change;
use crate::cli::commands::backup_file::scratch_in;
use crate::cli::common::{AdminError, CmdResult};

const CHUNK_BYTES: usize = 1 << 20;

/// A queue of changes, in chunks of length-delimited messages.
pub(super) struct ChangeSpool {
    dir: PathBuf,
    file: Option<Box<dyn File>>,
    written_bytes: u64,
    read_bytes: u64,
    /// The lengths of the file's unread chunks.
    chunks: VecDeque<usize>,
    /// The chunk that follows those in the file.
    last_chunk: Vec<u8>,
}

impl ChangeSpool {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, file: None, written_bytes: 0, read_bytes: 0, chunks: VecDeque::new(), last_chunk: Vec::new() }
    }

    pub(super) fn push(&mut self, change: &Change) -> CmdResult<()> {
        change.encode_length_delimited(&mut self.last_chunk).expect("a Vec grows");
        if self.last_chunk.len() >= CHUNK_BYTES {
            self.write_chunk().map_err(|error| self.explain(&error))?;
        }
        Ok(())
    }

    /// Removes the oldest changes. `None` if there are no more.
    pub(super) fn pop_chunk(&mut self) -> CmdResult<Option<Vec<Change>>> {
        let changes = self.read_chunk().and_then(decode).map_err(|error| self.explain(&error))?;
        Ok((!changes.is_empty()).then_some(changes))
    }

    fn write_chunk(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(scratch_in(&self.dir).file()?),
        };
        file.write_at(self.written_bytes, &self.last_chunk)?;
        self.written_bytes += self.last_chunk.len() as u64;
        self.chunks.push_back(self.last_chunk.len());
        self.last_chunk.clear();
        Ok(())
    }

    fn read_chunk(&mut self) -> io::Result<Bytes> {
        let Some(len) = self.chunks.pop_front() else { return Ok(std::mem::take(&mut self.last_chunk).into()) };
        let file = self.file.as_ref().expect("a chunk was written");
        let mut chunk = vec![0; len];
        if file.read_at(self.read_bytes, &mut chunk)? < len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.read_bytes += len as u64;
        Ok(chunk.into())
    }

    fn explain(&self, error: &io::Error) -> AdminError {
        let dir = self.dir.display();
        AdminError::new(format!("cannot keep the difference in {dir}: {error}; set TMPDIR to another directory"))
    }
}

fn decode(mut chunk: Bytes) -> io::Result<Vec<Change>> {
    let mut changes = Vec::new();
    while !chunk.is_empty() {
        changes.push(Change::decode_length_delimited(&mut chunk)?);
    }
    Ok(changes)
}
