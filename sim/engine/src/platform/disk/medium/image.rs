//! The bytes of a file, in the page cache or on the medium.

use std::collections::BTreeMap;

use bytes::Bytes;

/// The unit in which a disk writes, in bytes.
pub const SECTOR: u64 = 512;
pub(super) const PAGE: u64 = 4096;
const SECTORS_PER_PAGE: u64 = PAGE / SECTOR;

/// [`PAGE`] bytes. A page that was written whole is a slice of the written buffer, in the cache and on the medium.
type CachePage = Bytes;

/// Sparse content: a missing page is all zeros, and so is the part of a page past the length.
#[derive(Clone, Debug, Default)]
pub struct FileImage {
    /// The length in bytes.
    pub len: u64,
    pub(super) pages: BTreeMap<u64, CachePage>,
}

/// The data that undoes one change of an image.
#[derive(Debug)]
pub(crate) struct Undo {
    len: u64,
    pages: Vec<(u64, Option<CachePage>)>,
}

/// A change of a file's content or length.
#[derive(Clone, Debug)]
pub enum FileChange {
    /// Writes bytes, and extends the file if they end after it.
    Write {
        /// The position of the first byte.
        offset: u64,
        /// The bytes.
        data: Bytes,
    },
    /// Truncates the file, or extends it with zeros.
    SetLen(u64),
}

/// Splits `offset..offset + len` at multiples of `unit`: (unit number, offset of the piece, its length).
pub(super) fn pieces(offset: u64, len: u64, unit: u64) -> impl Iterator<Item = (u64, u64, u64)> {
    let end = offset + len;
    (offset / unit..end.div_ceil(unit)).filter(move |_| len > 0).map(move |number| {
        let start = offset.max(number * unit);
        (number, start, end.min((number + 1) * unit) - start)
    })
}

/// The length of a file after a write. A write of no bytes changes nothing, at any offset.
fn length_after(len: u64, offset: u64, written: usize) -> u64 {
    if written == 0 { len } else { len.max(offset + written as u64) }
}

/// A page with these bytes at `start`; a missing page is all zeros.
fn overwritten(old: Option<&CachePage>, start: usize, bytes: &[u8]) -> CachePage {
    let mut page = old.map_or_else(|| vec![0; PAGE as usize], |old| old.to_vec());
    page[start..start + bytes.len()].copy_from_slice(bytes);
    page.into()
}

impl FileImage {
    /// The end of the last page that exists, at most the length.
    pub(crate) fn written_len(&self) -> u64 {
        self.pages.last_key_value().map_or(0, |(page, _)| (page + 1) * PAGE).min(self.len)
    }

    /// Reads from `offset`. Returns the number of bytes, which is short only at the end of the file.
    pub fn read(&self, offset: u64, buf: &mut [u8]) -> usize {
        let len = self.len.saturating_sub(offset).min(buf.len() as u64);
        for (page, start, piece) in pieces(offset, len, PAGE) {
            let to = &mut buf[(start - offset) as usize..][..piece as usize];
            match self.pages.get(&page) {
                Some(page) => to.copy_from_slice(&page[(start % PAGE) as usize..][..piece as usize]),
                None => to.fill(0),
            }
        }
        len as usize
    }

    /// The first `len` bytes, or all if there are fewer.
    pub fn first(&self, len: u64) -> Vec<u8> {
        let len = len.min(self.len) as usize;
        let mut bytes = Vec::with_capacity(len.next_multiple_of(PAGE as usize));
        for (number, page) in self.pages.range(..(len as u64).div_ceil(PAGE)) {
            bytes.resize((number * PAGE) as usize, 0);
            bytes.extend_from_slice(page);
        }
        bytes.resize(len, 0);
        bytes
    }

    /// `len` bytes from `offset`, zeros where there are none.
    pub(super) fn block(&self, offset: u64, len: u64) -> Vec<u8> {
        let mut block = vec![0; len as usize];
        self.read(offset, &mut block);
        block
    }

    /// The content of a sector, with zeros past the end of the file.
    pub(super) fn sector(&self, number: u64) -> Bytes {
        let offset = number * SECTOR;
        let start = (offset % PAGE) as usize;
        match self.pages.get(&(offset / PAGE)) {
            Some(page) => page.slice(start..start + SECTOR as usize),
            None => Bytes::from_static(&[0; SECTOR as usize]),
        }
    }

    /// The number and the content of each sector from `first` on that is not all zeros.
    pub fn sectors_from(&self, first: u64) -> impl Iterator<Item = (u64, &[u8])> {
        let pages = self.pages.range(first / SECTORS_PER_PAGE..);
        let sectors = pages.flat_map(|(page, bytes)| (page * SECTORS_PER_PAGE..).zip(bytes.chunks(SECTOR as usize)));
        sectors.filter(move |(number, bytes)| *number >= first && **bytes != [0; SECTOR as usize])
    }

    /// Writes `data`, and extends the file if it ends after it.
    pub fn write(&mut self, offset: u64, data: &Bytes) {
        for (number, start, piece) in pieces(offset, data.len() as u64, PAGE) {
            let from = (start - offset) as usize;
            let piece = data.slice(from..from + piece as usize);
            let page = match self.pages.get(&number) {
                _ if piece.len() == PAGE as usize => piece,
                old => overwritten(old, (start % PAGE) as usize, &piece),
            };
            self.pages.insert(number, page);
        }
        self.len = length_after(self.len, offset, data.len());
    }

    /// Truncates the file, or extends it with zeros.
    pub fn set_len(&mut self, len: u64) {
        if len < self.len {
            self.pages.split_off(&len.div_ceil(PAGE));
            if let Some(page) = self.pages.get_mut(&(len / PAGE)) {
                let kept = (len % PAGE) as usize;
                *page = overwritten(Some(page), kept, &vec![0; PAGE as usize - kept]);
            }
        }
        self.len = len;
    }

    pub(super) fn apply(&mut self, change: &FileChange) {
        match change {
            FileChange::Write { offset, data } => self.write(*offset, data),
            FileChange::SetLen(len) => self.set_len(*len),
        }
    }

    pub(super) fn undo_of(&self, change: &FileChange) -> Undo {
        let pages = match change {
            FileChange::Write { offset, data } => pieces(*offset, data.len() as u64, PAGE)
                .map(|(page, ..)| (page, self.pages.get(&page).cloned()))
                .collect(),
            FileChange::SetLen(len) => {
                self.pages.range(len / PAGE..).map(|(page, content)| (*page, Some(content.clone()))).collect()
            }
        };
        Undo { len: self.len, pages }
    }

    pub(super) fn undo(&mut self, undo: Undo) {
        for (number, page) in undo.pages {
            match page {
                Some(page) => _ = self.pages.insert(number, page),
                None => _ = self.pages.remove(&number),
            }
        }
        self.len = undo.len;
    }
}
