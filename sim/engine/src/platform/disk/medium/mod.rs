//! What a power loss can leave on a disk, under the contract of [`quorate_core::disk`].
//!
//! A disk consists of *items*: the sectors of files, the lengths of files, and the names in directories. An item that
//! has changed since its last sync has several [`ItemVersions`]. A power loss leaves any one of them, independently of
//! all other items, and may tear a write. So a write can survive although the truncation before it is lost.
//!
//! A simulated run draws one such outcome, and `sim crash-states` enumerates them.

mod directory;
mod file;
mod image;

use std::collections::BTreeMap;

pub use self::directory::{Directory, EntryChange};
pub use self::file::{FileContent, FileVersions};
pub(crate) use self::image::Undo;
pub use self::image::{FileChange, FileImage, SECTOR};

/// For each item that has changed since its last sync: its durable value, and then its value after each change.
pub type ItemVersions<Item, Value> = BTreeMap<Item, Vec<Value>>;
