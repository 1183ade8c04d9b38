//! Store format 2, with key-value separation: index rows that refer to value files. [`store_file`](crate::store_file)
//! describes the file that holds the index.
//!
//! ```text
//! row        0 | value
//!            1 | file u64 | offset u32 | length u32 | crc32c u32 | head
//! usage      bytes of all keys and rows u64 | for each value file, in ascending order: file u64 | live bytes u64
//! ```
//!
//! A value file is named `values-<generation>-<number>`; these are the high and low halves of `file`. It holds
//! concatenated tails without framing. The checksum is in the row, so lost and misdirected writes are detected. A
//! file's live bytes are the sum of the lengths in all rows that refer to it. All integers are little-endian.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut};

/// The version of an index that has these rows. In version 1 a row is the value itself.
pub const FORMAT_VERSION: u16 = 2;

const INLINE: u8 = 0;
const WITH_TAIL: u8 = 1;

/// The id of a value file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileId(u64);

impl FileId {
    /// The first file that the index of this generation creates.
    pub fn first_of(generation: u64) -> Self {
        Self(generation << 32 | 1)
    }

    /// The id of the next file.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.wrapping_add(1))
    }

    /// The generation of the index that created the file. Later generations may refer to it, too.
    pub fn generation(self) -> u64 {
        self.0 >> 32
    }

    /// The file name.
    pub fn name(self) -> String {
        format!("values-{}-{}", self.generation(), self.0 as u32)
    }

    /// `None` if this is not the name of a value file.
    pub fn parse(name: &str) -> Option<Self> {
        let (generation, number) = name.strip_prefix("values-")?.split_once('-')?;
        let id = Self(u64::from(generation.parse::<u32>().ok()?) << 32 | u64::from(number.parse::<u32>().ok()?));
        (id.name() == name).then_some(id)
    }
}

/// The location of a tail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The value file.
    pub file: FileId,
    /// In bytes.
    pub offset: u32,
    /// In bytes; never 0.
    pub len: u32,
    /// The CRC-32C of the tail.
    pub crc: u32,
}

/// The index row of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRow<'a> {
    /// The start of the value; all of it if there is no tail.
    pub head: &'a [u8],
    /// The location of the rest of the value.
    pub tail: Option<Extent>,
}

impl<'a> StoredRow<'a> {
    /// Appends the encoded row.
    pub fn encode(&self, to: &mut Vec<u8>) {
        to.put_u8(if self.tail.is_some() { WITH_TAIL } else { INLINE });
        if let Some(Extent { file, offset, len, crc }) = self.tail {
            to.put_u64_le(file.0);
            for word in [offset, len, crc] {
                to.put_u32_le(word);
            }
        }
        to.put_slice(self.head);
    }

    /// `None` if these bytes are not a row.
    pub fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let tail = match bytes.try_get_u8().ok()? {
            INLINE => None,
            WITH_TAIL => Some(Extent {
                file: FileId(bytes.try_get_u64_le().ok()?),
                offset: bytes.try_get_u32_le().ok()?,
                len: bytes.try_get_u32_le().ok().filter(|len| *len > 0)?,
                crc: bytes.try_get_u32_le().ok()?,
            }),
            _ => return None,
        };
        Some(Self { head: bytes, tail })
    }
}

/// The space in use in a store's files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileUsage {
    /// The lengths of all keys and rows.
    pub index_bytes: u64,
    /// The live bytes of each value file that has any.
    pub live_bytes: BTreeMap<FileId, u64>,
}

impl FileUsage {
    /// Encodes the usage.
    pub fn encode(&self) -> Vec<u8> {
        let files = self.live_bytes.iter().flat_map(|(file, live)| [file.0, *live]);
        [self.index_bytes].into_iter().chain(files).flat_map(u64::to_le_bytes).collect()
    }

    /// `None` if these bytes are not what [`encode`](Self::encode) returns.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut usage = Self { index_bytes: bytes.try_get_u64_le().ok()?, live_bytes: BTreeMap::new() };
        while !bytes.is_empty() {
            let file = FileId(bytes.try_get_u64_le().ok()?);
            let live = bytes.try_get_u64_le().ok()?;
            if usage.live_bytes.last_key_value().is_some_and(|(last, _)| *last >= file) {
                return None;
            }
            usage.live_bytes.insert(file, live);
        }
        Some(usage)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn rows_usage_and_file_names_round_trip(
            head in vec(any::<u8>(), 0..40),
            tail in proptest::option::of((any::<u64>(), any::<u32>(), 1..=u32::MAX, any::<u32>())),
            live_bytes in btree_map(any::<u64>().prop_map(FileId), any::<u64>(), 0..4),
        ) {
            let tail = tail.map(|(file, offset, len, crc)| Extent { file: FileId(file), offset, len, crc });
            let row = StoredRow { head: &head, tail };
            let mut bytes = Vec::new();
            row.encode(&mut bytes);
            prop_assert_eq!(StoredRow::decode(&bytes), Some(row));
            prop_assert!(live_bytes.keys().all(|file| FileId::parse(&file.name()) == Some(*file)));
            let usage = FileUsage { index_bytes: head.len() as u64, live_bytes };
            prop_assert_eq!(FileUsage::decode(&usage.encode()), Some(usage));
        }

        #[test]
        fn decoding_never_panics(bytes in vec(0..3_u8, 0..60)) {
            let _ = (StoredRow::decode(&bytes), FileUsage::decode(&bytes));
        }
    }

    #[test]
    fn other_names_are_not_value_files() {
        for name in ["values-1", "values-1-", "values-01-1", "values-1-1.bak", "values-4294967296-1", "store-1.db"] {
            assert_eq!(FileId::parse(name), None, "{name}");
        }
    }
}
