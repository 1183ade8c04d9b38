//! The backup file: a snapshot's manifest, chunks and trailer, concatenated.
//!
//! `etcdctl snapshot save` requires a *footer* after the trailer: zeros up to a multiple of 512 bytes, then the SHA-256
//! of all preceding bytes. Only the footer's shape is checked, since every part has its own checksum.

use bytes::{Buf, Bytes, BytesMut};

use super::{
    CHUNK_HEADER_BYTES, ChunkVerifier, Manifest, SnapshotError, TRAILER_BYTES, Trailer, chunk_len, corrupt, manifest,
};
use crate::state_keys::machine_key;

/// The most bytes in one part: each was sent in one frame.
const PART_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The footer's hash starts at a multiple of this.
const FOOTER_ALIGN_BYTES: u64 = 512;
const FOOTER_HASH_BYTES: usize = 32;

/// One part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// The first part.
    Manifest(Manifest),
    /// An encoded chunk, for a [`ChunkVerifier`].
    Chunk(Bytes),
    /// The last part.
    Trailer(Trailer),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum NextPart {
    #[default]
    Manifest,
    ChunkOrTrailer,
    FooterOrEnd,
}

/// Splits the bytes of a backup into its parts. [`PartReader::push`] bytes as they arrive, then take all complete
/// parts. After the last bytes, call [`PartReader::finish`].
///
/// It holds no more bytes than were pushed, and no more than one part needs.
#[derive(Debug, Default)]
pub struct PartReader {
    unread: BytesMut,
    expected: NextPart,
    /// The length of all parts so far.
    taken_bytes: u64,
}

impl PartReader {
    /// Appends the next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.unread.extend_from_slice(bytes);
    }

    /// The next part, if it is complete.
    ///
    /// # Errors
    /// The bytes are not the start of the expected part.
    pub fn next_part(&mut self) -> Result<Option<Part>, SnapshotError> {
        let part = match self.expected {
            NextPart::Manifest => {
                let whole = self.take(manifest::HEADER_BYTES, manifest::encoded_len)?;
                whole.map(|bytes| Manifest::decode(&bytes).map(Part::Manifest)).transpose()?
            }
            NextPart::ChunkOrTrailer if self.unread.starts_with(&super::TRAILER_MAGIC) => {
                let whole = self.take(TRAILER_BYTES, |_| Ok(TRAILER_BYTES))?;
                whole.map(|bytes| Trailer::decode(&bytes).map(Part::Trailer)).transpose()?
            }
            NextPart::ChunkOrTrailer => self.take(CHUNK_HEADER_BYTES, chunk_len)?.map(Part::Chunk),
            NextPart::FooterOrEnd if self.is_footer_prefix() => None,
            NextPart::FooterOrEnd => return Err(corrupt("backup", "bytes after the trailer")),
        };
        match part {
            Some(Part::Trailer(_)) => self.expected = NextPart::FooterOrEnd,
            Some(_) => self.expected = NextPart::ChunkOrTrailer,
            None => {}
        }
        Ok(part)
    }

    /// Marks the end of the input.
    ///
    /// # Errors
    /// The backup is not complete.
    pub fn finish(&self) -> Result<(), SnapshotError> {
        let footer_bytes = self.footer_zeros() + FOOTER_HASH_BYTES;
        match self.expected {
            NextPart::FooterOrEnd if [0, footer_bytes].contains(&self.unread.len()) => Ok(()),
            NextPart::FooterOrEnd => Err(corrupt("backup", "bytes after the trailer")),
            NextPart::Manifest => Err(corrupt("backup", "it is not a backup, or its start is missing")),
            NextPart::ChunkOrTrailer => Err(corrupt("backup", "it ends too early")),
        }
    }

    /// Whether the bytes after the trailer are a prefix of a footer.
    fn is_footer_prefix(&self) -> bool {
        let zeros = self.footer_zeros();
        self.unread.len() <= zeros + FOOTER_HASH_BYTES && self.unread.iter().take(zeros).all(|byte| *byte == 0)
    }

    fn footer_zeros(&self) -> usize {
        (self.taken_bytes.next_multiple_of(FOOTER_ALIGN_BYTES) - self.taken_bytes) as usize
    }

    /// The bytes of the next part, if it is complete. `len` computes its length from the header.
    fn take(
        &mut self,
        header_bytes: usize,
        len: impl Fn(&[u8]) -> Result<usize, SnapshotError>,
    ) -> Result<Option<Bytes>, SnapshotError> {
        if self.unread.len() < header_bytes {
            return Ok(None);
        }
        let len = len(&self.unread[..header_bytes])?;
        if len > PART_BYTES_MAX {
            return Err(corrupt("backup", "a part exceeds the maximum size"));
        }
        if self.unread.len() < len {
            return Ok(None);
        }
        let part = Bytes::copy_from_slice(&self.unread[..len]);
        self.unread.advance(len);
        self.taken_bytes += len as u64;
        Ok(Some(part))
    }
}

/// Verifies that the pushed bytes are one complete backup.
#[derive(Debug, Default)]
pub struct BackupVerifier {
    reader: PartReader,
    manifest: Option<Manifest>,
    chunks: ChunkVerifier,
    pairs: u64,
}

impl BackupVerifier {
    /// Checks the next bytes.
    ///
    /// # Errors
    /// A part is corrupt or out of order.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.push_and_visit(bytes, |_| {})
    }

    /// As [`BackupVerifier::push`], and calls `visit` with each state machine key that these bytes complete.
    ///
    /// # Errors
    /// A part is corrupt or out of order.
    pub fn push_and_visit(&mut self, bytes: &[u8], mut visit: impl FnMut(&[u8])) -> Result<(), SnapshotError> {
        self.push_and_visit_pairs(bytes, |key, _| visit(key))
    }

    /// As [`BackupVerifier::push_and_visit`], with the value of each pair.
    ///
    /// # Errors
    /// A part is corrupt or out of order.
    pub fn push_and_visit_pairs(
        &mut self,
        bytes: &[u8],
        mut visit: impl FnMut(&[u8], &Bytes),
    ) -> Result<(), SnapshotError> {
        self.reader.push(bytes);
        while let Some(part) = self.reader.next_part()? {
            match part {
                Part::Manifest(manifest) => self.manifest = Some(manifest),
                Part::Chunk(chunk) => {
                    let pairs = self.chunks.chunk(&chunk)?;
                    for (key, value) in pairs.iter().filter_map(|(key, value)| Some((machine_key(key)?, value))) {
                        self.pairs += 1;
                        visit(&key, value);
                    }
                }
                Part::Trailer(trailer) => self.chunks.finish(&trailer)?,
            }
        }
        Ok(())
    }

    /// The manifest, once it was pushed.
    pub fn manifest(&self) -> Option<&Manifest> {
        self.manifest.as_ref()
    }

    /// Marks the end of the input. Returns the number of state machine pairs.
    ///
    /// # Errors
    /// The backup is not complete.
    pub fn finish(&self) -> Result<u64, SnapshotError> {
        self.reader.finish().map(|()| self.pairs)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::snapshot::ChunkWriter;
    use crate::types::LogId;

    fn backup(pairs: u32) -> (Vec<Part>, Vec<u8>) {
        let manifest = Manifest { applied: Some(LogId::new(3, 7)), ..Manifest::default() };
        let mut bytes = manifest.encode().to_vec();
        let mut parts = vec![Part::Manifest(manifest)];
        let mut writer = ChunkWriter::default();
        for n in 0..pairs {
            writer.push(&n.to_be_bytes(), &[7; 100]).expect("small");
            if n % 3 == 2 {
                parts.extend(writer.finish_chunk().map(Part::Chunk));
            }
        }
        parts.extend(writer.finish_chunk().map(Part::Chunk));
        parts.push(Part::Trailer(writer.trailer()));
        for part in &parts[1..] {
            match part {
                Part::Chunk(chunk) => bytes.extend_from_slice(chunk),
                Part::Trailer(trailer) => bytes.extend_from_slice(&trailer.encode()),
                Part::Manifest(_) => {}
            }
        }
        (parts, bytes)
    }

    fn read(bytes: &[u8], step: usize) -> Result<(Vec<Part>, u64), SnapshotError> {
        let mut reader = PartReader::default();
        let mut parts = Vec::new();
        let mut verifier = BackupVerifier::default();
        for piece in bytes.chunks(step) {
            verifier.push(piece)?;
            reader.push(piece);
            while let Some(part) = reader.next_part()? {
                parts.push(part);
            }
        }
        reader.finish()?;
        Ok((parts, verifier.finish()?))
    }

    #[test]
    fn an_etcdctl_hash_footer_may_follow_a_backup_of_any_length() {
        for value_bytes in 0..512 {
            let mut writer = ChunkWriter::default();
            writer.push(b"k", &vec![7; value_bytes]).expect("small");
            let chunk = writer.finish_chunk().expect("there is a pair");
            let plain = [Manifest::default().encode(), chunk, writer.trailer().encode()].concat();
            let zeros = plain.len().next_multiple_of(512) - plain.len();
            let mut with_footer = [&plain[..], &vec![0; zeros], &[9; 32]].concat();
            assert_eq!(read(&with_footer, 31), Ok(read(&plain, 31).expect("it is intact")));
            assert!(read(&with_footer[..with_footer.len() - 1], 31).is_err());
            assert!(read(&[&with_footer[..], &[0]].concat(), 31).is_err());
            with_footer[plain.len()] = 1;
            assert_eq!(read(&with_footer, 31).is_err(), zeros > 0);
        }
    }

    proptest! {
        #[test]
        fn parts_round_trip_for_any_read_size(pairs in 0_u32..20, step in 1_usize..500) {
            let (parts, bytes) = backup(pairs);
            prop_assert_eq!(read(&bytes, step), Ok((parts, u64::from(pairs))));
        }

        #[test]
        fn corruption_and_truncation_are_detected(
            pairs in 0_u32..20,
            at in any::<prop::sample::Index>(),
            flip in 1..=255_u8,
        ) {
            let (_, mut bytes) = backup(pairs);
            let at = at.index(bytes.len());
            prop_assert!(read(&bytes[..at], 4096).is_err());
            bytes[at] ^= flip;
            prop_assert!(read(&bytes, 4096).is_err());
            bytes[at] ^= flip;
            bytes.push(0);
            prop_assert!(read(&bytes, 4096).is_err());
        }
    }
}
