//! A write transaction of the index. It keeps the counts and the live bytes of the value files in step with the rows.

use std::collections::BTreeMap;

use ::redb::WriteTransaction;
use quorate_core::snapshot::Manifest;
use quorate_core::store_file;
use quorate_core::store_index::{self, FileId, Row};

use super::StoreError;
use super::counts::CountsWriter;
use super::index::{IndexRow, Summary, TableKeys, UsedFile};
use super::redb::{At, COUNTS, META, OpenFile, STATE, begin_write};

/// See the module. Its file must be open to writes during every call. After an error it must be dropped.
pub(super) struct Transaction {
    write: WriteTransaction,
    /// `None` in format 1.
    tally: Option<Tally>,
}

/// A [`Summary`] that changes.
struct Tally {
    counts: CountsWriter,
    files: BTreeMap<FileId, UsedFile>,
    index_bytes: u64,
}

impl Transaction {
    /// `summary` is that of the file's newest commit.
    pub(super) fn begin(file: &OpenFile, summary: Option<&Summary>, bucket_rows: u64) -> Result<Self, StoreError> {
        let tally = summary.map(|Summary { counts, files, index_bytes }| Tally {
            counts: CountsWriter::new(counts, bucket_rows),
            files: files.clone(),
            index_bytes: *index_bytes,
        });
        Ok(Self { write: begin_write(file)?, tally })
    }

    /// Sets keys, and removes those without a row. Fastest in key order.
    pub(super) fn change<'a>(
        &mut self,
        file: &OpenFile,
        changes: impl IntoIterator<Item = (&'a [u8], Option<&'a IndexRow>)>,
    ) -> Result<(), StoreError> {
        let place = &file.place;
        let mut state = self.write.open_table(STATE).at(place)?;
        let Some(tally) = &mut self.tally else {
            return changes.into_iter().try_for_each(|(key, row)| match row {
                Some(row) => state.insert(key, &row.head[..]).map(drop).at(place),
                None => state.remove(key).map(drop).at(place),
            });
        };
        let mut encoded = Vec::new();
        for (key, row) in changes {
            let old = match row {
                Some(row) => {
                    encoded.clear();
                    Row { head: &row.head, tail: row.tail.as_ref().map(|tail| tail.extent) }.encode(&mut encoded);
                    tally.add(key.len() + encoded.len(), row);
                    state.insert(key, &encoded[..])
                }
                None => state.remove(key),
            };
            let old = old.at(place)?;
            tally.counts.note(key, old.is_some(), row.is_some());
            if old.is_some_and(|old| tally.subtract(key, old.value()).is_none()) {
                return Err(StoreError::damaged(&place.path, "its list of value files does not match its rows"));
            }
        }
        tally.files.retain(|_, used| used.live_bytes > 0);
        let mut counts = self.write.open_table(COUNTS).at(place)?;
        tally.counts.balance(&TableKeys(&state, place))?.into_iter().try_for_each(|(first, rows)| match rows {
            Some(rows) => counts.insert(&first[..], rows).map(drop).at(place),
            None => counts.remove(&first[..]).map(drop).at(place),
        })
    }

    /// The live bytes of all value files.
    pub(super) fn value_bytes(&self) -> u64 {
        self.tally.iter().flat_map(|tally| tally.files.values()).map(|used| used.live_bytes).sum()
    }

    /// Every tail that the rows refer to must be durable. The commit is durable unless the file has spilled.
    pub(super) fn commit(mut self, file: &OpenFile, manifest: &Manifest) -> Result<Option<Summary>, StoreError> {
        // Creates the tables of an empty index.
        self.change(file, [])?;
        let summary = self.tally.map(|Tally { counts, files, index_bytes }| Summary {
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
        let mut meta = self.write.open_table(META).at(&file.place)?;
        for (key, bytes) in fields.into_iter().chain(summary.as_ref().map(|it| ("usage", it.usage().encode()))) {
            meta.insert(key, &bytes[..]).at(&file.place)?;
        }
        drop(meta);
        self.write.commit().at(&file.place)?;
        Ok(summary)
    }
}

impl Tally {
    fn add(&mut self, index_bytes: usize, row: &IndexRow) {
        self.index_bytes += index_bytes as u64;
        if let Some(tail) = &row.tail {
            let unused = || UsedFile { file: tail.file.clone(), live_bytes: 0 };
            self.files.entry(tail.extent.file).or_insert_with(unused).live_bytes += u64::from(tail.extent.len);
        }
    }

    /// `None` if the row was not counted.
    fn subtract(&mut self, key: &[u8], row: &[u8]) -> Option<()> {
        self.index_bytes = self.index_bytes.checked_sub((key.len() + row.len()) as u64)?;
        if let Some(extent) = Row::decode(row)?.tail {
            let used = self.files.get_mut(&extent.file)?;
            used.live_bytes = used.live_bytes.checked_sub(extent.len.into())?;
        }
        Some(())
    }
}
