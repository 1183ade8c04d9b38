//! External merge sort: sorted runs are appended to a file and then merged from it.
//!
//! In the file, each key and each value is prefixed with its length as a little-endian `u32`.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;

/// The approximate memory overhead of a row.
const ROW_BYTES: usize = 160;

pub(super) struct ExternalSorter {
    file: Arc<File>,
    runs: Vec<SortedRun>,
    rows: Vec<(Bytes, Bytes)>,
    rows_bytes: usize,
    run_bytes: usize,
}

impl ExternalSorter {
    /// Holds about `run_bytes` in memory. The file must be empty.
    pub(super) fn new(file: File, run_bytes: usize) -> Self {
        Self { file: Arc::new(file), runs: Vec::new(), rows: Vec::new(), rows_bytes: 0, run_bytes }
    }

    pub(super) fn extend(&mut self, rows: impl IntoIterator<Item = (Bytes, Bytes)>) -> io::Result<()> {
        for (key, value) in rows {
            self.rows_bytes += ROW_BYTES + key.len() + value.len();
            self.rows.push((key, value));
        }
        if self.rows_bytes >= self.run_bytes { self.write_run() } else { Ok(()) }
    }

    pub(super) fn sorted(mut self) -> io::Result<MergedRuns> {
        self.write_run()?;
        let mut sorted =
            MergedRuns { runs: self.runs.into_iter().map(BufReader::new).collect(), next: BinaryHeap::new() };
        (0..sorted.runs.len()).try_for_each(|run| sorted.read_key(run))?;
        Ok(sorted)
    }

    fn write_run(&mut self) -> io::Result<()> {
        self.rows.sort_unstable();
        let mut file = BufWriter::new(&*self.file);
        let at = file.stream_position()?;
        for field in self.rows.drain(..).flat_map(<[Bytes; 2]>::from) {
            file.write_all(&u32::try_from(field.len()).map_err(io::Error::other)?.to_le_bytes())?;
            file.write_all(&field)?;
        }
        file.flush()?;
        self.runs.push(SortedRun { file: self.file.clone(), at, end: file.stream_position()? });
        self.rows_bytes = 0;
        Ok(())
    }
}

/// The rows in key order.
pub(super) struct MergedRuns {
    runs: Vec<BufReader<SortedRun>>,
    /// The next key of each run, with the run's index. The value, which may be large, stays in the file.
    next: BinaryHeap<Reverse<(Bytes, usize)>>,
}

impl MergedRuns {
    pub(super) fn next_row(&mut self) -> io::Result<Option<(Bytes, Bytes)>> {
        let Some(Reverse((key, run))) = self.next.pop() else { return Ok(None) };
        let value = read_field(&mut self.runs[run])?;
        self.read_key(run)?;
        Ok(Some((key, value)))
    }

    fn read_key(&mut self, run: usize) -> io::Result<()> {
        if !self.runs[run].fill_buf()?.is_empty() {
            self.next.push(Reverse((read_field(&mut self.runs[run])?, run)));
        }
        Ok(())
    }
}

/// The unread part of a run.
struct SortedRun {
    file: Arc<File>,
    at: u64,
    end: u64,
}

impl Read for SortedRun {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let len = (self.end - self.at).min(to.len() as u64) as usize;
        self.file.read_exact_at(&mut to[..len], self.at)?;
        self.at += len as u64;
        Ok(len)
    }
}

fn read_field(from: &mut impl Read) -> io::Result<Bytes> {
    let mut len = [0; 4];
    from.read_exact(&mut len)?;
    let mut field = vec![0; u32::from_le_bytes(len) as usize];
    from.read_exact(&mut field)?;
    Ok(field.into())
}
