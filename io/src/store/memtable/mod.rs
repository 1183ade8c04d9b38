//! The ordered map of a layer: a copy-on-write B+ tree. A clone costs O(1), and a write copies only the shared pages on
//! its path.
//!
//! The time of a lookup is mostly CPU cache misses, so keys and short values are inside the pages (design: the slotted
//! pages of LeanStore). That also makes copying, committing and dropping rows sequential. Keys are never removed: a
//! delete writes a tombstone. Each branch has the sum of its subtrees' created keys, so a count needs no scan.

mod page;
mod row;
#[cfg(test)]
mod tests;

use std::ops::Bound::{self, Included};
use std::sync::Arc;
use std::{fmt, iter, slice};

use quorate_core::Value;
use quorate_core::probe;

use self::page::{Page, Slot, before};
use self::row::RowItem;
pub(super) use self::row::RowValue;
use super::bounds::{KeyBounds, ScanDirection};

/// A key, and its value or a tombstone.
pub(super) type Row<'a> = (&'a [u8], Option<RowValue<'a>>);

/// Values and tombstones in key order.
#[derive(Clone, Default)]
pub(super) struct Memtable {
    root: Option<Arc<Node>>,
    len: usize,
}

/// In a branch, a child has the keys from its slot's key up to that of the next slot.
#[derive(Clone)]
enum Node {
    Leaf(Page<RowItem>),
    Branch(Page<Arc<Node>>),
}

/// A write on its way to a leaf.
struct RowWrite<'a, F> {
    key: &'a [u8],
    value: Option<Value>,
    created: i32,
    on_replace: F,
}

impl Memtable {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Whether both are clones of one table, without writes since.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.root.as_ref().map(Arc::as_ptr) == other.root.as_ref().map(Arc::as_ptr)
    }

    /// The value or the tombstone of a key.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<RowValue<'_>>> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Branch(page) => node = &page.slots()[page.child_for(key)].item,
                Node::Leaf(page) => return Some(page.row(&page.slots()[page.search(key).ok()?]).1),
            }
        }
    }

    /// Writes a value or a tombstone, and adds `created` to the key's count. `on_replace` gets the key's previous row.
    pub(super) fn insert(
        &mut self,
        key: &[u8],
        value: Option<Value>,
        created: i32,
        on_replace: impl FnOnce(Option<RowValue<'_>>),
    ) {
        self.len += 1;
        let on_replace = |old: Option<RowValue<'_>>| {
            self.len -= 1;
            on_replace(old);
        };
        let root = self.root.get_or_insert_with(|| Arc::new(Node::Leaf(Page::new())));
        if let Some(upper) = Arc::make_mut(root).insert(RowWrite { key, value, created, on_replace }, true) {
            let mut page = Page::new();
            page.insert(0, &[], &[], root.created() + upper.created(), root.clone());
            page.insert_child(1, upper);
            *root = Arc::new(Node::Branch(page));
        }
    }

    /// The rows between the bounds.
    pub(super) fn scan<'a>(&'a self, bounds: KeyBounds<'a>, direction: ScanDirection) -> impl Iterator<Item = Row<'a>> {
        let mut root = self.root.as_deref();
        let mut path = Vec::<slice::Iter<'_, Slot<Arc<Node>>>>::new();
        let leaves = iter::from_fn(move || {
            loop {
                let node = match root.take() {
                    Some(root) => Some(root),
                    None => direction.next(path.last_mut()?).map(|child| &*child.item),
                };
                match node {
                    None => drop(path.pop()),
                    Some(Node::Leaf(page)) => return Some(page),
                    Some(Node::Branch(page)) => {
                        // The child before the first key in the range may have keys in it, too.
                        let within = page.within(bounds);
                        path.push(page.slots()[within.start.saturating_sub(1)..within.end].iter());
                    }
                }
            }
        });
        leaves.flat_map(move |page| direction.of(page.slots()[page.within(bounds)].iter()).map(|slot| page.row(slot)))
    }

    /// The sum of `created` over the keys between the bounds, which must not be reversed.
    pub(super) fn created(&self, (from, to): KeyBounds<'_>) -> i64 {
        let up_to = |end| self.root.as_ref().map_or(0, |root| i64::from(root.created_up_to(end)));
        up_to(to) - before(from).map_or(0, up_to)
    }
}

impl Node {
    /// Returns the new upper sibling if this node was split. `is_last` says that no node follows on its level.
    fn insert(&mut self, write: RowWrite<'_, impl FnOnce(Option<RowValue<'_>>)>, is_last: bool) -> Option<Self> {
        match self {
            Self::Leaf(page) => {
                let RowWrite { key, value, created, on_replace } = write;
                let (data, item) = RowItem::of(value);
                let found = page.search(key);
                let is_append = is_last && found == Err(page.slots().len());
                match found {
                    Ok(at) => {
                        on_replace(page.row(&page.slots()[at]).1);
                        page.set_data(at, key, &data);
                        let slot = page.slot_mut(at);
                        slot.created += created;
                        slot.item = item;
                    }
                    Err(at) => page.insert(at, key, &data, created, item),
                }
                page.split(is_append).map(Self::Leaf)
            }
            Self::Branch(page) => {
                let at = page.child_for(write.key);
                let is_last = is_last && at + 1 == page.slots().len();
                let slot = page.slot_mut(at);
                slot.created += write.created;
                let upper = Arc::make_mut(&mut slot.item).insert(write, is_last)?;
                page.insert_child(at + 1, upper);
                let upper = page.split(is_last)?;
                probe!("memtable: a branch is split");
                Some(Self::Branch(upper))
            }
        }
    }

    fn first_key(&self) -> &[u8] {
        match self {
            Self::Leaf(page) => page.key(&page.slots()[0]),
            Self::Branch(page) => page.key(&page.slots()[0]),
        }
    }

    fn created(&self) -> i32 {
        match self {
            Self::Leaf(page) => total_created(page.slots()),
            Self::Branch(page) => total_created(page.slots()),
        }
    }

    fn created_up_to(&self, end: Bound<&[u8]>) -> i32 {
        match self {
            Self::Leaf(page) => total_created(&page.slots()[..page.rank(end)]),
            Self::Branch(page) => page.slots()[..page.rank(end)]
                .split_last()
                .map_or(0, |(last, whole)| total_created(whole) + last.item.created_up_to(end)),
        }
    }
}

impl Page<RowItem> {
    fn row<'a>(&'a self, slot: &'a Slot<RowItem>) -> Row<'a> {
        (self.key(slot), slot.item.with(self.data(slot)))
    }
}

impl Page<Arc<Node>> {
    /// No key that reaches a branch is less than its first one, which is empty in the first branch of each level.
    fn child_for(&self, key: &[u8]) -> usize {
        self.rank(Included(key)) - 1
    }

    /// Inserts the node that was split off the child before `at`.
    fn insert_child(&mut self, at: usize, child: Node) {
        let created = child.created();
        let child = Arc::new(child);
        self.slot_mut(at - 1).created -= created;
        self.insert(at, child.first_key(), &[], created, child.clone());
    }
}

fn total_created<T>(slots: &[Slot<T>]) -> i32 {
    slots.iter().map(|slot| slot.created).sum()
}

impl fmt::Debug for Memtable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Memtable({} rows)", self.len)
    }
}
