//! Corrupts a fully durable disk image, and checks that recovery detects the corruption.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use openraft_rt::AsyncRuntime;
use quorate_core::log::format::{BLOCK_BYTES, parse_segment_name, segment_name};
use quorate_sim::platform::SimRuntime;

use super::disk::RecordingDisk;
use super::medium::CrashImage;
use super::node::{NodeStorage, OpenFailure, RecoveredState, data_dir, fresh_identity};
use super::script::{CrashHistory, record};
use super::{CrashEffort, PlantedBug};

const BLOCK: usize = BLOCK_BYTES as usize;

/// The result of corrupting the disk of one history.
#[derive(Clone, Debug, Default)]
pub struct CorruptionReport {
    /// The name of the history.
    pub name: &'static str,
    /// The number of corrupt images on which a start was attempted.
    pub corrupted: u64,
    /// The number of images that the start rejected. The others had lost nothing.
    pub rejected: u64,
    /// The first violation.
    pub violation: Option<String>,
}

impl fmt::Display for CorruptionReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = self.violation.as_deref().unwrap_or("no violation");
        let Self { name, corrupted, rejected, .. } = self;
        let intact = corrupted - rejected;
        write!(f, "{name}: {corrupted} corrupt images, {rejected} rejected, {intact} recovered intact: {verdict}")
    }
}

struct Corrupter {
    with_store: bool,
    bug: Option<PlantedBug>,
    intact: CrashImage,
    expected: RecoveredState,
    report: CorruptionReport,
    starts: u64,
    /// Only every n-th corruption is tried.
    every: u64,
    cases: u64,
}

pub(super) async fn corrupt(
    history: &'static CrashHistory,
    effort: CrashEffort,
    bug: Option<PlantedBug>,
) -> Result<CorruptionReport, String> {
    // The image includes unsynced writes: power loss does not matter here.
    let intact = record(history, bug).await?.end;
    let mut corrupter = Corrupter {
        with_store: history.store,
        bug,
        expected: open(&intact, history.store, 1).await.map_err(|error| error.text)?,
        intact,
        report: CorruptionReport { name: history.name, ..CorruptionReport::default() },
        starts: 1,
        every: if history.store { effort.corrupt_store_every } else { 1 },
        cases: 0,
    };
    if let Err(what) = corrupter.all(effort).await {
        corrupter.report.violation = Some(what);
    }
    Ok(corrupter.report)
}

async fn open(image: &CrashImage, with_store: bool, n: u64) -> Result<RecoveredState, OpenFailure> {
    let disk = RecordingDisk::new(image, None);
    let opened = NodeStorage::open(&disk, with_store, fresh_identity(n)).await;
    let result = match opened {
        // Corruption in data that opening does not read may be detected on the first read instead.
        Ok(storage) => storage.recovered().await.map_err(|text| OpenFailure { text, corruption: None }),
        Err(error) => Err(error),
    };
    disk.kill();
    result
}

impl Corrupter {
    async fn all(&mut self, effort: CrashEffort) -> Result<(), String> {
        let files: Vec<(PathBuf, Vec<u8>)> =
            self.intact.files().map(|(path, content)| (path, content.first(content.len))).collect();
        for (path, bytes) in &files {
            self.flip_bits(path, bytes, effort.flip_every).await?;
            self.overwrite_blocks(path, bytes).await?;
        }
        self.misdirected(&files).await
    }

    /// Flips single bits.
    async fn flip_bits(&mut self, path: &Path, bytes: &[u8], every: usize) -> Result<(), String> {
        // All-zero areas are sampled more sparsely.
        let is_used = |at: usize| bytes[at / 64 * 64..].iter().take(64).any(|byte| *byte != 0);
        for at in (0..bytes.len()).step_by(every).filter(|at| at % (32 * every) == 0 || is_used(*at)) {
            let bit = 1 << (at / every % 8);
            let what = format!("{}: bit {bit:#x} of byte {at} is flipped", path.display());
            self.try_with(&what, path, at, &[bytes[at] ^ bit]).await?;
        }
        Ok(())
    }

    /// Overwrites whole blocks: with zeros, with ones, or with zeros in the second half.
    async fn overwrite_blocks(&mut self, path: &Path, bytes: &[u8]) -> Result<(), String> {
        for (block, content) in bytes.chunks(BLOCK).enumerate() {
            let half = content.len() / 2;
            for (kind, start, fill) in [("zeros", 0, 0), ("ones", 0, 0xff), ("half zeros", half, 0)] {
                let what = format!("{}: block {block} is {kind}", path.display());
                let new = vec![fill; content.len() - start];
                self.try_with(&what, path, block * BLOCK + start, &new).await?;
            }
        }
        Ok(())
    }

    /// Replaces a block with the content of another block.
    async fn misdirected(&mut self, files: &[(PathBuf, Vec<u8>)]) -> Result<(), String> {
        let blocks = files.iter().flat_map(|(path, bytes)| {
            bytes.chunks(BLOCK).enumerate().map(move |(block, content)| (path, block, content))
        });
        let blocks: Vec<_> = blocks.collect();
        for (from, from_block, content) in blocks.iter().filter(|(_, _, content)| content.iter().any(|b| *b != 0)) {
            for (path, block, old) in &blocks {
                if old != content {
                    let what =
                        format!("block {from_block} of {} is at block {block} of {}", from.display(), path.display());
                    let len = content.len().min(old.len());
                    self.try_with(&what, path, block * BLOCK, &content[..len]).await?;
                }
            }
        }
        Ok(())
    }

    async fn try_with(&mut self, what: &str, path: &Path, at: usize, new: &[u8]) -> Result<(), String> {
        self.cases += 1;
        if !self.cases.is_multiple_of(self.every) {
            return Ok(());
        }
        let mut image = self.intact.clone();
        let file = image.file_mut(path).ok_or("no such file")?;
        file.write(at as u64, &Bytes::copy_from_slice(new));
        self.starts += 1;
        if self.starts.is_multiple_of(64) {
            SimRuntime::sleep(Duration::from_millis(50)).await;
        }
        self.report.corrupted += 1;
        let mut result = open(&image, self.with_store, self.starts).await;
        if let (Some(PlantedBug::TruncatesCorruption), Err(OpenFailure { corruption: Some(corruption), .. })) =
            (self.bug, &result)
        {
            truncate_log(&mut image, *corruption);
            result = open(&image, self.with_store, self.starts).await;
        }
        match result {
            Err(error) if !error.text.contains("log-") && !error.text.contains("/data/") => {
                Err(format!("{what}: the error names no file: {}", error.text))
            }
            Err(_) => {
                self.report.rejected += 1;
                Ok(())
            }
            Ok(recovered) if recovered == self.expected => Ok(()),
            Ok(recovered) => Err(format!(
                "{what}: no check notices it; the node recovers [{recovered}] instead of [{}]",
                self.expected
            )),
        }
    }
}

/// Imitates a careless recovery: truncates the log at the corruption.
fn truncate_log(image: &mut CrashImage, (segment, offset): (u64, u64)) {
    if let Some(file) = image.file_mut(&data_dir().join(segment_name(segment))) {
        file.set_len(offset);
    }
    if let Some(names) = image.0.get_mut(data_dir()) {
        names.retain(|name, _| parse_segment_name(name).is_none_or(|number| number <= segment));
    }
}
