//! The file format of bbolt, the B+tree that holds etcd's data. All integers are little-endian.
//!
//! ```text
//! page     id u64 | flags u16 | count u16 | overflow u32 | count elements | their keys and values
//! meta     magic u32 | version u32 | page size u32 | flags u32 | root u64 | sequence u64 | free list u64 |
//!          pages u64 | transaction u64 | FNV-1a of the above u64
//! leaf     flags u32 | position u32 | key length u32 | value length u32
//! branch   position u32 | key length u32 | child u64
//! bucket   root u64 | sequence u64 | a leaf page, if the root is 0
//! ```
//!
//! Pages 0 and 1 are meta pages, and the valid one with the greater transaction counts. No other page has a checksum.
//! A page continues through `overflow` more pages. A position counts from the start of its element. The root is the
//! top bucket, whose values are buckets.

mod reader;
mod writer;

pub(super) use self::reader::{BoltEntry, BoltReader, has_magic};
pub(super) use self::writer::{BoltLayout, BoltWriter};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
const PAGE_HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BUCKET_BYTES: usize = 16;
/// The part of a meta page that its checksum covers.
const META_BYTES: usize = 56;

const BRANCH_PAGE: u16 = 0x01;
const LEAF_PAGE: u16 = 0x02;
const META_PAGE: u16 = 0x04;
/// The flag of a leaf element whose value is a bucket.
const BUCKET_ELEMENT: u32 = 0x01;

fn checksum(meta: &[u8]) -> u64 {
    meta.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}
