//! Merges the scans of a batch, the layers and the base.

use std::cmp::Ordering;
use std::iter;
use std::ops::Deref;

use bytes::Bytes;
use quorate_core::Value;

use super::Result;
use super::bounds::ScanDirection;

/// A pair, or a tombstone.
pub(super) type ScanEntry<'a> = (ScanKey<'a>, Option<Value>);

/// A key in memory is copied only if the scan returns it.
pub(super) enum ScanKey<'a> {
    Borrowed(&'a [u8]),
    Owned(Bytes),
}

impl ScanKey<'_> {
    pub(super) fn into_bytes(self) -> Bytes {
        match self {
            Self::Borrowed(key) => Bytes::copy_from_slice(key),
            Self::Owned(key) => key,
        }
    }
}

impl Deref for ScanKey<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Borrowed(key) => key,
            Self::Owned(key) => key,
        }
    }
}

/// Merges two iterators that are sorted in `direction`. For equal keys, `upper` wins.
pub(super) fn overlay<'a>(
    direction: ScanDirection,
    upper: impl Iterator<Item = Result<ScanEntry<'a>>>,
    lower: impl Iterator<Item = Result<ScanEntry<'a>>>,
) -> impl Iterator<Item = Result<ScanEntry<'a>>> {
    let mut upper = upper.peekable();
    let mut lower = lower.peekable();
    iter::from_fn(move || match (upper.peek(), lower.peek()) {
        (Some(Ok((up, _))), Some(Ok((low, _)))) => match direction.compare(up, low) {
            Ordering::Less => upper.next(),
            Ordering::Greater => lower.next(),
            Ordering::Equal => {
                lower.next();
                upper.next()
            }
        },
        (Some(Err(_)), _) | (_, None) => upper.next(),
        (None, _) | (_, Some(Err(_))) => lower.next(),
    })
}
