//! Reads a bbolt file by walking its trees: unreachable pages hold old data.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use quorate_core::disk::File;

use super::{
    BRANCH_PAGE, BUCKET_BYTES, BUCKET_ELEMENT, ELEMENT_BYTES, LEAF_PAGE, MAGIC, META_BYTES, PAGE_HEADER_BYTES, VERSION,
    checksum,
};
use crate::etcd::error::{EtcdError, EtcdResult, corrupt};

/// The limit on a page with its overflow, and so on the memory that a corrupt header can claim.
const NODE_BYTES_MAX: u64 = 256 << 20;
/// A tree with two children in each branch would need more pages than fit into a file.
const DEPTH_MAX: usize = 48;
/// etcd has a dozen buckets.
const BUCKETS_MAX: usize = 1024;
/// Page sizes are powers of two with these exponents.
const PAGE_BITS: std::ops::RangeInclusive<u32> = 9..=24;

/// An open bbolt file.
#[derive(Clone, Debug)]
pub(crate) struct BoltReader {
    file: Arc<dyn File>,
    meta: Meta,
    buckets: BTreeMap<Bytes, BoltEntry>,
}

/// A key and its value.
#[derive(Clone, Debug)]
pub(crate) struct BoltEntry {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    /// The position of the value in the file.
    pub(crate) offset: u64,
    is_bucket: bool,
}

#[derive(Clone, Copy, Debug)]
struct Meta {
    page_bytes: u64,
    root: u64,
    pages: u64,
    transaction: u64,
}

/// A page with its overflow, or the page of an inline bucket.
struct Node {
    bytes: Bytes,
    offset: u64,
}

/// The state of one walk through a tree.
struct Walk<'a> {
    each: &'a mut dyn FnMut(BoltEntry) -> EtcdResult<()>,
    /// Keys up to this one are skipped.
    after: &'a [u8],
    last_key: Vec<u8>,
    /// A walk that reads more pages than the file has is in a cycle.
    pages_left: u64,
}

/// Whether a file that starts with these bytes is a bbolt file, of either byte order.
pub(crate) fn has_magic(start: &[u8]) -> bool {
    let magic = start.get(PAGE_HEADER_BYTES..).and_then(<[u8]>::first_chunk);
    magic.is_some_and(|magic| [MAGIC.to_le_bytes(), MAGIC.to_be_bytes()].contains(magic))
}

impl BoltReader {
    /// Opens the database in the first `len` bytes of a file.
    pub(crate) fn open(file: Arc<dyn File>, len: u64) -> EtcdResult<Self> {
        let meta = Meta::newest(&*file)?;
        let needed = meta.pages.saturating_mul(meta.page_bytes);
        if needed > len {
            return Err(corrupt(format_args!("the file is incomplete: it has {len} of at least {needed} bytes")));
        }
        let mut reader = Self { file, meta, buckets: BTreeMap::new() };
        let mut buckets = BTreeMap::new();
        reader.walk_from(reader.read_node(meta.root)?, &[], &mut |entry| {
            if !entry.is_bucket || entry.value.len() < BUCKET_BYTES || buckets.len() == BUCKETS_MAX {
                return Err(corrupt("the list of buckets is corrupt"));
            }
            // Copies, so that no page is retained.
            let [key, value] = [&entry.key, &entry.value].map(|bytes| Bytes::copy_from_slice(bytes));
            buckets.insert(key, BoltEntry { key: Bytes::new(), value, ..entry });
            Ok(())
        })?;
        reader.buckets = buckets;
        Ok(reader)
    }

    pub(crate) fn file(&self) -> &Arc<dyn File> {
        &self.file
    }

    pub(crate) fn has_bucket(&self, bucket: &str) -> bool {
        self.buckets.contains_key(bucket.as_bytes())
    }

    /// Calls `each` for the entries of a bucket, in key order. A missing bucket is empty.
    pub(crate) fn each(&self, bucket: &str, each: &mut dyn FnMut(BoltEntry) -> EtcdResult<()>) -> EtcdResult<()> {
        self.each_after(bucket, &[], each)
    }

    /// As [`each`](Self::each), for the keys after this one.
    pub(crate) fn each_after(
        &self,
        bucket: &str,
        after: &[u8],
        each: &mut dyn FnMut(BoltEntry) -> EtcdResult<()>,
    ) -> EtcdResult<()> {
        let Some(BoltEntry { value, offset, .. }) = self.buckets.get(bucket.as_bytes()) else { return Ok(()) };
        let root = match (&value[..]).get_u64_le() {
            0 => Node { bytes: value.slice(BUCKET_BYTES..), offset: offset + BUCKET_BYTES as u64 },
            root => self.read_node(root)?,
        };
        self.walk_from(root, after, &mut |entry| {
            if entry.is_bucket {
                Err(corrupt(format_args!("the bucket {bucket:?} contains another bucket")))
            } else {
                each(entry)
            }
        })
    }

    /// The value of a key. This scans the bucket.
    pub(crate) fn get(&self, bucket: &str, key: &str) -> EtcdResult<Option<Bytes>> {
        let mut found = None;
        self.each(bucket, &mut |entry| {
            if entry.key == key {
                found = Some(entry.value);
            }
            Ok(())
        })?;
        Ok(found)
    }

    fn walk_from(&self, root: Node, after: &[u8], each: &mut dyn FnMut(BoltEntry) -> EtcdResult<()>) -> EtcdResult<()> {
        self.walk(root, 0, &mut Walk { each, after, last_key: Vec::new(), pages_left: self.meta.pages })
    }

    fn walk(&self, node: Node, depth: usize, walk: &mut Walk<'_>) -> EtcdResult<()> {
        let offset = node.offset;
        let invalid = |why| corrupt(format_args!("the page at byte {offset} is corrupt: {why}"));
        let pages = node.bytes.len() as u64 / self.meta.page_bytes;
        walk.pages_left = walk.pages_left.checked_sub(pages).ok_or_else(|| invalid("it is in the tree twice"))?;
        let (flags, elements) = node.elements().ok_or_else(|| invalid("its elements exceed it"))?;
        if flags == BRANCH_PAGE && depth < DEPTH_MAX && !elements.is_empty() {
            let mut children = Vec::new();
            for (index, element) in elements.chunks(ELEMENT_BYTES).enumerate() {
                // The earlier children have only lesser keys.
                if node.first_key(index, element).is_some_and(|key| !key.is_empty() && key <= walk.after) {
                    children.clear();
                }
                children.push((&element[8..]).get_u64_le());
            }
            drop(node);
            return children.into_iter().try_for_each(|child| self.walk(self.read_node(child)?, depth + 1, walk));
        }
        if flags != LEAF_PAGE {
            return Err(invalid("it is not a valid branch or leaf"));
        }
        for (index, element) in elements.chunks(ELEMENT_BYTES).enumerate() {
            let entry = node.entry(index, element).ok_or_else(|| invalid("a key or a value exceeds it"))?;
            if entry.key <= walk.last_key {
                return Err(invalid("its keys are out of order"));
            }
            entry.key[..].clone_into(&mut walk.last_key);
            if entry.key > walk.after {
                (walk.each)(entry)?;
            }
        }
        Ok(())
    }

    fn read_node(&self, id: u64) -> EtcdResult<Node> {
        let Meta { page_bytes, pages, .. } = self.meta;
        if !(2..pages).contains(&id) {
            return Err(corrupt(format_args!("the tree refers to page {id}, and the file has {pages} pages")));
        }
        let offset = id * page_bytes;
        let mut bytes = vec![0; page_bytes as usize];
        self.read_exact(offset, &mut bytes)?;
        let len = 1 + u64::from((&bytes[12..]).get_u32_le());
        if (&bytes[..]).get_u64_le() != id || len > pages - id {
            return Err(corrupt(format_args!("the page at byte {offset} is corrupt: its header is invalid")));
        }
        if len * page_bytes > NODE_BYTES_MAX {
            let why = "exceeds 256 MiB: it is corrupt, or its values are too large for Quorate";
            return Err(corrupt(format_args!("the page at byte {offset} {why}")));
        }
        bytes.resize((len * page_bytes) as usize, 0);
        self.read_exact(offset + page_bytes, &mut bytes[page_bytes as usize..])?;
        Ok(Node { bytes: bytes.into(), offset })
    }

    fn read_exact(&self, offset: u64, to: &mut [u8]) -> EtcdResult<()> {
        let is_complete = to.is_empty() || self.file.read_at(offset, to)? == to.len();
        if is_complete { Ok(()) } else { Err(corrupt("the file was truncated while it was read")) }
    }
}

impl Node {
    /// The page's flags and its array of elements.
    fn elements(&self) -> Option<(u16, &[u8])> {
        let mut header = self.bytes.get(8..PAGE_HEADER_BYTES)?;
        let flags = header.get_u16_le();
        let count = usize::from(header.get_u16_le());
        Some((flags, self.bytes.get(PAGE_HEADER_BYTES..PAGE_HEADER_BYTES + count * ELEMENT_BYTES)?))
    }

    /// The key of a branch element, which is the first key below its child.
    fn first_key(&self, index: usize, mut element: &[u8]) -> Option<&[u8]> {
        let start = (PAGE_HEADER_BYTES + index * ELEMENT_BYTES).checked_add(element.get_u32_le() as usize)?;
        self.bytes.get(start..start.checked_add(element.get_u32_le() as usize)?)
    }

    fn entry(&self, index: usize, mut element: &[u8]) -> Option<BoltEntry> {
        let is_bucket = element.get_u32_le() & BUCKET_ELEMENT != 0;
        let mut after = |at: usize| at.checked_add(element.get_u32_le() as usize);
        let key = after(PAGE_HEADER_BYTES + index * ELEMENT_BYTES)?;
        let value = after(key)?;
        let end = after(value).filter(|end| *end <= self.bytes.len())?;
        let offset = self.offset + value as u64;
        Some(BoltEntry { key: self.bytes.slice(key..value), value: self.bytes.slice(value..end), offset, is_bucket })
    }
}

impl Meta {
    /// A crash can tear either page. Without the first, the position of the second is unknown.
    fn newest(file: &dyn File) -> EtcdResult<Self> {
        let first = Self::read(file, 0)?;
        let mut second = None;
        for offset in PAGE_BITS.map(|bits| 1 << bits).filter(|at| first.is_none_or(|first| first.page_bytes == *at)) {
            second = second.or(Self::read(file, offset)?.filter(|second| second.page_bytes == offset));
        }
        let newest = second.into_iter().chain(first).max_by_key(|meta| meta.transaction);
        newest.ok_or_else(|| corrupt("it is not an etcd database, or its first two pages are corrupt"))
    }

    fn read(file: &dyn File, offset: u64) -> EtcdResult<Option<Self>> {
        let mut page = [0; PAGE_HEADER_BYTES + META_BYTES + 8];
        file.read_at(offset, &mut page)?;
        let (mut fields, mut stored) = page[PAGE_HEADER_BYTES..].split_at(META_BYTES);
        let is_intact = checksum(fields) == stored.get_u64_le();
        let magic = fields.get_u32_le();
        let version = fields.get_u32_le();
        let page_bytes = fields.get_u32_le();
        if offset == 0 && magic == MAGIC.swap_bytes() {
            let why = "a big-endian machine wrote the database; copy it with `quorate import` from a running etcd";
            return Err(EtcdError::Unsupported(why.to_owned()));
        }
        if !is_intact || magic != MAGIC || !page_bytes.is_power_of_two() || !PAGE_BITS.contains(&page_bytes.ilog2()) {
            return Ok(None);
        }
        if version != VERSION {
            let why = format!("the database has bbolt format {version}, and Quorate reads format {VERSION}");
            return Err(EtcdError::Unsupported(why));
        }
        fields.advance(4);
        let [root, _, _, pages, transaction] = std::array::from_fn(|_| fields.get_u64_le());
        Ok(Some(Self { page_bytes: page_bytes.into(), root, pages, transaction }))
    }
}
