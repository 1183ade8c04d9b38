//! Enumerates and samples the states that a power loss can leave of a medium.
//!
//! Most states recur at many points. So a state is first only a key, which is computed from the hashes of its items,
//! and its image is built when the key is new.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use quorate_sim::SplitMix;
use quorate_sim::platform::medium::{FileContent, SECTOR};

use super::hash::{combine, hash_bytes};
use super::medium::{CrashImage, CrashMedium, RecordedFile};

/// A sector that was being written may be torn at every multiple of this many bytes.
const TEAR_BYTES: usize = 64;

/// One outcome of a power loss: the index of a value for each item of its [`CrashChoices`].
pub(crate) type Picks = [usize];

/// The legal states of a medium after a power loss.
pub(crate) struct CrashChoices<'a> {
    /// The items that have more than one possible value.
    items: Vec<ItemChoice>,
    dirs: Vec<DirChoices<'a>>,
    /// The files that a name may refer to, by inode.
    files: BTreeMap<usize, FileChoices<'a>>,
}

/// The number of an item's values. Torn values follow the whole ones.
#[derive(Clone, Copy)]
struct ItemChoice {
    whole: usize,
    torn: usize,
}

/// The possible values of an item.
struct ItemValues<T> {
    /// The position in [`CrashChoices::items`]; `None` if there is only one value.
    item: Option<usize>,
    values: Vec<T>,
}

struct DirChoices<'a> {
    path: &'a Path,
    hash: u128,
    names: Vec<NameChoices>,
}

struct NameChoices {
    name: String,
    hash: u128,
    inodes: ItemValues<Option<usize>>,
}

struct FileChoices<'a> {
    content: &'a FileContent,
    /// The sum of the hashes of the sectors that have not changed.
    unchanged_hash: u128,
    lengths: ItemValues<u64>,
    sectors: Vec<(u64, ItemValues<HashedSector>)>,
}

struct HashedSector {
    bytes: Bytes,
    hash: u128,
}

impl<'a> CrashChoices<'a> {
    pub(crate) fn of(medium: &'a CrashMedium) -> Self {
        let mut choices = Self { items: Vec::new(), dirs: Vec::new(), files: BTreeMap::new() };
        let mut reachable = BTreeSet::new();
        for (path, dir) in &medium.dirs {
            let mut versions = dir.versions();
            for (name, inode) in &dir.entries.durable {
                versions.entry(name.clone()).or_insert_with(|| vec![Some(*inode)]);
            }
            let mut names = Vec::new();
            for (name, inodes) in versions {
                reachable.extend(inodes.iter().flatten().copied());
                let inodes = choices.add_item(distinct(&inodes), Vec::new());
                names.push(NameChoices { hash: hash_bytes(name.as_bytes()), name, inodes });
            }
            choices.dirs.push(DirChoices { path, hash: hash_bytes(path.as_os_str().as_encoded_bytes()), names });
        }
        for inode in reachable {
            let file = choices.add_file(&medium.files[inode]);
            choices.files.insert(inode, file);
        }
        choices
    }

    /// The number of combinations, including torn sectors.
    pub(crate) fn count(&self) -> u64 {
        let whole = self.items.iter().fold(1_u64, |count, item| count.saturating_mul(item.whole as u64));
        if whole == u64::MAX {
            return whole;
        }
        let torn = self.items.iter().map(|item| (item.torn as u64).saturating_mul(whole / item.whole as u64));
        torn.fold(whole, u64::saturating_add)
    }

    /// The state in which all unsynced changes are lost.
    pub(crate) fn all_lost(&self) -> CrashImage {
        self.image(&vec![0; self.items.len()])
    }

    /// Calls `each` with every combination. At most one sector is torn.
    pub(crate) fn each(&self, each: &mut dyn FnMut(&Picks)) {
        let mut picks = vec![0; self.items.len()];
        loop {
            each(&picks);
            for (at, item) in self.items.iter().enumerate() {
                // Torn sectors are tried while the pick is 0, so that each combination of the others occurs once.
                if picks[at] == 0 {
                    for torn in 0..item.torn {
                        picks[at] = item.whole + torn;
                        each(&picks);
                    }
                    picks[at] = 0;
                }
            }
            let Some(at) = (0..picks.len()).find(|at| picks[*at] < self.items[*at].newest()) else { return };
            picks[at] += 1;
            picks[..at].fill(0);
        }
    }

    /// Calls `each` with: all changes lost, all kept, each single change lost or kept, pairs if there are few changes,
    /// and random combinations, some with a torn sector.
    pub(crate) fn sample(&self, random: usize, rng: &mut SplitMix, each: &mut dyn FnMut(&Picks)) {
        let lost = vec![0; self.items.len()];
        let kept: Vec<usize> = self.items.iter().map(ItemChoice::newest).collect();
        each(&lost);
        each(&kept);
        for (at, item) in self.items.iter().enumerate() {
            for base in [&lost, &kept] {
                for pick in (0..item.whole).filter(|pick| *pick != base[at]) {
                    let mut picks = base.clone();
                    picks[at] = pick;
                    each(&picks);
                }
            }
        }
        if self.items.len() <= 16 {
            for a in 0..self.items.len() {
                for b in 0..a {
                    for base in [&lost, &kept] {
                        let mut picks = base.clone();
                        for at in [a, b] {
                            picks[at] = self.items[at].newest() - base[at];
                        }
                        each(&picks);
                    }
                }
            }
        }
        for _ in 0..random {
            let per_eight = 1 + rng.below(7);
            let mut picks: Vec<usize> = self.items.iter().map(|item| item.draw(per_eight, rng)).collect();
            let at = rng.below(self.items.len() as u64) as usize;
            let item = self.items[at];
            if item.torn > 0 && rng.below(2) == 0 {
                picks[at] = item.whole + rng.below(item.torn as u64) as usize;
            }
            each(&picks);
        }
    }

    /// A hash of the state: equal keys mean equal images, also at different points.
    pub(crate) fn key(&self, picks: &Picks) -> u128 {
        let mut key = 0;
        for dir in &self.dirs {
            key = combine(key, dir.hash);
            for name in &dir.names {
                if let Some(inode) = name.inodes.picked(picks) {
                    key = combine(combine(key, name.hash), self.files[inode].key(picks));
                }
            }
        }
        key
    }

    /// The content of the disk in this state.
    pub(crate) fn image(&self, picks: &Picks) -> CrashImage {
        let mut image = CrashImage::default();
        for dir in &self.dirs {
            let files = image.0.entry(dir.path.to_owned()).or_default();
            for name in &dir.names {
                let Some(inode) = name.inodes.picked(picks) else { continue };
                let file = &self.files[inode];
                let sectors = file.sectors.iter().map(|(number, values)| (*number, &values.picked(picks).bytes));
                let sectors: Vec<_> = sectors.collect();
                files.insert(name.name.clone(), file.content.outcome(*file.lengths.picked(picks), &sectors));
            }
        }
        image
    }

    fn add_item<T>(&mut self, mut values: Vec<T>, torn: Vec<T>) -> ItemValues<T> {
        if values.len() == 1 {
            return ItemValues { item: None, values };
        }
        self.items.push(ItemChoice { whole: values.len(), torn: torn.len() });
        values.extend(torn);
        ItemValues { item: Some(self.items.len() - 1), values }
    }

    fn add_file(&mut self, file: &'a RecordedFile) -> FileChoices<'a> {
        let versions = file.versions();
        let lengths = self.add_item(distinct(&versions.lengths), Vec::new());
        let mut sectors = Vec::new();
        for (&number, values) in &versions.sectors {
            let hashed = |values: Vec<Bytes>| {
                values.into_iter().map(|bytes| HashedSector { hash: hash_sector(number, &bytes), bytes }).collect()
            };
            let whole = distinct(values);
            let torn = torn(values, &whole);
            sectors.push((number, self.add_item(hashed(whole), hashed(torn))));
        }
        let unchanged = file.content.medium.sectors_from(0).filter(|(it, _)| !versions.sectors.contains_key(it));
        let unchanged_hash = unchanged.fold(0, |sum, (number, bytes)| sum ^ hash_sector(number, bytes));
        FileChoices { content: &file.content, unchanged_hash, lengths, sectors }
    }
}

impl ItemChoice {
    fn newest(&self) -> usize {
        self.whole - 1
    }

    fn draw(&self, per_eight: u64, rng: &mut SplitMix) -> usize {
        match self.whole {
            2 => usize::from(rng.below(8) < per_eight),
            whole => rng.below(whole as u64) as usize,
        }
    }
}

impl<T> ItemValues<T> {
    fn picked(&self, picks: &Picks) -> &T {
        &self.values[self.item.map_or(0, |item| picks[item])]
    }
}

impl FileChoices<'_> {
    fn key(&self, picks: &Picks) -> u128 {
        let len = *self.lengths.picked(picks);
        let within = self.sectors.iter().filter(|(number, _)| number * SECTOR < len);
        let sum = within.fold(self.unchanged_hash, |sum, (_, values)| sum ^ values.picked(picks).hash);
        combine(sum, u128::from(len) + 1)
    }
}

/// A sector of zeros is the same as a hole, so it adds nothing to a sum.
fn hash_sector(number: u64, bytes: &[u8]) -> u128 {
    if *bytes == [0; SECTOR as usize] { 0 } else { combine(hash_bytes(bytes), u128::from(number) + 1) }
}

/// The values without duplicates: the durable one first, the newest last unless it is the durable one.
fn distinct<T: Clone + PartialEq>(values: &[T]) -> Vec<T> {
    let mut found: Vec<T> = Vec::new();
    for value in values {
        if !found.contains(value) {
            found.push(value.clone());
        }
    }
    if let Some(newest) = found.iter().position(|value| Some(value) == values.last())
        && newest > 0
    {
        found[newest..].rotate_left(1);
    }
    found
}

/// The further contents that a sector can have if its newest write is torn.
fn torn(versions: &[Bytes], whole: &[Bytes]) -> Vec<Bytes> {
    let [.., before, newest] = versions else { return Vec::new() };
    let mut found = Vec::new();
    if before == newest {
        return found;
    }
    for cut in std::iter::once(1).chain((TEAR_BYTES..SECTOR as usize).step_by(TEAR_BYTES)) {
        let torn = Bytes::from([&newest[..cut], &before[cut..]].concat());
        if !whole.contains(&torn) && !found.contains(&torn) {
            found.push(torn);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use quorate_sim::platform::medium::FileChange;

    use super::*;

    fn dir() -> &'static Path {
        Path::new("d")
    }

    /// The number of legal states. Checks that their keys and their images are distinct.
    fn states(medium: &CrashMedium) -> usize {
        let mut keys = BTreeSet::new();
        let mut images = BTreeSet::new();
        let choices = CrashChoices::of(medium);
        choices.each(&mut |picks| {
            assert!(keys.insert(choices.key(picks)), "every combination has its own key");
            let files: Vec<_> = choices.image(picks).files().map(|(path, it)| (path, it.first(it.len))).collect();
            assert!(images.insert(files), "every combination has its own image");
        });
        assert_eq!(keys.len() as u64, choices.count());
        keys.len()
    }

    /// A medium with a durable file `f` of zeros, and its inode.
    fn with_file(len: u64) -> (CrashMedium, usize) {
        let mut medium = CrashMedium::default();
        medium.make_dir(dir());
        let inode = medium.create(dir(), "f").unwrap();
        medium.change(inode, FileChange::SetLen(len));
        medium.sync(inode);
        medium.sync_dir(dir()).unwrap();
        (medium, inode)
    }

    fn ones(len: usize) -> FileChange {
        FileChange::Write { offset: 0, data: vec![1; len].into() }
    }

    #[test]
    fn sectors_lengths_and_names_are_lost_independently_until_they_are_synced() {
        let (mut medium, inode) = with_file(2048);
        assert_eq!(states(&medium), 1);
        medium.change(inode, ones(1024));
        // Each of two sectors old, new, or one of them torn at 1, 64, 128, ... 448.
        assert_eq!(states(&medium), 4 + 2 * 8 * 2);
        medium.change(inode, FileChange::SetLen(4096));
        assert_eq!(states(&medium), 2 * (4 + 2 * 8 * 2));
        medium.sync(inode);
        assert_eq!(states(&medium), 1);
        medium.rename(dir(), "f", "g").unwrap();
        assert_eq!(states(&medium), 4, "a rename: either name, both or none");
    }

    #[test]
    fn pages_of_a_failed_sync_are_not_written_by_later_syncs() {
        let (mut medium, inode) = with_file(512);
        medium.change(inode, ones(512));
        medium.sync_failed(inode);
        medium.sync(inode);
        assert_eq!(states(&medium), 2 + 8);
        medium.change(inode, ones(512));
        medium.sync(inode);
        assert_eq!(states(&medium), 1, "until they are written again");
        let mut image = CrashChoices::of(&medium).all_lost();
        assert_eq!(image.file_mut(Path::new("d/f")).unwrap().first(512), vec![1; 512]);
    }

    #[test]
    fn state_has_the_same_key_before_and_after_its_sync() {
        let (mut medium, inode) = with_file(1024);
        let before = CrashChoices::of(&medium).key(&[]);
        medium.change(inode, ones(512));
        let unsynced = CrashChoices::of(&medium);
        assert_eq!(unsynced.key(&[0]), before);
        let kept = unsynced.key(&[1]);
        medium.sync(inode);
        assert_eq!(CrashChoices::of(&medium).key(&[]), kept);
    }
}
