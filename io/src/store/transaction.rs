//! A write transaction of the index. It keeps the counts and the value files' live bytes consistent with the rows.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use ::redb::{ReadableTable, Table, WriteTransaction};
use quorate_core::snapshot::Manifest;
use quorate_core::store_file;
use quorate_core::store_index::{self, FileId, StoredRow};

use super::counts::RowCountsWriter;
use super::index::{IndexRowRef, IndexSummary, TableKeys, UsedFile};
use super::redb::{COUNTS, IndexFile, META, RedbResultExt, STATE, StoreFile, begin_write};
use super::{Result, StoreError};

/// Every call needs a write guard of the file. After an error the transaction must be dropped.
pub(super) struct IndexTxn {
    write: WriteTransaction,
    /// `None` in format 1.
    stats: Option<IndexStats>,
}

/// A mutable [`IndexSummary`].
struct IndexStats {
    counts: RowCountsWriter,
    files: BTreeMap<FileId, UsedFile>,
    index_bytes: u64,
}

impl IndexTxn {
    /// `summary` belongs to the file's newest commit.
    pub(super) fn begin(file: &IndexFile, summary: Option<&IndexSummary>, bucket_rows: u64) -> Result<Self> {
        let stats = summary.map(|IndexSummary { counts, files, index_bytes }| IndexStats {
            counts: RowCountsWriter::new(counts, bucket_rows),
            files: files.clone(),
            index_bytes: *index_bytes,
        });
        Ok(Self { write: begin_write(file)?, stats })
    }

    /// Writes rows in ascending key order; `None` deletes.
    pub(super) fn change<'a>(
        &mut self,
        file: &IndexFile,
        changes: impl IntoIterator<Item = (&'a [u8], Option<IndexRowRef<'a>>)>,
    ) -> Result<()> {
        let backing = &file.backing;
        let mut state = self.write.open_table(STATE).at(backing)?;
        let Some(stats) = &mut self.stats else {
            return changes.into_iter().try_for_each(|(key, row)| match row {
                Some(row) => state.insert(key, row.head).map(drop).at(backing),
                None => state.remove(key).map(drop).at(backing),
            });
        };
        let mut changes = changes.into_iter().peekable();
        let mut encoded = Vec::new();
        let last = state.last().at(backing)?.map(|(last, _)| last.value().to_vec());
        while let Some((key, row)) = changes.next_if(|(key, _)| Some(*key) <= last.as_deref()) {
            let old = match row {
                Some(row) => state.insert(key, stats.add(key, row, &mut encoded)),
                None => state.remove(key),
            };
            stats.replace(backing, key, old.at(backing)?.as_ref().map(|old| old.value()), row.is_some())?;
            if row.is_none() {
                remove_adjacent(&mut state, backing, stats, key, &mut changes)?;
            }
        }
        // A cursor builds each leaf once, where `insert` would search the tree and change the leaf for every row.
        let mut end = state.upper_bound_mut(Bound::<&[u8]>::Unbounded).at(backing)?;
        for (key, row) in changes.filter_map(|(key, row)| Some((key, row?))) {
            end.insert_before(key, stats.add(key, row, &mut encoded)).at(backing)?;
            stats.counts.record(key, false, true);
        }
        end.close().at(backing)?;
        stats.files.retain(|_, used| used.live_bytes > 0);
        let mut counts = self.write.open_table(COUNTS).at(backing)?;
        stats.counts.balance(&TableKeys(&state, backing))?.into_iter().try_for_each(|(first, rows)| match rows {
            Some(rows) => counts.insert(&first[..], rows).map(drop).at(backing),
            None => counts.remove(&first[..]).map(drop).at(backing),
        })
    }

    /// The live bytes of all value files.
    pub(super) fn value_bytes(&self) -> u64 {
        self.stats.iter().flat_map(|stats| stats.files.values()).map(|used| used.live_bytes).sum()
    }

    /// Commits the rows so far, without a manifest. Only for a generation under construction, which a crash discards.
    pub(super) fn checkpoint(self, file: &IndexFile) -> Result<Self> {
        self.write.commit().at(&file.backing)?;
        Ok(Self { write: begin_write(file)?, stats: self.stats })
    }

    /// All referenced tails must be durable. The commit is durable unless the file has spilled.
    pub(super) fn commit(mut self, file: &IndexFile, manifest: &Manifest) -> Result<Option<IndexSummary>> {
        // Creates the tables of an empty index.
        self.change(file, [])?;
        let summary = self.stats.map(|IndexStats { counts, files, index_bytes }| IndexSummary {
            counts: counts.counts(),
            files,
            index_bytes,
        });
        let format = if summary.is_some() { store_index::FORMAT_VERSION } else { store_file::FORMAT_VERSION };
        let fields = [
            ("format", format.to_le_bytes().to_vec()),
            ("generation", file.generation.to_le_bytes().to_vec()),
            ("manifest", manifest.encode().into()),
        ];
        let mut meta = self.write.open_table(META).at(&file.backing)?;
        for (key, bytes) in fields.into_iter().chain(summary.as_ref().map(|it| ("usage", it.usage().encode()))) {
            meta.insert(key, &bytes[..]).at(&file.backing)?;
        }
        drop(meta);
        self.write.commit().at(&file.backing)?;
        Ok(summary)
    }
}

/// Consumes the deletes of the rows that directly follow `after`, and removes those rows as one range, so that redb
/// drops whole leaves. Compactions and large deletes consist of such runs.
fn remove_adjacent<'a>(
    state: &mut Table<'_, &'static [u8], &'static [u8]>,
    backing: &StoreFile,
    stats: &mut IndexStats,
    after: &[u8],
    changes: &mut Peekable<impl Iterator<Item = (&'a [u8], Option<IndexRowRef<'a>>)>>,
) -> Result<()> {
    if !matches!(changes.peek(), Some((_, None))) {
        return Ok(());
    }
    let mut last = None;
    for pair in state.range((Excluded(after), Unbounded)).at(backing)? {
        let (next, old) = pair.at(backing)?;
        let Some((key, _)) = changes.next_if(|(key, row)| row.is_none() && *key == next.value()) else { break };
        stats.replace(backing, key, Some(old.value()), false)?;
        last = Some(key);
    }
    last.map_or(Ok(()), |last| state.retain_in((Excluded(after), Included(last)), |_, _| false).at(backing))
}

impl IndexStats {
    /// Counts the bytes of a new row, and returns its encoding.
    fn add<'a>(&mut self, key: &[u8], row: IndexRowRef<'_>, encoded: &'a mut Vec<u8>) -> &'a [u8] {
        encoded.clear();
        StoredRow { head: row.head, tail: row.tail.map(|tail| tail.extent) }.encode(encoded);
        self.index_bytes += (key.len() + encoded.len()) as u64;
        if let Some(tail) = row.tail {
            let unused = || UsedFile { file: tail.file.clone(), live_bytes: 0 };
            self.files.entry(tail.extent.file).or_insert_with(unused).live_bytes += u64::from(tail.extent.len);
        }
        encoded
    }

    /// Records that a key's `old` row was replaced or removed.
    fn replace(&mut self, backing: &StoreFile, key: &[u8], old: Option<&[u8]>, exists: bool) -> Result<()> {
        self.counts.record(key, old.is_some(), exists);
        if old.is_some_and(|old| self.subtract(key, old).is_none()) {
            return Err(StoreError::corrupt(&backing.path, "its list of value files does not match its rows"));
        }
        Ok(())
    }

    /// `None` if the row was not counted.
    fn subtract(&mut self, key: &[u8], row: &[u8]) -> Option<()> {
        self.index_bytes = self.index_bytes.checked_sub((key.len() + row.len()) as u64)?;
        if let Some(extent) = StoredRow::decode(row)?.tail {
            let used = self.files.get_mut(&extent.file)?;
            used.live_bytes = used.live_bytes.checked_sub(extent.len.into())?;
        }
        Some(())
    }
}
