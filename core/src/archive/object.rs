//! The content of a base or a part of the log, before encryption. All integers are little-endian.
//!
//! ```text
//! object   "QARC" | version u16 | 0 u16 | header block | data blocks | empty block
//! block    stored len u32 | len u32 | crc32c u32 | stored bytes
//! stored   an LZ4 block; or the bytes themselves, if both lengths are equal
//! crc32c   over both lengths and the stored bytes, continuing that of the previous block
//!
//! header   name len u16 | name | marks × [ index u64 | revision u64 | time u64 | since u64 | digest u64 ]
//! ```
//!
//! The header repeats the object's name, so a renamed object is detected. The data blocks of a base concatenate to a
//! [backup](crate::snapshot). Each data block of the log has whole entries, as [WAL records](crate::log::record).

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{Mark, ObjectName, Point, Timestamp};
use crate::format_version::newer_format;
use crate::log::record::{self, Record};
use crate::{Digest, Entry};

/// The version of objects that this code writes, and the only one that it reads.
pub const FORMAT_VERSION: u16 = 1;

const MAGIC: [u8; 4] = *b"QARC";
const PREAMBLE_BYTES: usize = 8;
const BLOCK_HEADER_BYTES: usize = 12;
const MARK_BYTES: usize = 40;
/// Above the largest command or part of a backup, together with the entries that share its block.
const BLOCK_BYTES_MAX: usize = 32 << 20;
/// LZ4 cannot compress by a higher factor.
const EXPANSION_MAX: usize = 255;

/// Why bytes are not the expected object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ObjectError {
    /// Written by a newer version.
    #[error("{}", newer_format(.0, FORMAT_VERSION))]
    UnknownVersion(u16),
    /// The object was uploaded under this other name.
    #[error("it was renamed: it was uploaded as {}", .0.escape_debug())]
    Renamed(String),
    /// The end is missing.
    #[error("it is truncated")]
    Truncated,
    /// The content is not what was uploaded.
    #[error("it is corrupt: {0}")]
    Corrupt(&'static str),
}

/// The first block of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The marks within a part of the log, in order. The last is at its last entry. A base has none.
    pub marks: Vec<Mark>,
}

/// A decoded block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectPart {
    /// The first block.
    Header(Header),
    /// A later block.
    Data(Bytes),
}

/// Encodes an object block by block.
#[derive(Debug)]
pub struct ObjectEncoder {
    crc: u32,
}

impl ObjectEncoder {
    /// Returns an encoder, and the first bytes of the object.
    pub fn start(name: ObjectName, marks: &[Mark]) -> (Self, Bytes) {
        let name = name.to_string();
        let mut header = Vec::with_capacity(2 + name.len() + marks.len() * MARK_BYTES);
        header.put_u16_le(u16::try_from(name.len()).expect("a name has a few numbers"));
        header.put_slice(name.as_bytes());
        for Mark { point, since, digest } in marks {
            header.put_u64_le(point.index);
            header.put_u64_le(point.revision);
            header.put_u64_le(point.time.unix_millis());
            header.put_u64_le(since.unix_millis());
            header.put_u64_le(digest.to_number());
        }
        let mut encoder = Self { crc: 0 };
        let start = [&MAGIC[..], &FORMAT_VERSION.to_le_bytes(), &[0, 0], &encoder.block(&header)].concat();
        (encoder, start.into())
    }

    /// The next block.
    ///
    /// # Panics
    /// If `data` is empty, or larger than any block of a node.
    pub fn block(&mut self, data: &[u8]) -> Bytes {
        assert!((1..=BLOCK_BYTES_MAX).contains(&data.len()), "a block of {} bytes could not be decoded", data.len());
        let mut block = vec![0; BLOCK_HEADER_BYTES + lz4_flex::block::get_maximum_output_size(data.len())];
        let compressed = lz4_flex::block::compress_into(data, &mut block[BLOCK_HEADER_BYTES..]);
        match compressed.ok().filter(|len| *len < data.len()) {
            Some(len) => block.truncate(BLOCK_HEADER_BYTES + len),
            None => {
                block.truncate(BLOCK_HEADER_BYTES);
                block.extend_from_slice(data);
            }
        }
        self.seal(block, data.len())
    }

    /// The last bytes of the object.
    pub fn finish(mut self) -> Bytes {
        self.seal(vec![0; BLOCK_HEADER_BYTES], 0)
    }

    /// Fills in the header of a block.
    fn seal(&mut self, mut block: Vec<u8>, len: usize) -> Bytes {
        let (header, stored) = block.split_at_mut(BLOCK_HEADER_BYTES);
        header[..4].copy_from_slice(&(stored.len() as u32).to_le_bytes());
        header[4..8].copy_from_slice(&(len as u32).to_le_bytes());
        self.crc = next_crc(self.crc, header, stored);
        header[8..].copy_from_slice(&self.crc.to_le_bytes());
        block.into()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Preamble,
    Header,
    Data,
    Nothing,
}

/// Decodes an object. [`push`](Self::push) bytes as they arrive, and take all complete parts. After the last bytes,
/// call [`finish`](Self::finish).
#[derive(Debug)]
pub struct ObjectDecoder {
    name: ObjectName,
    unread: BytesMut,
    expected: Expected,
    crc: u32,
}

impl ObjectDecoder {
    /// A decoder of the object that is listed under this name.
    pub fn new(name: ObjectName) -> Self {
        Self { name, unread: BytesMut::new(), expected: Expected::Preamble, crc: 0 }
    }

    /// Appends the next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.unread.extend_from_slice(bytes);
    }

    /// The next part, if it is complete.
    ///
    /// # Errors
    /// The bytes are not those of this object.
    pub fn next_part(&mut self) -> Result<Option<ObjectPart>, ObjectError> {
        loop {
            match self.expected {
                Expected::Preamble if self.unread.len() < PREAMBLE_BYTES => return Ok(None),
                Expected::Preamble => {
                    check_preamble(&self.unread.split_to(PREAMBLE_BYTES))?;
                    self.expected = Expected::Header;
                }
                Expected::Header => {
                    let Some(block) = self.next_block()? else { return Ok(None) };
                    self.expected = Expected::Data;
                    return decode_header(self.name, block).map(|header| Some(ObjectPart::Header(header)));
                }
                Expected::Data => match self.next_block()? {
                    Some(block) if block.is_empty() => self.expected = Expected::Nothing,
                    block => return Ok(block.map(ObjectPart::Data)),
                },
                Expected::Nothing if self.unread.is_empty() => return Ok(None),
                Expected::Nothing => return Err(ObjectError::Corrupt("it has bytes after its end")),
            }
        }
    }

    /// Marks the end of the input.
    ///
    /// # Errors
    /// The object is not complete.
    pub fn finish(&self) -> Result<(), ObjectError> {
        if self.expected == Expected::Nothing { Ok(()) } else { Err(ObjectError::Truncated) }
    }

    fn next_block(&mut self) -> Result<Option<Bytes>, ObjectError> {
        let Some(mut header) = self.unread.get(..BLOCK_HEADER_BYTES) else { return Ok(None) };
        let stored_len = header.get_u32_le() as usize;
        let len = header.get_u32_le() as usize;
        let crc = header.get_u32_le();
        if len > BLOCK_BYTES_MAX || stored_len > len || len > stored_len * EXPANSION_MAX {
            return Err(ObjectError::Corrupt("a block has an impossible length"));
        }
        if self.unread.len() < BLOCK_HEADER_BYTES + stored_len {
            return Ok(None);
        }
        let header = self.unread.split_to(BLOCK_HEADER_BYTES);
        let stored = self.unread.split_to(stored_len).freeze();
        self.crc = next_crc(self.crc, &header, &stored);
        if self.crc != crc {
            return Err(ObjectError::Corrupt("a block has a wrong checksum"));
        }
        if stored_len == len {
            return Ok(Some(stored));
        }
        let mut data = vec![0; len];
        match lz4_flex::block::decompress_into(&stored, &mut data) {
            Ok(written) if written == len => Ok(Some(data.into())),
            _ => Err(ObjectError::Corrupt("a block cannot be decompressed")),
        }
    }
}

/// Appends an entry to a data block of the log.
pub fn encode_entry(entry: Entry, block: &mut Vec<u8>) {
    record::encode(&Record::Entry(entry), block);
}

/// The entries in a data block of the log, which must start at index `first`.
///
/// # Errors
/// The block has anything else.
pub fn decode_entries(block: &Bytes, first: u64) -> Result<Vec<Entry>, ObjectError> {
    let mut entries = Vec::new();
    let mut offset = 0;
    while offset < block.len() {
        let Ok(Some((Record::Entry(entry), end))) = record::decode_at(block, offset) else {
            return Err(ObjectError::Corrupt("an entry cannot be decoded"));
        };
        if entry.log_id.index.checked_sub(first) != Some(entries.len() as u64) {
            return Err(ObjectError::Corrupt("its entries are not consecutive"));
        }
        entries.push(entry);
        offset = end;
    }
    Ok(entries)
}

fn next_crc(previous: u32, header: &[u8], stored: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(previous, &header[..8]), stored)
}

fn check_preamble(preamble: &[u8]) -> Result<(), ObjectError> {
    if preamble[..4] != MAGIC || preamble[6..] != [0, 0] {
        return Err(ObjectError::Corrupt("it does not start like an object of an archive"));
    }
    match u16::from_le_bytes([preamble[4], preamble[5]]) {
        FORMAT_VERSION => Ok(()),
        version => Err(ObjectError::UnknownVersion(version)),
    }
}

fn decode_header(name: ObjectName, mut block: Bytes) -> Result<Header, ObjectError> {
    let malformed = ObjectError::Corrupt("its header cannot be decoded");
    let name_len = block.try_get_u16_le().ok().map(usize::from).filter(|len| *len <= block.len());
    let original = block.split_to(name_len.ok_or(malformed.clone())?);
    if original != name.to_string() {
        return Err(ObjectError::Renamed(String::from_utf8_lossy(&original).into_owned()));
    }
    if !block.len().is_multiple_of(MARK_BYTES) {
        return Err(malformed);
    }
    let marks: Vec<_> = block.chunks(MARK_BYTES).map(decode_mark).collect();
    let fits_name = match name {
        ObjectName::Log(_, log) => {
            marks.is_sorted_by(|a, b| a.point.index < b.point.index)
                && marks.first().is_some_and(|first| first.point.index >= log.first)
                && marks.last().is_some_and(|last| last.point == log.last)
        }
        ObjectName::Base(..) | ObjectName::Restore(_) => marks.is_empty(),
    };
    if fits_name { Ok(Header { marks }) } else { Err(malformed) }
}

fn decode_mark(mut bytes: &[u8]) -> Mark {
    let index = bytes.get_u64_le();
    let revision = bytes.get_u64_le();
    let time = Timestamp::from_unix_millis(bytes.get_u64_le());
    let since = Timestamp::from_unix_millis(bytes.get_u64_le());
    Mark { point: Point { index, revision, time }, since, digest: Digest::from_number(bytes.get_u64_le()) }
}
