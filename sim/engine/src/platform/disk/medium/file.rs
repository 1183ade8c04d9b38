//! The content of a file: the page cache that reads see, the medium that survives a power loss, and their difference.

use bytes::Bytes;

use super::super::{Corruption, DiskCounters};
use super::ItemVersions;
use super::image::{FileChange, FileImage, PAGE, SECTOR, Undo, pieces};
use crate::SplitMix;

/// With more dirty bytes than this, they are written back without a sync, as a kernel does.
const WRITE_BACK_BYTES: usize = 8 << 20;

/// A file's content, independent of its name.
#[derive(Clone, Debug, Default)]
pub struct FileContent {
    /// What reads see.
    pub cache: FileImage,
    /// What is left after a power loss that loses all unsynced changes.
    pub medium: FileImage,
    /// Changes that took effect since the last successful sync, in order: any part of them may be on the medium.
    unsynced: Vec<FileChange>,
    unsynced_bytes: usize,
    /// The allocated bytes from the start, capped by the file's length.
    reserved: u64,
}

/// The values of a file's length and sectors, of which a power loss leaves one each.
#[derive(Clone, Debug, Default)]
pub struct FileVersions {
    /// The durable length, and each length since.
    pub lengths: Vec<u64>,
    /// By the number of the sector.
    pub sectors: ItemVersions<u64, Bytes>,
}

impl FileContent {
    /// A file whose content is durable.
    pub fn new(image: FileImage) -> Self {
        Self { cache: image.clone(), medium: image, ..Self::default() }
    }

    /// A separate file with the medium's content, in its cache, too.
    pub(crate) fn durable(&self) -> Self {
        Self { reserved: self.reserved.min(self.medium.len), ..Self::new(self.medium.clone()) }
    }

    /// Makes a change that takes effect at once, and is not written back before a sync.
    pub fn change(&mut self, change: FileChange) {
        self.cache.apply(&change);
        self.push_unsynced(change);
    }

    fn push_unsynced(&mut self, change: FileChange) {
        if let FileChange::Write { data, .. } = &change {
            self.unsynced_bytes += data.len();
        }
        self.unsynced.push(change);
    }

    /// Makes a change visible.
    pub(crate) fn execute(&mut self, change: &FileChange) -> Undo {
        let undo = self.cache.undo_of(change);
        self.cache.apply(change);
        undo
    }

    /// Undoes a change that never took effect; the caller starts with the last change.
    pub(crate) fn undo(&mut self, undo: Undo) {
        self.cache.undo(undo);
    }

    /// Records that the change has reached the operating system.
    pub(crate) fn take_effect(&mut self, change: FileChange) {
        self.push_unsynced(change);
        if self.unsynced_bytes > WRITE_BACK_BYTES {
            self.sync();
        }
    }

    /// Bytes that a sync would have to write.
    pub(crate) fn unsynced_bytes(&self) -> usize {
        self.unsynced_bytes
    }

    /// Makes all changes durable.
    pub fn sync(&mut self) {
        for change in self.unsynced.drain(..) {
            self.medium.apply(&change);
        }
        self.unsynced_bytes = 0;
    }

    pub(crate) fn reserve(&mut self, len: u64) {
        self.reserved = self.reserved.max(len);
    }

    /// Bytes of disk space that the file would take after `change`.
    pub(crate) fn space_after(&self, change: Option<&FileChange>) -> u64 {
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
    pub(crate) fn overwritten_by(&self, change: &FileChange) -> u64 {
        let FileChange::Write { offset, data } = change else { return 0 };
        let touched = pieces(*offset, data.len() as u64, PAGE);
        touched.filter(|(page, ..)| self.cache.pages.contains_key(page)).count() as u64 * PAGE
    }

    pub(crate) fn has_unsynced_writes(&self) -> bool {
        self.unsynced.iter().any(|change| matches!(change, FileChange::Write { .. }))
    }

    /// As [`FileContent::sync`], but one written block stays on the medium as it was. Returns its offset and
    /// its new content; `None` if no block was left out.
    pub(crate) fn sync_but_one(&mut self, rng: &mut SplitMix, block: u64) -> Option<(u64, Vec<u8>)> {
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
    pub(crate) fn overwrite(&mut self, offset: u64, bytes: &[u8]) -> bool {
        let len = self.medium.len.saturating_sub(offset).min(bytes.len() as u64);
        let bytes = &bytes[..len as usize];
        let changes = self.medium.block(offset, len) != bytes;
        self.medium.write(offset, &Bytes::copy_from_slice(bytes));
        changes
    }

    /// Changes bytes on the medium, and in the cache, too, if `seen`. Returns the changed offsets. Skips bytes that are
    /// dirty in the cache, and those past the end.
    pub(crate) fn corrupt(&mut self, offset: u64, how: Corruption, seen: bool, rng: &mut SplitMix) -> Vec<u64> {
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
    pub(crate) fn evict(&mut self) {
        self.cache = self.medium.clone();
        for change in &self.unsynced {
            self.cache.apply(change);
        }
    }

    /// Drops the cache: the file has the content of the medium.
    pub(crate) fn forget_cache(&mut self) {
        self.cache = self.medium.clone();
    }

    /// The values that the length and the sectors have had since the last sync.
    pub fn versions(&self) -> FileVersions {
        let mut versions = FileVersions { lengths: vec![self.medium.len], sectors: ItemVersions::new() };
        if self.unsynced.is_empty() {
            return versions;
        }
        let mut image = self.medium.clone();
        for change in &self.unsynced {
            let changed: Vec<u64> = match change {
                FileChange::Write { offset, data } => {
                    pieces(*offset, data.len() as u64, SECTOR).map(|(sector, ..)| sector).collect()
                }
                FileChange::SetLen(len) if *len < image.len => {
                    image.sectors_from(len / SECTOR).map(|(sector, _)| sector).collect()
                }
                FileChange::SetLen(_) => Vec::new(),
            };
            image.apply(change);
            for sector in changed {
                let values = versions.sectors.entry(sector).or_insert_with(|| vec![self.medium.sector(sector)]);
                values.push(image.sector(sector));
            }
            if versions.lengths.last() != Some(&image.len) {
                versions.lengths.push(image.len);
            }
        }
        versions
    }

    /// The medium after a power loss that leaves this length and these sectors.
    pub fn outcome(&self, len: u64, sectors: &[(u64, &Bytes)]) -> FileImage {
        let mut image = self.medium.clone();
        for (number, bytes) in sectors {
            image.write(number * SECTOR, bytes);
        }
        image.set_len(len);
        image
    }

    /// Draws which of the unsynced changes reach the medium; the rest is lost.
    pub(crate) fn persist_partially(&mut self, rng: &mut SplitMix, counters: &mut DiskCounters) {
        if self.unsynced.is_empty() {
            return;
        }
        let versions = self.versions();
        // Independent choices would hardly ever lose or keep everything.
        let mode = rng.below(4);
        let mut kept_of = |changes: usize| match mode {
            0 => 0,
            1 => changes,
            _ => rng.below(changes as u64 + 1) as usize,
        };
        let len = versions.lengths[kept_of(versions.lengths.len() - 1)];
        let mut sectors = Vec::new();
        for (number, values) in &versions.sectors {
            let changes = values.len() - 1;
            let kept = kept_of(changes);
            counters.sectors_kept += kept as u64;
            counters.sectors_lost += (changes - kept) as u64;
            if kept > 0 {
                sectors.push((*number, &values[kept]));
            }
        }
        self.medium = self.outcome(len, &sectors);
        self.unsynced.clear();
        self.unsynced_bytes = 0;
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

    #[test]
    fn truncation_and_later_writes_are_lost_independently() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..1_000 {
            let mut content = FileContent::default();
            content.take_effect(FileChange::Write { offset: 0, data: vec![1; 1024].into() });
            content.sync();
            content.take_effect(FileChange::SetLen(0));
            content.take_effect(FileChange::Write { offset: 0, data: vec![2; 512].into() });
            content.persist_partially(&mut SplitMix::new(seed), &mut DiskCounters::default());
            seen.insert(all(&content.medium));
        }
        let mut expected = std::collections::BTreeSet::from([vec![]]);
        for first in [1, 0, 2] {
            expected.insert(vec![first; 512]);
            for second in [1, 0] {
                expected.insert([[first; 512], [second; 512]].concat());
            }
        }
        assert_eq!(seen, expected);
    }
}
