//! The files and directories of a recording disk.
//!
//! A simulated run decides at once what a failed sync has written. Here that stays undecided until a power loss, so
//! that every outcome is enumerated.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_sim::platform::medium::{
    Directory, EntryChange, FileChange, FileContent, FileImage, FileVersions, ItemVersions,
};

/// All files by directory and name: the content of a disk when no operation is in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct CrashImage(pub(crate) BTreeMap<PathBuf, BTreeMap<String, FileImage>>);

impl CrashImage {
    pub(crate) fn files(&self) -> impl Iterator<Item = (PathBuf, &FileImage)> {
        self.0.iter().flat_map(|(dir, names)| names.iter().map(move |(name, content)| (dir.join(name), content)))
    }

    pub(crate) fn file_mut(&mut self, path: &Path) -> Option<&mut FileImage> {
        self.0.get_mut(path.parent()?)?.get_mut(path.file_name()?.to_str()?)
    }
}

/// A disk at one moment: what a process sees, and which parts of that may survive a power loss.
#[derive(Clone, Debug, Default)]
pub(crate) struct CrashMedium {
    /// By inode number. The recorded points share the files that did not change between them.
    pub(super) files: Vec<Arc<RecordedFile>>,
    pub(super) dirs: BTreeMap<PathBuf, RecordedDir>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RecordedFile {
    pub(super) content: FileContent,
    /// What failed syncs may or may not have written. Those pages count as clean, so a later sync writes an item only
    /// if it has changed again.
    undecided: FileVersions,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RecordedDir {
    pub(super) entries: Directory<usize>,
    /// As in [`RecordedFile`].
    undecided: ItemVersions<String, Option<usize>>,
}

impl CrashMedium {
    pub(crate) fn from_image(image: &CrashImage) -> Self {
        let mut medium = Self::default();
        for (dir, names) in &image.0 {
            let entries = names.iter().map(|(name, content)| (name.clone(), medium.add_file(content.clone())));
            let entries = Directory::new(entries.collect());
            medium.dirs.insert(dir.clone(), RecordedDir { entries, undecided: ItemVersions::new() });
        }
        medium
    }

    /// What a process sees.
    pub(crate) fn cached(&self) -> CrashImage {
        let dirs = self.dirs.iter().map(|(path, dir)| {
            let files = dir.entries.cache.iter().map(|(name, inode)| (name.clone(), self.content(*inode).clone()));
            (path.clone(), files.collect())
        });
        CrashImage(dirs.collect())
    }

    pub(crate) fn make_dir(&mut self, dir: &Path) {
        self.dirs.entry(dir.to_owned()).or_default();
    }

    pub(crate) fn list(&self, dir: &Path) -> Option<Vec<String>> {
        Some(self.dirs.get(dir)?.entries.cache.keys().cloned().collect())
    }

    pub(crate) fn find(&self, dir: &Path, name: &str) -> Option<usize> {
        self.dirs.get(dir)?.entries.cache.get(name).copied()
    }

    /// Returns the inode of the new file; `None` if there is no such directory.
    pub(crate) fn create(&mut self, dir: &Path, name: &str) -> Option<usize> {
        let inode = self.add_file(FileImage::default());
        self.dirs.get_mut(dir)?.entries.change(EntryChange::Create { name: name.to_owned(), inode });
        Some(inode)
    }

    /// `None` if there is no such file.
    pub(crate) fn remove(&mut self, dir: &Path, name: &str) -> Option<()> {
        let inode = self.find(dir, name)?;
        self.dirs.get_mut(dir)?.entries.change(EntryChange::Remove { name: name.to_owned(), inode });
        Some(())
    }

    /// `None` if there is no such file.
    pub(crate) fn rename(&mut self, dir: &Path, from: &str, to: &str) -> Option<()> {
        let inode = self.find(dir, from)?;
        let replaced = self.find(dir, to);
        let change = EntryChange::Rename { from: from.to_owned(), to: to.to_owned(), inode, replaced };
        self.dirs.get_mut(dir)?.entries.change(change);
        Some(())
    }

    pub(crate) fn content(&self, inode: usize) -> &FileImage {
        &self.files[inode].content.cache
    }

    pub(crate) fn change(&mut self, inode: usize, change: FileChange) {
        self.file(inode).content.change(change);
    }

    pub(crate) fn sync(&mut self, inode: usize) {
        let file = self.file(inode);
        if !file.undecided.lengths.is_empty() || !file.undecided.sectors.is_empty() {
            let written = file.content.versions();
            file.undecided.sectors.retain(|sector, _| !written.sectors.contains_key(sector));
            if written.lengths.len() > 1 {
                file.undecided.lengths.clear();
            }
        }
        file.content.sync();
    }

    /// A sync that skips one sector.
    pub(crate) fn sync_all_but_one(&mut self, inode: usize) {
        let sectors = self.files[inode].content.versions().sectors;
        let skipped = sectors.into_iter().find(|(_, values)| values.first() != values.last());
        self.sync(inode);
        self.file(inode).undecided.sectors.extend(skipped);
    }

    /// A failed sync: it is unknown which pages it wrote, and no later sync writes the rest.
    pub(crate) fn sync_failed(&mut self, inode: usize) {
        let file = self.file(inode);
        file.undecided = file.versions();
        file.content.sync();
    }

    /// `None` if there is no such directory.
    pub(crate) fn sync_dir(&mut self, dir: &Path) -> Option<()> {
        let dir = self.dirs.get_mut(dir)?;
        let written = dir.entries.versions();
        dir.undecided.retain(|name, _| !written.contains_key(name));
        dir.entries.sync();
        Some(())
    }

    /// The same as [`CrashMedium::sync_failed`], for directory entries.
    pub(crate) fn sync_dir_failed(&mut self, dir: &Path) {
        if let Some(dir) = self.dirs.get_mut(dir) {
            dir.undecided = dir.versions();
            dir.entries.sync();
        }
    }

    fn add_file(&mut self, image: FileImage) -> usize {
        self.files.push(Arc::new(RecordedFile { content: FileContent::new(image), ..RecordedFile::default() }));
        self.files.len() - 1
    }

    fn file(&mut self, inode: usize) -> &mut RecordedFile {
        Arc::make_mut(&mut self.files[inode])
    }
}

impl RecordedFile {
    /// The values that a power loss can leave, oldest first.
    pub(super) fn versions(&self) -> FileVersions {
        let unsynced = self.content.versions();
        FileVersions {
            lengths: [&self.undecided.lengths[..], &unsynced.lengths].concat(),
            sectors: concatenate(&self.undecided.sectors, unsynced.sectors),
        }
    }
}

impl RecordedDir {
    /// The inodes that a power loss can leave under the changed names, oldest first.
    pub(super) fn versions(&self) -> ItemVersions<String, Option<usize>> {
        concatenate(&self.undecided, self.entries.versions())
    }
}

fn concatenate<K: Clone + Ord, V: Clone>(
    earlier: &ItemVersions<K, V>,
    later: ItemVersions<K, V>,
) -> ItemVersions<K, V> {
    let mut all = earlier.clone();
    for (item, values) in later {
        all.entry(item).or_default().extend(values);
    }
    all
}
