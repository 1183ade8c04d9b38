//! The content of a file: the page cache that reads see, the medium that survives a power loss, and their difference.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Corruption, DiskCounters};
use crate::SplitMix;

const PAGE: u64 = 4096;
const SECTOR: u64 = 512;
/// With more dirty bytes than this, they are written back without a sync, as a kernel does.
const WRITE_BACK_BYTES: usize = 8 << 20;

/// [`PAGE`] bytes. A page that was written whole is a slice of the written buffer, in the cache and on the medium.
type CachePage = Bytes;

/// Sparse content: a missing page is all zeros, and so is the part of a page past the length.
#[derive(Clone, Debug, Default)]
pub(super) struct FileImage {
    pub(super) len: u64,
    pages: BTreeMap<u64, CachePage>,
}

/// The data that undoes one change of an image.
#[derive(Debug)]
pub(super) struct Undo {
    len: u64,
    pages: Vec<(u64, Option<CachePage>)>,
}

/// A change of a file's content or length.
#[derive(Clone, Debug)]
pub(super) enum FileChange {
    Write { offset: u64, data: Bytes },
    SetLen(u64),
}

/// Splits `offset..offset + len` at multiples of `unit`: (unit number, offset of the piece, its length).
fn pieces(offset: u64, len: u64, unit: u64) -> impl Iterator<Item = (u64, u64, u64)> {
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
    pub(super) fn written_len(&self) -> u64 {
        self.pages.last_key_value().map_or(0, |(page, _)| (page + 1) * PAGE).min(self.len)
    }

    pub(super) fn read(&self, offset: u64, buf: &mut [u8]) -> usize {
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
    pub(super) fn first(&self, len: u64) -> Vec<u8> {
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
    fn block(&self, offset: u64, len: u64) -> Vec<u8> {
        let mut block = vec![0; len as usize];
        self.read(offset, &mut block);
        block
    }

    pub(super) fn write(&mut self, offset: u64, data: &Bytes) {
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

    pub(super) fn set_len(&mut self, len: u64) {
        if len < self.len {
            self.pages.split_off(&len.div_ceil(PAGE));
            if let Some(page) = self.pages.get_mut(&(len / PAGE)) {
                let kept = (len % PAGE) as usize;
                *page = overwritten(Some(page), kept, &vec![0; PAGE as usize - kept]);
            }
        }
        self.len = len;
    }

    fn apply(&mut self, change: &FileChange) {
        match change {
            FileChange::Write { offset, data } => self.write(*offset, data),
            FileChange::SetLen(len) => self.set_len(*len),
        }
    }

    fn undo_of(&self, change: &FileChange) -> Undo {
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

    fn undo(&mut self, undo: Undo) {
        for (number, page) in undo.pages {
            match page {
                Some(page) => _ = self.pages.insert(number, page),
                None => _ = self.pages.remove(&number),
            }
        }
        self.len = undo.len;
    }
}

/// A file's content, independent of its name.
#[derive(Debug, Default)]
pub(super) struct FileContent {
    pub(super) cache: FileImage,
    pub(super) medium: FileImage,
    /// Changes that took effect since the last successful sync, in order: any part of them may be on the medium.
    unsynced: Vec<FileChange>,
    unsynced_bytes: usize,
    /// The allocated bytes from the start, capped by the file's length.
    reserved: u64,
}

impl FileContent {
    /// A separate file with the medium's content, in its cache, too.
    pub(super) fn durable(&self) -> Self {
        let cache = self.medium.clone();
        let medium = self.medium.clone();
        Self { cache, medium, reserved: self.reserved.min(self.medium.len), ..Self::default() }
    }

    /// Makes a change visible.
    pub(super) fn execute(&mut self, change: &FileChange) -> Undo {
        let undo = self.cache.undo_of(change);
        self.cache.apply(change);
        undo
    }

    /// Undoes a change that never took effect; the caller starts with the last change.
    pub(super) fn undo(&mut self, undo: Undo) {
        self.cache.undo(undo);
    }

    /// Records that the change has reached the operating system.
    pub(super) fn take_effect(&mut self, change: FileChange) {
        if let FileChange::Write { data, .. } = &change {
            self.unsynced_bytes += data.len();
        }
        self.unsynced.push(change);
        if self.unsynced_bytes > WRITE_BACK_BYTES {
            self.sync();
        }
    }

    /// Bytes that a sync would have to write.
    pub(super) fn unsynced_bytes(&self) -> usize {
        self.unsynced_bytes
    }

    pub(super) fn sync(&mut self) {
        for change in self.unsynced.drain(..) {
            self.medium.apply(&change);
        }
        self.unsynced_bytes = 0;
    }

    pub(super) fn reserve(&mut self, len: u64) {
        self.reserved = self.reserved.max(len);
    }

    /// Bytes of disk space that the file would take after `change`.
    pub(super) fn space_after(&self, change: Option<&FileChange>) -> u64 {
        let len = if let Some(FileChange::SetLen(len)) = change { *len } else { self.cache.len };
        // Truncating a file frees its allocation.
        let from = self.reserved.min(len).div_ceil(PAGE);
        let mut pages = self.cache.pages.range(from..len.div_ceil(PAGE).max(from)).count() as u64;
        if let Some(FileChange::Write { offset, data }) = change {
            let touched = pieces(*offset, data.len() as u64, PAGE).map(|(page, ..)| page);
            pages += touched.filter(|page| *page >= from && !self.cache.pages.contains_key(page)).count() as u64;
        }
        (from + pages) * PAGE
    }

    /// Bytes that `change` overwrites, in whole pages.
    pub(super) fn overwritten_by(&self, change: &FileChange) -> u64 {
        let FileChange::Write { offset, data } = change else { return 0 };
        let touched = pieces(*offset, data.len() as u64, PAGE);
        touched.filter(|(page, ..)| self.cache.pages.contains_key(page)).count() as u64 * PAGE
    }

    pub(super) fn has_unsynced_writes(&self) -> bool {
        self.unsynced.iter().any(|change| matches!(change, FileChange::Write { .. }))
    }

    /// As [`FileContent::sync`], but one written block stays on the medium as it was. Returns its offset and
    /// its new content; `None` if no block was left out.
    pub(super) fn sync_but_one(&mut self, rng: &mut SplitMix, block: u64) -> Option<(u64, Vec<u8>)> {
        let touched = |change: &FileChange| match change {
            FileChange::Write { offset, data } => pieces(*offset, data.len() as u64, block).map(|(n, ..)| n).collect(),
            FileChange::SetLen(_) => Vec::new(),
        };
        let blocks: Vec<u64> = self.unsynced.iter().flat_map(touched).collect();
        let offset = blocks.get(rng.below(blocks.len() as u64) as usize)? * block;
        let before = self.medium.block(offset, block);
        self.sync();
        let after = self.medium.block(offset, block);
        self.overwrite(offset, &before).then_some((offset, after))
    }

    /// Changes bytes on the medium but not in the cache, up to the end of the file. Returns whether anything changed.
    pub(super) fn overwrite(&mut self, offset: u64, bytes: &[u8]) -> bool {
        let len = self.medium.len.saturating_sub(offset).min(bytes.len() as u64);
        let bytes = &bytes[..len as usize];
        let changes = self.medium.block(offset, len) != bytes;
        self.medium.write(offset, &Bytes::copy_from_slice(bytes));
        changes
    }

    /// Changes bytes on the medium, and in the cache, too, if `seen`. Returns the changed offsets. Skips bytes that are
    /// dirty in the cache, and those past the end.
    pub(super) fn corrupt(&mut self, offset: u64, how: Corruption, seen: bool, rng: &mut SplitMix) -> Vec<u64> {
        let len = how.len().min(self.medium.len.min(self.cache.len).saturating_sub(offset));
        let before = self.medium.block(offset, len);
        if before != self.cache.block(offset, len) {
            return Vec::new();
        }
        let mut after = before.clone();
        match how {
            Corruption::Flip(bit) => {
                for byte in &mut after {
                    *byte ^= 1 << (bit % 8);
                }
            }
            Corruption::Zero(_) => after.fill(0),
            Corruption::Copy(from) => after = self.medium.block(from, len),
            Corruption::Noise(_) => {
                for byte in &mut after {
                    *byte = rng.next() as u8;
                }
            }
        }
        let after = Bytes::from(after);
        self.medium.write(offset, &after);
        if seen {
            self.cache.write(offset, &after);
        }
        let changed = before.iter().zip(&after).enumerate().filter(|(_, (old, new))| old != new);
        changed.map(|(at, _)| offset + at as u64).collect()
    }

    /// Drops clean pages from the cache, so that they are read from the medium again.
    pub(super) fn evict(&mut self) {
        self.cache = self.medium.clone();
        for change in &self.unsynced {
            self.cache.apply(change);
        }
    }

    /// Drops the cache: the file has the content of the medium.
    pub(super) fn forget_cache(&mut self) {
        self.cache = self.medium.clone();
    }

    /// An arbitrary part of the unsynced changes reaches the medium; the rest is lost.
    ///
    /// Length changes are metadata: a prefix of them survives. Each 512-byte sector gets its content after some number
    /// of the writes to it. A write past a lost truncation went to blocks that no longer belong to the file.
    pub(super) fn persist_partially(&mut self, rng: &mut SplitMix, counters: &mut DiskCounters) {
        self.unsynced_bytes = 0;
        let changes = std::mem::take(&mut self.unsynced);
        if changes.is_empty() {
            return;
        }
        let mode = rng.below(4);
        let mut kept_of = |total: u64| match mode {
            0 => 0,
            1 => total,
            _ => rng.below(total + 1),
        };

        let mut lengths = vec![self.medium.len];
        let mut touches: BTreeMap<u64, u64> = BTreeMap::new();
        for change in &changes {
            let last = *lengths.last().expect("it starts with one");
            let len = match change {
                FileChange::SetLen(len) => *len,
                FileChange::Write { offset, data } => {
                    for (sector, ..) in pieces(*offset, data.len() as u64, SECTOR) {
                        *touches.entry(sector).or_default() += 1;
                    }
                    length_after(last, *offset, data.len())
                }
            };
            lengths.push(len);
        }
        let grown = lengths.windows(2).filter(|pair| pair[0] != pair[1]).count() as u64;
        let lengths_kept = kept_of(grown);
        for total in touches.values_mut() {
            let kept = kept_of(*total);
            counters.sectors_kept += kept;
            counters.sectors_lost += *total - kept;
            *total = kept;
        }
        self.keep(&changes, &lengths, lengths_kept, touches);
    }

    /// Applies the first `lengths_kept` length changes, and the first `kept` writes to each sector.
    fn keep(&mut self, changes: &[FileChange], lengths: &[u64], mut lengths_kept: u64, mut kept: BTreeMap<u64, u64>) {
        let mut len = self.medium.len;
        let mut lost_truncation = u64::MAX;
        for (change, pair) in changes.iter().zip(lengths.windows(2)) {
            if pair[0] != pair[1] && lengths_kept > 0 {
                lengths_kept -= 1;
                len = pair[1];
                if matches!(change, FileChange::SetLen(_)) {
                    self.medium.set_len(len);
                }
            } else if pair[1] < pair[0] {
                lost_truncation = lost_truncation.min(pair[1]);
            }
            let FileChange::Write { offset, data } = change else { continue };
            for (sector, start, piece) in pieces(*offset, data.len() as u64, SECTOR) {
                let Some(left) = kept.get_mut(&sector).filter(|left| **left > 0) else { continue };
                *left -= 1;
                if start + piece <= lost_truncation {
                    let from = (start - offset) as usize;
                    self.medium.write(start, &data.slice(from..from + piece as usize));
                }
            }
        }
        self.medium.set_len(len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(image: &FileImage) -> Vec<u8> {
        let mut buf = vec![0xee; image.len as usize + 10];
        let len = image.read(0, &mut buf);
        buf.truncate(len);
        assert_eq!(image.first(image.len), buf);
        buf
    }

    #[test]
    fn empty_write_does_not_extend_file() {
        let mut content = FileContent::default();
        content.execute(&FileChange::Write { offset: 100, data: Bytes::new() });
        content.take_effect(FileChange::Write { offset: 100, data: Bytes::new() });
        content.sync();
        assert_eq!((content.cache.len, content.medium.len), (0, 0));
        content.take_effect(FileChange::Write { offset: 100, data: Bytes::new() });
        content.persist_partially(&mut SplitMix::new(2), &mut DiskCounters::default());
        assert_eq!(content.medium.len, 0);
    }

    /// Compares with a simple image that is obviously correct: random changes, each undone again at random.
    #[test]
    fn images_and_undo_agree_with_a_vector() {
        let mut rng = SplitMix::new(3);
        let mut content = FileContent::default();
        let mut plain: Vec<Vec<u8>> = vec![Vec::new()];
        let mut undos = Vec::new();
        for _ in 0..3000 {
            let mut next = plain.last().unwrap().clone();
            let change = match rng.below(5) {
                0 if !undos.is_empty() => {
                    content.undo(undos.pop().unwrap());
                    plain.pop();
                    assert_eq!(all(&content.cache), *plain.last().unwrap());
                    continue;
                }
                1 => {
                    let len = rng.below(30_000);
                    next.resize(len as usize, 0);
                    FileChange::SetLen(len)
                }
                _ => {
                    let offset = rng.below(20_000);
                    let len = rng.below(9000);
                    let data = vec![rng.next() as u8; len as usize];
                    next.resize(next.len().max((offset + len) as usize), 0);
                    next[offset as usize..][..len as usize].copy_from_slice(&data);
                    FileChange::Write { offset, data: data.into() }
                }
            };
            undos.push(content.execute(&change));
            plain.push(next);
            assert_eq!(all(&content.cache), *plain.last().unwrap());
        }
    }

    /// Every sector has a content that it once had, the length is one that the file once had, and all outcomes occur.
    #[test]
    fn partial_persist_keeps_whole_sectors() {
        let mut lens = std::collections::BTreeSet::new();
        let mut first = std::collections::BTreeSet::new();
        let mut counters = DiskCounters::default();
        for seed in 0..300 {
            let mut content = FileContent::default();
            content.take_effect(FileChange::Write { offset: 0, data: vec![1; 2048].into() });
            content.sync();
            content.take_effect(FileChange::Write { offset: 0, data: vec![2; 1024].into() });
            content.take_effect(FileChange::Write { offset: 512, data: vec![3; 4096].into() });
            content.persist_partially(&mut SplitMix::new(seed), &mut counters);
            let bytes = all(&content.medium);
            lens.insert(bytes.len());
            first.insert((bytes[0], bytes[512], bytes[1024]));
            for (number, sector) in bytes.chunks(512).enumerate() {
                assert!(sector.iter().all(|byte| *byte == sector[0]), "torn without cause");
                let allowed: &[u8] = match number {
                    0 => &[1, 2],
                    1 => &[1, 2, 3],
                    2 | 3 => &[1, 3],
                    _ => &[0, 3],
                };
                assert!(allowed.contains(&sector[0]), "sector {number} holds {}", sector[0]);
            }
        }
        assert_eq!(lens, [2048, 4608].into());
        assert_eq!(first.len(), 12);
        assert!(counters.sectors_lost > 0 && counters.sectors_kept > 0);
    }

    /// If a truncation is lost, later writes past it are lost, too.
    #[test]
    fn lost_truncation_leaves_old_file() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let mut content = FileContent::default();
            content.take_effect(FileChange::Write { offset: 0, data: vec![1; 1024].into() });
            content.sync();
            content.take_effect(FileChange::SetLen(0));
            content.take_effect(FileChange::Write { offset: 0, data: vec![2; 512].into() });
            content.persist_partially(&mut SplitMix::new(seed), &mut DiskCounters::default());
            seen.insert(all(&content.medium));
        }
        assert_eq!(seen, [vec![1; 1024], vec![], vec![0; 512], vec![2; 512]].into());
    }
}
