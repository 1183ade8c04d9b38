//! The base below the layers: the durable state, and the log position that a state covers.

use std::iter;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::snapshot::Manifest;
use quorate_core::{Digest, LogId, StoredMembership};

use super::Result;
use super::bounds::is_empty;
use super::index::{IndexRow, IndexSummary, IndexView};
use super::memory::MemoryBase;

/// The last applied entry, the membership in effect there, and the digest of all changes up to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApplyState {
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: Arc<StoredMembership>,
    pub(crate) digest: Digest,
}

impl From<Manifest> for ApplyState {
    fn from(manifest: Manifest) -> Self {
        let digest = if manifest.applied.is_none() { Digest::NOTHING } else { manifest.digest };
        Self { applied: manifest.applied, membership: Arc::new(manifest.membership), digest }
    }
}

impl From<&ApplyState> for Manifest {
    fn from(position: &ApplyState) -> Self {
        Self { applied: position.applied, membership: (*position.membership).clone(), digest: position.digest }
    }
}

/// The base at one D. Later commits and installs do not change it.
#[derive(Clone, Debug)]
pub(crate) enum BaseView {
    /// A read transaction of the index, and its value files.
    Disk(Arc<IndexView>),
    Memory(MemoryBase),
}

type PairIter<'a, V> = Box<dyn DoubleEndedIterator<Item = Result<(Bytes, V)>> + 'a>;

impl BaseView {
    /// The whole value of a key.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.row(key)?.map(IndexRow::read).transpose()
    }

    /// Iterates lazily over a key range in order. An error ends the iteration.
    pub(crate) fn range<'a>(&'a self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> PairIter<'a, Bytes> {
        Box::new(self.rows(from, to).map(|pair| pair.and_then(|(key, row)| Ok((key, row.read()?)))))
    }

    /// Like [`get`](Self::get), without reading the tail.
    pub(super) fn row(&self, key: &[u8]) -> Result<Option<IndexRow>> {
        match self {
            Self::Disk(view) => view.get(key),
            Self::Memory(base) => Ok(base.rows.get(key).cloned().map(IndexRow::from)),
        }
    }

    /// Like [`range`](Self::range), without reading the tails.
    pub(super) fn rows<'a>(&'a self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> PairIter<'a, IndexRow> {
        if is_empty(from, to) {
            return Box::new(iter::empty());
        }
        match self {
            Self::Disk(view) => match view.rows(from, to) {
                Ok(pairs) => Box::new(pairs),
                Err(error) => Box::new(iter::once(Err(error))),
            },
            Self::Memory(base) => Box::new(
                base.rows.range::<_, [u8]>((from, to)).map(|(key, value)| Ok((key.clone(), value.clone().into()))),
            ),
        }
    }

    /// The number of rows in a non-empty range; `None` if the base has no counts.
    pub(super) fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Result<Option<u64>> {
        match self {
            Self::Disk(view) => view.count(from, to),
            Self::Memory(base) => base.counts.count(base, from, to).map(Some),
        }
    }

    /// The index, unless the base is in memory.
    pub(crate) fn index(&self) -> Option<&IndexView> {
        if let Self::Disk(index) = self { Some(index) } else { None }
    }

    /// The approximate size of all key-value pairs, if the base tracks it.
    pub(crate) fn live_bytes(&self) -> Option<u64> {
        self.index()?.summary.as_ref().map(IndexSummary::live_bytes)
    }

    /// Whether the base uses value files.
    pub(super) fn splits_values(&self) -> bool {
        self.index().is_some_and(|index| index.summary.is_some())
    }
}
