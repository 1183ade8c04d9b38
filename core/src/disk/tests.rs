//! [`File::read_at`] builds a complete read from single reads that may be short or fail.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

const CONTENT: &[u8] = b"0123456789";

/// What one read does.
#[derive(Clone, Copy, Debug)]
enum Read {
    /// Returns at most this many bytes.
    Most(usize),
    Fails(ErrorKind),
}

use Read::{Fails, Most};

/// A file of ten bytes. After the scripted reads, every read is complete.
#[derive(Debug)]
struct Scripted {
    cached: usize,
    reads: Vec<Read>,
    done: AtomicUsize,
}

fn copy_content(offset: u64, buf: &mut [u8], most: usize) -> usize {
    let rest = CONTENT.get(offset as usize..).unwrap_or_default();
    let len = rest.len().min(buf.len()).min(most);
    buf[..len].copy_from_slice(&rest[..len]);
    len
}

impl File for Scripted {
    fn read_cached(&self, offset: u64, buf: &mut [u8]) -> usize {
        copy_content(offset, buf, self.cached)
    }
    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let read = self.reads.get(self.done.fetch_add(1, Ordering::Relaxed));
        match *read.unwrap_or(&Most(usize::MAX)) {
            Most(most) => Ok(copy_content(offset, buf, most)),
            Fails(kind) => Err(kind.into()),
        }
    }
    fn len(&self) -> io::Result<u64> {
        Ok(CONTENT.len() as u64)
    }
    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
    fn allocate(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
    fn sync(&self) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}

fn read(cached: usize, reads: &[Read], offset: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut buf = vec![0; len];
    let file = Scripted { cached, reads: reads.to_vec(), done: AtomicUsize::new(0) };
    let got = file.read_at(offset, &mut buf)?;
    buf.truncate(got);
    Ok(buf)
}

#[test]
fn read_at_completes_short_and_interrupted_reads() {
    let calls_again = [Fails(ErrorKind::Interrupted), Fails(ErrorKind::WouldBlock), Most(0), Most(1), Most(4)];
    for cached in 0..=10 {
        for first in calls_again {
            for second in calls_again {
                let reads = [first, second, Most(0)];
                assert_eq!(read(cached, &reads, 0, 10).unwrap(), CONTENT, "{cached} cached, then {reads:?}");
                assert_eq!(read(cached, &reads, 7, 10).unwrap(), b"789", "{cached} cached, then {reads:?}");
                assert_eq!(read(cached, &reads, 10, 3).unwrap(), b"", "{cached} cached, then {reads:?}");
            }
        }
    }
}

#[test]
fn a_failed_read_is_an_error_and_not_end_of_file() {
    let never = [Most(0); EMPTY_READS_MAX as usize];
    let error = read(3, &never, 0, 10).unwrap_err();
    assert!(error.to_string().contains("offset 3"), "{error}");
    assert_eq!(error.kind(), ErrorKind::Other, "neither corruption nor the end of the file");
    assert_eq!(
        read(3, &[Most(2), Fails(ErrorKind::PermissionDenied)], 0, 10).unwrap_err().kind(),
        ErrorKind::PermissionDenied
    );
    assert_eq!(read(3, &never[1..], 0, 10).unwrap(), CONTENT);
}
