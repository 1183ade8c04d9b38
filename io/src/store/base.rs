//! What lies below the layers: the state that is durable, and the entry up to which a state goes.

use std::iter;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use quorate_core::snapshot::Manifest;
use quorate_core::{Digest, LogId, StoredMembership};

use super::StoreError;
use super::bounds::is_empty;
use super::redb::RedbView;

/// The last applied entry, the membership in force there, and the digest of all changes up to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Position {
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: Arc<StoredMembership>,
    pub(crate) digest: Digest,
}

impl From<Manifest> for Position {
    fn from(manifest: Manifest) -> Self {
        let digest = if manifest.applied.is_none() { Digest::NOTHING } else { manifest.digest };
        Self { applied: manifest.applied, membership: Arc::new(manifest.membership), digest }
    }
}

impl From<&Position> for Manifest {
    fn from(position: &Position) -> Self {
        Self { applied: position.applied, membership: (*position.membership).clone(), digest: position.digest }
    }
}

/// The base as it was at one D: immutable, even if something is committed or installed later.
#[derive(Clone, Debug)]
pub(crate) enum BaseView {
    /// A read transaction of the store's file.
    Redb(Arc<RedbView>),
    /// A map.
    Memory(OrdMap<Bytes, Bytes>),
}

impl BaseView {
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self {
            Self::Redb(view) => view.get(key),
            Self::Memory(map) => Ok(map.get(key).cloned()),
        }
    }

    /// The pairs from `from` to `to` in order, read lazily. An error ends the iterator.
    pub(crate) fn range<'a>(
        &'a self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> Box<dyn DoubleEndedIterator<Item = Result<(Bytes, Bytes), StoreError>> + 'a> {
        if is_empty(from, to) {
            return Box::new(iter::empty());
        }
        match self {
            Self::Redb(view) => match view.range(from, to) {
                Ok(pairs) => Box::new(pairs),
                Err(error) => Box::new(iter::once(Err(error))),
            },
            Self::Memory(map) => {
                Box::new(map.range::<_, [u8]>((from, to)).map(|(key, value)| Ok((key.clone(), value.clone()))))
            }
        }
    }
}
