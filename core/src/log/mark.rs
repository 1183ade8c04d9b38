//! The WAL mark: a file outside the WAL that names a batch that was durable. A WAL that has lost its end at a batch or
//! segment boundary looks like one that was never longer. With the mark, recovery can tell the two apart.
//!
//! The mark is a position in the stream of batches, not a Raft index. Truncations, purges and snapshots are records in
//! that stream, so it only grows, also under a binary that ignores the mark. A mark that lags is therefore still true.
//!
//! The file has two blocks of 4096 bytes, each with one *slot* (little endian) and then zeros:
//!
//! ```text
//!  0         8         12         28         36        44       52    56
//! +---------+---------+----------+----------+---------+--------+-----+
//! | magic   | version | log uuid | sequence | segment | offset | crc |
//! | QRMARK1 | u32     | u128     | u64      | u64     | u64    | u32 |
//! +---------+---------+----------+----------+---------+--------+-----+
//! ```
//!
//! The valid slot with the higher sequence counts. The file is created atomically, and an update overwrites the other
//! slot, so a torn write leaves the previous mark.

use bytes::Buf;

use super::format::{BLOCK_BYTES, FORMAT_VERSION, HeaderError};

/// The file's name in the data directory.
pub const FILE_NAME: &str = "wal-mark";
const MAGIC: &[u8; 8] = b"QRMARK1\n";
/// The length of a slot in bytes, without its CRC.
const FIELDS_BYTES: usize = 52;

/// A batch that was durable. Never a seal, whose loss is harmless.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogMark {
    /// The uuid of the log.
    pub uuid: u128,
    /// The number of the batch, counted over the life of the log.
    pub sequence: u64,
    /// The batch's segment.
    pub segment: u64,
    /// The batch's offset in the segment, in bytes.
    pub offset: u64,
}

impl LogMark {
    /// The block of one slot.
    pub fn encode(&self) -> Vec<u8> {
        let mut block = Vec::with_capacity(BLOCK_BYTES as usize);
        block.extend_from_slice(MAGIC);
        block.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
        block.extend_from_slice(&self.uuid.to_le_bytes());
        block.extend_from_slice(&self.sequence.to_le_bytes());
        block.extend_from_slice(&self.segment.to_le_bytes());
        block.extend_from_slice(&self.offset.to_le_bytes());
        block.extend_from_slice(&crc32c::crc32c(&block).to_le_bytes());
        block.resize(BLOCK_BYTES as usize, 0);
        block
    }

    fn decode(block: &[u8]) -> Result<Self, HeaderError> {
        let (fields, rest) = block.split_at_checked(FIELDS_BYTES).ok_or(HeaderError::Invalid)?;
        if !rest.starts_with(&crc32c::crc32c(fields).to_le_bytes()) {
            return Err(HeaderError::Invalid);
        }
        let mut fields = fields.strip_prefix(MAGIC).ok_or(HeaderError::Invalid)?;
        let version = fields.get_u32_le();
        if version != FORMAT_VERSION {
            return Err(HeaderError::UnknownVersion(version));
        }
        Ok(Self {
            uuid: fields.get_u128_le(),
            sequence: fields.get_u64_le(),
            segment: fields.get_u64_le(),
            offset: fields.get_u64_le(),
        })
    }
}

/// The content of the file: the mark, and the slot that holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredMark {
    /// The newest mark.
    pub mark: LogMark,
    /// The offset of its slot, in bytes.
    slot_at: u64,
}

impl StoredMark {
    /// A new file with this mark, and its bytes.
    pub fn create(mark: LogMark) -> (Self, Vec<u8>) {
        (Self { mark, slot_at: 0 }, mark.encode().repeat(2))
    }

    /// Reads the file.
    ///
    /// # Errors
    /// Neither slot is valid, or a newer version wrote one.
    pub fn decode(file: &[u8]) -> Result<Self, HeaderError> {
        let mut newest: Option<Self> = None;
        for slot_at in [0, BLOCK_BYTES] {
            match LogMark::decode(file.get(slot_at as usize..).unwrap_or_default()) {
                Ok(mark) if newest.is_none_or(|other| other.mark.sequence < mark.sequence) => {
                    newest = Some(Self { mark, slot_at });
                }
                Ok(_) | Err(HeaderError::Invalid) => {}
                Err(newer) => return Err(newer),
            }
        }
        newest.ok_or(HeaderError::Invalid)
    }

    /// The content after an update. Write the [encoded](LogMark::encode) mark at its [`slot_at`](Self::slot_at).
    pub fn updated(self, mark: LogMark) -> Self {
        Self { mark, slot_at: BLOCK_BYTES - self.slot_at }
    }

    /// The offset of the mark's slot in the file, in bytes.
    pub fn slot_at(&self) -> u64 {
        self.slot_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(sequence: u64) -> LogMark {
        LogMark { uuid: 5 << 90, sequence, segment: 3, offset: sequence * BLOCK_BYTES }
    }

    #[test]
    fn a_torn_or_corrupt_update_leaves_the_previous_mark() {
        let (mut stored, mut file) = StoredMark::create(mark(1));
        for sequence in 2..6 {
            let next = stored.updated(mark(sequence));
            let at = next.slot_at() as usize;
            file[at..at + BLOCK_BYTES as usize].copy_from_slice(&next.mark.encode());
            assert_eq!(StoredMark::decode(&file), Ok(next));
            for bit in 0..(FIELDS_BYTES + 4) * 8 {
                let mut torn = file.clone();
                torn[at + bit / 8] ^= 1 << (bit % 8);
                assert_eq!(StoredMark::decode(&torn), Ok(stored), "bit {bit}");
            }
            stored = next;
        }
    }

    #[test]
    fn a_file_without_a_valid_slot_is_invalid_and_a_newer_slot_is_reported() {
        let (_, mut file) = StoredMark::create(mark(1));
        for len in 0..FIELDS_BYTES + 4 {
            assert_eq!(StoredMark::decode(&file[..len]), Err(HeaderError::Invalid), "length {len}");
        }
        assert_eq!(StoredMark::decode(&vec![0; file.len()]), Err(HeaderError::Invalid));
        file[8] = 2;
        let crc = crc32c::crc32c(&file[..FIELDS_BYTES]);
        file[FIELDS_BYTES..FIELDS_BYTES + 4].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(StoredMark::decode(&file), Err(HeaderError::UnknownVersion(2)));
    }
}
