//! Before data counts as corrupt, it is read again from the disk, bypassing the page cache.
//!
//! Corruption costs a node its store, its log, or its membership. One bad read does not justify that: the controller, a
//! cable or the memory may have failed while the disk is intact. The page cache would return the same bytes again.

use std::fmt::Display;
use std::io;
use std::path::Path;

use quorate_core::disk::{Disk, File, OpenMode, read_file};

use crate::platform::DynDisk;

/// Reads into `buf` from `offset`, and checks the bytes with `check`.
pub(crate) fn read_checked<T>(
    file: &(impl File + ?Sized),
    offset: u64,
    buf: &mut [u8],
    check: impl Fn(&[u8]) -> io::Result<T>,
) -> io::Result<T> {
    let read = |buf: &mut [u8]| file.read_at(offset, buf).and_then(|got| check(&buf[..got]));
    let error = match read(buf) {
        Err(error) => error,
        done => return done,
    };
    file.drop_cached(offset, buf.len() as u64);
    read(buf).inspect(|_| log_bad_read(format_args!("offset {offset}"), error))
}

/// Reads a small file and decodes it.
///
/// # Errors
/// The file cannot be read. An error of `decode` is the inner result.
pub(crate) fn read_decoded<T, E: Display>(
    disk: &DynDisk,
    path: &Path,
    decode: impl Fn(&[u8]) -> Result<T, E>,
) -> io::Result<Result<T, E>> {
    let error = match decode(&read_file(disk, path)?) {
        Ok(decoded) => return Ok(Ok(decoded)),
        Err(error) => error,
    };
    drop_cached(disk, path)?;
    Ok(decode(&read_file(disk, path)?).inspect(|_| log_bad_read(path.display(), error)))
}

/// Makes the next reads of a file bypass the page cache.
pub(crate) fn drop_cached(disk: &DynDisk, path: &Path) -> io::Result<()> {
    disk.open(path, OpenMode::Read)?.drop_cached(0, u64::MAX);
    Ok(())
}

fn log_bad_read(place: impl Display, error: impl Display) {
    tracing::warn!(
        %place, %error,
        "a read returned corrupt data, but its retry succeeded: check disk, controller and memory"
    );
}
