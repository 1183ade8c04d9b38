//! Walks the B-trees of an index file, and skips the pages that are unreadable.
//!
//! redb cannot do that: it rejects all reads after its first error, and does not open without its free-space records.
//! So this module reads its file format, version 3. All keys and values of the tables read here have variable length.
//!
//! ```text
//! header  9: flags, bit 0 selects the slot | 16: header pages of a region u32 | 20: its data pages u32 | 64: 2 slots
//! slot    0: version u8 | 1: has a root u8 | 8: the root of the tree of tables, u64; 128 bytes in all
//! table   9: has a root u8 | 10: its root u64
//! leaf    1 u8 | 2: n u16 | 4: n ends of keys, u32 | n ends of values, u32 | keys | values
//! branch  2 u8 | 2: n u16 | 8: n + 1 checksums, u128 | n + 1 children, u64 | n ends of keys, u32 | keys
//! ```
//!
//! Child `i` of a branch has the keys after key `i - 1`, up to and including key `i`.

use std::io;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::{ControlFlow, RangeBounds};

use bytes::{Buf, Bytes};
use quorate_core::store_file::BLOCK_BYTES;

use crate::store::bounds::{KeyBounds, ScanDirection, is_empty};
use crate::store::redb::StoreFile;
use crate::store::{Result, StoreError};

const REDB_VERSION: u8 = 3;
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

/// The number of a page, which encodes its region, its index there, and its size.
#[derive(Clone, Copy)]
pub(super) struct PageNumber(u64);

/// The keys that a page can hold.
pub(super) type PageBounds = (Bound<Bytes>, Bound<Bytes>);

/// What a walk meets.
pub(super) enum TreeItem {
    Pair(Bytes, Bytes),
    /// An unreadable page, and so all pages below it.
    Gap(PageBounds),
}

type Visitor<'a> = &'a mut dyn FnMut(TreeItem) -> ControlFlow<()>;

/// The last commit of an index file.
pub(super) struct Trees {
    file: StoreFile,
    region_header_blocks: u64,
    region_blocks: u64,
    tables: Option<PageNumber>,
}

impl Trees {
    pub(super) fn open(file: StoreFile) -> Result<Self> {
        let mut header = vec![0; BLOCK_BYTES];
        file.blocks.get(0, &mut header).map_err(|error| StoreError::io(&file.path, error))?;
        let slot = &header[64 + 128 * usize::from(header[9] & 1)..];
        if !header.starts_with(b"redb") || slot[0] != REDB_VERSION {
            return Err(StoreError::corrupt(&file.path, "it has no commit in a known format"));
        }
        let region_header_blocks = u64::from((&header[16..]).get_u32_le());
        let region_blocks = region_header_blocks + u64::from((&header[20..]).get_u32_le());
        let tables = (slot[1] != 0).then(|| PageNumber((&slot[8..]).get_u64_le()));
        Ok(Self { file, region_header_blocks, region_blocks, tables })
    }

    /// The root of a table; `None` if the table is missing or empty.
    pub(super) fn table(&self, name: &str) -> Result<Option<PageNumber>> {
        let table = self.get(self.tables, name)?.unwrap_or_default();
        let has_root = table.get(9).is_some_and(|flag| *flag != 0);
        let root = table.get(10..).and_then(|mut root| root.try_get_u64_le().ok());
        Ok(root.filter(|_| has_root).map(PageNumber))
    }

    /// The value of a key. Fails if its page is unreadable.
    pub(super) fn get(&self, root: Option<PageNumber>, key: &str) -> Result<Option<Bytes>> {
        let only = Included(key.as_bytes());
        let mut found = Ok(None);
        self.walk(root, (only, only), ScanDirection::Forward, &mut |item| {
            found = match item {
                TreeItem::Pair(_, value) => Ok(Some(value)),
                TreeItem::Gap(_) => Err(StoreError::corrupt(&self.file.path, format!("{key:?} is unreadable"))),
            };
            ControlFlow::Break(())
        })?;
        found
    }

    /// Visits the pairs and the gaps in a range. Fails only for an error that is not about the data.
    pub(super) fn walk(
        &self,
        root: Option<PageNumber>,
        range: KeyBounds<'_>,
        direction: ScanDirection,
        each: Visitor<'_>,
    ) -> Result<()> {
        let mut pending = Vec::from_iter(root.map(|root| (root, (Unbounded, Unbounded))));
        while let Some((number, bounds)) = pending.pop() {
            let flow = match self.read(number)?.and_then(Page::parse) {
                Some(page) if page.kind == LEAF => page.visit_pairs(range, direction, each),
                Some(page) if page.divides(&bounds) => {
                    let first = pending.len();
                    pending.extend(page.children(&bounds, range));
                    if direction == ScanDirection::Forward {
                        pending[first..].reverse();
                    }
                    ControlFlow::Continue(())
                }
                _ => each(TreeItem::Gap(bounds)),
            };
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// `None` if the page is unreadable.
    fn read(&self, PageNumber(number): PageNumber) -> Result<Option<Bytes>> {
        let order = number >> 59;
        let index = number & (0xf_ffff >> order);
        let region = (number >> 20) & 0xf_ffff;
        let first = 1 + region * self.region_blocks + self.region_header_blocks + (index << order);
        let mut page = Vec::new();
        // Block by block, so that a wrong size allocates no more than the file has.
        for block in first..first + (1 << order) {
            let start = page.len();
            page.resize(start + BLOCK_BYTES, 0);
            match self.file.blocks.get(block, &mut page[start..]) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(None),
                Err(error) => {
                    let error = StoreError::io(&self.file.path, error);
                    return if error.is_bad_data() { Ok(None) } else { Err(error) };
                }
            }
        }
        Ok(Some(page.into()))
    }
}

/// A leaf or a branch whose offsets are valid.
struct Page {
    kind: u8,
    bytes: Bytes,
    keys: usize,
    /// The start of the first key, the ends of the keys, and in a leaf the ends of the values.
    offsets: Vec<usize>,
}

impl Page {
    /// `bytes` are at least one block.
    fn parse(bytes: Bytes) -> Option<Self> {
        let kind = bytes[0];
        let keys = usize::from((&bytes[2..]).get_u16_le());
        let (ends_at, ends) = match kind {
            LEAF => (4, 2 * keys),
            BRANCH => (8 + 24 * (keys + 1), keys),
            _ => return None,
        };
        let start = ends_at + 4 * ends;
        let ends = bytes.get(ends_at..start)?.as_chunks().0.iter().map(|end| u32::from_le_bytes(*end) as usize);
        let offsets: Vec<_> = std::iter::once(start).chain(ends).collect();
        let is_valid = offsets.is_sorted() && *offsets.last()? <= bytes.len();
        is_valid.then_some(Self { kind, bytes, keys, offsets })
    }

    /// Key `at`, or after the keys a value.
    fn field(&self, at: usize) -> &[u8] {
        &self.bytes[self.offsets[at]..self.offsets[at + 1]]
    }

    fn shared_field(&self, at: usize) -> Bytes {
        self.bytes.slice_ref(self.field(at))
    }

    fn visit_pairs(&self, range: KeyBounds<'_>, direction: ScanDirection, each: Visitor<'_>) -> ControlFlow<()> {
        let wanted = (0..self.keys).filter(|at| RangeBounds::<[u8]>::contains(&range, self.field(*at)));
        let pair = |at| TreeItem::Pair(self.shared_field(at), self.shared_field(self.keys + at));
        direction.of(wanted).map(pair).try_for_each(each)
    }

    /// Whether the branch gives each child a smaller range than its own. This rules out a cycle of pages.
    fn divides(&self, (from, to): &PageBounds) -> bool {
        let keys = || (0..self.keys).map(|at| self.field(at));
        let is_inside = |key| !is_empty(borrowed(from), Included(key)) && !is_empty(Excluded(key), borrowed(to));
        self.keys > 0 && keys().is_sorted() && keys().take(1).chain(keys().next_back()).all(is_inside)
    }

    /// The children that may have keys of the range, in order.
    fn children(&self, bounds: &PageBounds, (from, to): KeyBounds<'_>) -> Vec<(PageNumber, PageBounds)> {
        let is_before = |at: usize| at < self.keys && is_empty(from, Included(self.field(at)));
        let is_after = |at: usize| at > 0 && is_empty(Excluded(self.field(at - 1)), to);
        let numbers_at = 8 + 16 * (self.keys + 1);
        let child = |at: usize| {
            let number = PageNumber((&self.bytes[numbers_at + 8 * at..]).get_u64_le());
            let start = if at == 0 { bounds.0.clone() } else { Excluded(self.shared_field(at - 1)) };
            let end = if at == self.keys { bounds.1.clone() } else { Included(self.shared_field(at)) };
            (number, (start, end))
        };
        (0..=self.keys).skip_while(|at| is_before(*at)).take_while(|at| !is_after(*at)).map(child).collect()
    }
}

pub(super) fn borrowed(bound: &Bound<Bytes>) -> Bound<&[u8]> {
    bound.as_ref().map(AsRef::as_ref)
}
