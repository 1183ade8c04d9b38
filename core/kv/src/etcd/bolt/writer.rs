//! Writes a bbolt file as a stream: each page as soon as it is full, and each branch after its children.
//!
//! The file starts with the position of its root and its length. So the entries are pushed twice: first only their
//! lengths, to [measure](BoltWriter::measuring) the layout, and then their values.

use bytes::{BufMut, Bytes};

use super::{
    BRANCH_PAGE, BUCKET_BYTES, BUCKET_ELEMENT, ELEMENT_BYTES, LEAF_PAGE, MAGIC, META_PAGE, PAGE_HEADER_BYTES, VERSION,
    checksum,
};
use crate::tuning::ETCD_FILES;

const PAGE_BYTES: usize = 4096;
/// Without a free list, bbolt finds the free pages itself.
const NO_FREE_LIST: u64 = u64::MAX;

/// What the meta pages say about a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BoltLayout {
    root: u64,
    pages: u64,
}

/// Builds a file from buckets in name order, each from entries in key order.
pub(crate) struct BoltWriter {
    /// The pages that were not taken yet; `None` while measuring.
    output: Option<Vec<u8>>,
    next_page: u64,
    leaf: Vec<Element>,
    leaf_bytes: usize,
    /// The pages that have no parent yet, by their height.
    levels: Vec<Vec<Child>>,
    buckets: Vec<Element>,
}

struct Element {
    key: Bytes,
    /// Empty while measuring.
    value: Bytes,
    value_len: usize,
}

struct Child {
    first_key: Bytes,
    page: u64,
}

impl BoltLayout {
    pub(crate) fn bytes(self) -> u64 {
        self.pages * PAGE_BYTES as u64
    }
}

impl BoltWriter {
    /// A writer that has no output, and needs no values.
    pub(crate) fn measuring() -> Self {
        Self {
            output: None,
            next_page: 2,
            leaf: Vec::new(),
            leaf_bytes: PAGE_HEADER_BYTES,
            levels: Vec::new(),
            buckets: Vec::new(),
        }
    }

    /// A writer for the entries that were measured to have this layout.
    pub(crate) fn new(layout: BoltLayout) -> Self {
        let mut output = Vec::new();
        for (id, transaction) in [(0, 2), (1, 1)] {
            let mut meta = Vec::new();
            for field in [MAGIC, VERSION, PAGE_BYTES as u32, 0] {
                meta.put_u32_le(field);
            }
            for it in [layout.root, 0, NO_FREE_LIST, layout.pages, transaction] {
                meta.put_u64_le(it);
            }
            meta.put_u64_le(checksum(&meta));
            put_header(&mut output, id, META_PAGE, 0, 1);
            output.extend(meta);
            output.resize(output.len().next_multiple_of(PAGE_BYTES), 0);
        }
        Self { output: Some(output), ..Self::measuring() }
    }

    /// Adds an entry to the open bucket.
    pub(crate) fn push(&mut self, key: Bytes, value: Bytes, value_len: usize) {
        let bytes = ELEMENT_BYTES + key.len() + value_len;
        let capacity = self.leaf_bytes.next_multiple_of(PAGE_BYTES);
        let divisor = ETCD_FILES.leaf_padding_divisor;
        let is_dense = divisor.record(capacity - self.leaf_bytes <= capacity / divisor.get());
        if (is_dense && self.leaf_bytes + bytes > capacity) || ETCD_FILES.leaf_bytes_max.is_reached_by(self.leaf_bytes)
        {
            self.close_leaf();
        }
        self.leaf.push(Element { key, value, value_len });
        self.leaf_bytes += bytes;
    }

    /// Makes a bucket of the entries since the last one.
    pub(crate) fn close_bucket(&mut self, name: &'static str) {
        self.close_leaf();
        let mut height = 0;
        while height + 1 < self.levels.len() || self.levels[height].len() > 1 {
            self.close_branch(height, self.levels[height].len());
            height += 1;
        }
        let value = [self.levels[height][0].page, 0].into_iter().flat_map(u64::to_le_bytes).collect();
        self.buckets.push(Element { key: name.into(), value, value_len: BUCKET_BYTES });
        self.levels.clear();
    }

    /// Writes the top bucket, which ends the file.
    pub(crate) fn finish(&mut self) -> BoltLayout {
        let buckets = std::mem::take(&mut self.buckets);
        BoltLayout { root: self.write_leaf(&buckets, BUCKET_ELEMENT), pages: self.next_page }
    }

    /// The length of the output that is ready.
    pub(crate) fn ready_bytes(&self) -> usize {
        self.output.as_ref().map_or(0, Vec::len)
    }

    pub(crate) fn take_output(&mut self) -> Bytes {
        let Some(output) = &mut self.output else { return Bytes::new() };
        // Enough for the next part unless it has a large value. Growing a buffer would copy it several times.
        let next = Vec::with_capacity(2 * ETCD_FILES.export_part_bytes.get());
        std::mem::replace(output, next).into()
    }

    fn close_leaf(&mut self) {
        let leaf = std::mem::take(&mut self.leaf);
        self.leaf_bytes = PAGE_HEADER_BYTES;
        let first_key = leaf.first().map(|first| Bytes::copy_from_slice(&first.key)).unwrap_or_default();
        let page = self.write_leaf(&leaf, 0);
        self.add_child(0, Child { first_key, page });
    }

    fn add_child(&mut self, height: usize, child: Child) {
        self.levels.resize_with(self.levels.len().max(height + 1), Vec::new);
        self.levels[height].push(child);
        // Two remain for the last branch: bbolt panics when it rebalances an only child.
        let children = ETCD_FILES.branch_children;
        if children.record(self.levels[height].len() == children.get() + 2) {
            self.close_branch(height, children.get());
        }
    }

    fn close_branch(&mut self, height: usize, count: usize) {
        let children: Vec<_> = self.levels[height].drain(..count).collect();
        let data_bytes = children.iter().map(|child| child.first_key.len()).sum();
        let page = self.write_page(BRANCH_PAGE, count, data_bytes, &|output| {
            let mut position = count * ELEMENT_BYTES;
            for Child { first_key, page } in &children {
                output.put_u32_le(position as u32);
                output.put_u32_le(first_key.len() as u32);
                output.put_u64_le(*page);
                position = position + first_key.len() - ELEMENT_BYTES;
            }
            for child in &children {
                output.put_slice(&child.first_key);
            }
        });
        self.add_child(height + 1, Child { first_key: children[0].first_key.clone(), page });
    }

    fn write_leaf(&mut self, elements: &[Element], flags: u32) -> u64 {
        let data_bytes = elements.iter().map(|element| element.key.len() + element.value_len).sum();
        self.write_page(LEAF_PAGE, elements.len(), data_bytes, &|output| {
            let mut position = elements.len() * ELEMENT_BYTES;
            for Element { key, value_len, .. } in elements {
                output.put_u32_le(flags);
                for field in [position, key.len(), *value_len] {
                    output.put_u32_le(field as u32);
                }
                position = position + key.len() + value_len - ELEMENT_BYTES;
            }
            for Element { key, value, .. } in elements {
                output.put_slice(key);
                output.put_slice(value);
            }
        })
    }

    /// Returns the page's id.
    fn write_page(&mut self, flags: u16, count: usize, data_bytes: usize, content: &dyn Fn(&mut Vec<u8>)) -> u64 {
        let id = self.next_page;
        let pages = (PAGE_HEADER_BYTES + count * ELEMENT_BYTES + data_bytes).div_ceil(PAGE_BYTES);
        self.next_page += pages as u64;
        if let Some(output) = &mut self.output {
            let end = output.len() + pages * PAGE_BYTES;
            put_header(output, id, flags, count, pages);
            content(output);
            output.resize(end, 0);
        }
        id
    }
}

fn put_header(output: &mut Vec<u8>, id: u64, flags: u16, count: usize, pages: usize) {
    output.put_u64_le(id);
    output.put_u16_le(flags);
    output.put_u16_le(count as u16);
    output.put_u32_le(pages as u32 - 1);
}
