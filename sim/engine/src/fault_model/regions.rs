//! The regions of a disk that may be corrupted, and the injection of corruption.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use quorate_core::log::format::{BATCH_HEADER_BYTES, BLOCK_BYTES, parse_segment_name};
use quorate_core::log::recovery::{SegmentFacts, scan_segment};
use quorate_core::{admission, bootstrap, cluster_secret, identity};

use super::{DATA_DIR, current_generation, generation_of};
use crate::plan::Rot;
use crate::platform::{Corruption, Drive, FileClass};

/// A part of a log file whose used bytes are all covered by checksums.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileRegion {
    pub(super) path: PathBuf,
    pub(super) start: u64,
    /// The number of bytes from the start that a checksum covers.
    pub(super) covered: u64,
    /// The distance to the next region.
    len: u64,
}

impl FileRegion {
    pub(super) fn bytes(&self, drive: &Drive) -> Option<Vec<u8>> {
        Some(drive.content(&self.path)?.get(self.start as usize..(self.start + self.covered) as usize)?.to_vec())
    }
}

/// Corrupts bytes in one of the regions; returns the bytes that changed.
pub(super) fn corrupt_region(
    drive: &Drive,
    regions: &[FileRegion],
    at: usize,
    rot: Rot,
    pick: u64,
) -> Vec<(PathBuf, u64)> {
    const SECTOR: u64 = 512;
    let region = &regions[at];
    let within = region.start + pick % region.covered;
    let sector = within / SECTOR * SECTOR;
    let corrupt = |offset, how| {
        let changed = drive.corrupt(&region.path, offset, how, true);
        changed.into_iter().map(|byte| (region.path.clone(), byte)).collect::<Vec<_>>()
    };
    match rot {
        Rot::Bit => corrupt(within, Corruption::Flip(pick as u32)),
        Rot::Bits => {
            let mut bytes: Vec<u64> = (0..3).map(|n| region.start + (pick / 7 * n + pick) % region.covered).collect();
            bytes.dedup();
            bytes.into_iter().flat_map(|byte| corrupt(byte, Corruption::Flip(pick as u32))).collect()
        }
        Rot::ZeroSector => corrupt(sector, Corruption::Zero(SECTOR)),
        Rot::NoiseSector => corrupt(sector, Corruption::Noise(SECTOR)),
        Rot::LostWrite => corrupt(region.start, Corruption::Zero(region.len)),
        Rot::Misdirected => {
            let from = regions[..at].iter().rev().find(|other| other.path == region.path);
            let Some(from) = from else { return corrupt(sector, Corruption::Noise(SECTOR)) };
            let mut changed = corrupt(region.start, Corruption::Copy(from.start));
            changed.extend(corrupt(from.start, Corruption::Zero(BLOCK_BYTES)));
            changed
        }
    }
}

/// The identity, bootstrap, admission and secret files, except any that a power loss would replace with an older one.
pub(super) fn identity_files(drive: &Drive) -> Vec<FileRegion> {
    let names = [identity::FILE_NAME, bootstrap::FILE_NAME, admission::FILE_NAME, cluster_secret::FILE_NAME]
        .map(|name| Path::new(DATA_DIR).join(name));
    let region = |path: PathBuf| {
        let len = drive.content(&path)?.len() as u64;
        Some(FileRegion { path, start: 0, covered: len, len })
    };
    names
        .into_iter()
        .filter(|path| drive.is_name_durable(path))
        .filter_map(region)
        .filter(|region| region.len > 0)
        .collect()
}

/// The written blocks of the current index and of the value files that it may refer to, and the file that names it.
pub(super) fn store_files(drive: &Drive) -> Vec<FileRegion> {
    let generation = current_generation(drive);
    let mut files = drive.durable_of(FileClass::Store);
    files.retain(|(path, _)| match path.extension() {
        Some(_) => generation_of(path) == generation,
        None => generation_of(path) <= generation,
    });
    files.extend(drive.durable_of(FileClass::Current).into_iter().filter(|(path, _)| path.ends_with("CURRENT")));
    let mut regions = Vec::new();
    for (path, bytes) in files {
        let written = bytes.chunks(BLOCK_BYTES as usize).enumerate().filter(|(_, block)| block.iter().any(|b| *b != 0));
        regions.extend(written.map(|(number, block)| {
            let start = number as u64 * BLOCK_BYTES;
            let len = block.len() as u64;
            // Each commit starts a new block of a value file, so most of a block is padding.
            let is_padded = FileClass::of(&path) == FileClass::Store && path.extension().is_none();
            let padding = block.iter().rev().take_while(|byte| is_padded && **byte == 0).count() as u64;
            FileRegion { path: path.clone(), start, covered: len - padding, len }
        }));
    }
    regions
}

/// The data that rule 2 allows to be corrupted: durably sealed, and still needed by the next process.
pub(super) fn sealed(drive: &Drive) -> Vec<FileRegion> {
    let seen = drive.files().into_iter().filter(|path| FileClass::of(path) == FileClass::Segment);
    let seen = log_regions(seen.filter_map(|path| drive.content(&path).map(|bytes| (path, bytes))));
    let durable = log_regions(drive.durable_of(FileClass::Segment).into_iter());
    durable.intersection(&seen).cloned().collect()
}

fn log_regions(files: impl Iterator<Item = (PathBuf, Vec<u8>)>) -> BTreeSet<FileRegion> {
    let facts: BTreeMap<u64, (PathBuf, SegmentFacts)> = files
        .filter_map(|(path, bytes)| {
            let number = parse_segment_name(path.file_name()?.to_str()?)?;
            Some((number, (path, scan_segment(number, &bytes.into(), None))))
        })
        .collect();
    let newest = facts.iter().rev().find_map(|(number, (_, f))| f.base.as_ref().map(|base| (*number, base)));
    let Some((newest, base)) = newest else { return BTreeSet::new() };
    let mut regions = BTreeSet::new();
    for (number, (path, facts_here)) in facts.range(base.first_segment..=newest) {
        // 52 bytes of the header are used.
        regions.insert(FileRegion { path: path.clone(), start: 0, covered: 52, len: BLOCK_BYTES });
        let successor = facts.get(&(number + 1)).and_then(|(_, next)| next.base.as_ref());
        let end = match successor {
            Some(next) if *number < newest => next.previous_end,
            // The last batch has no successor.
            _ => facts_here.batches.last().map_or(0, |batch| batch.header.offset),
        };
        for batch in facts_here.batches.iter().filter(|batch| batch.header.end() <= end) {
            let start = batch.header.offset;
            regions.insert(FileRegion {
                path: path.clone(),
                start,
                covered: BATCH_HEADER_BYTES as u64 + u64::from(batch.header.body_len),
                len: batch.header.end() - start,
            });
        }
    }
    regions
}
