//! The rows of a store's last commit, as far as they are readable.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::ops::Bound::Included;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_core::disk::{Disk, OpenMode, read_file};
use quorate_core::snapshot::Manifest;
use quorate_core::store_file::{self, decode_current};
use quorate_core::store_index::{self, Extent, FileId, StoredRow};
use quorate_core::{Value, ValueTail};

use super::sectors::TolerantFile;
use super::tree::{PageBounds, PageNumber, TreeItem, Trees};
use crate::platform::DynDisk;
use crate::store::bounds::{KeyBounds, ScanDirection};
use crate::store::directory::{CURRENT, decode_error, generation_of, store_name};
use crate::store::redb::{StoreFile, open_file, read_blocks};
use crate::store::values::ValueFile;
use crate::store::{Result, StoreError, StoreFault};
use crate::sync::lock;

/// What a scan of the rows meets. Keys are in their stored encoding.
pub(super) enum RowItem {
    Row(Bytes, Value),
    Gap(PageBounds),
}

/// Something that a read has needed, and that is lost.
pub(super) enum Missed {
    /// The value of this row.
    Value(Bytes),
    Rows,
}

/// Where reads report their failures, because [`StateRef`](quorate_core::StateRef) cannot return them.
#[derive(Default)]
pub(super) struct ReadFailures {
    /// An error that is not about the data, such as a missing permission. It must not count as a loss.
    pub(super) fault: StoreFault,
    /// `None` while nobody asks.
    missed: Mutex<Option<Vec<Missed>>>,
}

impl ReadFailures {
    pub(super) fn record(&self, missed: Missed) {
        if let Some(all) = &mut *lock(&self.missed) {
            all.push(missed);
        }
    }

    /// Returns what `read` has missed, with its result.
    pub(super) fn during<T>(&self, read: impl FnOnce() -> T) -> (T, Vec<Missed>) {
        *lock(&self.missed) = Some(Vec::new());
        let result = read();
        (result, lock(&self.missed).take().unwrap_or_default())
    }
}

/// An index and its value files.
pub(super) struct StoredRows {
    trees: Trees,
    root: Option<PageNumber>,
    /// `None` in format 1, where a row is its value.
    values: Option<Arc<ValueFiles>>,
    /// `None` if it is unreadable.
    pub(super) manifest: Option<Manifest>,
}

impl StoredRows {
    /// Fails if no row can be found.
    pub(super) fn open(disk: &DynDisk, dir: &Path, failures: &Arc<ReadFailures>) -> Result<Self> {
        let current = match read_current(disk, dir) {
            Err(error) if !error.is_bad_data() => return Err(error),
            current => current,
        };
        let generation = current.clone().or_else(|error| only_generation(disk, dir).ok_or(error))?;
        let path = dir.join(store_name(generation));
        let file = TolerantFile::new(open_file(disk, &path, OpenMode::Read)?);
        let blocks = Arc::new(read_blocks(Box::new(file), &path, generation)?);
        let trees = Trees::open(StoreFile { path: path.clone(), blocks })?;
        let meta = trees.table("meta")?;
        let field = |name| match trees.get(meta, name) {
            Err(error) if error.is_bad_data() => Ok(None),
            found => found,
        };
        let has_value_files = match field("format")? {
            Some(format) if format[..] == store_index::FORMAT_VERSION.to_le_bytes() => true,
            Some(format) if format[..] == store_file::FORMAT_VERSION.to_le_bytes() => false,
            Some(format) => {
                let version = format.iter().rev().fold(0, |n, byte| n << 8 | u64::from(*byte));
                return Err(StoreError::UnknownVersion { file: path, version });
            }
            None => trees.table("counts")?.is_some(),
        };
        let manifest = field("manifest")?.map(|bytes| Manifest::decode(&bytes)).transpose();
        let manifest = manifest.map_err(|error| StoreError::undecodable(&path, error))?;
        if manifest.is_none() {
            // Nothing else shows that the index is complete.
            current?;
        }
        let values = has_value_files.then(|| {
            let failures = failures.clone();
            Arc::new(ValueFiles { disk: disk.clone(), dir: dir.to_owned(), open: Mutex::default(), failures })
        });
        Ok(Self { root: trees.table("state")?, trees, values, manifest })
    }

    /// Visits the rows and the gaps in a range.
    pub(super) fn walk(
        &self,
        range: KeyBounds<'_>,
        direction: ScanDirection,
        each: &mut dyn FnMut(RowItem) -> ControlFlow<()>,
    ) -> Result<()> {
        self.trees.walk(self.root, range, direction, &mut |item| match item {
            TreeItem::Pair(key, row) => each(self.decode(&key, &row)),
            TreeItem::Gap(bounds) => each(RowItem::Gap(bounds)),
        })
    }

    /// Copies the row, which would otherwise retain its page.
    fn decode(&self, key: &[u8], row: &[u8]) -> RowItem {
        let key = Bytes::copy_from_slice(key);
        let Some(files) = &self.values else { return RowItem::Row(key, Bytes::copy_from_slice(row).into()) };
        let Some(StoredRow { head, tail }) = StoredRow::decode(row) else {
            return RowItem::Gap((Included(key.clone()), Included(key)));
        };
        let tail = tail.map(|extent| Arc::new(FileTail { files: files.clone(), extent, key: key.clone() }) as _);
        RowItem::Row(key, Value::from_parts(Bytes::copy_from_slice(head), tail))
    }
}

fn read_current(disk: &DynDisk, dir: &Path) -> Result<u64> {
    let path = dir.join(CURRENT);
    match read_file(disk, &path) {
        Ok(bytes) => decode_current(&bytes).map_err(|error| decode_error(&path, error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(StoreError::corrupt(&path, "it is missing")),
        Err(error) => Err(StoreError::io(&path, error)),
    }
}

/// The generation of the directory's index, if there is exactly one.
fn only_generation(disk: &DynDisk, dir: &Path) -> Option<u64> {
    let names = disk.list(dir).ok()?;
    let mut indexes = names.iter().filter_map(|name| generation_of(name).filter(|it| store_name(*it) == *name));
    indexes.next().filter(|_| indexes.next().is_none())
}

/// The value files of a store. Each is opened by its first read.
struct ValueFiles {
    disk: DynDisk,
    dir: PathBuf,
    open: Mutex<BTreeMap<FileId, ValueFile>>,
    failures: Arc<ReadFailures>,
}

impl ValueFiles {
    fn read(&self, extent: Extent) -> Result<Bytes> {
        match lock(&self.open).entry(extent.file) {
            Entry::Occupied(file) => file.get().read(extent),
            Entry::Vacant(slot) => slot.insert(ValueFile::open(&self.disk, &self.dir, extent.file)?).read(extent),
        }
    }
}

struct FileTail {
    files: Arc<ValueFiles>,
    extent: Extent,
    key: Bytes,
}

impl ValueTail for FileTail {
    fn size(&self) -> usize {
        self.extent.len as usize
    }

    fn crc(&self) -> u32 {
        self.extent.crc
    }

    fn read(&self) -> Option<Bytes> {
        match self.files.read(self.extent) {
            Ok(bytes) => return Some(bytes),
            Err(error) if error.is_bad_data() => self.files.failures.record(Missed::Value(self.key.clone())),
            Err(error) => self.files.failures.fault.set(error),
        }
        None
    }
}
