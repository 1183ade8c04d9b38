//! The index at one commit: its rows, their counts, and the value files that they reference.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{self, Included, Unbounded};
use std::sync::Arc;

use ::redb::{ReadOnlyTable, ReadableDatabase, ReadableTable};
use bytes::Bytes;
use quorate_core::Value;
use quorate_core::snapshot::Manifest;
use quorate_core::store_file;
use quorate_core::store_index::{self, FileId, FileUsage, StoredRow};

use super::counts::{KeySource, RowCounts};
use super::redb::{COUNTS, IndexFile, META, RedbResultExt, STATE, StoreFile};
use super::tail::{ReadHooks, StoreTail};
use super::tail_origin::TailOrigin;
use super::values::{ValueFile, ValuePointer};
use super::{Result, StoreError};

/// The overhead of a row in a leaf page.
const LEAF_ENTRY_BYTES: u64 = 8;

/// The index entry of a key.
#[derive(Clone, Debug)]
pub(crate) struct IndexRow {
    pub(super) head: Bytes,
    pub(super) tail: Option<ValuePointer>,
}

/// A borrowed [`IndexRow`].
#[derive(Clone, Copy)]
pub(super) struct IndexRowRef<'a> {
    pub(super) head: &'a [u8],
    pub(super) tail: Option<&'a ValuePointer>,
}

impl IndexRow {
    pub(super) fn as_ref(&self) -> IndexRowRef<'_> {
        IndexRowRef { head: &self.head, tail: self.tail.as_ref() }
    }

    /// The whole value.
    pub(super) fn read(self) -> Result<Bytes> {
        match self.tail {
            None => Ok(self.head),
            Some(tail) if self.head.is_empty() => tail.read(),
            Some(tail) => Ok([self.head, tail.read()?].concat().into()),
        }
    }

    /// As [`read`](Self::read), and reports a corrupt value for repair.
    pub(super) fn read_reporting(&self, key: &[u8], hooks: &ReadHooks) -> Result<Bytes> {
        let Some(tail) = &self.tail else { return Ok(self.head.clone()) };
        let tail = hooks.read_tail(tail, || TailOrigin::new(key, &self.head))?;
        Ok(if self.head.is_empty() { tail } else { [&self.head[..], &tail].concat().into() })
    }

    pub(super) fn into_value(self, key: &[u8], hooks: &ReadHooks) -> Value {
        let tail = self.tail.map(|tail| StoreTail::in_file(tail, TailOrigin::new(key, &self.head), hooks));
        Value::from_parts(self.head, tail)
    }
}

impl From<Bytes> for IndexRow {
    fn from(head: Bytes) -> Self {
        Self { head, tail: None }
    }
}

/// A value file and the total length of the tails that rows reference in it. A shared tail counts once per row.
#[derive(Clone, Debug)]
pub(super) struct UsedFile {
    pub(super) file: Arc<ValueFile>,
    pub(super) live_bytes: u64,
}

impl UsedFile {
    pub(super) fn garbage_bytes(&self) -> u64 {
        self.file.len().saturating_sub(self.live_bytes)
    }
}

/// The statistics that format 2 stores with the rows.
#[derive(Clone, Debug, Default)]
pub(super) struct IndexSummary {
    pub(super) counts: RowCounts,
    pub(super) files: BTreeMap<FileId, UsedFile>,
    /// The total size of all keys and rows.
    pub(super) index_bytes: u64,
}

impl IndexSummary {
    /// The size of all rows and of the tails that they reference.
    pub(super) fn live_bytes(&self) -> u64 {
        self.index_bytes + self.files.values().map(|used| used.live_bytes).sum::<u64>()
    }

    pub(super) fn usage(&self) -> FileUsage {
        let live_bytes = self.files.iter().map(|(id, used)| (*id, used.live_bytes)).collect();
        FileUsage { index_bytes: self.index_bytes, live_bytes }
    }
}

/// An immutable view of the index: a redb read transaction and its summary.
pub(crate) struct IndexView {
    // Must be dropped before `file`: dropping redb's handle closes the database.
    table: ReadOnlyTable<&'static [u8], &'static [u8]>,
    pub(super) file: Arc<IndexFile>,
    /// The length of the index file at this commit.
    pub(super) index_file_bytes: u64,
    manifest: Manifest,
    /// `None` in format 1.
    pub(super) summary: Option<IndexSummary>,
    /// Whether the index was just built, so that another rewrite would gain nothing.
    pub(super) is_fresh: bool,
    /// The volume's free space after this commit; `u64::MAX` if unknown.
    pub(super) free_bytes: u64,
}

impl fmt::Debug for IndexView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "IndexView({})", self.file.backing.path.display())
    }
}

impl IndexView {
    /// A view of the newest commit, which wrote this manifest and summary.
    pub(super) fn new(file: Arc<IndexFile>, manifest: Manifest, summary: Option<IndexSummary>) -> Result<Self> {
        let table = file.database().begin_read().at(&file.backing)?.open_table(STATE).at(&file.backing)?;
        let index_file_bytes = file.backing.blocks.written_bytes();
        Ok(Self { table, index_file_bytes, file, manifest, summary, is_fresh: false, free_bytes: u64::MAX })
    }

    /// The view of the newest commit of a file that was just opened.
    pub(super) fn load(file: Arc<IndexFile>, open: impl Fn(FileId) -> Result<ValueFile>) -> Result<Self> {
        let backing = &file.backing;
        let path = &file.backing.path;
        let read = file.database().begin_read().at(backing)?;
        let meta = read.open_table(META).at(backing)?;
        let field = |key: &str| -> Result<Vec<u8>> {
            let value = meta.get(key).at(backing)?;
            Ok(value.ok_or_else(|| StoreError::corrupt(path, format!("it has no {key}")))?.value().to_vec())
        };
        let format = field("format")?;
        let has_summary = format == store_index::FORMAT_VERSION.to_le_bytes();
        if !has_summary && format != store_file::FORMAT_VERSION.to_le_bytes() {
            let version = format.iter().rev().fold(0, |n, byte| n << 8 | u64::from(*byte));
            return Err(StoreError::UnknownVersion { file: path.clone(), version });
        }
        if field("generation")? != file.generation.to_le_bytes() {
            return Err(StoreError::corrupt(path, "it is the file of another generation"));
        }
        let manifest = Manifest::decode(&field("manifest")?).map_err(|e| StoreError::undecodable(path, e))?;
        let summary = has_summary.then(|| {
            let usage = FileUsage::decode(&field("usage")?);
            let usage = usage.ok_or_else(|| StoreError::corrupt(path, "its list of value files is malformed"))?;
            let mut buckets = Vec::new();
            let mut files = BTreeMap::new();
            for bucket in read.open_table(COUNTS).at(backing)?.iter().at(backing)? {
                let (first, rows) = bucket.at(backing)?;
                buckets.push((Bytes::copy_from_slice(first.value()), rows.value()));
            }
            for (id, live_bytes) in usage.live_bytes {
                files.insert(id, UsedFile { file: Arc::new(open(id)?), live_bytes });
            }
            Ok::<_, StoreError>(IndexSummary { counts: RowCounts::of(buckets), files, index_bytes: usage.index_bytes })
        });
        Self::new(file.clone(), manifest, summary.transpose()?)
    }

    pub(crate) fn generation(&self) -> u64 {
        self.file.generation
    }

    pub(crate) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &UsedFile> {
        self.summary.iter().flat_map(|summary| summary.files.values())
    }

    /// The size of the good copies of corrupt tails, which are in memory.
    pub(crate) fn patch_bytes(&self) -> u64 {
        self.files().map(|used| used.file.patches.bytes()).sum()
    }

    /// Whether the files have corruption that only a rewrite can remove.
    pub(crate) fn is_repair_pending(&self) -> bool {
        self.file.backing.blocks.is_suspect() || self.files().any(|used| used.file.patches.await_rewrite())
    }

    pub(super) fn refers_to(&self, file: FileId) -> bool {
        self.summary.as_ref().is_some_and(|summary| summary.files.contains_key(&file))
    }

    /// The length of the index and of its value files.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.index_file_bytes + self.files().map(|used| used.file.len()).sum::<u64>()
    }

    /// Estimates [`file_bytes`](Self::file_bytes) after a rewrite. Format 1 has no statistics, and reports the full
    /// size.
    pub(crate) fn in_use_bytes(&self) -> u64 {
        let Some(summary) = &self.summary else { return self.file_bytes() };
        let index = (summary.index_bytes + summary.counts.rows() * LEAF_ENTRY_BYTES).min(self.index_file_bytes);
        index + self.files().map(|used| used.file.len() - used.garbage_bytes()).sum::<u64>()
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<IndexRow>> {
        self.table.get(key).at(&self.file.backing)?.map(|row| self.decode(row.value())).transpose()
    }

    pub(super) fn rows<'a>(
        &'a self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> Result<impl DoubleEndedIterator<Item = Result<(Bytes, IndexRow)>> + use<'a>> {
        Ok(self.table.range((from, to)).at(&self.file.backing)?.map(move |pair| {
            let (key, row) = pair.at(&self.file.backing)?;
            Ok((Bytes::copy_from_slice(key.value()), self.decode(row.value())?))
        }))
    }

    fn decode(&self, bytes: &[u8]) -> Result<IndexRow> {
        let Some(summary) = &self.summary else { return Ok(Bytes::copy_from_slice(bytes).into()) };
        let StoredRow { head, tail } = StoredRow::decode(bytes).ok_or_else(|| self.corrupt("a row is malformed"))?;
        let tail = tail.map(|extent| match summary.files.get(&extent.file) {
            Some(used) => Ok(ValuePointer { file: used.file.clone(), extent }),
            None => Err(self.corrupt("a row refers to a value file that is not on its list")),
        });
        Ok(IndexRow { head: Bytes::copy_from_slice(head), tail: tail.transpose()? })
    }

    fn corrupt(&self, what: &str) -> StoreError {
        StoreError::corrupt(&self.file.backing.path, what)
    }

    /// The number of rows in a non-empty range; `None` in format 1.
    pub(super) fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Result<Option<u64>> {
        let keys = TableKeys(&self.table, &self.file.backing);
        self.summary.as_ref().map(|summary| summary.counts.count(&keys, from, to)).transpose()
    }

    /// Recomputes the summary from the rows and compares it with the stored one.
    pub(crate) fn verify(&self) -> Result<()> {
        let Some(summary) = &self.summary else { return Ok(()) };
        let mut buckets: BTreeMap<_, _> = summary.counts.buckets().map(|(first, _)| (first, 0)).collect();
        let mut usage = FileUsage::default();
        for pair in self.table.iter().at(&self.file.backing)? {
            let (key, row) = pair.at(&self.file.backing)?;
            usage.index_bytes += (key.value().len() + row.value().len()) as u64;
            if let Some(ValuePointer { extent, .. }) = self.decode(row.value())?.tail {
                *usage.live_bytes.entry(extent.file).or_default() += u64::from(extent.len);
            }
            if let Some((_, rows)) = buckets.range_mut::<[u8], _>((Unbounded, Included(key.value()))).next_back() {
                *rows += 1;
            }
        }
        if usage != summary.usage() {
            Err(self.corrupt("its list of value files does not match its rows"))
        } else if RowCounts::of(buckets) != summary.counts {
            Err(self.corrupt("its counts do not match its rows"))
        } else {
            Ok(())
        }
    }
}

/// The keys of the state table, in a read or write transaction.
pub(super) struct TableKeys<'a, T>(pub(super) &'a T, pub(super) &'a StoreFile);

impl<T: ReadableTable<&'static [u8], &'static [u8]>> KeySource for TableKeys<'_, T> {
    fn each_key(&self, from: &[u8], to: Bound<&[u8]>, each: &mut dyn FnMut(&[u8]) -> bool) -> Result<()> {
        for pair in self.0.range((Included(from), to)).at(self.1)? {
            if !each(pair.at(self.1)?.0.value()) {
                break;
            }
        }
        Ok(())
    }
}
