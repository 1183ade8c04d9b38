//! The staged state: a sorted table of rows, and the changes to it. The state machine can apply commands to it.
//!
//! In the table, a value is `offset u64 | length u32 | CRC u32` of its [`Extent`], little-endian, and then its first
//! part.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::disk::File;

use quorate_core::{StateMut, StateRef, Value, ValueTail};

use super::scratch::Scratch;
use super::sorter::ExternalSorter;
use super::table::SortedTable;
use crate::etcd::error::{EtcdError, EtcdResult};

/// A range of bytes in the source file.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Extent {
    pub(crate) offset: u64,
    pub(crate) len: u32,
    /// The CRC-32C of the bytes, so that states can be compared without reading their values again.
    pub(crate) crc: u32,
}

impl Extent {
    pub(crate) fn encode(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.offset.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.len.to_le_bytes());
        bytes[12..].copy_from_slice(&self.crc.to_le_bytes());
        bytes
    }

    /// Removes an extent from the start of `bytes`.
    pub(crate) fn take(bytes: &mut Bytes) -> Self {
        let offset = bytes.try_get_u64_le().unwrap_or(0);
        let len = bytes.try_get_u32_le().unwrap_or(0);
        Self { offset, len, crc: bytes.try_get_u32_le().unwrap_or(0) }
    }
}

/// Collects the rows of a state, in any order.
pub struct StateBuilder {
    rows: ExternalSorter,
    scratch: Scratch,
    file: Option<Arc<dyn File>>,
}

impl StateBuilder {
    /// An empty state.
    pub fn new(scratch: &Scratch) -> Self {
        Self { rows: ExternalSorter::new(scratch), scratch: scratch.clone(), file: None }
    }

    /// An empty state whose values may end with extents of `file`.
    pub(crate) fn over(file: Arc<dyn File>, scratch: &Scratch) -> Self {
        Self { file: Some(file), ..Self::new(scratch) }
    }

    /// Adds rows that were not added before.
    ///
    /// # Errors
    /// [`EtcdError::Scratch`].
    pub fn extend(&mut self, rows: BTreeMap<Bytes, Bytes>) -> EtcdResult<()> {
        rows.iter().try_for_each(|(key, value)| self.push(key, value, Extent::default()))
    }

    /// Adds a row whose value is `head`, followed by `tail`.
    pub(crate) fn push(&mut self, key: &[u8], head: &[u8], tail: Extent) -> EtcdResult<()> {
        self.rows.push(&[key], &[&tail.encode(), head])
    }

    /// Sorts the rows.
    ///
    /// # Errors
    /// [`EtcdError::Scratch`], or a row was added twice.
    pub fn finish(self) -> EtcdResult<StagedState> {
        let table = SortedTable::write(self.rows.finish()?.merge()?, &self.scratch)?;
        let source = Arc::new(Source { file: self.file, failure: OnceLock::new() });
        Ok(StagedState { table, changes: BTreeMap::new(), source, time: Duration::ZERO })
    }
}

/// A complete state outside a node.
pub struct StagedState {
    table: SortedTable,
    /// `None` for a deleted row.
    changes: BTreeMap<Bytes, Option<Value>>,
    source: Arc<Source>,
    /// The cluster time that the rows refer to.
    pub(crate) time: Duration,
}

/// What the values of a state share.
struct Source {
    file: Option<Arc<dyn File>>,
    /// The first error of a read. [`StateRef`] cannot return it.
    failure: OnceLock<String>,
}

struct SourceTail {
    source: Arc<Source>,
    extent: Extent,
}

impl StagedState {
    /// Fails if any read so far has failed. The results of reads are then invalid.
    pub(crate) fn check(&self) -> EtcdResult<()> {
        self.source.failure.get().map_or(Ok(()), |why| Err(EtcdError::Io(io::Error::other(why.clone()))))
    }

    fn value(&self, mut stored: Bytes) -> Value {
        let extent = Extent::take(&mut stored);
        let tail = (extent.len > 0).then(|| Arc::new(SourceTail { source: self.source.clone(), extent }) as _);
        Value::from_parts(stored, tail)
    }
}

impl StateRef for StagedState {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.get_value(key)?.read()
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.range_values(from, to, &mut |key, value| each(key, &value.read().unwrap_or_default()));
    }

    fn get_value(&self, key: &[u8]) -> Option<Value> {
        self.changes.get(key).cloned().unwrap_or_else(|| {
            let mut found = None;
            // A copy, because the value may be kept, and would retain its block.
            let scanned = self.table.scan(key, &mut |first, stored| {
                found = (first == key).then(|| self.value(Bytes::copy_from_slice(&stored)));
                false
            });
            scanned.unwrap_or_else(|error| self.source.fail(&error));
            found
        })
    }

    fn range_values(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        let is_within = |key: &[u8]| RangeBounds::<[u8]>::contains(&(Unbounded, to), key);
        let changes = self.changes.range::<[u8], _>((from, Unbounded));
        let mut changes = changes.take_while(|(key, _)| is_within(key)).peekable();
        let mut is_wanted = true;
        let start = if let Included(start) | Excluded(start) = from { start } else { &[] };
        let scanned = self.table.scan(start, &mut |key, stored| {
            while is_wanted && let Some((changed, value)) = changes.next_if(|(changed, _)| **changed < key) {
                is_wanted = value.clone().is_none_or(|value| each(changed, value));
            }
            let is_replaced = changes.peek().is_some_and(|(changed, _)| **changed == key);
            if is_wanted && is_within(&key) && !is_replaced && from != Excluded(&key) {
                is_wanted = each(&key, self.value(stored));
            }
            is_wanted && is_within(&key)
        });
        scanned.unwrap_or_else(|error| self.source.fail(&error));
        let _ = is_wanted && changes.all(|(key, value)| value.clone().is_none_or(|value| each(key, value)));
    }
}

impl StateMut for StagedState {
    fn put(&mut self, key: Bytes, value: Bytes) {
        self.put_value(key, value.into());
    }

    fn put_value(&mut self, key: Bytes, value: Value) {
        self.changes.insert(key, Some(value));
    }

    fn delete(&mut self, key: &[u8]) {
        self.changes.insert(Bytes::copy_from_slice(key), None);
    }

    fn fail(&mut self, why: String) {
        self.source.fail(&why);
    }
}

impl Source {
    fn fail(&self, why: &dyn std::fmt::Display) {
        self.failure.get_or_init(|| why.to_string());
    }
}

impl ValueTail for SourceTail {
    fn size(&self) -> usize {
        self.extent.len as usize
    }

    fn crc(&self) -> u32 {
        self.extent.crc
    }

    fn read(&self) -> Option<Bytes> {
        let mut bytes = vec![0; self.size()];
        match self.source.file.as_ref()?.read_at(self.extent.offset, &mut bytes) {
            Ok(len) if len == bytes.len() => return Some(bytes.into()),
            Ok(_) => self.source.fail(&"the file was truncated while it was read"),
            Err(error) => self.source.fail(&error),
        }
        None
    }
}
