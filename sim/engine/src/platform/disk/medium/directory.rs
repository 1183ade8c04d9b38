//! The entries of a directory: those that a process sees, those that survive a power loss, and their difference.

use std::collections::{BTreeMap, BTreeSet};

use super::super::DiskCounters;
use super::ItemVersions;
use crate::SplitMix;

/// Names, each of which refers to an inode `I`.
#[derive(Clone, Debug)]
pub struct Directory<I> {
    /// What a process sees.
    pub cache: BTreeMap<String, I>,
    /// What is left after a power loss that loses all unsynced changes.
    pub durable: BTreeMap<String, I>,
    /// Changes that took effect since the last successful sync of the directory, in order.
    pub(crate) unsynced: Vec<EntryChange<I>>,
}

/// A change of a directory.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields are the arguments of the system calls")]
pub enum EntryChange<I> {
    /// Adds a name.
    Create { name: String, inode: I },
    /// Removes a name.
    Remove { name: String, inode: I },
    /// Moves an inode to another name, which referred to `replaced`.
    Rename { from: String, to: String, inode: I, replaced: Option<I> },
}

impl<I> Default for Directory<I> {
    fn default() -> Self {
        Self { cache: BTreeMap::new(), durable: BTreeMap::new(), unsynced: Vec::new() }
    }
}

impl<I: Clone> Directory<I> {
    /// A directory whose entries are durable.
    pub fn new(entries: BTreeMap<String, I>) -> Self {
        Self { cache: entries.clone(), durable: entries, unsynced: Vec::new() }
    }

    /// Makes a change that takes effect at once.
    pub fn change(&mut self, change: EntryChange<I>) {
        change.apply(&mut self.cache);
        self.unsynced.push(change);
    }

    /// Makes all changes durable.
    pub fn sync(&mut self) {
        for change in self.unsynced.drain(..) {
            change.apply(&mut self.durable);
        }
    }

    /// What the names have referred to since the last sync.
    pub fn versions(&self) -> ItemVersions<String, Option<I>> {
        let mut versions = ItemVersions::new();
        for (name, inode) in self.unsynced.iter().flat_map(EntryChange::results) {
            let values = versions.entry(name.clone()).or_insert_with(|| vec![self.durable.get(name).cloned()]);
            values.push(inode.cloned());
        }
        versions
    }

    /// Draws which of the unsynced changes reach the medium; the rest is lost.
    ///
    /// Each name keeps a prefix of its changes, and so one of its [versions](Self::versions). A rename changes both of
    /// its names or neither, because the simulated disk has no hard links.
    pub(crate) fn persist_partially(&mut self, rng: &mut SplitMix, counters: &mut DiskCounters) {
        let changes = std::mem::take(&mut self.unsynced);
        let mode = if changes.is_empty() { 0 } else { rng.below(4) };
        let mut lost = BTreeSet::new();
        for change in changes {
            let keep = mode == 1 || (mode > 1 && rng.chance(500));
            if keep && !change.names().iter().any(|name| lost.contains(*name)) {
                change.apply(&mut self.durable);
            } else {
                lost.extend(change.names().map(String::clone));
                counters.entries_lost += 1;
            }
        }
    }
}

impl<I: Clone> EntryChange<I> {
    /// Each name that changes, and what it refers to afterwards.
    fn results(&self) -> Vec<(&String, Option<&I>)> {
        match self {
            Self::Create { name, inode } => vec![(name, Some(inode))],
            Self::Remove { name, .. } => vec![(name, None)],
            Self::Rename { from, to, inode, .. } => vec![(from, None), (to, Some(inode))],
        }
    }

    pub(crate) fn apply(&self, entries: &mut BTreeMap<String, I>) {
        for (name, inode) in self.results() {
            match inode {
                Some(inode) => entries.insert(name.clone(), inode.clone()),
                None => entries.remove(name),
            };
        }
    }

    pub(crate) fn undo(&self, entries: &mut BTreeMap<String, I>) {
        match self {
            Self::Create { name, .. } => _ = entries.remove(name),
            Self::Remove { name, inode } => _ = entries.insert(name.clone(), inode.clone()),
            Self::Rename { from, to, inode, replaced } => {
                match replaced {
                    Some(replaced) => _ = entries.insert(to.clone(), replaced.clone()),
                    None => _ = entries.remove(to),
                }
                entries.insert(from.clone(), inode.clone());
            }
        }
    }

    pub(crate) fn names(&self) -> [&String; 2] {
        match self {
            Self::Create { name, .. } | Self::Remove { name, .. } => [name, name],
            Self::Rename { from, to, .. } => [from, to],
        }
    }

    pub(crate) fn inode(&self) -> &I {
        match self {
            Self::Create { inode, .. } | Self::Remove { inode, .. } | Self::Rename { inode, .. } => inode,
        }
    }
}
