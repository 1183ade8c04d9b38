//! Downloads and decodes objects. Every error names its object.

use std::fmt::Display;
use std::io;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_core::Entry;
use quorate_core::archive::{LogName, Mark, ObjectDecoder, ObjectName, ObjectPart, Stored, TimelineId, decode_entries};

use super::{Archive, ArchiveError};
use crate::platform::bucket::ObjectBody;
use crate::sync::lock;

/// How many parts of the log are requested at a time. Most are small, so the latency of the bucket would dominate.
const READ_AHEAD: usize = 8;

/// An object whose header has been read.
pub(super) struct ObjectReader {
    pub(super) name: ObjectName,
    archive: Archive,
    body: ObjectBody,
    decoder: ObjectDecoder,
}

/// A part of the log whose header has been read.
pub(super) struct LogReader {
    pub(super) object: ObjectReader,
    pub(super) name: LogName,
    pub(super) marks: Vec<Mark>,
    next_index: u64,
}

impl Archive {
    /// Starts to read an object. Also returns its marks.
    pub(super) async fn read_object(&self, name: ObjectName) -> Result<(ObjectReader, Vec<Mark>), ArchiveError> {
        let body = self.bucket.get(&name.to_string());
        let mut object = ObjectReader { name, archive: self.clone(), body, decoder: ObjectDecoder::new(name) };
        match object.next_part().await? {
            Some(ObjectPart::Header(header)) => Ok((object, header.marks)),
            _ => unreachable!("a decoder returns the header first"),
        }
    }

    /// Starts to read each of these parts of the log.
    pub(super) fn read_logs(
        &self,
        timeline: TimelineId,
        logs: Vec<Stored<LogName>>,
    ) -> BoxStream<'static, Result<LogReader, ArchiveError>> {
        let archive = self.clone();
        let readers = stream::iter(logs).map(move |Stored { name, .. }| {
            let archive = archive.clone();
            async move {
                let (object, marks) = archive.read_object(ObjectName::Log(timeline, name)).await?;
                Ok(LogReader { object, name, marks, next_index: name.first })
            }
        });
        readers.buffered(READ_AHEAD).boxed()
    }

    pub(super) fn invalid_object(&self, name: ObjectName, why: impl Display) -> ArchiveError {
        ArchiveError::Object { url: self.url.clone(), object: name.to_string(), why: why.to_string() }
    }
}

impl ObjectReader {
    /// The next data block; `None` at the verified end of the object.
    pub(super) async fn next_block(&mut self) -> Result<Option<Bytes>, ArchiveError> {
        match self.next_part().await? {
            Some(ObjectPart::Data(block)) => Ok(Some(block)),
            Some(ObjectPart::Header(_)) => unreachable!("an object has one header"),
            None => Ok(None),
        }
    }

    pub(super) fn invalid(&self, why: impl Display) -> ArchiveError {
        self.archive.invalid_object(self.name, why)
    }

    async fn next_part(&mut self) -> Result<Option<ObjectPart>, ArchiveError> {
        loop {
            if let Some(part) = self.decoder.next_part().map_err(|error| self.invalid(error))? {
                return Ok(Some(part));
            }
            let Some(piece) = self.body.try_next().await.map_err(|error| self.download_failed(error))? else {
                return self.decoder.finish().map(|()| None).map_err(|error| self.invalid(error));
            };
            lock(&self.archive.progress).read_bytes += piece.len() as u64;
            self.decoder.push(&piece);
        }
    }

    fn download_failed(&self, error: io::Error) -> ArchiveError {
        match error.kind() {
            io::ErrorKind::InvalidData => self.invalid("it is truncated or altered"),
            io::ErrorKind::NotFound => self.invalid("it was listed, but is gone; it may just have expired"),
            _ => ArchiveError::Bucket(error),
        }
    }
}

impl LogReader {
    /// The next entries; `None` after the last that the name announces.
    pub(super) async fn next_entries(&mut self) -> Result<Option<Vec<Entry>>, ArchiveError> {
        let end = self.name.last.index + 1;
        let Some(block) = self.object.next_block().await? else {
            return if self.next_index == end { Ok(None) } else { Err(self.object.invalid("it lacks entries")) };
        };
        let entries = decode_entries(&block, self.next_index).map_err(|error| self.object.invalid(error))?;
        self.next_index += entries.len() as u64;
        if self.next_index > end { Err(self.object.invalid("it has too many entries")) } else { Ok(Some(entries)) }
    }
}
